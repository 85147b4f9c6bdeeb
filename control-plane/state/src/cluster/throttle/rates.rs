//! So many messages at once, and then one more after each equal part of the time. One number is
//! enough for that: when all that was counted is forgotten (the Generic Cell Rate Algorithm, ITU-T
//! I.371).
use super::{Kind, Memory, Verdict};
use crate::tables::{ReadTables, TableError};
use sealane_records::v1::{MailRate, ThrottleRecord};

pub(super) fn judge<T: ReadTables>(
    memory: &Memory<'_, T>,
    asked: &MailRate,
) -> Result<Verdict, TableError> {
    let now = memory.now.saturating_mul(1000);
    let each = (asked.per_ms.saturating_mul(1000) / u64::from(asked.most)).max(1);
    let all = now.saturating_add(each.saturating_mul(asked.most.into()));
    let known = memory.get(Kind::Rate, &asked.key)?;
    // A policy with a lower rate takes nothing back.
    let spent = known.map_or(now, |r| r.spent_us.clamp(now, all));
    let next = spent.saturating_add(each);
    if next > all {
        return Ok(((next - all).div_ceil(1000), Vec::new()));
    }
    let record = ThrottleRecord {
        until_ms: next.div_ceil(1000),
        spent_us: next,
        ..Default::default()
    };
    Ok((0, vec![(Kind::Rate, asked.key.to_vec(), Some(record))]))
}
