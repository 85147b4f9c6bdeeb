//! Measures what erasure costs while a backlog waits on encrypted volumes.
//!
//! 1. Queue the backlog, and let the nodes come to rest.
//! 2. Count the bytes that one node writes from the end of one round to the end of the next: after no
//!    deletion, and after one from the middle of the backlog.
//! 3. Restart the nodes without erasure, and count what the idle node writes in the same time anyway.
//! 4. Beside the last backlog, run the base load alternately with and without erasure. The nodes are
//!    restarted before every run, so that each begins with an empty WAL.

use std::fmt;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use sealane_tests::wait;
use serde::Serialize;

use crate::cases::Case;
use crate::run::Testbed;
use crate::{backlog, measure, report, waiting};

/// The size of a backlog message, in bytes.
const SIZE: usize = 50_000;
const MB: usize = 1_000_000;
/// The node whose writes are counted. It has a replica of every group.
const NODE: &str = "control-plane-1";
const ROUND_TIMEOUT: Duration = Duration::from_secs(600);

/// The extent of a run.
#[derive(Debug)]
pub(crate) struct Plan {
    /// The size of each backlog, in MB.
    backlogs: Vec<u32>,
    /// The setting `eraseWithin`. A round begins every half of it.
    within: Duration,
    /// How often each figure is measured.
    repeat: usize,
    base: Case,
}

impl Plan {
    /// Returns a plan whose rounds are so frequent that each run of the base load meets one.
    pub(crate) fn full(backlogs: Vec<u32>) -> Self {
        Self { backlogs, within: Duration::from_secs(20), repeat: 3, base: Case::base() }
    }

    pub(crate) fn smoke() -> Self {
        Self {
            backlogs: vec![2],
            within: Duration::from_secs(10),
            repeat: 1,
            base: Case { shards: 2, ..Case::base().small() },
        }
    }
}

/// What [`NODE`] wrote in a period.
#[derive(Debug, Clone, Copy, Serialize)]
struct Window {
    /// Bytes written to block devices.
    written: u64,
    seconds: f64,
}

/// The writes beside one backlog.
#[derive(Debug, Serialize)]
struct Writes {
    megabytes: u32,
    after_none: Vec<Window>,
    after_deletion: Vec<Window>,
    without_erasure: Vec<Window>,
}

/// The results of this case.
#[derive(Debug, Serialize)]
pub(crate) struct Figures {
    erase_within_seconds: u64,
    backlogs: Vec<Writes>,
    /// The runs of the base load beside the last backlog.
    with_erasure: Vec<report::Figures>,
    without_erasure: Vec<report::Figures>,
    /// The median acceptance rate with erasure, divided by that without it.
    accepted_ratio: f64,
    delivered_ratio: f64,
}

/// Runs the case.
///
/// # Errors
/// When mail is lost, or a round does not end.
pub(crate) fn run(plan: &Plan) -> Result<Figures> {
    let (last, others) = plan.backlogs.split_last().context("no backlog")?;
    let mut backlogs = Vec::new();
    for megabytes in others {
        let (bed, writes) = measure_writes(plan, *megabytes)?;
        backlogs.push(writes);
        bed.cluster.pass()?;
    }
    let (mut bed, writes) = measure_writes(plan, *last)?;
    backlogs.push(writes);

    let mut on = Vec::new();
    let mut off = Vec::new();
    for pair in 0..plan.repeat {
        let mut turns = [(plan.within, &mut on), (Duration::ZERO, &mut off)];
        turns.rotate_left(pair % 2);
        for (within, runs) in turns {
            bed.restart_with(&setting(within))?;
            let figures = bed.measure(&plan.base)?;
            eprintln!("   eraseWithin {within:?}: {}", figures.line());
            runs.push(figures);
        }
    }
    bed.cluster.pass()?;
    Ok(Figures {
        erase_within_seconds: plan.within.as_secs(),
        backlogs,
        accepted_ratio: waiting::ratio(&on, &off, |f| f.accepted_per_second),
        delivered_ratio: waiting::ratio(&on, &off, |f| f.delivered_per_second),
        with_erasure: on,
        without_erasure: off,
    })
}

fn setting(within: Duration) -> String {
    format!("eraseWithin: {}s\n", within.as_secs())
}

