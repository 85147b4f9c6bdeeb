//! Purges the Raft logs, and periodically sweeps expired records from the state.
mod events;
mod limits;

pub(crate) use limits::{event_limits, history_limits};

use crate::{
    config::{EventsConfig, HistoryConfig, TraceConfig},
    raft::{Group, Groups},
};
use bytes::Bytes;
use sealane_runtime::blocking;
use sealane_state_machine::{
    DEDUPE_WINDOW_MS, evidence,
    letters::{certified, pickup},
};
use sealane_types::{DAY_MS, GroupId};
use sealane_wire::v1::{self, command::Op, command_reply::Result as Answer};
use std::{collections::BTreeMap, sync::Arc, time::Duration};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

/// Interval between log purges. It is short, because a body that is purged before the next WAL
/// checkpoint is written only once.
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// The interval for a group whose log has not grown for as long, so that an idle node does less.
const IDLE_INTERVAL: Duration = Duration::from_millis(500);
const SWEEP_INTERVAL: Duration = Duration::from_secs(60);
/// Age at which an incomplete upload is dropped, in milliseconds. Relays time out a slow message
/// sooner (see `ingress/pace.rs`).
const UPLOAD_MS: u64 = 3600 * 1000;
const SWEEP_LIMIT: u32 = 1000;
/// Maximum number of rounds in one sweep, each of which deletes about `SWEEP_LIMIT` records. A
/// shard can thus finish a million messages a minute.
const SWEEP_ROUNDS: usize = 1000;
/// Timeout for one round of a sweep. Without it, a group that has lost its quorum would block the
/// purging of all logs.
const SWEEP_TIMEOUT: Duration = Duration::from_secs(2);

/// How long a pick-up link is kept after its deadline, in milliseconds. Its page tells a late visitor
/// what happened, and its message may still be queued.
const PICKUP_MS: u64 = 14 * DAY_MS;

/// When a group's log last grew, and when it was last offered for a purge.
struct Activity {
    last_index: Option<u64>,
    grown_at: Instant,
    visited_at: Instant,
}

impl Activity {
    fn new(now: Instant) -> Self {
        Self { last_index: None, grown_at: now, visited_at: now }
    }

    /// Returns whether to visit the group now, and if so records that visit.
    fn is_due(&mut self, last_index: Option<u64>, now: Instant) -> bool {
        if std::mem::replace(&mut self.last_index, last_index) != last_index {
            self.grown_at = now;
        }
        let is_due = now < self.grown_at + IDLE_INTERVAL || now >= self.visited_at + IDLE_INTERVAL;
        if is_due {
            self.visited_at = now;
        }
        is_due
    }
}

/// Purges the logs and sweeps the groups that this node leads, until `stop`.
pub(crate) async fn run(
    groups: Arc<Groups>,
    history: HistoryConfig,
    events: EventsConfig,
    trace: TraceConfig,
    stop: CancellationToken,
) {
    let mut next_sweep = Instant::now() + SWEEP_INTERVAL;
    let mut activity = BTreeMap::new();
    let mut poll = groups.metronome().poll(POLL_INTERVAL);
    loop {
        tokio::select! {
            () = poll.tick() => {}
            () = stop.cancelled() => return,
        }
        for group in groups.iter() {
            let now = Instant::now();
            let activity = activity.entry(group.id()).or_insert(Activity::new(now));
            if activity.is_due(group.last_log_index(), now) || groups.is_full() {
                group.compact(groups.is_full(), now).await;
                group.record_cluster_version().await;
            }
            if activity.grown_at == now || groups.is_full() {
                poll.note_activity();
            }
        }
        if Instant::now() >= next_sweep {
            next_sweep = Instant::now() + SWEEP_INTERVAL;
            for group in groups.iter().filter(|g| g.is_leader() && g.id() != GroupId::META) {
                let mut op = cut_offs(
                    |age_ms| groups.clock().cut_off_ms(age_ms),
                    &history,
                    &trace,
                    groups.shards(),
                    groups.is_full(),
                );
                op.last_logged_batch = Some(last_logged_batch(&groups, group.id()));
                if !sweep(SWEEP_TIMEOUT, || forget(group.clone(), Op::Sweep(op))).await {
                    tracing::debug!(group = %group.id(), "sweep timed out, will retry");
                    break;
                }
            }
            events::sweep_shards(&groups, &events, &history).await;
            forget_certified(&groups, &trace).await;
            forget_pickups(&groups).await;
        }
    }
}

/// Returns the last trace batch of a shard that group 0 has received. If that cannot be read, it
/// returns 0, which keeps all batches until the next sweep.
fn last_logged_batch(groups: &Groups, shard: GroupId) -> u64 {
    blocking::in_place(|| evidence::logged(&groups.meta().store().reader(), shard.0)).unwrap_or(0)
}

/// Repeats `round` as long as it deletes a full `SWEEP_LIMIT` of records. Returns `false` if a
/// round exceeded the timeout `limit`.
async fn sweep<F: Future<Output = u32>>(limit: Duration, round: impl Fn() -> F) -> bool {
    for _ in 0..SWEEP_ROUNDS {
        match tokio::time::timeout(limit, round()).await {
            Ok(forgotten) if forgotten >= SWEEP_LIMIT => {}
            Ok(_) => return true,
            Err(_) => return false,
        }
    }
    true
}

