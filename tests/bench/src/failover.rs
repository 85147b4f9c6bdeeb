//! Measures how long no mail is accepted after a leader is killed, for a client that may use any
//! relay.

use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use sealane_tests::load::ListenerKind;
use serde::Serialize;

use crate::cases::Case;
use crate::load;
use crate::run::{Testbed, runtime};
use crate::times::Times;

/// How long the load runs before the kill. `MEASUREMENT_PERIOD` is how long it runs afterwards.
const WARM_UP: Duration = Duration::from_secs(3);
const MEASUREMENT_PERIOD: Duration = Duration::from_secs(6);
/// The timeout for a killed node to rejoin as a follower.
const REJOIN_TIMEOUT: Duration = Duration::from_secs(60);

/// The longest gap without a 250 after each kill, in milliseconds, sorted ascending.
#[derive(Debug, Clone, Serialize)]
pub(crate) struct Figures {
    pub(crate) gaps_ms: Vec<f64>,
}

impl Figures {
    pub(crate) fn longest_ms(&self) -> f64 {
        self.gaps_ms.last().copied().unwrap_or(0.0)
    }
}

/// Kills a shard's leader with SIGKILL `kills` times, each time for another shard, while mail
/// flows.
///
/// # Errors
/// When the cluster does not recover.
pub(crate) fn run(kills: usize) -> Result<Figures> {
    let mut bed = Testbed::start(3, 8, false)?;
    let mut gaps = Vec::new();
    for kill in 0..kills {
        let shard = 1 + (kill as u64 * 3) % 8;
        gaps.push(one(&mut bed, shard)?.as_secs_f64() * 1000.0);
        eprintln!("   leader of shard {shard} killed: longest gap {:.0} ms", gaps.last().copied().unwrap_or(0.0));
    }
    gaps.sort_by(f64::total_cmp);
    bed.cluster.pass()?;
    Ok(Figures { gaps_ms: gaps })
}

fn one(bed: &mut Testbed, shard: u64) -> Result<Duration> {
    // Ask for more messages than can be sent. The load is cancelled when the measurement ends.
    let case = Case { messages: 1_000_000, ..Case::base() };
    let times = Arc::new(Times::new(case.messages));
    bed.sink.record(Arc::clone(&times));
    times.begin();
    let loads = runtime("load", 1)?;
    let table = Arc::clone(&times);
    let targets = bed.targets(ListenerKind::Mx);
    let messages = load::messages(case.size);
    let load = loads.spawn(async move { load::run(&case, messages, targets, table).await });
    std::thread::sleep(WARM_UP);
    let leader = bed.main.block_on(bed.cluster.leader_and_follower(shard))?.0;
    let fault = Instant::now();
    bed.cluster.kill(&leader)?;
    std::thread::sleep(MEASUREMENT_PERIOD);
    let gap = times.longest_gap(fault).context("no gap")?;
    load.abort();
    loads.shutdown_timeout(Duration::from_secs(1));
    bed.cluster.start(&leader)?;
    let back = bed.cluster.ready(&leader, REJOIN_TIMEOUT);
    bed.main.block_on(back)?;
    Ok(gap)
}
