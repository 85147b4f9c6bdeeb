//! Checks what `node list`, `doctor` and the logs show when nodes are dead, a disk hangs or next
//! hops fail.

use sealane_tests::{
    cluster::{Cluster, http_get},
    doctor::Diagnosis,
    ledger::Ledger,
    load::{self, ListenerKind, Load},
    policy::{self, PASSWORD, SERVED, SUBMITTER},
    ports,
    sink::{Action, Rule, Stage},
    wait,
};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, ensure};

const TIMEOUT: Duration = Duration::from_secs(90);
const SURVIVOR: &str = "control-plane-1";
const VICTIMS: [&str; 2] = ["control-plane-2", "control-plane-3"];

/// Waits until `node list` shows exactly the `dead` nodes as unreachable.
async fn listed_as_unreachable(cluster: &Cluster, dead: &[&str]) -> Result<()> {
    wait::until("the node list", TIMEOUT, || async {
        let list = cluster.admin_json(&["node", "list"]).await?;
        let nodes = list["nodes"].as_array().context("nodes")?;
        for node in nodes.iter().filter(|n| n["kind"] == "control-plane") {
            let is_dead = dead.iter().any(|name| node["name"] == *name);
            ensure!(node["state"] == "active", "{node}");
            ensure!(node["reachable"] == !is_dead, "{node}");
            ensure!(node["unreachableSince"].is_string() == is_dead, "{node}");
        }
        Ok(())
    })
    .await
}

/// Counts the lines in the survivor's log that contain all of `parts`.
fn count_lines(cluster: &Cluster, parts: &[&str]) -> usize {
    let complete = |line: &&str| parts.iter().all(|part| line.contains(part));
    cluster.log(SURVIVOR).lines().filter(complete).count()
}

