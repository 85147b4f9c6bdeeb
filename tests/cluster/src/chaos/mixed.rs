//! The mixed plan, which injects all kinds of fault in a seeded random order: kills, pauses, power
//! losses, disk faults, damaged volumes, network partitions, misbehaving next hops and membership
//! changes.

pub mod api;
mod invariants;
mod members;
mod network;
mod next_hop;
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

use super::redundancy::{self, IN_SYNC_TIMEOUT};
use super::stats::{RunStats, is_storm, waiting};
use super::traffic::Traffic;
use crate::cluster::{Cluster, in_place, number};
use crate::ledger::Ledger;
use crate::load::{self, ListenerKind, Load, Response};
use crate::sink::BlackHole;
use crate::{awake, policy, process, wait};

const RECOVERY_TIMEOUT: Duration = Duration::from_secs(120);
/// How long the final drain may go without a delivery. It is long because a destination that never
/// responded is paused for up to six minutes.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(900);
/// The longest allowed gap without a 250 while a quorum exists. It permits a few elections on a
/// busy machine, and is shorter than most faults.
const MAX_ACCEPT_GAP: Duration = Duration::from_secs(12);
/// A run of at least this length continues until it has injected every kind of fault.
const FULL_RUN: Duration = Duration::from_secs(600);
/// The domain that the backlog is for.
const BACKLOG: &str = "backlog.example";
/// The number of connections that submit the backlog.
const BACKLOG_CONNECTIONS: usize = 50;
/// The limit on a process's resident memory, in bytes, whatever the size of the queue.
const MAX_RESIDENT_BYTES: u64 = 1 << 30;
const DELAYS: &str = "[1s, 1s, 2s, 5s]";

/// The parameters of a run.
#[derive(Debug, Clone)]
pub struct Plan {
    pub seed: u64,
    pub time: Duration,
    /// The number of messages that stay queued throughout the run, for a next hop that never
    /// responds.
    pub backlog: usize,
    /// The replication factor, 3 or 5. The cluster has that many nodes, plus a spare.
    pub replicas: usize,
    /// Only these faults; all of them if empty.
    pub only: Vec<String>,
}

/// Returns the names of all kinds of fault.
#[must_use]
pub fn fault_names() -> Vec<String> {
    Fault::ALL.iter().map(|fault| format!("{fault:?}")).collect()
}

/// A kind of fault.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Fault {
    /// SIGKILL of a minority of the control-plane nodes. In half of the cases a shard's leader is
    /// chosen deliberately.
    KillNode,
    /// SIGKILL of all control-plane nodes.
    KillAll,
    /// SIGKILL of a relay node.
    KillRelay,
    /// SIGSTOP of a random process, and SIGCONT some seconds later.
    Pause,
    /// SIGTERM and restart of a random process.
    Restart,
    /// Power loss of one or more nodes at once.
    PowerLoss,
    /// Like `PowerLoss`, but part of the unsynced data reaches the disk, in order or not.
    TornPowerLoss,
    /// The free space of one or all nodes drops below the reserve.
    DiskFull,
    /// One or all nodes have no free space at all. A node that exits is restarted on the full disk.
    DiskExhausted,
    /// The syncs of one or all nodes are slow.
    DiskSlow,
    /// A sync or a write fails once. The node exits, and rejoins as a new node with an emptied
    /// volume.
    SyncFails,
    /// A bit flips in the WAL of a stopped node.
    BitFlip,
    /// An old copy of a node's volume is restored. The node refuses it, and rejoins as a new node.
    OldImage,
    /// A node's volume is emptied, and it rejoins as a new node.
    Wiped,
    /// While an emptied node receives snapshots, their sender is killed and the node loses power
    /// repeatedly.
    JoinInterrupted,
    /// A minority of the nodes is partitioned from the others.
    CutOff,
    /// All nodes are partitioned from each other.
    CutApart,
    /// Either all outgoing or all incoming traffic of a node is blocked.
    CutOneWay,
    /// Two nodes are partitioned from each other, but both reach the third.
    CutBridge,
    /// No process can call the leader of group 0, whose own calls go through. This and the next two faults
    /// last until mail has been compared with `doctor`.
    CallsBlocked,
    /// Each call to or from one node, and each of one relay, is blocked or not by chance.
    LinksMissing,
    /// A minority of the nodes is partitioned from all other processes, or all nodes from each other.
    LongPartition,
    /// A node is partitioned and reconnected about once a second.
    Flapping,
    /// All traffic to and from a node is delayed.
    Late,
    /// The bandwidth to and from a node is limited.
    Narrow,
    /// The kernel drops all packets of a process, in one direction or both, without a reset or an
    /// end of stream.
    PacketsDropped,
    /// The kernel drops a percentage of a process's packets.
    PacketsLost,
    /// Every packet to a process is answered with a reset.
    ConnectionsReset,
    /// A spare replaces a dead or living node, while another node is killed. With five replicas,
    /// two nodes are dead together, and the first one that was replaced then replaces the second.
    Replace,
    /// The spare is added and another node is removed, while nodes are killed.
    GrowAndShrink,
    /// The next hop defers mail or drops connections, even after the final dot.
    RudePeer,
    /// One destination accepts connections but never responds.
    BlackHole,
    /// The wall clock of one process is temporarily wrong, by seconds or by years.
    ClockJump,
}

