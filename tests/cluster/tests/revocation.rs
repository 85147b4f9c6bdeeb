//! Checks that a revoked administrator, relay node or control-plane node is locked out of a running
//! cluster, and that its owner gets back in with a new certificate.

use std::fs;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use sealane_tests::cluster::{Cluster, http_get};
use sealane_tests::load::{self, ListenerKind};
use sealane_tests::policy::{PASSWORD, SUBMITTER};
use sealane_tests::sink::{Action, Rule, Stage};
use sealane_tests::{tools, wait};
use serde_json::Value;

const TIMEOUT: Duration = Duration::from_secs(60);

fn certificate(cluster: &Cluster, name: &str) -> String {
    cluster.layout.certificate(name).display().to_string()
}

/// Replaces the certificate and key of an identity, and keeps the old ones as `stolen`.
fn reissue(cluster: &Cluster, role: &str, name: &str) -> Result<()> {
    let layout = &cluster.layout;
    fs::rename(layout.certificate(name), layout.certificate("stolen"))?;
    fs::rename(layout.key(name), layout.key("stolen"))?;
    layout.issue(role, name)
}

/// Checks that a command exits with 1, and gives `reason`.
fn is_refused(command: &mut Command, reason: &str) -> Result<()> {
    let output = command.output()?;
    let error = String::from_utf8_lossy(&output.stderr);
    let is_refusal = output.status.code() == Some(1) && error.contains(reason);
    ensure!(is_refusal, "{command:?}: {}: {error}", output.status);
    Ok(())
}

/// Returns a command of the identity `name` that knows only the address of `node`.
fn ask_only(cluster: &Cluster, name: &str, node: &str) -> Result<Command> {
    let address = cluster.layout.control_planes.iter().find(|n| n.name == node).context("node")?.listen;
    let mut command = cluster.layout.cli_as(name);
    command.args(["policy", "get", "--control", &address.to_string()]);
    Ok(command)
}

/// Checks that the identity `name` refuses `node` as a server.
fn is_distrusted(cluster: &Cluster, name: &str, node: &str) -> Result<()> {
    let output = ask_only(cluster, name, node)?.output()?;
    let error = String::from_utf8_lossy(&output.stderr);
    let is_refusal = output.status.code() == Some(69) && error.contains("revoked certificate");
    ensure!(is_refusal, "{name}: {}: {error}", output.status);
    Ok(())
}

/// Waits until every node refuses the certificate `name`.
async fn until_locked_out(cluster: &Cluster, name: &str) -> Result<()> {
    for address in cluster.layout.control_addresses().split(',') {
        wait::until("a refusal", TIMEOUT, || async {
            let mut command = cluster.layout.cli_as(name);
            command.args(["policy", "get", "--control", address]);
            is_refused(&mut command, "is revoked")
        })
        .await?;
    }
    Ok(())
}

async fn until_accepted(cluster: &Cluster, name: &str) -> Result<()> {
    wait::until("an answer", TIMEOUT, || async {
        tools::run(cluster.layout.cli_as(name).args(["node", "list"])).map(drop)
    })
    .await
}

async fn until_not_ready(cluster: &Cluster, name: &str) -> Result<()> {
    let address = cluster.layout.metrics(name).context("metrics")?;
    wait::until(&format!("{name} not ready"), TIMEOUT, || async {
        let answer = http_get(address, "/readyz").await;
        ensure!(format!("{answer:?}").contains(" 503 "), "{answer:?}");
        Ok(())
    })
    .await
}

async fn until_logged(cluster: &Cluster, name: &str, from: u64, text: &str) -> Result<()> {
    wait::until(&format!("{name} logs {text:?}"), TIMEOUT, || async {
        let log = cluster.log_since(name, from);
        ensure!(log.contains(text), "{}", cluster.tail(name));
        Ok(())
    })
    .await
}