async fn logged_once(cluster: &Cluster, parts: &[&str]) -> Result<()> {
    wait::until("a line in the log", TIMEOUT, || async {
        let count = count_lines(cluster, parts);
        ensure!(count == 1, "{count} lines with {parts:?}");
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn dead_nodes_are_shown_and_a_lost_quorum_is_one_error() -> Result<()> {
    let mut cluster = Cluster::builder().settings(|s| s.shards = 2).start().await?;
    listed_as_unreachable(&cluster, &[]).await?;
    ensure!(count_lines(&cluster, &["node unreachable"]) == 0);

    cluster.kill(VICTIMS[0])?;
    listed_as_unreachable(&cluster, &VICTIMS[..1]).await?;
    logged_once(&cluster, &[" WARN ", "node unreachable", VICTIMS[0]]).await?;
    wait::until("warnings, but no failure", TIMEOUT, || async {
        let doctor = Diagnosis::of(&cluster).await?;
        doctor.shows("node", &["warn: ", VICTIMS[0], "unreachable since 20"])?;
        doctor.shows("node", &[&format!("node replace {}", VICTIMS[0])])?;
        doctor.shows("copies", &["warn: ", "2 of its 3"])?;
        ensure!(doctor.about("copies").len() == 1, "{doctor:?}");
        ensure!(doctor.exit_code == Some(0), "{doctor:?}");
        Ok(())
    })
    .await?;
    ensure!(count_lines(&cluster, &["quorum lost"]) == 0);

    cluster.kill(VICTIMS[1])?;
    listed_as_unreachable(&cluster, &VICTIMS).await?;
    logged_once(&cluster, &[" ERROR ", "quorum lost"]).await?;
    logged_once(&cluster, &[" WARN ", "node unreachable", VICTIMS[1]]).await?;
    let doctor = Diagnosis::of(&cluster).await?;
    doctor.shows("node", &[VICTIMS[1], "unreachable since 20", "control-plane salvage"])?;
    doctor.shows("quorum", &["fail: "])?;
    ensure!(doctor.exit_code == Some(1), "{doctor:?}");

    for name in VICTIMS {
        cluster.start(name)?;
        logged_once(&cluster, &["node reachable again", name]).await?;
    }
    logged_once(&cluster, &["quorum restored"]).await?;
    listed_as_unreachable(&cluster, &[]).await?;
    ensure!(count_lines(&cluster, &["quorum lost"]) == 1);
    ensure!(count_lines(&cluster, &["node unreachable"]) == 2);
    cluster.pass()
}

/// Checks that `cluster status` and the metrics count `missing` replicas of shard 1 as not in sync.
async fn counted_as_out_of_sync(cluster: &Cluster, missing: usize) -> Result<()> {
    let tolerated = 1 - missing;
    let status = cluster.admin_json(&["cluster", "status"]).await?;
    ensure!(status["toleratedFailures"] == tolerated, "{status}");
    let replicas = status["groups"][1]["replicas"].as_array();
    let in_sync = replicas.context("replicas")?.iter().filter(|r| r["state"] == "in-sync" && r["lag"].is_u64());
    ensure!(in_sync.count() == 3 - missing, "{status}");
    let mut metrics = String::new();
    for node in &cluster.layout.control_planes {
        metrics += &http_get(node.metrics, "/metrics").await?;
    }
    for (name, value) in [("sealane_replicas_out_of_sync", missing), ("sealane_tolerated_failures", tolerated)] {
        let series = format!("{name}{{group=\"1\"}} ");
        let values: Vec<&str> = metrics.lines().filter_map(|l| l.strip_prefix(&series)).collect();
        ensure!(values == [value.to_string()], "{name}: {values:?}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn doctor_names_a_node_whose_syncs_hang() -> Result<()> {
    /// A sync that has begun cannot be shortened, so the recovery may take this long.
    const SYNC_MS: u64 = 12_000;
    let builder = Cluster::builder().settings(|s| s.shards = 1);
    let cluster = builder.relays(1).disks().start().await?;
    let (_, follower) = cluster.leader_and_follower(1).await?;
    let mail = Load::new(cluster.targets(ListenerKind::Mx), 1).pause(Duration::from_millis(200));
    let mail = load::start(mail, &Arc::new(Ledger::default()));

    cluster.slow_syncs(std::slice::from_ref(&follower), SYNC_MS)?;
    wait::until("a warning about the node", TIMEOUT, || async {
        counted_as_out_of_sync(&cluster, 1).await?;
        let doctor = Diagnosis::of(&cluster).await?;
        doctor.shows("node", &["warn: ", &follower, "not in sync", "its disk"])?;
        doctor.shows("copies", &["warn: ", "2 of its 3"])?;
        ensure!(doctor.about("node").len() == 1, "{doctor:?}");
        ensure!(doctor.about("copies").len() == 1, "{doctor:?}");
        ensure!(doctor.exit_code == Some(0), "{doctor:?}");
        Ok(())
    })
    .await?;

    cluster.slow_syncs(&[follower], 0)?;
    wait::until("all replicas in sync", TIMEOUT, || async {
        counted_as_out_of_sync(&cluster, 0).await?;
        let doctor = Diagnosis::of(&cluster).await?;
        ensure!(doctor.about("node").is_empty(), "{doctor:?}");
        doctor.shows("copies", &["ok: 3 replicas", "1 node may fail now"])
    })
    .await?;
    mail.stop().await;
    cluster.pass()
}

/// Submits a message, and waits until the queue shows that it was deferred with `reply`.
async fn defer(cluster: &Cluster, domain: &str, reply: &str) -> Result<()> {
    let target = cluster.targets(ListenerKind::Submission)[0];
    let mut client = load::connect(target, SUBMITTER, PASSWORD).await?;
    let to = [format!("ann@{domain}")];
    let sent = client.transaction("sender@client.example", &to, b"Subject: x\r\n\r\nx\r\n");
    let sent = sent.await?;
    ensure!(sent.code == 250, "{sent}");
    client.quit().await;
    wait::until("a deferred message", TIMEOUT, || async {
        let arguments = ["queue", "list", "--destination", domain];
        let list = cluster.admin_json(&arguments).await?;
        ensure!(list.to_string().contains(reply), "{list}");
        Ok(())
    })
    .await
}

fn always_reply(cluster: &Cluster, stage: Stage, reply: &str) {
    cluster.sink.script().add(Rule {
        stage,
        containing: String::new(),
        act: Action::Reply(reply.to_owned()),
        times: None,
    });
}

async fn route_served_domain(cluster: &Cluster, mailbox_server: SocketAddr) -> Result<()> {
    let document = policy::elsewhere(SERVED, mailbox_server, "[1h]");
    cluster.apply_policy(&document).await
}

#[tokio::test(flavor = "multi_thread")]
async fn doctor_names_a_failed_login_and_a_mailbox_server_that_is_down() -> Result<()> {
    let builder = Cluster::builder().settings(|s| s.shards = 2);
    let cluster = builder.delays("[1h]").start().await?;
    route_served_domain(&cluster, ports::free()?).await?;

    always_reply(&cluster, Stage::Rcpt, "450 4.7.1 greylisted");
    defer(&cluster, "ordinary.example", "greylisted").await?;
    wait::until("no finding for ordinary mail", TIMEOUT, || async {
        let doctor = Diagnosis::of(&cluster).await?;
        ensure!(doctor.about("delivery").is_empty(), "{doctor:?}");
        ensure!(doctor.exit_code == Some(0), "{doctor:?}");
        Ok(())
    })
    .await?;

    always_reply(&cluster, Stage::Mail, "530 5.7.0 log in first\u{1b}[2J");
    defer(&cluster, "partner.example", "log in first").await?;
    defer(&cluster, SERVED, "refused").await?;
    wait::until("both findings", TIMEOUT, || async {
        let doctor = Diagnosis::of(&cluster).await?;
        let login = [
            "for partner.example: the login at the next hop failed",
            "log in first?[2J",
            "correct route.login in Destination/*",
            "sealane queue retry --destination partner.example",
        ];
        doctor.shows("delivery", &login)?;
        let down = [SERVED, "the mailbox server was unreachable", "refused"];
        doctor.shows("delivery", &down)?;
        ensure!(doctor.exit_code == Some(0), "{doctor:?}");
        Ok(())
    })
    .await?;

    // Following the advice delivers the mail, and ends the warnings.
    cluster.sink.script().clear();
    route_served_domain(&cluster, cluster.sink.address()).await?;
    wait::until("no finding", TIMEOUT, || async {
        for domain in ["partner.example", SERVED] {
            let retry = ["queue", "retry", "--destination", domain];
            cluster.admin_json(&retry).await?;
        }
        let doctor = Diagnosis::of(&cluster).await?;
        ensure!(doctor.about("delivery").is_empty(), "{doctor:?}");
        ensure!(cluster.sink.store().count()? == 2, "not delivered");
        Ok(())
    })
    .await?;
    cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn doctor_names_a_failing_directory_and_relays_that_do_not_validate_dnssec() -> Result<()> {
    let builder = Cluster::builder().control_planes(1).relays(1);
    let cluster = builder.settings(|s| s.shards = 1).start().await?;
    let closed = ports::free()?;
    let documents = format!(
        "kind: Directory\nname: corp\nurl: ldaps://{closed}\nschema: openldap\nbase: dc=example\n---\n\
         kind: Domain\nname: corp.example\nrecipients: {{ directory: corp }}\nroute: '{closed}'\n"
    );
    cluster.apply_policy(&documents).await?;
    wait::until("both findings", TIMEOUT, || async {
        let target = cluster.targets(ListenerKind::Submission)[0];
        let mut client = load::connect(target, SUBMITTER, PASSWORD).await?;
        let to = ["ann@corp.example".to_owned()];
        let sent = client.transaction("sender@client.example", &to, b"Subject: x\r\n\r\nx\r\n");
        let sent = sent.await?;
        ensure!(sent.code == 451, "{sent}");
        client.quit().await;

        let doctor = Diagnosis::of(&cluster).await?;
        doctor.shows("directory", &["warn: Directory/corp", "cannot connect"])?;
        doctor.shows("DNSSEC", &["warn: validation is off at ", "is ignore"])?;
        ensure!(doctor.exit_code == Some(0), "{doctor:?}");
        Ok(())
    })
    .await?;
    cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn doctor_says_how_far_back_records_reach_and_how_long_free_space_would_last() -> Result<()> {
    let builder = Cluster::builder().control_planes(1).relays(1);
    let builder = builder.settings(|s| {
        s.shards = 1;
        s.history = Some("{ keep: 400d, messages: 1000 }".to_owned());
    });
    let cluster = builder.delays("[1h]").start().await?;
    // The shard counts mail from the entry that records its cluster version.
    wait::until("the findings about a new cluster", TIMEOUT, || async {
        let doctor = Diagnosis::of(&cluster).await?;
        doctor.shows("history", &["ok: there are no records", "is 400d"])?;
        doctor.shows("free space", &["ok: ", SURVIVOR, "has stored no mail"])
    })
    .await?;

    // Three messages a day are 1,200 in 400 days.
    always_reply(&cluster, Stage::Rcpt, "450 4.7.1 greylisted");
    for domain in ["one.example", "two.example", "three.example"] {
        defer(&cluster, domain, "greylisted").await?;
    }
    wait::until("the warnings", TIMEOUT, || async {
        let doctor = Diagnosis::of(&cluster).await?;
        let cut = "history.messages (1000) will cut them to 333d";
        doctor.shows("history", &["warn: ", cut, "history.messages to 1500 "])?;
        doctor.shows("proofs", &["warn: ", cut, "trace.retention"])?;
        doctor.shows("events", &["warn: records go back", "raise events.count"])?;
        doctor.shows("free space", &["ok: ", SURVIVOR, "without deliveries"])?;
        ensure!(doctor.exit_code == Some(0), "{doctor:?}");
        Ok(())
    })
    .await?;
    cluster.pass()
}
