//! A served domain: its valid recipients and aliases.
use crate::domain::{dmarc::DmarcRule, letters, srs};
use sealane_records::v1;
use sealane_types::{DomainName, Mailbox};
use sealane_wording::Style;
use std::{
    collections::{HashMap, HashSet},
    sync::Arc,
};

/// The name of the alias that stands for every local part that a document does not list.
pub(crate) const CATCH_ALL: &str = "*";

/// Characters that source-route a local part to another host: `user%host`, `host!user`,
/// `"user@host"`, `"host::user"` (RFC 2505 section 2.1).
const SOURCE_ROUTING: [char; 4] = ['%', '!', '@', ':'];
/// The prefix of an encapsulated address, which Exchange unpacks and relays (CVE-1999-0682).
const ENCAPSULATED_PREFIX: &str = "imceasmtp-";

/// Why the MX listener refuses a recipient.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RecipientRefusal {
    /// Its domain is served, and has no such mailbox.
    Unknown,
    /// It is for a domain that is not served, or its local part asks to send it on to another host.
    Relaying,
}

/// A Domain document, ready for look-ups. All local parts are in lower case and without quotes.
#[derive(Debug, Clone, Default)]
pub(crate) struct ServedDomain {
    /// The document's name, which begins with a dot if it is for subdomains.
    pub(crate) name: String,
    pub(crate) alias_of: Option<DomainName>,
    pub(crate) srs: Option<v1::Srs>,
    pub(crate) proof_manifest: bool,
    pub(crate) route: Option<v1::Route>,
    /// The valid local parts. If empty, any is accepted.
    recipients: HashSet<String>,
    delimiter: Option<char>,
    aliases: HashMap<String, Vec<Mailbox>>,
    catch_all: Option<Vec<Mailbox>>,
    /// The local part that receives TLS reports. Empty if there is none.
    pub(crate) tls_reports: String,
    /// The same for DMARC reports.
    pub(crate) dmarc_reports: String,
    pub(crate) sends_dmarc_reports: bool,
    pub(crate) mta_sts: Option<crate::MtaStsPolicy>,
    pub(crate) dmarc: DmarcRule,
    pub(crate) accepts_certified: bool,
    pub(crate) letters: Option<Arc<Style>>,
    asks_next_hop: bool,
    /// The name of the Directory document that knows the recipients. Empty if there is none.
    pub(crate) directory: String,
}

/// Returns the local part unquoted and in lower case, for comparison.
pub(crate) fn local_part(mailbox: &Mailbox) -> String {
    mailbox.local_part_unquoted().to_ascii_lowercase()
}

impl ServedDomain {
    pub(crate) fn new(document: v1::DomainDocument) -> Self {
        let lower = |s: &String| s.to_ascii_lowercase();
        // The document was validated, so the filters drop nothing.
        let mailboxes = |alias: &v1::Alias| -> Vec<Mailbox> {
            let parsed = alias.mailboxes.iter().filter_map(|m| Mailbox::parse(m).ok());
            parsed.filter(|m| m.domain().is_some()).collect()
        };
        let mut aliases: HashMap<_, _> = document
            .aliases
            .iter()
            .map(|alias| (lower(&alias.local_part), mailboxes(alias)))
            .filter(|(_, mailboxes)| !mailboxes.is_empty())
            .collect();
        Self {
            name: document.name.clone(),
            alias_of: DomainName::parse(&document.alias_of).ok(),
            srs: document.srs.clone(),
            proof_manifest: document.proof_manifest,
            recipients: document.recipients.iter().map(lower).collect(),
            delimiter: document.recipient_delimiter.chars().next(),
            catch_all: aliases.remove(CATCH_ALL),
            aliases,
            tls_reports: lower(&document.tls_reports),
            dmarc_reports: lower(&document.dmarc_reports),
            sends_dmarc_reports: document.sends_dmarc_reports,
            mta_sts: document.mta_sts.as_deref().map(crate::MtaStsPolicy::new),
            dmarc: DmarcRule::new(&document),
            accepts_certified: document.accepts_certified,
            letters: document.letters.as_deref().map(letters::style).map(Arc::new),
            asks_next_hop: document.asks_next_hop,
            directory: document.directory.clone(),
            route: document.route,
        }
    }

