//! Proposing a command to any group from any node, either locally or by forwarding it to the
//! group's leader.
use super::cluster_client;
use crate::raft::{Committed, FromAnswer, Group, Groups, ProposeError};
use bytes::Bytes;
use prost::Message;
use sealane_cluster_admin::cause;
use sealane_runtime::{blocking, identity::Identity};
use sealane_state_machine::cluster_version::{for_version, needed_by};
use sealane_types::GroupId;
use sealane_wire::v1::{self, cluster_client::ClusterClient};
use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard},
    time::Duration,
};
use tonic::{Code, Status, transport::Channel};

/// A handle that proposes commands to a group, on whichever node its leader runs.
#[derive(Debug, Clone)]
pub(crate) struct Proposer {
    pub(crate) groups: Arc<Groups>,
    pub(crate) identity: Identity,
    /// The connections to the nodes to which the last forwarding succeeded, by their addresses.
    leaders: Arc<Mutex<BTreeMap<String, ClusterClient<Channel>>>>,
}

/// Maximum number of attempts to reach the leader.
const MAX_ATTEMPTS: u32 = 20;
/// Timeout for a forwarded proposal. A large policy gets additional time.
const FORWARD_TIMEOUT: Duration = Duration::from_secs(5);

/// The gRPC metadata key with which a node reports the cluster version that it supports, when it
/// refuses an empty command. A node with cluster version 1 omits it.
pub(crate) const VERSION_HEADER: &str = "sealane-level";

async fn version_of(client: &mut ClusterClient<Channel>, nothing: v1::ForwardRequest) -> anyhow::Result<u32> {
    match tokio::time::timeout(FORWARD_TIMEOUT, client.forward(nothing)).await? {
        Err(refusal) if refusal.code() == Code::InvalidArgument => Ok(version_in(&refusal)),
        Err(other) => Err(other.into()),
        Ok(_) => anyhow::bail!("the leader took an empty command"),
    }
}

pub(crate) fn version_in(refusal: &Status) -> u32 {
    let header = refusal.metadata().get(VERSION_HEADER);
    header.and_then(|version| version.to_str().ok()?.parse().ok()).unwrap_or(1)
}

fn older_leader(node: u64, group: GroupId) -> Status {
    Status::failed_precondition(format!(
        "node {node} leads group {group} and runs an older version, which does not know this: upgrade it first"
    ))
}

impl Proposer {
    pub(crate) fn new(groups: Arc<Groups>, identity: Identity) -> Self {
        Self { groups, identity, leaders: Arc::default() }
    }

