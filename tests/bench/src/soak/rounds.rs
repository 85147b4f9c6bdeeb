//! What is measured after each fault of the long run, and the comparison of its second and last third.
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::{fmt, fs};

use anyhow::{Result, ensure};
use sealane_tests::cluster::Cluster;
use sealane_tests::process;
use serde::Serialize;

use super::faults::{Fault, SPARED_NODE, SPARED_RELAY};
use crate::times::Times;

const MIB: f64 = (1 << 20) as f64;
/// By how much a figure may be worse in the last third than in the second.
const TOLERANCE: f64 = 0.1;
/// Shorter thirds are not compared, because the records of the first have not begun to expire.
const MIN_THIRD: usize = 2 * Fault::CYCLE.len();

/// What the processes that are spared the faults use.
#[derive(Debug, Clone, Copy, Default, Serialize)]
pub(super) struct Resources {
    pub(super) node_mib: f64,
    pub(super) relay_mib: f64,
    pub(super) disk_mib: f64,
    pub(super) open_files: usize,
}

impl Resources {
    pub(super) fn read(cluster: &Cluster) -> Result<Self> {
        let (node, relay) = (cluster.pid(SPARED_NODE)?, cluster.pid(SPARED_RELAY)?);
        let open_files = |pid| fs::read_dir(format!("/proc/{pid}/fd")).map(Iterator::count);
        Ok(Self {
            node_mib: process::resident(node)? as f64 / MIB,
            relay_mib: process::resident(relay)? as f64 / MIB,
            disk_mib: allocated(&cluster.layout.data(SPARED_NODE)) as f64 / MIB,
            open_files: open_files(node)? + open_files(relay)?,
        })
    }
}

/// Returns the bytes that a file or folder takes. What is deleted meanwhile counts as nothing.
fn allocated(path: &Path) -> u64 {
    let inside: u64 = fs::read_dir(path).into_iter().flatten().flatten().map(|entry| allocated(&entry.path())).sum();
    inside + fs::metadata(path).map_or(0, |file| file.blocks() * 512)
}

/// The time from one fault to the next.
#[derive(Debug, Clone, Serialize)]
pub(super) struct Round {
    pub(super) fault: Fault,
    pub(super) ended_seconds: f64,
    pub(super) queued: usize,
    pub(super) accepted_per_second: f64,
    /// The longest time without a 250.
    pub(super) pause_seconds: f64,
    /// Whether the load lasted until its end.
    pub(super) is_whole: bool,
    pub(super) resources: Resources,
}

impl fmt::Display for Round {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Resources { node_mib, relay_mib, disk_mib, open_files } = self.resources;
        write!(
            f,
            "{:5.0} s {:?}: {:.0} a second, {} queued, pause {:.1} s, node {node_mib:.0} MiB, relay {relay_mib:.0} MiB, \
             disk {disk_mib:.0} MiB, {open_files} files",
            self.ended_seconds, self.fault, self.accepted_per_second, self.queued, self.pause_seconds
        )
    }
}

/// A figure's mean in the second and in the last third.
#[derive(Debug, Serialize)]
struct Trend {
    name: &'static str,
    second: f64,
    last: f64,
    is_worse: bool,
}

/// Compares the thirds of the rounds before the last kill of all nodes. Returns nothing if there are too few.
fn trends(rounds: &[Round]) -> Vec<Trend> {
    let kills_of_all = rounds.iter().enumerate().filter(|(_, round)| round.fault == Fault::KillAll);
    let end = kills_of_all.map(|(at, _)| at).nth(1).unwrap_or(rounds.iter().filter(|round| round.is_whole).count());
    // Whole cycles give both thirds the same faults.
    let third = end / 3 / Fault::CYCLE.len() * Fault::CYCLE.len();
    if third < MIN_THIRD {
        return Vec::new();
    }
    let (second, last) = rounds[end - 2 * third..end].split_at(third);
    let trend = |name, is_more_better: bool, figure: fn(&Round) -> Option<f64>| {
        let [second, last] = [second, last].map(|rounds| {
            let figures: Vec<f64> = rounds.iter().filter_map(figure).collect();
            figures.iter().sum::<f64>() / figures.len() as f64
        });
        let loss = if is_more_better { second - last } else { last - second };
        Trend { name, second, last, is_worse: loss > second * TOLERANCE }
    };
    vec![
        trend("memory of a node, MiB", false, |round| Some(round.resources.node_mib)),
        trend("memory of a relay, MiB", false, |round| Some(round.resources.relay_mib)),
        trend("disk space of a node, MiB", false, |round| Some(round.resources.disk_mib)),
        trend("open files", false, |round| Some(round.resources.open_files as f64)),
        trend("accepted/s", true, |round| Some(round.accepted_per_second)),
        trend("pause after a kill, s", false, |round| {
            matches!(round.fault, Fault::KillNode | Fault::Replace).then_some(round.pause_seconds)
        }),
    ]
}

