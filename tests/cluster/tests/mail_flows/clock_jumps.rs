//! Clocks that jump on all machines at once, and a downtime that looks the same.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use sealane_tests::cluster::{Cluster, http_get};
use sealane_tests::load::{self, ListenerKind};
use sealane_tests::policy::{PASSWORD, SUBMITTER};
use sealane_tests::sink::{Action, Rule, Stage};
use sealane_tests::{clocks, tools, wait};

use super::{TIMEOUT, arrived};

/// In seconds.
const DAY: i64 = 86_400;
const LIFETIME_DAYS: i64 = 5;
const CONFIRM: [&str; 2] = ["cluster", "confirm-time"];

struct Sent {
    token: String,
    id: String,
}

/// Starts a cluster whose next hop defers mail for `deferred@`.
async fn start(nodes: usize) -> Result<Cluster> {
    let builder = Cluster::builder().control_planes(nodes).relays(1);
    let builder = builder.settings(|s| (s.clocks, s.shards) = (true, 1));
    let cluster = builder.start().await?;
    let retry = format!("retry: {{ delays: [1s], lifetime: {LIFETIME_DAYS}d }}");
    let policy = format!(
        "kind: Destination\nname: remote.example\n{retry}\n---\n\
         kind: Destination\nname: later.example\nretry: {{ delays: [4h] }}\n"
    );
    cluster.apply_policy(&policy).await?;
    cluster.sink.script().add(Rule {
        stage: Stage::Rcpt,
        containing: "deferred@".to_owned(),
        act: Action::Reply("450 4.2.0 not yet".to_owned()),
        times: None,
    });
    Ok(cluster)
}

async fn send(cluster: &Cluster, local_part: &str) -> Result<Sent> {
    send_to(cluster, format!("{local_part}@remote.example")).await
}

async fn send_to(cluster: &Cluster, recipient: String) -> Result<Sent> {
    let token = load::token();
    let to = [recipient];
    let target = cluster.targets(ListenerKind::Submission)[0];
    let mut client = load::connect(target, SUBMITTER, PASSWORD).await?;
    let content = format!("X-Ledger: {token}\r\n\r\ntext\r\n");
    let sending = client.transaction("demo@served.example", &to, content.as_bytes());
    let reply = sending.await?;
    ensure!(reply.is(250, "2.0.0"), "{reply}");
    let text = reply.to_string();
    let id = text.split_whitespace().last().context("no id")?.to_owned();
    Ok(Sent { token, id })
}

/// Queues a message whose first attempt has failed, and whose second waits for the delay of `later.example`.
async fn back_off(cluster: &Cluster) -> Result<Sent> {
    cluster.sink.script().add(Rule {
        stage: Stage::Rcpt,
        containing: "@later.example".to_owned(),
        act: Action::Reply("450 4.2.0 come back later".to_owned()),
        times: Some(1),
    });
    let sent = send_to(cluster, "bob@later.example".to_owned()).await?;
    wait::until("the first attempt", TIMEOUT, || async {
        let shown = cluster.admin_json(&["queue", "show", &sent.id]).await?;
        ensure!(shown.to_string().contains("come back later"), "{shown}");
        Ok(())
    })
    .await?;
    Ok(sent)
}

fn set_clocks(cluster: &Cluster, days_ahead: i64) -> Result<()> {
    let mut names = cluster.layout.names().into_iter();
    names.try_for_each(|name| clocks::set(&cluster.layout.clock(&name), days_ahead * DAY))
}

/// Kills all processes, and starts them with their clocks `days_ahead`.
async fn restart(cluster: &mut Cluster, days_ahead: i64) -> Result<()> {
    let names = cluster.layout.names();
    names.iter().try_for_each(|name| cluster.kill(name))?;
    set_clocks(cluster, days_ahead)?;
    names.iter().try_for_each(|name| cluster.start(name))?;
    for name in &names {
        cluster.ready(name, TIMEOUT).await?;
    }
    Ok(())
}

/// Waits until the metrics of all nodes and `doctor` say that the time is unconfirmed, or is not.
async fn until_unconfirmed(cluster: &Cluster, expected: bool) -> Result<()> {
    let line = format!("\nsealane_clock_unconfirmed {}", u8::from(expected));
    for node in &cluster.layout.control_planes {
        wait::until(&line, TIMEOUT, || async {
            ensure!(http_get(node.metrics, "/metrics").await?.contains(&line));
            Ok(())
        })
        .await?;
    }
    let doctor = ["doctor", "--no-dns", "-o", "json"];
    let report = String::from_utf8(cluster.layout.admin().args(doctor).output()?.stdout)?;
    ensure!(report.contains("confirm-time") == expected, "{report}");
    Ok(())
}

/// Checks that the `queued` messages have their whole lifetime left, by a clock that is `days_ahead`,
/// and that they arrive once the next hop takes them.
async fn outlast(cluster: &Cluster, queued: &[Sent], days_ahead: i64) -> Result<()> {
    let now = jiff::Timestamp::now().as_second();
    for message in queued {
        let shown = cluster.admin_json(&["queue", "show", &message.id]).await?;
        let expiry: jiff::Timestamp = shown["expiresAt"].as_str().context("expiry")?.parse()?;
        let expected = now + (days_ahead + LIFETIME_DAYS) * DAY;
        ensure!(expiry.as_second().abs_diff(expected) < 3600, "{shown}");
    }
    cluster.sink.script().clear();
    cluster.admin_json(&["queue", "release", "--all"]).await?;
    cluster.drained(TIMEOUT).await?;
    for message in queued {
        arrived(cluster, &message.token).await?;
    }
    let all = cluster.sink.store().list()?;
    let has_dsn = all.iter().any(|m| m.envelope.reverse_path.is_empty());
    ensure!(!has_dsn, "a sender got a DSN");
    Ok(())
}

