//! What a run did, in numbers: a pass says nothing without them.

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

/// So many power losses never take nothing that promises are made of.
const MANY: u64 = 10;

/// New terms of one group, in a minute, from which on it is a storm.
const STORM: f32 = 6.0;
const GROUPS: f32 = 9.0;

/// Whether so many new `terms` of all groups are an election storm.
pub(super) fn is_storm(terms: u64, seconds: f32) -> bool {
    terms as f32 / GROUPS / (seconds / 60.0) >= STORM
}

/// See the module's documentation.
#[derive(Debug, Default)]
pub struct Quantities {
    pub verdict: Verdict,
    pub disks: Statistics,
    /// How often each fault took effect.
    pub faults: BTreeMap<String, usize>,
    /// Faults that found nothing to strike.
    pub void: usize,
    /// Terms of all groups that passed: every leader change is at least one.
    pub terms: u64,
    /// Changes of a group's leader, as seen after each fault.
    pub leader_changes: usize,
    /// What was seen until all was well again, by fault.
    pub after: BTreeMap<String, After>,
    /// Faults after which what was in the air may be given out again.
    pub may_repeat: usize,
    /// Times that the whole machine stopped: a pause of every process.
    pub stops: usize,
    /// Mail that the peer may have kept without an answer.
    pub kept_and_dropped: usize,
    /// Packets that the kernel dropped or refused.
    pub packets: u64,
    /// Times that a recipient was seen again under a higher epoch.
    pub epochs: usize,
    /// Octets in which nothing in clear was found.
    pub overheard: usize,
    /// Mail commands that the peer was sent in clear.
    pub clear_commands: u64,
    /// Messages in the queue at the end.
    pub waiting: u64,
    /// Messages that waited from the beginning to the end of the faults.
    pub backlog: usize,
    /// Most resident octets of a process, as seen after each fault.
    pub memory: u64,
    /// Lines in the logs that should not be there.
    pub said_by_logs: BTreeMap<String, usize>,
    duplicates_before: usize,
    /// Most duplicates that the faults explain.
    pub explained: usize,
    /// 250s for messages that were in the queue only when power was lost, added up over all power
    /// losses.
    pub at_stake: usize,
    pub seconds: f32,
}

/// What was seen from a fault on until all was well again.
#[derive(Debug, Default)]
pub struct After {
    pub duplicates: usize,
    pub longest_gap: Duration,
}

impl fmt::Display for Quantities {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{}", self.verdict)?;
        writeln!(
            f,
            "seconds={:.0} accepted/s={:.0} faults={} {:?} without-effect={} elections={} leader-changes={} at-stake={} duplicates={} of at most {}",
            self.seconds,
            self.verdict.accepted as f32 / self.seconds.max(1.0),
            self.faults.values().sum::<usize>(),
            self.faults,
            self.void,
            self.terms,
            self.leader_changes,
            self.at_stake,
            self.verdict.duplicates,
            self.explained,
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
            "backlog={} memory={} MiB at most, stops-of-the-machine={} packets-dropped={} new-epochs={} overheard={} octets \
             clear-commands={} waiting={} logs={:?}",
            self.backlog,
            self.memory >> 20,
            self.stops,
            self.packets,
            self.epochs,
            self.overheard,
            self.clear_commands,
            self.waiting,
            self.said_by_logs,
        )?;
        write!(
            f,
            "power-losses={} discarded={} octets ({} of write-ahead logs) and {} names, syncs={} lies={} failed-syncs={} \
             no-space={}",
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

impl Quantities {
    /// Reads what the cluster shows at the end of a run; `terms` is what it began with.
    ///
    /// # Errors
    /// When the admin CLI fails or a disk does not answer.
    pub(super) async fn close(
        &mut self,
        cluster: &Cluster,
        terms: u64,
        limit: Duration,
    ) -> Result<()> {
        self.waiting = drained(cluster, limit).await?;
        self.disks = cluster.disk_statistics()?;
        self.terms = self::terms(cluster).await?.saturating_sub(terms);
        self.clear_commands = Counts::get(&cluster.sink.counts().clear_commands);
        self.said_by_logs = said_by_logs(cluster);
        Ok(())
    }

    /// Counts an effect of a fault, and what came of it; gives the deliveries that were repeated
    /// since the last.
    pub fn note(&mut self, fault: &str, verdict: &Verdict, gap: Duration) -> usize {
        self.took_effect(fault);
        let duplicates = verdict.duplicates.saturating_sub(self.duplicates_before);
        self.duplicates_before = verdict.duplicates;
        let after = self.after.entry(fault.to_owned()).or_default();
        after.duplicates += duplicates;
        after.longest_gap = after.longest_gap.max(gap);
        duplicates
    }

    /// Counts an effect of a fault.
    pub fn took_effect(&mut self, fault: &str) {
        *self.faults.entry(fault.to_owned()).or_default() += 1;
    }

    /// Nothing lost, nothing invented, no more duplicates than explained, and not a run in which
    /// nothing happened.
    ///
    /// # Errors
    /// Says which of these does not hold.
    pub fn hold(&self) -> Result<()> {
        self.verdict.holds()?;
        ensure!(
            self.verdict.duplicates <= self.explained,
            "too many duplicates: {self}"
        );
        ensure!(
            self.verdict.permanent == 0,
            "a fault of ours became a 5xx: {self}"
        );
        ensure!(self.waiting == 0, "the queue is not empty: {self}");
        ensure!(self.clear_commands == 0, "mail commands in clear: {self}");
        let panics = self.said_by_logs.get("panicked at").copied();
        ensure!(panics.unwrap_or_default() == 0, "a panic: {self}");
        ensure!(
            self.faults.values().sum::<usize>() > 0,
            "no fault took effect: {self}"
        );
        ensure!(
            self.disks.power_losses < MANY || self.disks.discarded_wal > 0,
            "no power loss took anything: {self}"
        );
        ensure!(
            self.verdict.accepted > 100,
            "hardly anything flowed: {self}"
        );
        Ok(())
    }
}

/// The terms of all groups, added up.
///
/// # Errors
/// When the admin CLI fails.
pub async fn terms(cluster: &Cluster) -> Result<u64> {
    let status = cluster.admin_json(&["cluster", "status"]).await?;
    let groups = status
        .get("groups")
        .and_then(Value::as_array)
        .context("groups")?;
    Ok(groups.iter().map(|group| number(group, "term")).sum())
}

/// Messages that wait in the queue.
///
/// # Errors
/// When the admin CLI fails.
pub(super) async fn waiting(cluster: &Cluster) -> Result<u64> {
    let list = cluster
        .admin_json(&["queue", "list", "--limit", "1"])
        .await?;
    ensure!(list.get("totalWaiting").is_some(), "totalWaiting: {list}");
    Ok(number(&list, "totalWaiting"))
}

/// Messages that wait in the queue when nothing of the ledger is missing any more: none, at last
/// (I8).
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

/// Lines that nobody wants to see in a log, and how often they are there.
fn said_by_logs(cluster: &Cluster) -> BTreeMap<String, usize> {
    let mut said = BTreeMap::new();
    for line in ["panicked at", "nobody looked after", " ERROR "] {
        let names = cluster.layout.names().into_iter();
        let counts = names.map(|name| cluster.log(&name).matches(line).count());
        said.insert(line.trim().to_owned(), counts.sum());
    }
    said
}
