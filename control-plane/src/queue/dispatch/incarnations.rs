//! The incarnations of relays, that is the runs of their processes, and how each of them ended.
//!
//! | what this node saw | verdict |
//! |---|---|
//! | a stream of the incarnation is open | alive |
//! | it announced an orderly stop | stopped |
//! | its streams ended, and a new incarnation with its name connected | dead |
//! | its connection broke, and it did not reconnect | dead |
//! | its connection timed out | unknown: the network may be cut |
//!
//! Every node has a stream from every relay, so a new leader knows as much as the old one. A node
//! that restarts forgets it all, and counts no death that it did not see.
use super::Dispatch;
use sealane_types::GroupId;
use sealane_wire::v1;
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::MutexGuard,
};

/// Time within which a running relay replaces a broken stream, in milliseconds; it retries at least
/// every two seconds. No lease expires sooner than this after its holder's death.
const RECONNECT_MS: u64 = 3_000;
/// How long an incarnation is remembered after its last lease would have expired, in milliseconds.
/// Leases are revoked late when a shard has no quorum.
const REMEMBER_MS: u64 = 3_600_000;

/// How a delivery stream ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum StreamEnd {
    /// One side closed it, or its connection timed out.
    Closed,
    /// Its connection was reset or cut short, as it is when a process ends.
    Broken,
}

/// The last applied log index of each group.
type Positions = BTreeMap<GroupId, u64>;

#[derive(Debug)]
struct Incarnation {
    /// The incarnation id from the relay's hello. It is 0 for an older relay, which cannot announce
    /// a stop and so is never considered dead.
    id: u64,
    /// The applied log indexes when it first connected. All of its leases have later epochs.
    since: Positions,
    /// Numbers of its open streams.
    streams: BTreeSet<u64>,
    stopping: bool,
    /// How its latest stream ended, and when, in milliseconds on the monotonic clock.
    ended: Option<(StreamEnd, u64)>,
}

/// The incarnations of each relay, oldest first.
#[derive(Debug, Default)]
pub(super) struct Incarnations(BTreeMap<String, Vec<Incarnation>>);

impl Incarnations {
    /// Records a hello that arrived on `stream`.
    fn hello(&mut self, relay: &str, stream: u64, hello: &v1::DeliverHello, applied: Positions) {
        let all = self.0.entry(relay.to_owned()).or_default();
        if let Some(known) = all.iter_mut().find(|i| i.id == hello.incarnation) {
            known.streams.insert(stream);
            known.stopping |= hello.stopping;
            return;
        }
        all.push(Incarnation {
            id: hello.incarnation,
            since: applied,
            streams: BTreeSet::from([stream]),
            stopping: hello.stopping,
            ended: None,
        });
    }

    fn stream_ended(&mut self, relay: &str, stream: u64, end: StreamEnd, now_ms: u64) {
        for incarnation in self.0.get_mut(relay).into_iter().flatten() {
            if incarnation.streams.remove(&stream) {
                incarnation.ended = Some((end, now_ms));
            }
        }
    }

    /// Returns how many processes have a stream under the name `relay`.
    pub(super) fn running(&self, relay: &str) -> usize {
        let all = self.0.get(relay).into_iter().flatten();
        all.filter(|i| !i.streams.is_empty() && !i.stopping).count()
    }

    /// Forgets the incarnations whose last stream ended before `before_ms`.
    fn forget(&mut self, before_ms: u64) {
        self.0.retain(|_, all| {
            all.retain(|i| !i.streams.is_empty() || i.ended.is_some_and(|(_, at)| at >= before_ms));
            !all.is_empty()
        });
    }

    /// Whether the incarnation of `relay` that got a lease in `group` under `epoch` has died.
    pub(super) fn died(&self, relay: &str, group: GroupId, epoch: u64, now_ms: u64) -> bool {
        let all = self.0.get(relay).map_or(&[][..], Vec::as_slice);
        let began_before = |i: &Incarnation| i.since.get(&group).is_none_or(|at| *at < epoch);
        // A lease from before this node's start belongs to the first incarnation that it saw.
        let position = all.iter().rposition(began_before).unwrap_or(0);
        let Some([holder, successors @ ..]) = all.get(position..) else {
            return false;
        };
        if holder.id == 0 || holder.stopping || !holder.streams.is_empty() {
            return false;
        }
        let vanished =
            holder.ended.is_some_and(|(end, at)| end == StreamEnd::Broken && now_ms.saturating_sub(at) >= RECONNECT_MS);
        vanished || !successors.is_empty()
    }
}