/// The result of a run in which every message has arrived.
#[derive(Debug, Serialize)]
pub(super) struct Report {
    messages: usize,
    seconds: f64,
    duplicates: u64,
    trends: Vec<Trend>,
    pub(super) rounds: Vec<Round>,
}

impl Report {
    pub(super) fn new(times: &Times, rounds: Vec<Round>) -> Self {
        Self {
            messages: times.delivered_count(),
            seconds: times.delivering().as_secs_f64(),
            duplicates: times.duplicates(),
            trends: trends(&rounds),
            rounds,
        }
    }

    pub(super) fn holds(&self, duplicates_per_fault: usize) -> Result<()> {
        ensure!(!self.rounds.is_empty(), "all mail was accepted before the first fault: send more");
        let allowed = self.rounds.len() * duplicates_per_fault;
        ensure!(self.duplicates <= allowed as u64, "the faults explain only {allowed} duplicates");
        let worse: Vec<_> = self.trends.iter().filter(|trend| trend.is_worse).map(|trend| trend.name).collect();
        ensure!(worse.is_empty(), "worse in the last third: {}", worse.join("; "));
        Ok(())
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { messages, seconds, duplicates, .. } = self;
        let faults = self.rounds.len();
        writeln!(f, "{messages} messages in {seconds:.0} s, {faults} faults, none lost, {duplicates} duplicates")?;
        for round in self.rounds.iter().filter(|round| round.fault == Fault::KillAll) {
            writeln!(
                f,
                "pause after a kill of all nodes at {:.0} s: {:.1} s",
                round.ended_seconds, round.pause_seconds
            )?;
        }
        if self.trends.is_empty() {
            return writeln!(f, "The run is too short to compare its thirds.");
        }
        writeln!(f, "\n| | second third | last third | ratio |\n|---|---|---|---|")?;
        for Trend { name, second, last, .. } in &self.trends {
            writeln!(f, "| {name} | {second:.1} | {last:.1} | {:.2} |", last / second)?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Simulates a run in which each round accepts one message, and `change` sets its figures.
    fn worse(messages: usize, change: fn(usize, &mut Round)) -> Vec<&'static str> {
        let mut rounds = Vec::new();
        for accepted in 1..messages {
            let mut round = Round {
                fault: Fault::next(&rounds, accepted, messages),
                ended_seconds: 0.0,
                queued: 0,
                accepted_per_second: 100.0,
                pause_seconds: 1.0,
                is_whole: true,
                resources: Resources::default(),
            };
            change(accepted, &mut round);
            rounds.push(round);
        }
        assert_eq!(rounds.iter().filter(|round| round.fault == Fault::KillAll).count(), 2);
        trends(&rounds).iter().filter(|trend| trend.is_worse).map(|trend| trend.name).collect()
    }

    #[test]
    fn growth_counts_only_after_the_first_third_of_a_long_run() {
        let leak: fn(usize, &mut Round) = |n, round| round.resources.node_mib = 200.0 + 2.0 * n as f64;
        assert_eq!(worse(80, leak), ["memory of a node, MiB"]);
        assert_eq!(worse(80, |n, round| round.accepted_per_second -= n as f64), ["accepted/s"]);
        assert!(worse(20, leak).is_empty());
        assert!(worse(80, |n, round| round.resources.disk_mib = n.min(20) as f64).is_empty());
        assert!(worse(80, |n, round| round.accepted_per_second += n as f64).is_empty());
    }
}
