//! Expands the copies of a message, plans the content protection of a submission, and stores the plan with
//! its envelope (INV-14).
//!
//! The plan is made after all rewrites, so it covers the copies, and the sender and the authors from both
//! before and after them. The `content` check then finds out whether there are keys to carry it out.
use super::check::{Check, Context, Message, Needs, Verdict};
use crate::{accept::Refused, metrics::Refusal, protection::OutboundMessage};
use bytes::Bytes;
use sealane_message::{Fields, address};
use sealane_runtime::blocking;
use sealane_types::{DomainName, Mailbox, MessageId};
use sealane_wire::v1;
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

/// The work of planning for one recipient, in bytes of linear work.
pub(super) const RECIPIENT_BYTES: usize = 1024;
/// The maximum size of all From fields together, in bytes. It bounds the authors, which are kept outside
/// the memory budget.
const MAX_FROM_BYTES: usize = 64 << 10;
/// How long a message waits for directories to expand its copies.
const DIRECTORY_TIMEOUT: Duration = Duration::from_secs(5);

/// Reads the authors that the client gave.
#[derive(Debug, Default)]
pub(super) struct GivenAuthors(Vec<DomainName>);

impl Check for GivenAuthors {
    async fn header(&mut self, cx: Context<'_>, staged: &Bytes) -> Result<Verdict, Refused> {
        self.0 = authors(cx, staged)?;
        Ok(Verdict::Accept)
    }

    async fn finish(&mut self, _: Context<'_>, message: &mut Message<'_>) -> Result<Verdict, Refused> {
        message.results.given_authors = std::mem::take(&mut self.0);
        Ok(Verdict::Accept)
    }
}

/// Whether the From field can make the message need encryption.
fn depends_on_authors(cx: Context<'_>) -> bool {
    cx.envelope.client.submitter.is_some() && cx.envelope.policy.protections().requires_encryption()
}

/// Returns the domains in the From field, if they can matter to the plan.
fn authors(cx: Context<'_>, staged: &Bytes) -> Result<Vec<DomainName>, Refused> {
    if !cx.envelope.draft.may_be_protected(&cx.envelope.policy) {
        return Ok(Vec::new());
    }
    match blocking::if_large(staged.len(), || author_domains(staged)) {
        None if depends_on_authors(cx) => {
            let text = format!("The From field is longer than {} KiB", MAX_FROM_BYTES >> 10);
            Err(Refused::new(Refusal::Content, 552, (5, 3, 4), &text))
        }
        authors => Ok(authors.unwrap_or_default()),
    }
}

#[derive(Debug, Default)]
pub(super) struct Planning {
    authors: Vec<DomainName>,
}

impl Check for Planning {
    fn data(&mut self, cx: Context<'_>, _: MessageId) -> Needs {
        let envelope = cx.envelope;
        let work = envelope.draft.recipients().len() * RECIPIENT_BYTES;
        // A copy or a new sender can add to the plan too.
        let may_be_rewritten = envelope.draft.may_be_protected(&envelope.policy) && envelope.policy.has_flow_rules();
        if blocking::if_large(work, || envelope.draft.is_protected(&envelope.policy)) {
            Needs::WholeBody
        } else if depends_on_authors(cx) || may_be_rewritten {
            // Without the body the plan is stored all the same, and a missing key causes a bounce.
            Needs::BodyIfItFits
        } else {
            Needs::Envelope
        }
    }

    async fn header(&mut self, cx: Context<'_>, staged: &Bytes) -> Result<Verdict, Refused> {
        self.authors = authors(cx, staged)?;
        Ok(Verdict::Accept)
    }

    async fn finish(&mut self, cx: Context<'_>, message: &mut Message<'_>) -> Result<Verdict, Refused> {
        self.authors.append(&mut message.results.given_authors);
        let policy = &cx.envelope.policy;
        let size = message.size();
        let envelope = &mut message.envelope;
        let draft = &cx.envelope.draft;
        let authors = &self.authors;
        let checked = draft.check_requests(policy, authors, envelope, message.staged.is_some());
        checked.map_err(|reply| Refused { reply, why: Refusal::Content })?;
        let work = |envelope: &v1::Envelope| {
            if draft.may_be_protected(policy) { envelope.recipients.len() * RECIPIENT_BYTES } else { 0 }
        };
        blocking::if_large(work(envelope), || draft.store_paths(policy, authors, envelope));
        resolve_copies(cx, envelope).await;
        message.results.protection = blocking::if_large(work(envelope), || {
            draft.store_protection(policy, authors, size, envelope, |mail, plan| {
                Box::new(OutboundMessage::planned(policy, mail, plan))
            })
        });
        Ok(Verdict::Accept)
    }
}

