//! Changes of a group's membership. Each takes one entry, or two with joint consensus.
use super::{
    groups::{Group, ProposeError},
    types::Peer,
};
use openraft::{
    ChangeMembers,
    errors::{ClientWriteError, RaftError},
};
use std::collections::{BTreeMap, BTreeSet};

impl Group {
    /// Applies a membership change. Removed voters leave the group instead of becoming learners
    /// (`retain` is false).
    async fn change(&self, change: ChangeMembers<u64, Peer>) -> Result<(), ProposeError> {
        match self.inner.raft().change_membership(change, false).await {
            Ok(_) => Ok(()),
            Err(RaftError::APIError(ClientWriteError::ForwardToLeader(f))) => {
                Err(ProposeError::NotLeader { leader: f.leader_id })
            }
            Err(e) => Err(ProposeError::Unavailable(e.to_string())),
        }
    }

    /// Adds a member that receives the log but does not vote.
    pub async fn add_learner(&self, node: u64, address: &str, name: &str) -> Result<(), ProposeError> {
        let peer = Peer { address: address.to_owned(), name: name.to_owned() };
        self.change(ChangeMembers::AddNodes(BTreeMap::from([(node, peer)]))).await
    }

    /// Makes caught-up learners voters, in one change with the removal of the voter that they
    /// replace.
    pub async fn promote(&self, nodes: &[u64], instead_of: Option<u64>) -> Result<(), ProposeError> {
        let mut voters = self.view().voters;
        voters.extend(nodes);
        if let Some(old) = instead_of {
            voters.remove(&old);
        }
        self.change(ChangeMembers::ReplaceAllVoters(voters)).await
    }

    /// Removes a voter from the group entirely.
    pub async fn remove_voter(&self, node: u64) -> Result<(), ProposeError> {
        self.change(ChangeMembers::RemoveVoters(BTreeSet::from([node]))).await
    }

    /// Removes a learner from the group, which ends replication to it.
    pub async fn remove_learner(&self, node: u64) -> Result<(), ProposeError> {
        self.change(ChangeMembers::RemoveNodes(BTreeSet::from([node]))).await
    }

    /// Completes a joint-consensus change that an earlier leader left unfinished, by committing its
    /// target configuration.
    pub async fn finish_change(&self) -> Result<(), ProposeError> {
        self.change(ChangeMembers::AddVoterIds(BTreeSet::new())).await
    }
}
