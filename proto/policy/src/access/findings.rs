//! What rules ask for and a relay has to look up.
use super::{EXISTS, MISSING, NO_MAIL, Newcomer, Tally};
use std::{collections::BTreeMap, fmt};

/// A question that costs time.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Lookup {
    /// The host names of the client that lead back to its address.
    ClientName,
    /// Whether the domain of the sender exists.
    FromDomain,
    /// What this list says of the client's address.
    List(String),
    /// How long this mail has to wait, in milliseconds; it counts if that is 0.
    Tally(Tally),
    /// How long this mail is put off, in milliseconds.
    Newcomer(Newcomer),
}

impl fmt::Display for Lookup {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::ClientName => "clientName",
            Self::FromDomain => "fromDomain",
            Self::List(zone) => zone,
            Self::Tally(_) => "rate",
            Self::Newcomer(_) => "greylist",
        })
    }
}

/// The answers so far.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Findings(BTreeMap<Lookup, Option<Vec<String>>>);

impl Findings {
    /// Of a domain that can have sent mail.
    pub const EXISTS: &'static str = EXISTS;
    /// Of one without MX records and addresses.
    pub const MISSING: &'static str = MISSING;
    /// Of one with a null MX (RFC 7505).
    pub const NO_MAIL: &'static str = NO_MAIL;

    /// Keeps an answer; `None`: nobody can tell now.
    pub fn add(&mut self, lookup: Lookup, found: Option<Vec<String>>) {
        self.0.insert(lookup, found);
    }

    /// The first text of an answer; empty if there is none.
    pub(super) fn first(&self, lookup: &Lookup) -> &str {
        self.all(lookup).first().map_or("", String::as_str)
    }

    /// The host names of the client, if a rule asked for them.
    pub fn client_names(&self) -> String {
        self.all(&Lookup::ClientName).join(" ")
    }

    pub(super) fn all(&self, lookup: &Lookup) -> &[String] {
        self.0
            .get(lookup)
            .and_then(Option::as_deref)
            .unwrap_or_default()
    }

    /// What was asked, and not answered.
    pub(super) fn is_unclear(&self, lookup: &Lookup) -> bool {
        self.0.get(lookup).is_some_and(Option::is_none)
    }

    /// Those that were not asked yet.
    pub(super) fn lacks(&self, lookups: &[Lookup]) -> Vec<Lookup> {
        let open = lookups.iter().filter(|l| !self.0.contains_key(l));
        open.cloned().collect()
    }
}
