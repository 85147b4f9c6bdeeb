//! Computes a RelayCluster's status from the observation and the plan. Pure, except that it reads
//! the clock for the conditions.
use crate::{certificates::Certificates, control_client::ClusterReplies};
use k8s_openapi::{api::core::v1::Pod, apimachinery::pkg::apis::meta::v1::Time, jiff::Timestamp};
use kube::Resource;
use sealane_crd::{CertificateTimes, MemberStatus, QueueStatus, RelayCluster, RelayClusterStatus, reason};
use sealane_plan::{
    Observed, Plan, ValidCluster,
    build::relay_selector,
    certs::ServerCertFacts,
    conditions::{self, ClusterView, PolicyState},
    observed::{MemberFacts, MemberState, RelayFacts},
};
use std::collections::BTreeMap;

/// What a pass found and decided.
#[derive(Debug, Clone, Copy)]
pub(crate) struct StatusInput<'a> {
    pub(crate) valid: &'a ValidCluster,
    pub(crate) observed: &'a Observed,
    /// The Deployment as it is after it was applied.
    pub(crate) relays: Option<&'a RelayFacts>,
    /// The relay nodes' pods, if the cluster had no policy when the pass began.
    pub(crate) relay_pods: Option<&'a [Pod]>,
    pub(crate) plan: &'a Plan,
    pub(crate) certificates: &'a Certificates,
    pub(crate) replies: Option<&'a ClusterReplies>,
    pub(crate) policy: &'a PolicyState,
}

/// Computes the new status. Fields that could not be observed in this pass keep their old values.
pub(crate) fn of_cluster(cluster: &RelayCluster, s: &StatusInput<'_>) -> RelayClusterStatus {
    let old = cluster.status.clone().unwrap_or_default();
    let spec = s.valid.spec();
    let members = members(cluster, s.observed, s.replies);
    let leaders = match s.replies {
        None => old.leaders.clone(),
        Some(_) => members.iter().filter(|m| m.leads > 0).map(|m| (m.name.clone(), m.leads)).collect(),
    };
    let shard_leaders = match s.replies {
        None => old.shard_leaders.clone(),
        Some(replies) => shard_leaders(replies, &members),
    };
    let ready = s.observed.pods.iter().filter(|p| p.ready && !p.terminating).count();
    let relays_complete = s.relays.is_some_and(|r| r.image == spec.image && r.is_complete());
    let all_run = s.plan.control_current && relays_complete;
    let has_policy = matches!(s.policy, PolicyState::Live { revision: 1.., .. });
    let idle_relays = s.relays.zip(s.relay_pods).filter(|_| !has_policy);
    let mut wanted = conditions::cluster(&ClusterView {
        plan: s.plan,
        relays: s.relays,
        relays_wanted: spec.relay.replicas,
        relays_await_policy: idle_relays.is_some_and(|(relays, pods)| conditions::relays_have_started(relays, pods)),
        certs: &s.certificates.plan,
        public: &s.certificates.public,
        public_secret: &sealane_plan::service_certificate::default_secret(s.valid).unwrap_or_default(),
        hostname: &spec.relay.hostname,
        policy: s.policy,
        now: u64::try_from(Timestamp::now().as_second()).unwrap_or(0),
    });
    wanted.push(conditions::zone_redundant(s.replies.map(|r| &r.nodes)));
    RelayClusterStatus {
        observed_generation: cluster.meta().generation,
        replicas: s.relays.map_or(0, |r| r.total),
        ready_replicas: s.relays.map_or(0, |r| r.ready),
        selector: relay_selector(s.valid.names()),
        conditions: super::conditions(cluster, &old.conditions, &wanted),
        founded: s.plan.bootstrapped,
        cluster_id: s.plan.cluster_id.clone(),
        members_ready: format!("{ready}/{}", spec.control_plane.replicas),
        leaders,
        shard_leaders,
        members,
        queue: s.replies.map_or(old.queue, |a| Some(queue(a))),
        // `backups::report` fills this in.
        backup: None,
        restore: old.restore,
        console_identity: old.console_identity,
        policy_revision: s.replies.map(|a| a.policy_revision).or(old.policy_revision),
        step: step(s.plan),
        version: if all_run { Some(spec.image.clone()) } else { old.version.clone() },
        certificates: Some(times(s.certificates)),
    }
}

fn step(plan: &Plan) -> Option<String> {
    let step = plan.step.as_ref().map(ToString::to_string);
    let waiting = plan.waiting.as_ref().filter(|w| w.reason != reason::PAUSED);
    step.or_else(|| waiting.map(|w| w.message.clone()))
}

