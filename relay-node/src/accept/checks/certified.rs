//! Checks that a request for certified delivery can be fulfilled, and marks the bounces of offers.
use super::check::{Check, Chunk, Context, Message, Verdict};
use crate::{
    accept::Refused,
    certified::{MAX_CERTIFIED_BYTES, MAX_RECIPIENTS},
    metrics::Refusal,
};
use memchr::memmem::find;
use sealane_evidence::certified::TOKEN_FIELD;
use sealane_policy::PolicySnapshot;
use sealane_types::{Reply, ReversePath};
use sealane_wire::v1::{self, CertifiedMail};

#[derive(Debug, Default)]
pub(super) struct Certified {
    /// Whether the message has the null sender and may return the header of an offer. Few servers
    /// name the offer in the header of their DSN, so its body is searched.
    returns_offer: bool,
    /// The last bytes of the content so far, for a field name that spans two chunks.
    tail: Vec<u8>,
}

impl Certified {
    fn search(&mut self, bytes: &[u8]) {
        let name = TOKEN_FIELD.as_bytes();
        let (start, rest) = bytes.split_at(bytes.len().min(name.len()));
        self.tail.extend_from_slice(start);
        self.returns_offer = find(&self.tail, name).is_some() || find(bytes, name).is_some();
        self.tail
            .extend_from_slice(&rest[rest.len().saturating_sub(name.len())..]);
        self.tail
            .drain(..self.tail.len().saturating_sub(name.len()));
    }
}

impl Check for Certified {
    async fn stream(&mut self, cx: Context<'_>, chunk: &Chunk<'_>) -> Result<(), Refused> {
        if cx.envelope.reverse_path.mailbox().is_none() && !self.returns_offer {
            self.search(chunk.bytes);
        }
        Ok(())
    }

    async fn finish(
        &mut self,
        cx: Context<'_>,
        message: &mut Message<'_>,
    ) -> Result<Verdict, Refused> {
        let (asked, size) = (message.summary.certified_request(), message.size());
        mark(&cx.envelope.policy, &mut message.envelope, &asked, size)?;
        if self.returns_offer && message.envelope.certified() == CertifiedMail::Unspecified {
            message.envelope.set_certified(CertifiedMail::Answer);
        }
        Ok(Verdict::Accept)
    }
}

/// Asks for certified delivery on behalf of a Flow rule. Mail with the null sender is left alone,
/// because nobody could get its receipt, and so are offers and their answers.
pub(super) fn request_by_rule(
    policy: &PolicySnapshot,
    message: &mut Message<'_>,
) -> Result<(), Refused> {
    let (size, envelope) = (message.size(), &mut message.envelope);
    if envelope.reverse_path.is_empty() || envelope.certified() != CertifiedMail::Unspecified {
        return Ok(());
    }
    mark(policy, envelope, "request", size)
}

/// Checks the size of certified mail again, after the edits of other checks.
#[derive(Debug, Default)]
pub(super) struct CertifiedSize;

impl Check for CertifiedSize {
    async fn finish(
        &mut self,
        _: Context<'_>,
        message: &mut Message<'_>,
    ) -> Result<Verdict, Refused> {
        if message.envelope.certified() == CertifiedMail::Request {
            check_size(message.size())?;
        }
        Ok(Verdict::Accept)
    }
}

fn check_size(size: u64) -> Result<(), Refused> {
    if size > MAX_CERTIFIED_BYTES {
        let text = format!(
            "Certified-Delivery: a message may have {} MiB",
            MAX_CERTIFIED_BYTES >> 20
        );
        return Err(Refused::new(Refusal::Content, 552, (5, 3, 4), &text));
    }
    Ok(())
}

/// Marks the envelope if the client `asked` for certified delivery of a message of `size` bytes.
fn mark(
    policy: &PolicySnapshot,
    envelope: &mut v1::Envelope,
    asked: &str,
    size: u64,
) -> Result<(), Refused> {
    if asked.is_empty() {
        return Ok(());
    }
    let refused = |code, enhanced, why: &str| {
        Err(Refused {
            reply: Reply::new(code, enhanced, format!("Certified-Delivery: {why}")),
            why: Refusal::Content,
        })
    };
    let needs_signature = asked.eq_ignore_ascii_case("signature");
    if !needs_signature && !asked.eq_ignore_ascii_case("request") {
        return refused(
            550,
            (5, 6, 0),
            "write request or signature, or leave the field out",
        );
    }
    check_size(size)?;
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
    if !domain.is_some_and(|domain| policy.serves(domain)) {
        let why = "answers would not come back through this relay: no Domain document serves the sender's domain";
        return refused(550, (5, 7, 1), why);
    }
    envelope.set_certified(CertifiedMail::Request);
    envelope.needs_signature = needs_signature;
    Ok(())
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    #[test]
    fn the_token_of_an_offer_is_found_in_chunks_of_any_size() {
        let dsn =
            format!("Subject: Undelivered Mail Returned to Sender\r\n\r\n{TOKEN_FIELD}: x\r\n");
        for size in 1..=dsn.len() {
            let finds = |text: &str| {
                let mut check = Certified::default();
                text.as_bytes().chunks(size).any(|chunk| {
                    check.search(chunk);
                    check.returns_offer
                })
            };
            assert!(
                finds(&dsn) && !finds(&dsn.replace("Token", "Other")),
                "{size}"
            );
        }
    }

    #[test]
    fn a_request_that_cannot_be_met_is_refused_with_the_reason() {
        let document = v1::DomainDocument {
            name: "a.example".into(),
            ..Default::default()
        };
        let policy = PolicySnapshot::from_wire(&v1::PolicySet {
            revision: 1,
            documents: vec![v1::Document {
                kind: Some(v1::document::Kind::Domain(document)),
            }],
        });
        let policy = policy.unwrap();
        let ask = |from: &str, to: &str, recipients, asked: &str, size| {
            let recipient = v1::Recipient {
                mailbox: to.into(),
                ..Default::default()
            };
            let mut envelope = v1::Envelope {
                reverse_path: from.into(),
                recipients: vec![recipient; recipients],
                ..Default::default()
            };
            let marked = mark(&policy, &mut envelope, asked, size);
            (
                marked.map_err(|e| e.reply.to_string()).err(),
                envelope.certified(),
            )
        };
        let (alice, bob) = ("alice@a.example", "bob@b.example");
        let good = ask(alice, bob, 1, "Request", 9);
        assert_eq!(good, (None, CertifiedMail::Request));
        assert_eq!(ask(alice, bob, 1, "Signature", 9), good);
        assert_eq!(ask("", bob, 1, "", 9), (None, CertifiedMail::Unspecified));
        for (asked, expected) in [
            (ask(alice, bob, 1, "yes", 9), "write request"),
            (
                ask(alice, bob, 1, "request", MAX_CERTIFIED_BYTES + 1),
                "10 MiB",
            ),
            (ask(alice, bob, 21, "request", 9), "20 recipients"),
            (ask(alice, "b\u{f6}b@b.example", 1, "request", 9), "ASCII"),
            (
                ask("x@x.example", bob, 1, "request", 9),
                "no Domain document",
            ),
            (ask("", bob, 1, "request", 9), "no Domain document"),
        ] {
            let (refused, mark) = asked;
            assert!(refused.unwrap().contains(expected), "{expected}");
            assert_eq!(mark, CertifiedMail::Unspecified);
        }
    }
}
