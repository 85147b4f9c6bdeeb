//! The Sender Rewriting Scheme (SRS): when forwarded mail gets an envelope sender in one of our
//! domains, so that it passes SPF, and which such addresses are accepted as recipients.
//!
//! Acceptance records which recipients are forwarded, and delivery makes the address. The queue
//! keeps the original sender, so our own DSNs need no reversal.
mod address;

pub(crate) use address::{has_prefix, joined, original, original_at_provider};

use crate::{
    PolicySnapshot, ServedDomains,
    document::{FieldError, document_key, err},
    domain::aliases,
};
use address::Invalid;
use sealane_records::v1::{self, document::Kind};
use sealane_types::{DomainName, Mailbox, Reply, ReversePath, is_within};
use std::collections::HashMap;

/// The length of a domain's secret, in bytes.
const SECRET_BYTES: usize = 32;

/// Validates the secret of the addresses that `field` switches on. An empty one means "keep the stored one".
/// Errors never quote it.
pub(crate) fn check_secret(field: &str, secret: &str) -> Result<(), FieldError> {
    let is_hex = secret.bytes().all(|b| b.is_ascii_hexdigit());
    if secret.is_empty() || (is_hex && secret.len() == 2 * SECRET_BYTES) {
        return Ok(());
    }
    err(field, "the secret needs 64 hexadecimal digits, or none")
}

fn secret(document: &v1::Document) -> Option<&String> {
    match document.kind.as_ref()? {
        Kind::Domain(domain) => Some(&domain.srs.as_ref()?.secret),
        Kind::Protection(protection) => Some(&protection.answers.as_ref()?.secret),
        _ => None,
    }
}

fn secret_mut(document: &mut v1::Document) -> Option<&mut String> {
    match document.kind.as_mut()? {
        Kind::Domain(domain) => Some(&mut domain.srs.as_mut()?.secret),
        Kind::Protection(protection) => Some(&mut protection.answers.as_mut()?.secret),
        _ => None,
    }
}

/// Whether the cluster makes a secret for a document, to sign SRS addresses or reply addresses.
pub fn has_address_secret(document: &v1::Document) -> bool {
    secret(document).is_some()
}

/// Gives each such document the secret of the `stored` one of the same name, or else a new one from
/// `random`. Returns whether any secret was missing. The result is then valid only while `stored` is current.
pub fn complete_address_secrets(
    documents: &mut [v1::Document],
    stored: &[v1::Document],
    mut random: impl FnMut() -> [u8; SECRET_BYTES],
) -> bool {
    let known: HashMap<_, _> = stored
        .iter()
        .filter_map(|old| secret(old).filter(|secret| !secret.is_empty()).map(|secret| (document_key(old), secret)))
        .collect();
    let mut was_missing = false;
    for document in documents.iter_mut().filter(|new| secret(new).is_some_and(String::is_empty)) {
        let kept = known.get(&document_key(document)).map(|kept| (*kept).clone());
        if let Some(secret) = secret_mut(document) {
            *secret = kept.unwrap_or_else(|| data_encoding::HEXLOWER.encode(&random()));
        }
        was_missing = true;
    }
    was_missing
}

/// Why forwarded mail cannot get an SRS address, and keeps its sender.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum NotRewritten {
    /// The policy has changed since the message was accepted.
    #[error("the Domain no longer has srs: true")]
    SwitchedOff,
    /// The policy was restored from a backup without private keys.
    #[error("the Domain has no SRS secret: apply it again")]
    NoSecret,
    /// The address would be too long for SMTP, or the sender's domain is no name in DNS.
    #[error("the sender is too long, or has no fully qualified domain")]
    UnfitSender,
}

impl ServedDomains {
    /// Returns the SRS address in `domain` that stands for `sender` from `now_ms` on.
    pub fn srs_sender(&self, domain: &str, sender: &Mailbox, now_ms: u64) -> Result<Mailbox, NotRewritten> {
        let srs = self.get(domain).and_then(|d| d.srs.as_ref());
        let secret = &srs.ok_or(NotRewritten::SwitchedOff)?.secret;
        if secret.is_empty() {
            return Err(NotRewritten::NoSecret);
        }
        address::rewrite(sender, domain, secret, now_ms).ok_or(NotRewritten::UnfitSender)
    }