impl Fault {
    const ALL: [Self; 33] = [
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
        Self::CallsBlocked,
        Self::LinksMissing,
        Self::LongPartition,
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

    /// Returns whether this fault may cause duplicate deliveries, because results of running
    /// deliveries can be lost or late. Duplicates that the next hop causes, by storing mail without
    /// replying, are counted separately.
    fn may_repeat(self) -> bool {
        !matches!(self, Self::RudePeer | Self::BlackHole | Self::DiskFull)
    }

    /// Returns whether a connected quorum and a relay remain during this fault, so that mail must
    /// still be accepted.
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

/// The error for a fault that happened to have no effect. It is not counted, and the run continues.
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
    stats: RunStats,
    hole: BlackHole,
    /// The black hole for the backlog's domain, which never responds until the faults end.
    backlog: BlackHole,
    leaders: BTreeMap<u64, u64>,
    /// The last lease epoch seen for each recipient of the backlog.
    epochs: BTreeMap<String, u64>,
}

/// Runs faults for the time of the plan, then heals, drains and counts.
///
/// # Errors
/// When a fault has no effect, a process does not recover, or a process makes a false claim, such
/// as a 250 without a quorum. Lost mail is reported in the verdict instead.
pub async fn run(plan: &Plan) -> Result<RunStats> {
    println!("SEED={} {plan:?}", plan.seed);
    let faults = super::chosen(Fault::ALL, |fault| format!("{fault:?}"), &plan.only)?;
    // Enable clock skew only if needed, because it preloads a foreign library into every process.
    let clocks = faults.contains(&Fault::ClockJump);
    let mut cluster = Cluster::builder()
        .default_shards()
        .alone()
        .control_planes(plan.replicas + 1)
        .initial_nodes(plan.replicas)
        .delays(DELAYS)
        .settings(|settings| {
            settings.clocks = clocks;
            settings.replicas = plan.replicas;
        })
        .short_logs()
        .disks()
        .links()
        .namespaces()
        .start()
        .await?;
    Response::add_standing(cluster.sink.script());
    let anywhere = SocketAddr::new(cluster.sink.address().ip(), 0);
    let hole = BlackHole::start(anywhere, cluster.sink.address()).await?;
    let backlog = BlackHole::start(anywhere, cluster.sink.address()).await?;
    let mut policy = policy::demo(cluster.sink.address(), DELAYS);
    policy.push_str(&policy::elsewhere(next_hop::HOLE, hole.address(), DELAYS));
    policy.push_str(&policy::elsewhere(BACKLOG, backlog.address(), DELAYS));
    cluster.apply_policy(&policy).await?;
    cluster.start(&format!("control-plane-{}", plan.replicas + 1))?;
    let traffic = Traffic::for_long(&cluster).await?;
    let mut run = Run {
        began: traffic.began,
        cluster,
        ledger: Arc::clone(&traffic.ledger),
        rng: StdRng::seed_from_u64(plan.seed),
        stats: RunStats::default(),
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
    let stats = traffic.end(run.cluster, run.stats, DRAIN_TIMEOUT, outcome.is_err()).await?;
    outcome?;
    ensure!(
        stats.terms > 0 || plan.time < FULL_RUN || !plan.only.is_empty(),
        "no group ever changed its leader: {stats}"
    );
    ensure!(!is_storm(stats.terms, stats.seconds) || plan.time < FULL_RUN, "an election storm: {stats}");
    ensure!(
        stats.epochs > 0 || plan.time < FULL_RUN || plan.backlog < 100 || !plan.only.is_empty(),
        "no message of the backlog was seen with a new lease: {stats}"
    );
    Ok(stats)
}

impl Run {
    /// Begins a run without a backlog, under a load that reports to `ledger`.
    async fn new(cluster: Cluster, ledger: Arc<Ledger>, seed: u64) -> Result<Self> {
        let sink = cluster.sink.address();
        let anywhere = SocketAddr::new(sink.ip(), 0);
        Ok(Self {
            began: Instant::now(),
            hole: BlackHole::start(anywhere, sink).await?,
            backlog: BlackHole::start(anywhere, sink).await?,
            cluster,
            ledger,
            rng: StdRng::seed_from_u64(seed),
            stats: RunStats::default(),
            leaders: BTreeMap::new(),
            epochs: BTreeMap::new(),
        })
    }

    /// Queues the backlog, injects the faults, and checks that the backlog is still queued.
    async fn with_backlog(&mut self, faults: &[Fault], plan: &Plan) -> Result<()> {
        self.fill(plan.backlog).await?;
        Box::pin(self.all(faults, plan.time, &plan.only)).await?;
        self.still_waits(plan.backlog).await
    }

    async fn still_waits(&self, backlog: usize) -> Result<()> {
        // Retry, because the node that answers may lag.
        wait::until("the backlog waits", RECOVERY_TIMEOUT, || async {
            let waiting = waiting(&self.cluster).await?;
            ensure!(waiting >= backlog as u64, "{waiting} messages wait of {backlog} that nobody can have taken");
            Ok(())
        })
        .await
    }

    async fn fill(&mut self, backlog: usize) -> Result<()> {
        self.backlog.close();
        let began = Instant::now();
        let load = Load::new(self.cluster.targets(ListenerKind::Submission), BACKLOG_CONNECTIONS)
            .to_domain(BACKLOG)
            .size(500..=1500)
            .messages(backlog);
        load::run(load, &self.ledger).await;
        self.stats.backlog = backlog;
        println!("{backlog} messages wait, after {:.0?}", began.elapsed());
        self.still_waits(backlog).await
    }

    /// Checks that each process stays below the memory limit despite the backlog.
    fn check_memory(&mut self) -> Result<()> {
        for name in self.cluster.layout.names() {
            let bytes = process::resident(self.cluster.pid(&name)?)?;
            ensure!(bytes < MAX_RESIDENT_BYTES, "{name} takes {bytes} bytes of memory");
            self.stats.memory = self.stats.memory.max(bytes);
        }
        Ok(())
    }

    /// Ages the cluster, injects faults for `time`, and stops each node in turn. A run of `only`
    /// some faults omits the first and the last step.
    async fn all(&mut self, faults: &[Fault], time: Duration, only: &[String]) -> Result<()> {
        self.recovered().await.context("before the first fault")?;
        let quiet = self.ledger.judge(self.cluster.sink.store())?;
        ensure!(
            quiet.duplicates <= quiet.unknown || awake::stops(self.began) > 0,
            "{} delivered twice before the first fault",
            quiet.duplicates
        );
        if !only.is_empty() {
            return self.inject(faults, time).await;
        }
        let nodes = self.members().await?.active;
        redundancy::age(&mut self.cluster, &nodes, &self.ledger).await?;
        self.stats.may_repeat += 1;
        self.inject(faults, time).await?;
        let nodes = self.members().await?.active;
        redundancy::stop_each_node(&mut self.cluster, &nodes, &self.ledger).await
    }

    async fn inject(&mut self, faults: &[Fault], time: Duration) -> Result<()> {
        let began = Instant::now();
        // Every fault comes once before any comes twice.
        let mut next: Vec<Fault> = Vec::new();
        // A slow machine needs more than `time` for these kinds.
        let required = if time < FULL_RUN { 1 } else { faults.len() };
        while began.elapsed() < time || (self.stats.faults.len() < required && self.are_faults_effective()) {
            let Some(fault) = next.pop() else {
                self.check_no_plaintext().await.context("nothing in clear")?;
                next = faults.to_vec();
                next.shuffle(&mut self.rng);
                continue;
            };
            let ineffective = self.stats.ineffective;
            Box::pin(self.one(fault, began))
                .await
                .with_context(|| format!("{fault:?} after {:.0?}", began.elapsed()))?;
            if self.stats.ineffective > ineffective {
                next.insert(0, fault);
            }
        }
        ensure!(self.are_faults_effective(), "{} faults had no effect", self.stats.ineffective);
        Ok(())
    }

    /// Returns whether the faults without an effect are few enough to be chance.
    fn are_faults_effective(&self) -> bool {
        self.stats.ineffective <= 1 + self.stats.faults.values().sum::<usize>() / 20
    }

    /// Heals all faults as far as possible after an error, so that any mail still missing is really
    /// lost and not just delayed.
    fn heal(&mut self) {
        if let Some(links) = &self.cluster.links {
            links.heal();
        }
        for name in self.cluster.layout.names() {
            if let Some(namespaces) = &self.cluster.namespaces {
                let _healed = namespaces.heal(&name);
            }
            if let Ok(disk) = self.cluster.disk(&name) {
                let _healed = (disk.command("space unlimited"), disk.command("slow 0"));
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
                self.stats.ineffective += 1;
                return self.recovered().await;
            }
            done => done?,
        };
        self.recovered().await.with_context(|| what.clone())?;
        let took = awake::since(since);
        let gap = self.ledger.longest_gap(since, Instant::now());
        let verdict = self.ledger.judge(self.cluster.sink.store())?;
        let duplicates = self.stats.note(&format!("{fault:?}"), &verdict, gap);
        self.stats.may_repeat += usize::from(fault.may_repeat());
        println!(
            "{:4.0} s {fault:?}: {what}; \
             {:.1} s, longest gap {:.1} s, {duplicates} delivered twice, {} accepted so far",
            began.elapsed().as_secs_f32(),
            took.as_secs_f32(),
            gap.as_secs_f32(),
            self.ledger.accepted(),
        );
        ensure!(verdict.damaged.is_empty(), "damaged: {:?}", verdict.damaged);
        ensure!(verdict.phantoms.is_empty(), "phantoms: {:?}", verdict.phantoms);
        // Exempt faults of a relay node: its clients wait for it, which causes a gap despite the
        // quorum.
        let is_relay = self.cluster.layout.relays.iter().any(|relay| what.starts_with(&relay.name));
        ensure!(
            gap < MAX_ACCEPT_GAP || is_relay || !fault.leaves_a_quorum(),
            "nobody was answered for {gap:.1?}, though a quorum was there"
        );
        self.check_memory()?;
        self.check_epochs().await?;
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
            Fault::PowerLoss | Fault::TornPowerLoss => self.lose_power(fault == Fault::TornPowerLoss).await,
            Fault::DiskFull => self.disk_full().await,
            Fault::DiskExhausted => self.disk_exhausted().await,
            Fault::DiskSlow => self.disk_slow().await,
            Fault::SyncFails => self.sync_fails().await,
            Fault::BitFlip => self.bit_flip().await,
            Fault::OldImage => self.old_image().await,
            Fault::Wiped => {
                let name = self.node()?;
                self.cluster.kill(&name)?;
                self.rejoin_with_empty_volume(&name).await?;
                Ok(name)
            }
            Fault::JoinInterrupted => self.join_interrupted().await,
            Fault::CutOff | Fault::CutOneWay | Fault::Late | Fault::Narrow => self.links(fault).await,
            Fault::CutApart => self.partition_all().await,
            Fault::CutBridge => self.bridge().await,
            Fault::CallsBlocked | Fault::LinksMissing => self.block_calls(fault).await,
            Fault::LongPartition => self.long_partition().await,
            Fault::Flapping => self.flapping().await,
            Fault::PacketsDropped | Fault::PacketsLost | Fault::ConnectionsReset => self.packets(fault).await,
            Fault::Replace => self.replace().await,
            Fault::GrowAndShrink => self.grow_and_shrink().await,
            Fault::RudePeer => self.faulty_next_hop().await,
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

    fn any_process(&mut self) -> Result<String> {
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

    /// Returns the largest number of nodes that is a minority of every group.
    fn minority(&self) -> usize {
        self.cluster.layout.replicas() / 2
    }

    /// Picks a minority of the active nodes, which may include a shard's leader.
    async fn pick_minority(&mut self) -> Result<Vec<String>> {
        // Exclude the spare, whose loss would have no effect because it holds no replica.
        let mut names = self.members().await?.active;
        names.shuffle(&mut self.rng);
        let first = self.leader_or_any().await?;
        // Move `first` to the front. The sort is stable, so the others stay shuffled.
        names.sort_by_key(|name| *name != first);
        names.truncate(self.minority());
        Ok(names)
    }

    /// One node, or all of them.
    fn one_or_all_nodes(&mut self) -> Result<Vec<String>> {
        if self.rng.random_bool(0.5) {
            return Ok(vec![self.node()?]);
        }
        Ok(self.cluster.disk_names())
    }

    async fn pause(&mut self, milliseconds: std::ops::Range<u64>) {
        let time = self.rng.random_range(milliseconds);
        tokio::time::sleep(Duration::from_millis(time)).await;
    }

    /// Waits until every process is ready, every replica is in sync, and mail is accepted.
    /// Losing a second volume before the first is fully replaced would lose a majority.
    async fn recovered(&mut self) -> Result<()> {
        for name in self.cluster.layout.names() {
            self.cluster.ready(&name, RECOVERY_TIMEOUT).await?;
        }
        self.settled().await?;
        self.cluster.wait_in_sync(IN_SYNC_TIMEOUT).await?;
        let now = Instant::now();
        wait::until("mail accepted", RECOVERY_TIMEOUT, || async {
            let accepted = self.ledger.accepted_since(now);
            ensure!(accepted >= 20, "{accepted}");
            Ok(())
        })
        .await
    }

    async fn settled(&mut self) -> Result<()> {
        let outcome = wait::until("every replica in its place", RECOVERY_TIMEOUT, || async {
            in_place(&self.cluster.admin_json(&["node", "list"]).await?)
        })
        .await;
        self.cluster.all_alive()?;
        outcome
    }

    /// Counts the groups whose leader has changed since the last call.
    async fn count_leaders(&mut self) -> Result<()> {
        let status = self.cluster.admin_json(&["cluster", "status"]).await?;
        let groups = status.get("groups").and_then(Value::as_array);
        for group in groups.context("groups")? {
            let id = number(group, "group");
            let leader = number(group, "leader");
            let before = self.leaders.insert(id, leader);
            let changed = before.is_some_and(|before| before != leader);
            self.stats.leader_changes += usize::from(changed);
        }
        Ok(())
    }
}
