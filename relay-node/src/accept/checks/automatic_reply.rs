//! Marks the automatic replies of a submitter whose other mail from `<>` counts as forwarded, so that they get a DKIM
//! signature.
use super::{
    authors::has_bare_line_end,
    check::{Check, Context, Message, Needs, Verdict},
};
use crate::accept::Refused;
use bytes::Bytes;
use sealane_message::Header;
use sealane_runtime::blocking;
use sealane_types::MessageId;

#[derive(Debug, Default)]
pub(super) struct AutomaticReply {
    is_found: bool,
}

impl Check for AutomaticReply {
    fn data(&mut self, cx: Context<'_>, _: MessageId) -> Needs {
        if cx.envelope.draft.may_be_automatic_reply(&cx.envelope.policy) { Needs::Header } else { Needs::Envelope }
    }

    async fn header(&mut self, cx: Context<'_>, staged: &Bytes) -> Result<Verdict, Refused> {
        let (draft, policy) = (&cx.envelope.draft, &cx.envelope.policy);
        self.is_found = draft.may_be_automatic_reply(policy)
            && blocking::if_large(staged.len(), || {
                !has_bare_line_end(Header::parse(staged).as_bytes()) && draft.is_automatic_reply(policy, staged)
            });
        Ok(Verdict::Accept)
    }

    async fn finish(&mut self, _: Context<'_>, message: &mut Message<'_>) -> Result<Verdict, Refused> {
        if self.is_found {
            message.envelope.plan.get_or_insert_default().is_automatic_reply = true;
        }
        Ok(Verdict::Accept)
    }
}
