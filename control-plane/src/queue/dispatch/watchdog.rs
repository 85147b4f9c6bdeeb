//! The queue watchdog, which catches work that the delivery index should have done long ago.
//!
//! It slowly and endlessly scans the stored messages of the shards that this node leads, and trusts
//! only the stored state. A finding indicates a bug or a clock jump. It is counted, logged and
//! repaired, so that no message outlives its lifetime or is stuck unnoticed.
use super::{Dispatch, Expire};
use crate::metrics::WATCHDOG_KINDS;
use bytes::Bytes;
use sealane_runtime::clock::{Gaps, Now};
use sealane_state_machine::queries::{self, StoredMessage};
use sealane_types::{GroupId, MessageId};
use sealane_wire::v1::{self, command::Op, recipient_record::State};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};
use tokio_util::sync::CancellationToken;

/// Pause between two pages of a shard's scan.
const SCAN_INTERVAL: Duration = Duration::from_secs(1);
/// Number of messages examined per step and shard. A pass over 100,000 messages takes about 17
/// minutes.
const PAGE: usize = 100;
/// Timeout for repairing the findings of one page, so that a shard without a quorum does not block
/// the others. Anything left over is found again in the next pass.
const REPAIR_TIMEOUT: Duration = Duration::from_secs(10);
/// How long an expiry or a lease revocation may be overdue before it counts as a finding, in
/// milliseconds.
const LATE_MS: u64 = 60_000;

/// What is wrong with a message.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Finding {
    /// The message has expired, but a recipient is still waiting or held.
    Expired,
    /// A lease has expired, but was not revoked.
    LeaseOver(LeaseVersion),
    /// The message has an unsettled recipient, but is missing from the delivery index.
    Unindexed,
}

impl Finding {
    fn kind(&self) -> &'static str {
        let [expired, lease_over, unindexed] = WATCHDOG_KINDS;
        match self {
            Finding::Expired => expired,
            Finding::LeaseOver(_) => lease_over,
            Finding::Unindexed => unindexed,
        }
    }
}

/// The epoch and stored deadline of a lease. A renewal changes the deadline.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct LeaseVersion {
    epoch: u64,
    until_ms: u64,
}

/// The leases seen in the current and the previous pass, each with the time at which it was first
/// seen unchanged. The times are monotonic, because the wall clock may jump. A lease that is not
/// seen for a whole pass is forgotten.
#[derive(Debug, Default)]
struct Leases {
    this_round: BTreeMap<MessageId, Vec<(LeaseVersion, u64)>>,
    last_round: BTreeMap<MessageId, Vec<(LeaseVersion, u64)>>,
}

impl Leases {
    fn round_is_over(&mut self) {
        self.last_round = std::mem::take(&mut self.this_round);
    }

    /// Records a message's leases, and returns one that has been unchanged for longer than the
    /// lease duration plus `LATE_MS`.
    fn over(&mut self, m: &StoredMessage, steady_ms: u64, lease_ms: u64) -> Option<LeaseVersion> {
        let mut now: Vec<(LeaseVersion, u64)> = Vec::new();
        for r in m.recipients.iter().filter(|r| r.state() == State::Leased) {
            let seen = LeaseVersion { epoch: r.epoch, until_ms: r.lease_until_ms };
            if now.iter().any(|(s, _)| *s == seen) {
                continue;
            }
            let rounds = [&self.this_round, &self.last_round];
            let before = rounds.into_iter().filter_map(|round| round.get(&m.id));
            let since = before.flatten().filter(|(s, _)| *s == seen).map(|(_, since)| *since).min();
            now.push((seen, since.unwrap_or(steady_ms)));
        }
        let longest = lease_ms.saturating_add(LATE_MS);
        let over = now.iter().find(|(_, since)| since.saturating_add(longest) < steady_ms).map(|(seen, _)| *seen);
        if now.is_empty() {
            self.this_round.remove(&m.id);
        } else {
            self.this_round.insert(m.id, now);
        }
        over
    }
}

