//! Messages that left from addresses that warm up, by day and domain. Counted before they leave:
//! whatever fails, a receiver never gets more of them than the policy says.
use crate::{
    records::{decode, get, prefix_end, put},
    step::{Step, refused},
    tables::{ReadTables, Table, TableError, WriteTables},
};
use sealane_records::v1::{self, command_reply::Result as Answer};

const DAY: u64 = 86_400_000;
/// Rows of days that are over that one command deletes.
const SWEPT: usize = 16;
/// Octets of an address and of a domain.
const LONGEST: usize = 255;
/// Addresses of one domain that are told.
const TOLD: usize = 1_000;

fn prefix(day: u32, domain: &str) -> Vec<u8> {
    [&day.to_be_bytes()[..], domain.as_bytes(), &[0]].concat()
}

fn key(o: &v1::CountWarmUpRequest) -> Vec<u8> {
    [&prefix(o.day, &o.destination)[..], o.address.as_bytes()].concat()
}

/// One message more, if there may be one.
pub(crate) fn count<T: WriteTables>(
    s: &mut Step<'_, T>,
    o: &v1::CountWarmUpRequest,
) -> Result<Answer, TableError> {
    let today = s.now / DAY;
    if u64::from(o.day).abs_diff(today) > 1 {
        return Ok(refused("day", "is not today"));
    }
    for (field, text) in [("address", &o.address), ("destination", &o.destination)] {
        if text.is_empty() || text.len() > LONGEST || text.contains('\0') {
            return Ok(refused(field, "needs 1 to 255 octets"));
        }
    }
    // A relay may have another day than this group, but never one before yesterday.
    let yesterday = u32::try_from(today.saturating_sub(1)).unwrap_or(u32::MAX);
    for (old, _) in (s.tables).scan(Table::WarmUp, b"", &yesterday.to_be_bytes(), SWEPT)? {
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
    Ok(Answer::Counted(v1::Counted {
        effective: may.into(),
        ..Default::default()
    }))
}

/// Whether a message more would be refused.
pub(crate) fn is_full(t: &impl ReadTables, o: &v1::CountWarmUpRequest) -> Result<bool, TableError> {
    let record: Option<v1::WarmUpRecord> = get(t, Table::WarmUp, &key(o))?;
    Ok(record.map_or(0, |r| r.messages) >= o.most)
}

/// What left for a domain on the day of `now_ms`.
pub(crate) fn of_domain(
    t: &impl ReadTables,
    domain: &str,
    now_ms: u64,
) -> Result<Vec<v1::WarmUpRecord>, TableError> {
    let prefix = prefix(u32::try_from(now_ms / DAY).unwrap_or(u32::MAX), domain);
    let rows = t.scan(Table::WarmUp, &prefix, &prefix_end(&prefix), TOLD)?;
    let records = rows.into_iter();
    records.map(|(_, v)| decode(Table::WarmUp, v)).collect()
}
