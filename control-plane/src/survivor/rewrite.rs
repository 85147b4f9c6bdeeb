//! Changes a survivor's volume into that of a cluster of one.
use super::{plan::Plan, report};
use crate::registry::Registry;
use anyhow::Context;
use prost::Message;
use sealane_state_machine::{
    backup::incarnation::{self, NewIncarnation},
    queries,
};
use sealane_store::{GroupStore, LogPosition, NodeIdentity, Store};
use sealane_types::{ClusterIncarnation, GroupId};
use sealane_wire::v1;

/// The logs of an incarnation begin at a multiple of this index. The lost nodes may have used
/// indexes beyond the survivor's as node ids (storage rule P7), lease epochs and batch numbers.
const INDEX_STEP: u64 = 1_000_000_000_000;
/// Likewise for terms, of which relays remember the highest.
const TERM_STEP: u64 = 1_000_000_000;

/// Everything that goes into the new incarnation and is not on the volume.
pub(super) struct Request {
    /// The address that the survivor advertises now.
    pub(super) address: String,
    pub(super) hold: Option<String>,
    pub(super) actor: String,
    pub(super) now_ms: u64,
    pub(super) key_seed: [u8; 32],
}

/// Begins the new incarnation, and returns the node's identity in it once that is durable.
pub(super) fn rewrite(store: &Store, plan: &Plan, request: &Request) -> anyhow::Result<NodeIdentity> {
    store.begin_succession()?;
    let old = &plan.identity;
    let meta = store.group(GroupId::META);
    let mut changes = meta.transaction();
    for number in 1..=old.shards {
        let shard = store.group(GroupId(number));
        // The groups' logs end at different moments, so each may be ahead of the other.
        incarnation::rewind_to_shard(&mut changes, number, &shard.reader())?;
        let mut tables = shard.transaction();
        incarnation::forget_unknown_progress(&mut tables, queries::policy_revision(&changes)?)?;
        tables.commit()?;
        if let Some(reason) = &request.hold {
            hold_all(&shard, reason)?;
        }
    }

    let successor = ClusterIncarnation::of(&old.cluster_id).successor(request.now_ms);
    let identity = NodeIdentity { cluster_id: successor.to_string(), replicas: 1, ..old.clone() };
    let mut registry = Registry::read(&meta)?;
    let records = registry.cluster.zip(registry.nodes.remove(&old.node_id));
    let (mut cluster, mut survivor) = records.context("group 0 does not know this node")?;
    cluster.cluster_id.clone_from(&identity.cluster_id);
    survivor.address.clone_from(&request.address);
    let start = start_of_logs(plan);
    let membership = sole_voter(&survivor);
    let new = NewIncarnation {
        cluster,
        survivor,
        index: start.index,
        trace_key: v1::TraceKeyRecord {
            name: successor.trace_log(&identity.cluster_name),
            seed: request.key_seed.to_vec().into(),
            made_at_ms: request.now_ms,
            ..Default::default()
        },
        audit: v1::AuditRecord {
            at_ms: request.now_ms,
            actor: request.actor.clone(),
            action: "cluster.force-new".to_owned(),
            detail: report::audit_detail(plan, &identity, request),
        },
    };
    incarnation::begin(&mut changes, new)?;
    store.finish_succession(&identity, start, membership.encode_to_vec().into(), changes)?;
    Ok(identity)
}

fn hold_all(shard: &GroupStore, reason: &str) -> anyhow::Result<()> {
    let mut after = None;
    loop {
        let mut tables = shard.transaction();
        after = incarnation::hold_page(&mut tables, after, reason)?;
        if after.is_none() {
            return Ok(());
        }
        tables.commit()?;
    }
}

/// Returns a position at least half a step beyond the end of every log.
fn start_of_logs(plan: &Plan) -> LogPosition {
    let ends = plan.replicas.iter().map(|replica| replica.last);
    let beyond = |used: Option<u64>, step: u64| (used.unwrap_or(0) + step / 2).next_multiple_of(step);
    LogPosition {
        term: beyond(ends.clone().map(|end| end.term).max(), TERM_STEP),
        node: plan.identity.node_id,
        index: beyond(ends.map(|end| end.index).max(), INDEX_STEP),
    }
}

fn sole_voter(node: &v1::NodeRecord) -> v1::Membership {
    v1::Membership {
        configs: vec![v1::VoterSet { voters: vec![node.id] }],
        members: vec![v1::Member { id: node.id, address: node.address.clone(), name: node.name.clone() }],
    }
}