/// Returns the caveats about the clock that `proof verify` prints for the proof of a message.
fn clock_caveats(cluster: &Cluster, id: &str) -> Result<Vec<String>> {
    let page = cluster.layout.root.join("proof.html");
    let write = ["message", "proof", id, "--to"];
    tools::run(cluster.layout.admin().args(write).arg(&page))?;
    let verify = ["proof", "verify", "--output=table"];
    let verified = tools::run(cluster.layout.admin().args(verify).arg(&page))?;
    let printed = String::from_utf8(verified.stdout)?;
    let caveats = printed.lines().filter(|line| line.starts_with("clock "));
    Ok(caveats.map(str::to_owned).collect())
}

/// Ends a cluster, and returns one that is restored from a backup of all its records.
async fn restore(old: Cluster) -> Result<Cluster> {
    let folder = tempfile::tempdir()?;
    let [backup, passphrase] = ["backup", "passphrase"].map(|name| folder.path().join(name).display().to_string());
    std::fs::write(&passphrase, "correct horse battery staple\n")?;
    let passphrase = format!("--passphrase-file={passphrase}");
    old.admin_json(&["backup", "create", "--encrypt", &passphrase, "--to", &backup]).await?;
    old.pass()?;
    let builder = Cluster::builder().control_planes(1).relays(0).bare();
    let new = builder.settings(|s| s.shards = 1).start().await?;
    new.admin_json(&["restore", &backup, "--yes", &passphrase]).await?;
    Ok(new)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_clock_that_jumps_ahead_and_back_expires_nothing() -> Result<()> {
    let mut cluster = start(1).await?;
    let held = send(&cluster, "deferred").await?;
    cluster.admin_json(&["queue", "hold", "--reason=test", &held.id]).await?;
    let before = send(&cluster, "deferred").await?;

    set_clocks(&cluster, 30)?;
    until_unconfirmed(&cluster, true).await?;
    let delivered = send(&cluster, "bob").await?;
    arrived(&cluster, &delivered.token).await?;
    let refusal = cluster.admin_json(&CONFIRM).await.err();
    let refusal = refusal.context("a caller with the right time confirmed the wrong one")?;
    ensure!(format!("{refusal:#}").contains("not the caller's time"));
    restart(&mut cluster, 30).await?;
    until_unconfirmed(&cluster, true).await?;
    let during = send(&cluster, "deferred").await?;

    set_clocks(&cluster, 0)?;
    until_unconfirmed(&cluster, false).await?;
    let after = send(&cluster, "deferred").await?;
    outlast(&cluster, &[held, before, during, after], 0).await?;
    cluster.admin_json(&["message", "show", &delivered.id]).await?;
    cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn mail_outlasts_a_downtime_of_thirty_days() -> Result<()> {
    let mut cluster = start(3).await?;
    let before = send(&cluster, "slow-deferred").await?;
    let backed_off = back_off(&cluster).await?;

    restart(&mut cluster, 30).await?;
    until_unconfirmed(&cluster, true).await?;
    let during = send(&cluster, "deferred").await?;
    let delivered = send(&cluster, "bob").await?;
    arrived(&cluster, &delivered.token).await?;
    let evidence = ["trace", "show", &delivered.id];
    ensure!(cluster.admin_json(&evidence).await.is_err());

    let first = cluster.layout.control_planes[0].name.clone();
    let same_clock = cluster.layout.clock_environment(&first);
    tools::run(cluster.layout.admin().envs(same_clock).args(CONFIRM))?;
    until_unconfirmed(&cluster, false).await?;
    arrived(&cluster, &backed_off.token).await?;
    let audit = cluster.admin_json(&["audit"]).await?.to_string();
    ensure!(audit.contains("clock.confirm"), "{audit}");
    let after = send(&cluster, "deferred").await?;

    // After a second downtime, one node accepts the time by itself, and the others follow it.
    let path = cluster.layout.config(&first);
    let config = std::fs::read_to_string(&path)?;
    std::fs::write(path, config + "\nacceptClockJumpAfter: 1s\n")?;
    restart(&mut cluster, 60).await?;
    until_unconfirmed(&cluster, false).await?;
    // This attempt needs a renewal of its lease, although its stored expiry has passed.
    cluster.sink.script().add_standing(Rule {
        stage: Stage::Rcpt,
        containing: "slow-".to_owned(),
        act: Action::Delay(Duration::from_millis(4500)),
        times: None,
    });
    outlast(&cluster, &[before, during, after], 60).await?;
    cluster.admin_json(&evidence).await?;
    let caveats = clock_caveats(&cluster, &delivered.id)?;
    for expected in ["was behind from", "may have been wrong at acceptance"] {
        ensure!(caveats.iter().any(|c| c.contains(expected)), "{caveats:?}");
    }

    let restored = restore(cluster).await?;
    let inherited = clock_caveats(&restored, &delivered.id)?;
    let has_jump = inherited.iter().any(|c| c.contains("was behind from"));
    ensure!(has_jump, "{inherited:?}");
    restored.pass()
}

/// A step of less than an hour is followed at once, and needs no confirmation.
#[tokio::test(flavor = "multi_thread")]
async fn mail_that_a_small_step_of_the_clock_makes_due_is_delivered() -> Result<()> {
    let cluster = start(1).await?;
    cluster.apply_policy("kind: Destination\nname: later.example\nretry: { delays: [30m] }\n").await?;
    let backed_off = back_off(&cluster).await?;
    let mut names = cluster.layout.names().into_iter();
    names.try_for_each(|name| clocks::set(&cluster.layout.clock(&name), 50 * 60))?;
    arrived(&cluster, &backed_off.token).await?;
    cluster.pass()
}
