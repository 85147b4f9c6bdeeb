//! Everything at random, by seed: kills, pauses, power losses, ill disks, damaged volumes, cut
//! networks, rude and silent peers, changes of membership.

mod claims;
mod members;
mod network;
mod peer;
mod processes;
mod volumes;

use std::collections::BTreeMap;
use std::fmt;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use nix::sys::signal::Signal;
use rand::rngs::StdRng;
use rand::seq::{IndexedRandom, SliceRandom};
use rand::{Rng, SeedableRng};
use serde_json::Value;

use super::quantities::{Quantities, is_storm, waiting};
use super::traffic::Traffic;
use crate::cluster::{Cluster, in_place, number};
use crate::ledger::Ledger;
use crate::load::{self, Kind, Load, Mail};
use crate::sink::Hole;
use crate::{awake, policy, process, wait};

const RECOVERY: Duration = Duration::from_secs(120);
/// Something that waits is delivered at least once in this time at the end: pauses of a destination
/// that never answered are up to six minutes long.
const DRAIN: Duration = Duration::from_secs(900);
/// Whoever is left takes mail again before this: some elections on a machine that has other work,
/// and less than most faults take.
const STANDSTILL: Duration = Duration::from_secs(12);
/// Every fault had its turn in this time.
const WHOLE: Duration = Duration::from_secs(600);
/// The domain that the backlog is for.
const BACKLOG: &str = "backlog.example";
/// Connections that bring it.
const BRINGERS: usize = 50;
/// Most resident octets of a process, whatever waits.
const MEMORY: u64 = 1 << 30;
const DELAYS: &str = "[1s, 1s, 2s, 5s]";

/// What to do.
#[derive(Debug, Clone)]
pub struct Plan {
    pub seed: u64,
    pub time: Duration,
    /// Messages that wait from the beginning to the end, for a next hop that never answers.
    pub backlog: usize,
    /// Copies of everything, 3 or 5, on as many nodes, beside a spare.
    pub replicas: usize,
    /// Only these faults; all of them if empty.
    pub only: Vec<String>,
}

/// One fault. In brackets its number in the fault matrix of the design.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Fault {
    /// [F1, F2] SIGKILL of a minority of control-plane nodes, the leader of a shard among them in
    /// half of the cases.
    KillNode,
    /// [F3] SIGKILL of all of them.
    KillAll,
    /// [F4, F5] SIGKILL of a relay node.
    KillRelay,
    /// [F6] SIGSTOP and, seconds later, SIGCONT, of any process.
    Pause,
    /// [F7] SIGTERM and start, of any process.
    Restart,
    /// [F11] of one or more nodes at once.
    PowerLoss,
    /// [F12] The same, and a part of what was not synced had reached the disk, in order or not.
    TornPowerLoss,
    /// [F13] of one or of all: less than the reserve.
    DiskFull,
    /// [F13] of one or of all: not an octet. A node that ends is started again while it is so.
    DiskExhausted,
    /// [F14] of one or of all.
    DiskSlow,
    /// [F15, F20, F22] A sync or a write fails once. The node ends, its volume is emptied, it joins
    /// as a new one.
    SyncFails,
    /// [F16] in the WAL of a stopped node.
    BitFlip,
    /// [F18, F20, F22] An old copy of its volume is put back; it refuses, and joins as a new one.
    OldImage,
    /// [F17, P6, F20, F22]
    Wiped,
    /// [F20, F21] While a snapshot comes to an emptied node its sender ends, and the node loses
    /// power, again and again.
    JoinInterrupted,
    /// [F8] A minority of nodes is cut off from the others.
    CutOff,
    /// [F8] No node hears another.
    CutApart,
    /// [F9] Nobody hears what it says, or it hears nobody.
    CutOneWay,
    /// [F9] Two nodes do not hear each other, and both hear the third.
    CutBridge,
    /// [F9] Cut off and not, second by second.
    Flapping,
    /// [F10] Everything that reaches it or that it sends is late.
    Late,
    /// [F10] Little of it passes at a time.
    Narrow,
    /// [F8, F9, F32] The kernel drops all packets of a process, one way or both: no reset, no end
    /// of stream.
    PacketsDropped,
    /// [F10] The kernel drops some.
    PacketsLost,
    /// [F10] Every packet to a process is answered with a reset.
    ConnectionsReset,
    /// [F22] A spare takes the places of a node, dead or alive, and another node ends meanwhile.
    /// Where a minority is more than one, so many are dead together, and who was replaced takes the
    /// places of the next.
    Replace,
    /// [F22] The spare gets replicas, then another node is removed; nodes end meanwhile.
    GrowAndShrink,
    /// [F26] The peer refuses for the time being, or hangs up, also behind the dot.
    RudePeer,
    /// [F28] One destination takes connections and says nothing.
    BlackHole,
    /// [F19] The clock of one process is wrong for some seconds, by seconds or by years.
    ClockJump,
}