pub(crate) fn ms(span: Duration) -> u64 {
    u64::try_from(span.as_millis()).unwrap_or(u64::MAX)
}

/// Deletes old certified deliveries if this node leads group 0. Proposes nothing if none is old
/// enough.
async fn forget_certified(groups: &Groups, trace: &TraceConfig) {
    let before_ms = groups.clock().cut_off_ms(ms(trace.certified()));
    let meta = groups.meta();
    let is_any = || certified::is_any_old(&meta.store().reader(), before_ms);
    if !meta.is_leader() || !blocking::in_place(is_any).unwrap_or(false) {
        return;
    }
    let op = Op::ForgetCertified(v1::ForgetCertifiedOp { before_ms });
    if tokio::time::timeout(SWEEP_TIMEOUT, forget(meta.clone(), op)).await.is_err() {
        tracing::debug!("old certified deliveries not forgotten yet, will retry");
    }
}

/// Deletes old pick-up links if this node leads group 0. Proposes nothing if none is old enough.
async fn forget_pickups(groups: &Groups) {
    let before_ms = groups.clock().cut_off_ms(PICKUP_MS);
    let meta = groups.meta();
    let is_any = || pickup::is_any_old(&meta.store().reader(), before_ms);
    if !meta.is_leader() || !blocking::in_place(is_any).unwrap_or(false) {
        return;
    }
    let op = Op::Pickup(Box::new(v1::PickupOp {
        step: Some(v1::pickup_op::Step::ForgetBeforeMs(before_ms)),
        ..Default::default()
    }));
    if !sweep(SWEEP_TIMEOUT, || forget(meta.clone(), op.clone())).await {
        tracing::debug!("old pick-up links not forgotten yet, will retry");
    }
}

/// Builds a shard's sweep command. `cut_off` returns the cut-off time for an age in milliseconds.
fn cut_offs(
    cut_off: impl Fn(u64) -> u64,
    history: &HistoryConfig,
    trace: &TraceConfig,
    shards: u32,
    full: bool,
) -> v1::SweepOp {
    let limits = history_limits(history, shards);
    v1::SweepOp {
        dedupe_before_ms: cut_off(DEDUPE_WINDOW_MS),
        upload_before_ms: cut_off(UPLOAD_MS),
        limit: SWEEP_LIMIT,
        history_before_ms: cut_off(limits.keep_ms),
        history_messages: limits.in_force(full),
        trace_before_ms: trace.retention.map_or(0, |span| cut_off(ms(span.0)).max(1)),
        last_logged_batch: None,
    }
}

/// Proposes one round of a sweep, and returns the number of records that it deleted.
async fn forget(group: Group, op: Op) -> u32 {
    match group.propose(op, Bytes::new()).await {
        Ok(c) => match c.reply.result {
            Some(Answer::Counted(c)) => c.effective,
            _ => 0,
        },
        Err(e) => {
            tracing::debug!(group = %group.id(), error = %e, "sweep not committed");
            0
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use sealane_runtime::config::ConfigSpan;
    use std::future::{pending, ready};

    #[test]
    fn the_shards_share_what_is_remembered_and_a_full_volume_remembers_little() {
        let history = HistoryConfig { messages: 80_000, ..HistoryConfig::default() };
        let week = 7 * 24 * 3_600_000;
        let cut_off = |age_ms| u64::saturating_sub(week + 5, age_ms);
        for (full, messages) in [(false, 10_000), (true, 1_000)] {
            let op = cut_offs(cut_off, &history, &TraceConfig::default(), 8, full);
            assert_eq!((op.history_before_ms, op.history_messages), (5, messages));
            assert_eq!(op.trace_before_ms, 0, "as the history");
        }
        for (retention, before) in [(2 * week, 1), (week, 5)] {
            let trace =
                TraceConfig { retention: Some(ConfigSpan(Duration::from_millis(retention))), ..TraceConfig::default() };
            let op = cut_offs(cut_off, &history, &trace, 8, true);
            assert_eq!(op.trace_before_ms, before);
        }
    }

    #[tokio::test]
    async fn a_sweep_that_is_never_committed_does_not_keep_the_logs_from_being_shortened() {
        let limit = Duration::from_millis(1);
        assert!(!sweep(limit, pending::<u32>).await);
        assert!(sweep(limit, || ready(SWEEP_LIMIT - 1)).await);
    }

    #[test]
    fn a_group_is_visited_at_every_poll_only_while_its_log_grows() {
        let began = Instant::now();
        let mut activity = Activity::new(began);
        let mut visits = |polls: std::ops::Range<u32>, last_index| {
            let is_due = |n: &u32| activity.is_due(Some(last_index), began + POLL_INTERVAL * *n);
            polls.filter(is_due).collect::<Vec<_>>()
        };
        assert_eq!(visits(0..30, 1), [0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 19, 29]);
        assert_eq!(visits(31..33, 2), [31, 32]);
    }
}
