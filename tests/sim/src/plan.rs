//! The plan of a simulation: the cluster, load and faults, all derived from the seed.
use rand::{Rng, SeedableRng, rngs::StdRng, seq::IndexedRandom};
use std::time::Duration;

/// A kind of fault. Each seed has a subset of them.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum FaultKind {
    /// A node loses power: what was not synced may be gone.
    PowerLoss,
    /// All nodes lose power at once.
    Blackout,
    /// A node's process is killed.
    Kill,
    /// A relay's process is killed.
    KillRelay,
    /// The network between hosts is cut, in both directions or in one.
    Partition,
    /// Messages between two hosts are held back, then all come at once.
    Hold,
    /// A sync or a write fails, once.
    DiskError,
    /// A volume fills up: first free space is low, then writes fail.
    DiskFull,
    /// Syncs take up to seconds.
    SlowDisk,
    /// Writes are stalled.
    Stall,
    /// A host's wall clock jumps.
    Clock,
    /// A bit flips in a stored record, or in a snapshot sent to a new volume. Later the operator
    /// gives the node an empty volume.
    Flip,
    /// All nodes are partitioned from each other for longer than the timeout of a proposal. See
    /// [`Plan::split`].
    Split,
    /// A shard's leader stays dead while its successor purges the log. See [`Plan::outage`].
    Outage,
    /// A node's stored vote is damaged, and no operator helps. See [`Plan::damage`].
    Damage,
    /// A new node joins, and an old one leaves. See [`Plan::turnover`].
    Turnover,
}

/// The kinds of fault that may be scheduled at any time.
pub(crate) const KINDS: [FaultKind; 12] = [
    FaultKind::PowerLoss,
    FaultKind::Blackout,
    FaultKind::Kill,
    FaultKind::KillRelay,
    FaultKind::Partition,
    FaultKind::Hold,
    FaultKind::DiskError,
    FaultKind::DiskFull,
    FaultKind::SlowDisk,
    FaultKind::Stall,
    FaultKind::Clock,
    FaultKind::Flip,
];

/// One scheduled fault.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Fault {
    /// The start time, relative to the beginning of the fault phase.
    pub(crate) at: Duration,
    /// How long the fault lasts.
    pub(crate) length: Duration,
    /// The kind of fault.
    pub(crate) kind: FaultKind,
    /// The affected host, modulo the number of hosts.
    pub(crate) whom: usize,
    /// The second host, for faults that involve two.
    pub(crate) other: usize,
    /// A random number that selects among the variants of this kind.
    pub(crate) variant: u32,
}

/// The parameters of one simulation.
#[derive(Debug, Clone)]
pub(crate) struct Plan {
    /// The seed from which the plan was derived.
    pub(crate) seed: u64,
    /// Control-plane nodes.
    pub(crate) nodes: usize,
    /// The replication factor.
    pub(crate) replicas: u32,
    /// Queue shards.
    pub(crate) shards: u32,
    /// Relay nodes.
    pub(crate) relays: usize,
    /// Clients that each relay serves at once.
    pub(crate) clients: usize,
    /// Pause of a client between two messages, milliseconds.
    pub(crate) think_ms: (u64, u64),
    /// The Raft heartbeat interval, in milliseconds.
    pub(crate) heartbeat_ms: u64,
    /// The minimum election timeout, in milliseconds.
    pub(crate) election_min_ms: u64,
    /// The maximum election timeout, in milliseconds.
    pub(crate) election_max_ms: u64,
    /// Log entries kept for members that lag.
    pub(crate) keep_entries: u64,
    /// The duration of a lease.
    pub(crate) lease: Duration,
    /// The range of a normal sync's latency, in microseconds.
    pub(crate) sync_us: (u64, u64),
    /// The range of the network latency between hosts, in milliseconds.
    pub(crate) latency_ms: (u64, u64),
    /// The maximum size of an ordinary body, in bytes.
    pub(crate) body: usize,
    /// One in this many bodies is too large for a single log entry.
    pub(crate) large_every: u32,
    /// The faults to inject.
    pub(crate) faults: Vec<Fault>,
    /// The duration of the "storm", the phase in which mail flows and faults are injected.
    pub(crate) storm: Duration,
    /// Whether disks ignore syncs, in which case the run must fail.
    pub(crate) lies: bool,
    /// The maximum clock skew, in milliseconds.
    pub(crate) skew_ms: i64,
    /// One in this many clients has such a short timeout that its relay withdraws the message
    /// during the enqueue. 0: none.
    pub(crate) short_timeout_every: u32,
    /// The timeout of the other clients.
    pub(crate) timeout: Duration,
    /// Whether the power fails during the first snapshot installation on each volume.
    pub(crate) cuts_installs: bool,
    /// Whether the nodes are configured to heal.
    pub(crate) heals: bool,
    /// One in this many messages has an idempotency key, and is sent several times. 0: none.
    pub(crate) keyed_every: u32,
    /// Whether some mail goes to a domain that defers it until it expires, unless clocks are wild.
    pub(crate) expires: bool,
}

/// The maximum skew of roughly synchronised clocks.
pub(crate) const SKEW_MS: i64 = 900;
/// The duration of a split, which exceeds the control plane's timeout for a commit (25 s).
const SPLIT: Duration = Duration::from_secs(27);
/// The duration of an outage. It exceeds an election plus the 10 s for which a leader keeps its log
/// for a replica that makes no progress.
const OUTAGE: Duration = Duration::from_secs(15);
/// The maximum skew in two of five seeds, and with `--wild-clocks`: one hour. In those runs a
/// single clock is occasionally off by `YEARS_MS`.
pub(crate) const WILD_MS: i64 = 3_600_000;
/// A skew of ten years. Only one clock at a time is this wrong, because with two of three the
/// cluster could not tell the right time.
pub(crate) const YEARS_MS: i64 = 10 * 365 * 24 * WILD_MS;

