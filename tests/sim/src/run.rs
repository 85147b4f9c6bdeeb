//! Runs one simulation: bootstraps and ages the cluster, injects faults under load, heals them,
//! waits for all mail to finish, kills each node in turn, blocks some links, and checks the disks.
mod links;
mod policy;
mod redundancy;
mod turnover;

use crate::{
    audit::Audit,
    disk::{Death, Disk},
    ledger::Ledger,
    node::{self, Host},
    note,
    pki::Pki,
    plan::Plan,
    relay::{self, Outside, Relay},
    report::Report,
    storm::Storm,
    trace,
    witness::Witness,
    world,
};
use anyhow::Context;
use sealane_runtime::identity::Role;
use std::{
    cell::Cell,
    collections::BTreeMap,
    rc::Rc,
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::{Duration, UNIX_EPOCH},
};

/// Simulated time per step.
const TICK: Duration = Duration::from_millis(2);
/// The timeout for the bootstrap of the cluster.
const BOOTSTRAP_TIMEOUT: Duration = Duration::from_secs(60);
/// The timeout for the cluster to recover after the faults have ended.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(240);
/// The delay before a node that exited is restarted.
const RESTART: Duration = Duration::from_millis(700);
/// The interval between audits of all disks.
const AUDIT_INTERVAL: Duration = Duration::from_millis(250);

static STEPS: AtomicU64 = AtomicU64::new(0);

/// Steps so far.
pub(crate) fn steps() -> u64 {
    STEPS.load(Ordering::Relaxed)
}

/// What the phases share.
pub(crate) struct Simulation<'a> {
    pub(crate) sim: turmoil::Sim<'a>,
    pub(crate) plan: Rc<Plan>,
    pub(crate) hosts: Vec<Host>,
    /// The node that a turnover starts.
    newcomer: Option<Host>,
    /// The node that is leaving in its favour.
    leaver: Option<usize>,
    pub(crate) outside: Outside,
    pub(crate) witness: Witness,
    pub(crate) relays: Vec<Rc<Cell<u64>>>,
    audit: Audit,
    next_audit: Duration,
    /// Nodes that ended by themselves, and when they start again.
    restarts: BTreeMap<usize, Duration>,
    pub(crate) report: Report,
    /// Whether a lost volume was replaced, and the cluster has not fully recovered yet.
    pub(crate) replaced: bool,
    /// Elections that were won before the storm, or during the kills that check redundancy.
    planned_elections: u64,
    /// The unsynced bytes lost in power failures, excluding the one of the final durability scan.
    discarded: Option<u64>,
}

impl std::fmt::Debug for Simulation<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Simulation")
    }
}

/// Runs a plan to its end.
pub(crate) fn run(plan: Plan) -> anyhow::Result<Report> {
    world::enter()?;
    let dir = tempfile::tempdir()?;
    let pki = Pki::new(dir.path())?;
    let plan = Rc::new(plan);
    note!("{plan:?}");
    let mut s = Simulation::new(plan.clone(), &pki)?;
    s.bootstrap().context("bootstrap")?;
    s.age()?;
    s.outside.busy.store(true, Ordering::Relaxed);
    let accepted_before = s.outside.ledger().counts().accepted;
    let began = s.sim.elapsed();
    let mut storm = Storm::new(plan.clone());
    storm.begin(&s);
    while s.sim.elapsed() - began < plan.storm && s.sound() {
        let now = s.sim.elapsed() - began;
        storm.act(&mut s, now);
        s.step()?;
    }
    storm.end(&mut s);
    let accepted = s.outside.ledger().counts().accepted - accepted_before;
    s.report.count("acknowledged in the storm", accepted);
    s.finish_turnover()?;
    s.settle()?;
    s.converge()?;
    if s.sound() {
        s.kill_each_node()?;
    }
    if s.sound() {
        s.block_links()?;
    }
    if s.sound() {
        s.cut_off_each_node()?;
    }
    if s.sound() {
        s.scan()?;
    }
    if s.sound() {
        s.idle_outage()?;
    }
    Ok(s.finish())
}