/// Asks directories about the copies. One that gets no answer now stays unresolved until it is leased.
async fn resolve_copies(cx: Context<'_>, envelope: &mut v1::Envelope) {
    let policy = &cx.envelope.policy;
    let directories = &cx.acceptor.directories;
    let submitter = cx.envelope.client.submitter.as_deref().unwrap_or_default();
    let unresolved = envelope.plan.iter().flat_map(|plan| &plan.unresolved);
    let mut deadline = None;
    for number in unresolved.copied().collect::<Vec<_>>() {
        let copy = envelope.recipients.get(number as usize);
        let Some(copy) = copy.and_then(|copy| Mailbox::parse(&copy.mailbox).ok()) else {
            continue;
        };
        let deadline = *deadline.get_or_insert_with(|| Instant::now() + DIRECTORY_TIMEOUT);
        if Instant::now() > deadline {
            return;
        }
        let asking = Box::pin(timeout_at(deadline, directories.members(policy, &copy)));
        if let Ok(Ok(members)) = asking.await {
            let work = (envelope.recipients.len() + members.mailboxes.len()) * RECIPIENT_BYTES;
            // If the group is too large, delivery finds that again, and holds the copy.
            let _ = blocking::if_large(work, || policy.resolve(envelope, submitter, number, members));
        }
    }
}

/// Returns the domains that a mail program could show as the author's. Of a field that cannot be
/// parsed, that is whatever follows an at sign. Returns `None` if the fields are too long.
pub(super) fn author_domains(message: &[u8]) -> Option<Vec<DomainName>> {
    let mut texts = Vec::new();
    let mut room = MAX_FROM_BYTES;
    for value in Fields::new(message).filter_map(|field| field.value_if_resembles("From")) {
        // An empty field counts too.
        room = room.checked_sub(value.len() + 1)?;
        let text = String::from_utf8_lossy(value).replace(['\r', '\n'], "");
        match address::parse(&text) {
            Ok(list) => texts.extend(list.mailboxes.iter().map(ToString::to_string)),
            Err(_) => texts.push(text),
        }
    }
    let domain = |rest: &str| {
        let is_end = |c: char| !c.is_alphanumeric() && !matches!(c, '.' | '-');
        let name = rest.trim_start().split(is_end).next()?;
        Mailbox::parse(&format!("x@{name}")).ok()?.domain().cloned()
    };
    let after_at_signs = texts.iter().flat_map(|text| text.split('@').skip(1));
    Some(after_at_signs.filter_map(domain).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_domain_that_a_reader_may_take_for_the_authors_is_found() {
        for (header, expected) in [
            ("From: Ann <ann@Law.Example>", "law.example"),
            ("from: \"ann@law.example via\"\r\n <list@b.example>", "b.example"),
            ("From: Lee, Ann <ann@law.example>", "law.example"),
            ("From: a@b.example, ann@law.example", "b.example law.example"),
            ("From: a@b.example\r\nFrom : ann@law.example.", "b.example law.example"),
            ("From: <ann@law.example", "law.example"),
            ("From: ann@b\u{fc}cher.example", "xn--bcher-kva.example"),
            ("From: root\r\nTo: bob@b.example", ""),
        ] {
            let message = format!("{header}\r\n\r\nFrom: eve@c.example\r\n");
            let found = author_domains(message.as_bytes());
            let found: Vec<_> = found.iter().flatten().map(DomainName::as_str).collect();
            assert_eq!(found.join(" "), expected, "{header}");
        }
    }

    #[test]
    fn from_fields_are_bounded_in_size_and_in_number() {
        let long = format!("From: {}\r\n\r\n", "a@b.example, ".repeat(MAX_FROM_BYTES / 12));
        let many = format!("{}\r\n", "From:\r\n".repeat(MAX_FROM_BYTES + 1));
        assert_eq!(author_domains(long.as_bytes()), None);
        assert_eq!(author_domains(many.as_bytes()), None);
    }
}
