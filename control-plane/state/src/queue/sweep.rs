//! Forgetting what nobody asks for any more.
use crate::{
    evidence::batches,
    queue::{
        fates::{REMEMBER_MS, exists, fate, set_fate},
        history,
    },
    records::{clock, decode, put},
    step::Step,
    tables::{Table, TableError, WriteTables},
};
use sealane_records::v1::{self, command_reply::Result as Answer, dedupe_record::Fate};
use sealane_types::MessageId;

/// Forgets what is old: uploads without message, fates of finished and aborted ids. The cut-offs
/// never are later than the group's time, whatever the leader's clock says. Looks at `limit`
/// uploads and `limit` fates, oldest ids first.
pub(crate) fn sweep<T: WriteTables>(
    s: &mut Step<'_, T>,
    o: v1::SweepOp,
) -> Result<Answer, TableError> {
    let limit = usize::try_from(o.limit).unwrap_or(usize::MAX);
    let uploads = sweep_uploads(s, o.upload_before_ms.min(s.now), limit)?;
    let fates = sweep_fates(s, o.dedupe_before_ms.min(s.now), limit)?;
    // Where records have a time of their own, that of the history is over for the rest of a message
    // only.
    let stays = |t: &T, id| Ok(o.trace_before_ms > 0 && batches::has(t, id)?);
    let (before, messages) = (o.history_before_ms, o.history_messages);
    let told = history::sweep(s, before, messages, limit, stays)?;
    let records_before = match o.trace_before_ms {
        0 => before,
        records_before => records_before,
    };
    let proven = batches::sweep(s, records_before)?;
    let effective = uploads.saturating_add(fates).saturating_add(told);
    let effective = effective.saturating_add(proven);
    Ok(Answer::Counted(v1::Counted {
        effective,
        accepted: Vec::new(),
    }))
}

fn sweep_uploads<T: WriteTables>(
    s: &mut Step<'_, T>,
    before_ms: u64,
    limit: usize,
) -> Result<u32, TableError> {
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
        // The rest of this upload can never complete. An id that has a fate keeps it.
        if let Some(Ok(id)) = key.get(..16).map(MessageId::from_slice)
            && fate(s, id)?.is_none()
            && !exists(s, id)?
        {
            set_fate(s, id, Fate::Aborted)?;
        }
        effective += 1;
    }
    Ok(effective)
}

/// Ids begin with their time, and no record is made of an id that is older than the cut-off: each
/// sweep goes on where the last one stopped and never passes over what was deleted.
fn sweep_fates<T: WriteTables>(
    s: &mut Step<'_, T>,
    before_ms: u64,
    limit: usize,
) -> Result<u32, TableError> {
    let before_ms = before_ms.min(s.now.saturating_sub(REMEMBER_MS));
    let start = clock(s.tables)?.swept_to;
    let mut last = None;
    let mut effective = 0;
    for (key, _) in s.tables.scan(Table::Dedupe, &start, b"", limit)? {
        let id = MessageId::from_slice(&key).map_err(|e| TableError {
            table: Table::Dedupe,
            reason: e.to_string(),
        })?;
        if id.time_ms() >= before_ms {
            break;
        }
        s.tables.delete(Table::Dedupe, &key);
        effective += 1;
        last = Some(key);
    }
    if let Some(key) = last {
        let mut record = clock(s.tables)?;
        // The first key behind the last one deleted.
        record.swept_to = [key.as_ref(), &[0]].concat().into();
        put(s.tables, Table::Clock, b"", &record);
    }
    Ok(effective)
}
