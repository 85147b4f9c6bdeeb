//! Tests that a backup of all records gives them back, and that the restored cluster continues them.
mod fixture;

use super::*;
use crate::{
    backup::restore,
    cluster_version::CLUSTER_VERSION,
    evidence::{
        self, checkpoints,
        signer::{self, TraceKeys},
    },
    history::{self, daily_accounts, events},
    letters::{self, certified},
    tests::groups::{DAY, Groups, HOUR, ORIGIN, bytes_of},
};
use fixture::*;
use sealane_evidence::{
    Keys, SigningKey,
    certified::{Finding, Logged, Outcome as Ending, Proof, ProofError, verify},
    hex,
    merkle::Tree,
};

const FIRST_DAY: u32 = 20_000;

fn all_events(groups: &Groups, shard: u32) -> Vec<v1::Event> {
    events::read(groups.of(shard), 0, 100).unwrap().events
}

fn actions(groups: &Groups) -> Vec<String> {
    let trail = queries::audit(groups.of(0), 0).unwrap();
    trail.into_iter().map(|(_, record)| record.action).collect()
}

fn account(groups: &Groups, shard: u32, day: u32) -> v1::BookAccount {
    let accounts = daily_accounts::day(groups.of(shard), day).unwrap().accounts;
    accounts.first().and_then(|held| held.account).unwrap_or_default()
}

fn proof(groups: &Groups, id: MessageId) -> Proof {
    let meta = groups.of(0);
    let record = certified::find(meta, id, 0).unwrap().unwrap();
    let logged = record.entries.iter().map(|index| {
        let mut tree = Tree::new(|level, n| evidence::node(meta, level, n));
        let path = tree.inclusion(*index, signer::proven_size(&record)).unwrap();
        Logged {
            entry: String::from_utf8(evidence::entry(meta, *index).unwrap().unwrap().into()).unwrap(),
            index: *index,
            path: path.iter().map(|hash| hex(hash)).collect(),
        }
    });
    let head = TraceKeys::read(meta).unwrap().checkpoint_of(meta, &record);
    let offer = record.offer.clone();
    let answer = record.answer.clone();
    Proof::new(offer, answer, logged.collect(), head.unwrap().unwrap(), String::new())
}

/// Verifies the file of a delivery's proof with the public keys of `trusted`.
fn finding(groups: &Groups, id: MessageId, trusted: &Groups) -> Result<Finding, ProofError> {
    let keys = evidence::keys(trusted.of(0)).unwrap();
    let lines: Vec<String> = keys.iter().map(|key| evidence::public_key(key).unwrap().line()).collect();
    let file = Proof::read(proof(groups, id).write().as_bytes())?;
    verify(&file, &Keys::parse(&lines.join("\n")).unwrap(), |_, _, _| panic!("a person's answer"))
}

/// Applies a command that may be refused.
fn attempt(groups: &mut Groups, group: u32, op: Op) -> Answer {
    groups.index += 1;
    let command = v1::Command { now_ms: groups.now, settled: 0, op: Some(op) };
    let tables = &mut groups.tables[group as usize];
    let header = command.encode_to_vec();
    let reply = apply(tables, GroupId(group), groups.index, &header, 0, &mut Vec::new());
    reply.unwrap().result.unwrap()
}

#[test]
fn every_record_comes_back_into_more_shards() {
    let Source { groups: old, delivered, .. } = Source::new();
    let new = restored(&old);
    let ended = |groups: &Groups| history::message(groups.of(1), delivered).unwrap().unwrap();
    assert_eq!(ended(&new), ended(&old));
    let inclusion = |groups: &Groups| evidence::inclusion(groups.of(0), groups.of(1), delivered);
    assert_eq!(inclusion(&new).unwrap().unwrap(), inclusion(&old).unwrap().unwrap());
    assert_eq!(proof(&new, delivered), proof(&old, delivered));
    assert_eq!(finding(&new, delivered, &old).unwrap().unknown, None);
    for shard in old.shards() {
        assert_eq!(all_events(&new, shard), all_events(&old, shard));
        for day in [FIRST_DAY, FIRST_DAY + 1] {
            assert_eq!(account(&new, shard, day), account(&old, shard, day));
            assert!(account(&new, shard, day).accepted > 0);
        }
    }
    let added = daily_accounts::day(new.of(3), FIRST_DAY).unwrap();
    assert_eq!((added.state(), added.accounts.len()), (v1::shard_day::State::Closed, 0));
    // The fresh cluster's own records follow those of the backup.
    assert_eq!(actions(&new), ["trace.key", "trace.key", "restore.begin", "restore.policy"]);
    let first = |groups: &Groups| queries::audit(groups.of(0), 0).unwrap().remove(0);
    assert_eq!(first(&new), first(&old));
}

