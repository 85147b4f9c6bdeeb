//! Checks what a stolen volume reveals: with encryption, without it, and after mail was deleted
//! or secrets were removed.

mod stolen_disk;

use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use sealane_tests::cluster::Cluster;
use sealane_tests::layout::new_volume_key;
use sealane_tests::ledger::Ledger;
use sealane_tests::load::{self, Load};
use sealane_tests::policy::SERVED;
use sealane_tests::sink::{Action, Rule, Stage};
use sealane_tests::volume::VolumeCopy;
use sealane_tests::wait;
use serde_json::Value;

use crate::failed_starts::{contents, failed_start};

const TIMEOUT: Duration = Duration::from_secs(90);
const NODES: [&str; 3] = ["control-plane-1", "control-plane-2", "control-plane-3"];

const BODY: &str = "quick brown fox";
const PASSWORD: &str = "Zq7vKp2xWm9Rt4Ly";
const DKIM_KEY: &str = "PRIVATE KEY";

/// Returns the secrets that can be read from the files of a node's volume, without its key.
async fn revealed(cluster: &Cluster, node: &str) -> Result<Vec<&'static str>> {
    let copy = VolumeCopy::without_key(&cluster.layout, node).await?;
    Ok(copy.reveals(&[BODY, PASSWORD, DKIM_KEY]))
}

/// Returns a Destination document whose route has a login.
fn login(password: &str) -> String {
    format!(
        "---\nkind: Destination\nname: unused.example\ntls: {{ level: secure }}\n\
         route: {{ host: localhost, port: 9, login: {{ username: u, password: {password} }} }}\n"
    )
}

/// Applies a policy with a password and a DKIM key, and queues mail that the next hop defers.
async fn store_secrets(cluster: &Cluster) -> Result<Arc<Ledger>> {
    cluster.sink.script().add(Rule {
        stage: Stage::Mail,
        containing: String::new(),
        act: Action::Reply("451 4.3.0 not now".to_owned()),
        times: None,
    });
    let policy = fs::read_to_string(cluster.layout.config("policy"))?;
    let key = format!("---\nkind: DkimKey\nname: {SERVED}\nkeys:\n- selector: a\n");
    cluster.apply_policy(&(policy + &key + &login(PASSWORD))).await?;
    let ledger = Arc::new(Ledger::default());
    load::run(Load::new(cluster.all_targets(), 2).messages(10), &ledger).await;
    Ok(ledger)
}

async fn deliver(cluster: &Cluster, ledger: &Ledger) -> Result<()> {
    cluster.sink.script().clear();
    ledger.settle(cluster.sink.store(), TIMEOUT).await?.holds()
}

/// Checks what can be done with the `revision` of [`store_secrets`] once its secrets are erased.
async fn only_a_rollback_misses_the_erased_secrets(cluster: &Cluster, revision: &str) -> Result<()> {
    let diff = cluster.admin_json(&["policy", "diff", revision]).await?;
    ensure!(diff["removed"].as_array().map(Vec::len) == Some(2), "{diff}");

    // The same login with another password must not pass for the erased one.
    cluster.apply_policy(&login("another")).await?;
    let rollback = ["policy", "rollback", revision, "--yes"];
    let refusal = cluster.admin_json(&rollback).await.err();
    let refusal = format!("{:#}", refusal.context("the rollback succeeded")?);
    ensure!(
        refusal.contains("Destination/unused.example: route.login.password is no longer stored")
            && refusal.contains(&format!("sealane policy show {revision}")),
        "{refusal}"
    );
    Ok(())
}

/// Returns one field of each node in the output of `sealane encryption`.
fn column<'a>(output: &'a Value, field: &str) -> Vec<&'a str> {
    let nodes = output["nodes"].as_array().into_iter().flatten();
    nodes.filter_map(|node| node[field].as_str()).collect()
}

async fn restart(cluster: &mut Cluster, node: &str) -> Result<()> {
    cluster.kill(node)?;
    cluster.start(node)?;
    cluster.ready(node, TIMEOUT).await
}

fn replace_first_line(file: &Path, line: &str) -> Result<()> {
    let text = fs::read_to_string(file)?;
    let (_, rest) = text.split_once('\n').context("no line")?;
    Ok(fs::write(file, format!("{line}{rest}"))?)
}

