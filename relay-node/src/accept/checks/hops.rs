//! Rejects a message that is in a routing loop.
use super::check::{Check, Chunk, Context, Needs};
use crate::{
    accept::{Refused, header::Field},
    metrics::Refusal,
};
use sealane_types::MessageId;

/// Received fields that a message may have (RFC 5321 section 6.3: at least 100).
const MAX_HOPS: u32 = 100;

#[derive(Debug, Default)]
pub(super) struct Hops;

impl Check for Hops {
    fn data(&mut self, _: Context<'_>, _: MessageId) -> Needs {
        Needs::Stream
    }

    async fn stream(&mut self, _: Context<'_>, chunk: &Chunk<'_>) -> Result<(), Refused> {
        // A Flow rule may remove Received fields in every round, so our own trace fields count too.
        let count = |field| chunk.summary.fields.count(field);
        if count(Field::Received).max(count(Field::RelayTrace)) > MAX_HOPS {
            let text = "Too many hops";
            return Err(Refused::new(Refusal::Content, 554, (5, 4, 6), text));
        }
        Ok(())
    }
}
