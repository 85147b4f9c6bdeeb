//! The index follows the tables, pages skip nothing, and a search reads only what matches.
use super::*;
use bytes::Bytes;
use proptest::prelude::*;
use sealane_state_machine::{
    ReadTables, Table, TableError,
    history::forget::{FoundRecords, Granularity},
};
use std::{cell::Cell, collections::BTreeSet};

/// Delivers message `n` to `m<n>@a.example`.
fn deliver(shard: &mut Shard, n: u64) {
    attempt(shard, n, Outcome::Delivered);
}

fn attempt(shard: &mut Shard, n: u64, outcome: Outcome) {
    let envelope = envelope("ann@b.example", &[&format!("m{n}@a.example")]);
    let entry = v1::EntryRecord::default();
    shard.accept(n, envelope, entry, &[outcome]);
}

/// Tables that count their look-ups.
struct Counting<'a>(&'a MemoryTables, Cell<usize>);

impl ReadTables for Counting<'_> {
    fn get(&self, table: Table, key: &[u8]) -> Result<Option<Bytes>, TableError> {
        self.1.set(self.1.get() + 1);
        self.0.get(table, key)
    }

    fn scan(&self, table: Table, start: &[u8], end: &[u8], limit: usize) -> Result<Vec<(Bytes, Bytes)>, TableError> {
        self.0.scan(table, start, end, limit)
    }
}

#[test]
fn a_rebuilt_index_reads_each_record_once_and_a_search_only_its_matches() {
    let mut shard = Shard::new();
    (1..=2000).for_each(|n| deliver(&mut shard, n));
    let mut index = ShardIndex::new(&shard.tables, shard_id(), usize::MAX).unwrap();
    let tables = Counting(&shard.tables, Cell::new(0));
    assert!(index.catch_up(&tables, &|| true).unwrap());
    assert_eq!(tables.1.take(), 2000);
    let stranger = AccessScope::new(["c.example"], [""; 0]).unwrap();
    for (condition, scope, matches) in [
        (("to", "m1@"), AccessScope::UNLIMITED, 1),
        (("text", "zq"), AccessScope::UNLIMITED, 0),
        (("to", "example@"), AccessScope::UNLIMITED, 0),
        (("state", "bounced"), AccessScope::UNLIMITED, 0),
        (("from", "ann"), AccessScope::UNLIMITED, 50),
        (("from", "ann"), stranger, 0),
    ] {
        let query = Query::new(&filter(&[condition]), &scope).unwrap();
        let page = index.search(&tables, &query, &Everything, None, 50, &|| true).unwrap();
        let counts = (page.messages.len(), tables.1.take());
        assert_eq!(counts, (matches, matches), "{condition:?}");
    }
}

#[test]
fn an_index_without_room_for_all_comes_to_rest_and_still_finds_the_oldest() {
    let mut shard = Shard::with_memory(50_000);
    (1..=2000).for_each(|n| deliver(&mut shard, n));
    for _ in 0..2 {
        assert!(shard.index.catch_up(&shard.tables, &|| true).unwrap());
        let tables = Counting(&shard.tables, Cell::new(0));
        shard.index.catch_up(&tables, &|| true).unwrap();
        assert_eq!(tables.1.take(), 0, "evicted records are not read again");
        let query = query(&filter(&[("to", "m1@")]));
        let page = shard.index.search(&tables, &query, &Everything, None, 9, &|| true);
        assert_eq!(numbers(&page.unwrap().messages), [1]);
        let reads = tables.1.take();
        assert!((1000..2000).contains(&reads), "{reads}");
    }
}

#[test]
fn a_long_queue_takes_no_memory_beyond_the_limit_and_its_changes_are_found() {
    let mut shard = Shard::with_memory(50_000);
    (1..=3000).for_each(|n| attempt(&mut shard, n, Outcome::Deferred));
    for is_rebuilt in [false, true] {
        if is_rebuilt {
            shard.index = ShardIndex::new(&shard.tables, shard_id(), 50_000).unwrap();
        }
        while !shard.index.catch_up(&shard.tables, &|| false).unwrap() {}
        assert!(shard.index.known_records() < 1500);
        assert!(shard.find(&filter(&[])).into_iter().eq((1..=3000).rev()));
    }
    for (n, action, state) in [(1, v1::steer_op::Action::Hold, "held"), (2, v1::steer_op::Action::Delete, "deleted")] {
        shard.commit(Op::Steer(v1::SteerOp {
            action: action.into(),
            ids: vec![id(n).as_bytes().to_vec().into()],
            reason: "test".into(),
            ..Default::default()
        }));
        assert_eq!(shard.find(&filter(&[("state", state)])), [n]);
    }
    shard.index.set_max_bytes(usize::MAX);
    while !shard.index.catch_up(&shard.tables, &|| true).unwrap() {}
    assert_eq!(shard.index.known_records(), 3000);
}

#[test]
fn a_message_changes_its_state_and_leaves_with_the_history() {
    let mut shard = Shard::new();
    let mail = envelope("ann@b.example", &["bob@a.example"]);
    shard.accept(1, mail, v1::EntryRecord::default(), &[Outcome::Deferred]);
    assert_eq!(shard.find(&filter(&[("state", "deferred")])), [1]);
    for (action, state) in [(v1::steer_op::Action::Hold, "held"), (v1::steer_op::Action::Delete, "deleted")] {
        shard.commit(Op::Steer(v1::SteerOp {
            action: action.into(),
            ids: vec![id(1).as_bytes().to_vec().into()],
            reason: "test".into(),
            ..Default::default()
        }));
        assert_eq!(shard.find(&filter(&[("state", state)])), [1]);
    }
    shard.commit(Op::Sweep(v1::SweepOp { history_before_ms: u64::MAX, limit: 10, ..Default::default() }));
    assert!(shard.find(&filter(&[])).is_empty());
}

