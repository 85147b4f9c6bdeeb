//! Sweeps the expired events from the shards.
use super::{SWEEP_LIMIT, SWEEP_TIMEOUT, event_limits, forget, sweep};
use crate::{
    config::{EventsConfig, HistoryConfig},
    raft::{Group, Groups},
};
use sealane_runtime::blocking;
use sealane_state_machine::history::events;
use sealane_types::DAY_MS;
use sealane_wire::v1::{self, command::Op};

/// How much longer an event is kept for a consumer that has not passed it, in milliseconds. It
/// exceeds the three days for which webhooks retry, and keeps a consumer that never advances from
/// holding addresses for ever.
const MAX_HELD_MS: u64 = 7 * DAY_MS;

/// Sweeps the shards that this node leads and that have any events.
pub(super) async fn sweep_shards(groups: &Groups, config: &EventsConfig, history: &HistoryConfig) {
    let cut_off = |age_ms| groups.clock().cut_off_ms(age_ms);
    let op = cut_offs(cut_off, config, history, groups.shards(), groups.is_full());
    for group in groups.iter() {
        if !group.is_leader() || !has_events(&group) {
            continue;
        }
        if !sweep(SWEEP_TIMEOUT, || forget(group.clone(), Op::SweepEvents(op))).await {
            tracing::debug!(group = %group.id(), "sweep of events timed out, will retry");
            break;
        }
    }
}

fn has_events(group: &Group) -> bool {
    let range = blocking::in_place(|| events::range(&group.store().reader()));
    matches!(range, Ok(Some(range)) if range.last > range.expired)
}

/// Builds a shard's command. `cut_off` returns the cut-off time for an age in milliseconds.
fn cut_offs(
    cut_off: impl Fn(u64) -> u64,
    config: &EventsConfig,
    history: &HistoryConfig,
    shards: u32,
    full: bool,
) -> v1::SweepEventsOp {
    let limits = event_limits(config, history, shards);
    v1::SweepEventsOp {
        before_ms: cut_off(limits.keep_ms),
        held_before_ms: cut_off(limits.keep_ms.saturating_add(MAX_HELD_MS)),
        max_events: limits.in_force(full),
        limit: SWEEP_LIMIT,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use sealane_runtime::config::ConfigSpan;
    use std::time::Duration;

    #[test]
    fn events_follow_the_history_unless_they_have_limits_of_their_own() {
        const NOW: u64 = 100 * MAX_HELD_MS;
        let private = HistoryConfig { keep: ConfigSpan(Duration::ZERO), messages: 4000, ..HistoryConfig::default() };
        let own = EventsConfig { keep: Some(ConfigSpan(Duration::from_secs(3600))), count: Some(80_000) };
        for (config, full, age_ms, count) in [
            (EventsConfig::default(), false, 60_000, 1000),
            (own, false, 3_600_000, 10_000),
            (own, true, 3_600_000, 1000),
        ] {
            let op = cut_offs(|age_ms| NOW - age_ms, &config, &private, 8, full);
            assert_eq!((NOW - op.before_ms, op.max_events), (age_ms, count));
            assert_eq!(op.before_ms - op.held_before_ms, MAX_HELD_MS);
        }
    }
}
