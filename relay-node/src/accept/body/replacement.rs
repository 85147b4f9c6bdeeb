//! The memory for a body that a hook sends in place of the staged one.
use super::{Budget, Staged};
use crate::{accept::Refused, memory::budget::Reservation, metrics::Refusal};
use bytes::Bytes;

/// What the new bodies of one message have taken of the budget.
#[derive(Debug)]
pub(crate) struct ReplacementMemory<'a> {
    budget: &'a Budget,
    max_bytes: usize,
    reservation: Option<Reservation>,
}

impl<'a> ReplacementMemory<'a> {
    pub(crate) fn new(budget: &'a Budget, max_message_bytes: usize) -> Self {
        Self { budget, max_bytes: max_message_bytes.min(budget.max_staged()), reservation: None }
    }

    /// Grows the reservation to `bytes`. It does not wait, because messages that hold their old bodies
    /// could wait for each other.
    pub(crate) fn cover(&mut self, bytes: usize) -> Result<(), Refused> {
        if bytes > self.max_bytes {
            let text = "Message is too large with the changes of a filter";
            return Err(Refused::new(Refusal::Size, 552, (5, 3, 4), text));
        }
        let reserved = self.reservation.as_ref().map_or(0, Reservation::size);
        if bytes > reserved {
            self.budget.try_reserve(bytes - reserved)?.add_to(&mut self.reservation);
        }
        Ok(())
    }

    /// Stages `content` in place of the old one, and keeps as much memory as the message has grown.
    pub(crate) fn replace(self, staged: &mut Staged, content: Bytes) {
        if let Some(mut reservation) = self.reservation {
            reservation.shrink_to(content.len().saturating_sub(staged.bytes.len()));
            reservation.add_to(&mut staged.reservation);
        }
        staged.bytes = content;
    }
}
