//! Checks that the limits of a route hold for its host over all domains, and that `queue retry`
//! reaches a host that was silent.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use sealane_tests::cluster::Cluster;
use sealane_tests::load::{self, ListenerKind, Target};
use sealane_tests::policy::{self, PASSWORD, SUBMITTER};
use sealane_tests::sink::{Action, BlackHole, Rule, Stage};
use sealane_tests::wait;

const TIMEOUT: Duration = Duration::from_secs(60);
/// The connections that Microsoft 365 allows a mailbox. It answers any further one with 432.
const MAX_CONNECTIONS: usize = 3;
const DOMAINS: usize = 30;
/// A retry schedule under which mail that is deferred once does not arrive within a test.
const NO_RETRY: &str = "[1h]";

/// Submits one message to each of the `recipients`.
async fn submit(target: Target, recipients: &[String]) -> Result<()> {
    let content = b"From: ann@client.example\r\nSubject: x\r\n\r\nHello\r\n";
    let mut client = load::connect(target, SUBMITTER, PASSWORD).await?;
    for to in recipients.chunks(1) {
        let reply = client.transaction("ann@client.example", to, content).await?;
        ensure!(reply.code == 250, "{reply}");
    }
    client.quit().await;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_smart_host_gets_three_connections_for_thirty_domains() -> Result<()> {
    let builder = Cluster::builder().control_planes(1).relays(2);
    let cluster = builder.start().await?;
    let sink = &cluster.sink;
    let address = cluster.sink.address();
    // Slow the host down, so that the domains and the relays compete for its connections.
    sink.script().add(Rule {
        stage: Stage::Data,
        containing: String::new(),
        act: Action::Delay(Duration::from_millis(150)),
        times: None,
    });
    let host = address.ip();
    let port = address.port();
    let document = format!(
        "kind: Destination\nname: '*'\nretry: {{ delays: {NO_RETRY} }}\n\
         route: {{ host: {host}, port: {port}, limits: {{ connections: {MAX_CONNECTIONS} }} }}\n"
    );
    cluster.apply_policy_and_wait(&document).await?;

    let recipients: Vec<_> = (0..DOMAINS).map(|n| format!("bob@d{n}.example")).collect();
    let (first, second) = recipients.split_at(DOMAINS / 2);
    let targets = cluster.targets(ListenerKind::Submission);
    let other = *targets.last().context("a relay")?;
    tokio::try_join!(submit(targets[0], first), submit(other, second))?;
    cluster.drained(TIMEOUT).await?;

    let arrived = sink.store().count()?;
    ensure!(arrived == DOMAINS, "{arrived} messages");
    let peak = sink.traffic().peak();
    let opened = sink.traffic().connections().len();
    ensure!(peak <= MAX_CONNECTIONS, "{peak} connections at once");
    ensure!(opened < DOMAINS, "none of {opened} connections was reused");

    let explain = ["explain", "destination", "d0.example", "--dnssec", "ignore"];
    let explain = [&explain[..], &["--nameserver", "127.0.0.1:1"]].concat();
    let explained = cluster.admin_json(&explain).await?;
    let limits = &explained["routeLimits"];
    ensure!(limits["connections"] == MAX_CONNECTIONS, "{explained}");
    ensure!(limits["host"] == address.to_string(), "{explained}");
    cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_silent_lone_host_is_tried_at_once_after_queue_retry() -> Result<()> {
    let builder = Cluster::builder().control_planes(1).relays(1);
    let builder = builder.settings(|s| s.relay_lines += "delivery: { greetingTimeout: 2s }\n");
    let cluster = builder.start().await?;
    let anywhere = SocketAddr::from(([127, 0, 0, 1], 0));
    let host = BlackHole::start(anywhere, cluster.sink.address()).await?;
    host.close();
    let document = policy::elsewhere("lone.example", host.address(), NO_RETRY);
    cluster.apply_policy_and_wait(&document).await?;

    let target = cluster.targets(ListenerKind::Submission)[0];
    submit(target, &["bob@lone.example".to_owned()]).await?;
    wait::until("the deferral", TIMEOUT, || async {
        let list = cluster.admin_json(&["queue", "list"]).await?.to_string();
        ensure!(list.contains("host considered dead"), "{list}");
        Ok(())
    })
    .await?;

    // The host counts as dead for 30 seconds, so the only further attempt falls into that time.
    host.open();
    cluster.admin_json(&["queue", "retry", "--all"]).await?;
    cluster.drained(TIMEOUT).await?;
    ensure!(cluster.sink.store().count()? == 1);
    cluster.pass()
}
