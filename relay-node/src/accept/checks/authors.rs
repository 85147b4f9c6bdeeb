//! The check for a Submitter with `from: strict`: the header may name only authors that its
//! `senders` list allows.
//!
//! A header that mail clients could parse in different ways is rejected too. A Sender field is
//! checked like From, because clients show it next to the author.
use super::check::{Check, Chunk, Context, Needs, Verdict};
use crate::{accept::Refused, metrics::Refusal};
use bytes::Bytes;
use sealane_message::{Field, Header, Limits, address};
use sealane_policy::{DirectoryUser, PolicySnapshot};
use sealane_runtime::blocking;
use sealane_types::{Mailbox, MessageId};

/// The limits for parsing the header. The size limit is the same as for DKIM signing.
const LIMITS: Limits = Limits { max_bytes: 256 << 10, ..Limits::DEFAULT };

#[derive(Debug, Default)]
pub(super) struct Authors {
    /// Whether the client's submitter has `from: strict`.
    is_strict: bool,
    /// The total size of the chunks so far that lie wholly inside the header, in bytes.
    header_bytes: usize,
}

impl Check for Authors {
    fn data(&mut self, cx: Context<'_>, _: MessageId) -> Needs {
        let policy = &cx.envelope.policy;
        self.is_strict = submitter(cx).is_some_and(|name| policy.submitters().checks_authors(name));
        if self.is_strict { Needs::Header } else { Needs::Envelope }
    }

    async fn stream(&mut self, _: Context<'_>, chunk: &Chunk<'_>) -> Result<(), Refused> {
        if self.is_strict && !chunk.summary.fields.is_over() {
            self.header_bytes += chunk.bytes.len();
            // Allow one more byte, because the CR of the empty line after the header may have
            // arrived already.
            if self.header_bytes > LIMITS.max_bytes + 1 {
                return Err(too_large());
            }
        }
        Ok(())
    }

    async fn header(&mut self, cx: Context<'_>, staged: &Bytes) -> Result<Verdict, Refused> {
        if let Some(submitter) = submitter(cx).filter(|_| self.is_strict) {
            let policy = &cx.envelope.policy;
            let user = cx.envelope.client.user.as_deref();
            blocking::if_large(self.header_bytes, || check(policy, submitter, user, staged))?;
        }
        Ok(Verdict::Accept)
    }
}

fn submitter(cx: Context<'_>) -> Option<&str> {
    let client = &cx.envelope.client;
    client.submitter.as_deref().filter(|_| client.is_submission())
}

/// Checks that `submitter` may use all addresses in From and Sender, and that they belong to its
/// `user`, if it has one. `message` must begin with the whole header.
fn check(
    policy: &PolicySnapshot,
    submitter: &str,
    user: Option<&DirectoryUser>,
    message: &[u8],
) -> Result<(), Refused> {
    let header = Header::parse_within(message, LIMITS).map_err(|_| too_large())?;
    // Mail clients disagree on where a header with a malformed line ends, and on which fields it
    // has.
    if header.fields().any(|field| field.is_malformed()) {
        return Err(refused("The header has a line that is not a field"));
    }
    if has_bare_line_end(message.split_at(header.body_offset()).0) {
        return Err(refused("The header has a bare CR or LF"));
    }
    if header.first("From").is_none() {
        return Err(refused("The message needs a From field"));
    }
    for name in ["From", "Sender"] {
        let mut fields = header.all(name);
        let Some(field) = fields.next() else { continue };
        if fields.next().is_some() {
            return Err(refused(&format!("The message has several {name} fields")));
        }
        let unreadable = || refused(&format!("The {name} field is not a valid list of addresses"));
        for author in mailboxes(field).ok_or_else(unreadable)? {
            let author = Mailbox::parse(&author.to_string()).map_err(|_| unreadable())?;
            let own = user.map_or(Ok(()), |user| user.admit_author(policy, submitter, name, &author));
            let admitted = policy.admit_author(submitter, name, &author).and(own);
            admitted.map_err(|reply| Refused { reply, why: Refusal::Sender })?;
        }
    }
    Ok(())
}

/// Returns the addresses in a field, or `None` if it cannot be parsed or has none.
fn mailboxes(field: Field<'_>) -> Option<Vec<address::Mailbox>> {
    let mailboxes = address::parse(&field.text()).ok()?.mailboxes;
    (!mailboxes.is_empty()).then_some(mailboxes)
}

pub(crate) fn has_bare_line_end(header: &[u8]) -> bool {
    header.split_inclusive(|b| *b == b'\n').any(|line| {
        let text = line.strip_suffix(b"\r\n").unwrap_or(line);
        memchr::memchr2(b'\r', b'\n', text).is_some()
    })
}

fn too_large() -> Refused {
    let kib = LIMITS.max_bytes >> 10;
    let fields = LIMITS.max_fields;
    refused(&format!("The From field cannot be checked in a header of more than {kib} KiB or {fields} fields"))
}

fn refused(text: &str) -> Refused {
    Refused::new(Refusal::Sender, 550, (5, 7, 1), text)
}
