//! The live part of the Cluster page.
use crate::ui::{Age, Count, Gaps, Time, Tone};
use askama::Template;
use sealane_admin_client::{
    replicas::{OutOfSync, node_name, state_name},
    status::placed,
};
use sealane_cluster_admin::states::NodeState;
use sealane_wire::{
    Redundancy,
    v1::{self, node_info::Kind, zone_spread::State as Spread},
};

/// What the nodes have said about themselves and each other.
#[derive(Default)]
pub(super) struct Replies {
    pub(super) status: v1::ClusterStatusReply,
    pub(super) list: v1::ListNodesReply,
    /// The members that do not answer the other nodes.
    pub(super) unreachable: Vec<v1::UnreachableNode>,
    /// The addresses that did not answer the console.
    pub(super) unreached: Vec<v1::UnreachedNode>,
    /// The addresses of the nodes whose volume is full.
    pub(super) full: Vec<String>,
}

#[derive(Template)]
#[template(path = "cluster/status.html")]
pub(super) struct ClusterStatus {
    findings: Vec<Finding>,
    gaps: Gaps,
    stats: Vec<Stat>,
    /// Whether the cluster survives the loss of a zone, if it has zones.
    zones: String,
    has_zones: bool,
    shows_queue: bool,
    nodes: Vec<Node>,
    relays: Vec<Relay>,
    groups: Vec<Group>,
}

struct Finding {
    tone: Tone,
    title: String,
    advice: String,
}

struct Stat {
    tone: Tone,
    label: &'static str,
    value: String,
    hint: &'static str,
}

struct Node {
    name: String,
    tone: Tone,
    state: String,
    address: String,
    zone: String,
    replicas: String,
    leads: String,
    /// When it joined, or else when it became unreachable.
    since: Time,
}

struct Relay {
    name: String,
    tone: Tone,
    policy: String,
    since: Time,
}

struct Group {
    name: String,
    tone: Tone,
    state: &'static str,
    leader: String,
    replicas: Vec<Replica>,
    queued: String,
    oldest: String,
}

struct Replica {
    name: String,
    tone: Tone,
}

impl ClusterStatus {
    pub(super) fn new(replies: &Replies, shows_queue: bool) -> Self {
        let spread = replies.list.zone_spread.as_ref();
        let spread = spread.filter(|spread| spread.state() == Spread::Spread);
        let groups = replies.status.groups.iter();
        let mut nodes: Vec<Node> = replies.members().map(|node| replies.node(node)).collect();
        nodes.sort_by(|a, b| a.name.cmp(&b.name));
        let mut relays: Vec<Relay> = replies.relays().map(|node| replies.relay(node)).collect();
        relays.sort_by(|a, b| a.name.cmp(&b.name));
        Self {
            findings: replies.findings(),
            gaps: replies.gaps(),
            stats: replies.stats(shows_queue),
            zones: spread.map(|s| s.description.clone()).unwrap_or_default(),
            has_zones: replies.members().any(|node| !node.zone.is_empty()),
            shows_queue,
            nodes,
            relays,
            groups: groups.map(|group| replies.group(group)).collect(),
        }
    }
}

impl Replies {
    /// Returns the control-plane nodes that have not been removed.
    fn members(&self) -> impl Iterator<Item = &v1::NodeInfo> {
        let members = self.list.nodes.iter().filter(|n| n.kind() != Kind::Relay);
        members.filter(|node| NodeState::of(node) != NodeState::Removed)
    }

    fn relays(&self) -> impl Iterator<Item = &v1::NodeInfo> {
        self.list.nodes.iter().filter(|n| n.kind() == Kind::Relay)
    }

    fn member(&self, id: u64) -> Option<&v1::NodeInfo> {
        self.list.nodes.iter().find(|node| node.node_id == id)
    }

    fn name(&self, id: u64) -> String {
        node_name(&self.list.nodes, id)
    }

    fn outage(&self, id: u64) -> Option<&v1::UnreachableNode> {
        self.unreachable.iter().find(|node| node.node_id == id)
    }

