//! Measures how a large backlog of deferred mail (the "crowd") affects other mail.
//!
//! 1. Queue the backlog for 1,000 destinations that defer all mail. One of them never responds.
//!    Nine of ten messages come from one sender.
//! 2. Wait for the resulting compactions, so that only the presence of the backlog is measured.
//!    Then run the base load, with another sender and destination, alternately on this cluster and
//!    on a second, empty one. Alternating compensates for changes in the machine's speed. The idle
//!    CPU use of the cluster with the backlog is measured separately.
//! 3. Time an operator's queries about the backlog (`crate::answers`).
//! 4. Kill all control-plane nodes with SIGKILL, restart them, and time the first 250.
//! 5. Fill the history with delivered mail, and time searches of both (`crate::searches`).
//! 6. Time a dry run of the policy, and changes with and without Expectations (`crate::policy_changes`).

use std::collections::BTreeMap;
use std::net::TcpListener;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use sealane_tests::cluster::Builder;
use sealane_tests::load::ListenerKind;
use sealane_tests::{policy, process};
use serde::Serialize;

use crate::answers;
use crate::backlog;
use crate::cases::Case;
use crate::idle;
use crate::load;
use crate::report;
use crate::run::Testbed;
use crate::{policy_changes, searches};

/// The size of a backlog message, in bytes.
const SIZE: usize = 1024;
const RESTART_TIMEOUT: Duration = Duration::from_secs(300);
/// How long the CPU use of the idle cluster is measured.
const MEASUREMENT_PERIOD: Duration = Duration::from_secs(10);
/// The number of pairs of measurements. The order of the two clusters alternates between pairs.
const PAIRS: usize = 3;

/// The results of this case.
#[derive(Debug, Clone, Serialize)]
pub(crate) struct Figures {
    pub(crate) waiting: usize,
    /// The rate at which the backlog was accepted, while its first attempts were being deferred.
    pub(crate) filled_per_second: f64,
    pub(crate) empty: Vec<report::Figures>,
    pub(crate) crowded: Vec<report::Figures>,
    /// The median acceptance rate with the backlog, divided by that without it.
    pub(crate) accepted_ratio: f64,
    pub(crate) delivered_ratio: f64,
    /// The CPU use of the idle cluster with the backlog, in cores.
    pub(crate) idle_processors: f64,
    /// The run time of each `sealane queue` query, in seconds.
    pub(crate) answers: BTreeMap<String, f64>,
    /// Resident memory with the whole backlog queued, in bytes, by process.
    pub(crate) memory: BTreeMap<String, u64>,
    /// Seconds from restarting the killed nodes to the first 250. The next field measures until all
    /// nodes are ready.
    pub(crate) restart_to_first_250: f64,
    pub(crate) restart_to_ready: f64,
    /// The number of messages that were delivered for the searches.
    pub(crate) ended: usize,
    /// The run time of each `sealane message list`, in seconds.
    pub(crate) searches: BTreeMap<String, f64>,
    /// Resident memory after the searches, in bytes, by process.
    pub(crate) memory_with_history: BTreeMap<String, u64>,
    pub(crate) policy_changes: policy_changes::Figures,
}

/// Runs the case with a backlog of `count` messages, `probe` messages in each run of the base
/// load, and `ended` messages in the history.
///
/// # Errors
/// When mail is lost or the run stops making progress.
pub(crate) fn run(count: usize, probe: usize, ended: usize) -> Result<Figures> {
    let mut bed = Testbed::start_with(3, 8, false, |cluster| with_history(cluster, ended))?;
    // The black hole: the kernel accepts connections into the listen backlog, but nothing ever
    // responds.
    let hole = TcpListener::bind(("127.0.0.1", 0))?;
    let documents = backlog::documents(bed.sink.address, hole.local_addr()?);
    bed.main.block_on(bed.cluster.apply_policy(&documents))?;
    let began = Instant::now();
    bed.main.block_on(backlog::fill(&bed, count, SIZE))?;
    let filled = began.elapsed();
    eprintln!("   {count} accepted in {:.0} s", filled.as_secs_f64());
    bed.main.block_on(backlog::attempted(&bed, count))?;
    bed.main.block_on(backlog::until_idle(&bed))?;
    let idle_processors = bed.main.block_on(idle(&bed))?;
    let answers = bed.main.block_on(answers::seconds(&bed, count))?;
    let case = Case { messages: probe, ..Case::base() };
    let (empty, crowded) = measure_alternately(&bed, &case)?;
    let memory = resident(&bed)?;
    let waiting = bed.main.block_on(backlog::waiting(&bed))?;
    ensure!(waiting as usize == count, "{waiting} messages wait, {count} were accepted for deferring destinations");
    let (first, ready) = restart(&mut bed)?;
    bed.main.block_on(searches::fill_history(&bed, ended))?;
    let searches = bed.main.block_on(searches::seconds(&bed, count, ended))?;
    let memory_with_history = resident(&bed)?;
    let policy_changes = bed.main.block_on(policy_changes::measure(&bed, (ended / 50).clamp(1, 1000)))?;
    bed.cluster.pass()?;
    Ok(Figures {
        waiting: count,
        filled_per_second: count as f64 / filled.as_secs_f64(),
        accepted_ratio: ratio(&crowded, &empty, |f| f.accepted_per_second),
        delivered_ratio: ratio(&crowded, &empty, |f| f.delivered_per_second),
        idle_processors,
        answers,
        empty,
        crowded,
        memory,
        restart_to_first_250: first.as_secs_f64(),
        restart_to_ready: ready.as_secs_f64(),
        ended,
        searches,
        memory_with_history,
        policy_changes,
    })
}

