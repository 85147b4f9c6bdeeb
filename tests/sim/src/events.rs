//! Checks that the event log of a shard agrees with its queue.
use crate::ledger::{Id, hex};
use sealane_wire::v1::{self, event::Kind};
use std::collections::BTreeMap;

/// The recipients that are waiting according to the events of one shard.
#[derive(Debug, Default)]
pub(crate) struct EventBalance {
    /// For each message, the recipients that were accepted and those that have ended. A message is
    /// missing if it was accepted before the oldest event that is kept.
    messages: BTreeMap<Id, (usize, usize)>,
}

impl EventBalance {
    /// Counts the next row of the log.
    pub(crate) fn add(&mut self, row: &v1::EventRow) {
        for event in &row.events {
            let Ok(id) = Id::try_from(event.id.as_ref()) else {
                continue;
            };
            let recipients = event.recipients.len();
            match event.kind() {
                Kind::Accepted => self.messages.entry(id).or_default().0 += recipients,
                Kind::Delivered | Kind::Bounced | Kind::Deleted if !event.late => {
                    let known = self.messages.entry(id);
                    known.and_modify(|(_, ended)| *ended += recipients);
                }
                _ => {}
            }
        }
    }

    /// Describes the messages whose recipients are not either in the `queue` or ended by exactly one
    /// event.
    pub(crate) fn disagreements(&self, queue: &[(Vec<u8>, v1::MessageRecord)]) -> Vec<String> {
        let open: BTreeMap<&[u8], usize> =
            queue.iter().map(|(id, message)| (id.as_slice(), message.open_recipients as usize)).collect();
        let mut wrong = Vec::new();
        for (id, &(accepted, ended)) in &self.messages {
            let open = open.get(id.as_slice()).copied().unwrap_or(0);
            if accepted != ended + open {
                wrong.push(format!(
                    "{} has {accepted} recipients accepted, {ended} ended and {open} in the queue",
                    hex(id)
                ));
            }
        }
        wrong
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ID: Id = [1; 16];

    /// Returns whether events for one recipient each agree with this many in the queue.
    fn agrees(kinds: &[Kind], open_recipients: u32) -> bool {
        let event = |kind: &Kind| v1::Event {
            kind: (*kind).into(),
            id: ID.to_vec().into(),
            recipients: vec!["ann@a.example".to_owned()],
            ..Default::default()
        };
        let mut balance = EventBalance::default();
        balance.add(&v1::EventRow { events: kinds.iter().map(event).collect(), at_ms: 0 });
        let message = v1::MessageRecord { open_recipients, ..Default::default() };
        balance.disagreements(&[(ID.to_vec(), message)]).is_empty()
    }

    #[test]
    fn a_recipient_is_either_queued_or_ended_once() {
        use Kind::{Accepted, Bounced, Delayed, Delivered};
        assert!(agrees(&[Accepted, Delayed], 1));
        assert!(agrees(&[Accepted, Delivered], 0));
        assert!(agrees(&[Delivered], 0), "the acceptance has expired");
        assert!(!agrees(&[Accepted], 0));
        assert!(!agrees(&[Accepted, Delivered], 1));
        assert!(!agrees(&[Accepted, Delivered, Bounced], 0));
    }
}