fn examine(m: &StoredMessage, indexed: bool, now_ms: u64, gaps: &Gaps) -> Option<Finding> {
    let late = |at: u64| at.saturating_add(LATE_MS) < now_ms;
    let waits = |r: &v1::RecipientRecord| matches!(r.state(), State::Waiting | State::Held);
    let leased = m.recipients.iter().any(|r| r.state() == State::Leased);
    let waiting = m.recipients.iter().any(waits);
    let is_overdue = |r: &v1::RecipientRecord| {
        waits(r) && !r.is_ending() && late(m.record.steered_expiry(r, gaps.expiry(&m.record)))
    };
    if m.recipients.iter().any(is_overdue) {
        return Some(Finding::Expired);
    }
    ((waiting || leased) && !indexed).then_some(Finding::Unindexed)
}

#[derive(Debug, Default)]
struct ShardScan {
    after: Option<MessageId>,
    /// The messages that were missing from the index in the last step. They are checked once more,
    /// because an update may have been in flight.
    suspects: BTreeSet<MessageId>,
    leases: Leases,
}

impl Dispatch {
    /// Scans and repairs the shards that this node leads, until `stop`.
    pub(crate) async fn watch(self, expire: Arc<impl Expire>, stop: CancellationToken) {
        let mut walks: BTreeMap<GroupId, ShardScan> = BTreeMap::new();
        loop {
            tokio::select! {
                () = tokio::time::sleep(SCAN_INTERVAL) => {}
                () = stop.cancelled() => return,
            }
            let led = self.index().built_shards();
            walks.retain(|group, _| led.contains(group));
            for group in led {
                let walk = walks.entry(group).or_default();
                match sealane_runtime::blocking::in_place(|| self.look(group, walk)) {
                    Ok(found) => {
                        let repairing = self.repair(group, found, &expire);
                        if tokio::time::timeout(REPAIR_TIMEOUT, repairing).await.is_err() {
                            tracing::debug!(shard = %group, "watchdog repair timed out, will retry");
                        }
                    }
                    Err(e) => {
                        tracing::error!(shard = %group, error = %e, "watchdog cannot read the queue");
                    }
                }
            }
        }
    }

    /// Examines the next page of a shard, and returns the findings.
    fn look(
        &self,
        group: GroupId,
        walk: &mut ShardScan,
    ) -> Result<Vec<(MessageId, Finding)>, sealane_state_machine::TableError> {
        let Some(g) = self.0.groups.group(group) else {
            return Ok(Vec::new());
        };
        let reader = g.store().reader();
        // Start a new pass at the floor, to skip the tombstones before it.
        let floor = self.index().floor(group).filter(|_| walk.after.is_none());
        let page = queries::list(&reader, walk.after.or(floor), PAGE, None)?;
        walk.after = page.last().filter(|_| page.len() == PAGE).map(|m| m.id);
        let suspects = std::mem::take(&mut walk.suspects);
        let mut again = Vec::new();
        // Recheck the suspects. Also read the message at `floor`, because `list` starts after the
        // given id.
        for id in suspects.iter().copied().chain(floor.filter(|f| !suspects.contains(f))) {
            again.extend(queries::message(&reader, id)?);
        }
        let Now { wall_ms, steady_ms } = self.now();
        let gaps = self.gaps();
        let lease_ms = self.lease_ms();
        let mut found = Vec::new();
        for m in page.iter().chain(&again) {
            let indexed = self.index().knows(m.id);
            let over = walk.leases.over(m, steady_ms, lease_ms);
            let over = over.map(Finding::LeaseOver);
            match over.or_else(|| examine(m, indexed, wall_ms, &gaps)) {
                Some(Finding::Unindexed) if !suspects.contains(&m.id) => {
                    walk.suspects.insert(m.id);
                }
                Some(finding) => found.push((m.id, finding)),
                None => {}
            }
        }
        if walk.after.is_none() {
            walk.leases.round_is_over();
        }
        Ok(found)
    }

