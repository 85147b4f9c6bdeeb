//! The queued mail per destination, merged from the leaders of all shards.
use crate::{CallError, Cluster};
use sealane_wire::v1::{self, admin_client::AdminClient};
use std::{cmp::Reverse, collections::BTreeMap};

/// Maximum number of destinations that a node reports.
const MAX_DESTINATIONS: u32 = 10_000;

impl Cluster {
    /// Returns the `limit` destinations with the most mail, and all that are held.
    pub async fn summarize_queue(&self, limit: u32) -> Result<v1::QueueSummary, CallError> {
        self.summarize_queue_of("", limit).await
    }

    /// Like [`Self::summarize_queue`], for the mail of one Submitter unless the name is empty.
    pub async fn summarize_queue_of(&self, submitter: &str, limit: u32) -> Result<v1::QueueSummary, CallError> {
        // Ask each node for more than `limit`: a destination may rank low on each node and still
        // rank high in total.
        let request = v1::SummarizeQueueRequest {
            limit: limit.saturating_mul(5).min(MAX_DESTINATIONS),
            submitter: submitter.to_owned(),
        };
        let mut survey = self.reach().await?;
        let replies = survey.ask_again(|channel| {
            let request = request.clone();
            async move { AdminClient::new(channel).summarize_queue(request).await }
        });
        let replies = replies.await?;
        if replies.iter().any(|reply| reply.submitter != submitter) {
            let why = "a node is too old to count mail by submitter: upgrade it";
            return Err(CallError::Refused(tonic::Status::failed_precondition(why)));
        }
        let counted = replies.iter().flat_map(|reply| &reply.shards);
        Ok(v1::QueueSummary {
            gaps: Some(survey.gaps(&[], counted.copied())),
            ..merge(replies, limit.min(MAX_DESTINATIONS) as usize)
        })
    }
}

/// Merges another node's counts for the same destination. The reason is taken from the side with
/// more mail.
fn add(all: &mut v1::DestinationSummary, mut other: v1::DestinationSummary) {
    // A node that has not attempted the domain yet does not know its provider.
    if all.provider.is_empty() {
        all.provider.clone_from(&other.provider);
    } else if other.provider.is_empty() {
        other.provider.clone_from(&all.provider);
    }
    let earliest = |a: u64, b: u64| if a == 0 || b == 0 { a.max(b) } else { a.min(b) };
    // A time of 0 means that mail is due now, so here it counts as the earliest.
    let next = match (all.waiting, other.waiting) {
        (0, _) => other.next_try_at_ms,
        (_, 0) => all.next_try_at_ms,
        _ => all.next_try_at_ms.min(other.next_try_at_ms),
    };
    let v1::DestinationSummary { waiting, oldest_at_ms, .. } = other;
    let oldest_at_ms = earliest(all.oldest_at_ms, oldest_at_ms);
    let sum = all.waiting + waiting;
    if waiting > all.waiting {
        *all = other;
    }
    all.waiting = sum;
    all.oldest_at_ms = oldest_at_ms;
    all.next_try_at_ms = next;
}

fn merge(replies: Vec<v1::SummarizeQueueReply>, limit: usize) -> v1::QueueSummary {
    let mut all: BTreeMap<String, v1::DestinationSummary> = BTreeMap::new();
    let mut summary = v1::QueueSummary::default();
    for reply in replies {
        summary.waiting += reply.waiting;
        summary.total_destinations = summary.total_destinations.max(reply.total_destinations);
        for d in reply.destinations {
            match all.get_mut(&d.destination) {
                Some(known) => add(known, d),
                None => drop(all.insert(d.destination.clone(), d)),
            }
        }
    }
    let known = all.values().filter(|d| d.waiting > 0).count() as u64;
    summary.total_destinations = summary.total_destinations.max(known);
    let mut all: Vec<v1::DestinationSummary> = all.into_values().collect();
    all.sort_by_key(|d| Reverse(d.waiting));
    let shown = all.into_iter().enumerate().filter(|(n, d)| *n < limit || !d.hold.is_empty());
    summary.destinations = shown.map(|(_, d)| d).collect();
    summary
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;
    use crate::testing::{cluster, dead, leader, queued};

    fn reply(shard: u32, name: &str, waiting: u64, next: u64) -> v1::SummarizeQueueReply {
        v1::SummarizeQueueReply {
            destinations: vec![v1::DestinationSummary {
                destination: name.to_owned(),
                waiting,
                oldest_at_ms: 10 * u64::from(shard),
                next_try_at_ms: next,
                reason: format!("as node {shard} says"),
                ..Default::default()
            }],
            shards: vec![shard],
            waiting,
            total_destinations: 1,
            ..Default::default()
        }
    }

    #[test]
    fn counts_are_summed_and_the_largest_supplies_the_reason() {
        let replies = vec![reply(1, "b.example", 2, 70), reply(2, "a.example", 4, 60), reply(3, "b.example", 3, 50)];
        let s = merge(replies, 9);
        assert_eq!(s.waiting, 9);
        let [b, a] = &s.destinations[..] else { unreachable!("two destinations") };
        assert_eq!((b.waiting, a.waiting), (5, 4));
        assert_eq!((b.oldest_at_ms, b.next_try_at_ms), (10, 50));
        assert_eq!(b.reason, "as node 3 says");
    }

    #[tokio::test]
    async fn a_node_with_two_addresses_counts_once_and_a_missing_shard_is_named() {
        let first = leader(1, vec![queued(1, 10)]);
        let nodes = [first.clone(), first, leader(2, vec![queued(2, 10)]), dead()];
        let summary = cluster(nodes).summarize_queue(9).await.unwrap();
        let gaps = summary.gaps.unwrap();
        assert_eq!((summary.waiting, gaps.missing_shards), (2, vec![3]));
        assert_eq!(gaps.unreached[0].address, "a4");
    }
}