/// Submits one message to the first relay node, and repeats that until it is accepted.
async fn submit(cluster: &Cluster) -> Result<()> {
    let target = cluster.targets(ListenerKind::Submission)[0];
    wait::until("a 250", TIMEOUT, || async {
        let mut client = load::connect(target, SUBMITTER, PASSWORD).await?;
        let to = ["you@remote.example".to_owned()];
        let content = b"Subject: test\r\n\r\ntext\r\n";
        let reply = client.transaction("me@client.example", &to, content).await?;
        ensure!(reply.code == 250, "{reply}");
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_revoked_admin_stays_out_after_a_restart_and_a_restore() -> Result<()> {
    let mut cluster = Cluster::builder().relays(0).start().await?;
    let layout = cluster.layout.clone();
    for (role, name) in [("admin", "alice"), ("viewer", "victor")] {
        layout.issue(role, name)?;
        until_accepted(&cluster, name).await?;
    }
    for (caller, name, reason) in [
        ("admin", "alcie", "they have seen admin/admin, admin/alice"),
        ("admin", "admin", "would lock you out"),
        ("victor", "alice", "role viewer may not call"),
    ] {
        is_refused(layout.cli_as(caller).args(["pki", "revoke", name]), reason)?;
    }

    let revoke = ["pki", "revoke", "alice", "--reason", "laptop stolen"];
    let revoked = cluster.admin_json(&revoke).await?;
    ensure!(revoked["identity"] == "admin/alice", "{revoked}");
    until_locked_out(&cluster, "alice").await?;
    let list = cluster.admin_json(&["pki", "revocations"]).await?;
    ensure!(list["revocations"] == Value::from(vec![revoked]), "{list}");
    let audit = cluster.admin_json(&["audit"]).await?.to_string();
    ensure!(audit.contains("admin/alice: laptop stolen"), "{audit}");

    // The new certificate has the same dates as the stolen one.
    reissue(&cluster, "admin", "alice")?;
    until_locked_out(&cluster, "alice").await?;
    let [stolen, new] = ["stolen", "alice"].map(|name| certificate(&cluster, name));
    let reinstate_stolen = ["pki", "reinstate", &stolen];
    is_refused(layout.admin().args(reinstate_stolen), "counts as stolen")?;
    cluster.admin_json(&["pki", "reinstate", &new]).await?;
    until_accepted(&cluster, "alice").await?;
    until_locked_out(&cluster, "stolen").await?;

    let folder = tempfile::tempdir()?;
    let backup = folder.path().join("backup").display().to_string();
    let hold = ["queue", "hold", "--new", "--destination", "held.example"];
    let hold = [&hold[..], &["--reason", "repair"]].concat();
    cluster.admin_json(&hold).await?;
    let create = ["backup", "create", "--to", &backup];
    cluster.admin_json(&create).await?;
    let list = cluster.admin_json(&["pki", "revocations"]).await?;

    // One node starts alone, so it has only its own volume to learn from.
    for node in &layout.control_planes {
        cluster.kill(&node.name)?;
    }
    cluster.start(&layout.control_planes[0].name)?;
    let first_answer = wait::until("the node listens", TIMEOUT, || async {
        let output = layout.cli_as("stolen").args(["node", "list"]).output()?;
        ensure!(output.status.code() != Some(69), "no answer");
        Ok(String::from_utf8_lossy(&output.stderr).into_owned())
    });
    let first_answer = first_answer.await?;
    ensure!(first_answer.contains("is revoked"), "{first_answer}");
    for node in &layout.control_planes[1..] {
        cluster.start(&node.name)?;
    }
    cluster.control_plane_ready(TIMEOUT).await?;
    cluster.admin_json(&["pki", "unrevoke", "alice"]).await?;
    until_accepted(&cluster, "stolen").await?;
    let except_stolen = ["restore", &backup, "--yes", "--except", &stolen];
    is_refused(layout.admin().args(except_stolen), "counts as stolen")?;
    cluster.pass()?;

    let builder = Cluster::builder().control_planes(1).relays(0).bare();
    let target = builder.start().await?;
    target.admin_json(&["restore", &backup, "--yes"]).await?;
    let restored = target.admin_json(&["pki", "revocations"]).await?;
    ensure!(restored == list, "{restored}");
    // A hold on a destination is restored as well.
    let released = target.admin_json(&["queue", "release", "--all"]).await?;
    ensure!(released["destinations"][0] == "held.example", "{released}");
    target.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_revoked_relay_loses_its_streams_and_its_lease() -> Result<()> {
    let mut cluster = Cluster::builder().relays(2).start().await?;
    cluster.sink.script().add(Rule {
        stage: Stage::Rcpt,
        containing: String::new(),
        act: Action::Delay(Duration::from_secs(600)),
        times: Some(1),
    });
    submit(&cluster).await?;
    let holder = wait::until("a delivery in progress", TIMEOUT, || async {
        let is_connected = !cluster.sink.traffic().connections().is_empty();
        ensure!(is_connected, "no connection to the sink");
        let list = cluster.admin_json(&["queue", "list"]).await?;
        let holder = list["messages"][0]["recipients"][0]["leaseHolder"].as_str();
        let holder = holder.filter(|name| !name.is_empty());
        holder.map(str::to_owned).context("no lease")
    })
    .await?;

    let from = cluster.log_length(&holder);
    cluster.admin_json(&["pki", "revoke", &holder]).await?;
    until_not_ready(&cluster, &holder).await?;
    until_logged(&cluster, &holder, from, "no policy stream").await?;
    until_logged(&cluster, &holder, from, "is revoked").await?;
    // The first attempt never ends, so only the other relay node can deliver the message.
    cluster.drained(TIMEOUT).await?;
    let delivered = cluster.sink.store().count()?;
    ensure!(delivered == 1, "delivered {delivered} times");
    let nodes = cluster.admin_json(&["node", "list"]).await?.to_string();
    ensure!(!nodes.contains(&holder), "{nodes}");

    // The process picks up its new certificate without a restart.
    reissue(&cluster, "relay", &holder)?;
    let new = certificate(&cluster, &holder);
    cluster.admin_json(&["pki", "reinstate", &new]).await?;
    cluster.ready(&holder, TIMEOUT).await?;
    cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_revoked_leader_is_cut_off_and_the_quorum_is_kept() -> Result<()> {
    let mut cluster = Cluster::builder().relays(1).start().await?;
    let relay = cluster.layout.relays[0].name.clone();
    let (leader, follower) = cluster.leader_and_follower(0).await?;
    let from = cluster.log_length(&relay);
    cluster.admin_json(&["pki", "revoke", &leader]).await?;
    // The administrator knows at once, and a viewer after one command that reaches the other nodes.
    is_distrusted(&cluster, "admin", &leader)?;
    until_not_ready(&cluster, &leader).await?;
    cluster.layout.issue("viewer", "vera")?;
    wait::until("the viewer to learn of it", TIMEOUT, || async {
        tools::run(cluster.layout.cli_as("vera").args(["policy", "get"]))?;
        is_distrusted(&cluster, "vera", &leader)
    })
    .await?;
    until_logged(&cluster, &relay, from, "certificate is revoked").await?;
    submit(&cluster).await?;
    wait::until("the delivery", TIMEOUT, || async {
        ensure!(cluster.sink.store().count()? > 0, "nothing has arrived");
        Ok(())
    })
    .await?;

    let second = ["pki", "revoke", &follower];
    is_refused(cluster.layout.admin().args(second), "no majority left")?;

    reissue(&cluster, "control", &leader)?;
    let new = certificate(&cluster, &leader);
    cluster.admin_json(&["pki", "reinstate", &new]).await?;
    cluster.ready(&leader, TIMEOUT).await?;
    tools::run(&mut ask_only(&cluster, "admin", &leader)?)?;
    cluster.pass()
}