    fn is_down(&self, id: u64) -> bool {
        let is_gone = |node: &v1::NodeInfo| NodeState::of(node).is_gone();
        self.outage(id).is_some() || self.member(id).is_some_and(is_gone)
    }

    fn findings(&self) -> Vec<Finding> {
        let mut findings = Vec::new();
        let mut add = |tone, title: String, advice: &str| {
            let advice = advice.to_owned();
            findings.push(Finding { tone, title, advice });
        };
        let stuck: Vec<_> = self.status.groups.iter().filter(|group| !can_commit(group)).map(group_name).collect();
        if !stuck.is_empty() {
            let advice = "These groups accept and deliver nothing until a majority of their \
                replicas are in sync. Start the nodes that are down.";
            add(Tone::Bad, format!("No quorum: {}", stuck.join(", ")), advice);
        }
        for node in &self.unreachable {
            let title = format!("{} is unreachable", self.name(node.node_id));
            let advice = "Start it, or repair its network. \"sealane doctor\" says what to do if \
                its machine is lost.";
            add(Tone::Warning, title, advice);
        }
        for (id, replicas) in OutOfSync::by_node(&self.status.groups) {
            if !self.is_down(id) {
                let advice = format!("What to do: {}.", replicas.advice());
                add(Tone::Warning, replicas.describe(&self.name(id)), &advice);
            }
        }
        for address in &self.full {
            let advice = "It accepts no new mail. Enlarge the volume.";
            add(Tone::Bad, format!("The volume of {address} is full"), advice);
        }
        if !self.status.shortage.is_empty() {
            let title = "There are too few nodes".to_owned();
            add(Tone::Warning, title, &self.status.shortage);
        }
        if let Some(spread) = &self.list.zone_spread
            && !matches!(spread.state(), Spread::NoZones | Spread::Spread)
        {
            let title = format!("Zones: {}", spread.description);
            add(Tone::Warning, title, &spread.advice);
        }
        findings
    }

    /// Lists the addresses that did not answer, except those for which there is a finding.
    fn gaps(&self) -> Gaps {
        let mut unreached = self.unreached.clone();
        for member in self.members().filter(|node| self.is_down(node.node_id)) {
            unreached.retain(|node| node.address != member.address);
        }
        Gaps::new(Some(&v1::Gaps { unreached, missing_shards: Vec::new() }))
    }

    fn stats(&self, shows_queue: bool) -> Vec<Stat> {
        let groups = &self.status.groups;
        let good_or = |is_good: bool, tone| if is_good { Tone::Good } else { tone };
        let members = self.members().count();
        let relays = self.relays().count();
        let up = self.members().filter(|n| !self.is_down(n.node_id)).count();
        let with_quorum = groups.iter().filter(|group| can_commit(group)).count();
        let mut stats = vec![
            Stat {
                tone: good_or(up == members, Tone::Warning),
                label: "Control plane",
                value: format!("{up} of {members}"),
                hint: "nodes are reachable",
            },
            Stat {
                tone: good_or(with_quorum == groups.len(), Tone::Bad),
                label: "Quorum",
                value: format!("{with_quorum} of {}", groups.len()),
                hint: "groups have a majority",
            },
            self.redundancy(),
            Stat {
                tone: good_or(relays > 0, Tone::Bad),
                label: "Relay nodes",
                value: relays.to_string(),
                hint: "connected",
            },
        ];
        stats.extend(shows_queue.then(|| Stat {
            tone: Tone::Neutral,
            label: "Queued",
            value: Count(groups.iter().map(|group| group.waiting).sum()).to_string(),
            hint: "messages in all shards",
        }));
        stats
    }

    fn redundancy(&self) -> Stat {
        let redundancy = Redundancy::of(&self.status.groups);
        let tone = match redundancy {
            Redundancy::NoMajority => Tone::Bad,
            Redundancy::Tolerates(0) if self.status.replicas > 1 => Tone::Warning,
            Redundancy::Tolerates(0) | Redundancy::Unknown => Tone::Neutral,
            Redundancy::Tolerates(_) => Tone::Good,
        };
        let (value, hint) = match redundancy.tolerated_failures() {
            None => ("–".to_owned(), "not reported by every leader"),
            Some(1) => ("1".to_owned(), "node may fail now"),
            Some(nodes) => (nodes.to_string(), "nodes may fail now"),
        };
        Stat { tone, label: "Redundancy", value, hint }
    }

