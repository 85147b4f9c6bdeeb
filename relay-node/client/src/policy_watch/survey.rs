//! What the nodes report of their replicas of group 0, and what a relay concludes from it. No I/O.
//!
//! A node reports only what is committed, so the highest revision is the latest, whoever has it. A node of
//! cluster version 18 or lower sends an empty reply. It is thus never ahead, and never known to lag.
use sealane_wire::v1;
use std::{cmp::Reverse, time::Duration};
use tokio::time::Instant;

/// How long a relay may fail to fetch a revision before it defers mail.
const MAX_POLICY_LAG: Duration = Duration::from_secs(15);
/// How long a starting relay looks for a node with a majority after the first reply. It learns the other
/// nodes' addresses meanwhile.
const MAJORITY_SEARCH: Duration = Duration::from_secs(1);

#[derive(Debug, Default)]
pub(super) struct Survey {
    /// The replies to the latest poll, each with the node's address. The highest revision comes first.
    replies: Vec<(String, v1::PolicyConfirmed)>,
    /// The highest applied index in the poll before that.
    applied_before: u64,
    first_reply_at: Option<Instant>,
    is_informed: bool,
    /// The highest revision that has arrived, whether or not it could be parsed.
    fetched: u64,
    /// The first later revision that a node with a majority has reported, and when.
    missing: Option<(u64, Instant)>,
    is_outdated: bool,
}

fn applied(reply: &v1::PolicyConfirmed) -> Option<u64> {
    reply.holds.as_ref().map(|holds| holds.applied_index)
}

impl Survey {
    /// Records the replies to a poll that has ended `now`.
    pub(super) fn record(&mut self, mut replies: Vec<(String, v1::PolicyConfirmed)>, now: Instant) {
        self.applied_before = self.latest_holds().map_or(0, |holds| holds.applied_index);
        replies.sort_by_key(|(_, reply)| Reverse(reply.revision));
        self.replies = replies;
        let with_majority = self.replies.iter().find(|(_, reply)| !reply.lacks_majority);
        let current = with_majority.map(|(_, reply)| reply.revision);
        if !self.replies.is_empty() {
            let first = *self.first_reply_at.get_or_insert(now);
            self.is_informed |= current.is_some() || now - first >= MAJORITY_SEARCH;
        }
        self.is_outdated = false;
        match current {
            // The time runs on, so that a node that misses a poll now and then does not reset it.
            None | Some(0) => {}
            Some(revision) if revision <= self.fetched => self.missing = None,
            Some(revision) => {
                let (_, since) = *self.missing.get_or_insert((revision, now));
                self.is_outdated = now - since >= MAX_POLICY_LAG;
            }
        }
    }

    pub(super) fn note_fetched(&mut self, revision: u64) {
        self.fetched = self.fetched.max(revision);
        if self.missing.take_if(|(missing, _)| *missing <= revision).is_some() {
            self.is_outdated = false;
        }
    }

    /// Whether enough is known to choose the node for the first policy.
    pub(super) fn is_informed(&self) -> bool {
        self.is_informed
    }

    pub(super) fn is_outdated(&self) -> bool {
        self.is_outdated
    }

    /// Ranks a node as a source: by whether it has a majority, and then by whether it is ahead of the relay.
    fn rank(&self, reply: &v1::PolicyConfirmed) -> (bool, bool) {
        (!reply.lacks_majority, reply.revision > self.fetched)
    }

    fn best_rank(&self) -> Option<(bool, bool)> {
        self.replies.iter().map(|(_, reply)| self.rank(reply)).max()
    }

    fn reply_of(&self, address: &str) -> Option<&v1::PolicyConfirmed> {
        self.replies.iter().find(|(node, _)| node == address).map(|(_, reply)| reply)
    }

    /// Returns whether a silent stream from this node is suspect: a revision is missing, or another node ranks higher.
    pub(super) fn should_leave(&self, address: &str) -> bool {
        self.best_rank().is_some_and(|best| {
            let (_, is_ahead) = best;
            is_ahead || self.reply_of(address).is_some_and(|reply| self.rank(reply) < best)
        })
    }

    /// Returns the node to try after `last`. The best nodes take turns, or `all` if none has replied.
    pub(super) fn source_after(&self, last: &str, all: &[String]) -> String {
        let best = self.best_rank();
        let ranked = self.replies.iter().filter(|(_, reply)| Some(self.rank(reply)) == best);
        let sources: Vec<&String> =
            if best.is_some() { ranked.map(|(node, _)| node).collect() } else { all.iter().collect() };
        let next = sources.iter().skip_while(|node| node.as_str() != last).nth(1);
        next.or(sources.first()).map_or_else(String::new, |node| String::clone(node))
    }

    fn latest_holds(&self) -> Option<&v1::HeldDestinations> {
        self.replies.iter().filter_map(|(_, reply)| reply.holds.as_ref()).max_by_key(|holds| holds.applied_index)
    }

    /// Returns the latest holds, if the node at `address` may lack some of them.
    pub(super) fn holds_for(&self, address: &str) -> Option<v1::HeldDestinations> {
        let own = self.reply_of(address).and_then(applied).unwrap_or(0);
        self.latest_holds().filter(|latest| latest.applied_index > own).cloned()
    }

