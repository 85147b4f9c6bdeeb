//! The lookups that Access rules request from the relay, and their results.
use super::{EXISTS, GreylistKey, MISSING, NO_MAIL, RateCounter};
use std::{collections::BTreeMap, fmt};

/// A query to DNS or to the control plane that a rule needs.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Lookup {
    /// The client's forward-confirmed reverse DNS names.
    ClientName,
    /// Whether the domain of the sender exists.
    FromDomain,
    /// The entry for the client's address in the DNS blocklist with this zone.
    List(String),
    /// The wait in milliseconds that a rate limit imposes. If it is 0, the mail is counted.
    RateCounter(RateCounter),
    /// The remaining greylisting delay in milliseconds.
    GreylistKey(GreylistKey),
}

impl fmt::Display for Lookup {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::ClientName => "clientName",
            Self::FromDomain => "fromDomain",
            Self::List(zone) => zone,
            Self::RateCounter(_) => "rate",
            Self::GreylistKey(_) => "greylist",
        })
    }
}

/// The results of the lookups made so far.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Findings(BTreeMap<Lookup, Option<Vec<String>>>);

impl Findings {
    /// The `fromDomain` result for a domain with MX or address records.
    pub const EXISTS: &'static str = EXISTS;
    /// The `fromDomain` result for a domain without MX or address records.
    pub const MISSING: &'static str = MISSING;
    /// The `fromDomain` result for a domain with a null MX (RFC 7505).
    pub const NO_MAIL: &'static str = NO_MAIL;

    /// Records the result of a lookup. `None` means that it failed temporarily.
    pub fn add(&mut self, lookup: Lookup, found: Option<Vec<String>>) {
        self.0.insert(lookup, found);
    }

    /// Whether the lookup was made, successfully or not.
    pub fn has(&self, lookup: &Lookup) -> bool {
        self.0.contains_key(lookup)
    }

    /// Returns the first value that a lookup found, or an empty string.
    pub(super) fn first(&self, lookup: &Lookup) -> &str {
        self.all(lookup).first().map_or("", String::as_str)
    }

    /// The host names of the client, if a rule asked for them.
    pub fn client_names(&self) -> String {
        self.all(&Lookup::ClientName).join(" ")
    }

    pub(super) fn all(&self, lookup: &Lookup) -> &[String] {
        self.0.get(lookup).and_then(Option::as_deref).unwrap_or_default()
    }

    /// Whether the lookup was made and failed.
    pub fn has_failed(&self, lookup: &Lookup) -> bool {
        self.0.get(lookup).is_some_and(Option::is_none)
    }

    /// Returns those of `lookups` that have not been made yet.
    pub(super) fn missing(&self, lookups: &[Lookup]) -> Vec<Lookup> {
        let open = lookups.iter().filter(|l| !self.0.contains_key(l));
        open.cloned().collect()
    }
}