#[test]
fn new_records_follow_the_restored_ones_also_after_a_second_restore() {
    let Source { groups: old, delivered, queued } = Source::new();
    let mut groups = old;
    for _ in 0..2 {
        groups = restored(&groups);
        let before = all_events(&groups, 1).len();
        let id = groups.enqueue(1);
        deliver(&mut groups, id);
        groups.log_traces();
        for id in [delivered, queued, id] {
            assert!(evidence::inclusion(groups.of(0), groups.of(1), id).unwrap().is_some());
        }
        assert_eq!(all_events(&groups, 1).len(), before + 2);
        assert_eq!(crate::history::mail_records::ended_ids(groups.of(1)).unwrap().last(), Some(&id));
        assert_eq!(actions(&groups).last().unwrap(), "restore.policy");
    }
    // The history keeps the last two of the three messages that have ended.
    groups.sweep(1, v1::SweepOp { history_messages: 2, limit: 100, ..Default::default() });
    assert_eq!(crate::history::mail_records::ended_ids(groups.of(1)).unwrap().len(), 2);
    assert_eq!(history::message(groups.of(1), delivered).unwrap(), None);
}

#[test]
fn the_log_goes_on_under_a_new_name_and_the_old_key_cannot_sign() {
    let old = Source::new().groups;
    let new = restored(&old);
    let meta = new.of(0);
    let old_public = old_key().public().clone();
    let keys = TraceKeys::read(meta).unwrap();
    assert_eq!(keys.named(&old_public.id()), Some(&old_public));
    assert!(keys.private(&old_public).is_none());
    let active = signer::newest(meta).unwrap().unwrap();
    assert!(active.public().name().starts_with(NEW_LOG));
    // The key that the fresh cluster made for itself has the old log's name.
    let published = checkpoints::newest(old.of(0)).unwrap().unwrap();
    assert_eq!(checkpoints::newest(meta).unwrap().unwrap(), published);
    let end: u64 = published.text.lines().nth(1).unwrap().parse().unwrap();
    assert_eq!(evidence::log_name(meta, ORIGIN, end).unwrap(), ORIGIN);
    assert_eq!(evidence::log_name(meta, ORIGIN, end + 1).unwrap(), active.public().name());
}

#[test]
fn an_open_letter_can_be_accepted_and_its_proof_tells_of_the_restore() {
    let Source { groups: old, queued, .. } = Source::new();
    let mut new = restored(&old);
    let unknown = Some(v1::UnknownPeriod { from_ms: old.now, until_ms: new.now });
    let open = finding(&new, queued, &new).unwrap();
    assert_eq!((open.outcome, open.unknown), (Ending::Open, unknown));
    // A relay that makes the offer again finds it sent.
    let key = signer::newest(new.of(0)).unwrap().unwrap();
    offer(&mut new, queued, &key);
    accept(&mut new, queued);
    let received = finding(&new, queued, &new).unwrap();
    assert_eq!((received.outcome, received.unknown), (Ending::Received, unknown));
    assert_eq!(received.offer.log, old_key().public().id());
    assert_eq!(received.continued_by, Some(key.public().id()));
    // Whoever holds the backup can do the same, so the old keys alone must not vouch for it.
    assert!(matches!(finding(&new, queued, &old), Err(ProofError::Invalid(_))));
    assert!(proof(&new, queued).write().contains("sealane-certified-restored/v1"));
}

#[test]
fn only_a_restored_message_and_the_days_since_the_backup_get_a_caveat() {
    let mut old = Source::new().groups;
    let not_offered = old.enqueue(1);
    let mut new = restored(&old);
    let unknown = v1::UnknownPeriod { from_ms: old.now, until_ms: new.now };
    let later = new.enqueue(1);
    let key = signer::newest(new.of(0)).unwrap().unwrap();
    for (id, expected) in [(not_offered, Some(unknown)), (later, None)] {
        offer(&mut new, id, &key);
        assert_eq!(finding(&new, id, &new).unwrap().unknown, expected);
        deliver(&mut new, id);
        let ended = history::message(new.of(1), id).unwrap().unwrap();
        let text = sealane_evidence::statement::delivery("", "", "", "", &ended, &[], &[]);
        assert_eq!(text.contains("\nrestored: from a backup: it is unknown"), expected.is_some());
    }
    let of_day = |n| daily_accounts::day(new.of(1), FIRST_DAY + n).unwrap().unknown;
    assert_eq!([0, 1, 2, 3].map(of_day), [vec![], vec![unknown], vec![unknown], vec![]]);
    assert!(account(&new, 1, FIRST_DAY + 2).is_balanced());
}

