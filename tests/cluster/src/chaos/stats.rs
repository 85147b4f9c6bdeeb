//! The counters of a chaos run, which show that its faults really took effect.

use std::collections::BTreeMap;
use std::fmt;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use crate::awake;
use crate::cluster::{Cluster, number};
use crate::ledger::Verdict;
use crate::powerloss::Statistics;
use crate::sink::Counts;

/// The number of power losses among which at least one must discard WAL data.
const MIN_LOSSES_FOR_WAL_CHECK: u64 = 10;

/// The rate of new Raft terms, per group and minute, that counts as an election storm.
const STORM_TERMS_PER_MINUTE: f32 = 6.0;
const GROUPS: f32 = 9.0;

/// Returns whether `terms` new terms across all groups in `seconds` are an election storm.
pub(super) fn is_storm(terms: u64, seconds: f32) -> bool {
    terms as f32 / GROUPS / (seconds / 60.0) >= STORM_TERMS_PER_MINUTE
}

/// The verdict and counters of one chaos run.
#[derive(Debug, Default)]
pub struct RunStats {
    pub verdict: Verdict,
    pub disks: Statistics,
    /// How often each fault took effect.
    pub faults: BTreeMap<String, usize>,
    /// The number of faults that had no effect.
    pub ineffective: usize,
    /// The number of new Raft terms, summed over all groups. Every leader change adds at least one.
    pub terms: u64,
    /// Changes of a group's leader, as seen after each fault.
    pub leader_changes: usize,
    /// The duplicates and longest gap observed until recovery, by fault.
    pub after: BTreeMap<String, FaultImpact>,
    /// The number of faults that may have caused duplicate deliveries.
    pub may_repeat: usize,
    /// How often the whole machine was suspended, which pauses every process.
    pub stops: usize,
    /// The number of messages that the next hop may have stored without replying.
    pub kept_and_dropped: usize,
    /// Packets that the kernel dropped or refused.
    pub packets: u64,
    /// Times that a recipient was seen again under a higher epoch.
    pub epochs: usize,
    /// The bytes of captured traffic that were checked for plaintext.
    pub captured_bytes: usize,
    /// The number of mail commands that the next hop received in plaintext.
    pub clear_commands: u64,
    /// Messages in the queue at the end.
    pub waiting: u64,
    /// Messages that waited from the beginning to the end of the faults.
    pub backlog: usize,
    /// The highest resident memory of a process, in bytes, sampled after each fault.
    pub memory: u64,
    /// The counts of unwanted log lines, such as panics.
    pub log_findings: BTreeMap<String, usize>,
    duplicates_before: usize,
    /// The maximum number of duplicates that the faults can explain.
    pub allowed_duplicates: usize,
    /// The number of accepted messages that existed only in the queue at a power loss, summed over
    /// all power losses.
    pub at_stake: usize,
    pub seconds: f32,
}

/// What was observed between a fault and the recovery from it.
#[derive(Debug, Default)]
pub struct FaultImpact {
    pub duplicates: usize,
    pub longest_gap: Duration,
}

impl fmt::Display for RunStats {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{}", self.verdict)?;
        writeln!(
            f,
            "seconds={:.0} accepted/s={:.0} faults={} {:?} without-effect={} elections={} leader-changes={} \
             at-stake={} duplicates={} of at most {}",
            self.seconds,
            self.verdict.accepted as f32 / self.seconds.max(1.0),
            self.faults.values().sum::<usize>(),
            self.faults,
            self.ineffective,
            self.terms,
            self.leader_changes,
            self.at_stake,
            self.verdict.duplicates,
            self.allowed_duplicates,
        )?;
        for (fault, after) in &self.after {
            writeln!(
                f,
                "    {fault}: {} times, longest gap {:.1} s, {} delivered twice",
                self.faults.get(fault).copied().unwrap_or_default(),
                after.longest_gap.as_secs_f32(),
                after.duplicates,
            )?;
        }
        writeln!(
            f,
            "backlog={} memory={} MiB at most, stops-of-the-machine={} packets-dropped={} new-epochs={} overheard={} \
             bytes clear-commands={} waiting={} logs={:?}",
            self.backlog,
            self.memory >> 20,
            self.stops,
            self.packets,
            self.epochs,
            self.captured_bytes,
            self.clear_commands,
            self.waiting,
            self.log_findings,
        )?;
        write!(
            f,
            "power-losses={} discarded={} bytes ({} of write-ahead logs) and {} names, \
             syncs={} lies={} failed-syncs={} no-space={}",
            self.disks.power_losses,
            self.disks.discarded,
            self.disks.discarded_wal,
            self.disks.discarded_names,
            self.disks.syncs,
            self.disks.lies,
            self.disks.failed_syncs,
            self.disks.no_space,
        )
    }
}

