//! Runs the planner against the model under random faults. The operator may die between any two of
//! its actions.
use super::model::{BAD, Model, Phase};
use crate::{
    observed::{MemberFacts, MemberState},
    plan::{Plan, PlanStep, plan},
    quantity,
};
use proptest::prelude::*;
use sealane_crd::OnScaleDown;

#[derive(Debug, Clone)]
enum Event {
    /// The StatefulSet controller runs once.
    Controller,
    /// A pod advances by one phase.
    Progress(u32),
    /// The control plane moves replicas.
    Moves,
    /// The operator runs a pass, and dies after at most this many actions.
    Pass(u32),
    /// A process crashes and is restarted.
    Crash(u32),
    /// A pod is evicted.
    Evict(u32),
    Replicas(u32),
    /// The spec's replication factor rises by two, and with it the number of nodes if need be.
    MoreCopies,
    Image(u32),
    /// The spec changes to an image that never starts.
    BadImage(u32),
    Retain(bool),
    /// The spec's volume size changes.
    Size(u32),
    Pause(bool),
    /// A user scales the StatefulSet directly.
    ManualScale(u32),
}

fn event() -> impl Strategy<Value = Event> {
    prop_oneof![
        6 => Just(Event::Controller),
        12 => (0..8u32).prop_map(Event::Progress),
        8 => Just(Event::Moves),
        10 => Just(Event::Pass(9)),
        4 => (0..4u32).prop_map(Event::Pass),
        1 => (0..8u32).prop_map(Event::Crash),
        1 => (0..8u32).prop_map(Event::Evict),
        2 => (1..8u32).prop_map(Event::Replicas),
        1 => Just(Event::MoreCopies),
        1 => (1..4u32).prop_map(Event::Image),
        1 => (1..3u32).prop_map(Event::BadImage),
        1 => any::<bool>().prop_map(Event::Retain),
        1 => (11..14u32).prop_map(Event::Size),
        1 => any::<bool>().prop_map(Event::Pause),
        1 => (0..8u32).prop_map(Event::ManualScale),
    ]
}

impl Model {
    fn apply_event(&mut self, e: &Event) {
        self.tick();
        match e {
            Event::Controller => self.controller(),
            Event::Progress(n) => self.progress(*n),
            Event::Moves => self.moves(),
            Event::Pass(max_actions) => {
                self.pass(*max_actions);
            }
            Event::Crash(n) => self.crash(*n),
            Event::Evict(n) => self.delete_pod(*n),
            Event::Replicas(n) => self.wanted.replicas = (*n).max(self.wanted.replication_factor),
            Event::MoreCopies => {
                self.wanted.replication_factor = (self.wanted.replication_factor + 2).min(5);
                self.wanted.replicas = self.wanted.replicas.max(self.wanted.replication_factor);
            }
            Event::Image(n) => self.wanted.image = format!("v{n}"),
            Event::BadImage(n) => self.wanted.image = format!("{BAD}{n}"),
            Event::Retain(true) => self.wanted.on_scale_down = OnScaleDown::Retain,
            Event::Retain(false) => self.wanted.on_scale_down = OnScaleDown::Delete,
            Event::Size(n) => self.wanted.storage = format!("{n}Gi"),
            Event::Pause(p) => self.wanted.paused = *p,
            Event::ManualScale(n) => self.scale_set(*n),
        }
    }

    /// Runs one pass: write the status, apply, expand volumes, take the step. The operator dies
    /// after `max_actions` of these.
    fn pass(&mut self, max_actions: u32) -> Plan {
        let o = self.observe();
        let p = plan(&o);
        if self.wanted.paused {
            assert!(p.step.is_none() && p.grow.is_empty());
            return p;
        }
        if max_actions >= 1 {
            self.bootstrapped = p.bootstrapped;
            self.cluster_id.clone_from(&p.cluster_id);
        }
        if max_actions >= 2 {
            self.check_apply(&p);
            self.apply_set(p.control_replicas, &p.storage);
        }
        if max_actions >= 3 {
            for g in &p.grow {
                let n = self.names.volume_ordinal(&g.name).unwrap();
                self.grow_volume(n, &g.storage);
            }
        }
        if let (Some(step), true) = (&p.step, max_actions >= 4) {
            self.act(step);
        }
        p
    }

    /// Asserts that the StatefulSet shrinks only by its highest ordinal, and only if that is not a
    /// member.
    fn check_apply(&self, p: &Plan) {
        let before = self.set.as_ref().map(|s| s.replicas);
        if let Some(before) = before.filter(|b| *b > p.control_replicas) {
            assert_eq!(p.control_replicas + 1, before, "more than one pod goes");
            let name = self.names.control_pod(p.control_replicas);
            let alive = self.members.iter().any(|m| m.name == name && m.state != MemberState::Removed);
            assert!(!alive, "{name} goes and is a member");
        }
        if before.is_none() {
            let kept = self.pods.keys().max().map_or(0, |n| n + 1);
            assert!(p.control_replicas >= kept, "a pod would be stopped");
        }
    }