    fn leaders(&self) -> MutexGuard<'_, BTreeMap<String, ClusterClient<Channel>>> {
        self.leaders.lock().expect("no panic while held")
    }

    /// Proposes `op` to `group`, locally or at its leader, and retries during an election. `op`
    /// must be idempotent, because it may be committed twice.
    pub(crate) async fn propose(&self, group: GroupId, op: v1::command::Op) -> Result<Committed, Status> {
        let local = self.groups.group(group).ok_or_else(|| Status::invalid_argument("group: unknown"))?;
        // Encode once and share the bytes between attempts, since the command may be a large
        // policy.
        let command: Bytes = v1::Command { op: Some(op), ..Default::default() }.encode_to_vec().into();
        let mut last = String::from("no leader known");
        for _ in 0..MAX_ATTEMPTS {
            match local.propose_encoded(&command).await {
                Ok(c) => return Ok(c),
                Err(ProposeError::NotLeader { leader }) => {
                    for node in self.may_lead(group, leader) {
                        match self.forward(&local, node, command.clone()).await {
                            Ok(Some(c)) => return Ok(c),
                            Ok(None) => last = format!("node {node} does not lead"),
                            Err(e) => match e.downcast::<Status>() {
                                // Retrying is pointless: a member must be upgraded first, and the
                                // error names it.
                                Ok(s) if s.code() == Code::FailedPrecondition => return Err(s),
                                Ok(s) => last = format!("node {node}: {}", cause(&s)),
                                Err(e) => last = format!("{e:#}"),
                            },
                        }
                    }
                }
                Err(e @ ProposeError::TooLong(..)) => {
                    return Err(Status::invalid_argument(e.to_string()));
                }
                Err(e @ ProposeError::Older(..)) => {
                    return Err(Status::failed_precondition(e.to_string()));
                }
                Err(e) => last = e.to_string(),
            }
            tokio::time::sleep(Duration::from_millis(200)).await;
        }
        Err(Status::unavailable(format!("group {group} has no reachable leader: {last}")))
    }

    /// Like [`Self::propose`], but returns the answer. A refusal counts as an unexpected answer.
    pub(crate) async fn ask<T: FromAnswer>(&self, group: GroupId, op: v1::command::Op) -> Result<T, Status> {
        Ok(self.propose(group, op).await?.answer()?)
    }

    /// Like [`Self::ask`], for a command that may be refused. `refused` converts the refusal.
    pub(crate) async fn ask_or<T: FromAnswer>(
        &self,
        group: GroupId,
        op: v1::command::Op,
        refused: fn(v1::Refused) -> Status,
    ) -> Result<T, Status> {
        self.propose(group, op).await?.answer_or(refused)
    }

    /// Returns the nodes that may lead `group`, most likely first. `named` is the leader according
    /// to the local replica. If there is none, or this node does not hold the group, the leader
    /// last reported to group 0 is tried first.
    fn may_lead(&self, group: GroupId, named: Option<u64>) -> Vec<u64> {
        let registry = self.groups.registry();
        let reported = registry.reports.get(&group).map(|r| r.leader);
        let held = self.groups.holds(group);
        let mut nodes: Vec<u64> = named.filter(|_| held).into_iter().collect();
        nodes.extend(reported.filter(|_| !held || nodes.is_empty()));
        nodes.extend(named.filter(|_| !held));
        nodes.retain(|n| *n != self.groups.node_id());
        nodes.dedup();
        nodes
    }

    /// Returns `None` if `node` does not lead. After any failure, the next call connects anew, because
    /// the connection may have died without notice.
    async fn forward(&self, group: &Group, node: u64, command: Bytes) -> anyhow::Result<Option<Committed>> {
        let known = self.groups.registry();
        let registered = known.nodes.get(&node).map(|n| n.address.clone());
        let address = registered
            .or_else(|| group.members().remove(&node))
            .ok_or_else(|| anyhow::anyhow!("leader {node} has no address"))?;
        let kept = self.leaders().get(&address).cloned();
        let client = kept.map_or_else(|| cluster_client(&address, &self.identity), Ok)?;
        let forwarded = self.forward_with(client.clone(), group, node, command).await;
        let mut leaders = self.leaders();
        match forwarded {
            Ok(_) => leaders.insert(address, client),
            Err(_) => leaders.remove(&address),
        };
        leaders.retain(|address, _| known.nodes.values().any(|n| n.address == *address));
        forwarded
    }

    async fn forward_with(
        &self,
        client: ClusterClient<Channel>,
        group: &Group,
        node: u64,
        command: Bytes,
    ) -> anyhow::Result<Option<Committed>> {
        let mut client = client.max_decoding_message_size(sealane_policy::MAX_RESPONSE_BYTES);
        let request = |command| v1::ForwardRequest {
            cluster_id: self.groups.cluster_id().to_owned(),
            group: group.id().0,
            command,
        };
        let mut command = command;
        if blocking::in_place(|| needed_by(&command)) > 1 {
            // Ask for the leader's cluster version first, because an older leader would append a
            // command that it does not understand.
            let version = version_of(&mut client, request(Bytes::new())).await?;
            let cut = blocking::in_place(|| for_version(version, &command));
            let cut = cut.map_err(|_| older_leader(node, group.id()))?;
            command = cut.map_or(command, Bytes::from);
        }
        let request = request(command);
        let deadline = FORWARD_TIMEOUT + sealane_policy::extra_timeout(request.command.len());
        let reply = tokio::time::timeout(deadline, client.forward(request)).await??.into_inner();
        if reply.not_leader {
            return Ok(None);
        }
        Ok(Some(Committed { index: reply.log_index, reply: v1::CommandReply::decode(reply.response)? }))
    }
}
