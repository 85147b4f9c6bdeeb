//! `sealane node`, and the change of the cluster's replication factor.
use crate::{
    Connection, Output,
    commands::{receive_and_send::policy::with_revisions, start::setup},
    connect::call_error,
    output::{date, now_ms, print, table},
    states::NodeState,
};
use clap::{Args, Subcommand};
use sealane_admin_client::{nodes::describe, replicas::obstacles, status::gather};
use sealane_cluster_admin::{PeerReports, Reachability};
use sealane_wire::v1::{self, admin_client::AdminClient, change_node_request::Action};
use serde_json::{Value, json};
use std::{convert::Infallible, io::IsTerminal, time::Duration};

/// The polling interval while waiting for a membership change.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// The interval at which a membership change that is still running is checked for obstacles.
const OBSTACLE_INTERVAL: Duration = Duration::from_secs(5);

#[derive(Subcommand, Debug)]
pub(crate) enum NodeCommand {
    /// Write an invitation file with which another machine joins the cluster.
    ///
    /// It contains that machine's identities, the cluster's addresses and the SMTP certificate.
    /// Run this as root on the machine that has the cluster's CA.
    ///
    ///   sealane node invite 2 --address 10.0.0.2
    #[command(verbatim_doc_comment)]
    Invite(setup::invite::InviteArgs),
    /// List all nodes with their states, and how many shards each holds and leads (actual/planned).
    List,
    /// Put a spare node into service. Replicas and leadership move to it one at a time.
    Add {
        /// The node's name from `node list`.
        node: String,
        #[command(flatten)]
        wait: Wait,
    },
    /// Move a node's replicas to the other nodes, then remove it permanently. It keeps working
    /// until then.
    Remove {
        /// The node's name from `node list`, or its id if the name was used twice.
        node: String,
        #[command(flatten)]
        wait: Wait,
    },
    /// Replace a node whose volume is lost. The old node id never becomes valid again.
    ///
    /// It is refused if the node is running, and a group would have no majority in sync without it,
    /// or it is the replacement of a node with the same name.
    Replace {
        /// The lost node's name from `node list`, or its id if the name was used twice.
        node: String,
        /// The spare that takes over its replicas. Default: the oldest spare in the zone with the
        /// fewest active nodes, or the next node that joins.
        #[arg(long)]
        with: Option<String>,
        /// Replace the node even if that stops mail until other nodes are back.
        #[arg(long)]
        force: bool,
        #[command(flatten)]
        wait: Wait,
    },
}

#[derive(Args, Debug, Clone, Copy)]
pub(crate) struct Wait {
    /// Return as soon as the change is committed, without waiting for the replicas to move.
    #[arg(long)]
    no_wait: bool,
}

pub(crate) async fn run(command: NodeCommand, connection: &Connection, output: Output) -> anyhow::Result<()> {
    let request = |action: Action, node| v1::ChangeNodeRequest { action: action.into(), node, ..Default::default() };
    let (request, wait) = match command {
        NodeCommand::Invite(args) => {
            return Box::pin(setup::invite::run(args, connection, output)).await;
        }
        NodeCommand::List => return list(connection, output).await,
        NodeCommand::Add { node, wait } => (request(Action::Add, node), wait),
        NodeCommand::Remove { node, wait } => (request(Action::Remove, node), wait),
        NodeCommand::Replace { node, with, force, wait } => {
            let with = with.unwrap_or_default();
            let request = request(Action::Replace, node);
            (v1::ChangeNodeRequest { with, force, ..request }, wait)
        }
    };
    change(connection, output, request, wait).await
}

fn kind(n: &v1::NodeInfo) -> &'static str {
    match n.kind() {
        v1::node_info::Kind::Relay => "relay",
        _ => "control-plane",
    }
}

fn zone(n: &v1::NodeInfo) -> Option<&str> {
    Some(n.zone.as_str()).filter(|zone| !zone.is_empty())
}

pub(crate) async fn fetch_nodes(connection: &Connection) -> anyhow::Result<v1::ListNodesReply> {
    let entries = connection.entries()?;
    entries.first_node_list().await.map_err(call_error)
}

/// Asks all nodes about their peers. There are no reports if no node answers.
async fn peer_reports(connection: &Connection) -> PeerReports {
    let cluster = connection.cluster().await.unwrap_or_default();
    cluster.peer_reports().await
}

fn as_json(reply: &v1::ListNodesReply, reports: &PeerReports) -> Value {
    let reachable = |n| reports.of(n).map(|r| r == Reachability::Reachable);
    let unreachable_since = |n| match reports.of(n) {
        Some(Reachability::Unreachable { since_ms }) => since_ms.map(date),
        _ => None,
    };
    json!({ "settled": reply.settled, "nodes": reply.nodes.iter().map(|n| json!({
        "kind": kind(n), "name": n.name, "id": n.node_id, "address": n.address, "state": n.state, "leads": n.leads,
        "replicas": n.replicas, "wantedReplicas": n.wanted_replicas, "zone": zone(n),
        "shardLeads": n.shard_leads, "wantedShardLeads": n.wanted_shard_leads,
        "since": date(n.connected_since_ms), "policyRevision": n.policy_revision,
        "clusterVersion": (n.cluster_version > 0).then_some(n.cluster_version),
        "reachable": reachable(n), "unreachableSince": unreachable_since(n),
    })).collect::<Vec<_>>() })
}