impl Fault {
    const ALL: [Self; 30] = [
        Self::KillNode,
        Self::KillAll,
        Self::KillRelay,
        Self::Pause,
        Self::Restart,
        Self::PowerLoss,
        Self::TornPowerLoss,
        Self::DiskFull,
        Self::DiskExhausted,
        Self::DiskSlow,
        Self::SyncFails,
        Self::BitFlip,
        Self::OldImage,
        Self::Wiped,
        Self::JoinInterrupted,
        Self::CutOff,
        Self::CutApart,
        Self::CutOneWay,
        Self::CutBridge,
        Self::Flapping,
        Self::Late,
        Self::Narrow,
        Self::PacketsDropped,
        Self::PacketsLost,
        Self::ConnectionsReset,
        Self::Replace,
        Self::GrowAndShrink,
        Self::RudePeer,
        Self::BlackHole,
        Self::ClockJump,
    ];

    /// Whether what is in the air may be given out again: results may be lost on their way, or come
    /// too late. The peer's own part (mail that it kept and did not answer for) is counted by
    /// itself.
    fn may_repeat(self) -> bool {
        !matches!(self, Self::RudePeer | Self::BlackHole | Self::DiskFull)
    }

    /// A quorum hears each other and somebody can be asked all the time: mail is accepted
    /// meanwhile.
    fn leaves_a_quorum(self) -> bool {
        matches!(
            self,
            Self::KillNode
                | Self::KillRelay
                | Self::Pause
                | Self::Restart
                | Self::SyncFails
                | Self::BitFlip
                | Self::OldImage
                | Self::Wiped
                | Self::CutOff
                | Self::CutOneWay
                | Self::CutBridge
                | Self::Flapping
                | Self::Late
                | Self::Narrow
                | Self::PacketsDropped
                | Self::PacketsLost
                | Self::ConnectionsReset
                | Self::GrowAndShrink
                | Self::RudePeer
                | Self::BlackHole
                | Self::ClockJump
        )
    }
}

/// By chance there was nothing that the fault could strike: it does not count, and the run goes on.
#[derive(Debug)]
struct NoEffect(&'static str);

impl fmt::Display for NoEffect {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "no effect: {}", self.0)
    }
}

impl std::error::Error for NoEffect {}

struct Run {
    /// When the first mail was offered.
    began: Instant,
    cluster: Cluster,
    ledger: Arc<Ledger>,
    rng: StdRng,
    quantities: Quantities,
    hole: Hole,
    /// Closed from the beginning to the end.
    backlog: Hole,
    leaders: BTreeMap<u64, u64>,
    /// Under which epoch recipients of the backlog were seen.
    epochs: BTreeMap<String, u64>,
}

