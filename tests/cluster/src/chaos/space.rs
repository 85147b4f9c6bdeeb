//! Disks that are full and disks that are slow, on a leader, on a follower, and everywhere.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};

use super::damage::hold;
use super::stats::{RunStats, is_storm, terms};
use crate::cluster::Cluster;
use crate::ledger::{Ledger, Verdict};
use crate::load::{self, Load};
use crate::wait;

const STEP_TIMEOUT: Duration = Duration::from_secs(60);
/// The free bytes of a "full" disk: half of the default reserve.
const FULL: u64 = 256 << 20;
/// The free bytes of a nearly exhausted disk: less than half of the default ballast.
const SQUEEZED: u64 = 48 << 20;
/// The free bytes of a disk that mail is to fill. It is slightly above the threshold at which a
/// full node accepts mail again.
const FILLABLE: u64 = 704 << 20;
/// How long a slow disk is watched.
const SLOW: Duration = Duration::from_secs(12);
/// The time within which a pending leadership transfer takes place.
const QUIET: Duration = Duration::from_secs(8);

/// The nodes whose disks get the fault.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AffectedNodes {
    Leader,
    Follower,
    /// All but the leader, which then has space but no majority with space.
    Followers,
    Everywhere,
}

/// The disk fault.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DiskFault {
    Full,
    /// Free space suddenly drops to almost nothing. The node continues with the space of its
    /// ballast.
    Squeezed,
    /// Queued mail fills the disk. Only its delivery frees space again.
    Filled,
    /// Something else uses up the disk to the last byte. A node that writes before it notices
    /// exits, and after a restart continues with the space of its ballast.
    Exhausted,
    /// Each sync takes this many milliseconds.
    Slow(u64),
}

/// Runs the cases one after another on a cluster of three nodes. A process may exit only if its
/// disk is exhausted.
///
/// # Errors
/// When mail is accepted to a full disk, deliveries stop, elections storm, or a node needs a
/// restart.
pub async fn run(cases: &[(DiskFault, AffectedNodes)]) -> Result<RunStats> {
    let mut cluster = Cluster::builder().default_shards().alone().disks().start().await?;
    let began = Instant::now();
    let ledger = Arc::new(Ledger::default());
    let mut stats = RunStats::default();
    let terms_before = terms(&cluster).await?;
    let mut failures = Vec::new();
    for &(fault, affected) in cases {
        // Wait for stable leadership, so that the chosen node still leads when its disk becomes
        // slow.
        if matches!(fault, DiskFault::Slow(_)) {
            wait_for_stable_leaders(&cluster).await?;
        }
        let (leader, follower) = cluster.leader_and_follower(1).await?;
        let names = match affected {
            AffectedNodes::Leader => vec![leader],
            AffectedNodes::Follower => vec![follower],
            AffectedNodes::Followers => {
                let mut names = cluster.disk_names();
                names.retain(|name| *name != leader);
                names
            }
            AffectedNodes::Everywhere => cluster.disk_names(),
        };
        let outcome = match fault {
            DiskFault::Exhausted => Box::pin(exhausted(&mut cluster, &ledger, &names)).await,
            DiskFault::Full => Box::pin(full(&mut cluster, &ledger, &names, FULL)).await,
            DiskFault::Squeezed => Box::pin(squeezed(&mut cluster, &ledger, &names)).await,
            DiskFault::Filled => Box::pin(filled(&mut cluster, &ledger, &names)).await,
            DiskFault::Slow(time) => Box::pin(slow(&mut cluster, &ledger, &names, time)).await,
        };
        match outcome {
            Ok(description) => println!("{fault:?} {affected:?} {names:?}: {description}"),
            Err(error) => {
                println!("{fault:?} {affected:?} {names:?}: FAILED: {error:#}");
                failures.push(format!("{fault:?} {affected:?}: {error:#}"));
            }
        }
        cluster.sink.script().clear();
        for name in cluster.disk_names() {
            cluster.disk(&name)?.command("slow 0")?;
            cluster.disk(&name)?.command("space unlimited")?;
        }
        cluster.all_alive()?;
        for name in cluster.layout.names() {
            cluster.ready(&name, STEP_TIMEOUT).await?;
        }
        cluster.wait_in_sync(STEP_TIMEOUT).await?;
        stats.took_effect(&format!("{fault:?} {affected:?}"));
    }
    stats.verdict = ledger.settle(cluster.sink.store(), STEP_TIMEOUT).await?;
    stats.close(&cluster, terms_before, STEP_TIMEOUT).await?;
    stats.seconds = began.elapsed().as_secs_f32();
    // Allow duplicates, because a slow disk may delay a delivery result until its lease has
    // expired.
    stats.allowed_duplicates = stats.verdict.unknown + 100 * cases.len();
    println!("{stats}");
    ensure!(failures.is_empty(), "{}", failures.join("\n"));
    if stats.hold().is_ok() {
        cluster.pass()?;
    }
    Ok(stats)
}