#[test]
fn an_open_offer_and_a_waiting_link_become_unknown() {
    let mut source = Source::new();
    let kept = source.groups.enqueue(1);
    let parties = ["a@b.example", "r0@c.example"];
    source.groups.link(kept, v1::PickupKind::Message, parties);
    let new = restored(&source.groups);
    for id in [source.queued, kept] {
        let letter = letters::find(new.of(0), id, 0).unwrap().unwrap();
        assert_eq!((letter.state(), letter.steps.len()), (v1::LetterState::Unknown, 2));
    }
}

#[test]
fn an_open_letter_keeps_the_time_of_its_offer() {
    let source = Source::new();
    let letter = certified::find(restored(&source.groups).of(0), source.queued, 0);
    assert_eq!(letter.unwrap().unwrap().changed_at_ms, source.groups.now);
}

#[test]
fn the_caveats_of_every_earlier_cluster_outlive_a_second_restore() {
    let mut first = Source::new().groups;
    let of_first = first.enqueue(1);
    let mut second = restored(&first);
    let of_second = second.enqueue(1);
    let mut third = restored(&second);
    let key = signer::newest(third.of(0)).unwrap().unwrap();
    for (id, from_ms) in [(of_first, first.now), (of_second, second.now)] {
        offer(&mut third, id, &key);
        let unknown = finding(&third, id, &third).unwrap().unknown.unwrap();
        assert_eq!((unknown.from_ms, unknown.until_ms), (from_ms, third.now));
    }
    let caveats = restore::caveats(third.of(0), &[jump_of(&second)]).unwrap();
    assert_eq!(caveats.clock_jumps, [&first, &second].map(jump_of));
}

#[test]
fn a_restore_is_unfinished_until_it_ends_or_is_abandoned() {
    let old = Source::new().groups;
    let step = |phase| Op::RestoreCluster(cluster_step(phase));
    let refusal = |new: &mut Groups, phase| refused_field(attempt(new, 0, step(phase)));
    for (last, action, too_late, field) in [
        (Phase::End, "restore.end", Phase::Abandon, "restore"),
        (Phase::Abandon, "restore.abandon", Phase::End, "backup"),
        (Phase::Abandon, "restore.abandon", Phase::Begin, "backup"),
    ] {
        let mut new = fresh(&old, 2);
        assert_eq!(refusal(&mut new, Phase::Abandon), "restore");
        begin(&old, &mut new);
        assert_eq!(refusal(&mut new, Phase::Abandon), "restore");
        restore_rows(&old, &mut new);
        assert!(restore::is_unfinished(new.of(0)).unwrap());
        new.commit(0, step(last));
        new.commit(0, step(last));
        assert!(!restore::is_unfinished(new.of(0)).unwrap());
        assert!(actions(&new).ends_with(&["restore.policy".into(), action.into()]));
        assert_eq!(refusal(&mut new, too_late), field);
    }
}

#[test]
fn the_history_steps_of_a_message_that_is_not_restored_are_dropped() {
    let mut old = Source::new().groups;
    let ids = [old.enqueue(1), old.enqueue(1)];
    for id in ids {
        try_delivery(&mut old, id, Outcome::Deferred);
    }
    let mut new = fresh(&old, 2);
    // An abort is remembered only for an hour.
    new.now = old.now + HOUR / 2;
    begin(&old, &mut new);
    let id = bytes_of(ids[0]);
    new.commit(1, Op::Abort(v1::AbortOp { id }));
    let have_steps = |groups: &Groups| {
        let rows = groups.of(1).scan(Table::History, b"", b"", usize::MAX).unwrap();
        ids.map(|id| rows.iter().any(|(key, _)| key.starts_with(id.as_bytes())))
    };
    restore_rows(&old, &mut new);
    assert_eq!(have_steps(&new), [true, true]);
    restore_messages(&old, &mut new);
    assert_eq!(have_steps(&new), [false, true]);
}

