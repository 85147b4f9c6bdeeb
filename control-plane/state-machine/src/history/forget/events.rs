//! Finds the events of a shard that name a person.
use super::{Granularity, Person};
use crate::{
    history::events,
    records::texts,
    tables::{ReadTables, Table, TableError},
};
use sealane_records::v1;

/// What a walk over a shard's event log has found so far.
#[derive(Debug, Default)]
pub struct FoundEvents {
    /// The command that removes the address from them.
    pub op: v1::ForgetEventsOp,
    /// The number of its redactions that remove a recipient. The others remove only texts.
    pub shared: u64,
}

impl FoundEvents {
    /// The number of events that are read at a time. One command can take the matches of two pages.
    pub const PAGE: usize = events::MAX_FORGOTTEN / 2;

    /// Reads a page of the events after the position `after`. Returns the position at which to
    /// continue, unless the log has ended. The events of queued messages stay, like those messages.
    pub fn read_page(
        &mut self,
        t: &impl ReadTables,
        after: u64,
        person: &impl Person,
        granularity: Granularity,
    ) -> Result<Option<u64>, TableError> {
        let may_redact = granularity == Granularity::Parts;
        let page = events::read_stored(t, after, Self::PAGE)?;
        for mut event in page.events {
            let is_sender = event.mail.as_ref().is_some_and(|mail| {
                let origin = [&mail.sender, &mail.original_sender, &mail.submitter];
                let letter = mail.letter.iter().flat_map(|l| [&l.sender, &l.submitter]);
                origin.into_iter().chain(letter).any(|address| person.has_address(address))
            });
            let numbered = (0..).zip(&event.recipients);
            let own = numbered.filter(|(_, address)| person.has_address(address));
            let own: Vec<u32> = own.map(|(number, _)| number).collect();
            let remaining = event.recipients.iter().filter(|r| !r.is_empty()).count();
            let may_stay = may_redact && remaining > own.len();
            let goes_whole = is_sender || (!own.is_empty() && !may_stay);
            let is_removable = |text: &str| may_redact && person.is_named_in(text);
            let texts = texts::numbers(texts::of_event(&mut event), is_removable);
            let is_named = goes_whole || !own.is_empty() || !texts.is_empty();
            if !is_named || t.get(Table::Message, &event.id)?.is_some() {
                continue;
            }
            if goes_whole {
                self.op.sequences.push(event.sequence);
                continue;
            }
            self.shared += u64::from(!own.is_empty());
            self.op.redactions.push(v1::EventRedaction { sequence: event.sequence, recipients: own, texts });
        }
        Ok((page.position != after).then_some(page.position))
    }

    /// Returns the number of events that the command changes.
    pub fn count(&self) -> usize {
        self.op.sequences.len() + self.op.redactions.len()
    }
}