/// Returns the pids of the control-plane nodes, for detecting restarts.
fn pids(cluster: &Cluster) -> Result<BTreeMap<String, u32>> {
    let names = cluster.disk_names();
    names.into_iter().map(|name| Ok((name.clone(), cluster.pid(&name)?))).collect()
}

/// Counts the 452 replies for lack of storage.
fn insufficient_storage(verdict: &Verdict) -> usize {
    verdict.refusals.iter().filter(|(text, _)| text.contains("452 4.3.1")).map(|(_, times)| *times).sum()
}

/// Returns the number of messages that a node has acknowledged as durable, from its metrics.
async fn durable(cluster: &Cluster, name: &str) -> Result<u64> {
    let series = "sealane_enqueue_total{outcome=\"DURABLE\"}";
    cluster.metric(name, series).await
}

async fn full(cluster: &mut Cluster, ledger: &Arc<Ledger>, names: &[String], free: u64) -> Result<String> {
    let before = pids(cluster)?;
    hold(cluster);
    load::run(Load::new(cluster.all_targets(), 10).messages(150), ledger).await;
    let mut others = cluster.disk_names();
    others.retain(|name| !names.contains(name));
    let from = log_lengths(cluster, &others);
    for name in names {
        cluster.disk(name)?.command(&format!("space {free}"))?;
    }
    wait::until("the node notices that its disk is full", STEP_TIMEOUT, || async {
        for name in names {
            let log = cluster.log(name);
            let last = log.lines().rfind(|line| line.contains("crossed the reserve"));
            let last = last.context("not noticed")?;
            ensure!(last.contains("full=true"), "{last}");
        }
        Ok(())
    })
    .await?;
    let majority = names.len() > others.len();
    if majority {
        wait::until("the others hear of it", STEP_TIMEOUT, || async {
            for (name, from) in others.iter().zip(&from) {
                let log = cluster.log_since(name, *from);
                let notices = log.matches("a peer takes no new mail").count();
                ensure!(notices >= names.len(), "{name} heard of {notices}");
            }
            Ok(())
        })
        .await?;
    }
    // New mail must be deferred, or accepted by a shard that another node leads.
    let earlier = ledger.judge(cluster.sink.store())?;
    let mut taken = Vec::new();
    for name in names {
        taken.push(durable(cluster, name).await?);
    }
    let offered = 60;
    load::run(Load::new(cluster.all_targets(), 6).messages(offered).once(), ledger).await;
    let now = ledger.judge(cluster.sink.store())?;
    let accepted = now.accepted - earlier.accepted;
    let insufficient = insufficient_storage(&now) - insufficient_storage(&earlier);
    ensure!(
        accepted + insufficient == offered && (accepted == 0 || !majority),
        "neither taken elsewhere nor 452: {now}"
    );
    for (name, before) in names.iter().zip(taken) {
        let more = durable(cluster, name).await? - before;
        ensure!(more == 0, "{name} took {more} messages, though it is full");
    }
    ensure!(now.permanent == 0, "{now}");
    // Deliveries go on.
    cluster.sink.script().clear();
    let verdict = ledger.settle(cluster.sink.store(), STEP_TIMEOUT).await?;
    ensure!(verdict.lost.is_empty(), "deliveries stopped: {verdict}");
    for name in names {
        cluster.disk(name)?.command("space unlimited")?;
    }
    let since = Instant::now();
    load::run(Load::new(cluster.all_targets(), 6).messages(30), ledger).await;
    let recovered = since.elapsed();
    ensure!(recovered < STEP_TIMEOUT, "not accepted again for {recovered:?}");
    cluster.all_alive()?;
    ensure!(before == pids(cluster)?, "a node was started again");
    Ok(format!(
        "{accepted} of {offered} accepted, {insufficient} times 452, all delivered while full, \
         30 accepted {:.1} s after there was space",
        recovered.as_secs_f32()
    ))
}

