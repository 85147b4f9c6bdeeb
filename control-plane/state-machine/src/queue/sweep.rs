//! The sweep, which periodically deletes a shard's expired records.
use crate::{
    backup::restore,
    evidence::batches,
    history::{self, daily_accounts, refusals, reported},
    queue::{
        fates::{DEDUPE_WINDOW_MS, exists, fate, set_fate},
        idempotency,
    },
    records::decode,
    step::ApplyContext,
    tables::{Table, TableError, WriteTables},
};
use sealane_records::v1::{self, command_reply::Result as Answer, dedupe_record::Fate};
use sealane_types::MessageId;

/// Deletes abandoned uploads, and old deduplication records, idempotency keys, history, refusals and
/// trace batches. The cut-off times are capped by the group's time, whatever the leader's clock says.
/// Examines at most `limit` uploads and `limit` deduplication records, oldest ids first.
/// It also counts up to `limit` messages that are older than the shard's daily accounts.
pub(crate) fn sweep<T: WriteTables>(s: &mut ApplyContext<'_, T>, o: v1::SweepOp) -> Result<Answer, TableError> {
    let limit = usize::try_from(o.limit).unwrap_or(usize::MAX);
    let uploads = sweep_uploads(s, o.upload_before_ms.min(s.now), limit)?;
    let fates = sweep_fates(s, o.dedupe_before_ms.min(s.now), limit)?;
    let fates = fates.saturating_add(idempotency::sweep(s, limit)?);
    // If trace records have their own retention period, a message's `MessageHistory` stays as long
    // as its trace record. Only its steps and index rows are deleted here.
    let stays = |t: &T, id| Ok(o.trace_before_ms > 0 && batches::has(t, id)?);
    let before = o.history_before_ms;
    let messages = o.history_messages;
    let history_rows = history::sweep(s, before, messages, limit, stays)?;
    let proven = sweep_batches(s, &o)?;
    let effective = uploads.saturating_add(fates).saturating_add(history_rows);
    let refused = refusals::sweep(s, before, limit)?;
    let effective = effective.saturating_add(reported::sweep(s, limit)?);
    let effective = effective.saturating_add(proven).saturating_add(refused);
    let effective = effective.saturating_add(daily_accounts::sweep(s, limit)?);
    Ok(Answer::Counted(v1::Counted { effective, accepted: Vec::new() }))
}

/// Deletes expired trace batches, and returns the number of their records.
///
/// Without a retention period of their own, batches follow the history: one expires as soon as the
/// history has dropped a message that ended after the batch's last message arrived. Whatever limits
/// the history thus limits the batches too.
fn sweep_batches<T: WriteTables>(s: &mut ApplyContext<'_, T>, o: &v1::SweepOp) -> Result<u32, TableError> {
    let (before_ms, before_index) = match o.trace_before_ms {
        0 => (o.history_before_ms, history::swept_index(s.tables)?),
        before_ms => (before_ms, 0),
    };
    let before_ms = before_ms.min(s.latest);
    let is_old = |batch: &v1::TraceBatchRecord| batch.closed_at_ms < before_ms;
    match o.last_logged_batch {
        Some(logged) => {
            batches::sweep(s, o.limit, |batch| batch.last <= logged && (is_old(batch) || batch.last < before_index))
        }
        // Up to cluster version 3, a sweep deletes one batch at most.
        None => batches::sweep(s, 0, is_old),
    }
}

fn sweep_uploads<T: WriteTables>(s: &mut ApplyContext<'_, T>, before_ms: u64, limit: usize) -> Result<u32, TableError> {
    let mut effective = 0;
    for (key, value) in s.tables.scan(Table::Upload, b"", b"", limit)? {
        let record: v1::UploadRecord = decode(Table::Upload, value)?;
        if record.at_ms >= before_ms {
            continue;
        }
        s.tables.delete(Table::Upload, &key);
        if let Some(p) = record.part {
            s.tables.release_body(p.log_index);
        }
        // This upload can never complete now, so mark its id as aborted, unless the id is already
        // enqueued or has a fate. A restore that was interrupted sends its chunks again.
        if let Some(Ok(id)) = key.get(..16).map(MessageId::from_slice)
            && fate(s, id)?.is_none()
            && !exists(s, id)?
            && !restore::is_unfinished(s.tables)?
        {
            set_fate(s, id, Fate::Aborted)?;
        }
        effective += 1;
    }
    Ok(effective)
}

/// Deletes old deduplication records. Ids sort by time, and no record is created for an id older
/// than the cut-off, so each sweep can resume at the last one's cursor and skip the tombstones.
fn sweep_fates<T: WriteTables>(s: &mut ApplyContext<'_, T>, before_ms: u64, limit: usize) -> Result<u32, TableError> {
    let before_ms = before_ms.min(s.now.saturating_sub(DEDUPE_WINDOW_MS));
    let start = s.clock.swept_to.clone();
    let mut last = None;
    let mut effective = 0;
    for (key, _) in s.tables.scan(Table::Dedupe, &start, b"", limit)? {
        let id = MessageId::from_slice(&key).map_err(|e| TableError { table: Table::Dedupe, reason: e.to_string() })?;
        if id.time_ms() >= before_ms {
            break;
        }
        s.tables.delete(Table::Dedupe, &key);
        effective += 1;
        last = Some(key);
    }
    if let Some(key) = last {
        // Move the cursor just past the last deleted key.
        s.clock.swept_to = [key.as_ref(), &[0]].concat().into();
    }
    Ok(effective)
}
