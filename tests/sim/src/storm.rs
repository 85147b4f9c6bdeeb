//! Injects the faults of a plan, and heals them.
use crate::{
    clocks,
    disk::Death,
    node, note,
    plan::{Fault, FaultKind, Plan, WILD_MS, YEARS_MS},
    relay,
    run::Simulation,
};
use sealane_store::inspect;
use sealane_types::GroupId;
use std::{collections::BTreeSet, rc::Rc, time::Duration};

/// The longest time that a new volume takes to get its first snapshot, without other faults.
const JOINS: Duration = Duration::from_secs(5);

/// The time within which a starting node has checked its volume.
const REFUSES: Duration = Duration::from_secs(1);

/// The number of files that a node renames while it sets its volume aside.
const RENAMES: u32 = 6;

/// The number of messages that a shard gets during an outage, so that the dead node needs a snapshot.
const OUTAGE_MESSAGES: u32 = 30;

/// An active fault that has to be healed.
#[derive(Debug, Clone, PartialEq, Eq)]
enum ActiveFault {
    NodeDown(usize),
    RelayDown(usize),
    Cut(String, String),
    Held(String, String),
    Disk(usize),
    Clock(String),
    Damaged(usize),
    SecondDamage(usize),
}

/// The fault injector, with the faults that are currently active.
#[derive(Debug)]
pub(crate) struct Storm {
    plan: Rc<Plan>,
    next: usize,
    active_faults: Vec<(Duration, ActiveFault)>,
    down: BTreeSet<usize>,
    flipped: bool,
}

impl Storm {
    /// Creates the injector, with no fault active.
    pub(crate) fn new(plan: Rc<Plan>) -> Self {
        Self { plan, next: 0, active_faults: Vec::new(), down: BTreeSet::new(), flipped: false }
    }

    /// Arms the power failure during snapshot installation, which cannot be scheduled for a fixed
    /// time.
    pub(crate) fn begin(&self, s: &Simulation<'_>) {
        for host in &s.hosts {
            host.disk.lock().cuts_install = self.plan.cuts_installs;
        }
    }

    /// Injects and heals the faults that are due. `now` is relative to the start of the storm.
    pub(crate) fn act(&mut self, s: &mut Simulation<'_>, now: Duration) {
        let (over, rest) = std::mem::take(&mut self.active_faults).into_iter().partition(|(until, _)| *until <= now);
        self.active_faults = rest;
        for (_, active_fault) in over {
            self.heal(s, active_fault);
        }
        while let Some(fault) = self.plan.faults.get(self.next).copied()
            && fault.at <= now
        {
            self.next += 1;
            self.inject(s, fault);
        }
    }

    /// Heals all faults.
    pub(crate) fn end(&mut self, s: &mut Simulation<'_>) {
        for (_, active_fault) in std::mem::take(&mut self.active_faults) {
            self.heal(s, active_fault);
        }
        for n in 0..self.plan.nodes {
            clocks::skew(&node::name(n), 0);
        }
    }

    fn active_fault(&mut self, fault: Fault, active_fault: ActiveFault) {
        self.active_faults.push((fault.at + fault.length, active_fault));
    }

    fn any_host(&self, n: usize) -> String {
        let all = self.plan.nodes + self.plan.relays;
        match n % all {
            n if n < self.plan.nodes => node::name(n),
            n => relay::name(n - self.plan.nodes),
        }
    }

    fn take_down(&mut self, s: &mut Simulation<'_>, fault: Fault, n: usize, how: Death) {
        if self.down.insert(n) {
            let what = match how {
                Death::Kill => "kills",
                Death::Power => "power losses",
            };
            s.report.count(what, 1);
            s.down(n, how);
            self.active_fault(fault, ActiveFault::NodeDown(n));
        }
    }