fn log_lengths(cluster: &Cluster, names: &[String]) -> Vec<u64> {
    let lengths = names.iter().map(|name| cluster.log_length(name));
    lengths.collect()
}

async fn squeezed(cluster: &mut Cluster, ledger: &Arc<Ledger>, names: &[String]) -> Result<String> {
    for name in names {
        cluster.has_ballast(name, STEP_TIMEOUT).await?;
    }
    let from = log_lengths(cluster, names);
    let description = full(cluster, ledger, names, SQUEEZED).await?;
    for (name, from) in names.iter().zip(from) {
        let log = cluster.log_since(name, from);
        ensure!(log.contains("the ballast is deleted"), "{name} has its ballast");
        cluster.has_ballast(name, STEP_TIMEOUT).await?;
    }
    Ok(description)
}

async fn filled(cluster: &mut Cluster, ledger: &Arc<Ledger>, names: &[String]) -> Result<String> {
    for name in names {
        cluster.has_ballast(name, STEP_TIMEOUT).await?;
    }
    let before = pids(cluster)?;
    hold(cluster);
    let from = log_lengths(cluster, names);
    for name in names {
        cluster.disk(name)?.command(&format!("space {FILLABLE}"))?;
    }
    let start = Instant::now();
    let large = Load::new(cluster.all_targets(), 8).size(200_000..=400_000);
    let load = load::start(large.once(), ledger);
    wait::until("mail fills most of the disks", 3 * STEP_TIMEOUT, || async {
        let logs = names.iter().zip(&from);
        let full = logs.filter(|(name, from)| cluster.log_since(name, **from).contains("full=true"));
        let full = full.count();
        ensure!(full * 2 > names.len(), "{full}");
        Ok(())
    })
    .await?;
    load.stop().await;
    let waiting = ledger.accepted_since(start);
    cluster.sink.script().clear();
    let verdict = ledger.settle(cluster.sink.store(), 3 * STEP_TIMEOUT).await?;
    ensure!(verdict.lost.is_empty(), "deliveries stopped: {verdict}");
    let delivered = Instant::now();
    let load = load::start(Load::new(cluster.all_targets(), 6), ledger);
    wait::until("accepting again", 3 * STEP_TIMEOUT, || async {
        let now = ledger.accepted_since(delivered);
        ensure!(now >= 30, "{now}");
        Ok(())
    })
    .await?;
    let recovered = delivered.elapsed();
    load.stop().await;
    cluster.all_alive()?;
    ensure!(before == pids(cluster)?, "a node was started again");
    Ok(format!(
        "{waiting} messages filled the disks; 30 accepted {:.1} s after they were delivered",
        recovered.as_secs_f32()
    ))
}

