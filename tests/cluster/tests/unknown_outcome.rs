//! Enqueues with an unknown outcome: leaders repeatedly die between commit and reply. A message
//! that got 451 must never be delivered, and one that got 250 always must. Clients do not retry
//! here, so each arrival corresponds to one reply. `SEED=n` chooses other faults.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use nix::sys::signal::Signal;
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use sealane_tests::chaos::suite_seed;
use sealane_tests::cluster::{Cluster, http_get};
use sealane_tests::ledger::Ledger;
use sealane_tests::load::{self, AT_THE_DOT, Load};
use sealane_tests::wait;

/// The number of concurrent messages, which is large enough that every kill hits some between
/// commit and reply.
const CONNECTIONS: usize = 60;
/// The number of concurrent deliveries of one relay node, which is its default credit.
const IN_FLIGHT: usize = 100;
/// The number of SIGKILLs after which the test stops injecting faults.
const KILLS: usize = 16;
/// The limit on the time for which faults are injected.
const MAX_DURATION: Duration = Duration::from_secs(240);
/// The time after the final dot at which a relay gives up without a reply. This is the minimum that
/// it allows.
const ENQUEUE_TIMEOUT: &str = "8s";

#[derive(Debug, Clone, Copy)]
enum Fault {
    /// A shard's leader is killed and restarted at once.
    Kill,
    /// The leader is suspended until it is presumed dead, and then resumes its pending work.
    Pause,
    /// Two of three nodes are killed, for long enough that relay nodes give up and withdraw their
    /// messages.
    KillTwo,
    /// Two of three nodes are suspended beyond every deadline, so the outcome of a message stays
    /// unknown.
    PauseTwo,
    /// The leader is suspended while its entries are replicated, and is killed before it can reply.
    PauseAndKill,
}

const ROUND: [Fault; 8] = [
    Fault::Kill,
    Fault::PauseAndKill,
    Fault::KillTwo,
    Fault::Kill,
    Fault::Pause,
    Fault::PauseAndKill,
    Fault::PauseTwo,
    Fault::Kill,
];

struct Faults {
    rng: StdRng,
    kills: usize,
    pauses: usize,
    /// The repeated enqueues by node: the count of its earlier processes, and that of its current
    /// one.
    repeated: BTreeMap<String, (u64, u64)>,
}

impl Faults {
    fn millis(&mut self, from: u64, to: u64) -> Duration {
        Duration::from_millis(self.rng.random_range(from..to))
    }

    /// Reads the number of repeated enqueues from the metrics of every node.
    async fn count(&mut self, cluster: &Cluster) {
        for node in &cluster.layout.control_planes {
            let Ok(page) = http_get(node.metrics, "/metrics").await else {
                continue;
            };
            let line = page.lines().find_map(|line| line.strip_prefix("sealane_enqueues_repeated_total "));
            if let Some(value) = line.and_then(|text| text.trim().parse().ok()) {
                self.repeated.entry(node.name.clone()).or_default().1 = value;
            }
        }
    }

    fn repeated(&self) -> u64 {
        self.repeated.values().map(|(before, now)| before + now).sum()
    }

    async fn kill(&mut self, cluster: &mut Cluster, name: &str) -> Result<()> {
        self.kills += 1;
        let counted = self.repeated.entry(name.to_owned()).or_default();
        counted.0 += std::mem::take(&mut counted.1);
        cluster.kill(name)
    }

