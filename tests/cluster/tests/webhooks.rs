//! A webhook gets every event, although its endpoint is down at first, a leader is killed, and the
//! endpoint then drops connections and refuses some events.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use sealane_tests::cluster::Cluster;
use sealane_tests::policy::{PASSWORD, SUBMITTER};
use sealane_tests::sink::{Action, Rule, Stage};
use sealane_tests::smtp::Client;
use sealane_tests::wait;
use sealane_tests::webhook::{Answer, CREDENTIALS, Endpoint, SECRET};
use serde_json::Value;

const LIMIT: Duration = Duration::from_secs(60);
/// The recipient that the next hop does not know.
const UNKNOWN: &str = "gone@partner.example";
/// The recipient whose events the endpoint fails on.
const REFUSED: &str = "refused@partner.example";

fn recipients(prefix: &str) -> BTreeSet<String> {
    let address = |n: u32| format!("{prefix}{n}@partner.example");
    (0..24).map(address).collect()
}

/// Submits one message to each recipient. It retries, because a shard may be electing a leader.
async fn submit(cluster: &Cluster, recipients: &BTreeSet<String>) -> Result<()> {
    let relay = cluster.layout.relays[0].submission;
    let (mut client, _) = Client::starttls(relay).await?;
    client.auth_plain(SUBMITTER, PASSWORD).await?;
    for recipient in recipients {
        let to = std::slice::from_ref(recipient);
        let content = b"From: app@served.example\r\nSubject: hello\r\n\r\nHello\r\n";
        for attempt in 1.. {
            let reply = client.transaction("app@served.example", to, content).await?;
            if reply.code == 250 {
                break;
            }
            ensure!(attempt < 10, "{recipient}: {}", reply.text());
            client.command("RSET").await?;
        }
    }
    Ok(())
}

/// Waits until the endpoint has accepted events of one type for exactly these recipients.
async fn arrived(endpoint: &Endpoint, event_type: &str, expected: &BTreeSet<String>) -> Result<()> {
    wait::until(event_type, LIMIT, || async {
        let found = endpoint.recipients(event_type);
        let differing: Vec<_> = found.symmetric_difference(expected).collect();
        ensure!(differing.is_empty(), "missing or unexpected: {differing:?}");
        Ok(())
    })
    .await
}

/// Waits until `sealane webhook list` shows this many waiting events, and returns the webhook's row.
async fn listed(cluster: &Cluster, waiting: u64) -> Result<Value> {
    wait::until("the backlog", LIMIT, || async {
        let list = cluster.admin_json(&["webhook", "list"]).await?;
        ensure!(list["webhooks"][0]["waiting"] == waiting, "{list}");
        Ok(list["webhooks"][0].clone())
    })
    .await
}

async fn named_by_doctor(cluster: &Cluster) -> Result<()> {
    wait::until("a finding of doctor", LIMIT, || async {
        let report = cluster.admin_json(&["doctor", "--no-dns"]).await?;
        let check =
            report["checks"].as_array().context("checks")?.iter().find(|check| check["subject"] == "Webhook/app");
        let text = check.and_then(|check| check["text"].as_str());
        let is_named = text.is_some_and(|text| text.starts_with("failing: HTTP status 503"));
        ensure!(is_named, "{report}");
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn no_event_is_lost_to_a_failing_endpoint_or_a_failover() -> Result<()> {
    let builder = Cluster::builder().relays(1).settings(|s| s.shards = 2);
    let mut cluster = builder.start().await?;
    cluster.sink.script().add(Rule {
        stage: Stage::Rcpt,
        containing: UNKNOWN.to_owned(),
        act: Action::Reply("550 5.1.1 User unknown".to_owned()),
        times: None,
    });
    let endpoint = Endpoint::start(SocketAddr::from(([127, 0, 0, 1], 0))).await?;
    endpoint.answer_with(|_| Answer::Fail(503));
    let document = endpoint.document("app") + &format!("submitters: [{SUBMITTER}]\nformat: sns\n");
    cluster.apply_policy(&document).await?;

    // This mail does not wait until the leaders have noticed the webhook, nor for its endpoint.
    let mut early = recipients("early");
    early.extend([UNKNOWN, REFUSED].map(str::to_owned));
    submit(&cluster, &early).await?;
    cluster.drained(LIMIT).await?;
    named_by_doctor(&cluster).await?;
    let test = cluster.admin_json(&["webhook", "test", "app"]).await;
    ensure!(test.is_err(), "the test hides the failure: {test:?}");

    let (leader, _) = cluster.leader_and_follower(1).await?;
    cluster.kill(&leader)?;
    let mut requests = 0_u32;
    endpoint.answer_with(move |event| {
        requests += 1;
        if event["mail"]["destination"][0] == REFUSED {
            Answer::Fail(500)
        } else if requests.is_multiple_of(7) {
            Answer::Drop
        } else {
            Answer::Accept
        }
    });
    let late = recipients("late");
    submit(&cluster, &late).await?;

    // The bounce to the sender has no submitter, so it causes no event here.
    let mut expected = &early | &late;
    expected.remove(REFUSED);
    arrived(&endpoint, "Send", &expected).await?;
    expected.remove(UNKNOWN);
    arrived(&endpoint, "Delivery", &expected).await?;
    arrived(&endpoint, "Bounce", &BTreeSet::from([UNKNOWN.to_owned()])).await?;
    let bounces = endpoint.events("Bounce");
    ensure!(bounces.len() == 1 && bounces[0]["bounce"]["bounceSubType"] == "NoEmail", "{bounces:?}");
    listed(&cluster, 2).await?;

    // A changed document keeps the secrets that it omits, and its retries are due at once.
    endpoint.answer_with(|_| Answer::Accept);
    let changed = document.replace(CREDENTIALS, "***").replace("/events", "/v2");
    let changed = changed.replace(&format!("secret: whsec_{SECRET}\n"), "");
    cluster.apply_policy(&changed).await?;
    expected.insert(REFUSED.to_owned());
    arrived(&endpoint, "Delivery", &expected).await?;
    let row = listed(&cluster, 0).await?;
    ensure!(row["givenUp"] == 0 && row["expired"] == 0, "{row}");

    let before = endpoint.requests();
    let mut command = cluster.layout.admin();
    command.args(["webhook", "test", "app", "-o", "json"]);
    let done = tokio::task::spawn_blocking(move || command.output()).await??;
    ensure!(done.status.code() == Some(1), "a node is down: {done:?}");
    let test: Value = serde_json::from_slice(&done.stdout)?;
    ensure!(test["nodes"][1]["delivered"] == true, "{test}");
    ensure!(test["nodes"][2]["delivered"] == false, "{test}");
    ensure!(endpoint.requests() == before + 2, "one from each living node");
    for command in [&["policy", "get"][..], &["audit"], &["webhook", "list"]] {
        let shown = cluster.admin_json(command).await?.to_string();
        let has_secret = shown.contains(SECRET) || shown.contains(CREDENTIALS);
        ensure!(shown.contains("app") && !has_secret, "{shown}");
    }
    endpoint.check()?;
    cluster.pass()
}
