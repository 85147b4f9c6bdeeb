//! A cluster that has records of every kind, and its restore as `sealane restore` performs it.
use super::*;
use sealane_evidence::{
    certified::{MailboxAnswer, Offer, Secret, tx},
    note,
};

pub(super) const NEW_LOG: &str = "mail.example/trace/restored.1";

pub(super) fn old_key() -> SigningKey {
    SigningKey::new(ORIGIN, &[1; 32]).unwrap()
}

fn make_key(seed: u8) -> Op {
    Op::MakeTraceKey(v1::MakeTraceKeyOp { name: ORIGIN.into(), seed: vec![seed; 32].into(), ..Default::default() })
}

/// Returns a cluster whose groups know their version, and which has the trace key with this seed.
fn cluster(shards: usize, index: u64, now: u64, seed: u8) -> Groups {
    let mut groups = Groups::new(shards);
    groups.index = index;
    groups.now = now;
    for group in 0..groups.shards().end {
        let version = CLUSTER_VERSION;
        groups.commit(group, Op::RecordClusterVersion(v1::RecordClusterVersionOp { version }));
    }
    groups.commit(0, make_key(seed));
    groups
}

/// Returns a cluster that was bootstrapped a day after the last change of `old`.
pub(super) fn fresh(old: &Groups, shards: usize) -> Groups {
    cluster(shards, 0, old.now + DAY, 2)
}

/// Leases the message `id`, and reports the `outcome` of that attempt.
pub(super) fn try_delivery(groups: &mut Groups, id: MessageId, outcome: Outcome) {
    let shard = id.shard().get();
    let raw = bytes_of(id);
    let Op::Lease(mut op) = lease(0, vec![0]) else { panic!() };
    op.items[0].id = raw.clone();
    let Answer::Leased(leased) = groups.commit(shard, Op::Lease(op)) else { panic!() };
    let Op::Results(op) = results(0, leased.epoch, &[(0, outcome)], None) else { panic!() };
    groups.commit(shard, Op::Results(v1::ResultsOp { id: raw, ..op }));
}

pub(super) fn deliver(groups: &mut Groups, id: MessageId) {
    try_delivery(groups, id, Outcome::Delivered);
    assert_eq!(queries::message(groups.of(id.shard().get()), id).unwrap(), None);
}

/// Records and sends an offer of the message `id`.
pub(super) fn offer(groups: &mut Groups, id: MessageId, key: &SigningKey) {
    let secret = Secret::of(key, &tx(id, 0));
    let answer_by = groups.now / 1000 + 72 * 3600;
    let offer = Offer {
        tx: tx(id, 0),
        from: "a@b.example".into(),
        to: "r0@c.example".into(),
        sent: id.time_ms() / 1000,
        content: [1; 32],
        sealed: [2; 32],
        key: secret.commitment(),
        log: key.public().id(),
        answer_by,
        release_by: answer_by + 3600,
    };
    let op = v1::OfferMessageOp {
        message: bytes_of(id),
        offer: note::sign(&offer.text(), key),
        key: secret.bytes().to_vec().into(),
        offer_id: offer.id().to_vec().into(),
        answer_by_ms: answer_by * 1000,
        ..Default::default()
    };
    groups.commit(0, Op::OfferMessage(op));
    let sent = v1::FollowOfferOp { message: bytes_of(id), sent: true, ..Default::default() };
    groups.commit(0, Op::FollowOffer(sent));
}

pub(super) fn accept(groups: &mut Groups, id: MessageId) {
    let offer_id = certified::find(groups.of(0), id, 0).unwrap().unwrap().offer_id;
    let answer = MailboxAnswer {
        offer: offer_id[..].try_into().unwrap(),
        accepts: true,
        mailbox: "r0@c.example".into(),
        code_sent: groups.now / 1000,
    };
    let op = v1::AnswerOfferOp { message: bytes_of(id), recipient: 0, offer_id, accepts: true, answer: answer.text() };
    groups.commit(0, Op::AnswerOffer(op));
}

/// The cluster that is backed up. It has two shards, and books of two days.
pub(super) struct Source {
    pub(super) groups: Groups,
    /// A certified message that was accepted and delivered on the first day.
    pub(super) delivered: MessageId,
    /// A certified message whose offer is open. Its trace record is in no batch yet.
    pub(super) queued: MessageId,
}

impl Source {
    pub(super) fn new() -> Self {
        let mut groups = cluster(2, 100_000_000, 20_000 * DAY + HOUR, 1);
        let delivered = groups.enqueue(1);
        offer(&mut groups, delivered, &old_key());
        accept(&mut groups, delivered);
        deliver(&mut groups, delivered);
        groups.enqueue(2);
        groups.log_traces();
        groups.now += DAY;
        groups.enqueue(2);
        let queued = groups.enqueue(1);
        offer(&mut groups, queued, &old_key());
        Self { groups, delivered, queued }
    }
}