#[test]
fn group_0_may_be_more_recent_than_a_shard() {
    let Source { groups: mut old, queued, .. } = Source::new();
    let copied = old.of(1).clone();
    let lost = old.enqueue(1);
    offer(&mut old, lost, &old_key());
    accept(&mut old, queued);
    deliver(&mut old, queued);
    old.log_traces();
    old.tables[1] = copied;

    let mut new = restored(&old);
    let ended = finding(&new, lost, &new).unwrap();
    assert!(ended.outcome == Ending::Unknown && ended.unknown.is_some());
    assert_eq!(finding(&new, queued, &old).unwrap().outcome, Ending::Received);
    // Group 0 had a batch of this shard with a higher number than the one that it closes now.
    new.log_traces();
    assert!(evidence::inclusion(new.of(0), new.of(1), queued).unwrap().is_some());
}

#[test]
fn a_group_that_awaits_rows_lets_no_task_touch_them() {
    let old = Source::new().groups;
    let mut new = fresh(&old, 2);
    begin(&old, &mut new);
    let before = new.tables.clone();
    let publish = v1::PublishCheckpointOp { origin: ORIGIN.into() };
    let skipping = v1::RestoredRows { first: 1, ..Default::default() };
    let nodes = v1::RestoredRow { table: u32::from(Table::Node as u8), ..Default::default() };
    for (group, command, field) in [
        (0, Op::PublishCheckpoint(publish), "restore"),
        (0, Op::ApplyPolicy(v1::ApplyPolicyOp::default()), "restore"),
        (0, Op::RestoreCluster(cluster_step(Phase::Policy)), "rows.first"),
        (1, Op::Sweep(v1::SweepOp::default()), "restore"),
        (1, Op::CloseTraceBatch(v1::CloseTraceBatchOp {}), "restore"),
        (1, op(Do::Close(v1::RestoreClose::default())), "restore.step"),
        (1, op(Do::Rows(skipping)), "rows.first"),
        (1, op(Do::Rows(v1::RestoredRows { rows: vec![nodes], ..Default::default() })), "rows.table"),
    ] {
        assert_eq!(refused_field(attempt(&mut new, group, command)), field);
    }
    assert!(new.tables == before);
    assert_eq!(daily_accounts::day(new.of(1), FIRST_DAY).unwrap().state(), v1::shard_day::State::Restoring);
    let (_, enqueue) = new.new_message(1);
    assert_eq!(attempt(&mut new, 1, Op::Enqueue(enqueue)), Answer::Aborted(v1::Aborted {}));
}

#[test]
fn mail_that_is_not_restored_leaves_the_books_and_the_events() {
    let Source { groups: mut old, queued, .. } = Source::new();
    let (code, mut mail) = old.new_message(1);
    mail.entry =
        Some(v1::EntryRecord { rule: format!("{} x", sealane_records::PICKUP_CODE_RULE), ..Default::default() });
    old.commit_with(1, Op::Enqueue(mail), 5);
    let mut new = fresh(&old, 2);
    // An abort is remembered only for an hour.
    new.now = old.now + HOUR / 2;
    begin(&old, &mut new);
    new.commit(1, Op::Abort(v1::AbortOp { id: bytes_of(queued) }));
    restore_rows(&old, &mut new);
    restore_messages(&old, &mut new);
    assert_eq!(queries::count(new.of(1)).unwrap(), 0);
    let deleted = all_events(&new, 1).split_off(all_events(&old, 1).len());
    let deleted: Vec<Bytes> = deleted.into_iter().map(|event| event.id).collect();
    assert_eq!(deleted, [queued, code].map(bytes_of));
    let accounts = daily_accounts::day(new.of(1), FIRST_DAY + 1).unwrap().accounts;
    let counts = |held: v1::HeldAccount| held.account.map(|a| (a.withdrawn, a.waiting_after, a.is_balanced()));
    assert_eq!(accounts.into_iter().map(counts).collect::<Vec<_>>(), [Some((1, 0, true)); 2]);
}

#[test]
fn a_log_that_lacks_a_subtree_cannot_be_extended() {
    use crate::WriteTables;
    let meta = Source::new().groups.tables.remove(0);
    assert!(evidence::is_extensible(&meta).unwrap());
    for (key, _) in meta.scan(Table::TraceLog, &[1], &[2], usize::MAX).unwrap() {
        let mut damaged = meta.clone();
        damaged.delete(Table::TraceLog, &key);
        let size = evidence::size(&damaged).unwrap();
        let root = Tree::new(|level, n| evidence::node(&damaged, level, n)).root(size);
        assert_eq!(evidence::is_extensible(&damaged).unwrap(), root.is_ok(), "{key:?}");
    }
}
