//! Measures what many idle or slow clients cost a relay in memory, and an ordinary client in
//! latency.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, ensure};
use nix::sys::resource::{Resource, getrlimit, setrlimit};
use sealane_tests::load::ListenerKind;
use sealane_tests::{policy, process};
use serde::Serialize;
use tokio::task::JoinSet;
use tokio::time::{Instant, interval_at};

use crate::cases::Case;
use crate::load::Connection;
use crate::run::{Testbed, runtime};
use crate::{report, waiting};

/// The number of connections that are opened concurrently.
const CONCURRENT_CONNECTS: usize = 50;
/// The interval at which a slow client sends data.
const SLOW_WRITE_INTERVAL: Duration = Duration::from_secs(1);
/// The bytes of content that a slow client sends each time, slightly above `sessions.minimumRate`.
const LINE: usize = 600;
/// The number of runs of the ordinary client, both alone and with the other clients.
const RUNS: usize = 3;

/// The results of this case.
#[derive(Debug, Clone, Serialize)]
pub(crate) struct Figures {
    /// The number of TLS connections that stay idle after EHLO.
    pub(crate) idle: usize,
    /// The relay's resident memory with all idle connections open, in bytes.
    pub(crate) memory: u64,
    /// The number of slow connections. Half send a command byte by byte, and half send a message
    /// line by line.
    pub(crate) slow: usize,
    /// The ordinary client's 99th percentile from the final dot to the 250, as the median of the
    /// runs.
    pub(crate) p99_ms_alone: f64,
    pub(crate) p99_ms_beside: f64,
}

/// Runs the case with `idle` idle connections, and then half as many slow ones. The ordinary client
/// sends `messages` messages in each run.
///
/// # Errors
/// When the relay closes one of the connections, or mail is lost.
pub(crate) fn run(idle: usize, messages: usize) -> Result<Figures> {
    let (_, max) = getrlimit(Resource::RLIMIT_NOFILE)?;
    setrlimit(Resource::RLIMIT_NOFILE, max, max)?;
    let room = u32::try_from(2 * idle)?;
    let bed = Testbed::start_with(3, 8, false, |cluster| cluster.relays(1).settings(|s| s.connections = room))?;
    let case = Case { connections: 1, messages, ..Case::base() };
    let p99_ms = |name: &str| {
        let runs = (0..RUNS).map(|_| bed.measure(&case));
        let runs = runs.collect::<Result<Vec<report::Figures>>>()?;
        runs.iter().for_each(|f| eprintln!("   {name}: {}", f.line()));
        anyhow::Ok(waiting::median(&runs, |f| f.reply_ms.p99))
    };
    let p99_ms_alone = p99_ms("alone")?;

    let others = runtime("others", 1)?;
    let mut open = others.block_on(connect(bed.targets(ListenerKind::Mx)[0], idle))?;
    let memory = process::resident(bed.cluster.pid(&bed.cluster.layout.relays[0].name)?)?;

    open.truncate(idle / 2);
    let slow = open.len();
    let mut drips = others.block_on(slow_down(open))?;
    let p99_ms_beside = p99_ms("beside")?;
    let ended = drips.try_join_next();
    ensure!(ended.is_none(), "a slow connection ended: {ended:?}");
    others.block_on(drips.shutdown());
    bed.cluster.pass()?;
    Ok(Figures { idle, memory, slow, p99_ms_alone, p99_ms_beside })
}

async fn connect(relay: SocketAddr, count: usize) -> Result<Vec<Connection>> {
    let tls = sealane_tests::tls::unverified_client()?;
    let mut opening = JoinSet::new();
    let mut open = Vec::new();
    while open.len() < count {
        while opening.len() < CONCURRENT_CONNECTS.min(count - open.len()) {
            let tls = Arc::clone(&tls);
            opening.spawn(async move { Connection::open(relay, &tls).await });
        }
        if let Some(opened) = opening.join_next().await {
            open.push(opened??);
        }
    }
    Ok(open)
}

/// Spawns a task per connection that sends slowly until the connection fails. Their writes are
/// staggered evenly.
async fn slow_down(open: Vec<Connection>) -> Result<JoinSet<Result<()>>> {
    let count = u32::try_from(open.len())?;
    let mut drips = JoinSet::new();
    let began = Instant::now();
    for (number, mut connection) in (0..).zip(open) {
        let drop = if number % 2 == 0 {
            connection.send(b"NOOP ").await?;
            "x".to_owned()
        } else {
            connection.envelope(0, policy::SERVED).await?;
            connection.send(b"Subject: slow\r\n\r\n").await?;
            "x".repeat(LINE - 2) + "\r\n"
        };
        let mut turns = interval_at(began + SLOW_WRITE_INTERVAL * number / count, SLOW_WRITE_INTERVAL);
        drips.spawn(async move {
            loop {
                turns.tick().await;
                connection.send(drop.as_bytes()).await?;
            }
        });
    }
    Ok(drips)
}
