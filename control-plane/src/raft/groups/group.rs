//! Proposing commands to one Raft group, and asking for its state.
use super::Group;
use crate::raft::{
    batcher::Urgency,
    effect_feed::EffectFeed,
    network::MAX_MESSAGE,
    types::{Answer, Proposal},
};
use bytes::Bytes;
use openraft::{
    errors::{ClientWriteError, LinearizableReadError, RaftError},
    impls::ProgressResponder,
    raft::ReadPolicy,
};
use prost::Message;
use sealane_runtime::telemetry;
use sealane_store::GroupStore;
use sealane_types::GroupId;
use sealane_wire::v1;
use std::sync::Arc;
use tracing::{Instrument, info_span};

/// Maximum size of a shard's log entry in bytes, which every release can receive.
const MAX_ENTRY: usize = (8 << 20) - (64 << 10);
/// Maximum size of an entry of the metadata group, in bytes. It leaves ample room for the framing
/// of a replication message.
const MAX_META_ENTRY: usize = MAX_MESSAGE - (64 << 10);

/// Why a proposal was not answered with a committed result.
#[derive(Debug, Clone, thiserror::Error)]
pub enum ProposeError {
    /// This node is not the leader. Nothing was appended.
    #[error("not the leader of this group")]
    NotLeader {
        /// The leader's node id, if known.
        leader: Option<u64>,
    },
    /// The group cannot take the request now. Nothing was appended.
    #[error("unavailable: {0}")]
    Unavailable(String),
    /// The entry's size exceeds the limit (both in bytes). Nothing was appended, and retrying
    /// cannot help.
    #[error("an entry of {0} bytes is too long (at most {1})")]
    TooLong(usize, usize),
    /// A member runs a release that does not support this command. Nothing was appended.
    #[error("{0}")]
    Older(String),
    /// The proposal may or may not be committed. Only retrying the same idempotent command resolves
    /// that.
    #[error("outcome unknown: {0}")]
    Unknown(String),
}

/// A committed and applied proposal.
#[derive(Debug, Clone)]
pub struct Committed {
    /// Log index of its entry.
    pub index: u64,
    /// The state machine's reply.
    pub reply: v1::CommandReply,
}

/// Appends the encoded `stamp` to an encoded command. Protobuf decodes the concatenation as one
/// merged command.
fn stamped(command: &[u8], stamp: &v1::Command) -> Vec<u8> {
    [command, &stamp.encode_to_vec()].concat()
}

/// Refuses an entry that is too large to replicate. Once in the leader's log, it would block the
/// group permanently.
fn check_length(group: GroupId, proposal: &Proposal) -> Result<(), ProposeError> {
    let bytes = proposal.header.len().saturating_add(proposal.body.len());
    let most = match group {
        GroupId::META => MAX_META_ENTRY,
        _ => MAX_ENTRY,
    };
    if bytes > most {
        return Err(ProposeError::TooLong(bytes, most));
    }
    Ok(())
}

impl Group {
    /// Returns the group's id.
    pub fn id(&self) -> GroupId {
        self.inner.id
    }

    /// Returns the group's storage, for reading.
    pub fn store(&self) -> &GroupStore {
        &self.inner.store
    }

    /// Returns the feed of the group's effects. A replica that is emptied gets a new one.
    pub(crate) fn effect_feed(&self) -> Arc<EffectFeed> {
        self.inner.instance().feed
    }

    /// Returns whether openraft considers this node the leader, even if it has lost its quorum.
    pub fn is_leader(&self) -> bool {
        self.inner.raft().is_leader()
    }

    /// Proposes `op`, timestamped by this node's clock, and waits until it is synced on a majority
    /// and applied locally.
    ///
    /// # Cancel safety
    /// A dropped call leaves the outcome unknown.
    pub async fn propose(&self, op: v1::command::Op, body: Bytes) -> Result<Committed, ProposeError> {
        self.propose_as_of(self.clock.wall_ms(), op, body).await
    }

    /// Like `propose`, for a command that is to be judged at the time `now_ms`, which may be past.
    pub(crate) async fn propose_as_of(
        &self,
        now_ms: u64,
        op: v1::command::Op,
        body: Bytes,
    ) -> Result<Committed, ProposeError> {
        let urgency = match op {
            v1::command::Op::ResultsBatch(_) => Urgency::Deferrable,
            _ => Urgency::Immediate,
        };
        let header = v1::Command { op: Some(op), now_ms, ..self.stamp() }.encode_to_vec();
        let proposal = Proposal { header: self.downgrade_for_members(header)?.into(), body };
        self.commit(proposal, urgency).await
    }

    /// Like `propose`, for an already encoded command that has no timestamp and no body.
    pub(crate) async fn propose_encoded(&self, command: &[u8]) -> Result<Committed, ProposeError> {
        let header = stamped(command, &self.stamp());
        let proposal = Proposal { header: self.downgrade_for_members(header)?.into(), body: Bytes::new() };
        self.commit(proposal, Urgency::Immediate).await
    }