    fn act(&mut self, step: &PlanStep) {
        match step {
            PlanStep::CreateControlPlane { .. } | PlanStep::RaiseReplicas { .. } | PlanStep::LowerReplicas { .. } => {}
            PlanStep::RestartPod { name, uid, .. } => {
                let n = self.names.ordinal(name).unwrap();
                assert_eq!(self.pods[&n].uid, *uid);
                self.check_restart(n);
                self.delete_pod(n);
            }
            PlanStep::AddMember { name } => {
                let leaving = self.leaving();
                assert!(leaving.iter().all(|l| l == name), "{leaving:?} leave while {name} is added");
                self.add_member(name);
            }
            PlanStep::RemoveMember { name } => {
                let spare = self.state_of(name) == Some(MemberState::Spare);
                let n = self.names.ordinal(name).unwrap();
                let highest = self
                    .members
                    .iter()
                    .filter(|m| m.state != MemberState::Removed)
                    .filter_map(|m| self.names.ordinal(&m.name))
                    .max();
                assert_eq!(highest, Some(n), "not the highest one");
                assert!(n >= self.wanted.replicas);
                if !spare {
                    assert!(self.leaving().is_empty(), "{:?} leave while {name} is removed", self.leaving());
                    assert!(self.is_settled(), "copies are moving while {name} is removed");
                    assert!(self.copies == 1 || self.depends_on(n).is_empty());
                }
                self.remove_member(name);
            }
            PlanStep::DeleteVolume { name, uid } => {
                let n = self.names.volume_ordinal(name).unwrap();
                assert_eq!(self.volumes[&n].uid, *uid);
                assert!(n >= self.set.as_ref().unwrap().replicas || self.was_removed(n));
                let pod = self.names.control_pod(n);
                let mut of = self.members.iter().filter(|m| m.name == pod).peekable();
                assert!(of.peek().is_some() && of.all(|m| m.state == MemberState::Removed), "{pod} is a member");
                self.delete_volume(n);
            }
            PlanStep::RaiseCopies { copies } => {
                assert!(self.is_settled() && *copies > self.copies);
                self.raise_copies(*copies);
            }
            PlanStep::RecreateStatefulSet => {
                assert!(self.pods.values().all(|p| !p.terminating));
                self.set = None;
            }
        }
    }

    fn state_of(&self, name: &str) -> Option<MemberState> {
        let mut of = self.members.iter().rev().filter(|m| m.name == name);
        of.find(|m| m.state != MemberState::Removed).map(|m| m.state)
    }

    fn leaving(&self) -> Vec<String> {
        let all = self.members.iter().filter(|m| m.state == MemberState::Leaving);
        all.map(|m| m.name.clone()).collect()
    }

    /// Asserts that restarting pod `n` costs no group its quorum, unless the replication factor is
    /// 1, and that a working pod restarts only while all others work.
    fn check_restart(&self, n: u32) {
        let lost = self.depends_on(n);
        assert!(lost.is_empty() || self.copies == 1 || !self.bootstrapped, "groups {lost:?} lose their quorum");
        if self.is_ready(n) {
            assert!(self.leaving().is_empty());
            for (other, p) in &self.pods {
                assert!(
                    *other == n || (self.is_ready(*other) && !p.terminating) || self.was_removed(*other),
                    "{other} and {n} are in motion"
                );
            }
        }
    }

    /// Whether pod `n` runs on the volume of a removed member.
    fn was_removed(&self, n: u32) -> bool {
        let id = self.volumes.get(&n).and_then(|v| v.identity);
        let of = |m: &&MemberFacts| Some(m.id) == id;
        let member = self.members.iter().find(of);
        member.is_some_and(|m| m.state == MemberState::Removed)
    }

    /// Stops all faults, and runs every component until the cluster converges.
    fn converge(&mut self) -> Plan {
        if self.wanted.image.starts_with(BAD) {
            self.wanted.image = "v9".to_owned();
        }
        self.wanted.paused = false;
        let mut last = None;
        for _ in 0..600 {
            self.tick();
            self.controller();
            for n in 0..10 {
                self.progress(n);
            }
            self.moves();
            let p = self.pass(9);
            if p.step.is_none() && p.waiting.is_none() && p.grow.is_empty() && self.has_converged() {
                return p;
            }
            // Simulate an administrator who follows the status message about retained volumes.
            if self.wanted.on_scale_down == OnScaleDown::Retain && !p.problems.is_empty() {
                self.follow(&p);
            }
            last = Some(p);
        }
        panic!("never at rest: {:?}\n{self:#?}", last.unwrap());
    }

