//! Rejects a message that begins with white space, which would continue our own last header field.
use super::check::{Check, Chunk, Context, Needs};
use crate::{accept::Refused, metrics::Refusal};
use sealane_message::Line;
use sealane_types::MessageId;

#[derive(Debug, Default)]
pub(super) struct FirstLine {
    has_begun: bool,
}

impl Check for FirstLine {
    fn data(&mut self, _: Context<'_>, _: MessageId) -> Needs {
        Needs::Stream
    }

    async fn stream(&mut self, _: Context<'_>, chunk: &Chunk<'_>) -> Result<(), Refused> {
        if !self.has_begun && Line::is_continuation(chunk.bytes) {
            let text = "Message begins with white space";
            return Err(Refused::new(Refusal::Content, 554, (5, 6, 0), text));
        }
        self.has_begun |= !chunk.bytes.is_empty();
        Ok(())
    }
}
