//! How often the follower of a shard hears how far the log is committed.
//!
//! openraft says it after each round, in a request of its own. But no client waits until a follower
//! applies mail, and a long run of entries costs far less than many short ones. So the follower hears
//! it with every heartbeat, and after every [`RUN`] octets.
use super::octets;
use sealane_wire::v1;

/// Few enough that the follower still has these entries in memory.
const RUN: usize = 1 << 20;

/// Of one append stream.
#[derive(Debug, Default)]
pub(super) struct Commits {
    /// What the follower heard last, and the octets sent since. `None`: the stream is new.
    told: Option<(Option<v1::LogId>, usize)>,
}

impl Commits {
    /// What is sent instead of `request`. The first request probes the follower's log, and so is
    /// sent even without entries.
    pub(super) fn thin(&mut self, mut request: v1::AppendRequest) -> Option<v1::AppendRequest> {
        match &mut self.told {
            Some(_) if request.entries.is_empty() => return None,
            Some((commit, since)) if *since + octets(&request) < RUN => {
                *since += octets(&request);
                request.leader_commit = *commit;
            }
            told => *told = Some((request.leader_commit, 0)),
        }
        Some(request)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_follower_gets_all_entries_and_hears_of_commits_after_each_run() {
        let mut commits = Commits::default();
        let mut heard = |index: u64, bodies: &[usize]| {
            let entry = |octets: &usize| v1::LogEntry {
                body: vec![0; *octets].into(),
                ..Default::default()
            };
            let sent = commits.thin(v1::AppendRequest {
                entries: bodies.iter().map(entry).collect(),
                leader_commit: Some(v1::LogId {
                    index,
                    ..Default::default()
                }),
                ..Default::default()
            })?;
            assert_eq!(sent.entries.len(), bodies.len());
            sent.leader_commit.map(|id| id.index)
        };
        assert_eq!(heard(1, &[]), Some(1));
        assert_eq!(heard(2, &[]), None);
        assert_eq!(heard(3, &[0]), Some(1));
        assert_eq!(heard(4, &[RUN - 2, 1]), Some(1));
        assert_eq!(heard(5, &[1]), Some(5));
        assert_eq!(heard(6, &[1]), Some(5));
    }
}