impl Dispatch {
    pub(super) fn incarnations(&self) -> MutexGuard<'_, Incarnations> {
        self.0.incarnations.lock().expect("no panic while held")
    }

    /// Notes which incarnation of the relay sent this hello, and whether it is stopping.
    pub(crate) fn learn_incarnation(&self, relay: &str, session: u64, hello: &v1::DeliverHello) {
        let applied = self.0.groups.iter().map(|g| (g.id(), g.view().applied)).collect();
        self.incarnations().hello(relay, session, hello, applied);
    }

    /// Returns how many processes are connected under the name `relay`, without those that are stopping.
    pub(crate) fn relay_processes(&self, relay: &str) -> usize {
        self.incarnations().running(relay)
    }

    /// Notes how a delivery stream of the relay ended.
    pub(crate) fn stream_ended(&self, relay: &str, session: u64, end: StreamEnd) {
        let now = self.steady_ms();
        let mut incarnations = self.incarnations();
        incarnations.stream_ended(relay, session, end, now);
        incarnations.forget(now.saturating_sub(self.lease_ms().saturating_add(REMEMBER_MS)));
    }
}

#[cfg(test)]
mod tests {
    use super::{StreamEnd::*, *};
    use Event::*;

    const SHARD: GroupId = GroupId(1);

    #[derive(Debug, Clone, Copy)]
    enum Event {
        /// A stream opens: its number, its incarnation, and the applied index at that moment.
        Opens(u64, u64, u64),
        /// An orderly stop is announced: the stream's number and its incarnation.
        Stops(u64, u64),
        /// The stream with this number ends at time 0.
        Ends(u64, StreamEnd),
    }

    fn after(events: &[Event]) -> Incarnations {
        let mut all = Incarnations::default();
        for event in events {
            let (stream, incarnation, applied, stopping) = match *event {
                Opens(stream, incarnation, applied) => (stream, incarnation, applied, false),
                Stops(stream, incarnation) => (stream, incarnation, 99, true),
                Ends(stream, end) => {
                    all.stream_ended("r", stream, end, 0);
                    continue;
                }
            };
            let hello = v1::DeliverHello { incarnation, stopping, ..Default::default() };
            all.hello("r", stream, &hello, [(SHARD, applied)].into());
        }
        all
    }

    #[test]
    fn only_a_process_that_ended_without_notice_died() {
        let cases: [(&str, &[Event], bool); 10] = [
            ("connected", &[], false),
            ("killed", &[Ends(1, Broken)], true),
            ("killed and restarted", &[Ends(1, Broken), Opens(2, 8, 30)], true),
            ("rebooted", &[Opens(2, 8, 30), Ends(1, Closed)], true),
            ("cut off", &[Ends(1, Closed)], false),
            ("reset and reconnected", &[Ends(1, Broken), Opens(2, 7, 30)], false),
            ("lost a second stream", &[Opens(2, 7, 30), Ends(2, Broken)], false),
            ("shares its name", &[Opens(2, 8, 30)], false),
            ("stopped", &[Stops(1, 7), Ends(1, Broken)], false),
            ("restarted", &[Stops(1, 7), Ends(1, Broken), Opens(2, 8, 30)], false),
        ];
        for (case, events, died) in cases {
            let all = after(&[&[Opens(1, 7, 10)], events].concat());
            assert_eq!(all.died("r", SHARD, 20, RECONNECT_MS), died, "{case}");
        }
    }

    #[test]
    fn a_relay_has_time_to_reconnect() {
        let all = after(&[Opens(1, 7, 10), Ends(1, Broken)]);
        assert!(!all.died("r", SHARD, 20, RECONNECT_MS - 1));
    }

    #[test]
    fn older_and_unknown_relays_are_not_taken_for_dead() {
        let all = after(&[Opens(1, 0, 10), Ends(1, Broken), Opens(2, 8, 30)]);
        assert!(!all.died("r", SHARD, 20, RECONNECT_MS));
        assert!(!all.died("unknown", SHARD, 20, RECONNECT_MS));
    }

    #[test]
    fn a_death_counts_for_the_leases_of_that_incarnation_until_it_is_forgotten() {
        let stopped = [Opens(1, 7, 10), Stops(1, 7), Ends(1, Closed)];
        let killed = [Opens(2, 8, 30), Ends(2, Broken), Opens(3, 9, 50)];
        let mut all = after(&[stopped, killed].concat());
        let died = |all: &Incarnations| [5, 30, 31, 50, 51].map(|e| all.died("r", SHARD, e, 0));
        all.forget(0);
        assert_eq!(died(&all), [false, false, true, true, false]);
        all.forget(1);
        assert_eq!(died(&all), [false; 5]);
    }
}
