//! The counts of mail over the last day, added up over all groups.
use crate::{CallError, Cluster, cluster::MAX_RESPONSE_BYTES};
use sealane_wire::v1::{self, TrafficBucket, history_client::HistoryClient};
use std::collections::BTreeMap;
use tonic::Status;

const MINUTE_MS: u64 = 60_000;

impl Cluster {
    /// Returns the counts of mail over the last day. Each group is counted once, from its most
    /// recent replica, so this needs no leader and no quorum.
    pub async fn summarize_traffic(
        &self,
        request: &v1::SummarizeTrafficRequest,
    ) -> Result<v1::TrafficSummary, CallError> {
        let bucket_ms = bucket_ms(request.bucket_minutes)?;
        let mut survey = self.reach().await?;
        let replies = survey.ask_again(|channel| {
            let client = HistoryClient::new(channel);
            let mut client = client.max_decoding_message_size(MAX_RESPONSE_BYTES);
            async move { client.get_traffic(v1::GetTrafficRequest {}).await }
        });
        let replies = replies.await?;
        let groups = most_recent_replicas(&replies);
        let stored = groups.values().flat_map(|group| &group.buckets);
        let buckets = last_day(stored, median_time(&replies), bucket_ms);
        let mut total = TrafficBucket::empty(buckets.first().map_or(0, |b| b.start_ms));
        for bucket in &buckets {
            total.add_counts(bucket);
        }
        Ok(v1::TrafficSummary {
            buckets,
            bucket_ms,
            total: Some(total),
            gaps: Some(survey.gaps(&[], groups.into_keys())),
        })
    }
}

/// Validates the requested length of a bucket, and returns it in milliseconds.
fn bucket_ms(minutes: u32) -> Result<u64, CallError> {
    let length = u64::from(minutes) * MINUTE_MS;
    if length == 0 {
        return Ok(TrafficBucket::INTERVAL_MS);
    }
    if length.is_multiple_of(TrafficBucket::INTERVAL_MS) && TrafficBucket::WINDOW_MS.is_multiple_of(length) {
        return Ok(length);
    }
    Err(CallError::Refused(Status::invalid_argument(
        "bucket_minutes: give a multiple of 5 that divides a day, such as 15 or 60",
    )))
}

/// Maps each group to the counts of its replica that has applied the most entries.
fn most_recent_replicas(replies: &[v1::GetTrafficReply]) -> BTreeMap<u32, &v1::GroupTraffic> {
    let mut groups = BTreeMap::new();
    for replica in replies.iter().flat_map(|reply| &reply.groups) {
        let best = groups.entry(replica.group).or_insert(replica);
        if replica.applied_index > best.applied_index {
            *best = replica;
        }
    }
    groups
}

/// Returns the median of the nodes' clocks, so that neither the caller's clock nor that of one node
/// in three can shift the day.
fn median_time(replies: &[v1::GetTrafficReply]) -> u64 {
    let mut times: Vec<u64> = replies.iter().map(|reply| reply.now_ms).collect();
    times.sort_unstable();
    times.get(times.len() / 2).copied().unwrap_or_default()
}

/// Adds the `stored` buckets up into a day of buckets of `bucket_ms`, the last of which contains
/// `now_ms`. Stored buckets outside that day are ignored.
fn last_day<'a>(stored: impl Iterator<Item = &'a TrafficBucket>, now_ms: u64, bucket_ms: u64) -> Vec<TrafficBucket> {
    let last = now_ms / bucket_ms;
    let first = last.saturating_sub(TrafficBucket::WINDOW_MS / bucket_ms - 1);
    let empty = (first..=last).map(|n| (n, TrafficBucket::empty(n * bucket_ms)));
    let mut buckets: BTreeMap<u64, TrafficBucket> = empty.collect();
    for counts in stored {
        if let Some(bucket) = buckets.get_mut(&(counts.start_ms / bucket_ms)) {
            bucket.add_counts(counts);
        }
    }
    buckets.into_values().collect()
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;
    use crate::{
        NodeChannel,
        testing::{cluster, dead, reply, status},
    };
    use std::future::ready;

    const HOUR: u64 = 60 * MINUTE_MS;
    /// The beginning of the current hour.
    const NOW: u64 = 1000 * HOUR;

    fn accepted(start_ms: u64, recipients: u64) -> TrafficBucket {
        TrafficBucket { accepted: recipients, ..TrafficBucket::empty(start_ms) }
    }

    /// A node that knows no leader. Each of its `replicas` is a group, the applied index, and the
    /// recipients that were accepted at `NOW`.
    fn follower(id: u64, now_ms: u64, replicas: &[(u32, u64, u64)]) -> NodeChannel {
        let replica = |&(group, applied_index, recipients): &(u32, u64, u64)| v1::GroupTraffic {
            group,
            applied_index,
            buckets: vec![accepted(NOW, recipients)],
        };
        let traffic = v1::GetTrafficReply { groups: replicas.iter().map(replica).collect(), now_ms };
        NodeChannel::from_fn(move |request| {
            let response =
                if request.uri().path().ends_with("/GetTraffic") { reply(&traffic) } else { reply(&status(id, &[])) };
            ready(Ok(response))
        })
    }

    #[tokio::test]
    async fn without_a_quorum_each_group_is_counted_once_and_the_gaps_are_named() {
        let nodes = cluster([
            follower(1, NOW, &[(0, 5, 1), (1, 9, 20), (2, 3, 100)]),
            follower(2, NOW + 90 * HOUR, &[(0, 5, 1), (1, 8, 10), (2, 4, 300)]),
            follower(3, NOW + 1, &[]),
            dead(),
        ]);
        let request = v1::SummarizeTrafficRequest::default();
        let summary = nodes.summarize_traffic(&request).await.unwrap();
        assert_eq!((summary.buckets.len(), summary.bucket_ms), (288, 300_000));
        assert_eq!(summary.buckets.last(), Some(&accepted(NOW, 321)));
        assert_eq!(summary.total, Some(accepted(NOW - 287 * 300_000, 321)));
        let gaps = summary.gaps.unwrap();
        assert_eq!(gaps.missing_shards, [3]);
        assert_eq!(gaps.unreached.len(), 1);
    }

    #[test]
    fn a_day_has_a_bucket_for_every_interval_and_nothing_from_outside() {
        let first = NOW - 23 * HOUR;
        let stored = [
            accepted(first - 5 * MINUTE_MS, 1),
            accepted(first, 2),
            accepted(first + 55 * MINUTE_MS, 4),
            accepted(NOW, 8),
            accepted(NOW + HOUR, 16),
        ];
        let mut expected: Vec<_> = (0..24).map(|n| accepted(first + n * HOUR, 0)).collect();
        expected[0].accepted = 6;
        expected[23].accepted = 8;
        assert_eq!(last_day(stored.iter(), NOW + MINUTE_MS, HOUR), expected);
    }

    #[test]
    fn a_bucket_consists_of_whole_intervals_and_divides_a_day() {
        for (minutes, expected) in [
            (0, Some(5 * MINUTE_MS)),
            (60, Some(HOUR)),
            (1440, Some(24 * HOUR)),
            (1, None),
            (35, None),
            (2880, None),
            (u32::MAX, None),
        ] {
            assert_eq!(bucket_ms(minutes).ok(), expected, "{minutes}");
        }
    }
}
