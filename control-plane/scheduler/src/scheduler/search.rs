//! Which messages an operator's search has to read.
use super::Scheduler;
use crate::{items::Place, names::Name, signature::Signature};
use sealane_types::{MessageId, ShardId};
use std::collections::HashMap;

/// How all waiting recipients of a message at one destination stand.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Standing {
    /// Their next attempt is later.
    Deferred,
    /// It is now.
    Due,
    /// They wait for an operator.
    Held,
    /// They differ, or an attempt is under way.
    Unknown,
}

/// Messages that a search may want, and what they have in common.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Candidates {
    /// Empty for those that are under way.
    pub destination: String,
    /// There.
    pub standing: Standing,
    /// In no order.
    pub ids: Vec<MessageId>,
}

impl Scheduler {
    /// The messages of a shard that may have the `wanted` texts at `destination`, or anywhere if
    /// that is empty. Those that are under way are all among them: their texts are not kept.
    pub fn search(
        &self,
        shard: ShardId,
        (wanted, destination): (&Signature, &str),
        now_ms: u64,
    ) -> Vec<Candidates> {
        let name = self.names.find(destination);
        let mut found: HashMap<(Name, Standing), Vec<MessageId>> = HashMap::new();
        for item in self.items.part(0, usize::MAX) {
            let is_there = destination.is_empty() || name == Some(item.destination);
            if item.id.shard() != shard || !is_there || !item.signature.may_have(wanted) {
                continue;
            }
            let standing = match item.place {
                Place::Free => continue,
                _ if item.uneven => Standing::Unknown,
                Place::Held => Standing::Held,
                Place::Waiting if item.due_ms > now_ms => Standing::Deferred,
                Place::Waiting | Place::Ready => Standing::Due,
            };
            let alike = found.entry((item.destination, standing)).or_default();
            alike.push(item.id);
        }
        let waiting = found.into_iter().map(|((name, standing), ids)| Candidates {
            destination: self.names.text(name).to_owned(),
            standing,
            ids,
        });
        let under_way = Candidates {
            destination: String::new(),
            standing: Standing::Unknown,
            ids: self.leases.of_shard(shard).collect(),
        };
        waiting.chain([under_way]).collect()
    }
}
