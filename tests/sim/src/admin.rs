//! The simulated operator, who applies a policy with short retry delays, probes the cluster, adds
//! and removes nodes, and releases mail that was held because relays died.
use crate::{
    node,
    probes::{self, Turnover},
    relay::{Outside, now_ms},
    sink::{EXPIRING_DOMAIN, EXPIRING_LIFETIME_MS},
};
use sealane_runtime::{grpc, identity::Identity};
use sealane_types::DAY_MS;
use sealane_wire::{
    RELAY_DEATH_HOLD,
    v1::{
        self, admin_client::AdminClient, change_messages_request::Action, change_node_request,
        policy_client::PolicyClient,
    },
};
use std::{
    sync::atomic::{AtomicBool, Ordering},
    time::Duration,
};

/// The interval between searches for held mail, and the timeout of each search.
const SEARCH: Duration = Duration::from_secs(5);

/// The timeout of a call about the policy or the status.
const CALL_TIMEOUT: Duration = Duration::from_secs(5);
/// The pause before such a call is repeated.
const RETRY_DELAY: Duration = Duration::from_millis(500);

/// The lifetime of ordinary mail, which no run reaches.
const LIFETIME_MS: u64 = 5 * DAY_MS;

/// Applies the policy, retrying until it succeeds.
pub(crate) async fn run(identity: Identity, nodes: usize) {
    for n in (0..nodes).cycle() {
        tokio::time::sleep(RETRY_DELAY).await;
        let documents = vec![destination("*", LIFETIME_MS), destination(EXPIRING_DOMAIN, EXPIRING_LIFETIME_MS)];
        if apply(n, &identity, documents).await.is_ok() {
            return crate::note!("the policy is in force");
        }
    }
}

fn destination(name: &str, lifetime_ms: u64) -> v1::Document {
    let delays_ms = vec![1000, 3000, 5000];
    let retry = Some(v1::RetrySchedule { delays_ms, lifetime_ms, tls_lifetime_ms: lifetime_ms.min(DAY_MS) });
    let document = v1::DestinationDocument { name: name.into(), retry, ..Default::default() };
    v1::Document { kind: Some(v1::document::Kind::Destination(document)) }
}

/// Applies documents, and returns the resulting revision.
async fn apply(n: usize, identity: &Identity, documents: Vec<v1::Document>) -> anyhow::Result<u64> {
    let request = v1::PolicyApplyRequest { documents, ..Default::default() };
    let mut client = PolicyClient::new(grpc::channel(&node::address(n), identity)?);
    Ok(tokio::time::timeout(CALL_TIMEOUT, client.apply(request)).await??.into_inner().revision)
}

/// Carries out the operator's part of [`probes::Probes`].
pub(crate) async fn probe(identity: &Identity, nodes: usize, shards: u32, outside: &Outside) {
    loop {
        tokio::time::sleep(probes::POLL_INTERVAL).await;
        let through = outside.probes().policy_through;
        if let Some(n) = through {
            // The name is new, so that group 0 must commit.
            let name = format!("probe-{}.example", now_ms());
            match apply(n, identity, vec![destination(&name, LIFETIME_MS)]).await {
                Ok(revision) => {
                    let mut probes = outside.probes();
                    probes.policy_through = None;
                    probes.policy_revision = revision;
                }
                Err(_) => tokio::time::sleep(RETRY_DELAY).await,
            }
        } else if outside.probes().not_in_sync.is_some() {
            let objection = check_in_sync(identity, nodes, shards).await.err();
            outside.probes().not_in_sync = objection.map(|e| format!("{e:#}"));
            tokio::time::sleep(RETRY_DELAY).await;
        }
    }
}