/// Runs faults for the time of the plan, then heals, drains and counts.
///
/// # Errors
/// When a fault takes no effect, a process does not come back, or something is claimed that is not
/// true. Lost mail is in the verdict.
pub async fn run(plan: &Plan) -> Result<Quantities> {
    println!("SEED={} {plan:?}", plan.seed);
    let faults = super::chosen(Fault::ALL, |fault| format!("{fault:?}"), &plan.only)?;
    // Every process has a library in it then that is not the product's.
    let clocks = faults.contains(&Fault::ClockJump);
    let mut cluster = Cluster::builder()
        .alone()
        .control_planes(plan.replicas + 1)
        .founders(plan.replicas)
        .delays(DELAYS)
        .settings(|settings| {
            settings.clocks = clocks;
            settings.replicas = plan.replicas;
        })
        .disks()
        .links()
        .namespaces()
        .start()
        .await?;
    Mail::stand(cluster.sink.script());
    let anywhere = SocketAddr::new(cluster.sink.address().ip(), 0);
    let hole = Hole::start(anywhere, cluster.sink.address()).await?;
    let backlog = Hole::start(anywhere, cluster.sink.address()).await?;
    let mut policy = policy::demo(cluster.sink.address(), DELAYS);
    policy.push_str(&policy::elsewhere(peer::HOLE, hole.address(), DELAYS));
    policy.push_str(&policy::elsewhere(BACKLOG, backlog.address(), DELAYS));
    cluster.apply_policy(&policy).await?;
    cluster.start(&format!("control-plane-{}", plan.replicas + 1))?;
    let traffic = Traffic::for_long(&cluster).await?;
    let mut run = Run {
        began: traffic.began,
        cluster,
        ledger: Arc::clone(&traffic.ledger),
        rng: StdRng::seed_from_u64(plan.seed),
        quantities: Quantities::default(),
        hole,
        backlog,
        leaders: BTreeMap::new(),
        epochs: BTreeMap::new(),
    };
    let outcome = run.with_backlog(&faults, plan).await;
    if let Err(error) = &outcome {
        println!("the run ends here: {error:#}");
        run.heal();
    }
    run.cluster.sink.script().clear();
    run.hole.open();
    run.backlog.open();
    let quantities = traffic
        .end(run.cluster, run.quantities, DRAIN, outcome.is_err())
        .await?;
    outcome?;
    ensure!(
        quantities.terms > 0 || plan.time < WHOLE || !plan.only.is_empty(),
        "no group ever changed its leader: {quantities}"
    );
    ensure!(
        !is_storm(quantities.terms, quantities.seconds) || plan.time < WHOLE,
        "an election storm: {quantities}"
    );
    ensure!(
        quantities.epochs > 0 || plan.time < WHOLE || plan.backlog < 100 || !plan.only.is_empty(),
        "I6: nobody of the backlog was seen with a new lease: {quantities}"
    );
    Ok(quantities)
}

impl Run {
    /// [F30] Whatever happens happens to a queue in which all this waits.
    async fn with_backlog(&mut self, faults: &[Fault], plan: &Plan) -> Result<()> {
        self.fill(plan.backlog).await?;
        self.all(faults, plan.time).await?;
        self.still_waits(plan.backlog).await
    }

    async fn still_waits(&self, backlog: usize) -> Result<()> {
        // A node that is asked may be behind.
        wait::until("the backlog waits", RECOVERY, || async {
            let waiting = waiting(&self.cluster).await?;
            ensure!(
                waiting >= backlog as u64,
                "{waiting} messages wait of {backlog} that nobody can have taken"
            );
            Ok(())
        })
        .await
    }

    async fn fill(&mut self, backlog: usize) -> Result<()> {
        self.backlog.close();
        let began = Instant::now();
        let load = Load::new(self.cluster.targets(Kind::Submission), BRINGERS)
            .to_domain(BACKLOG)
            .size(500..=1500)
            .messages(backlog);
        load::run(load, &self.ledger).await;
        self.quantities.backlog = backlog;
        println!("{backlog} messages wait, after {:.0?}", began.elapsed());
        self.still_waits(backlog).await
    }

    /// Memory does not follow what waits.
    fn weigh(&mut self) -> Result<()> {
        for name in self.cluster.layout.names() {
            let octets = process::resident(self.cluster.pid(&name)?)?;
            ensure!(octets < MEMORY, "{name} takes {octets} octets of memory");
            self.quantities.memory = self.quantities.memory.max(octets);
        }
        Ok(())
    }

