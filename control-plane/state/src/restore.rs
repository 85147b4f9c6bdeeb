//! Restoring a backup into a fresh cluster, entry by entry.
//!
//! Each restored message names its predecessor, and the shard remembers the last id restored. This
//! detects duplicates without a set of ids: an id that is not greater than the last one is a
//! duplicate, and a message that names another predecessor is refused, because one would be
//! skipped. An interrupted restore resumes from that id, so a message that was restored and has
//! since been delivered is not restored again.
use crate::{
    books::{self, Flow},
    cluster::{acme, policy, revoked_api_keys},
    cluster_version::reached,
    events, queries,
    queue::{
        body::{drop_uploads, take_body},
        fates::{exists, fate, set_fate},
        history, idempotency,
        leases::wait,
        message::{check_envelope, count},
    },
    records::{RESTORE, get, put, recipient_key},
    step::{ApplyContext, Effect, HandlerResult, audit, parse_id, refused},
    tables::{Table, TableError, WriteTables},
    webhooks,
};
use sealane_records::v1::{
    self, command_reply::Result as Answer, dedupe_record::Fate, recipient_record::State,
    restore_cluster_op::Step as Phase, restore_op::Step as Do, restore_record::State as Progress,
};
use sealane_types::MessageId;

/// Length of the digest that identifies a backup, in bytes.
const DIGEST: usize = 32;

fn record<T: WriteTables>(
    s: &ApplyContext<'_, T>,
) -> Result<Option<v1::RestoreRecord>, TableError> {
    get(s.tables, Table::Cluster, RESTORE)
}

fn save<T: WriteTables>(s: &mut ApplyContext<'_, T>, record: v1::RestoreRecord) -> Answer {
    put(s.tables, Table::Cluster, RESTORE, &record);
    Answer::Restore(record.into())
}

/// Returns the group's restore record, or a refusal if no restore of `backup` was begun here.
fn under_way<T: WriteTables>(
    s: &ApplyContext<'_, T>,
    backup: &[u8],
) -> Result<Result<v1::RestoreRecord, Answer>, TableError> {
    Ok(match record(s)? {
        Some(r) if r.backup == backup => Ok(r),
        Some(_) => Err(refused("backup", "another backup was restored here")),
        None => Err(refused("backup", "its restore was not begun here")),
    })
}

/// Begins a restore, or replies with the existing record if the same restore was already begun.
/// `fresh` holds the refusal to give if the group is already in use.
fn begin<T: WriteTables>(
    s: &mut ApplyContext<'_, T>,
    backup: bytes::Bytes,
    o: v1::RestoreOpen,
    fresh: Result<(), Answer>,
) -> Result<Answer, TableError> {
    if backup.len() != DIGEST {
        return Ok(refused("backup", format!("needs {DIGEST} bytes")));
    }
    if let Some(r) = record(s)? {
        return Ok(if r.backup != backup {
            refused("backup", "another backup was restored here")
        } else if r.hold != o.hold {
            refused("hold", format!("the restore was begun with {:?}", r.hold))
        } else {
            Answer::Restore(r.into())
        });
    }
    if let Err(a) = fresh {
        return Ok(a);
    }
    let record = v1::RestoreRecord {
        backup,
        state: Progress::Restoring.into(),
        source_cluster: o.source_cluster,
        begun_at_ms: s.now,
        hold: o.hold,
        ..Default::default()
    };
    Ok(save(s, record))
}

// ---- group 0

/// Performs one step of a restore in group 0: begin, policy or end.
pub(crate) fn cluster<T: WriteTables>(
    s: &mut ApplyContext<'_, T>,
    o: v1::RestoreClusterOp,
) -> Result<Answer, TableError> {
    match o.step() {
        Phase::Begin => begin_cluster(s, o),
        Phase::Policy => policy(s, o),
        Phase::End => end_cluster(s, &o),
        Phase::Unspecified => Ok(refused("step", "BEGIN, POLICY or END")),
    }
}

fn begin_cluster<T: WriteTables>(
    s: &mut ApplyContext<'_, T>,
    o: v1::RestoreClusterOp,
) -> Result<Answer, TableError> {
    let revision = queries::policy_revision(s.tables)?;
    let fresh = if revision == 0 {
        Ok(())
    } else {
        let why = format!("the cluster is in use: its policy is at revision {revision}");
        Err(refused("cluster", why))
    };
    let known = record(s)?.is_some();
    let what = format!("backup of cluster {}, hold {:?}", o.source_cluster, o.hold);
    let open = v1::RestoreOpen {
        source_cluster: o.source_cluster,
        hold: o.hold,
    };
    let answer = begin(s, o.backup, open, fresh)?;
    if !known && matches!(answer, Answer::Restore(_)) {
        audit(s, &o.actor, "restore.begin", &what);
    }
    Ok(answer)
}