/// Carries out [`probes::Probes::turnover`], asking the nodes in turn.
pub(crate) async fn change_nodes(identity: &Identity, nodes: usize, outside: &Outside) {
    for n in (0..nodes).cycle() {
        tokio::time::sleep(RETRY_DELAY).await;
        let Some(turnover) = outside.probes().turnover.clone() else { continue };
        if let Ok(Ok(true)) = tokio::time::timeout(CALL_TIMEOUT, advance_turnover(n, identity, &turnover)).await {
            outside.probes().turnover = None;
        }
    }
}

/// Takes the next step of a turnover, as far as the nth node knows. Returns whether it is done.
async fn advance_turnover(n: usize, identity: &Identity, turnover: &Turnover) -> anyhow::Result<bool> {
    let mut client = AdminClient::new(grpc::channel(&node::address(n), identity)?);
    let listed = client.list_nodes(v1::ListNodesRequest {}).await?.into_inner().nodes;
    let latest = |name: &str| listed.iter().filter(|node| node.name == name).max_by_key(|node| node.node_id);
    let Some((joins, leaves)) = latest(&turnover.joins).zip(latest(&turnover.leaves)) else {
        return Ok(false);
    };
    let (action, node) = match (joins.state.as_str(), leaves.state.as_str()) {
        ("spare", _) => (change_node_request::Action::Add, joins),
        ("active", "active" | "spare") => (change_node_request::Action::Remove, leaves),
        states => return Ok(states == ("active", "removed")),
    };
    crate::note!("the operator asks to {action:?} {}", node.name);
    let request = v1::ChangeNodeRequest { action: action.into(), node: node.node_id.to_string(), ..Default::default() };
    client.change_node(request).await?;
    Ok(false)
}

/// Checks that each group has a leader which reports all its replicas as in sync.
async fn check_in_sync(identity: &Identity, nodes: usize, shards: u32) -> anyhow::Result<()> {
    let mut leaderless: Vec<u32> = (0..=shards).collect();
    for n in 0..nodes {
        let mut client = AdminClient::new(grpc::channel(&node::address(n), identity)?);
        let call = client.cluster_status(v1::ClusterStatusRequest {});
        let status = tokio::time::timeout(CALL_TIMEOUT, call).await??;
        for v1::GroupStatus { group, replicas, .. } in status.into_inner().groups {
            for replica in replicas {
                let is_in_sync = replica.state() == v1::replica_status::State::InSync;
                anyhow::ensure!(is_in_sync, "the leader of group {group} reports {replica:?}");
                leaderless.retain(|other| *other != group);
            }
        }
    }
    anyhow::ensure!(leaderless.is_empty(), "groups {leaderless:?} have no leader");
    Ok(())
}

/// Releases the mail that is held after relay deaths, asking the nodes in turn whenever the clients
/// are not `busy`. Relays are killed at random, so some messages are in delivery on two dying
/// relays by chance. Mail that is held for any other reason stays queued, and fails the run.
pub(crate) async fn release_held(identity: Identity, nodes: usize, busy: &AtomicBool) {
    for n in (0..nodes).cycle() {
        tokio::time::sleep(SEARCH).await;
        if !busy.load(Ordering::Relaxed) {
            // After a failure the next node is asked.
            let _ = tokio::time::timeout(SEARCH, release_at(n, &identity)).await;
        }
    }
}

async fn release_at(n: usize, identity: &Identity) -> anyhow::Result<()> {
    let mut client = AdminClient::new(grpc::channel(&node::address(n), identity)?);
    let mut request = v1::ListQueueRequest { hold: RELAY_DEATH_HOLD.to_owned(), ..Default::default() };
    loop {
        let page = client.list_queue(request.clone()).await?.into_inner();
        let ids: Vec<String> = page.messages.into_iter().map(|m| m.id).collect();
        if !ids.is_empty() {
            crate::note!("the operator releases {ids:?}");
            let release = v1::ChangeMessagesRequest { ids, action: Action::Release.into(), ..Default::default() };
            client.change_messages(release).await?;
        }
        if page.next_page_token.is_empty() {
            return Ok(());
        }
        request.page_token = page.next_page_token;
    }
}