    /// Returns this alias domain with those settings of its `target` that it does not set itself.
    pub(crate) fn inheriting(&self, target: &Self) -> Self {
        let mut out = self.clone();
        out.delimiter = self.delimiter.or(target.delimiter);
        out.letters = self.letters.as_ref().or(target.letters.as_ref()).cloned();
        out.proof_manifest |= target.proof_manifest;
        out.sends_dmarc_reports |= target.sends_dmarc_reports;
        if self.dmarc == DmarcRule::default() {
            out.dmarc = target.dmarc.clone();
        }
        out
    }

    /// Whether `mailbox` has the form of an SRS address, and this domain makes such addresses.
    pub(crate) fn is_srs(&self, mailbox: &Mailbox) -> bool {
        self.srs.is_some() && srs::has_prefix(mailbox)
    }

    /// Returns the address that replaces `mailbox`: the one inside an SRS address, whose hash only
    /// admission verifies, or the same local part in the domain that `aliasOf` names.
    pub(crate) fn redirect(&self, mailbox: &Mailbox) -> Option<Mailbox> {
        if self.is_srs(mailbox) {
            return srs::original(mailbox);
        }
        self.in_target(mailbox).filter(|_| self.alias(mailbox).is_none())
    }

    /// Returns `mailbox` in the domain that `aliasOf` names, unless that address is too long.
    pub(crate) fn in_target(&self, mailbox: &Mailbox) -> Option<Mailbox> {
        let target = self.alias_of.as_ref()?;
        Mailbox::parse(&format!("{}@{target}", mailbox.local_part())).ok()
    }

    /// Checks whether the MX listener accepts mail for this mailbox of the domain.
    pub(crate) fn accepts(&self, mailbox: &Mailbox) -> Result<(), RecipientRefusal> {
        if self.is_srs(mailbox) {
            return srs::original(mailbox).map(drop).ok_or(RecipientRefusal::Unknown);
        }
        if self.alias_of.is_some() && self.in_target(mailbox).is_none() {
            return Err(RecipientRefusal::Unknown);
        }
        let local = local_part(mailbox);
        let is_closed = !self.recipients.is_empty() && self.catch_all.is_none();
        match self.entry(&local) {
            Some(name) if name == local => Ok(()),
            None if is_closed => Err(RecipientRefusal::Unknown),
            _ if local.contains(SOURCE_ROUTING) || local.starts_with(ENCAPSULATED_PREFIX) => {
                Err(RecipientRefusal::Relaying)
            }
            _ => Ok(()),
        }
    }

    /// Whether this mailbox must be verified by a callout to the next hop.
    pub(crate) fn asks_next_hop(&self, mailbox: &Mailbox) -> bool {
        self.asks_next_hop && !self.lists(mailbox) && !self.is_dmarc_address(mailbox)
    }

    /// Whether DMARC reports arrive at this mailbox, which is accepted whether it exists or not.
    pub(crate) fn is_dmarc_address(&self, mailbox: &Mailbox) -> bool {
        !self.dmarc_reports.is_empty() && self.dmarc_reports == local_part(mailbox)
    }

    /// Whether the document itself makes this mailbox a recipient, as it does `postmaster`.
    pub(crate) fn lists(&self, mailbox: &Mailbox) -> bool {
        self.entry(&local_part(mailbox)).is_some()
    }

    /// Returns the members of the catch-all, if there is one.
    pub(crate) fn catch_all(&self) -> Option<&[Mailbox]> {
        self.catch_all.as_deref()
    }

    /// Returns the name and members of the alias that `mailbox` matches, if any. Recipients, other
    /// aliases and postmaster take precedence over the catch-all.
    pub(crate) fn alias(&self, mailbox: &Mailbox) -> Option<(&str, &[Mailbox])> {
        let local = local_part(mailbox);
        let Some(entry) = self.entry(&local) else {
            // With a directory, only its answer tells whether the catch-all applies.
            let catch_all = self.catch_all().filter(|_| self.directory.is_empty());
            return Some((CATCH_ALL, catch_all?));
        };
        let (name, mailboxes) = self.aliases.get_key_value(entry)?;
        Some((name, mailboxes))
    }