    async fn repair(&self, group: GroupId, found: Vec<(MessageId, Finding)>, expire: &Arc<impl Expire>) {
        for (id, finding) in found {
            let kind = finding.kind();
            tracing::warn!(message_id = %id, kind, "the watchdog found a message that nobody looked after");
            self.0.metrics.watchdog(kind);
            match finding {
                Finding::Unindexed => {}
                Finding::Expired => drop(expire.expire(id).await),
                Finding::LeaseOver(LeaseVersion { epoch, until_ms }) => {
                    let Some(g) = self.0.groups.group(group) else {
                        continue;
                    };
                    let lease = v1::LeaseRef { id: Bytes::copy_from_slice(id.as_bytes()), epoch, until_ms };
                    let op = Op::Release(v1::ReleaseOp { leases: vec![lease], expired: true, ..Default::default() });
                    if let Err(e) = g.propose(op, Bytes::new()).await {
                        tracing::debug!(error = %e, "lease not taken back, will retry");
                    }
                }
            }
            self.settled(group, vec![id], "", 0);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id() -> MessageId {
        MessageId::from_slice(&[1; 16]).expect("16 bytes of shard 1")
    }

    fn message(state: State, lease_until_ms: u64) -> StoredMessage {
        let mut r = v1::RecipientRecord { epoch: 7, lease_until_ms, ..Default::default() };
        r.set_state(state);
        StoredMessage {
            id: id(),
            record: v1::MessageRecord { expires_at_ms: 1_000_000, ..Default::default() },
            recipients: vec![r],
        }
    }

    #[test]
    fn what_is_late_is_found_in_every_state() {
        let before = 1_000_000 + LATE_MS;
        for (state, until, now, expected) in [
            (State::Waiting, 0, before, None),
            (State::Waiting, 0, before + 1, Some(Finding::Expired)),
            (State::Held, 0, before + 1, Some(Finding::Expired)),
            (State::Leased, 0, before + 1, None),
            (State::Delivered, 0, before + 1, None),
        ] {
            assert_eq!(examine(&message(state, until), true, now, &Gaps::default()), expected);
        }
    }

    #[test]
    fn a_lease_is_over_when_it_was_the_same_for_longer_than_it_lasts_whatever_the_wall_clock_says() {
        let lease_ms = 5_000;
        let mut leases = Leases::default();
        let m = message(State::Leased, 1);
        assert_eq!(leases.over(&m, 100, lease_ms), None);
        leases.round_is_over();
        let last = 100 + lease_ms + LATE_MS;
        assert_eq!(leases.over(&m, last, lease_ms), None);
        leases.round_is_over();
        let seen = LeaseVersion { epoch: 7, until_ms: 1 };
        assert_eq!(leases.over(&m, last + 1, lease_ms), Some(seen));
        // A renewed lease counts as a new one.
        let m = message(State::Leased, 2);
        assert_eq!(leases.over(&m, last + 2, lease_ms), None);
        // A lease that was not seen for a whole pass is forgotten.
        leases.round_is_over();
        leases.round_is_over();
        assert_eq!(leases.over(&m, 9 * last, lease_ms), None);
    }

    #[test]
    fn a_waiting_message_that_the_index_does_not_know_is_found() {
        let m = message(State::Waiting, 0);
        assert_eq!(examine(&m, false, 5, &Gaps::default()), Some(Finding::Unindexed));
        let leased = message(State::Leased, 10);
        assert_eq!(examine(&leased, false, 5, &Gaps::default()), Some(Finding::Unindexed));
        assert_eq!(examine(&leased, true, 5, &Gaps::default()), None);
        assert_eq!(examine(&message(State::Delivered, 0), false, 5, &Gaps::default()), None);
    }
}
