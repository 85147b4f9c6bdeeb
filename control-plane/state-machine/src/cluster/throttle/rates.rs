//! Message rate limits, using the Generic Cell Rate Algorithm (ITU-T I.371). A limit of `most`
//! messages per `per_ms` allows a burst of `most`, and then one message every `per_ms / most`. The
//! only state is the time at which the full burst is available again.
use super::{RecordKind, ThrottleRecords, Verdict};
use crate::tables::{ReadTables, TableError};
use sealane_records::v1::{MailRate, ThrottleRecord};

pub(super) fn judge<T: ReadTables>(memory: &ThrottleRecords<'_, T>, asked: &MailRate) -> Result<Verdict, TableError> {
    let now = memory.now.saturating_mul(1000);
    let each = (asked.per_ms.saturating_mul(1000) / u64::from(asked.most)).max(1);
    let all = now.saturating_add(each.saturating_mul(asked.most.into()));
    let known = memory.get(RecordKind::Rate, &asked.key)?;
    // Clamp the stored time to one full burst, so that usage under an earlier limit cannot make the
    // wait longer than the current limit implies.
    let spent = known.map_or(now, |r| r.spent_us.clamp(now, all));
    let next = spent.saturating_add(each);
    if next > all {
        return Ok(((next - all).div_ceil(1000), Vec::new()));
    }
    let record = ThrottleRecord { until_ms: next.div_ceil(1000), spent_us: next, ..Default::default() };
    Ok((0, vec![(RecordKind::Rate, asked.key.to_vec(), Some(record))]))
}
