//! The queue summary of the shards that this node leads: for each domain, how much mail waits, and the
//! most common reason.
use super::{
    Dispatch,
    rules::Rules,
    words::{self, WaitReason, explain_pause},
};
use sealane_runtime::clock::Now;
use sealane_scheduler::{QueueCounts, destination_domain};
use sealane_types::GroupId;
use sealane_wire::v1::{self, queued_recipient::Reason};
use std::{cmp::Reverse, collections::HashMap};

/// Number of scheduler slots that a summary tallies before it releases the index lock.
pub(super) const PART: usize = 1 << 15;
/// How long a failure explains attempts that are still running, in milliseconds. Twice
/// the default timeout for a greeting.
const RECENT_MS: u64 = 600_000;

/// The mail for one domain.
#[derive(Debug, Default)]
struct DomainCounts {
    all: QueueCounts,
    /// The name and the counts of the domain's destination with the most mail, which gives the reason.
    largest: (String, QueueCounts),
}

fn by_domain(destinations: HashMap<String, QueueCounts>) -> HashMap<String, DomainCounts> {
    let mut domains: HashMap<String, DomainCounts> = HashMap::new();
    for (name, counts) in destinations {
        let domain = domains.entry(destination_domain(&name).to_owned());
        let domain = domain.or_default();
        domain.all.add(&counts);
        let (largest, most) = &domain.largest;
        if (counts.waiting(), Reverse(&name)) > (most.waiting(), Reverse(largest)) {
            domain.largest = (name, counts);
        }
    }
    domains
}

impl Dispatch {
    /// Counts the mail in the delivery index by destination.
    pub(super) fn queue_counts(&self) -> HashMap<String, QueueCounts> {
        let mut all = HashMap::new();
        let mut from = Some(0);
        while let Some(at) = from {
            from = self.index().scheduler.tally(at, PART, &mut all);
        }
        all
    }

    /// Summarises the queue for the `limit` domains with the most mail, and for all held ones.
    pub(crate) fn summary(&self, limit: usize) -> v1::SummarizeQueueReply {
        let mut all = by_domain(self.queue_counts());
        let rules = self.rules();
        let now = self.now();
        let total_destinations = all.len() as u64;
        let waiting = all.values().map(|domain| domain.all.waiting()).sum();
        for name in rules.holds.keys() {
            all.entry(name.clone()).or_default();
        }
        let mut all: Vec<(String, DomainCounts)> = all.into_iter().collect();
        all.sort_unstable_by(|(a, m), (b, n)| n.all.waiting().cmp(&m.all.waiting()).then(a.cmp(b)));
        let shown = all.iter().enumerate().filter(|(at, (name, _))| *at < limit || rules.holds.contains_key(name));
        let destinations = shown.map(|(_, (name, counts))| self.summed_up(name, counts, &rules, now));
        let shards = self.index().built_shards();
        v1::SummarizeQueueReply {
            destinations: destinations.collect(),
            shards: shards.into_iter().map(|GroupId(n)| n).collect(),
            waiting,
            total_destinations,
            submitter: String::new(),
        }
    }

    fn summed_up(
        &self,
        domain: &str,
        DomainCounts { all, largest }: &DomainCounts,
        rules: &Rules,
        now: Now,
    ) -> v1::DestinationSummary {
        let (((kind, reason), cause), failure_offset) = match self.destination_hold(domain, rules) {
            Some(held) => ((held, String::new()), 0),
            None => self.commonest_reason(&largest.0, &largest.1, rules, now),
        };
        v1::DestinationSummary {
            destination: domain.to_owned(),
            waiting: all.waiting(),
            oldest_at_ms: all.oldest_ms,
            next_try_at_ms: match all.ready + all.parked {
                0 => next_try_ms(all, now),
                _ => 0,
            },
            reason,
            reason_kind: kind.into(),
            hold: rules.holds.get(domain).cloned().unwrap_or_default(),
            provider: self.provider_of(domain).unwrap_or_default(),
            cause,
            failure_offset,
            awaits_recipients: all.deferred > 0 && all.awaiting_recipients == all.deferred,
        }
    }

    /// Returns why most of a destination's mail waits, with the cause of the failure that this quotes,
    /// and the `failure_offset` of the text.
    fn commonest_reason(
        &self,
        destination: &str,
        counts: &QueueCounts,
        rules: &Rules,
        now: Now,
    ) -> ((WaitReason, String), u32) {
        let QueueCounts { deferred, ready, parked, held, under_way, .. } = *counts;
        let most = deferred.max(ready).max(parked).max(held).max(under_way);
        if let Some(id) = counts.parked_example.filter(|_| parked == most) {
            let index = self.index();
            if let Some((block, error)) = index.scheduler.parked(id, destination, now.steady_ms) {
                return ((explain_pause(block, error, now), error.cause.to_string()), 0);
            }
        }
        if ready == most || parked == most {
            let (why, cause) = self.blocked(destination, rules, now);
            return match why.0 {
                Reason::Connections => (self.with_recent_trouble(why, destination, now), 0),
                _ => ((why, cause), 0),
            };
        }
        if deferred == most {
            let index = self.index();
            let error = index.scheduler.last_failure(destination);
            let (why, offset) = words::deferred(next_try_ms(counts, now), now.wall_ms, error.map(|e| &*e.text));
            return ((why, error.map(|e| e.cause.to_string()).unwrap_or_default()), offset);
        }
        if held == most {
            let brake = if self.brakes().is_any_on() { "a brake, " } else { "" };
            let text = format!("held by {brake}an operator or a rule, or after relay nodes died");
            return (((Reason::Held, text), String::new()), 0);
        }
        let why = (Reason::Delivering, "being delivered".to_owned());
        (self.with_recent_trouble(why, destination, now), 0)
    }

    /// Adds the latest failure or stall at a destination to a reason that names none, if it is recent.
    fn with_recent_trouble(&self, (kind, text): WaitReason, destination: &str, now: Now) -> (WaitReason, String) {
        let index = self.index();
        let stall = index.stalls.get(destination_domain(destination), now.steady_ms);
        let error = index.scheduler.last_failure(destination);
        let error = error.filter(|error| error.at_ms >= now.wall_ms.saturating_sub(RECENT_MS));
        let (trouble, cause) = match (stall, error) {
            (Some(stall), _) => (stall, ""),
            (None, Some(error)) => (&*error.text, &*error.cause),
            (None, None) => return ((kind, text), String::new()),
        };
        ((kind, format!("{text}; recently: {trouble}")), cause.to_owned())
    }
}

/// Returns the wall-clock time of the earliest next attempt of deferred mail, or 0 if there is none.
fn next_try_ms(counts: &QueueCounts, now: Now) -> u64 {
    match counts.next_ms {
        0 => 0,
        at => now.wall_ms.saturating_add(at.saturating_sub(now.steady_ms)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use sealane_scheduler::destination_via;

    #[test]
    fn the_destinations_of_a_domain_are_one_row_with_the_reason_of_the_largest() {
        let counts = |ready, deferred| QueueCounts { ready, deferred, ..QueueCounts::default() };
        let routed = destination_via("a.example", "move/users");
        let domains =
            by_domain(HashMap::from([("a.example".to_owned(), counts(2, 0)), (routed.clone(), counts(0, 5))]));
        assert_eq!(domains.len(), 1);
        assert_eq!(domains["a.example"].all, counts(2, 5));
        assert_eq!(domains["a.example"].largest, (routed, counts(0, 5)));
    }
}
