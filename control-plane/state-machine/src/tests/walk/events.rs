//! Checks that the event log alone tells which recipients of the model are still queued.
use super::*;
use v1::event::Kind;

/// Gives an empty shard an event log, and nothing else of its cluster version.
pub(super) fn begin(log: &mut Log) {
    let clock = v1::ClockRecord { events: Some(v1::EventRange::default()), ..Default::default() };
    crate::records::put(&mut log.tables, Table::Clock, b"", &clock);
}

/// Replays all events. Each recipient must be accepted once, and then end at most once.
pub(super) fn compare(log: &Log, model: &Model) -> Result<(), TestCaseError> {
    let page = crate::history::events::read(&log.tables, 0, usize::MAX).unwrap();
    let mut queued = BTreeSet::new();
    for (sequence, event) in (1u64..).zip(&page.events) {
        prop_assert_eq!(event.sequence, sequence);
        for mailbox in &event.recipients {
            let recipient = (number(&event.id), mailbox.clone());
            let is_possible = match event.kind() {
                Kind::Accepted => queued.insert(recipient),
                Kind::Delayed => queued.contains(&recipient),
                _ => queued.remove(&recipient),
            };
            prop_assert!(is_possible, "{:?}", event);
        }
    }
    let mut expected = BTreeSet::new();
    for (n, mail) in &model.mail {
        for (r, (is, ..)) in mail.recipients.iter().enumerate() {
            if !matches!(is, Is::Over) {
                expected.insert((*n, format!("r{r}@c.example")));
            }
        }
    }
    prop_assert_eq!(queued, expected);
    Ok(())
}