pub(crate) async fn list(connection: &Connection, output: Output) -> anyhow::Result<()> {
    let nodes = fetch_nodes(connection).await?;
    let (reply, reports) =
        tokio::join!(Box::pin(with_revisions(connection, nodes)), Box::pin(peer_reports(connection)));
    print(output, &as_json(&reply, &reports), || {
        let mut notes = String::new();
        let has_zones = reply.nodes.iter().any(|n| zone(n).is_some());
        let mut header = vec!["KIND", "NAME", "ID", "ADDRESS", "STATE", "SHARDS", "LEADS", "POLICY", "SINCE"];
        header.extend(has_zones.then_some("ZONE"));
        let mut t = table(&header);
        for n in &reply.nodes {
            let holds = !matches!(n.kind(), v1::node_info::Kind::Relay);
            let of = |is: u32, wanted: u32| {
                if holds { format!("{is}/{wanted}") } else { "-".to_owned() }
            };
            let (state, since) = match reports.of(n) {
                Some(Reachability::Unreachable { since_ms }) => {
                    notes = format!("{notes}\n{}", describe(n, since_ms, now_ms()));
                    let since = since_ms.map_or_else(|| "-".to_owned(), date);
                    (format!("{}, unreachable", n.state), since)
                }
                _ => (n.state.clone(), date(n.connected_since_ms)),
            };
            let mut row = vec![
                kind(n).to_owned(),
                n.name.clone(),
                if n.node_id == 0 { "-".into() } else { n.node_id.to_string() },
                n.address.clone(),
                state,
                of(n.replicas, n.wanted_replicas),
                of(n.shard_leads, n.wanted_shard_leads),
                if n.policy_revision == 0 { "-".into() } else { n.policy_revision.to_string() },
                since,
            ];
            row.extend(has_zones.then(|| zone(n).unwrap_or("-").to_owned()));
            t.add_row(row);
        }
        let moving = if reply.settled {
            ""
        } else {
            "\nreplicas are moving, or a group has no leader: `sealane cluster status` shows which"
        };
        format!("{t}{notes}{moving}")
    });
    Ok(())
}

/// Raises the replication factor (`sealane cluster copies`).
pub(crate) async fn set_replication_factor(
    connection: &Connection,
    output: Output,
    replicas: u32,
) -> anyhow::Result<()> {
    let request = v1::WantCopiesRequest { copies: replicas };
    let now = connection.first(|c| async move { AdminClient::new(c).want_copies(request).await }).await?;
    let value = json!({ "replicas": now.replicas, "wantedReplicas": now.wanted });
    print(output, &value, || {
        if now.replicas == now.wanted {
            format!("{} copies; `sealane node list` shows whether all are made", now.replicas)
        } else {
            format!("{} copies as soon as there are {} nodes: sealane node invite", now.wanted, now.wanted)
        }
    });
    Ok(())
}

/// Requests a membership change and, unless `--no-wait` is given, waits until all replicas have
/// moved.
async fn change(
    connection: &Connection,
    output: Output,
    request: v1::ChangeNodeRequest,
    wait: Wait,
) -> anyhow::Result<()> {
    let holder = connection
        .first(|c| {
            let request = request.clone();
            async move { AdminClient::new(c).change_node(request).await }
        })
        .await?
        .node_id;
    let reply = if wait.no_wait {
        fetch_nodes(connection).await?
    } else {
        tokio::select! {
            reply = Box::pin(settled(connection, holder)) => reply?,
            never = Box::pin(report_obstacles(connection, holder)) => match never {},
        }
    };
    let about = reply.nodes.iter().find(|n| n.node_id == holder);
    let value = json!({ "node": holder, "settled": reply.settled,
        "name": about.map(|n| &n.name), "state": about.map(|n| &n.state) });
    print(output, &value, || {
        let name = about.map_or("", |n| n.name.as_str());
        let state = about.map_or("unknown", |n| n.state.as_str());
        let more = match about.map(NodeState::of) {
            Some(NodeState::Lost) => ": the next node that joins will take over its replicas",
            _ if reply.settled => "",
            _ => ": replicas are moving, `sealane node list` shows how many are left",
        };
        format!("node {holder} ({name}) is {state}{more}")
    });
    Ok(())
}

/// Polls until the replicas have moved or the node `holder` is marked lost, showing progress on a
/// terminal. Failed polls are ignored, because the cluster continues the change on its own.
async fn settled(connection: &Connection, holder: u64) -> anyhow::Result<v1::ListNodesReply> {
    let terminal = std::io::stderr().is_terminal();
    let mut last_progress = String::new();
    loop {
        if let Ok(reply) = fetch_nodes(connection).await {
            let lost = reply.nodes.iter().any(|n| n.node_id == holder && NodeState::of(n) == NodeState::Lost);
            if reply.settled || lost {
                return Ok(reply);
            }
            let now = progress(&reply);
            if terminal && now != last_progress {
                eprintln!("{now}");
                last_progress = now;
            }
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Prints why the change of the node `holder` waits, whenever there is a new reason.
async fn report_obstacles(connection: &Connection, holder: u64) -> Infallible {
    let mut reported = Vec::new();
    loop {
        tokio::time::sleep(OBSTACLE_INTERVAL).await;
        if let Ok(cluster) = connection.cluster().await
            && let Ok(view) = gather(&cluster).await
            && let Ok(list) = fetch_nodes(connection).await
        {
            let found = obstacles(&view.groups, &list.nodes, holder);
            for line in found.iter().filter(|line| !reported.contains(*line)) {
                eprintln!("waiting: {line}");
            }
            reported = found;
        }
    }
}

fn progress(reply: &v1::ListNodesReply) -> String {
    let members = reply.nodes.iter().filter(|n| n.node_id != 0 && (n.replicas > 0 || n.wanted_replicas > 0));
    let each: Vec<String> = members.map(|n| format!("{} {}/{}", n.name, n.replicas, n.wanted_replicas)).collect();
    format!("moving replicas: {}", each.join(", "))
}