impl Simulation<'_> {
    fn new(plan: Rc<Plan>, pki: &Pki<'_>) -> anyhow::Result<Self> {
        let (least, most) = plan.latency_ms;
        let mut sim = turmoil::Builder::new()
            .rng_seed(plan.seed)
            .epoch(UNIX_EPOCH + world::EPOCH)
            .simulation_duration(Duration::from_secs(100_000))
            .tick_duration(TICK)
            .min_message_latency(Duration::from_millis(least))
            .max_message_latency(Duration::from_millis(most))
            .tcp_capacity(4096)
            .enable_random_order()
            .build();
        let witness = Witness::default();
        let mut hosts = Vec::new();
        for n in 0..=plan.nodes {
            let seed = plan.seed ^ ((n as u64 + 1) << 32);
            let disk = Disk::new(&node::name(n), seed, plan.sync_us, witness.clone());
            disk.set(|f| f.lies = plan.lies);
            let (identity, files) = pki.issue(Role::Control, &node::name(n))?;
            hosts.push(Host::new(&plan, n, disk, identity, &files)?);
        }
        let outside = Outside {
            ledger: Arc::new(Mutex::new(Ledger::default())),
            sink: Arc::default(),
            probes: Arc::default(),
            witness: witness.clone(),
            busy: Arc::new(AtomicBool::new(false)),
        };
        let (zombie, _) = pki.issue(Role::Relay, "zombie")?;
        let mut relays = Vec::new();
        for n in 0..plan.relays {
            let (identity, _) = pki.issue(Role::Relay, &relay::name(n))?;
            let lives = Rc::new(Cell::new(0));
            relays.push(lives.clone());
            let relay =
                Relay { n, plan: plan.clone(), identity, zombie: zombie.clone(), outside: outside.clone(), lives };
            sim.host(relay::name(n), move || {
                let relay = relay.clone();
                async move {
                    relay.run().await;
                    Ok(())
                }
            });
        }
        let (admin, _) = pki.issue(Role::Admin, "admin")?;
        let nodes = plan.nodes;
        let shards = plan.shards;
        let shared = outside.clone();
        sim.host("admin", move || {
            let admin = admin.clone();
            let outside = shared.clone();
            async move {
                crate::admin::run(admin.clone(), nodes).await;
                tokio::join!(
                    crate::admin::release_held(admin.clone(), nodes, &outside.busy),
                    crate::admin::probe(&admin, nodes, shards, &outside),
                    crate::admin::change_nodes(&admin, nodes, &outside),
                );
                Ok(())
            }
        });
        let mut simulation = Self {
            sim,
            plan,
            hosts: Vec::new(),
            newcomer: hosts.pop(),
            leaver: None,
            outside,
            witness,
            relays,
            audit: Audit::default(),
            next_audit: Duration::ZERO,
            restarts: BTreeMap::new(),
            report: Report::default(),
            replaced: false,
            planned_elections: 0,
            discarded: None,
        };
        hosts.into_iter().for_each(|host| simulation.start_host(host));
        Ok(simulation)
    }

    fn start_host(&mut self, host: Host) {
        self.witness.watch(host.disk.clone());
        self.hosts.push(host.clone());
        self.sim.host(host.name.clone(), move || {
            let host = host.clone();
            async move {
                host.run().await;
                Ok(())
            }
        });
    }

    /// Advances the simulation by one tick, and handles the nodes that died or are due to restart.
    pub(crate) fn step(&mut self) -> anyhow::Result<()> {
        trace::at(u64::try_from(self.sim.elapsed().as_millis()).unwrap_or(u64::MAX));
        STEPS.fetch_add(1, Ordering::Relaxed);
        self.sim.step().map_err(|e| anyhow::anyhow!("a host failed: {e}"))?;
        for n in 0..self.hosts.len() {
            let Some(host) = self.hosts.get(n).cloned() else {
                continue;
            };
            let cut = host.disk.take_cut();
            let dying = host.take_dying();
            let ended = host.take_ended();
            if let Some(what) = cut {
                self.report.count(what, 1);
            } else if dying {
                // The product calls abort(3).
                self.report.count("storage aborts", 1);
            }
            let dying = dying || cut.is_some();
            if (dying || ended.is_some()) && host.disk.lock().lost_vote.is_some() {
                self.report.count("damaged votes noticed at a start", 1);
            }
            if dying {
                self.down(n, Death::Kill);
            }
            if dying || ended.is_some() {
                let again = self.sim.elapsed() + RESTART;
                self.restarts.insert(n, again);
            }
            // A node may refuse to start on a full or damaged volume. Any other exit is a
            // violation.
            let excused = host.disk.lock().faults.full || host.disk.counts().flips > 0;
            if let Some(why) = ended.filter(|_| !dying && !excused) {
                self.broken(format!("{} ended by itself: {why}", host.name));
            }
        }
        let now = self.sim.elapsed();
        let due: Vec<usize> = self.restarts.iter().filter(|(_, at)| **at <= now).map(|(n, _)| *n).collect();
        due.into_iter().for_each(|n| self.up(n));
        if self.sim.elapsed() >= self.next_audit {
            self.next_audit = self.sim.elapsed() + AUDIT_INTERVAL;
            for host in &self.hosts {
                let found = self.audit.look(&host.name, &host.disk);
                for what in found {
                    self.outside.ledger().violate(what);
                }
            }
            if self.replaced && self.witness.settled(self.plan.shards + 1) {
                note!("the new volume has everything: majorities are checked again");
                self.replaced = false;
                self.witness.steady(true);
            }
        }
        Ok(())
    }

    pub(crate) fn broken(&self, what: String) {
        self.outside.ledger().violate(what);
    }

    /// Returns whether no violation has been found so far.
    fn sound(&self) -> bool {
        self.outside.ledger().violations().is_empty() && self.witness.violations().is_empty()
    }

    /// Crashes a node's process.
    pub(crate) fn down(&mut self, n: usize, how: Death) {
        let Some(host) = self.hosts.get(n) else {
            return;
        };
        // Crash the disk first, so that no further write of the dying process reaches it.
        host.disk.crash(how);
        self.sim.crash(node::name(n));
        self.audit.died(&host.name);
        self.restarts.remove(&n);
    }

    /// Restarts a node.
    pub(crate) fn up(&mut self, n: usize) {
        self.restarts.remove(&n);
        self.sim.bounce(node::name(n));
    }

    fn until(&mut self, limit: Duration, mut done: impl FnMut(&mut Self) -> bool) -> anyhow::Result<bool> {
        let end = self.sim.elapsed() + limit;
        while self.sim.elapsed() < end && self.sound() {
            self.step()?;
            if done(self) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Runs without faults until every group has all its replicas, and every volume is converted.
    fn bootstrap(&mut self) -> anyhow::Result<()> {
        let replicas = usize::try_from(self.plan.replicas).unwrap_or(usize::MAX);
        let groups = self.plan.shards + 1;
        let whole = self.until(BOOTSTRAP_TIMEOUT, |s| {
            (0..groups).all(|g| s.audit.settled(g, replicas)) && s.hosts.iter().all(|host| host.disk.is_converted())
        })?;
        if !whole {
            self.broken("the cluster is not whole and converted after a minute without faults".into());
        }
        note!("the cluster is whole");
        self.witness.steady(true);
        self.planned_elections = self.witness.counts().1;
        Ok(())
    }

    /// Runs without faults until every replica is in sync, and all accepted mail is delivered or
    /// bounced, except that for the black hole.
    fn settle(&mut self) -> anyhow::Result<()> {
        note!("faults are over");
        self.outside.busy.store(false, Ordering::Relaxed);
        let healed = self.sim.elapsed();
        self.regain_redundancy()?;
        // Majorities were not checked since the damage of a volume that has now healed.
        self.replaced |= self.plan.heals;
        let settled = self.until(RECOVERY_TIMEOUT, |s| {
            let open: Vec<_> = s.outside.ledger().open();
            open.iter().all(|(_, m)| m.ends_with("@hole.example"))
        })?;
        let took = self.sim.elapsed() - healed;
        self.report.count(
            "milliseconds from the end of faults to nothing open",
            u64::try_from(took.as_millis()).unwrap_or(u64::MAX),
        );
        if !settled && self.sound() {
            let open: Vec<String> = self
                .outside
                .ledger()
                .open()
                .into_iter()
                .map(|(_, m)| m)
                .filter(|m| !m.ends_with("@hole.example"))
                .collect();
            self.broken(format!(
                "INV-38: {} recipients of accepted mail are open {} s after the storm: {:?}",
                open.len(),
                RECOVERY_TIMEOUT.as_secs(),
                open.iter().take(5).collect::<Vec<_>>()
            ));
        }
        Ok(())
    }

    /// Waits until every node has a replica of every group again. A replica that is never rebuilt
    /// would be missing at the next failure.
    fn converge(&mut self) -> anyhow::Result<()> {
        if self.hosts.len() as u64 != u64::from(self.plan.replicas) {
            return Ok(());
        }
        let groups = self.plan.shards + 1;
        let whole = self.until(RECOVERY_TIMEOUT, |s| s.witness.settled(groups))?;
        if !whole && self.sound() {
            self.broken("INV-38: a node still lacks a group, or counts on a lost volume".into());
        }
        Ok(())
    }

    /// Cuts the power of all nodes, and checks that the mail queued for the black hole survives and
    /// can then be delivered.
    fn scan(&mut self) -> anyhow::Result<()> {
        note!("durability scan");
        self.discarded = Some(self.lost_bytes());
        for n in 0..self.hosts.len() {
            self.down(n, Death::Power);
        }
        for n in 0..self.hosts.len() {
            self.up(n);
        }
        let mut waiting = self.outside.ledger().open();
        // The latest probes may be only in the logs so far. They must still arrive below.
        waiting.retain(|(_, mailbox)| mailbox.ends_with("@hole.example"));
        self.report.count("recipients that waited at the scan", waiting.len() as u64);
        // Scan each volume only once, however many messages are queued.
        let (flipped, sound): (Vec<_>, Vec<_>) = self.hosts.iter().partition(|h| h.disk.counts().flips > 0);
        let volumes: Vec<_> = sound.iter().map(|h| Audit::whole(&h.disk)).collect();
        let damaged = !flipped.is_empty();
        let majority = usize::try_from(self.plan.replicas).unwrap_or(1) / 2 + 1;
        for (id, mailbox) in &waiting {
            let holders = volumes.iter().filter(|v| v.contains(id.as_slice())).count();
            if holders < majority - usize::from(damaged) {
                self.broken(format!("INV-5 (accepted): {mailbox} was accepted and waits, but {holders} disks have it"));
            }
        }
        self.outside.sink.lock().unwrap_or_else(std::sync::PoisonError::into_inner).open = true;
        let all = self.until(RECOVERY_TIMEOUT, |s| s.outside.ledger().open().is_empty())?;
        if !all && self.sound() {
            let open = self.outside.ledger().open();
            self.broken(format!(
                "INV-38: {} recipients are open after the durability scan: {:?}",
                open.len(),
                open.iter().take(3).map(|(_, m)| m).collect::<Vec<_>>()
            ));
        }
        Ok(())
    }

    fn lost_bytes(&self) -> u64 {
        let disks = self.hosts.iter().map(|h| h.disk.counts());
        disks.map(|d| d.lost_bytes).sum()
    }

    fn finish(mut self) -> Report {
        self.outside.ledger().count_duplicates();
        let mut report = std::mem::take(&mut self.report);
        report.seed = self.plan.seed;
        // Create these counters, so that they are printed even if they are zero.
        report.count("power losses", 0);
        report.count("installs cut by a power loss", 0);
        let ms = |d: Duration| u64::try_from(d.as_millis()).unwrap_or(u64::MAX);
        report.count("simulated milliseconds", ms(self.sim.elapsed()));
        report.mail(&self.outside.ledger().counts());
        let (commits, elections) = self.witness.counts();
        report.count("elections", elections - self.planned_elections);
        // Exclude the power failure of the final scan, which is not a fault.
        let discarded = self.discarded.unwrap_or_else(|| self.lost_bytes());
        report.count("bytes of unsynced data discarded", discarded);
        report.count("majorities verified on disk", commits);
        report.count("snapshots installed", self.witness.installs());
        report.count("volumes looked through", self.audit.looks());
        report.count("states compared between nodes", self.witness.compared());
        for host in &self.hosts {
            report.disk(&host.disk.counts());
        }
        let again = report.number("syncs after a failed one");
        report.violations = self.outside.ledger().violations().to_vec();
        report.violations.extend(self.witness.violations());
        if again > 0 {
            let what = format!("P4: {again} syncs after one that failed");
            report.violations.push(what);
        }
        let (events, hash) = trace::sum();
        report.count("events", events);
        report.hash = hash;
        report
    }
}
