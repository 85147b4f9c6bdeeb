//! Reduces how often a shard's followers are told the commit index.
//!
//! openraft sends it after every round, in a separate request. But no client waits for a follower
//! to apply mail, and one long run of entries is far cheaper to apply than many short ones. A
//! follower therefore learns the commit index only with each heartbeat and after every
//! [`COMMIT_UPDATE_BYTES`] bytes of entries.
use super::bytes;
use sealane_wire::v1;

/// Bytes of entries between two commit updates. It is small enough that the follower still has
/// these entries cached.
const COMMIT_UPDATE_BYTES: usize = 1 << 20;

/// The commit notification state of one append stream.
#[derive(Debug, Default)]
pub(super) struct Commits {
    /// The commit position that the follower was last told, and the bytes sent since. `None` for a
    /// new stream.
    announced: Option<(Option<v1::LogId>, usize)>,
}

impl Commits {
    /// Returns the request to send in place of `request`, or `None` to drop one that only updates
    /// the commit index. A stream's first request is always sent, because it probes the follower's
    /// log.
    pub(super) fn thin(&mut self, mut request: v1::AppendRequest) -> Option<v1::AppendRequest> {
        match &mut self.announced {
            Some(_) if request.entries.is_empty() => return None,
            Some((commit, since)) if *since + bytes(&request) < COMMIT_UPDATE_BYTES => {
                *since += bytes(&request);
                request.leader_commit = *commit;
            }
            announced => *announced = Some((request.leader_commit, 0)),
        }
        Some(request)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_follower_gets_all_entries_and_a_commit_update_after_each_run() {
        let mut commits = Commits::default();
        let mut received = |index: u64, bodies: &[usize]| {
            let entry = |bytes: &usize| v1::LogEntry { body: vec![0; *bytes].into(), ..Default::default() };
            let sent = commits.thin(v1::AppendRequest {
                entries: bodies.iter().map(entry).collect(),
                leader_commit: Some(v1::LogId { index, ..Default::default() }),
                ..Default::default()
            })?;
            assert_eq!(sent.entries.len(), bodies.len());
            sent.leader_commit.map(|id| id.index)
        };
        assert_eq!(received(1, &[]), Some(1));
        assert_eq!(received(2, &[]), None);
        assert_eq!(received(3, &[0]), Some(1));
        assert_eq!(received(4, &[COMMIT_UPDATE_BYTES - 2, 1]), Some(1));
        assert_eq!(received(5, &[1]), Some(5));
        assert_eq!(received(6, &[1]), Some(5));
    }
}