#[tokio::test(flavor = "multi_thread")]
async fn existing_volumes_are_encrypted_and_their_keys_rotated_while_mail_flows() -> Result<()> {
    let builder = Cluster::builder().relays(1).settings(|s| {
        s.shards = 1;
        s.encryption = false;
    });
    let mut cluster = builder.start().await?;
    let ledger = store_secrets(&cluster).await?;
    wait::until("secrets on a volume without a key", TIMEOUT, || async {
        ensure!(revealed(&cluster, NODES[0]).await? == [BODY, PASSWORD, DKIM_KEY]);
        Ok(())
    })
    .await?;
    let off = cluster.admin_json(&["encryption", "status"]).await?;
    ensure!(column(&off, "state") == ["off"; 3], "{off}");
    ensure!(cluster.admin_json(&["encryption", "rotate"]).await.is_err());

    let flow = Load::new(cluster.all_targets(), 2).pause(Duration::from_millis(300));
    let flow = load::start(flow, &ledger);
    cluster.layout.settings.encryption = true;
    for node in cluster.layout.control_planes.clone() {
        cluster.layout.write_control_plane(&node)?;
        restart(&mut cluster, &node.name).await?;
    }
    let before = wait::until("encrypted volumes", TIMEOUT, || async {
        let status = cluster.admin_json(&["encryption", "status"]).await?;
        ensure!(column(&status, "state") == ["encrypted"; 3], "{status}");
        for node in NODES {
            let found = revealed(&cluster, node).await?;
            ensure!(found.is_empty(), "{node} reveals {found:?}");
        }
        Ok(status)
    })
    .await?;

    let files = NODES.map(|node| cluster.layout.volume_key(node));
    let old_key = fs::read_to_string(&files[0])?;
    for file in &files {
        fs::write(file, new_volume_key() + &fs::read_to_string(file)?)?;
    }
    let rotated = cluster.admin_json(&["encryption", "rotate"]).await?;
    ensure!(column(&rotated, "replaced") == column(&before, "fingerprint"), "{rotated}");
    let audit = cluster.admin_json(&["audit"]).await?.to_string();
    ensure!(audit.contains("encryption.rotate"), "{audit}");

    let both = fs::read_to_string(&files[0])?;
    replace_first_line(&files[0], "")?;
    cluster.kill(NODES[0])?;
    let volume = contents(&cluster.layout.data(NODES[0]))?;
    let log = failed_start(&mut cluster, NODES[0]).await?;
    ensure!(log.contains("encrypted with another key") && !log.contains("damage"), "{log}");
    ensure!(contents(&cluster.layout.data(NODES[0]))? == volume, "a file was changed");
    fs::write(&files[0], both.replace(&old_key, ""))?;
    cluster.start(NODES[0])?;
    cluster.ready(NODES[0], TIMEOUT).await?;

    flow.stop().await;
    deliver(&cluster, &ledger).await?;
    cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn doctor_reports_a_lost_key_and_a_rotation_rescues_the_volume() -> Result<()> {
    let builder = Cluster::builder().control_planes(1).relays(1);
    let builder = builder.settings(|s| (s.shards, s.encryption) = (1, true));
    let mut cluster = builder.start().await?;
    let ledger = store_secrets(&cluster).await?;
    let advises_rotation = || -> Result<bool> {
        let doctor = ["doctor", "--no-dns", "-o", "json"];
        let report = cluster.layout.admin().args(doctor).output()?.stdout;
        Ok(String::from_utf8(report)?.contains("sealane encryption rotate"))
    };
    let file = cluster.layout.volume_key(NODES[0]);
    fs::write(&file, new_volume_key() + &fs::read_to_string(&file)?)?;
    ensure!(!advises_rotation()?, "the key is on the second line");
    fs::remove_file(&file)?;
    ensure!(advises_rotation()?, "the file is deleted");
    fs::write(&file, new_volume_key())?;
    ensure!(advises_rotation()?, "the file has another key");

    cluster.admin_json(&["encryption", "rotate"]).await?;
    ensure!(!advises_rotation()?, "the volume has the new key");
    restart(&mut cluster, NODES[0]).await?;
    deliver(&cluster, &ledger).await?;
    cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn delivered_mail_and_removed_secrets_leave_every_idle_volume_though_a_member_is_down() -> Result<()> {
    let builder = Cluster::builder().relays(1).settings(|s| {
        s.shards = 1;
        s.encryption = false;
        let lines = NODES.map(|node| (node.to_owned(), "eraseWithin: 20s\n".to_owned()));
        s.control_lines.extend(lines);
    });
    let mut cluster = builder.start().await?;
    let (_, away) = cluster.leader_and_follower(1).await?;
    cluster.kill(&away)?;
    let ledger = store_secrets(&cluster).await?;
    let running: Vec<&str> = NODES.into_iter().filter(|node| *node != away).collect();
    let until_revealed = async |cluster: &Cluster, nodes: &[&str], expected: &[&str]| {
        wait::until("the secrets on the volumes", TIMEOUT, || async {
            for node in nodes {
                let found = revealed(cluster, node).await?;
                ensure!(found == expected, "{node} reveals {found:?}");
            }
            Ok(())
        })
        .await
    };
    until_revealed(&cluster, &running, &[BODY, PASSWORD, DKIM_KEY]).await?;
    deliver(&cluster, &ledger).await?;
    let key = format!("DkimKey/{SERVED}");
    let login = "Destination/unused.example";
    let remove = ["policy", "apply", "--remove", &key, "--remove", login];
    let removed = cluster.admin_json(&remove).await?["revision"].as_u64();
    let before = removed.context("a revision")? - 1;
    until_revealed(&cluster, &running, &[]).await?;
    only_a_rollback_misses_the_erased_secrets(&cluster, &before.to_string()).await?;

    cluster.start(&away)?;
    cluster.ready(&away, TIMEOUT).await?;
    until_revealed(&cluster, &NODES, &[]).await?;
    cluster.pass()
}