/// Returns the status of the members that are not removed, with their states as the control plane
/// words them.
pub(crate) fn members(
    cluster: &RelayCluster,
    observed: &Observed,
    replies: Option<&ClusterReplies>,
) -> Vec<MemberStatus> {
    let names = &observed.names;
    let old = || cluster.status.iter().flat_map(|s| &s.members);
    let ready = |name: &str| {
        let ordinal = names.ordinal(name);
        observed.pods.iter().any(|p| Some(p.ordinal) == ordinal && p.ready && !p.terminating)
    };
    let (Some(replies), Some(cluster)) = (replies, &observed.cluster) else {
        let stale = old().cloned();
        return stale.map(|m| MemberStatus { ready: ready(&m.name), ..m }).collect();
    };
    let info = |m: &MemberFacts| replies.nodes.nodes.iter().find(|n| n.node_id == m.id && n.name == m.name);
    // A node that does not answer may be down for want of the very key that it last reported.
    let fingerprint = |id: u64| {
        if replies.answered.contains(&id) {
            replies.volume_keys.get(&id).cloned()
        } else {
            old().find(|m| m.id == id)?.volume_key_fingerprint.clone()
        }
    };
    let mut all: Vec<MemberStatus> = cluster
        .members
        .iter()
        .filter(|m| m.state != MemberState::Removed)
        .map(|m| MemberStatus {
            name: m.name.clone(),
            id: m.id,
            state: info(m).map(|n| n.state.clone()).unwrap_or_default(),
            // A ready pod with the name of a lost member is its replacement, so the lost member is
            // not ready.
            ready: m.state.is_raft_peer() && ready(&m.name),
            shards: m.shards,
            leads: m.leads,
            zone: info(m).map(|n| n.zone.clone()).filter(|z| !z.is_empty()),
            volume_key_fingerprint: fingerprint(m.id),
        })
        .collect();
    all.sort_by(|a, b| a.name.cmp(&b.name).then(a.id.cmp(&b.id)));
    all
}

/// Maps each shard that has a leader to that leader's name.
fn shard_leaders(replies: &ClusterReplies, members: &[MemberStatus]) -> BTreeMap<String, String> {
    let name = |id: u64| {
        let found = members.iter().find(|m| m.id == id);
        found.map_or_else(|| format!("node {id}"), |m| m.name.clone())
    };
    let led = |group: u32, leader: u64| group != 0 && leader != 0;
    replies
        .groups
        .iter()
        .filter(|(group, g)| led(**group, g.status.leader))
        .map(|(group, g)| (group.to_string(), name(g.status.leader)))
        .collect()
}

/// Sums the queue statistics over all shards.
fn queue(replies: &ClusterReplies) -> QueueStatus {
    let shards: BTreeMap<u32, (u64, u64)> = replies
        .groups
        .iter()
        .filter(|(group, _)| **group != 0)
        .map(|(group, g)| (*group, (g.status.waiting, g.status.oldest_age_ms)))
        .collect();
    let oldest = shards.values().map(|(_, age)| *age).max().unwrap_or(0) / 1000;
    QueueStatus {
        waiting: shards.values().map(|(waiting, _)| *waiting).sum(),
        // Round down to whole minutes, or the status would have to be rewritten in every pass.
        oldest_age_seconds: oldest / 60 * 60,
    }
}

fn times(c: &Certificates) -> CertificateTimes {
    let at = |seconds: u64| {
        let seconds = i64::try_from(seconds).ok()?;
        Timestamp::from_second(seconds).ok().map(Time)
    };
    let public = match &c.public {
        ServerCertFacts::Present { cert, .. } => Some(cert.not_after),
        ServerCertFacts::Acme | ServerCertFacts::Missing | ServerCertFacts::Unusable(_) => None,
    };
    CertificateTimes {
        ca_not_after: c.plan.ca_not_after.and_then(at),
        workload_not_after: c.plan.workload_not_after.and_then(at),
        public_not_after: public.and_then(at),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::control_client::GroupReply;
    use sealane_wire::v1;

    #[test]
    fn each_shard_names_the_member_that_leads_it() {
        let led_by = |group: u32, leader| {
            let status = v1::GroupStatus { group, leader, ..Default::default() };
            let answer = GroupReply { status, by_leader: true };
            (group, answer)
        };
        let replies = ClusterReplies {
            groups: [led_by(0, 7), led_by(1, 7), led_by(2, 0), led_by(3, 9)].into(),
            ..ClusterReplies::default()
        };
        let member = MemberStatus {
            name: "mail-control-0".to_owned(),
            id: 7,
            state: "active".to_owned(),
            ready: true,
            shards: 3,
            leads: 1,
            zone: None,
            volume_key_fingerprint: None,
        };
        let leaders = shard_leaders(&replies, &[member]);
        let leaders: Vec<_> = leaders.iter().map(|(s, n)| (&**s, &**n)).collect();
        assert_eq!(leaders, [("1", "mail-control-0"), ("3", "node 9")]);
    }

    #[test]
    fn the_queue_counts_each_shard_once_and_its_age_to_the_minute() {
        let group = |group: u32, waiting, oldest_age_ms| {
            let status = v1::GroupStatus { group, waiting, oldest_age_ms, ..Default::default() };
            (group, GroupReply { status, by_leader: true })
        };
        let replies = ClusterReplies {
            groups: [group(0, 99, 0), group(1, 3, 125_000), group(2, 4, 59_000)].into(),
            ..ClusterReplies::default()
        };
        let q = queue(&replies);
        assert_eq!((q.waiting, q.oldest_age_seconds), (7, 120));
    }
}
