//! Tests of the scheduler's rules, and of its invariants under random operations.
use crate::{Assignment, BloomFilter, Limit, NewItem, Scheduler};
use sealane_types::{MessageId, ShardId};

mod bulk;
mod limits;
mod providers;
mod survey;
mod turns;
mod waiting;
mod walk;

fn id_in(shard: u8, n: u64) -> MessageId {
    MessageId::new(ShardId::new(shard.into()).unwrap(), n, [0; 9])
}

fn id(n: u64) -> MessageId {
    id_in(1, n)
}

fn item(n: u64, destination: &str, due_ms: u64) -> NewItem<'_> {
    NewItem {
        id: id(n),
        destination,
        sender: "s",
        prefer: "",
        due_ms,
        expires_ms: 1_000_000_000,
        held: false,
        priority: 0,
        bloom_filter: BloomFilter::default(),
        uneven: false,
    }
}

fn free_slots(n: u32) -> impl Fn(&str) -> Limit {
    move |_: &str| Limit {
        leases: n,
        first: n,
        rated: false,
    }
}

fn taken(a: Vec<Assignment>) -> Vec<u64> {
    a.into_iter()
        .flat_map(|a| a.items)
        .map(|i| i.id.time_ms())
        .collect()
}

fn with_relay(credits: u32) -> Scheduler {
    let mut s = Scheduler::new();
    s.worker("r", credits);
    s
}