    /// Whether the control plane has converged: it is settled, and all pods are ready with the
    /// wanted image.
    fn has_converged(&self) -> bool {
        // A new image is applied in the pass that finds nothing else to do.
        let newest = self.pods.values().all(|p| p.image == self.wanted.image);
        newest && self.is_settled() && self.pods.keys().all(|n| self.is_ready(*n))
    }

    fn follow(&mut self, p: &Plan) {
        let stuck: Vec<u32> = self
            .volumes
            .keys()
            .copied()
            .filter(|n| {
                let volume = format!("PersistentVolumeClaim {} ", self.names.volume(*n));
                p.problems.iter().any(|t| t.message.contains(&volume))
            })
            .collect();
        for n in stuck {
            let pod = self.names.control_pod(n);
            assert_eq!(self.state_of(&pod), None, "told to delete the volume of a member");
            self.pods.remove(&n);
            self.delete_volume(n);
        }
    }

    fn check_converged(&self) {
        assert_eq!(self.copies, self.wanted.replication_factor);
        let wanted = self.wanted.replicas;
        let set = self.set.as_ref().unwrap();
        assert_eq!((set.replicas, set.image.as_str()), (wanted, self.wanted.image.as_str()));
        // Volumes never shrink.
        assert!(!quantity::is_less(&set.storage, &self.wanted.storage));
        assert_eq!(self.pods.keys().copied().collect::<Vec<_>>(), (0..wanted).collect::<Vec<_>>());
        for (n, p) in &self.pods {
            assert!(self.is_ready(*n) && p.phase == Phase::Current && p.image == self.wanted.image, "{n}");
            assert_eq!(self.state_of(&self.names.control_pod(*n)), Some(MemberState::Active));
        }
        let members = self.members.iter().filter(|m| m.state != MemberState::Removed);
        assert_eq!(u32::try_from(members.count()).unwrap(), wanted);
        if self.wanted.on_scale_down == OnScaleDown::Delete {
            // A volume that never had a node id may be left over, since it can be reused.
            let mut left = self.volumes.range(wanted..);
            assert!(left.all(|(_, v)| v.identity.is_none()), "a volume is left: {:?}", self.volumes);
        }
        assert!(self.is_settled());
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 400, max_shrink_iters: 20_000, ..ProptestConfig::default() })]

    #[test]
    fn the_operator_never_costs_a_quorum_and_the_cluster_converges(
        replicas in 1..8u32,
        replication_factor in prop_oneof![Just(1u32), Just(3), Just(3), Just(5)],
        events in proptest::collection::vec(event(), 0..160),
    ) {
        let mut m = Model::new(replicas, replication_factor);
        for e in &events {
            m.apply_event(e);
        }
        m.converge();
        m.check_converged();
    }

    /// Starting from a stable cluster, the operator's own steps never cost a group its quorum.
    #[test]
    fn an_upgrade_and_a_change_of_size_interrupt_nothing(
        from in 3..8u32,
        to in 3..8u32,
        dies in proptest::collection::vec(0..6u32, 0..60),
    ) {
        let mut m = Model::new(from, 3);
        m.converge();
        m.wanted.replicas = to;
        m.wanted.image = "v2".to_owned();
        let mut deaths = dies.iter();
        for round in 0.. {
            assert!(round < 600, "never at rest");
            m.tick();
            m.controller();
            (0..8).for_each(|n| m.progress(n));
            m.moves();
            for g in &m.groups {
                prop_assert!(m.has_quorum(g));
            }
            let p = m.pass(deaths.next().copied().unwrap_or(9));
            for g in &m.groups {
                prop_assert!(m.has_quorum(g));
            }
            if deaths.len() == 0 && p.step.is_none() && p.waiting.is_none() && m.has_converged() {
                break;
            }
        }
        m.check_converged();
    }
}

#[test]
fn one_copy_becomes_three_and_then_five_without_a_restart() {
    let mut m = Model::new(1, 1);
    m.converge();
    let first = m.pods[&0].uid.clone();
    for _ in 0..2 {
        m.apply_event(&Event::MoreCopies);
        m.converge();
        m.check_converged();
    }
    assert_eq!((m.copies, &m.pods[&0].uid), (5, &first));
}

#[test]
fn scaling_up_and_down_never_reuses_a_node_id() {
    let mut m = Model::new(3, 3);
    m.converge();
    m.check_converged();
    m.wanted.replicas = 5;
    m.converge();
    m.check_converged();
    m.wanted.replicas = 3;
    m.converge();
    m.check_converged();
    let removed: Vec<u64> = m.members.iter().filter(|x| x.state == MemberState::Removed).map(|x| x.id).collect();
    assert_eq!(removed, [4, 5]);
    m.wanted.replicas = 5;
    m.converge();
    let ids: Vec<u64> = m.members.iter().map(|x| x.id).collect();
    assert_eq!(ids, [1, 2, 3, 4, 5, 6, 7], "an id is used again");
}
