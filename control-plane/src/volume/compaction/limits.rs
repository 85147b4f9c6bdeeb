//! The limits that the configuration sets for a shard's history and events. The sweeps apply them,
//! and the service `Capacity` reports them.
use super::ms;
use crate::config::{EventsConfig, HistoryConfig};
use sealane_wire::v1;
use std::time::Duration;

/// The factor by which a shard keeps fewer records while its leader's volume is full.
const FULL: u64 = 10;

pub(crate) fn history_limits(history: &HistoryConfig, shards: u32) -> v1::RetentionLimits {
    limits(history.keep.0, history.messages, shards)
}

pub(crate) fn event_limits(events: &EventsConfig, history: &HistoryConfig, shards: u32) -> v1::RetentionLimits {
    limits(events.max_age(history), events.max_count(history), shards)
}

fn limits(keep: Duration, count: u64, shards: u32) -> v1::RetentionLimits {
    let shard_count = count / u64::from(shards.max(1));
    v1::RetentionLimits {
        keep_ms: ms(keep),
        count,
        // In a sweep command, 0 means no limit.
        shard_count: shard_count.max(1),
        shard_count_if_full: (shard_count / FULL).max(1),
    }
}
