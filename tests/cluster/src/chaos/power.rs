//! Power losses of one, of two and of all control-plane nodes at once, under load.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use rand::rngs::StdRng;
use rand::seq::SliceRandom;
use rand::{Rng, SeedableRng};

use super::SYNC_DELAY_MS;
use super::redundancy::{self, IN_SYNC_TIMEOUT};
use super::stats::RunStats;
use super::traffic::Traffic;
use crate::cluster::Cluster;
use crate::ledger::Ledger;
use crate::powerloss::PowerLoss;
use crate::sink::{Action, Rule, Stage};
use crate::wait;

/// How long nodes may take to be ready again.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(90);
/// How long the queue may take to be empty at the end.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(180);

/// The number of rounds in which at least one power loss must discard data.
const MAX_ROUNDS_WITHOUT_DISCARD: usize = 10;

/// The number of rounds from which a run also ages the cluster, and stops each node at the end.
const FULL_RUN_ROUNDS: usize = 10;

/// The parameters of a run.
#[derive(Debug, Clone)]
pub struct Plan {
    /// Power losses of each number of nodes.
    pub rounds: usize,
    /// Numbers of nodes that lose power together.
    pub together: Vec<usize>,
    /// Whether all disks ignore syncs, in which case the run must lose mail.
    pub lie: bool,
    pub seed: u64,
}

/// Runs the plan on a cluster of three nodes.
///
/// # Errors
/// When a node does not come back, or the harness fails. Lost mail is in the verdict.
pub async fn run(plan: &Plan) -> Result<RunStats> {
    println!("SEED={} {plan:?}", plan.seed);
    let mut rng = StdRng::seed_from_u64(plan.seed);
    let mut cluster = Cluster::builder().default_shards().short_logs().disks().start().await?;
    let traffic = Traffic::start(&cluster).await?;
    let mut stats = RunStats::default();
    let nodes = cluster.disk_names();
    let is_full_run = plan.rounds >= FULL_RUN_ROUNDS && !plan.lie;
    if is_full_run {
        redundancy::age(&mut cluster, &nodes, &traffic.ledger).await?;
    }
    for &together in &plan.together {
        let before = (cluster.disk_statistics()?.discarded_wal, stats.at_stake);
        for round in 0..plan.rounds {
            // Use clean power losses when disks ignore syncs. Otherwise the high-water mark could
            // survive without its log, and the node would refuse the volume before the ledger could
            // see the loss.
            let how = match round % 3 {
                _ if plan.lie => PowerLoss::Clean,
                0 => PowerLoss::Clean,
                1 => PowerLoss::Torn(rng.random()),
                _ => PowerLoss::Reordered(rng.random()),
            };
            Box::pin(one(&mut cluster, &traffic.ledger, &mut rng, Round { together, how, lie: plan.lie }, &mut stats))
                .await
                .with_context(|| format!("{together} nodes, round {round}, {how:?}"))?;
        }
        // Check this only for long plans, because a few rounds may discard nothing by chance.
        let gone = cluster.disk_statistics()?.discarded_wal - before.0;
        let at_stake = stats.at_stake - before.1;
        ensure!(
            plan.rounds < MAX_ROUNDS_WITHOUT_DISCARD || (gone > 0 && at_stake > 0),
            "{} power losses of {together} nodes took {gone} bytes of write-ahead logs, \
             with {at_stake} messages at stake: they prove nothing",
            plan.rounds
        );
    }
    // A short plan may miss every sync by chance and prove nothing, so add rounds until WAL data is
    // discarded.
    for _ in 0..MAX_ROUNDS_WITHOUT_DISCARD {
        if cluster.disk_statistics()?.discarded_wal > 0 {
            break;
        }
        let all = Round { together: cluster.disk_names().len(), how: PowerLoss::Clean, lie: plan.lie };
        let more = one(&mut cluster, &traffic.ledger, &mut rng, all, &mut stats);
        Box::pin(more).await.context("a round beyond the plan")?;
    }
    for name in cluster.layout.names() {
        cluster.ready(&name, RECOVERY_TIMEOUT).await?;
    }
    if is_full_run {
        redundancy::stop_each_node(&mut cluster, &nodes, &traffic.ledger).await?;
    } else if !plan.lie {
        cluster.wait_in_sync(IN_SYNC_TIMEOUT).await?;
    }
    let limit = if plan.lie { DRAIN_TIMEOUT / 6 } else { DRAIN_TIMEOUT };
    let stats = traffic.end(cluster, stats, limit, plan.lie).await?;
    ensure!(
        stats.disks.discarded_wal > 0 && stats.at_stake > 0,
        "no power loss took anything, or nothing could be lost: {stats}"
    );
    Ok(stats)
}

/// The parameters of one power loss.
#[derive(Debug, Clone, Copy)]
struct Round {
    /// The number of nodes that lose power.
    together: usize,
    how: PowerLoss,
    /// Whether all disks ignore syncs.
    lie: bool,
}

async fn one(
    cluster: &mut Cluster,
    ledger: &Ledger,
    rng: &mut StdRng,
    round: Round,
    stats: &mut RunStats,
) -> Result<()> {
    let Round { together, how, lie } = round;
    // In two of three rounds, defer all deliveries before the power loss, so that accepted mail
    // exists only in the queue.
    let hold = lie || rng.random_range(0..3) < 2;
    if lie {
        for name in cluster.disk_names() {
            cluster.disk(&name)?.command("lie on")?;
        }
    }
    if hold {
        cluster.sink.script().add(Rule {
            stage: Stage::Mail,
            containing: String::new(),
            act: Action::Reply("451 4.3.0 not now".to_owned()),
            times: None,
        });
    }
    let all = cluster.disk_names();
    cluster.slow_syncs(&all, SYNC_DELAY_MS)?;
    let start = Instant::now();
    tokio::time::sleep(Duration::from_millis(rng.random_range(200..1000))).await;
    wait::until("mail accepted", RECOVERY_TIMEOUT, || async {
        let accepted = ledger.accepted_since(start);
        ensure!(accepted >= 15, "{accepted}");
        Ok(())
    })
    .await?;
    let mut names = all.clone();
    names.shuffle(rng);
    names.truncate(together);
    let before = cluster.disk_statistics()?;
    let waiting = ledger.accepted().saturating_sub(cluster.sink.store().count()?);
    cluster.lose_power(&names, how)?;
    cluster.slow_syncs(&all, 0)?;
    let after = cluster.disk_statistics()?;
    ensure!(after.power_losses == before.power_losses + together as u64, "no power loss");
    let fault = Instant::now();
    tokio::time::sleep(Duration::from_millis(rng.random_range(0..800))).await;
    cluster.sink.script().clear();
    for name in &names {
        cluster.start(name)?;
    }
    for name in &all {
        cluster.ready(name, RECOVERY_TIMEOUT).await?;
    }
    stats.may_repeat += 1;
    stats.took_effect(&format!("power loss of {together}"));
    stats.at_stake += waiting;
    println!(
        "{together} of 3, {how:?}: {waiting} messages at stake, {} bytes ({} of write-ahead logs) and {} names gone, \
         ready after {:.1} s, {} accepted so far",
        after.discarded - before.discarded,
        after.discarded_wal - before.discarded_wal,
        after.discarded_names - before.discarded_names,
        fault.elapsed().as_secs_f32(),
        ledger.accepted(),
    );
    Ok(())
}