async fn exhausted(cluster: &mut Cluster, ledger: &Arc<Ledger>, names: &[String]) -> Result<String> {
    for name in names {
        cluster.has_ballast(name, STEP_TIMEOUT).await?;
    }
    hold(cluster);
    load::run(Load::new(cluster.all_targets(), 10).messages(150), ledger).await;
    let before = cluster.disk_statistics()?.no_space;
    let from = log_lengths(cluster, names);
    for name in names {
        cluster.disk(name)?.command("space 0")?;
    }
    let load = load::start(Load::new(cluster.all_targets(), 6), ledger);
    let noticed = cluster.out_of_space(names, STEP_TIMEOUT).await?;
    let refused = cluster.disk_statistics()?.no_space - before;
    ensure!(refused + noticed > 0, "the disk was never asked for space");
    let everywhere = names.len() == cluster.disk_names().len();
    // With the disk still full, the node must start, refuse new mail, and deliver its queue.
    let since = Instant::now();
    for name in names {
        cluster.start(name)?;
    }
    for (name, from) in names.iter().zip(from) {
        // A full minority is not in sync, and so not ready.
        if everywhere {
            cluster.ready(name, STEP_TIMEOUT).await.context("while full")?;
        } else {
            wait::until("the node answers while full", STEP_TIMEOUT, || async {
                let status = cluster.admin_json(&["cluster", "status"]).await?;
                ensure!(status.to_string().contains("no-space"), "{status}");
                Ok(())
            })
            .await?;
        }
        ensure!(cluster.log_since(name, from).contains("the ballast is deleted"), "{name} started without its ballast");
    }
    let ready = since.elapsed();
    cluster.sink.script().clear();
    if everywhere {
        // No mail is being accepted, so everything queued was accepted before the fault.
        let verdict = ledger.settle(cluster.sink.store(), STEP_TIMEOUT).await?;
        ensure!(verdict.lost.is_empty(), "deliveries stopped: {verdict}");
    }
    cluster.all_alive()?;
    for name in names {
        cluster.disk(name)?.command("space unlimited")?;
    }
    for name in names {
        cluster.has_ballast(name, STEP_TIMEOUT).await?;
    }
    let spacious = Instant::now();
    wait::until("accepting again", STEP_TIMEOUT, || async {
        let now = ledger.accepted_since(spacious);
        ensure!(now >= 30, "{now}");
        Ok(())
    })
    .await?;
    load.stop().await;
    let verdict = ledger.settle(cluster.sink.store(), STEP_TIMEOUT).await?;
    ensure!(verdict.lost.is_empty(), "deliveries stopped: {verdict}");
    Ok(format!(
        "{refused} writes found no space and the nodes ended; on the full disk they were back after {:.1} s and \
         delivered what waited; 30 accepted {:.1} s after there was space",
        ready.as_secs_f32(),
        spacious.elapsed().as_secs_f32()
    ))
}

/// Waits until leadership is stable. The leadership transfers after a start must not count as an
/// election storm.
async fn wait_for_stable_leaders(cluster: &Cluster) -> Result<()> {
    wait::until("no more changes of leaders", STEP_TIMEOUT, || async {
        let before = terms(cluster).await?;
        tokio::time::sleep(QUIET).await;
        let now = terms(cluster).await?;
        ensure!(now == before, "{} new terms", now - before);
        Ok(())
    })
    .await
}

async fn slow(cluster: &mut Cluster, ledger: &Arc<Ledger>, names: &[String], time: u64) -> Result<String> {
    let before = (pids(cluster)?, terms(cluster).await?);
    let load = load::start(Load::new(cluster.all_targets(), 12), ledger);
    tokio::time::sleep(Duration::from_secs(2)).await;
    let quick = cluster.syncs(names)?;
    for name in names {
        cluster.disk(name)?.command(&format!("slow {time}"))?;
    }
    let start = Instant::now();
    tokio::time::sleep(SLOW).await;
    let accepted = ledger.accepted_since(start);
    let gap = ledger.longest_gap(start, Instant::now());
    for name in names {
        cluster.disk(name)?.command("slow 0")?;
    }
    let slow = cluster.syncs(names)? - quick;
    ensure!(slow > 0, "nothing was synced meanwhile");
    let healed = Instant::now();
    wait::until("accepting at full speed", STEP_TIMEOUT, || async {
        let now = ledger.accepted_since(healed);
        ensure!(now >= 100, "{now}");
        Ok(())
    })
    .await?;
    let recovered = healed.elapsed();
    load.stop().await;
    let passed = terms(cluster).await?.saturating_sub(before.1);
    cluster.all_alive()?;
    ensure!(before.0 == pids(cluster)?, "a node was started again");
    ensure!(!is_storm(passed, SLOW.as_secs_f32()), "{passed} new terms: an election storm");
    ensure!(accepted > 0, "nothing was accepted with slow disks");
    Ok(format!(
        "{slow} slow syncs, {accepted} accepted in {} s, longest gap {:.1} s, {passed} new terms, \
         100 accepted {:.1} s after it was fast again",
        SLOW.as_secs(),
        gap.as_secs_f32(),
        recovered.as_secs_f32()
    ))
}