#[test]
fn a_forgotten_recipient_leaves_the_index_and_the_others_stay() {
    let mut shard = Shard::new();
    let mail = envelope("shop@s.example", &["Ann@a.example", "joann@a.example"]);
    let outcomes = [Outcome::Failed, Outcome::Delivered];
    shard.accept(1, mail, v1::EntryRecord::default(), &outcomes);
    let to_ann = filter(&[("to", "<ann@a.example>")]);
    assert_eq!(shard.find(&to_ann), [1]);
    let ann = crate::Address::parse("ann@a.example").unwrap();
    let mut found = FoundRecords::default();
    let mut position = Vec::new();
    while found.redactions.is_empty() {
        position = found.read_page(&shard.tables, &position, &ann, Granularity::Parts).unwrap();
        assert!(!position.is_empty());
    }
    shard.commit(Op::ForgetRecords(v1::ForgetRecordsOp { redactions: found.redactions, ..Default::default() }));
    let left = shard.search(&filter(&[("to", "joann")]));
    let summary = (left[0].recipient_count, left[0].state());
    assert_eq!(summary, (1, MailState::Delivered));
    // An index that still had the address would propose the record, which would then be read.
    let tables = Counting(&shard.tables, Cell::new(0));
    let query = query(&to_ann);
    let page = shard.index.search(&tables, &query, &Everything, None, 9, &|| true);
    assert_eq!((page.unwrap().messages.len(), tables.1.get()), (0, 0));
}

#[test]
fn a_message_with_more_text_than_a_row_holds_is_found() {
    let mut shard = Shard::new();
    let names: Vec<String> = (0..5000).map(|n| format!("r{n}@a.example")).collect();
    let to: Vec<&str> = names.iter().map(String::as_str).collect();
    shard.accept(1, envelope("", &to), v1::EntryRecord::default(), &[]);
    let found = shard.search(&filter(&[("to", "r4999@")]));
    assert_eq!(found[0].recipients[0].mailbox, "r4999@a.example");
    let counts = (found[0].recipients.len(), found[0].recipient_count);
    assert_eq!(counts, (10, 5000));
    assert!(shard.find(&filter(&[("to", "r5000@")])).is_empty());
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(24))]

    /// Messages arrive in any order, some stay queued, some are forgotten, the index may lack time or
    /// memory, and pages have any size.
    #[test]
    fn pages_list_each_match_once_and_newest_first(
        steps in prop::collection::vec((1..1500_u64, 0..20_u8), 0..900),
        part in "[m1-9]{0,2}",
        limit in 1..80_usize,
        max_bytes in prop_oneof![Just(30_000), Just(usize::MAX)],
        has_time: bool,
    ) {
        let mut shard = Shard::with_memory(max_bytes);
        let mut used = BTreeSet::new();
        let mut kept = BTreeSet::new();
        for (n, action) in steps {
            let stays_queued = n.is_multiple_of(2);
            if used.insert(n) {
                let outcome = if stays_queued { Outcome::Deferred } else { Outcome::Delivered };
                attempt(&mut shard, n, outcome);
                kept.insert(n);
            } else if !stays_queued {
                shard.commit(Op::ForgetRecords(v1::ForgetRecordsOp {
                    ids: vec![id(n).as_bytes().to_vec().into()],
                    ..Default::default()
                }));
                kept.remove(&n);
            }
            if action == 0 {
                shard.index.catch_up(&shard.tables, &|| has_time).unwrap();
            }
        }
        let query = query(&filter(&[("to", &part)]));
        let mut found = Vec::new();
        let mut before = None;
        loop {
            let index = &mut shard.index;
            let tables = &shard.tables;
            let page = index.search(tables, &query, &Everything, before, limit, &|| has_time);
            let page = page.unwrap();
            prop_assert!(page.messages.len() <= limit);
            found.extend(numbers(&page.messages));
            before = page.next;
            if before.is_none() {
                break;
            }
        }
        let matches = |n: &u64| format!("m{n}@a.example").contains(&part);
        let expected: Vec<u64> = kept.into_iter().rev().filter(matches).collect();
        prop_assert_eq!(found, expected);
    }
}

#[test]
fn a_recipient_that_a_directory_has_replaced_is_found_by_its_new_address() {
    let mut shard = Shard::new();
    let bounce = envelope("", &["old@a.example"]);
    shard.accept(1, bounce.clone(), v1::EntryRecord::default(), &[]);
    assert_eq!(shard.find(&filter(&[("to", "old@a.example")])), [1]);
    shard.commit(Op::Replan(v1::ReplanOp {
        id: id(1).as_bytes().to_vec().into(),
        epoch: 1,
        recipients: vec![0],
        replaces: sealane_state_machine::envelope_digest(&bounce).to_vec().into(),
        envelope: Some(envelope("", &["new@a.example"])),
    }));
    assert_eq!(shard.find(&filter(&[("to", "new@a.example")])), [1]);
}