impl RunStats {
    /// Collects the cluster's final counters. `terms` is the sum of the Raft terms at the start.
    ///
    /// # Errors
    /// When the admin CLI fails or a disk does not answer.
    pub(super) async fn close(&mut self, cluster: &Cluster, terms: u64, limit: Duration) -> Result<()> {
        self.waiting = drained(cluster, limit).await?;
        self.disks = cluster.disk_statistics()?;
        self.terms = self::terms(cluster).await?.saturating_sub(terms);
        self.clear_commands = Counts::get(&cluster.sink.counts().clear_commands);
        self.log_findings = log_findings(cluster);
        Ok(())
    }

    /// Counts a fault that took effect, with its duplicates and gap. Returns the number of
    /// duplicates since the last call.
    pub fn note(&mut self, fault: &str, verdict: &Verdict, gap: Duration) -> usize {
        self.took_effect(fault);
        let duplicates = verdict.duplicates.saturating_sub(self.duplicates_before);
        self.duplicates_before = verdict.duplicates;
        let after = self.after.entry(fault.to_owned()).or_default();
        after.duplicates += duplicates;
        after.longest_gap = after.longest_gap.max(gap);
        duplicates
    }

    /// Counts a fault that took effect.
    pub fn took_effect(&mut self, fault: &str) {
        *self.faults.entry(fault.to_owned()).or_default() += 1;
    }

    /// Checks that no mail was lost or invented, that the faults explain all duplicates, and that
    /// the run did some work.
    ///
    /// # Errors
    /// Says which of these does not hold.
    pub fn hold(&self) -> Result<()> {
        self.verdict.holds()?;
        ensure!(self.verdict.duplicates <= self.allowed_duplicates, "too many duplicates: {self}");
        ensure!(self.verdict.permanent == 0, "a fault of ours became a 5xx: {self}");
        ensure!(self.waiting == 0, "the queue is not empty: {self}");
        ensure!(self.clear_commands == 0, "mail commands in clear: {self}");
        let panics = self.log_findings.get("panicked at").copied();
        ensure!(panics.unwrap_or_default() == 0, "a panic: {self}");
        ensure!(self.faults.values().sum::<usize>() > 0, "no fault took effect: {self}");
        ensure!(
            self.disks.power_losses < MIN_LOSSES_FOR_WAL_CHECK || self.disks.discarded_wal > 0,
            "no power loss took anything: {self}"
        );
        ensure!(self.verdict.accepted > 100, "hardly anything flowed: {self}");
        Ok(())
    }
}

/// The terms of all groups, added up.
///
/// # Errors
/// When the admin CLI fails.
pub async fn terms(cluster: &Cluster) -> Result<u64> {
    let status = cluster.admin_json(&["cluster", "status"]).await?;
    let groups = status.get("groups").and_then(Value::as_array).context("groups")?;
    Ok(groups.iter().map(|group| number(group, "term")).sum())
}

/// Messages that wait in the queue.
///
/// # Errors
/// When the admin CLI fails.
pub(super) async fn waiting(cluster: &Cluster) -> Result<u64> {
    let list = cluster.admin_json(&["queue", "list", "--limit", "1"]).await?;
    ensure!(list.get("totalWaiting").is_some(), "totalWaiting: {list}");
    Ok(number(&list, "totalWaiting"))
}

/// Waits up to `limit` for the queue to empty, and returns the number of messages left.
async fn drained(cluster: &Cluster, limit: Duration) -> Result<u64> {
    let began = Instant::now();
    loop {
        let waiting = waiting(cluster).await?;
        if waiting == 0 || awake::since(began) >= limit {
            return Ok(waiting);
        }
        tokio::time::sleep(Duration::from_millis(500)).await;
    }
}

/// Counts the panics, watchdog findings and errors in all logs.
fn log_findings(cluster: &Cluster) -> BTreeMap<String, usize> {
    let mut counts_by_line = BTreeMap::new();
    for line in ["panicked at", "nobody looked after", " ERROR "] {
        let counts = cluster.layout.names().into_iter().map(|name| cluster.log(&name).matches(line).count());
        counts_by_line.insert(line.trim().to_owned(), counts.sum());
    }
    counts_by_line
}
