//! Statistics on the TLS protection of past deliveries, computed from the message history.
use crate::{
    records::decode,
    tables::{ReadTables, Table, TableError},
};
use sealane_records::v1::{self, recipient_record::State};
use sealane_types::{MessageId, ShardId};
use std::collections::{BTreeMap, BTreeSet};

/// Number of history rows read at a time. At most `ROWS` are read per shard.
const PAGE: usize = 1_000;
const ROWS: usize = 200_000;
/// Maximum number of distinct delivery categories in the result.
const MAX_CATEGORIES: usize = 20_000;

/// A delivery category: destination domain, host, certificate verification result, and row of the
/// TLS decision table.
type DeliveryCategory = [String; 4];

/// Counts of finished messages by delivery category.
#[derive(Debug, Default)]
pub struct Deliveries {
    messages: BTreeMap<DeliveryCategory, u64>,
    more: bool,
}

impl Deliveries {
    /// Counts the finished messages of one shard that were accepted at or after `since_ms`.
    pub fn add(&mut self, t: &impl ReadTables, shard: ShardId, since_ms: u64) -> Result<(), TableError> {
        let first = MessageId::new(shard, since_ms, [0; 9]);
        let mut next = first.as_bytes().to_vec();
        for _ in 0..ROWS / PAGE {
            let page = t.scan(Table::History, &next, b"", PAGE)?;
            let whole = page.len() == PAGE;
            if let Some((last, _)) = page.last() {
                next = [last.as_ref(), &[0]].concat();
            }
            // Longer keys belong to steps, which record only unsuccessful attempts.
            for (_, value) in page.into_iter().filter(|(key, _)| key.len() == 16) {
                self.count(&decode(Table::History, value)?);
            }
            if !whole {
                return Ok(());
            }
        }
        self.more = true;
        Ok(())
    }

    fn count(&mut self, m: &v1::MessageHistory) {
        let given = m.envelope.as_ref().map_or(&[][..], |e| &e.recipients);
        let mut kinds = BTreeSet::new();
        for part in &m.recipients {
            let (State::Delivered, Some(reply), Some(tls)) = (part.state(), &part.reply, &part.tls) else {
                continue;
            };
            let host = reply.remote.split(' ').next().unwrap_or_default();
            let recipients = part.recipients.iter().filter_map(|n| given.get(usize::try_from(*n).ok()?));
            let domains: BTreeSet<String> = recipients.map(v1::Recipient::domain).collect();
            kinds.extend(domains.into_iter().map(|domain| {
                let of_reply = [host, &tls.verification, &reply.tls_row];
                let [host, verification, row] = of_reply.map(str::to_owned);
                [domain, host, verification, row]
            }));
        }
        for kind in kinds {
            if self.messages.len() < MAX_CATEGORIES || self.messages.contains_key(&kind) {
                *self.messages.entry(kind).or_default() += 1;
            } else {
                self.more = true;
            }
        }
    }

    /// Converts the counts to a reply that says that it covers `shards`.
    pub fn into_reply(self, shards: Vec<u32>) -> v1::TlsHistoryReply {
        let delivered = self.messages.into_iter().map(|(kind, messages)| {
            let [destination, host, verification, tls_row] = kind;
            v1::DeliveredTls { destination, host, verification, tls_row, messages }
        });
        v1::TlsHistoryReply { delivered: delivered.collect(), shards, more: self.more }
    }
}
