//! Measures the CPU use of a cluster through which no mail flows.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::Result;
use serde::Serialize;

use crate::cases::Case;
use crate::measure;
use crate::run::Testbed;

/// The results of this case.
#[derive(Debug, Clone, Serialize)]
pub(crate) struct Figures {
    /// The length of the measurement.
    pub(crate) seconds: u64,
    /// The CPU use in cores, by process.
    pub(crate) cores: BTreeMap<String, f64>,
}

/// Starts the cluster of the case `base` from the programs in `build`, lets it rest, and measures it for `period`.
///
/// # Errors
/// When it does not start, or a process ends.
pub(crate) fn run(period: Duration, build: &Path) -> Result<Figures> {
    let base = Case::base();
    let bed = Testbed::start_with(base.nodes, base.shards, false, |cluster| cluster.binaries(build.to_owned()))?;
    // The connections of the first messages close meanwhile.
    std::thread::sleep(period / 4);
    let cores = bed.main.block_on(cores(&bed, period))?;
    bed.cluster.pass()?;
    Ok(Figures { seconds: period.as_secs(), cores })
}

/// Returns the CPU use of each process over the next `period`, in cores.
pub(crate) async fn cores(bed: &Testbed, period: Duration) -> Result<BTreeMap<String, f64>> {
    let pids = bed.pids()?;
    let spent = || -> Result<Vec<f64>> { pids.values().map(|pid| Ok(measure::usage(*pid)?.cpu_seconds)).collect() };
    let began = Instant::now();
    let before = spent()?;
    tokio::time::sleep(period).await;
    let seconds = began.elapsed().as_secs_f64();
    let after = spent()?;
    let used = after.iter().zip(before).map(|(a, b)| (a - b) / seconds);
    Ok(pids.keys().cloned().zip(used).collect())
}
