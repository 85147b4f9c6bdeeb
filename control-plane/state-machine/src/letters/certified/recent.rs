//! Finds open offers by their recipient. No row key may name a person, so this is a bounded scan.
use super::{TABLE, is_open};
use crate::{
    records::decode,
    tables::{ReadTables, TableError},
};
use sealane_evidence::certified::Offer;
use sealane_records::v1;
use sealane_types::{DAY_MS, MessageId, ShardId};

/// The maximum age of the messages whose offers are found, in days.
const MAX_DAYS: u64 = 31;
/// The number of rows after which the scan ends.
const MAX_ROWS: usize = 10_000;
const PAGE_ROWS: usize = 100;
const MAX_OFFERS: usize = 20;

/// Returns open offers to `mailbox`, those of the latest day first.
pub fn open_offers(
    t: &impl ReadTables,
    shards: &[ShardId],
    mailbox: &str,
    now_ms: u64,
) -> Result<Vec<v1::CertifiedRecord>, TableError> {
    let is_wanted = |offer: Offer| offer.to.eq_ignore_ascii_case(mailbox);
    let mut found = Vec::new();
    let mut examined = 0;
    // The first range begins now, because an id has the time of a relay's clock.
    let days = (0..=MAX_DAYS).map(|age| (now_ms + DAY_MS).saturating_sub(age * DAY_MS));
    for (end_ms, shard) in days.flat_map(|ms| shards.iter().map(move |shard| (ms, *shard))) {
        let key_at = |ms| MessageId::new(shard, ms, [0; 9]).as_bytes().to_vec();
        let mut from = key_at(end_ms.saturating_sub(DAY_MS));
        while examined < MAX_ROWS && found.len() < MAX_OFFERS {
            let rows = t.scan(TABLE, &from, &key_at(end_ms), PAGE_ROWS)?;
            let Some((last, _)) = rows.last() else { break };
            from = [&last[..], &[0]].concat();
            examined += rows.len();
            for (_, row) in rows {
                let record: v1::CertifiedRecord = decode(TABLE, row)?;
                if is_open(&record) && Offer::of_note(&record.offer).is_some_and(is_wanted) {
                    found.push(record);
                }
            }
        }
    }
    found.truncate(MAX_OFFERS);
    Ok(found)
}