/// Returns the rows of a group, without the private trace key.
pub(super) fn rows_of(old: &Groups, group: u32) -> Vec<v1::RestoredRow> {
    let Some(t) = old.tables.get(group as usize) else {
        return Vec::new();
    };
    let mut rows = Vec::new();
    for table in Table::ALL {
        let all = t.scan(table, b"", b"", usize::MAX).unwrap().into_iter();
        for (key, mut value) in all.filter(|(key, _)| restore::is_row(table, key)) {
            let mut lacks_message = false;
            if table == Table::TraceKey {
                let stored = v1::TraceKeyRecord::decode(value).unwrap();
                let public_key = evidence::public_key(&stored).unwrap().line();
                let public = v1::TraceKeyRecord { seed: Bytes::new(), public_key, ..stored };
                value = public.encode_to_vec().into();
            }
            if table == Table::Certified {
                let mut record = v1::CertifiedRecord::decode(value).unwrap();
                let id = MessageId::from_slice(&record.message).unwrap();
                lacks_message = queries::message(old.of(id.shard().get()), id).unwrap().is_none();
                if !certified::is_open(&record) {
                    let keys = TraceKeys::read(t).unwrap();
                    record.checkpoint = keys.checkpoint_of(t, &record).unwrap().unwrap();
                }
                value = record.encode_to_vec().into();
            }
            let table = u32::from(table as u8);
            rows.push(v1::RestoredRow { table, key, value, lacks_message });
        }
    }
    rows
}

fn open_of(old: &Groups, group: u32) -> v1::RestoreOpen {
    let source = match old.tables.get(group as usize) {
        Some(t) => restore::source_of(t, old.index, 1).unwrap(),
        None => v1::RestoreSource { is_added: true, ..Default::default() },
    };
    v1::RestoreOpen { backup_at_ms: old.now, source: Some(source), ..Default::default() }
}

pub(super) fn cluster_step(step: Phase) -> v1::RestoreClusterOp {
    v1::RestoreClusterOp { backup: Bytes::from_static(&BACKUP), step: step.into(), ..Default::default() }
}

/// Returns the clock jump in the header of a backup of `old`.
pub(super) fn jump_of(old: &Groups) -> v1::ClockJump {
    v1::ClockJump { to_ms: old.now, ..Default::default() }
}

pub(super) fn begin(old: &Groups, new: &mut Groups) {
    let open = open_of(old, 0);
    let seed = u8::try_from(new.now / DAY % 200).unwrap() + 10;
    let trace_key =
        v1::TraceKeyRecord { name: format!("{NEW_LOG}{}", new.now), seed: vec![seed; 32].into(), ..Default::default() };
    let begin = v1::RestoreClusterOp {
        backup_at_ms: open.backup_at_ms,
        source: open.source,
        trace_key: Some(trace_key),
        caveats: Some(restore::caveats(old.of(0), &[jump_of(old)]).unwrap().into()),
        ..cluster_step(Phase::BeginWithRecords)
    };
    new.commit(0, Op::RestoreCluster(begin));
    for shard in new.shards() {
        new.commit(shard, op(Do::Open(open_of(old, shard))));
    }
}

/// Restores the rows of all groups, and the policy. Each batch repeats a row of the one before it.
pub(super) fn restore_rows(old: &Groups, new: &mut Groups) {
    for group in new.shards().chain([0]) {
        let all = rows_of(old, group);
        for first in (0..=all.len()).step_by(2) {
            let rows = v1::RestoredRows {
                first: first as u64,
                rows: all[first..].iter().take(3).cloned().collect(),
                is_last: first + 2 > all.len(),
            };
            new.commit(
                group,
                match group {
                    0 => Op::RestoreCluster(v1::RestoreClusterOp { rows: Some(rows), ..cluster_step(Phase::Rows) }),
                    _ => op(Do::Rows(rows)),
                },
            );
        }
    }
    let reach = |shard| restore::reach_of(shard, old.of(shard)).unwrap();
    let policy = v1::RestoreClusterOp {
        policy_revision: 1,
        rows: Some(v1::RestoredRows { first: rows_of(old, 0).len() as u64, ..Default::default() }),
        shards: old.shards().map(reach).collect(),
        ..cluster_step(Phase::Policy)
    };
    new.commit(0, Op::RestoreCluster(policy));
}

pub(super) fn restore_messages(old: &Groups, new: &mut Groups) {
    for shard in old.shards() {
        let mut after = Bytes::new();
        for m in queries::list(old.of(shard), None, usize::MAX, None).unwrap() {
            let message = v1::RestoredMessage {
                id: bytes_of(m.id),
                after: std::mem::replace(&mut after, bytes_of(m.id)),
                record: Some(m.record),
                recipients: m.recipients,
                chunks: 0,
            };
            new.commit_with(shard, op(Do::Message(message)), 5);
        }
    }
}

/// Restores `old` into a fresh cluster with three shards.
pub(super) fn restored(old: &Groups) -> Groups {
    let mut new = fresh(old, 3);
    begin(old, &mut new);
    restore_rows(old, &mut new);
    restore_messages(old, &mut new);
    new
}
