//! What an explanation may know beyond the envelope, and what it lists as not asked.
use super::Source;
use crate::{
    DirectoryAnswer, Findings, Lookup, PresentedCertificate, ReceivedMessage,
    decision::{Content, Formats},
};
use sealane_records::v1::ProtectionDocument;
use sealane_types::Mailbox;
use serde::{Serialize, Serializer};
use std::{borrow::Borrow, collections::BTreeMap, fmt, ops::Deref};

/// What is known of a message, of its client, and of the answers that a relay would get. The default knows nothing.
#[derive(Debug, Clone, Default)]
pub struct Given<'a> {
    pub message: ReceivedMessage,
    /// Whether a field that `message` lacks is absent, and not unknown.
    pub is_header_complete: bool,
    /// Further recipients, who may share a content with the one in question. Their deliveries are not described.
    pub others: Vec<Mailbox>,
    /// Whether [`Question::user`](super::Question::user) is a Submitter that the client has proved to be, in
    /// whichever way.
    pub is_identified: bool,
    pub certificate: Option<PresentedCertificate>,
    /// The TLS version, such as "TLSv1.2". Default: the latest.
    pub tls: Option<&'a str>,
    /// The answers of DNS.
    pub findings: Findings,
    /// The results of checks, such as `("spf", "pass")`.
    pub results: Vec<(&'a str, &'a str)>,
    /// Whether the DMARC policy of the author's domain is `reject`.
    pub demands_rejection: Option<bool>,
    /// The domain whose valid ARC seal says that DMARC passed there.
    pub sealer: Option<&'a str>,
    /// What directories and next hops know, by canonical address.
    pub recipients: BTreeMap<String, DirectoryAnswer>,
    /// Whether the user of a directory is known to own the sender's and the author's address.
    pub owns_addresses: bool,
    /// Whether a key is published for recipients of whom the policy has none.
    pub has_published_key: Option<bool>,
    /// Whether the message as its sender wrote it meets the Content rules. `false` means that it is neither signed nor
    /// encrypted.
    pub meets_content_rules: Option<bool>,
    pub keys: Option<&'a dyn KeyLookup>,
}

/// The certificates, keys and content that this crate cannot read.
pub trait KeyLookup: fmt::Debug {
    /// Returns what `document` has for a recipient with these `names`.
    fn recipient(&self, document: &ProtectionDocument, names: &[String]) -> RecipientKeys;

    /// Returns the keys of `document` that decrypt for a mailbox with these `names`.
    fn decrypting(&self, document: &ProtectionDocument, names: &[String]) -> crate::MailboxKeys;

    /// Returns whether a certificate that `document` would use has been learnt for this canonical address, or `None` if
    /// that is not known.
    fn has_learnt(&self, document: &ProtectionDocument, address: &str) -> Option<bool>;

    /// Whether a canonical address is known to have an entry among the learnt certificates that is not blocked.
    /// `domain` is that of the entry.
    fn has_had_key(&self, domain: &str, address: &str) -> bool;

    /// Whether an administrator is known to have accepted that the keys of a canonical address in the policy are invalid.
    fn is_lapse_accepted(&self, _address: &str) -> bool {
        false
    }

    /// Returns the formats in which `document` has a key for an author with these `names`, the most specific first, and
    /// why the S/MIME certificate cannot sign now, if it cannot.
    fn signing(&self, document: &ProtectionDocument, names: &[String]) -> (Formats, Option<String>);

    /// Describes a message of which only this header is known.
    fn content(&self, header: &str) -> Content;
}

/// The keys of one recipient in a Protection document.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RecipientKeys {
    /// Whether there is any, even one that is not valid. No other key is looked up then.
    pub is_listed: bool,
    /// The fingerprints of the valid keys that would be chosen.
    pub chosen: Vec<Vec<u8>>,
    pub has_valid_smime: bool,
    pub has_valid_openpgp: bool,
}

/// A kind of fact that could change an explanation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Fact {
    ClientName,
    FromDomain,
    /// The client's entry in the DNS list with this zone.
    List(String),
    /// The results of SPF, DKIM, DMARC or ARC.
    Results,
    /// What the author's domain wants done with mail that fails DMARC.
    DmarcPolicy,
    /// A header field, or the size.
    Message,
    /// What a directory or the next hop knows of this address.
    Recipient(String),
    /// The addresses of a directory's user.
    OwnAddresses,
    /// Whether an SRS address is genuine.
    Srs,
    PublishedKey,
    /// Whether a Content rule accepts what the relay makes of the message.
    ContentRules,
    /// What varies with the traffic, or only slows mail down: rates, greylisting, quotas, repetitions, suppression and
    /// the limits of providers. The members behind a copy count as this too, unless the mail may be protected.
    Traffic,
}

impl Fact {
    pub(super) fn of(lookup: &Lookup) -> Self {
        match lookup {
            Lookup::ClientName => Self::ClientName,
            Lookup::FromDomain => Self::FromDomain,
            Lookup::List(zone) => Self::List(zone.clone()),
            Lookup::RateCounter(_) | Lookup::GreylistKey(_) => Self::Traffic,
        }
    }
}

/// A fact that was not given. It is displayed and serialised as a phrase.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NotAsked {
    pub fact: Fact,
    /// The rule or field that needs it.
    pub by: Source,
    pub(super) text: String,
}

impl Deref for NotAsked {
    type Target = str;

    fn deref(&self) -> &str {
        &self.text
    }
}

impl Borrow<str> for NotAsked {
    fn borrow(&self) -> &str {
        &self.text
    }
}

impl PartialEq<&str> for NotAsked {
    fn eq(&self, other: &&str) -> bool {
        self.text == *other
    }
}

impl fmt::Display for NotAsked {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl Serialize for NotAsked {
    fn serialize<S: Serializer>(&self, s: S) -> Result<S::Ok, S::Error> {
        s.serialize_str(&self.text)
    }
}
