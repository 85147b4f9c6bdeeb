//! Narrows an operator's queue search down to the messages that have to be read from storage.
use super::Scheduler;
use crate::{bloom_filter::BloomFilter, items::ItemState, mail::destination_domain, names::Name};
use sealane_types::{MessageId, ShardId};
use std::collections::HashMap;

/// The state shared by all waiting recipients of a message at one destination.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum WaitState {
    /// Their next attempt is in the future.
    Deferred,
    /// Their next attempt is due now.
    Due,
    /// They are held until an operator acts.
    Held,
    /// The index cannot tell, because their states differ, a pause holds back only some mail, or an
    /// attempt is in progress.
    Unknown,
}

/// Messages that may match a search, and that share a destination and a state.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Candidates {
    /// The destination. Empty for messages that are being delivered.
    pub destination: String,
    /// The state of the messages' recipients at that destination.
    pub wait_state: WaitState,
    /// The message ids, unsorted.
    pub ids: Vec<MessageId>,
}

impl Scheduler {
    /// Returns the messages of a shard whose Bloom filter matches `wanted`, for `domain` or,
    /// if that is empty, for all domains. Messages that are being delivered are always
    /// included, because leases have no Bloom filter.
    pub fn search(&self, shard: ShardId, wanted: &BloomFilter, domain: &str, now_ms: u64) -> Vec<Candidates> {
        let mut found: HashMap<(Name, WaitState), Vec<MessageId>> = HashMap::new();
        for item in self.items.part(0, usize::MAX) {
            let is_there = || destination_domain(self.names.get(item.destination)) == domain;
            if item.id.shard() != shard || !item.bloom_filter.may_have(wanted) || !(domain.is_empty() || is_there()) {
                continue;
            }
            let wait_state = match item.state {
                ItemState::Free => continue,
                ItemState::Parked => WaitState::Unknown,
                _ if item.uneven => WaitState::Unknown,
                ItemState::Held => WaitState::Held,
                ItemState::Waiting if item.due_ms > now_ms => WaitState::Deferred,
                ItemState::Waiting | ItemState::Ready => WaitState::Due,
            };
            let alike = found.entry((item.destination, wait_state)).or_default();
            alike.push(item.id);
        }
        let waiting = found.into_iter().map(|((name, wait_state), ids)| Candidates {
            destination: self.names.get(name).to_owned(),
            wait_state,
            ids,
        });
        let under_way = Candidates {
            destination: String::new(),
            wait_state: WaitState::Unknown,
            ids: self.leases.of_shard(shard).collect(),
        };
        waiting.chain([under_way]).collect()
    }
}