/// Keeps subjects, and has room for twice the `ended` messages, because the shards get uneven shares
/// and none may drop its oldest.
fn with_history(cluster: Builder, ended: usize) -> Builder {
    let messages = (2 * ended).max(1_000_000);
    cluster.settings(|s| s.history = Some(format!("{{ subjects: true, messages: {messages} }}")))
}

fn resident(bed: &Testbed) -> Result<BTreeMap<String, u64>> {
    bed.pids()?.into_iter().map(|(name, pid)| Ok((name, process::resident(pid)?))).collect()
}

/// Runs `case` alternately on an empty cluster and on `backlog`, and returns the figures of each,
/// in that order.
fn measure_alternately(backlog: &Testbed, case: &Case) -> Result<(Vec<report::Figures>, Vec<report::Figures>)> {
    let fresh = Testbed::start_with(3, 8, false, |cluster| with_history(cluster, 0))?;
    let mut empty = Vec::new();
    let mut crowded = Vec::new();
    for pair in 0..PAIRS {
        for turn in 0..2 {
            let on_backlog = (pair + turn) % 2 == 1;
            let (bed, name) = if on_backlog { (backlog, "crowded") } else { (&fresh, "empty") };
            let figures = bed.measure(case)?;
            eprintln!("   {name}: {}", figures.line());
            if on_backlog {
                crowded.push(figures);
            } else {
                empty.push(figures);
            }
        }
    }
    fresh.cluster.pass()?;
    Ok((empty, crowded))
}

/// Returns the median of one figure over several runs.
pub(crate) fn median(figures: &[report::Figures], of: impl Fn(&report::Figures) -> f64) -> f64 {
    let mut all: Vec<f64> = figures.iter().map(of).collect();
    all.sort_by(f64::total_cmp);
    all.get(all.len() / 2).copied().unwrap_or(f64::NAN)
}

/// Returns the ratio of the medians of one figure in two series of runs.
pub(crate) fn ratio(above: &[report::Figures], below: &[report::Figures], of: impl Fn(&report::Figures) -> f64) -> f64 {
    median(above, &of) / median(below, &of)
}

/// Measures the total CPU use of the idle cluster, in cores.
async fn idle(bed: &Testbed) -> Result<f64> {
    let taken: f64 = idle::cores(bed, MEASUREMENT_PERIOD).await?.values().sum();
    eprintln!("   idle: {taken:.2} processors");
    Ok(taken)
}

/// Kills and restarts every control-plane node. Returns the time until the first 250, and until all
/// nodes are ready.
fn restart(bed: &mut Testbed) -> Result<(Duration, Duration)> {
    let nodes: Vec<String> = bed.cluster.layout.control_planes.iter().map(|n| n.name.clone()).collect();
    for name in &nodes {
        bed.cluster.kill(name)?;
    }
    let began = Instant::now();
    for name in &nodes {
        bed.cluster.start(name)?;
    }
    let target = *bed.targets(ListenerKind::Mx).first().context("no relay")?;
    let first = bed.main.block_on(async {
        loop {
            if load::offer_one(target, policy::SERVED).await.is_ok() {
                return anyhow::Ok(began.elapsed());
            }
            ensure!(began.elapsed() < RESTART_TIMEOUT, "nothing accepted after {RESTART_TIMEOUT:?}");
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    })?;
    for name in &nodes {
        let ready = bed.cluster.ready(name, RESTART_TIMEOUT);
        bed.main.block_on(ready)?;
    }
    Ok((first, began.elapsed()))
}