/// Restores all policy documents at once. The original revision number is kept, so that the
/// revisions named in restored messages stay valid.
fn policy<T: WriteTables>(
    s: &mut ApplyContext<'_, T>,
    o: v1::RestoreClusterOp,
) -> Result<Answer, TableError> {
    let mut r = match under_way(s, &o.backup)? {
        Ok(r) => r,
        Err(a) => return Ok(a),
    };
    if r.policy {
        return Ok(Answer::Restore(r.into()));
    }
    let revision = queries::policy_revision(s.tables)?;
    if revision != 0 {
        let why = format!("was changed during the restore, to revision {revision}");
        return Ok(refused("policy", why));
    }
    if o.policy_revision == 0 && !o.documents.is_empty() {
        return Ok(refused("policy_revision", "0, but there are documents"));
    }
    let mut keys = Vec::with_capacity(o.documents.len());
    for (n, d) in o.documents.iter().enumerate() {
        match policy::document_key(d) {
            Some(key) => keys.push(key),
            None => {
                return Ok(refused(
                    &format!("documents[{n}].kind"),
                    "missing or unknown",
                ));
            }
        }
    }
    for (key, d) in keys.iter().zip(&o.documents) {
        put(s.tables, Table::Policy, key.as_bytes(), d);
    }
    // The event logs of a restored cluster are new, so its webhooks get all that they hold.
    let origin = v1::WebhookOrigin {
        revision: o.policy_revision,
        at_ms: 0,
    };
    webhooks::record_origins(s.tables, origin, &keys, &[]);
    if o.policy_revision > 0 {
        let revision = o.policy_revision.to_be_bytes();
        s.tables.put(Table::Policy, b"", &revision);
        s.effects.push(Effect::Policy(o.policy_revision));
    }
    if let Some(record) = o.acme {
        acme::restore(s, *record);
    }
    if let Some(record) = o.revoked_api_keys {
        revoked_api_keys::store(s, &record);
    }
    let what = policy::named(s, &keys, || keys.join(" "));
    audit(s, &o.actor, "restore.policy", &what);
    r.policy = true;
    Ok(save(s, r))
}

fn end_cluster<T: WriteTables>(
    s: &mut ApplyContext<'_, T>,
    o: &v1::RestoreClusterOp,
) -> Result<Answer, TableError> {
    let mut r = match under_way(s, &o.backup)? {
        Ok(r) => r,
        Err(a) => return Ok(a),
    };
    if !r.policy {
        return Ok(refused("step", "the policy is not restored yet"));
    }
    if r.state() != Progress::Restored {
        r.set_state(Progress::Restored);
        r.ended_at_ms = s.now;
        r.messages = o.messages;
        let what = format!("{} messages of cluster {}", o.messages, r.source_cluster);
        audit(s, &o.actor, "restore.end", &what);
    }
    Ok(save(s, r))
}

// ---- shards

/// Performs one step of a shard's restore, and replies with the progress so far.
pub(crate) fn shard<T: WriteTables>(
    s: &mut ApplyContext<'_, T>,
    o: v1::RestoreOp,
) -> HandlerResult {
    let step = match o.step {
        Some(Do::Open(open)) => {
            let c = &s.clock;
            let fresh = if c.messages == 0 && c.finished == 0 {
                Ok(())
            } else {
                let all = c.messages.saturating_add(c.finished);
                let why = format!("shard {} is in use: it had {all} messages", s.group);
                Err(refused("shard", why))
            };
            return Ok((begin(s, o.backup, open, fresh)?, false));
        }
        Some(step) => step,
        None => return Ok((refused("restore.step", "missing or unknown"), false)),
    };
    let r = match under_way(s, &o.backup)? {
        Ok(r) => r,
        Err(a) => return Ok((a, false)),
    };
    match step {
        Do::Message(m) => message(s, r, m),
        Do::Fates(f) => Ok((fates(s, r, f)?, false)),
        Do::Close(c) => Ok((close(s, r, &c), false)),
        Do::Open(_) => Ok((Answer::Restore(r.into()), false)),
    }
}

/// Restores the deduplication records, so that a relay that still retries a finished or aborted id
/// gets the original outcome, and the idempotency keys, which do the same for clients.
fn fates<T: WriteTables>(
    s: &mut ApplyContext<'_, T>,
    r: v1::RestoreRecord,
    f: v1::RestoredFates,
) -> Result<Answer, TableError> {
    for (ids, kind) in [(f.aborted, Fate::Aborted), (f.finished, Fate::Finished)] {
        for raw in ids {
            let id = match parse_id(s, &raw) {
                Ok(id) => id,
                Err(a) => return Ok(a),
            };
            if !exists(s, id)? && fate(s, id)?.is_none() {
                set_fate(s, id, kind)?;
            }
        }
    }
    for key in f.keys {
        if let Err(refusal) = idempotency::restore(s, key)? {
            return Ok(refusal);
        }
    }
    Ok(Answer::Restore(r.into()))
}

fn close<T: WriteTables>(
    s: &mut ApplyContext<'_, T>,
    mut r: v1::RestoreRecord,
    c: &v1::RestoreClose,
) -> Answer {
    if r.last != c.after {
        return refused("close.after", "is not the last message restored");
    }
    if r.state() != Progress::Restored {
        r.set_state(Progress::Restored);
        r.ended_at_ms = s.now;
    }
    save(s, r)
}

