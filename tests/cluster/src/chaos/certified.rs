//! Certified mail while nodes die: checks that no evidence is lost, and that none contradicts other
//! evidence.

mod judge;
mod people;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use nix::sys::signal::Signal;
use rand::rngs::StdRng;
use rand::seq::{IndexedRandom, SliceRandom};
use rand::{Rng, SeedableRng};
use serde_json::Value;

use super::redundancy::IN_SYNC_TIMEOUT;
use super::stats::waiting;
use super::{SYNC_DELAY_MS, replicas};
use crate::cluster::{Cluster, http_get};
use crate::powerloss::PowerLoss;
use crate::wait;
use judge::{Delivery, LogEntry, Observations};
use people::People;

/// How long nodes may take to be ready again.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(120);
/// The timeout for all deliveries to end. It exceeds the deadline for recipients that never answer.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(240);
/// The number of entries in a full bundle of the trace log (C2SP tlog-tiles).
const WIDTH: usize = 256;
/// The number of deliveries per outcome whose evidence is verified as a third party would.
const CHECKED: usize = 8;
/// The steps in the log with which a delivery ends, if nobody withdraws it.
const LAST_STEPS: [&str; 5] = ["release", "refuse", "expire", "lapse", "undeliverable"];

/// The parameters of a run.
#[derive(Debug, Clone)]
pub struct Plan {
    pub seed: u64,
    /// How long faults go on.
    pub time: Duration,
    /// Only these faults; all of them if empty.
    pub only: Vec<String>,
}

#[derive(Debug, Clone, Copy)]
enum Fault {
    /// SIGKILL of the node that leads group 0, where answers and keys are recorded.
    KillLeader,
    KillRelay,
    /// Kills two of three nodes, and checks that the trace log does not grow meanwhile.
    LoseQuorum,
    /// Suspends a random process, which then resumes with stale state.
    Pause,
    /// Power loss of all nodes at once.
    PowerLoss,
}

impl Fault {
    const ALL: [Self; 5] = [Self::KillLeader, Self::KillRelay, Self::LoseQuorum, Self::Pause, Self::PowerLoss];
}

/// Runs faults for the time of the plan, then heals, drains and judges.
///
/// # Errors
/// When a process does not come back, evidence is lost, or two pieces of it contradict each other.
pub async fn run(plan: &Plan) -> Result<()> {
    println!("SEED={} {plan:?}", plan.seed);
    let faults = super::chosen(Fault::ALL, |fault| format!("{fault:?}"), &plan.only)?;
    let mut cluster = Cluster::builder().default_shards().delays("[1s]").short_logs().disks().start().await?;
    let people = Arc::new(People::new(&cluster)?);
    cluster.apply_policy(&people.policy(&cluster)).await?;
    let began = Instant::now();
    let mut rng = StdRng::seed_from_u64(plan.seed);
    let mut traffic = people::start(&people, &cluster);
    let mut next: Vec<Fault> = Vec::new();
    let mut injected = 0;
    while began.elapsed() < plan.time || injected < faults.len() {
        let Some(fault) = next.pop() else {
            next.clone_from(&faults);
            next.shuffle(&mut rng);
            continue;
        };
        tokio::time::sleep(Duration::from_millis(rng.random_range(500..3000))).await;
        let what = Box::pin(inject(&mut cluster, fault, &mut rng)).await?;
        injected += 1;
        println!("{:4.0} s {fault:?}: {what}", began.elapsed().as_secs_f32());
    }
    for name in cluster.layout.names() {
        cluster.ready(&name, RECOVERY_TIMEOUT).await?;
    }
    cluster.wait_in_sync(IN_SYNC_TIMEOUT).await?;
    traffic.end_of_offers().await;
    let drained = wait::until("every certified message at its end", DRAIN_TIMEOUT, || async {
        let left = waiting(&cluster).await?;
        ensure!(left == 0, "{left} messages wait");
        Ok(())
    });
    cluster.releasing_held(drained).await?;
    let offered = traffic.stop().await;
    let deliveries = deliveries(&cluster).await?;
    // Wait, because readers see the log only up to its last checkpoint, which is a few seconds old.
    let log = wait::until("the end of every delivery in the log", DRAIN_TIMEOUT, || async {
        let log = log(&cluster).await?;
        let ended: BTreeSet<&str> =
            log.iter().filter(|step| LAST_STEPS.contains(&step.step.as_str())).map(|step| step.tx.as_str()).collect();
        let open = deliveries.iter().filter(|d| !ended.contains(d.tx.as_str())).count();
        ensure!(open == 0, "{open} are missing");
        Ok(log)
    })
    .await?;
    let observations = Observations { deliveries, log, mails: people::mails(&cluster)?, offered };
    let counts = judge::judge(&observations)?;
    println!("{injected} faults, {counts}");
    check_evidence(&cluster, &people, &observations.deliveries).await?;
    let compared = replicas::compare(&mut cluster).await?;
    println!("{compared} times two replicas were at one position, and held the same");
    cluster.pass()
}