    async fn all(&mut self, faults: &[Fault], time: Duration) -> Result<()> {
        let began = Instant::now();
        self.recovered().await.context("before the first fault")?;
        let quiet = self.ledger.judge(self.cluster.sink.store())?;
        ensure!(
            quiet.duplicates <= quiet.unknown || awake::stops(self.began) > 0,
            "{} delivered twice before the first fault",
            quiet.duplicates
        );
        // Every fault comes once before any comes twice.
        let mut next: Vec<Fault> = Vec::new();
        while began.elapsed() < time {
            let Some(fault) = next.pop() else {
                self.overheard().await.context("nothing in clear")?;
                next = faults.to_vec();
                next.shuffle(&mut self.rng);
                continue;
            };
            let void = self.quantities.void;
            Box::pin(self.one(fault, began))
                .await
                .with_context(|| format!("{fault:?} after {:.0?}", began.elapsed()))?;
            if self.quantities.void > void {
                next.insert(0, fault);
            }
        }
        let (void, seen) = (self.quantities.void, &self.quantities.faults);
        ensure!(
            void <= 1 + seen.values().sum::<usize>() / 20,
            "{void} faults had no effect"
        );
        let never = |fault: &&Fault| !seen.contains_key(&format!("{fault:?}"));
        let missing: Vec<&Fault> = faults.iter().filter(never).collect();
        ensure!(
            time < WHOLE || missing.is_empty(),
            "never tried in {time:?}: {missing:?}"
        );
        Ok(())
    }

    /// After a fault that did not end as it should: what can be made well, so that mail that is
    /// missing is lost and not only late.
    fn heal(&mut self) {
        if let Some(links) = &self.cluster.links {
            links.heal();
        }
        for name in self.cluster.layout.names() {
            if let Some(namespaces) = &self.cluster.namespaces {
                let _healed = namespaces.heal(&name);
            }
            if let Ok(disk) = self.cluster.disk(&name) {
                let _healed = (disk.tell("space unlimited"), disk.tell("slow 0"));
            }
            let _runs = self.cluster.signal(&name, Signal::SIGCONT);
            let _forgotten = self.cluster.has_ended(&name);
            let _started = self.cluster.start(&name);
        }
    }

    async fn one(&mut self, fault: Fault, began: Instant) -> Result<()> {
        let since = Instant::now();
        let what = match Box::pin(self.fault(fault)).await {
            Err(e) if e.is::<NoEffect>() => {
                println!("{:4.0} s {fault:?}: {e}", began.elapsed().as_secs_f32());
                self.quantities.void += 1;
                return self.recovered().await;
            }
            done => done?,
        };
        self.recovered().await.with_context(|| what.clone())?;
        let took = awake::since(since);
        let gap = self.ledger.longest_gap(since, Instant::now());
        let verdict = self.ledger.judge(self.cluster.sink.store())?;
        let duplicates = self.quantities.note(&format!("{fault:?}"), &verdict, gap);
        self.quantities.may_repeat += usize::from(fault.may_repeat());
        println!(
            "{:4.0} s {fault:?}: {what}; {:.1} s, longest gap {:.1} s, {duplicates} delivered twice, {} accepted so far",
            began.elapsed().as_secs_f32(),
            took.as_secs_f32(),
            gap.as_secs_f32(),
            self.ledger.accepted(),
        );
        ensure!(verdict.damaged.is_empty(), "damaged: {:?}", verdict.damaged);
        ensure!(
            verdict.phantoms.is_empty(),
            "phantoms: {:?}",
            verdict.phantoms
        );
        // Clients wait for a relay node that says nothing, as they would for any server.
        let mut relays = self.cluster.layout.relays.iter();
        let is_relay = relays.any(|relay| what.starts_with(&relay.name));
        ensure!(
            gap < STANDSTILL || is_relay || !fault.leaves_a_quorum(),
            "nobody was answered for {gap:.1?}, though a quorum was there"
        );
        self.weigh()?;
        self.epochs_rise().await?;
        self.count_leaders().await
    }