    /// Returns the local part without one extension after the other, in lower case. A name that the
    /// document lists is a mailbox of its own, and is not shortened further.
    pub(crate) fn base_names(&self, mailbox: &Mailbox) -> Vec<String> {
        let local = local_part(mailbox);
        let shortest = self.entry(&local).map_or(1, str::len);
        let names = self.shortened(&local).filter(|name| name.len() >= shortest);
        names.map(crate::address::fold).collect()
    }

    /// Returns the longest listed name that matches `local`, removing one extension at a time.
    fn entry<'a>(&self, local: &'a str) -> Option<&'a str> {
        std::iter::once(local).chain(self.shortened(local)).find(|name| self.names(name))
    }

    fn shortened<'a>(&self, local: &'a str) -> impl Iterator<Item = &'a str> + use<'a> {
        let delimiter = self.delimiter.into_iter();
        let ends = delimiter.flat_map(move |delimiter| local.rmatch_indices(delimiter));
        ends.map(move |(at, _)| &local[..at])
    }

    fn names(&self, local: &str) -> bool {
        // Every domain must accept mail for postmaster (RFC 5321 section 4.5.1).
        local == "postmaster" || self.recipients.contains(local) || self.aliases.contains_key(local)
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    /// served.example with these recipients, extensions behind "+", and the alias `sales`.
    fn served(recipients: &[&str]) -> ServedDomain {
        ServedDomain::new(v1::DomainDocument {
            name: "served.example".into(),
            recipients: recipients.iter().map(ToString::to_string).collect(),
            recipient_delimiter: "+".into(),
            aliases: vec![v1::Alias { local_part: "Sales".into(), mailboxes: vec!["ann@served.example".into()] }],
            ..Default::default()
        })
    }

    fn check(domain: &ServedDomain, local: &str) -> Result<(), RecipientRefusal> {
        domain.accepts(&Mailbox::parse(&format!("{local}@served.example")).unwrap())
    }

    #[test]
    fn a_local_part_that_leads_to_another_host_is_relaying() {
        let any = served(&[]);
        for local in [
            "user%elsewhere.example",
            "user%elsewhere.example%third.example",
            "user%",
            "elsewhere.example!user",
            r#""user@elsewhere.example""#,
            r#""user\@elsewhere.example""#,
            r#""user%elsewhere.example""#,
            r#""elsewhere.example!user""#,
            r#""@elsewhere.example:user@third.example""#,
            r#""elsewhere::user""#,
            "IMCEASMTP-user+40elsewhere+2Eexample",
            // The extension is forwarded too, so it must not contain a source route either.
            "sales+user%elsewhere.example",
            "postmaster+user%elsewhere.example",
        ] {
            assert_eq!(check(&any, local), Err(RecipientRefusal::Relaying), "{local}");
        }
        for local in
            ["user", r#""a b""#, "o'neil/sales", "bounces+user=elsewhere.example", "SRS0=HHH=TT=elsewhere.example=user"]
        {
            assert_eq!(check(&any, local), Ok(()), "{local}");
        }
    }

    #[test]
    fn what_the_document_names_is_taken_whatever_it_looks_like() {
        let some = served(&["bob", "Gate%way"]);
        for local in ["Bob", "gate%WAY", r#""gate%way""#, "SALES", "PostMaster"] {
            assert_eq!(check(&some, local), Ok(()), "{local}");
        }
        for local in ["eve", "eve%way", "user%elsewhere.example"] {
            assert_eq!(check(&some, local), Err(RecipientRefusal::Unknown), "{local}");
        }
    }

    #[test]
    fn an_extension_does_not_count() {
        let some = served(&["bob", "x+y"]);
        for local in ["bob+news", "BOB+a+b", "bob+", "x+y+z", "postmaster+x", "sales+x"] {
            assert_eq!(check(&some, local), Ok(()), "{local}");
        }
        for local in ["x", "x+z", "+bob", "bob-news", "bobby+news"] {
            assert_eq!(check(&some, local), Err(RecipientRefusal::Unknown), "{local}");
        }
        let without = ServedDomain { delimiter: None, ..some };
        assert_eq!(check(&without, "bob+news"), Err(RecipientRefusal::Unknown));
    }
}