    fn node(&self, node: &v1::NodeInfo) -> Node {
        let (tone, state, since_ms) = match (self.outage(node.node_id), node.state.as_str()) {
            (Some(outage), _) => (Tone::Bad, "unreachable", outage.since_ms),
            (None, state @ "active") => (Tone::Good, state, node.connected_since_ms),
            (None, state @ "lost") => (Tone::Bad, state, 0),
            (None, state) => (Tone::Neutral, state, node.connected_since_ms),
        };
        // Without a quorum, nobody replaces the last known leader.
        let leads = if self.is_down(node.node_id) {
            "–".to_owned()
        } else {
            with_plan(node.shard_leads, node.wanted_shard_leads)
        };
        Node {
            name: node.name.clone(),
            tone,
            state: state.to_owned(),
            address: node.address.clone(),
            zone: node.zone.clone(),
            replicas: with_plan(node.replicas, node.wanted_replicas),
            leads,
            since: Time::from_ms(since_ms),
        }
    }

    fn relay(&self, node: &v1::NodeInfo) -> Relay {
        let current = self.status.policy_revision;
        let (tone, policy) = match node.policy_revision {
            0 => (Tone::Neutral, "not reported".to_owned()),
            old if old < current => (Tone::Warning, format!("revision {old} of {current}")),
            revision => (Tone::Good, format!("revision {revision}")),
        };
        Relay { name: node.name.clone(), tone, policy, since: Time::from_ms(node.connected_since_ms) }
    }

    fn group(&self, group: &v1::GroupStatus) -> Group {
        let is_missing = |id: &u64| self.is_down(*id) || group.out_of_sync(*id).is_some();
        let (tone, state) = if !can_commit(group) {
            (Tone::Bad, "no quorum")
        } else if group.voters.iter().any(is_missing) {
            (Tone::Warning, "degraded")
        } else if placed(group) {
            (Tone::Good, "healthy")
        } else {
            (Tone::Info, "moving")
        };
        let replica = |id: &u64| {
            let (tone, note) = if self.is_down(*id) {
                (Tone::Bad, " (down)".to_owned())
            } else if !group.voters.contains(id) {
                (Tone::Info, " (learner)".to_owned())
            } else if let Some(replica) = group.out_of_sync(*id) {
                (Tone::Warning, format!(" ({})", state_name(replica.state())))
            } else {
                (Tone::Neutral, String::new())
            };
            let name = format!("{}{note}", self.name(*id));
            Replica { name, tone }
        };
        let ids = group.voters.iter().chain(&group.learners);
        let mut replicas: Vec<Replica> = ids.map(replica).collect();
        replicas.sort_by(|a, b| a.name.cmp(&b.name));
        let or_dash = |text: Option<String>| text.unwrap_or_else(|| "–".to_owned());
        Group {
            name: group_name(group),
            tone,
            state,
            leader: or_dash(group.quorum.then(|| self.name(group.leader))),
            replicas,
            queued: or_dash((group.group > 0).then(|| Count(group.waiting).to_string())),
            oldest: or_dash((group.waiting > 0).then(|| Age(group.oldest_age_ms).to_string())),
        }
    }
}

fn can_commit(group: &v1::GroupStatus) -> bool {
    group.quorum && group.redundancy() != Redundancy::NoMajority
}

fn group_name(group: &v1::GroupStatus) -> String {
    match group.group {
        0 => "Metadata".to_owned(),
        shard => format!("Shard {shard}"),
    }
}

fn with_plan(actual: u32, planned: u32) -> String {
    if actual == planned { actual.to_string() } else { format!("{actual} (planned {planned})") }
}

#[cfg(test)]
mod tests;