impl Plan {
    /// The plan of a seed.
    pub(crate) fn new(seed: u64) -> Self {
        let mut r = StdRng::seed_from_u64(seed);
        let nodes = if r.random_bool(0.7) { 3 } else { 5 };
        let replicas = if nodes == 5 && r.random_bool(0.5) { 5 } else { 3 };
        let heartbeat_ms = r.random_range(50..=150);
        let election_min_ms = heartbeat_ms * r.random_range(4..=6);
        let storm = Duration::from_secs(r.random_range(8..=20));
        let chosen = r.random_range(1..=5);
        let mut kinds: Vec<FaultKind> = KINDS.choose_multiple(&mut r, chosen).copied().collect();
        kinds.sort_unstable();
        let mut faults = Vec::new();
        let mut at = Duration::from_millis(r.random_range(500..2500));
        while at < storm {
            let kind = *kinds.choose(&mut r).unwrap_or(&FaultKind::Kill);
            faults.push(Fault {
                at,
                length: Duration::from_millis(if r.random_bool(0.5) {
                    r.random_range(20..800)
                } else {
                    r.random_range(800..8000)
                }),
                kind,
                whom: r.random_range(0..60),
                other: r.random_range(1..60),
                variant: r.random(),
            });
            at += Duration::from_millis(if r.random_bool(0.2) {
                r.random_range(10..300)
            } else {
                r.random_range(300..3500)
            });
        }
        let mut plan = Self {
            seed,
            nodes,
            replicas,
            shards: r.random_range(2..=3),
            relays: r.random_range(1..=2),
            clients: r.random_range(1..=4),
            think_ms: (5, r.random_range(50..=900)),
            heartbeat_ms,
            election_min_ms,
            election_max_ms: election_min_ms * 2,
            keep_entries: *[16, 64, 1000].choose(&mut r).unwrap_or(&64),
            lease: Duration::from_secs(r.random_range(5..=15)),
            sync_us: (300, r.random_range(1500..=8000)),
            latency_ms: (1, r.random_range(2..=25)),
            body: r.random_range(100..=20_000),
            large_every: *[0, 0, 40].choose(&mut r).unwrap_or(&0),
            faults,
            storm,
            lies: false,
            skew_ms: SKEW_MS,
            timeout: Duration::from_secs(12),
            // Draw new random choices last, so that known seeds keep their earlier choices.
            short_timeout_every: *[0, 0, 4, 8].choose(&mut r).unwrap_or(&0),
            cuts_installs: false,
            heals: false,
            keyed_every: 0,
            expires: false,
        };
        if r.random_bool(0.125) {
            plan.split();
        }
        if r.random_bool(0.4) {
            plan.skew_ms = WILD_MS;
        }
        plan.cuts_installs = r.random_bool(0.5);
        if r.random_bool(0.25) {
            plan.outage(r.random());
        }
        if r.random_bool(0.25) {
            plan.damage(&mut r);
        }
        if r.random_bool(0.35) && !plan.heals {
            plan.turnover(&mut r);
        }
        plan.keyed_every = *[0, 4].choose(&mut r).unwrap_or(&0);
        plan.expires = r.random_bool(0.7);
        plan
    }

    /// Returns whether mail is to expire. A message that a wild clock has dated may do so an hour late.
    pub(crate) fn has_expiry(&self) -> bool {
        self.expires && self.skew_ms == SKEW_MS
    }

    /// Replaces a node early in the storm, so that the other faults meet the moving replicas.
    fn turnover(&mut self, r: &mut StdRng) {
        self.faults.retain(|fault| fault.kind != FaultKind::Flip);
        let at = Duration::from_millis(r.random_range(0..4000));
        let whom = r.random_range(0..60);
        self.faults.push(Fault { at, length: Duration::ZERO, kind: FaultKind::Turnover, whom, other: 0, variant: 0 });
        self.faults.sort_by_key(|fault| fault.at);
    }

    /// Damages a volume early in the storm, so that the other faults meet its healing. The `variant` adds
    /// a power loss while it is set aside, or the damage of a second volume at the same moment.
    fn damage(&mut self, r: &mut StdRng) {
        self.heals = true;
        self.faults.retain(|fault| fault.kind != FaultKind::Flip);
        self.faults.push(Fault {
            at: Duration::from_millis(r.random_range(0..2000)),
            length: Duration::from_secs(6),
            kind: FaultKind::Damage,
            whom: r.random_range(0..60),
            other: r.random_range(1..60),
            variant: r.random(),
        });
        self.faults.sort_by_key(|fault| fault.at);
    }

    /// Begins the storm with a long outage of a leader, during which the other faults go on.
    fn outage(&mut self, variant: u32) {
        let outage = Fault { at: Duration::ZERO, length: OUTAGE, kind: FaultKind::Outage, whom: 0, other: 0, variant };
        self.faults.insert(0, outage);
        self.storm = self.storm.max(OUTAGE);
        self.keep_entries = 16;
    }

    /// Ends the storm with a partition of all nodes, and makes clients wait it out. Leaders then
    /// report unknown outcomes, and commit those proposals after the partition heals.
    fn split(&mut self) {
        let longest = Duration::from_secs(8);
        let at = self.storm + longest;
        self.faults.push(Fault { at, length: SPLIT, kind: FaultKind::Split, whom: 0, other: 0, variant: 0 });
        self.storm = at + SPLIT + longest;
        self.timeout = SPLIT + longest;
    }
}