    /// Refuses a recipient that is, or is redirected to, a forged or expired SRS address (INV-3).
    pub(crate) fn verify_srs(&self, recipient: &Mailbox, now_ms: u64) -> Result<(), Reply> {
        for address in self.path(recipient) {
            let served = self.of(&address).filter(|d| d.is_srs(&address));
            let Some(srs) = served.and_then(|served| served.srs.as_ref()) else {
                continue;
            };
            address::verify(&address, &srs.secret, now_ms).map_err(|why| {
                let text = match why {
                    Invalid::Forged => "This SRS address is not valid",
                    Invalid::Expired => "This SRS address has expired",
                };
                Reply::new(550, (5, 1, 1), text)
            })?;
        }
        Ok(())
    }

    /// Whether [`Self::verify_srs`] has anything to verify for this recipient.
    pub(crate) fn is_srs(&self, recipient: &Mailbox) -> bool {
        let mut path = self.path(recipient);
        path.any(|address| self.of(&address).is_some_and(|d| d.is_srs(&address)))
    }
}

impl PolicySnapshot {
    /// Returns the domain of the SRS address for mail to `named`, or `None` if the mail keeps its
    /// sender. This applies only to those mailboxes behind `named` that are not
    /// [local](Self::is_local).
    pub fn srs_domain(&self, submitter: Option<&str>, sender: &ReversePath, named: &Mailbox) -> Option<DomainName> {
        sender.mailbox().filter(|sender| self.is_outsider(sender))?;
        // The holder of one SRS address could otherwise write to it in anybody's name, and so
        // obtain a valid address for that sender (INV-3).
        if self.domains().is_srs(named) {
            return None;
        }
        let domains = self.domains();
        let forwards = |address: &Mailbox| {
            domains.of(address).is_some_and(|d| d.srs.is_some())
                && (address == named
                    || aliases::is_alias(domains, address)
                    || self.domains().directory_of(address).is_some())
        };
        let passed = aliases::reachable(domains, named);
        match passed.iter().find(|address| forwards(address)) {
            Some(address) => address.domain().cloned(),
            None => self.srs_domain_of(submitter.filter(|s| self.is_forwarded(s, sender))?),
        }
    }

    /// Whether mail with `author` in its From field may get an SRS address in `domain`. For an
    /// author of ours, the SPF pass of that address would be aligned, and a forged message would
    /// pass DMARC. Relaxed alignment includes parents and subdomains (RFC 7489 section 3.1.2).
    pub fn allows_srs_for(&self, author: &Mailbox, domain: &DomainName) -> bool {
        let is_below = |name: &DomainName, parent: &DomainName| {
            name.as_str() != parent.as_str() && is_within(name.as_str(), parent.as_str())
        };
        let is_related = |other: &DomainName| is_below(other, domain) || is_below(domain, other);
        self.is_outsider(author) && !author.domain().is_some_and(is_related)
    }

    /// Returns the first of a submitter's own domains that has `srs: true`. A submitter that only forwards does so
    /// for all served domains, so any of them will do.
    pub(crate) fn srs_domain_of(&self, submitter: &str) -> Option<DomainName> {
        let has_srs = |domain: &&DomainName| {
            let served = self.domains().get(domain.as_str());
            served.is_some_and(|served| served.srs.is_some())
        };
        let own = self.submitters().senders(submitter)?.domains().find(has_srs).cloned();
        if own.is_some() || !self.submitters().only_forwards(submitter) {
            return own;
        }
        let with_srs = self.domains().iter().filter(|(_, served)| served.srs.is_some());
        with_srs.flat_map(|(name, _)| DomainName::parse(name)).next()
    }

    /// Whether an SPF pass for `sender` would be aligned with one of our domains.
    pub(crate) fn is_aligned_with_ours(&self, sender: &Mailbox) -> bool {
        let name = sender.domain().map(DomainName::as_str);
        let mut names = std::iter::successors(name, |name| Some(name.split_once('.')?.1));
        !self.is_outsider(sender) || names.any(|name| self.domains().get(name).is_some())
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests;