    fn stamp(&self) -> v1::Command {
        v1::Command { now_ms: self.clock.wall_ms(), settled: self.inner.retention.settled(), op: None }
    }

    async fn commit(&self, proposal: Proposal, urgency: Urgency) -> Result<Committed, ProposeError> {
        check_length(self.id(), &proposal)?;
        let (responder, commit, complete) = ProgressResponder::new();
        let span = telemetry::child(|| {
            info_span!("raft.commit", group = self.id().0, bytes = proposal.body.len(), index = tracing::field::Empty)
        });
        async {
            let under_way = self.inner.batcher.enter(proposal, urgency, responder).await;
            let under_way = under_way.ok_or_else(|| ProposeError::Unavailable("the group is stopped".into()))?;
            if let Ok(id) = commit.await {
                tracing::Span::current().record("index", id.index);
            }
            drop(under_way);
            Ok(())
        }
        .instrument(span)
        .await?;
        let span = telemetry::child(|| info_span!("queue.apply", group = self.id().0));
        let answer = complete.instrument(span).await;
        match answer {
            Ok(Ok(response)) => {
                let Answer(reply) = response.data;
                Ok(Committed { index: response.log_id.index, reply })
            }
            Ok(Err(ClientWriteError::ForwardToLeader(f))) => {
                Err(ProposeError::NotLeader { leader: f.leader_id.filter(|l| *l != self.node_id) })
            }
            Ok(Err(e)) => Err(ProposeError::Unknown(e.to_string())),
            Err(_) => Err(ProposeError::Unknown("raft stopped".into())),
        }
    }

    /// Waits until a quorum has confirmed this node's leadership and the local state includes
    /// everything acknowledged before the call (Raft's ReadIndex).
    pub async fn confirm_leading(&self) -> Result<(), ProposeError> {
        match self.inner.raft().ensure_linearizable(ReadPolicy::ReadIndex).await {
            Ok(_) => Ok(()),
            Err(RaftError::APIError(LinearizableReadError::ForwardToLeader(f))) => {
                Err(ProposeError::NotLeader { leader: f.leader_id.filter(|l| *l != self.node_id) })
            }
            Err(e) => Err(ProposeError::Unavailable(e.to_string())),
        }
    }

    /// Allows or forbids this node to stand for election.
    ///
    /// It must not stand while its log lacks the last membership known to be committed. It could
    /// not win under that membership, and must not win under an older one: an emptied replica that
    /// is being refilled replays old memberships in which it may have been the only voter (storage
    /// rule P7).
    pub fn may_elect(&self, yes: bool) {
        self.inner.raft().runtime_config().elect(yes);
    }

    /// Starts transferring leadership to node `to`.
    pub async fn transfer_to(&self, to: u64) {
        if let Err(e) = self.inner.raft().trigger().transfer_leader(to).await {
            tracing::debug!(group = %self.id(), to, error = %e, "leadership transfer not started");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_command_and_its_stamp_are_one_command() {
        let op = Some(v1::command::Op::Sweep(v1::SweepOp { limit: 7, ..Default::default() }));
        let command = v1::Command { op: op.clone(), ..Default::default() };
        let stamp = v1::Command { now_ms: 5, settled: 6, op: None };
        let both = stamped(&command.encode_to_vec(), &stamp);
        let decoded = v1::Command::decode(both.as_slice());
        assert_eq!(decoded, Ok(v1::Command { op, ..stamp }));
    }

    #[test]
    fn what_no_peer_could_be_sent_is_refused_and_the_longest_entry_fits_a_message() {
        let proposal = |bytes| Proposal { header: Bytes::from_static(b"command"), body: Bytes::from(vec![0; bytes]) };
        let shard = GroupId(1);
        assert!(check_length(shard, &proposal(MAX_ENTRY - 7)).is_ok());
        let refused = check_length(shard, &proposal(MAX_ENTRY - 6));
        assert!(matches!(refused, Err(ProposeError::TooLong(n, _)) if n == MAX_ENTRY + 1));
        let longest = proposal(MAX_META_ENTRY - 7);
        assert!(check_length(GroupId::META, &longest).is_ok());
        let refused = check_length(GroupId::META, &proposal(MAX_META_ENTRY - 6));
        assert!(matches!(refused, Err(ProposeError::TooLong(n, _)) if n == MAX_META_ENTRY + 1));
        let at = v1::LogId { term: u64::MAX, node: u64::MAX, index: u64::MAX };
        let message = v1::AppendRequest {
            address: Some(v1::RaftAddress {
                cluster_id: "c".repeat(1000),
                group: u32::MAX,
                from: u64::MAX,
                to: u64::MAX,
            }),
            vote: Some(v1::RaftVote { term: u64::MAX, node: u64::MAX, committed: true }),
            prev: Some(at),
            entries: vec![v1::LogEntry {
                id: Some(at),
                kind: v1::log_entry::Kind::Command.into(),
                header: longest.header,
                body: longest.body,
            }],
            leader_commit: Some(at),
            replica_state: v1::replica_status::State::NoSpace.into(),
        };
        assert!(message.encoded_len() <= MAX_MESSAGE);
    }
}
