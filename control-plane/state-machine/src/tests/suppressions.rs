//! The suppression lists in group 0, and the events that relays report to shards.
use super::{
    groups::{DAY, Groups, bytes_of},
    *,
};
use crate::{
    WriteTables,
    history::{events, reported},
    policy::suppressions,
};
use v1::{event::Kind, suppression::Reason, suppression_op::Change};

pub(super) fn entry(submitter: &str, address: &str, reason: Reason) -> v1::Suppression {
    v1::Suppression {
        submitter: submitter.into(),
        address: address.into(),
        reason: reason.into(),
        ..Default::default()
    }
}

fn list(entries: &[v1::Suppression]) -> v1::SuppressionEntries {
    let entries = entries.to_vec();
    v1::SuppressionEntries { entries }
}

/// Returns the numbers of changed and of dropped entries.
fn change(groups: &mut Groups, change: Change) -> (u32, u32) {
    let op = v1::SuppressionOp { change: Some(change), actor: "admin/root".into() };
    let Answer::Suppressions(done) = groups.commit(0, Op::Suppression(op)) else { panic!("unexpected answer") };
    (done.changed, done.dropped)
}

fn feed(shard: u32, sequence: u64, entry: &v1::Suppression) -> Change {
    let entries = vec![v1::FedSuppression {
        position: Some(v1::FeedPosition { sequence, recipient: 0 }),
        entry: Some(entry.clone()),
    }];
    Change::Feed(v1::SuppressionFeed { shard, entries })
}

fn reason_of_ann(groups: &Groups) -> Option<Reason> {
    let found = suppressions::entry(groups.of(0), "shop", "ann@b.example");
    found.unwrap().map(|entry| entry.reason())
}

#[test]
fn each_submitter_has_a_list_of_its_own_and_an_empty_list_leaves_no_row() {
    let mut groups = Groups::new(0);
    let all = [
        entry("shop", "ann@b.example", Reason::Manual),
        entry("shop", "bob@b.example", Reason::Manual),
        entry("shop2", "ann@b.example", Reason::Manual),
    ];
    assert_eq!(change(&mut groups, Change::Add(list(&all))), (3, 0));
    let tables = groups.of(0);
    assert_eq!(suppressions::submitters(tables).unwrap(), ["shop", "shop2"]);
    let after = |address| suppressions::entries(tables, "shop", address, 9).unwrap();
    assert_eq!(after(""), all[..2]);
    assert_eq!(after("ann@b.example"), all[1..2]);
    assert_eq!(change(&mut groups, Change::Remove(list(&all))), (3, 0));
    assert_eq!(change(&mut groups, Change::Remove(list(&all))), (0, 0));
    assert_eq!(groups.bytes(Table::Suppression), 0);
}

#[test]
fn the_audit_trail_names_the_submitter_but_no_address() {
    let mut groups = Groups::new(0);
    let ann = [entry("shop", "ann@b.example", Reason::Manual)];
    change(&mut groups, Change::Add(list(&ann)));
    let rows = groups.of(0).scan(Table::Audit, b"", b"", 9).unwrap();
    let record = v1::AuditRecord::decode(rows[0].1.clone()).unwrap();
    assert_eq!(record.action, "suppression.add");
    assert_eq!(record.detail, "Submitter/shop, entries: 1");
}

#[test]
fn an_event_that_is_fed_again_does_not_undo_a_removal() {
    let mut groups = Groups::new(0);
    let ann = entry("shop", "ann@b.example", Reason::Bounce);
    assert_eq!(change(&mut groups, feed(1, 7, &ann)), (1, 0));
    change(&mut groups, Change::Remove(list(std::slice::from_ref(&ann))));
    assert_eq!(change(&mut groups, feed(1, 7, &ann)), (0, 0));
    assert_eq!(reason_of_ann(&groups), None);
    assert_eq!(change(&mut groups, feed(2, 7, &ann)), (1, 0));
}

#[test]
fn a_complaint_replaces_a_bounce_but_not_the_reverse() {
    let mut groups = Groups::new(0);
    let reasons = [Reason::Bounce, Reason::Complaint, Reason::Bounce];
    for (sequence, reason) in (1..).zip(reasons) {
        let ann = entry("shop", "ann@b.example", reason);
        change(&mut groups, feed(1, sequence, &ann));
    }
    assert_eq!(reason_of_ann(&groups), Some(Reason::Complaint));
}

#[test]
fn a_full_list_takes_no_further_address_and_others_still_do() {
    let mut groups = Groups::new(0);
    let entries = suppressions::MAX_ENTRIES_PER_LIST - 1;
    let count = v1::SuppressionCount { entries }.encode_to_vec();
    groups.tables[0].put(Table::Suppression, b"\x00\x01shop", &count);
    let all = [
        entry("shop", "ann@b.example", Reason::Manual),
        entry("shop", "bob@b.example", Reason::Manual),
        entry("shop", "ann@b.example", Reason::Bounce),
        entry("bank", "bob@b.example", Reason::Manual),
        entry("", "\u{1}shop", Reason::Manual),
    ];
    assert_eq!(change(&mut groups, Change::Add(list(&all))), (3, 2));
    let usage = suppressions::usage(groups.of(0)).unwrap();
    let sizes: Vec<u64> = usage.lists.iter().map(|list| list.entries).collect();
    assert_eq!(sizes, [1, usage.max_entries_per_list]);
    assert_eq!(reason_of_ann(&groups), Some(Reason::Bounce));
}

pub(super) fn report(id: MessageId, kind: Kind) -> Op {
    let event = Some(v1::Event {
        kind: kind.into(),
        id: bytes_of(id),
        recipients: vec!["ann@b.example".into()],
        ..Default::default()
    });
    Op::RecordEvent(v1::RecordEventOp { event })
}

#[test]
fn a_reported_event_is_recorded_once_also_after_its_marker_has_expired() {
    let mut groups = Groups::new(1);
    let (id, _) = groups.new_message(1);
    let sweep = Op::Sweep(v1::SweepOp { limit: 100, ..Default::default() });
    let kinds = [Kind::Bounced, Kind::Complained, Kind::Suppressed];
    for kind in [&kinds[..], &kinds, &[Kind::Delivered]].concat() {
        groups.commit(1, report(id, kind));
    }
    for days in [29, 2] {
        groups.now += days * DAY;
        // A shard believes a jump of its leader's clock at the second command.
        groups.commit(1, sweep.clone());
        groups.commit(1, sweep.clone());
        assert_eq!(groups.bytes(Table::Reported) == 0, days == 2);
        assert!(!reported::is_new(groups.of(1), Kind::Complained, id, groups.now).unwrap());
        groups.commit(1, report(id, Kind::Complained));
    }
    let page = events::read(groups.of(1), 0, 100).unwrap();
    let recorded: Vec<Kind> = page.events.iter().map(v1::Event::kind).collect();
    assert_eq!(recorded, kinds);
}
