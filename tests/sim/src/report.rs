//! The counters and violations of a run.
use crate::{disk::DiskCounts, ledger::Counts};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The counters of faults that took effect.
const FAULTS: [&str; 12] = [
    "power losses",
    "installs cut by a power loss",
    "kills",
    "relay kills",
    "storage aborts",
    "links cut",
    "links held",
    "clocks set wrong",
    "disks that stalled",
    "disks that were slow",
    "failed writes or syncs",
    "bits flipped",
];

const MANY: usize = 20;
const VERY_MANY: usize = 100;

/// The counters that must not be zero after `MANY` runs.
const NEEDED: [&str; 5] = [
    "power losses",
    "elections",
    "bytes of unsynced data discarded",
    "recipients delivered",
    "majorities verified on disk",
];

/// The further counters that must not be zero after `VERY_MANY` runs.
const NEEDED_OF_VERY_MANY: [&str; 16] = [
    "nodes that left",
    "repetitions recognised by their key",
    "recipients expired",
    "long outages of a leader",
    "relay kills",
    "links held",
    "storage aborts",
    "bits flipped",
    "damaged votes noticed at a start",
    "volumes set aside",
    "healings cut by a power loss",
    "second volumes that stayed down",
    "snapshots installed",
    "installs cut by a power loss",
    "states compared between nodes",
    "reports under an old epoch",
];

/// One run, or the sum of several.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct Report {
    /// The seed of the run.
    pub(crate) seed: u64,
    /// The hash over all events, which must be equal for two runs of a seed.
    pub(crate) hash: u64,
    /// The counters, by name.
    pub(crate) numbers: BTreeMap<String, u64>,
    /// Rules that were broken.
    pub(crate) violations: Vec<String>,
}

impl Report {
    /// Adds `n` to the counter `what`.
    pub(crate) fn count(&mut self, what: &str, n: u64) {
        *self.numbers.entry(what.to_owned()).or_default() += n;
    }

    /// Returns the value of the counter `what`.
    pub(crate) fn number(&self, what: &str) -> u64 {
        self.numbers.get(what).copied().unwrap_or(0)
    }

    pub(crate) fn disk(&mut self, d: &DiskCounts) {
        self.count("bytes that killed processes had not synced", d.killed_bytes);
        self.count("batches discarded", d.lost_batches);
        self.count("batches of them torn", d.torn);
        self.count("failed writes or syncs", d.errors);
        self.count("syncs after a failed one", d.after_error);
        self.count("stalled writes", d.stalls);
        self.count("slow syncs", d.slow);
        // Count one fault per disk, however many writes it affected.
        self.count("disks that stalled", u64::from(d.stalls > 0));
        self.count("disks that were slow", u64::from(d.slow > 0));
        self.count("syncs", d.syncs);
        self.count("batches written", d.batches);
        self.count("bits flipped", d.flips + d.flips_before);
        self.count("received snapshots damaged", d.spoiled);
        self.count("volumes set aside", d.set_aside);
    }

    pub(crate) fn mail(&mut self, c: &Counts) {
        self.count("offered", c.offered);
        self.count("acknowledged", c.accepted);
        self.count("refused", c.refused);
        self.count("withdrawn and refused", c.withdrawn);
        self.count("unanswered", c.silent);
        self.count("recipients delivered", c.delivered);
        self.count("duplicates", c.duplicates);
        self.count("recipients returned with a report", c.returned);
        self.count("recipients expired", c.expired);
        self.count("repetitions recognised by their key", c.repeated);
        self.count("leases", c.leases);
        self.count("reports under an old epoch", c.lies);
    }

    /// Faults that had an effect.
    pub(crate) fn faults(&self) -> u64 {
        FAULTS.iter().map(|f| self.number(f)).sum()
    }

    /// Returns the counters that are zero although `runs` runs should have increased them.
    pub(crate) fn missing(&self, runs: usize) -> Vec<&'static str> {
        let of_many = NEEDED.into_iter().filter(|_| runs >= MANY);
        let of_very_many = NEEDED_OF_VERY_MANY.into_iter().filter(|_| runs >= VERY_MANY);
        let never = |what: &&str| self.number(what) == 0;
        of_many.chain(of_very_many).filter(never).collect()
    }

    /// Returns whether the run proves nothing, because no fault took effect or no mail was
    /// acknowledged.
    pub(crate) fn is_idle(&self) -> bool {
        self.faults() == 0 || self.number("acknowledged in the storm") == 0
    }

    /// Adds the numbers of another run.
    pub(crate) fn add(&mut self, other: &Self) {
        for (what, n) in &other.numbers {
            self.count(what, *n);
        }
        self.violations.extend(other.violations.iter().cloned());
    }
}