    async fn make(&mut self, cluster: &mut Cluster, fault: Fault) -> Result<String> {
        self.count(cluster).await;
        let shard = self.rng.random_range(1..=8);
        let (leader, other) = cluster.leader_and_follower(shard).await?;
        match fault {
            Fault::Kill => {
                self.kill(cluster, &leader).await?;
                tokio::time::sleep(self.millis(0, 400)).await;
                cluster.start(&leader)?;
            }
            Fault::Pause => {
                self.pauses += 1;
                cluster.signal(&leader, Signal::SIGSTOP)?;
                tokio::time::sleep(self.millis(1500, 3000)).await;
                cluster.signal(&leader, Signal::SIGCONT)?;
            }
            Fault::PauseAndKill => {
                self.pauses += 1;
                // Followers still acknowledge the entries that they have, but the leader never
                // reports the commit.
                cluster.signal(&leader, Signal::SIGSTOP)?;
                tokio::time::sleep(self.millis(5, 150)).await;
                self.kill(cluster, &leader).await?;
                cluster.start(&leader)?;
            }
            Fault::KillTwo => {
                self.kill(cluster, &leader).await?;
                self.kill(cluster, &other).await?;
                tokio::time::sleep(self.millis(3500, 5500)).await;
                cluster.start(&other)?;
                cluster.start(&leader)?;
            }
            Fault::PauseTwo => {
                self.pauses += 2;
                cluster.signal(&leader, Signal::SIGSTOP)?;
                cluster.signal(&other, Signal::SIGSTOP)?;
                tokio::time::sleep(self.millis(9000, 10_000)).await;
                cluster.signal(&other, Signal::SIGCONT)?;
                cluster.signal(&leader, Signal::SIGCONT)?;
            }
        }
        Ok(leader)
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn replies_stay_correct_when_leaders_die_between_commit_and_reply() -> Result<()> {
    let seed = suite_seed()?;
    let mut cluster = Cluster::builder()
        .default_shards()
        .settings(|s| s.enqueue_timeout = Some(ENQUEUE_TIMEOUT.to_owned()))
        .start()
        .await?;
    let ledger = Arc::new(Ledger::default());
    let load = load::start(Load::new(cluster.all_targets(), CONNECTIONS).once(), &ledger);
    let mut faults = Faults { rng: StdRng::seed_from_u64(seed), kills: 0, pauses: 0, repeated: BTreeMap::new() };
    let began = Instant::now();
    for (round, fault) in ROUND.into_iter().cycle().enumerate() {
        // Wait until mail flows again, so that the fault hits messages in every state.
        let before = Instant::now();
        wait::until("mail accepted", Duration::from_secs(40), || async {
            let count = ledger.accepted_since(before);
            ensure!(count >= 40, "{count} accepted");
            Ok(())
        })
        .await?;
        let leader = faults.make(&mut cluster, fault).await?;
        println!(
            "{round}: {fault:?} {leader}, {:.1} s, {} accepted so far",
            began.elapsed().as_secs_f32(),
            ledger.accepted()
        );
        if faults.kills >= KILLS && round + 1 >= ROUND.len() || began.elapsed() >= MAX_DURATION {
            break;
        }
    }
    let lasted = began.elapsed();
    for name in cluster.layout.names() {
        cluster.ready(&name, Duration::from_secs(60)).await?;
    }
    load.stop().await;
    cluster.drained(Duration::from_secs(120)).await?;
    faults.count(&cluster).await;

    let verdict = ledger.settle(cluster.sink.store(), Duration::from_secs(10)).await?;
    let at_the_dot: usize =
        verdict.refusals.iter().filter(|(text, _)| text.starts_with(AT_THE_DOT)).map(|(_, times)| times).sum();
    println!(
        "kills={} pauses={} in {lasted:.1?}; enqueues durable before their answer was lost: {}; 4xx at the final dot: \
         {at_the_dot}; closed without a reply: {}, of which arrived: {}\n{verdict}",
        faults.kills,
        faults.pauses,
        faults.repeated(),
        verdict.unknown,
        verdict.unanswered_arrivals
    );
    verdict.holds()?;
    ensure!(verdict.permanent == 0, "a fault of ours became a 5xx: {verdict}");
    ensure!(faults.kills >= 15, "only {} kills", faults.kills);
    let bound = verdict.unknown + (faults.kills + faults.pauses) * IN_FLIGHT;
    ensure!(verdict.duplicates <= bound, "more than {bound} duplicates: {verdict}");
    // Check that the faults had their intended effects: a commit without a reply, a withdrawal, and
    // an unknown outcome.
    ensure!(faults.repeated() > 0, "no kill fell between commit and reply");
    ensure!(at_the_dot > 0, "nothing was ever withdrawn");
    ensure!(verdict.unknown > 0, "no outcome was ever unknown");
    cluster.pass()
}