    fn inject(&mut self, s: &mut Simulation<'_>, fault: Fault) {
        let n = fault.whom % s.hosts.len();
        note!("fault {fault:?}");
        match fault.kind {
            FaultKind::PowerLoss => self.take_down(s, fault, n, Death::Power),
            FaultKind::Kill => self.take_down(s, fault, n, Death::Kill),
            FaultKind::Outage => {
                let shard = 1 + fault.variant % self.plan.shards;
                if let Some(leader) = s.witness.leader(GroupId(shard)) {
                    self.take_down(s, fault, leader, Death::Kill);
                    s.outside.probes().messages.insert(shard, OUTAGE_MESSAGES);
                    s.report.count("long outages of a leader", 1);
                }
            }
            FaultKind::Blackout => {
                for n in 0..s.hosts.len() {
                    self.take_down(s, fault, n, Death::Power);
                }
            }
            FaultKind::KillRelay => {
                let n = fault.whom % self.plan.relays;
                let down = ActiveFault::RelayDown(n);
                if self.active_faults.iter().any(|(_, w)| *w == down) {
                    return;
                }
                s.report.count("relay kills", 1);
                let life = s.relays.get(n).map_or(0, |l| l.get());
                s.sim.crash(relay::name(n));
                s.outside.ledger().died((n, life));
                self.active_fault(fault, down);
            }
            FaultKind::Split => {
                for a in 0..self.plan.nodes {
                    for b in a + 1..self.plan.nodes {
                        let a = node::name(a);
                        let b = node::name(b);
                        s.sim.partition(a.as_str(), b.as_str());
                        s.report.count("links cut", 1);
                        self.active_fault(fault, ActiveFault::Cut(a, b));
                    }
                }
            }
            FaultKind::Partition | FaultKind::Hold => {
                let (a, b) = self.pair(fault);
                let oneway = fault.variant.is_multiple_of(3);
                if fault.kind == FaultKind::Hold {
                    s.sim.hold(a.as_str(), b.as_str());
                    s.report.count("links held", 1);
                    return self.active_fault(fault, ActiveFault::Held(a, b));
                }
                if fault.variant % 4 == 1 {
                    // Isolate one node from all others.
                    for other in (0..self.plan.nodes).map(node::name).filter(|o| *o != a) {
                        s.sim.partition(a.as_str(), other.as_str());
                        s.report.count("links cut", 1);
                        self.active_fault(fault, ActiveFault::Cut(a.clone(), other));
                    }
                } else if oneway {
                    s.sim.partition_oneway(a.as_str(), b.as_str());
                    s.report.count("links cut", 1);
                    self.active_fault(fault, ActiveFault::Cut(a, b));
                } else {
                    s.sim.partition(a.as_str(), b.as_str());
                    s.report.count("links cut", 1);
                    self.active_fault(fault, ActiveFault::Cut(a, b));
                }
            }
            FaultKind::DiskError | FaultKind::DiskFull | FaultKind::SlowDisk | FaultKind::Stall => {
                let Some(host) = s.hosts.get(n) else { return };
                let hard = fault.variant.is_multiple_of(2);
                host.disk.set(|f| match fault.kind {
                    FaultKind::DiskError if hard => f.fail_sync = true,
                    FaultKind::DiskError => f.fail_write = true,
                    FaultKind::DiskFull if hard => f.full = true,
                    FaultKind::DiskFull => f.scarce = true,
                    FaultKind::SlowDisk => {
                        f.slow = Duration::from_millis(u64::from(fault.variant % 2000));
                    }
                    _ => f.stall = 1 + fault.variant % 20,
                });
                s.report.count("disks made bad", 1);
                self.active_fault(fault, ActiveFault::Disk(n));
            }
            FaultKind::Flip => {
                // Corrupt at most one volume per run, and only while all nodes are up. Only a
                // minority may be damaged, and the replacement needs time to catch up.
                if self.flipped || !self.down.is_empty() {
                    return;
                }
                let Some(host) = s.hosts.get(n).cloned() else {
                    return;
                };
                if fault.other.is_multiple_of(3) {
                    // Replace the volume, and corrupt the snapshot that the new one receives, so
                    // that it has to be replaced again.
                    self.damaged(s, fault, n, JOINS);
                    self.heal(s, ActiveFault::Damaged(n));
                    host.disk.lock().spoils_snapshot = true;
                    return;
                }
                let families = [inspect::METAS, inspect::LOGS, inspect::ROWS, inspect::BODIES];
                let family = families[fault.variant as usize % families.len()];
                if family == inspect::METAS {
                    // Kill the node first: it reads its vote only at start, and could overwrite it
                    // while running.
                    s.down(n, Death::Kill);
                    let group = GroupId(fault.variant % (self.plan.shards + 1));
                    if host.disk.flip_vote(group) {
                        note!("{}: a bit of its vote in group {group} flips", host.name);
                        self.damaged(s, fault, n, REFUSES);
                    }
                    return s.up(n);
                }
                if let Some(key) = host.disk.flip(family) {
                    note!("{}: a bit of {family} {key:02x?} flips", host.name);
                    self.damaged(s, fault, n, Duration::ZERO);
                }
            }
            FaultKind::Damage => {
                let group = GroupId(fault.variant / 3 % (self.plan.shards + 1));
                let leader = s.witness.leader(group).filter(|_| fault.other.is_multiple_of(2));
                let n = leader.unwrap_or(n);
                self.damage_vote(s, n, group);
                match (fault.variant % 3, s.hosts.get(n)) {
                    (0, Some(host)) => host.disk.lock().renames_left = 1 + fault.variant / 3 % RENAMES,
                    (1, _) => {
                        let second = (n + 1) % self.plan.nodes;
                        self.damage_vote(s, second, GroupId::META);
                        self.active_fault(fault, ActiveFault::SecondDamage(second));
                    }
                    _ => {}
                }
            }
            FaultKind::Turnover => s.begin_turnover(n),
            FaultKind::Clock => {
                let host = self.any_host(fault.whom);
                let max = self.plan.skew_ms;
                let mut ms = i64::from(fault.variant) % (2 * max + 1) - max;
                let others = self.active_faults.iter().any(|(_, w)| matches!(w, ActiveFault::Clock(_)));
                if max == WILD_MS && !others && fault.variant.is_multiple_of(3) {
                    ms = if ms < 0 { -YEARS_MS } else { YEARS_MS };
                    s.report.count("clocks set wrong by years", 1);
                }
                clocks::skew(&host, ms);
                s.report.count("clocks set wrong", 1);
                self.active_fault(fault, ActiveFault::Clock(host));
            }
        }
    }

