//! Checks that a message has one connected OpenTelemetry trace across processes, that logs and
//! metrics are exported too, and that an unresponsive collector does not slow mail down.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use sealane_tests::cluster::Cluster;
use sealane_tests::collector::{Collector, Span, tree};
use sealane_tests::ledger::Ledger;
use sealane_tests::load::{self, ListenerKind, Load};
use sealane_tests::policy::{PASSWORD, SERVED, SUBMITTER};
use sealane_tests::wait;
use tokio::net::TcpListener;

/// The spans that every message must have, in chronological order.
const EXPECTED_SPANS: [&str; 5] = ["smtp.receive", "queue.enqueue", "raft.commit", "queue.apply", "delivery.attempt"];

fn has_all(spans: &[Span]) -> bool {
    EXPECTED_SPANS.iter().all(|name| spans.iter().any(|span| span.name == *name))
}

#[tokio::test(flavor = "multi_thread")]
async fn one_message_is_one_connected_trace_across_processes() -> Result<()> {
    let collector = Collector::start().await?;
    let endpoint = collector.endpoint();
    let cluster = Cluster::builder().settings(|s| s.otlp = Some(endpoint)).start().await?;
    let ledger = Arc::new(Ledger::default());
    load::run(Load::new(cluster.targets(ListenerKind::Submission), 1).messages(1), &ledger).await;
    ledger.settle(cluster.sink.store(), Duration::from_secs(20)).await?.holds()?;

    let spans = collector.trace_with(Duration::from_secs(30), has_all).await?;
    println!("{}", tree(&spans));
    let roots = spans.iter().filter(|span| !spans.iter().any(|other| other.id == span.parent)).count();
    ensure!(roots == 1, "{roots} roots: not one connected tree\n{}", tree(&spans));
    let services: BTreeSet<&str> = spans.iter().map(|span| span.service.as_str()).collect();
    let instances: BTreeSet<&str> = spans.iter().map(|span| span.instance.as_str()).collect();
    ensure!(services.len() >= 2 && instances.len() >= 2, "services {services:?} instances {instances:?}");
    let attempt = spans.iter().find(|span| span.name == "delivery.attempt");
    let facts = attempt.map(|span| format!("{:?}", span.attributes)).unwrap_or_default();
    ensure!(facts.contains("TLSv1.3"), "the attempt names no TLS version: {facts}");
    ensure!(facts.contains("250"), "the attempt names no remote reply: {facts}");
    let text = format!("{spans:?}");
    ensure!(!text.contains("quick brown fox") && !text.contains("demo-secret"), "content or credentials in a trace");
    cluster.pass()
}

/// The trace of an application that sends mail.
const APPLICATION_TRACE: &str = "4bf92f3577b34da6a3ce929d0e0e4736";
const TIMEOUT: Duration = Duration::from_secs(30);

async fn send_with_traceparent(cluster: &Cluster, listener: ListenerKind) -> Result<()> {
    let mut client = load::connect(cluster.targets(listener)[0], SUBMITTER, PASSWORD).await?;
    let content = format!("traceparent: 00-{APPLICATION_TRACE}-00f067aa0ba902b7-01\r\n\r\nx\r\n");
    let to = [format!("a@{SERVED}")];
    let reply = client.transaction("demo@client.example", &to, content.as_bytes()).await?;
    ensure!(reply.code == 250, "{reply}");
    client.quit().await;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn each_trace_is_a_message_and_its_logs_and_metrics_are_exported() -> Result<()> {
    let collector = Collector::start().await?;
    let mut cluster = Cluster::builder()
        .control_planes(1)
        .relays(1)
        .settings(|s| {
            s.otlp = Some(collector.endpoint());
            s.telemetry_lines = "  otlpSignals: [traces, metrics, logs]\n".to_owned();
        })
        .start()
        .await?;
    send_with_traceparent(&cluster, ListenerKind::Submission).await?;
    send_with_traceparent(&cluster, ListenerKind::Mx).await?;
    cluster.drained(TIMEOUT).await?;
    // A process that ends sends what is queued, and its metrics.
    let relay = cluster.layout.relays[0].name.clone();
    let control = cluster.layout.control_planes[0].name.clone();
    cluster.terminate(&relay, TIMEOUT).await?;
    cluster.terminate(&control, TIMEOUT).await?;
    wait::until("the metrics of both processes", TIMEOUT, || async {
        for name in ["sealane_contained_panics_total", "sealane_store_sync_seconds"] {
            ensure!(collector.has_metric(name), "no {name}");
        }
        Ok(())
    })
    .await?;

    let spans = collector.spans();
    let logs = collector.logs();
    let log = cluster.log(&relay);
    let roots: Vec<&Span> = spans.iter().filter(|span| span.parent.is_empty()).collect();
    let [submitted, relayed] = roots[..] else {
        anyhow::bail!("two messages, but these traces:\n{}", tree(&spans));
    };
    ensure!(submitted.links == [APPLICATION_TRACE], "{submitted:?}");
    ensure!(relayed.links.is_empty(), "{relayed:?}");
    let id = submitted.attributes.get("message.id").context("no id")?;
    for name in ["queue.enqueue", "delivery.attempt", "queue.record"] {
        let mut trace = spans.iter().filter(|span| span.trace == submitted.trace);
        let span = trace.find(|span| span.name == name).context(name)?;
        ensure!(span.attributes.get("message.id") == Some(id), "{span:?}");
    }
    for event in ["message received", "delivery attempt"] {
        let mut records = logs.iter().filter(|record| record.message == event);
        ensure!(records.any(|r| r.trace == submitted.trace), "{logs:?}");
        let mut lines = log.lines().filter(|line| line.contains(event));
        let field = format!(" trace_id={} ", submitted.trace);
        ensure!(lines.any(|line| line.contains(&field)), "{log}");
    }
    cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_collector_that_never_answers_does_not_slow_mail() -> Result<()> {
    // This listener never accepts or reads, so connections stay in its backlog.
    let silent = TcpListener::bind("127.0.0.1:0").await?;
    let endpoint = format!("http://{}", silent.local_addr()?);
    let mut took = Vec::new();
    for otlp in [None, Some(endpoint), Some("http://127.0.0.1:9".to_owned())] {
        let shown = format!("{otlp:?}");
        let cluster = Cluster::builder().alone().settings(|s| s.otlp = otlp).start().await?;
        let ledger = Arc::new(Ledger::default());
        load::run(Load::new(cluster.all_targets(), 4).messages(20), &ledger).await;
        let began = Instant::now();
        load::run(Load::new(cluster.all_targets(), 8).messages(300), &ledger).await;
        let verdict = ledger.settle(cluster.sink.store(), Duration::from_secs(30)).await?;
        println!("collector {shown}: {:.1} s {verdict}", began.elapsed().as_secs_f32());
        verdict.holds()?;
        ensure!(verdict.temporary + verdict.unknown + verdict.broken == 0, "{verdict}");
        took.push(began.elapsed());
        cluster.pass()?;
    }
    let slowest = took[1].max(took[2]);
    ensure!(slowest <= took[0] * 2 + Duration::from_secs(3), "without {:?}, with {slowest:?}", took[0]);
    Ok(())
}
