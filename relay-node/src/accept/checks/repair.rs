//! Refuses a submission if the repair of its header has displaced a field that must not leave, or that would have added
//! protection. The `flow` check does the same for the fields that its rules read.
use super::{
    check::{Check, Chunk, Context, Message, Verdict},
    plan::{RECIPIENT_BYTES, author_domains},
};
use crate::{
    accept::{
        Refused,
        header::{DisplacedFields, REQUEST_FIELD, Summary},
    },
    metrics::Refusal,
};
use sealane_message::{BCC_FIELDS, Fields, broken_line_refusal};
use sealane_runtime::blocking;

/// What a refusal names if the displaced fields exceed a limit.
pub(super) const TOO_MANY_FIELDS: &str = "more fields than can be checked";

/// The displaced fields. It is `None` unless the header has been repaired.
#[derive(Debug, Default)]
pub(super) struct Repair(Option<Box<DisplacedFields>>);

impl Check for Repair {
    async fn stream(&mut self, cx: Context<'_>, chunk: &Chunk<'_>) -> Result<(), Refused> {
        if let Some(text) = chunk.summary.displaced(chunk.bytes) {
            let author = cx.envelope.policy.protections().requires_encryption().then_some("From");
            self.0.get_or_insert_with(|| Box::new(DisplacedFields::new(never_displaced(cx).chain(author)))).push(text);
        }
        Ok(())
    }

    async fn finish(&mut self, cx: Context<'_>, message: &mut Message<'_>) -> Result<Verdict, Refused> {
        // A From field without an address may still show a domain that requires encryption.
        message.results.given_authors.extend(author_domains(message.summary.replaced_author()).unwrap_or_default());
        let Some(displaced) = self.0.take() else {
            return Ok(Verdict::Accept);
        };
        let summary = message.summary;
        if summary.cuts_bcc() {
            return Err(refusal(cx, summary, "the rest of the Bcc field"));
        }
        let fields = displaced.finish().ok_or_else(|| refusal(cx, summary, TOO_MANY_FIELDS))?;
        let work = fields.len() + message.envelope.recipients.len() * RECIPIENT_BYTES;
        blocking::if_large(work, || {
            let is_displaced = |name: &&str| Fields::new(&fields).any(|f| f.value_if_resembles(name).is_some());
            if let Some(name) = never_displaced(cx).find(is_displaced) {
                return Err(refusal(cx, summary, &format!("the {name} field")));
            }
            let authors = &mut message.results.given_authors;
            let further = author_domains(&fields).unwrap_or_default();
            if cx.envelope.draft.authors_add_encryption(&cx.envelope.policy, authors, &further, &message.envelope) {
                return Err(refusal(cx, summary, "a From field that requires encryption"));
            }
            // They may still matter to a later rule, or to a member of a group that is not known yet.
            authors.extend(further);
            Ok(Verdict::Accept)
        })
    }
}

/// Returns the names of the fields that must not be displaced, whatever their values.
fn never_displaced(cx: Context<'_>) -> impl Iterator<Item = &str> {
    let proofs = cx.envelope.policy.tenants().proof_fields(cx.envelope.client.submitter.as_deref());
    BCC_FIELDS.into_iter().chain([REQUEST_FIELD]).chain(proofs)
}

/// Returns the refusal of a message whose repair has displaced `what`.
pub(super) fn refusal(cx: Context<'_>, summary: &Summary, what: &str) -> Refused {
    let line = cx.envelope.broken_line.or(summary.broken_line()).unwrap_or_default();
    Refused::new(Refusal::Content, 550, (5, 6, 0), &broken_line_refusal(line, what))
}
