//! In-memory counts of incoming mail for DMARC reports, since the last upload to the control plane.
use prost::Message;
use sealane_runtime::world;
use sealane_types::day_of;
use sealane_wire::v1;
use std::{
    collections::{BTreeMap, HashMap},
    mem,
    sync::{Arc, Mutex, PoisonError},
};

/// The bytes of distinct rows and records between two uploads. Beyond them, messages are counted without
/// their source, and beyond twice as many, new domains are not counted.
const MAX_BYTES: usize = 2 << 20;

#[derive(Debug, Default)]
struct Table {
    /// By day since the Unix epoch, and by the domain of the DMARC record.
    domains: HashMap<(u32, String), Counted>,
    bytes: usize,
}

#[derive(Debug)]
struct Counted {
    counts: v1::DmarcCounts,
    /// The position in `counts.rows` of each row, by its encoding for one message.
    positions: HashMap<Vec<u8>, usize>,
}

/// The counters, which all transactions of a relay share.
#[derive(Debug, Clone, Default)]
pub(crate) struct DmarcCounter(Arc<Mutex<Table>>);

impl DmarcCounter {
    /// Adds the counts for one message, which have one row.
    pub(crate) fn add(&self, mut message: v1::DmarcCounts) {
        let Some(mut row) = message.rows.pop() else {
            return;
        };
        let key = (day_of(world::now_ms()), message.domain.clone());
        let mut encoded = row.encode_to_vec();
        let mut table = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let Table { domains, bytes } = &mut *table;
        if *bytes >= 2 * MAX_BYTES && !domains.contains_key(&key) {
            return;
        }
        let Counted { counts, positions } = domains.entry(key).or_insert_with(|| {
            *bytes += message.encoded_len();
            Counted { counts: message, positions: HashMap::new() }
        });
        if *bytes >= MAX_BYTES && !positions.contains_key(&encoded) {
            row = row.without_source();
            encoded = row.encode_to_vec();
        }
        match positions.get(&encoded) {
            Some(&known) => counts.rows[known].messages += 1,
            None => {
                *bytes += encoded.len();
                positions.insert(encoded, counts.rows.len());
                counts.rows.push(row);
            }
        }
    }

    /// Removes and returns all counts, grouped by day.
    pub(crate) fn take(&self) -> BTreeMap<u32, Vec<v1::DmarcCounts>> {
        let table = mem::take(&mut *self.0.lock().unwrap_or_else(PoisonError::into_inner));
        let mut days: BTreeMap<u32, Vec<v1::DmarcCounts>> = BTreeMap::new();
        for ((day, _), counted) in table.domains {
            days.entry(day).or_default().push(counted.counts);
        }
        days
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use sealane_wire::reports::messages;

    #[test]
    fn a_flood_of_domains_takes_bounded_room_and_a_known_domain_keeps_its_sum() {
        let message = |domain: String, n: u32| v1::DmarcCounts {
            domain,
            rows: vec![v1::DmarcRow { source_ip: format!("2001:db8::{n:x}"), messages: 1, ..Default::default() }],
            ..Default::default()
        };
        let counter = DmarcCounter::default();
        for n in 0..50_000 {
            counter.add(message("partner.example".into(), n % 30_000));
            counter.add(message(format!("{n:0>200}.example"), n));
        }
        let all: Vec<_> = counter.take().into_values().flatten().collect();
        assert!(all.iter().map(Message::encoded_len).sum::<usize>() < 3 * MAX_BYTES);
        let partner = all.iter().filter(|counts| counts.domain == "partner.example");
        assert_eq!(partner.map(|c| messages(&c.rows)).sum::<u64>(), 50_000);
    }
}
