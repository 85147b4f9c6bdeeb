//! Measures how long `sealane message list` takes with a long history and a large backlog.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use anyhow::{Result, ensure};
use sealane_tests::load::ListenerKind;
use sealane_tests::{policy, tls, wait};
use tokio::task::JoinSet;

use crate::answers::ask;
use crate::load::{self, Connection};
use crate::run::{Testbed, runtime};

/// The number of connections that fill the history.
const CONNECTIONS: usize = 100;
/// The number of senders, who take turns.
const SENDERS: usize = 1000;
/// The size of a message in bytes, without its own subject and Message-ID.
const SIZE: usize = 1024;
/// The page size, in messages.
const PAGE: usize = 100;
/// On a saturated machine, a quarter of the history may still be queued when the last message is accepted.
const DELIVERY_TIMEOUT: Duration = Duration::from_secs(1800);

/// Has `ended` messages delivered, each with a recipient, a subject and a Message-ID of its own.
pub(crate) async fn fill_history(bed: &Testbed, ended: usize) -> Result<()> {
    let targets = bed.targets(ListenerKind::Mx);
    let loads = runtime("load", 1)?;
    let next = Arc::new(AtomicUsize::new(0));
    let mut workers = JoinSet::new();
    for target in targets.iter().cycle().take(CONNECTIONS) {
        workers.spawn_on(submit(*target, Arc::clone(&next), ended), loads.handle());
    }
    let outcomes = workers.join_all().await;
    loads.shutdown_background();
    outcomes.into_iter().collect::<Result<()>>()?;
    wait::until("the history delivered", DELIVERY_TIMEOUT, || async {
        let args = ["queue", "list", "--destination", policy::SERVED];
        let queued = bed.cluster.admin_json(&args).await?;
        let left = queued["messages"].as_array().map(Vec::len);
        ensure!(left == Some(0), "{left:?} or more are still queued");
        Ok(())
    })
    .await
}

async fn submit(target: SocketAddr, next: Arc<AtomicUsize>, ended: usize) -> Result<()> {
    let tls = tls::unverified_client()?;
    let mut connection = Connection::open(target, &tls).await?;
    let body = load::body(SIZE);
    loop {
        let n = next.fetch_add(1, Relaxed);
        if n >= ended {
            connection.quit().await;
            return Ok(());
        }
        let sender = n % SENDERS;
        let domain = policy::SERVED;
        let envelope = format!("MAIL FROM:<billing@shop{sender}.example>\r\nRCPT TO:<m{n}@{domain}>\r\nDATA\r\n");
        let kind = ["Invoice", "Reminder"][n % 2];
        let order = n * 7919 % 1_000_003;
        let fields = format!("Subject: {kind} {n} for your order {order}\r\nMessage-ID: <{n}@shop.example>\r\n");
        connection.send(envelope.as_bytes()).await?;
        for code in [b"250", b"250", b"354"] {
            connection.expect(code).await?;
        }
        let content = [fields.as_bytes(), body.as_slice()].concat();
        connection.send(&content).await?;
        connection.expect(b"250").await?;
    }
}

/// Returns each search's name, its arguments, and the number of messages that it should match.
/// Those that match nothing, or only the oldest message, pass over the whole index.
fn searches(waiting: usize, ended: usize) -> [(&'static str, &'static [&'static str], usize); 16] {
    [
        ("newest", &[], waiting + ended),
        ("sender", &["--from", "@shop7.example"], ended / SENDERS),
        ("submitter", &["--submitter", "small"], waiting / 10),
        ("deferred", &["--state", "deferred"], waiting / 2),
        ("part of subjects", &["--subject", "minder"], ended / 2),
        ("oldest delivered", &["--subject", "invoice 0 for"], 1),
        ("oldest waiting", &["--to", "<m1@d1.waiting.example>", "--from", "bulk"], 1),
        ("Message-ID", &["<0@shop.example>"], 1),
        ("nobody", &["--to", "nobody@else.example"], 0),
        ("two letters", &["zq"], 0),
        ("common words in another order", &["--subject", "order your"], 0),
        ("common words that never meet", &["for", "your", "invoice", "reminder"], 0),
        ("common conditions that never meet", &["--from", "billing@", "--to", "waiting"], 0),
        ("no client", &["--client", "192.0.2.0/24"], 0),
        ("no such state", &["--state", "held"], 0),
        ("no such day", &["--until", "2001-01-01"], 0),
    ]
}

/// Returns the run time of each search's command in seconds, by name.
pub(crate) async fn seconds(bed: &Testbed, waiting: usize, ended: usize) -> Result<BTreeMap<String, f64>> {
    let mut out = BTreeMap::new();
    let page = PAGE.to_string();
    for (name, filter, all) in searches(waiting, ended) {
        let args = [&["message", "list", "--limit", &page], filter].concat();
        let (seconds, answer) = ask(bed, name, &args).await?;
        let found = answer["messages"].as_array().map(Vec::len);
        ensure!(found == Some(all.min(PAGE)), "{name}: {found:?} of {all}");
        out.insert(name.to_owned(), seconds);
    }
    Ok(out)
}
