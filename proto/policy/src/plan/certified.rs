//! Decides whether a request for certified delivery can be fulfilled.
use crate::PolicySnapshot;
use sealane_records::v1::{self, CertifiedMail};
use sealane_types::{Reply, ReversePath};

/// The maximum size of a certified message, in bytes. Its offer contains it, and must fit the size
/// limits of other servers.
pub const MAX_CERTIFIED_BYTES: u64 = 10 << 20;
/// The maximum number of recipients of a certified message. Each gets a separate offer.
const MAX_RECIPIENTS: usize = 20;

impl PolicySnapshot {
    /// Marks the envelope if a client or a rule has `asked` for certified delivery of a message of `size` bytes.
    pub fn request_certified(&self, envelope: &mut v1::Envelope, asked: &str, size: u64) -> Result<(), Reply> {
        if asked.is_empty() {
            return Ok(());
        }
        let needs_signature = asked.eq_ignore_ascii_case("signature");
        if !needs_signature && !asked.eq_ignore_ascii_case("request") {
            return refused(550, (5, 6, 0), "write request or signature, or leave the field out");
        }
        check_certified_size(size)?;
        if envelope.recipients.len() > MAX_RECIPIENTS {
            let why = format!("a message may have {MAX_RECIPIENTS} recipients");
            return refused(550, (5, 5, 3), &why);
        }
        let path = &envelope.reverse_path;
        let are_plain = envelope.recipients.iter().all(|r| r.mailbox.is_ascii());
        if !are_plain || !path.is_ascii() {
            return refused(550, (5, 6, 7), "addresses have to be in ASCII");
        }
        let path = ReversePath::parse(path).ok();
        let domain = path.as_ref().and_then(|p| p.mailbox()?.domain());
        if !domain.is_some_and(|domain| self.domains().serves(domain)) {
            let why = "answers would not come back through this relay: no Domain document serves the sender's domain";
            return refused(550, (5, 7, 1), why);
        }
        envelope.set_certified(CertifiedMail::Request);
        envelope.needs_signature = needs_signature;
        Ok(())
    }
}

/// Refuses a certified message of more than [`MAX_CERTIFIED_BYTES`].
pub fn check_certified_size(size: u64) -> Result<(), Reply> {
    if size > MAX_CERTIFIED_BYTES {
        let why = format!("a message may have {} MiB", MAX_CERTIFIED_BYTES >> 20);
        return refused(552, (5, 3, 4), &why);
    }
    Ok(())
}

fn refused(code: u16, enhanced: (u8, u16, u16), why: &str) -> Result<(), Reply> {
    Err(Reply::new(code, enhanced, format!("Certified-Delivery: {why}")))
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    #[test]
    fn a_request_that_cannot_be_met_is_refused_with_the_reason() {
        let document = v1::DomainDocument { name: "a.example".into(), ..Default::default() };
        let policy = PolicySnapshot::from_wire(&v1::PolicySet {
            revision: 1,
            documents: vec![v1::Document { kind: Some(v1::document::Kind::Domain(document)) }],
        });
        let policy = policy.unwrap();
        let ask = |from: &str, to: &str, recipients, asked: &str, size| {
            let recipient = v1::Recipient { mailbox: to.into(), ..Default::default() };
            let mut envelope = v1::Envelope {
                reverse_path: from.into(),
                recipients: vec![recipient; recipients],
                ..Default::default()
            };
            let marked = policy.request_certified(&mut envelope, asked, size);
            (marked.map_err(|e| e.to_string()).err(), envelope.certified())
        };
        let alice = "alice@a.example";
        let bob = "bob@b.example";
        let good = ask(alice, bob, 1, "Request", 9);
        assert_eq!(good, (None, CertifiedMail::Request));
        assert_eq!(ask(alice, bob, 1, "Signature", 9), good);
        assert_eq!(ask("", bob, 1, "", 9), (None, CertifiedMail::Unspecified));
        for (asked, expected) in [
            (ask(alice, bob, 1, "yes", 9), "write request"),
            (ask(alice, bob, 1, "request", MAX_CERTIFIED_BYTES + 1), "10 MiB"),
            (ask(alice, bob, 21, "request", 9), "20 recipients"),
            (ask(alice, "b\u{f6}b@b.example", 1, "request", 9), "ASCII"),
            (ask("x@x.example", bob, 1, "request", 9), "no Domain document"),
            (ask("", bob, 1, "request", 9), "no Domain document"),
        ] {
            let (refused, mark) = asked;
            assert!(refused.unwrap().contains(expected), "{expected}");
            assert_eq!(mark, CertifiedMail::Unspecified);
        }
    }
}
