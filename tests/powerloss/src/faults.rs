//! The faults that can be injected, and the file system's counters.

use std::time::Duration;

use serde::Serialize;

/// How much of the unsynced data survives a power cut.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PowerCut {
    /// Nothing survives.
    Lose,
    /// A random prefix of each file's dirty sectors survives, and so does a random prefix of the
    /// directory changes. The number is the seed.
    Torn(u64),
    /// Each dirty sector survives with probability one half, as if the disk reordered its writes.
    /// Directory changes survive as with `Torn`.
    Reordered(u64),
}

/// The file system's counters. A power cut does not reset them.
#[derive(Debug, Clone, Copy, Default, Serialize)]
pub struct Statistics {
    /// Bytes that a power cut would discard now, in whole sectors.
    pub unsynced: u64,
    /// Directory changes that a power cut would discard now.
    pub unsynced_names: u64,
    pub power_losses: u64,
    /// Bytes discarded by power cuts, in whole sectors. RocksDB's info log (`LOG`) is not counted,
    /// because it is never synced.
    pub discarded: u64,
    /// The part of `discarded` that belonged to write-ahead logs (`*.log`).
    pub discarded_wal: u64,
    /// Directory changes discarded by power cuts.
    pub discarded_names: u64,
    /// fsync, fdatasync and synchronous writes that were answered with success.
    pub syncs: u64,
    /// Syncs that reported success without persisting anything.
    pub lies: u64,
    /// Syncs that failed with an injected error.
    pub failed_syncs: u64,
    /// Writes that failed with an injected error.
    pub failed_writes: u64,
    /// Writes, or new files, that found no space.
    pub no_space: u64,
    /// Operations refused because the power was off.
    pub without_power: u64,
    /// Bytes written by processes.
    pub written: u64,
    /// Bytes that syncs made durable.
    pub persisted: u64,
    /// The total size of all files, in bytes.
    pub used: u64,
}

/// The faults that are currently active.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Faults {
    pub(crate) lying: bool,
    /// The number of upcoming syncs that will fail.
    pub(crate) failing_syncs: u64,
    /// The number of upcoming writes that will fail.
    pub(crate) failing_writes: u64,
    /// The maximum total size of all files, in bytes. With `None`, only the backing disk limits it.
    pub(crate) capacity: Option<u64>,
    /// How long a sync takes.
    pub(crate) sync_time: Duration,
    pub(crate) off: bool,
}
