//! Scans of a shard's event log.
use super::*;
use crate::{Address, EventQuery, EventScan, ScanError};
use sealane_state_machine::history::forget::{FoundEvents, Granularity};
use v1::{EventFilter, event::Kind};

fn logging_shard() -> Shard {
    let mut shard = Shard::new();
    let version = v1::RecordClusterVersionOp { version: 8 };
    shard.commit(Op::RecordClusterVersion(version));
    shard
}

/// Returns a shard in which the events 1 and 2 accept and deliver Ann's message, and 3 and 4 accept
/// and bounce one from the null sender.
fn two_messages() -> Shard {
    let mut shard = logging_shard();
    let entry = v1::EntryRecord { submitter: "App".into(), ..Default::default() };
    let ann = envelope("Ann@a.example", &["bob@xn--bcher-kva.example"]);
    shard.accept(1, ann, entry, &[Outcome::Delivered]);
    let null = envelope("", &["joann@a.example"]);
    shard.accept(2, null, v1::EntryRecord::default(), &[Outcome::Failed]);
    shard
}

fn sequences(page: &v1::ShardEvents) -> Vec<u64> {
    page.events.iter().map(|event| event.sequence).collect()
}

fn oldest(shard: &Shard, filter: &EventFilter, position: Option<u64>) -> Result<v1::ShardEvents, ScanError> {
    let query = EventQuery::new(filter).unwrap();
    EventScan::new(&query, Some, 100).oldest_first(&shard.tables, position)
}

#[test]
fn a_filter_takes_addresses_as_people_write_them() {
    let shard = two_messages();
    let found = |field: &str, value: &str| {
        let mut filter = EventFilter::default();
        match field {
            "from" => filter.from = value.into(),
            "to" => filter.to = value.into(),
            "submitter" => filter.submitter = value.into(),
            "id" => filter.id = value.into(),
            "since" => filter.since_ms = value.parse().unwrap(),
            _ => filter.push_kinds(Kind::from_str_name(value).unwrap()),
        }
        sequences(&oldest(&shard, &filter, None).unwrap())
    };
    assert_eq!(found("from", "Ann <ANN@a.example.>"), [1, 2]);
    assert_eq!(found("from", "<>"), [3, 4]);
    assert_eq!(found("to", "BÜCH"), [1, 2]);
    assert_eq!(found("to", "ann@"), [3, 4]);
    assert!(found("to", "<ann@a.example>").is_empty());
    assert_eq!(found("submitter", " app "), [1, 2]);
    assert_eq!(found("id", &id(2).to_string()), [3, 4]);
    assert_eq!(found("since", "1000003"), [2, 3, 4]);
    assert_eq!(found("kind", "BOUNCED"), [4]);
}

#[test]
fn only_the_events_of_a_whole_address_are_to_be_forgotten() {
    let shard = two_messages();
    let ann = Address::parse("ann@A.example").unwrap();
    let mut found = FoundEvents::default();
    let next = found.read_page(&shard.tables, 0, &ann, Granularity::Parts);
    assert_eq!((next.unwrap(), found.op.sequences), (Some(4), vec![1, 2]));
}

#[test]
fn a_position_outside_the_kept_events_is_an_error() {
    let mut shard = two_messages();
    let all = EventFilter::default();
    shard.commit(Op::SweepEvents(v1::SweepEventsOp { max_events: 2, limit: 9, ..Default::default() }));
    for position in [None, Some(2)] {
        let page = oldest(&shard, &all, position).unwrap();
        assert_eq!((page.start, sequences(&page)), (2, vec![3, 4]));
    }
    let error = |shard: &Shard, position| oldest(shard, &all, Some(position)).unwrap_err();
    assert!(matches!(error(&shard, 1), ScanError::Expired(1)));
    assert!(matches!(error(&shard, 5), ScanError::Ahead));
    assert!(matches!(error(&Shard::new(), 0), ScanError::NoLog));
}

#[test]
fn pages_in_either_direction_list_each_visible_event_once() {
    let mut shard = logging_shard();
    for n in 1..=300 {
        let mail = envelope("a@a.example", &["b@b.example"]);
        shard.accept(n, mail, v1::EntryRecord::default(), &[Outcome::Delivered]);
    }
    let query = EventQuery::new(&EventFilter::default()).unwrap();
    let view = |event: v1::Event| event.sequence.is_multiple_of(3).then_some(event);
    for (newest_first, limit) in [(false, 7), (true, 7), (false, 500), (true, 500)] {
        let mut listed = Vec::new();
        let mut position = None;
        loop {
            let scan = EventScan::new(&query, view, limit);
            let page = if newest_first {
                scan.newest_first(&shard.tables, position).unwrap()
            } else {
                scan.oldest_first(&shard.tables, position).unwrap()
            };
            assert!(page.events.len() <= limit);
            listed.extend(sequences(&page));
            position = Some(page.end);
            if !page.more {
                break;
            }
        }
        if newest_first {
            listed.reverse();
        }
        assert_eq!(listed, (3..=600).step_by(3).collect::<Vec<u64>>());
    }
}
