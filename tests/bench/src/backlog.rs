//! Queues a backlog for 1,000 destinations that defer all mail. Nine of ten messages come from one
//! sender.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use rustls::ClientConfig;
use sealane_tests::load::ListenerKind;
use sealane_tests::policy;
use tokio::task::JoinSet;

use crate::load::{self, Connection};
use crate::measure;
use crate::run::{Testbed, runtime};
use crate::sink::WAITING;

/// The number of destinations of the backlog. Destination 0 has a next hop of its own.
const DESTINATIONS: usize = 1000;
/// The number of connections that submit the backlog. One in ten belongs to the small sender.
const CONNECTIONS: usize = 100;
const SENDERS: [&str; 2] = ["small", "bulk"];
/// Without progress for this long the run has failed.
const STALL_TIMEOUT: Duration = Duration::from_secs(120);
/// The nodes count as idle when together they write less than `MAX_IDLE_BYTES` bytes in this
/// interval.
const IDLE_CHECK_INTERVAL: Duration = Duration::from_secs(5);
const MAX_IDLE_BYTES: u64 = 2 << 20;

/// Returns the policy of a backlog. Destination 0 is routed to `hole`, and all others to the sink.
pub(crate) fn documents(sink: SocketAddr, hole: SocketAddr) -> String {
    let mut text = policy::demo(sink, "[2s]");
    for sender in SENDERS {
        text += &format!("---\nkind: Submitter\nname: {sender}\npassword: {}\nsenders: [\"*\"]\n", policy::PASSWORD);
    }
    for (name, next) in [(format!(".{WAITING}"), sink), (format!("d0.{WAITING}"), hole)] {
        text += &format!(
            "---\nkind: Destination\nname: \"{name}\"\nroute: {{ host: {}, port: {} }}\n\
             tls: {{ level: encrypt }}\nretry: {{ delays: [4h], lifetime: 5d, tlsLifetime: 24h }}\n\
             limits: {{ connections: 20, messagesPerConnection: 100 }}\n",
            next.ip(),
            next.port()
        );
    }
    text
}

/// The state shared by the connections that submit the backlog.
struct Backlog {
    targets: Vec<SocketAddr>,
    tls: Arc<ClientConfig>,
    body: Vec<u8>,
    /// The next message number of each sender. Separate counters keep the ratio at exactly one to
    /// nine.
    next: [AtomicUsize; 2],
    count: usize,
}

/// Submits `count` messages of `size` bytes.
pub(crate) async fn fill(bed: &Testbed, count: usize, size: usize) -> Result<()> {
    let backlog = Arc::new(Backlog {
        targets: bed.targets(ListenerKind::Submission),
        tls: sealane_tests::tls::unverified_client()?,
        body: load::body(size),
        next: Default::default(),
        count,
    });
    let loads = runtime("load", 1)?;
    let mut workers = JoinSet::new();
    for number in 0..CONNECTIONS {
        workers.spawn_on(submit_backlog(Arc::clone(&backlog), number), loads.handle());
    }
    let ended = workers.join_all().await;
    // Dropping a runtime here would panic, and hide the error.
    loads.shutdown_background();
    ended.into_iter().collect()
}

/// Returns how many of `count` messages the small and the bulk sender each submit.
fn shares(count: usize) -> [usize; 2] {
    [count / 10, count - count / 10]
}

async fn submit_backlog(backlog: Arc<Backlog>, number: usize) -> Result<()> {
    let sender = usize::from(!number.is_multiple_of(10));
    let name = SENDERS[sender];
    let share = backlog.count / 10;
    let max = if sender == 0 { share } else { backlog.count - share };
    let target = backlog.targets[number % backlog.targets.len()];
    let mut connection = Connection::open(target, &backlog.tls).await?;
    connection.log_in(name).await?;
    loop {
        let n = backlog.next[sender].fetch_add(1, Relaxed);
        if n >= max {
            connection.quit().await;
            return Ok(());
        }
        let domain = n % DESTINATIONS;
        let envelope = format!("MAIL FROM:<{name}@client.example>\r\nRCPT TO:<m{n}@d{domain}.{WAITING}>\r\nDATA\r\n");
        connection.send(envelope.as_bytes()).await?;
        connection.expect(b"250").await?;
        connection.expect(b"250").await?;
        connection.expect(b"354").await?;
        connection.send(&backlog.body).await?;
        connection.expect(b"250").await?;
    }
}

/// Waits until every message but those to destination 0 was attempted once.
pub(crate) async fn attempted(bed: &Testbed, count: usize) -> Result<()> {
    // Each sender starts with destination 0, so round its share of that up.
    let holed: usize = shares(count).map(|n| n.div_ceil(DESTINATIONS)).iter().sum();
    let mut last = 0;
    let mut since = Instant::now();
    loop {
        let now = bed.sink.deferred();
        if now >= (count - holed) as u64 {
            return Ok(());
        }
        if now > last {
            last = now;
            since = Instant::now();
        }
        ensure!(since.elapsed() < STALL_TIMEOUT, "{now} of {count} attempted, then nothing for {STALL_TIMEOUT:?}");
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
}

/// Waits until no node writes more than an idle one does.
pub(crate) async fn until_idle(bed: &Testbed) -> Result<()> {
    let written = || -> Result<u64> {
        let pids = bed.pids()?;
        pids.values().map(|pid| Ok(measure::usage(*pid)?.written)).sum()
    };
    let began = Instant::now();
    let mut before = written()?;
    while began.elapsed() < STALL_TIMEOUT {
        tokio::time::sleep(IDLE_CHECK_INTERVAL).await;
        let now = written()?;
        if now - before < MAX_IDLE_BYTES {
            break;
        }
        before = now;
    }
    eprintln!("   at rest after {:.0} s", began.elapsed().as_secs_f64());
    Ok(())
}

/// Returns the number of queued messages.
pub(crate) async fn waiting(bed: &Testbed) -> Result<u64> {
    let status = bed.cluster.admin_json(&["queue", "list"]).await?;
    let total = status.get("totalWaiting").or(status.get("total_waiting"));
    total.and_then(serde_json::Value::as_u64).with_context(|| format!("total waiting in {status}"))
}

/// Returns the id of the message `offset` places after the middle of a backlog of `count` messages.
pub(crate) async fn middle(bed: &Testbed, count: usize, offset: usize) -> Result<String> {
    // Only the bulk sender's numbers go this far, so one message matches.
    let [_, bulk] = shares(count);
    let to = format!("m{}@", bulk / 2 + offset);
    let list = bed.cluster.admin_json(&["queue", "list", "--to", &to]).await?;
    let id = list["messages"][0]["id"].as_str();
    Ok(id.with_context(|| format!("no message to {to}"))?.to_owned())
}