/// Starts a cluster with a backlog, and takes the steps 1 to 3.
fn measure_writes(plan: &Plan, megabytes: u32) -> Result<(Testbed, Writes)> {
    let nodes = plan.base.nodes;
    let count = megabytes as usize * MB / SIZE;
    let mut bed = Testbed::start_with(nodes, plan.base.shards, false, |cluster| {
        cluster.settings(|s| {
            s.encryption = true;
            let line = |n| (format!("control-plane-{n}"), setting(plan.within));
            s.control_lines.extend((1..=nodes).map(line));
        })
    })?;
    eprintln!("   {megabytes} MB in {count} messages");
    bed.main.block_on(queue_backlog(&bed, count))?;

    let after_none = windows(&bed, "no deletion", plan, async |_| next_round(&bed).await)?;
    let after_deletion = windows(&bed, "one deletion", plan, async |turn| {
        let id = backlog::middle(&bed, count, turn).await?;
        let delete = ["queue", "delete", &id, "--yes"];
        bed.cluster.admin_json(&delete).await?;
        bed.cluster.wait_erased(&[NODE], ROUND_TIMEOUT).await
    })?;
    let left = bed.main.block_on(backlog::waiting(&bed))?;
    ensure!(
        left as usize == count - plan.repeat,
        "{left} of {count} messages are queued after {} deletions",
        plan.repeat
    );

    bed.restart_with(&setting(Duration::ZERO))?;
    bed.main.block_on(backlog::until_idle(&bed))?;
    let without_erasure = windows(&bed, "no erasure", plan, async |_| {
        tokio::time::sleep(plan.within / 2).await;
        Ok(())
    })?;
    let writes = Writes { megabytes, after_none, after_deletion, without_erasure };
    Ok((bed, writes))
}

/// Queues `count` messages, and returns at the end of the first round that began after the nodes
/// came to rest.
async fn queue_backlog(bed: &Testbed, count: usize) -> Result<()> {
    for node in &bed.cluster.layout.control_planes {
        let converted = bed.cluster.wait_converted(&node.name, ROUND_TIMEOUT);
        converted.await?;
    }
    let documents = backlog::documents(bed.sink.address, bed.sink.address);
    bed.cluster.apply_policy_and_wait(&documents).await?;
    backlog::fill(bed, count, SIZE).await?;
    backlog::attempted(bed, count).await?;
    backlog::until_idle(bed).await?;
    bed.cluster.wait_erased(&[NODE], ROUND_TIMEOUT).await
}

/// Waits until [`NODE`] has ended one more round.
async fn next_round(bed: &Testbed) -> Result<()> {
    let before = bed.cluster.erased_until(NODE).await?;
    wait::until("the end of a round", ROUND_TIMEOUT, || async {
        ensure!(bed.cluster.erased_until(NODE).await? > before);
        Ok(())
    })
    .await
}

/// Runs `period` as often as the plan says, with the number of the turn. Returns what [`NODE`] wrote
/// in each turn.
fn windows(bed: &Testbed, what: &str, plan: &Plan, period: impl AsyncFn(usize) -> Result<()>) -> Result<Vec<Window>> {
    let pid = bed.cluster.pid(NODE)?;
    let measure_one = |turn| {
        let began = Instant::now();
        let before = measure::usage(pid)?;
        bed.main.block_on(period(turn))?;
        let written = measure::usage(pid)?.since(before).written;
        let seconds = began.elapsed().as_secs_f64();
        eprintln!("   {what}: {written} bytes in {seconds:.1} s");
        Ok(Window { written, seconds })
    };
    (0..plan.repeat).map(measure_one).collect()
}

/// Returns the most that was written in one of the `windows`, in MB.
fn most(windows: &[Window]) -> f64 {
    let most = windows.iter().map(|window| window.written).max();
    most.unwrap_or(0) as f64 / MB as f64
}

impl fmt::Display for Figures {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let turns = self.with_erasure.len();
        let period = self.erase_within_seconds / 2;
        for writes in &self.backlogs {
            let after_deletion = most(&writes.after_deletion);
            writeln!(
                f,
                "{} MB waiting: a node writes {after_deletion:.2} MB ({:.2} % of the backlog) in a round \
                 after one deletion, {:.2} MB in one after none, and {:.2} MB in {period} s without \
                 erasure; the most of {turns} turns each",
                writes.megabytes,
                after_deletion * 100.0 / f64::from(writes.megabytes),
                most(&writes.after_none),
                most(&writes.without_erasure),
            )?;
        }
        writeln!(
            f,
            "with a round every {period} s beside the last backlog, `base` keeps {:.2} of its acceptance \
             and {:.2} of its delivery rate; medians of {turns} runs each, in turn",
            self.accepted_ratio, self.delivered_ratio
        )
    }
}
