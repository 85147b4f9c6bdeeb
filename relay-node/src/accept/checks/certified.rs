//! Checks that a request for certified delivery can be fulfilled, and marks mail that may be the
//! bounce of an offer or a reply to one.
use super::check::{Check, Chunk, Context, Message, Verdict};
use crate::{accept::Refused, letters::certified::MAX_ANSWER_BYTES, metrics::Refusal};
use memchr::memmem::find;
use sealane_evidence::certified::TOKEN_FIELD;
use sealane_policy::check_certified_size;
use sealane_types::{DomainName, Reply};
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
        self.tail.extend_from_slice(&rest[rest.len().saturating_sub(name.len())..]);
        self.tail.drain(..self.tail.len().saturating_sub(name.len()));
    }
}

impl Check for Certified {
    async fn stream(&mut self, cx: Context<'_>, chunk: &Chunk<'_>) -> Result<(), Refused> {
        if cx.envelope.reverse_path.mailbox().is_none() && !self.returns_offer {
            self.search(chunk.bytes);
        }
        Ok(())
    }

    async fn finish(&mut self, cx: Context<'_>, message: &mut Message<'_>) -> Result<Verdict, Refused> {
        let asked = message.summary.certified_request();
        let size = message.size();
        cx.envelope.policy.request_certified(&mut message.envelope, &asked, size).map_err(refused)?;
        if self.returns_offer && message.envelope.certified() == CertifiedMail::Unspecified {
            message.envelope.set_certified(CertifiedMail::Answer);
        }
        Ok(Verdict::Accept)
    }
}

/// Checks the size of certified mail again, after the edits of other checks.
#[derive(Debug, Default)]
pub(super) struct CertifiedSize;

impl Check for CertifiedSize {
    async fn finish(&mut self, _: Context<'_>, message: &mut Message<'_>) -> Result<Verdict, Refused> {
        if message.envelope.certified() == CertifiedMail::Request {
            check_certified_size(message.size()).map_err(refused)?;
        }
        Ok(Verdict::Accept)
    }
}

/// Marks signed mail that may be meant as an answer although In-Reply-To names no offer, so that
/// delivery reads it.
#[derive(Debug, Default)]
pub(super) struct SignedReply;

impl Check for SignedReply {
    async fn finish(&mut self, cx: Context<'_>, message: &mut Message<'_>) -> Result<Verdict, Refused> {
        // The header does not show an inline signature, but a Content document finds it.
        let is_signed = message.summary.fields.is_signed() || message.entry.content.iter().any(|c| c.signed == "pass");
        let is_served = |r: &v1::Recipient| {
            DomainName::parse(&r.domain()).is_ok_and(|domain| cx.envelope.policy.domains().serves(&domain))
        };
        if is_signed
            && message.envelope.certified() == CertifiedMail::Unspecified
            && message.size() <= MAX_ANSWER_BYTES as u64
            && message.envelope.recipients.iter().any(is_served)
        {
            message.envelope.set_certified(CertifiedMail::Answer);
        }
        Ok(Verdict::Accept)
    }
}

fn refused(reply: Reply) -> Refused {
    let why = Refusal::Content;
    Refused { reply, why }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_token_of_an_offer_is_found_in_chunks_of_any_size() {
        let dsn = format!("Subject: Undelivered Mail Returned to Sender\r\n\r\n{TOKEN_FIELD}: x\r\n");
        for size in 1..=dsn.len() {
            let finds = |text: &str| {
                let mut check = Certified::default();
                text.as_bytes().chunks(size).any(|chunk| {
                    check.search(chunk);
                    check.returns_offer
                })
            };
            assert!(finds(&dsn) && !finds(&dsn.replace("Token", "Other")), "{size}");
        }
    }
}