fn message<T: WriteTables>(
    s: &mut ApplyContext<'_, T>,
    mut r: v1::RestoreRecord,
    m: v1::RestoredMessage,
) -> HandlerResult {
    let id = match parse_id(s, &m.id) {
        Ok(id) => id,
        Err(a) => return Ok((a, false)),
    };
    if m.id <= r.last {
        drop_uploads(s, id)?;
        return Ok((Answer::Restore(r.into()), false));
    }
    if r.state() == Progress::Restored {
        return Ok((refused("restore", "of this shard is over"), false));
    }
    if m.after != r.last {
        return Ok((
            refused("message.after", "is not the last one restored"),
            false,
        ));
    }
    r.last = m.id.clone();
    overrule_abort(s, id, &m)?;
    if exists(s, id)? || fate(s, id)?.is_some() {
        // The message's relay has already enqueued it in this cluster, or aborted it.
        drop_uploads(s, id)?;
        return Ok((save(s, r), false));
    }
    let mut record = match check(m.record, &m.recipients) {
        Ok(record) => record,
        Err(a) => return Ok((a, false)),
    };
    let (body, keeps) = match take_body(s, id, record.size, m.chunks)? {
        Ok(taken) => taken,
        Err(a) => return Ok((a, false)),
    };
    record.body = body;
    record.log_index = s.index;
    if record.hold.is_empty() {
        record.hold.clone_from(&r.hold);
    }
    history::list(s, id, &record);
    let open = (0u32..).zip(&m.recipients).filter(|(_, r)| is_open(r));
    events::restored(s, id, &record, open.map(|(n, _)| n));
    store(s, id, record, m.recipients, !r.hold.is_empty())?;
    count(s, 1, 0);
    s.effects.push(Effect::Message(id));
    r.messages = r.messages.saturating_add(1);
    Ok((save(s, r), keeps))
}

/// Forgets an abort that reached this cluster before the message `m`, if the backup has marked that
/// as `kept`. A retry with its idempotency key may have been acknowledged with its id, unknown to the
/// relay that withdraws it. This cannot save a message in chunks, because the abort has refused them.
fn overrule_abort<T: WriteTables>(
    s: &mut ApplyContext<'_, T>,
    id: MessageId,
    m: &v1::RestoredMessage,
) -> Result<(), TableError> {
    if m.chunks == 0
        && m.record.as_ref().is_some_and(|record| record.kept)
        && fate(s, id)?.is_some_and(|f| f.fate() == Fate::Aborted)
        && reached(s.tables)? >= idempotency::MIN_CLUSTER_VERSION
    {
        s.tables.delete(Table::Dedupe, id.as_bytes());
    }
    Ok(())
}

/// Checks that a restored message has one record per envelope recipient, and that at least one
/// recipient is unsettled.
fn check(
    record: Option<v1::MessageRecord>,
    recipients: &[v1::RecipientRecord],
) -> Result<v1::MessageRecord, Answer> {
    let record = record.ok_or_else(|| refused("message.record", "missing"))?;
    check_envelope(record.envelope.as_ref())?;
    let named = record.envelope.as_ref().map_or(0, |e| e.recipients.len());
    if recipients.len() != named {
        let why = format!("{}, but the envelope has {named}", recipients.len());
        return Err(refused("message.recipients", why));
    }
    if let Some(n) = (recipients.iter()).position(|r| r.state() == State::Unspecified) {
        return Err(refused(
            &format!("message.recipients[{n}].state"),
            "missing or unknown",
        ));
    }
    if !recipients.iter().any(is_open) {
        return Err(refused("message.recipients", "none is open"));
    }
    Ok(record)
}

fn is_open(r: &v1::RecipientRecord) -> bool {
    matches!(r.state(), State::Waiting | State::Leased | State::Held)
}

fn store<T: WriteTables>(
    s: &mut ApplyContext<'_, T>,
    id: MessageId,
    mut record: v1::MessageRecord,
    recipients: Vec<v1::RecipientRecord>,
    holds: bool,
) -> Result<(), TableError> {
    let open = recipients.iter().filter(|r| is_open(r)).count();
    record.open_recipients = u32::try_from(open).unwrap_or(u32::MAX);
    for (mut r, n) in recipients.into_iter().zip(0..) {
        match r.state() {
            // The result of the attempt in progress will never arrive. It stays counted, and the
            // recipient is due again.
            State::Leased => wait(&record, &mut r, s.now),
            State::Waiting if holds => r.set_state(State::Held),
            _ => {}
        }
        // The lease epoch is a log index of the source cluster, and means nothing here.
        r.epoch = 0;
        r.holder.clear();
        r.lease_until_ms = 0;
        put(s.tables, Table::Recipient, &recipient_key(id, n), &r);
    }
    put(s.tables, Table::Message, id.as_bytes(), &record);
    books::count(s, &record, Flow::Restored, open)?;
    books::enter_queue(s, &record)
}