    async fn fault(&mut self, fault: Fault) -> Result<String> {
        match fault {
            Fault::KillNode => self.kill_node().await,
            Fault::KillAll => self.kill_all().await,
            Fault::KillRelay => {
                let name = self.relay()?;
                self.kill(&[name]).await
            }
            Fault::Pause => self.pause_one().await,
            Fault::Restart => self.restart().await,
            Fault::PowerLoss | Fault::TornPowerLoss => {
                self.lose_power(fault == Fault::TornPowerLoss).await
            }
            Fault::DiskFull => self.disk_full().await,
            Fault::DiskExhausted => self.disk_exhausted().await,
            Fault::DiskSlow => self.disk_slow().await,
            Fault::SyncFails => self.sync_fails().await,
            Fault::BitFlip => self.bit_flip().await,
            Fault::OldImage => self.old_image().await,
            Fault::Wiped => {
                let name = self.node()?;
                self.cluster.kill(&name)?;
                self.join_anew(&name).await?;
                Ok(name)
            }
            Fault::JoinInterrupted => self.join_interrupted().await,
            Fault::CutOff | Fault::CutOneWay | Fault::Late | Fault::Narrow => {
                self.links(fault).await
            }
            Fault::CutApart => self.apart().await,
            Fault::CutBridge => self.bridge().await,
            Fault::Flapping => self.flapping().await,
            Fault::PacketsDropped | Fault::PacketsLost | Fault::ConnectionsReset => {
                self.packets(fault).await
            }
            Fault::Replace => self.replace().await,
            Fault::GrowAndShrink => self.grow_and_shrink().await,
            Fault::RudePeer => self.rude_peer().await,
            Fault::BlackHole => self.black_hole().await,
            Fault::ClockJump => self.clock_jumps().await,
        }
    }

    fn node(&mut self) -> Result<String> {
        let names = self.cluster.disk_names();
        names.choose(&mut self.rng).cloned().context("a node")
    }

    fn relay(&mut self) -> Result<String> {
        let relays = &self.cluster.layout.relays;
        let relay = relays.choose(&mut self.rng).context("a relay node")?;
        Ok(relay.name.clone())
    }

    fn anyone(&mut self) -> Result<String> {
        let names = self.cluster.layout.names();
        names.choose(&mut self.rng).cloned().context("a process")
    }

    /// The node that leads a shard, or any node.
    async fn leader_or_any(&mut self) -> Result<String> {
        if self.rng.random_bool(0.5) {
            let shards = u64::from(self.cluster.layout.settings.shards);
            let shard = self.rng.random_range(1..=shards);
            return Ok(self.cluster.leader_and_follower(shard).await?.0);
        }
        self.node()
    }

    /// So many nodes at once are never a majority of a group.
    fn minority(&self) -> usize {
        self.cluster.layout.replicas() / 2
    }

    /// As many nodes, the leader of a shard among them or not.
    async fn few(&mut self) -> Result<Vec<String>> {
        // A spare holds no copy: without it nothing would be missing.
        let mut names = self.members().await?.active;
        names.shuffle(&mut self.rng);
        let first = self.leader_or_any().await?;
        // Stable: the others stay as they are.
        names.sort_by_key(|name| *name != first);
        names.truncate(self.minority());
        Ok(names)
    }

    /// One node, or all of them.
    fn some(&mut self) -> Result<Vec<String>> {
        if self.rng.random_bool(0.5) {
            return Ok(vec![self.node()?]);
        }
        Ok(self.cluster.disk_names())
    }

    async fn pause(&mut self, milliseconds: std::ops::Range<u64>) {
        let time = self.rng.random_range(milliseconds);
        tokio::time::sleep(Duration::from_millis(time)).await;
    }

    /// Every process is ready, every group has all its copies again, and mail is accepted. A second
    /// volume that goes before the first is replaced everywhere would be the loss of a majority.
    async fn recovered(&mut self) -> Result<()> {
        for name in self.cluster.layout.names() {
            self.cluster.ready(&name, RECOVERY).await?;
        }
        self.settled().await?;
        let now = Instant::now();
        wait::until("mail accepted", RECOVERY, || async {
            let accepted = self.ledger.accepted_since(now);
            ensure!(accepted >= 20, "{accepted}");
            Ok(())
        })
        .await
    }

    async fn settled(&mut self) -> Result<()> {
        let outcome = wait::until("every replica in its place", RECOVERY, || async {
            in_place(&self.cluster.admin_json(&["node", "list"]).await?)
        })
        .await;
        self.cluster.all_alive()?;
        outcome
    }

    /// Compares who leads each group with the last look.
    async fn count_leaders(&mut self) -> Result<()> {
        let status = self.cluster.admin_json(&["cluster", "status"]).await?;
        let groups = status.get("groups").and_then(Value::as_array);
        for group in groups.context("groups")? {
            let (id, leader) = (number(group, "group"), number(group, "leader"));
            let before = self.leaders.insert(id, leader);
            let changed = before.is_some_and(|before| before != leader);
            self.quantities.leader_changes += usize::from(changed);
        }
        Ok(())
    }
}
