//! A check for tests. It panics at the step that a client names in `EHLO STEP.panic.example`.
use super::check::{Check, Chunk, Context, Message, Needs, Verdict};
use crate::accept::{Refused, envelope::Recipient};
use bytes::Bytes;
use sealane_runtime::blocking;
use sealane_types::MessageId;

#[derive(Debug, Default)]
pub(super) struct Faulty;

fn panics_at(cx: Context<'_>, step: &str) -> bool {
    cx.envelope.client.helo.strip_suffix(".panic.example") == Some(step)
}

impl Check for Faulty {
    async fn mail(&mut self, cx: Context<'_>) -> Result<(), Refused> {
        assert!(!panics_at(cx, "mail"));
        Ok(())
    }

    /// Accepts the first recipient.
    async fn rcpt(&mut self, cx: Context<'_>, _: &mut Recipient) -> Result<(), Refused> {
        assert!(!panics_at(cx, "rcpt") || cx.envelope.draft.recipients().is_empty());
        Ok(())
    }

    fn data(&mut self, cx: Context<'_>, _: MessageId) -> Needs {
        assert!(!panics_at(cx, "data"));
        Needs::Envelope
    }

    async fn stream(&mut self, cx: Context<'_>, _: &Chunk<'_>) -> Result<(), Refused> {
        assert!(!panics_at(cx, "stream"));
        Ok(())
    }

    async fn header(&mut self, cx: Context<'_>, _: &Bytes) -> Result<Verdict, Refused> {
        assert!(!panics_at(cx, "header"));
        Ok(Verdict::Accept)
    }

    async fn finish(&mut self, cx: Context<'_>, _: &mut Message<'_>) -> Result<Verdict, Refused> {
        assert!(!panics_at(cx, "finish"));
        if panics_at(cx, "blocking") {
            let _ = blocking::run::<()>(|| panic!("on a blocking thread")).await;
        }
        Ok(Verdict::Accept)
    }
}