    /// Returns the nodes that lack entries which another has applied. A node with a majority has until the next
    /// poll, because every follower is a moment behind its leader.
    pub(super) fn lagging(&self) -> Vec<String> {
        let latest = self.latest_holds().map_or(0, |holds| holds.applied_index);
        let lagging = self.replies.iter().filter(|(_, reply)| {
            let due = if reply.lacks_majority { latest } else { self.applied_before };
            applied(reply).is_some_and(|own| own < due)
        });
        lagging.map(|(node, _)| node.clone()).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the reply of a node with a majority, whose log has only changes of the policy.
    fn current(revision: u64) -> v1::PolicyConfirmed {
        let holds = v1::HeldDestinations { applied_index: revision, destinations: Vec::new() };
        v1::PolicyConfirmed { revision, lacks_majority: false, holds: Some(holds) }
    }

    fn cut_off(revision: u64) -> v1::PolicyConfirmed {
        v1::PolicyConfirmed { lacks_majority: true, ..current(revision) }
    }

    /// A relay that has fetched revision 7, and polls the nodes "a", "b" and "c".
    struct Relay(Survey, Instant);

    impl Relay {
        fn new() -> Self {
            Self(Survey { fetched: 7, ..Survey::default() }, Instant::now())
        }

        fn poll(&mut self, second: u64, replies: &[v1::PolicyConfirmed]) -> &Survey {
            let replies = ["a", "b", "c"].map(String::from).into_iter().zip(replies.iter().cloned());
            self.0.record(replies.collect(), self.1 + Duration::from_secs(second));
            &self.0
        }
    }

    #[test]
    fn mail_is_deferred_after_15_seconds_without_a_revision_that_a_majority_has() {
        let mut relay = Relay::new();
        assert!(!relay.poll(0, &[cut_off(7), current(8)]).is_outdated());
        assert!(!relay.poll(9, &[cut_off(7)]).is_outdated());
        assert!(!relay.poll(14, &[cut_off(7), current(9)]).is_outdated());
        assert!(relay.poll(15, &[cut_off(7), current(9)]).is_outdated());
        relay.0.note_fetched(7);
        assert!(relay.0.is_outdated());
        relay.0.note_fetched(8);
        assert!(!relay.0.is_outdated());
        assert!(!relay.poll(17, &[current(9)]).is_outdated(), "a relay that makes progress has time again");
    }

    #[test]
    fn mail_flows_without_a_majority_beside_older_nodes_and_without_replies() {
        for replies in [vec![cut_off(7), cut_off(8)], vec![cut_off(7), v1::PolicyConfirmed::default()], vec![]] {
            let mut relay = Relay::new();
            relay.poll(0, &replies);
            assert!(!relay.poll(60, &replies).is_outdated(), "{replies:?}");
            relay.poll(62, &[current(8)]);
            assert!(relay.poll(77, &[current(8)]).is_outdated());
            assert!(!relay.poll(79, &replies).is_outdated(), "{replies:?}");
        }
    }

    #[test]
    fn the_stream_moves_to_the_nodes_that_have_a_majority_or_are_ahead() {
        for (replies, leaves_a, after_a, after_c) in [
            ([current(7), current(7), current(7)], false, "b", "a"),
            ([cut_off(7), cut_off(7), cut_off(7)], false, "b", "a"),
            ([current(7), current(8), current(9)], true, "c", "b"),
            ([current(8), current(8), cut_off(8)], true, "b", "a"),
            ([cut_off(7), cut_off(7), cut_off(8)], true, "c", "c"),
            ([cut_off(7), v1::PolicyConfirmed::default(), cut_off(7)], true, "b", "b"),
        ] {
            let mut relay = Relay::new();
            let survey = relay.poll(0, &replies);
            assert_eq!(survey.should_leave("a"), leaves_a, "{replies:?}");
            assert_eq!(["a", "c"].map(|last| survey.source_after(last, &[])), [after_a, after_c], "{replies:?}");
        }
    }

    #[test]
    fn a_starting_relay_looks_for_a_majority_but_starts_without_one() {
        let mut relay = Relay::new();
        assert!(!relay.poll(0, &[]).is_informed());
        assert!(!relay.poll(5, &[cut_off(7)]).is_informed());
        assert!(relay.poll(6, &[cut_off(7)]).is_informed());
        assert!(Relay::new().poll(0, &[cut_off(7), current(8)]).is_informed());
    }

    #[test]
    fn a_node_lags_if_it_is_cut_off_or_stays_behind_for_a_whole_poll() {
        let mut relay = Relay::new();
        assert_eq!(relay.poll(0, &[cut_off(7), current(7), current(8)]).lagging(), ["a"]);
        let survey = relay.poll(2, &[v1::PolicyConfirmed::default(), current(7), current(9)]);
        assert_eq!(survey.lagging(), ["b"]);
        assert_eq!(["b", "c"].map(|node| survey.holds_for(node)), [current(9).holds, None]);
    }
}
