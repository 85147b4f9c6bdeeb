//! Withholds the SRS address from forwarded mail whose From field names one of our domains.
//!
//! The address passes SPF for our domain, so it would let an outsider's forgery pass DMARC at the
//! next site. Such mail is forwarded with its original sender. If a tenant has already
//! rewritten that, it is restored, or else the mail is held.
use super::{
    authors::has_bare_line_end,
    check::{Check, Context, Message, Needs, Verdict},
};
use crate::accept::{Refused, envelope::Envelope};
use bytes::Bytes;
use sealane_message::{Header, Limits, address};
use sealane_runtime::blocking;
use sealane_types::{Mailbox, MessageId};

#[derive(Debug, Default)]
pub(super) struct SrsAuthors {
    /// Whether the header has been read, and names only authors of other organisations.
    may_rewrite: bool,
}

impl Check for SrsAuthors {
    fn data(&mut self, cx: Context<'_>, _: MessageId) -> Needs {
        if cx.envelope.draft.has_srs() { Needs::Header } else { Needs::Envelope }
    }

    async fn header(&mut self, cx: Context<'_>, staged: &Bytes) -> Result<Verdict, Refused> {
        self.may_rewrite = cx.envelope.draft.has_srs()
            && blocking::if_large(staged.len(), || has_foreign_authors(cx.envelope, staged));
        Ok(Verdict::Accept)
    }

    async fn finish(&mut self, cx: Context<'_>, message: &mut Message<'_>) -> Result<Verdict, Refused> {
        if self.may_rewrite {
            return Ok(Verdict::Accept);
        }
        let hold = cx.envelope.draft.withhold_srs(&cx.envelope.policy, &mut message.envelope);
        Ok(hold.map_or(Verdict::Accept, |why| Verdict::Hold(why.to_owned())))
    }
}

/// Whether every address in From belongs to another organisation. This is false for a header in
/// which another parser might find other authors.
fn has_foreign_authors(envelope: &Envelope, message: &[u8]) -> bool {
    let Ok(header) = Header::parse_within(message, Limits::DEFAULT) else {
        return false;
    };
    if header.fields().any(|field| field.is_malformed()) || has_bare_line_end(message.split_at(header.body_offset()).0)
    {
        return false;
    }
    let is_foreign = |author: &address::Mailbox| {
        Mailbox::parse(&author.to_string()).is_ok_and(|author| envelope.draft.allows_srs_for(&envelope.policy, &author))
    };
    let mut fields = header.all("From");
    fields.all(|field| address::parse(&field.text()).is_ok_and(|list| list.mailboxes.iter().all(is_foreign)))
}