    /// Restarts a node with a damaged vote in `group`, or in group 0 if it has none there.
    fn damage_vote(&self, s: &mut Simulation<'_>, n: usize, group: GroupId) {
        s.down(n, Death::Kill);
        if s.hosts.get(n).is_some_and(|host| host.disk.flip_vote(group) || host.disk.flip_vote(GroupId::META)) {
            s.witness.steady(false);
        }
        if !self.down.contains(&n) {
            s.up(n);
        }
    }

    /// Schedules the replacement of a node's damaged volume, after at least `min`.
    fn damaged(&mut self, s: &mut Simulation<'_>, fault: Fault, n: usize, min: Duration) {
        self.flipped = true;
        s.witness.steady(false);
        let length = fault.length.max(min);
        self.active_fault(Fault { length, ..fault }, ActiveFault::Damaged(n));
    }

    /// Picks two different hosts, of which the first is a control-plane node.
    fn pair(&self, fault: Fault) -> (String, String) {
        let a = fault.whom % self.plan.nodes;
        let all = self.plan.nodes + self.plan.relays;
        let b = (a + 1 + fault.other % (all - 1)) % all;
        (node::name(a), self.any_host(b))
    }

    fn heal(&mut self, s: &mut Simulation<'_>, active_fault: ActiveFault) {
        note!("mended {active_fault:?}");
        match active_fault {
            ActiveFault::NodeDown(n) => {
                self.down.remove(&n);
                s.up(n);
            }
            ActiveFault::RelayDown(n) => s.sim.bounce(relay::name(n)),
            ActiveFault::Cut(a, b) => s.sim.repair(a.as_str(), b.as_str()),
            ActiveFault::Held(a, b) => s.sim.release(a.as_str(), b.as_str()),
            ActiveFault::Disk(n) => {
                if let Some(host) = s.hosts.get(n) {
                    let lies = self.plan.lies;
                    host.disk.set(|f| {
                        *f = crate::disk::Faults { lies, ..Default::default() };
                    });
                }
            }
            ActiveFault::Damaged(n) => {
                s.down(n, Death::Kill);
                if let Some(host) = s.hosts.get(n) {
                    host.disk.wipe();
                    s.report.count("volumes replaced", 1);
                    s.witness.steady(false);
                    s.replaced = true;
                }
                if self.down.contains(&n) {
                    return;
                }
                s.up(n);
            }
            // Unless the cluster could do without both volumes, nothing else would bring it back.
            ActiveFault::SecondDamage(n) => {
                if let Some(host) = s.hosts.get(n).cloned().filter(|host| host.disk.lock().lost_vote.is_some()) {
                    s.report.count("second volumes that stayed down", 1);
                    s.down(n, Death::Kill);
                    host.disk.mend_vote();
                    if !self.down.contains(&n) {
                        s.up(n);
                    }
                }
            }
            ActiveFault::Clock(host) => clocks::skew(&host, 0),
        }
    }
}
