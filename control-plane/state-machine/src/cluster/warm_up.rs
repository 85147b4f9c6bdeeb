//! IP warm-up: counts of the messages sent from each warming source address, per day and
//! destination domain. A message is counted before it is sent, so that no failure can make a
//! receiver get more than the policy allows.
use crate::{
    records::{decode, get, prefix_end, put},
    step::{ApplyContext, refused},
    tables::{ReadTables, Table, TableError, WriteTables},
};
use sealane_records::v1::{self, command_reply::Result as Answer};
use sealane_types::{DAY_MS, day_of};

/// Maximum number of rows of past days that one command deletes.
const ROWS_PER_SWEEP: usize = 16;
/// Maximum length of an address or a domain, in bytes.
const MAX_NAME_BYTES: usize = 255;
/// Maximum number of source addresses that a query returns for one domain.
const MAX_QUERY_ROWS: usize = 1_000;

fn prefix(day: u32, domain: &str) -> Vec<u8> {
    [&day.to_be_bytes()[..], domain.as_bytes(), &[0]].concat()
}

fn key(o: &v1::CountWarmUpRequest) -> Vec<u8> {
    [&prefix(o.day, &o.destination)[..], o.address.as_bytes()].concat()
}

/// Counts one more message if the daily limit allows it. The reply says whether it did.
pub(crate) fn count<T: WriteTables>(
    s: &mut ApplyContext<'_, T>,
    o: &v1::CountWarmUpRequest,
) -> Result<Answer, TableError> {
    let today = s.now / DAY_MS;
    if u64::from(o.day).abs_diff(today) > 1 {
        return Ok(refused("day", "is not today"));
    }
    for (field, text) in [("address", &o.address), ("destination", &o.destination)] {
        if text.is_empty() || text.len() > MAX_NAME_BYTES || text.contains('\0') {
            return Ok(refused(field, "needs 1 to 255 bytes"));
        }
    }
    // Keep yesterday's rows, because a relay's clock may still be on that day.
    let yesterday = u32::try_from(today.saturating_sub(1)).unwrap_or(u32::MAX);
    for (old, _) in s.tables.scan(Table::WarmUp, b"", &yesterday.to_be_bytes(), ROWS_PER_SWEEP)? {
        s.tables.delete(Table::WarmUp, &old);
    }
    let key = key(o);
    let mut record: v1::WarmUpRecord = get(s.tables, Table::WarmUp, &key)?.unwrap_or_default();
    let may = record.messages < o.most;
    if may {
        record.address.clone_from(&o.address);
        record.messages += 1;
        put(s.tables, Table::WarmUp, &key, &record);
    }
    Ok(Answer::Counted(v1::Counted { effective: may.into(), ..Default::default() }))
}

/// Returns whether the daily limit is reached, so that `count` would not allow another message.
pub(crate) fn is_full(t: &impl ReadTables, o: &v1::CountWarmUpRequest) -> Result<bool, TableError> {
    let record: Option<v1::WarmUpRecord> = get(t, Table::WarmUp, &key(o))?;
    Ok(record.map_or(0, |r| r.messages) >= o.most)
}

/// Returns the counts of all warming addresses for `domain` on the day of `now_ms`.
pub(crate) fn of_domain(t: &impl ReadTables, domain: &str, now_ms: u64) -> Result<Vec<v1::WarmUpRecord>, TableError> {
    let prefix = prefix(day_of(now_ms), domain);
    let rows = t.scan(Table::WarmUp, &prefix, &prefix_end(&prefix), MAX_QUERY_ROWS)?;
    rows.into_iter().map(|(_, v)| decode(Table::WarmUp, v)).collect()
}