async fn inject(cluster: &mut Cluster, fault: Fault, rng: &mut StdRng) -> Result<String> {
    let names = cluster.layout.names();
    match fault {
        Fault::KillLeader | Fault::KillRelay => {
            let name = if matches!(fault, Fault::KillLeader) {
                cluster.leader_and_follower(0).await?.0
            } else {
                let relay = cluster.layout.relays.choose(rng);
                relay.context("a relay node")?.name.clone()
            };
            cluster.kill(&name)?;
            tokio::time::sleep(Duration::from_millis(rng.random_range(0..2000))).await;
            cluster.start(&name)?;
            Ok(name)
        }
        Fault::LoseQuorum => {
            let mut nodes = cluster.disk_names();
            nodes.shuffle(rng);
            let survivor = nodes.pop().context("three nodes")?;
            // A new cluster has no checkpoint yet, and without a quorum it would get none.
            wait::until("a first checkpoint", RECOVERY_TIMEOUT, || size(cluster, &survivor)).await?;
            for name in &nodes {
                cluster.kill(name)?;
            }
            // Let the survivor apply what was committed before the kills.
            tokio::time::sleep(Duration::from_millis(500)).await;
            let before = size(cluster, &survivor).await?;
            tokio::time::sleep(Duration::from_secs(3)).await;
            let after = size(cluster, &survivor).await?;
            for name in &nodes {
                cluster.start(name)?;
            }
            ensure!(before == after, "{survivor} alone made the log grow: {before}, {after}");
            Ok(format!("{}, {after} entries", nodes.join(", ")))
        }
        Fault::Pause => {
            let name = names.choose(rng).context("a process")?;
            cluster.signal(name, Signal::SIGSTOP)?;
            let time = Duration::from_millis(rng.random_range(500..6000));
            tokio::time::sleep(time).await;
            cluster.signal(name, Signal::SIGCONT)?;
            Ok(format!("{name}, {time:.1?}"))
        }
        Fault::PowerLoss => {
            let all = cluster.disk_names();
            cluster.slow_syncs(&all, SYNC_DELAY_MS)?;
            tokio::time::sleep(Duration::from_millis(500)).await;
            let how = PowerLoss::Torn(rng.random());
            cluster.lose_power(&all, how)?;
            cluster.slow_syncs(&all, 0)?;
            for name in &all {
                cluster.start(name)?;
            }
            for name in &all {
                cluster.ready(name, RECOVERY_TIMEOUT).await?;
            }
            Ok(format!("{how:?}"))
        }
    }
}

async fn deliveries(cluster: &Cluster) -> Result<Vec<Delivery>> {
    let list = cluster.admin_json(&["certified", "list"]).await?;
    let all = list["deliveries"].as_array().context("deliveries")?;
    let text = |d: &Value, name: &str| d[name].as_str().unwrap_or_default().to_owned();
    let read = |d: &Value| Delivery {
        tx: text(d, "tx"),
        to: text(d, "to"),
        // An offer that faults delay beyond its lifetime bounces, and its receipt has these words.
        state: text(d, "state").replace("bounced", "could not be offered"),
    };
    Ok(all.iter().map(read).collect())
}

/// Returns the size of the trace log, from the checkpoint that a node publishes.
async fn size(cluster: &Cluster, node: &str) -> Result<usize> {
    let address = cluster.layout.metrics(node).context("a node")?;
    let checkpoint = http_get(address, "/trace/checkpoint").await?;
    let (_, checkpoint) = checkpoint.split_once("\r\n\r\n").context("a body")?;
    checkpoint.lines().nth(1).context("size")?.parse().context("size")
}

/// Reads the steps of all certified deliveries from the public trace log, in order.
async fn log(cluster: &Cluster) -> Result<Vec<LogEntry>> {
    let node = cluster.layout.control_planes.first().context("a node")?;
    let size = size(cluster, &node.name).await?;
    let mut steps = Vec::new();
    for first in (0..size).step_by(WIDTH) {
        let number = first / WIDTH;
        let width = (size - first).min(WIDTH);
        let part = if width == WIDTH { String::new() } else { format!(".p/{width}") };
        let path = format!("/trace/tile/entries/{number:03}{part}");
        let bundle = http_get(node.metrics, &path).await?;
        steps.extend(bundle.split("sealane-certified/v1\n").skip(1).filter_map(LogEntry::read));
    }
    Ok(steps)
}

/// Verifies the evidence of some deliveries of each outcome, as a third party would.
async fn check_evidence(cluster: &Cluster, people: &People, all: &[Delivery]) -> Result<()> {
    let outcomes: BTreeSet<&str> = all.iter().map(|d| d.state.as_str()).collect();
    for outcome in outcomes {
        let same = all.iter().filter(|d| d.state == outcome);
        for delivery in same.take(CHECKED) {
            people.check(cluster, delivery).await?;
        }
    }
    Ok(())
}
