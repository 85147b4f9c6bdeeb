//! A submitter with `deduplicate` sends each message several times: to two relays at once, across a
//! failover, and to a cluster that was restored from a backup. Each is accepted and delivered once.

use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use sealane_tests::cluster::Cluster;
use sealane_tests::load::{self, ListenerKind, Target};
use sealane_tests::policy::{PASSWORD, SERVED, SUBMITTER};
use sealane_tests::wait;

const FROM: &str = "shop@client.example";
const TIMEOUT: Duration = Duration::from_secs(60);

struct Message {
    to: Vec<String>,
    content: Vec<u8>,
}

/// Returns messages to different recipients, which spreads them over the shards. The first is large
/// enough to be uploaded in chunks.
fn messages(name: &str) -> Vec<Message> {
    let message = |n: usize| {
        let to = vec![format!("{name}{n}@{SERVED}")];
        let size = if n == 0 { 3 << 20 } else { 2000 };
        let content = load::content(&load::token(), FROM, &to, size);
        Message { to, content }
    };
    (0..8).map(message).collect()
}

/// Returns the shard of a message, which is the first byte of its id in base32.
fn shard_of(id: &str) -> Result<u64> {
    let mut digits = id.chars().map(|c| "0123456789abcdefghjkmnpqrstvwxyz".find(c));
    let (Some(Some(high)), Some(Some(low))) = (digits.next(), digits.next()) else {
        bail!("not a message id: {id}");
    };
    Ok(u64::try_from(high * 8 + low / 4)?)
}

/// Sends a message until it is accepted, and returns the id in the reply.
async fn send(relay: Target, message: &Message) -> Result<String> {
    wait::until("a message accepted", TIMEOUT, || async {
        let mut client = load::connect(relay, SUBMITTER, PASSWORD).await?;
        let reply = client.transaction(FROM, &message.to, &message.content).await?;
        client.quit().await;
        ensure!(reply.code == 250, "{reply}");
        let text = reply.text();
        let id = text.split_whitespace().next_back().context("an id")?;
        Ok(id.to_owned())
    })
    .await
}

/// Sends each message to the first and the last relay at once, and returns the ids on which they
/// agree.
async fn send_twice(cluster: &Cluster, messages: &[Message]) -> Result<Vec<String>> {
    let relays = cluster.targets(ListenerKind::Submissions);
    let first = relays[0];
    let last = relays[relays.len() - 1];
    let mut ids = Vec::new();
    for message in messages {
        let (one, other) = tokio::try_join!(Box::pin(send(first, message)), Box::pin(send(last, message)))?;
        ensure!(one == other, "accepted as {one} and as {other}");
        ids.push(one);
    }
    Ok(ids)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_retry_gets_the_first_id_on_any_relay_after_a_failover_and_after_a_restore() -> Result<()> {
    let mut cluster = Cluster::builder().start().await?;
    let submitter =
        format!("kind: Submitter\nname: {SUBMITTER}\npassword: {PASSWORD}\nsenders: [\"*\"]\ndeduplicate: true\n");
    let folder = tempfile::tempdir()?;
    let policy = folder.path().join("policy.yaml");
    std::fs::write(&policy, submitter)?;
    let policy = policy.to_str().context("a path")?;
    cluster.admin_json(&["policy", "apply", "--wait", "-f", policy]).await?;
    let early = messages("early");
    let late = messages("late");
    let early_ids = send_twice(&cluster, &early).await?;
    // A delivery that the failover interrupts could be repeated, which is not the subject here.
    cluster.drained(TIMEOUT).await?;

    let home = shard_of(&early_ids[0])?;
    let (leader, _) = cluster.leader_and_follower(home).await?;
    cluster.kill(&leader)?;
    let repeated = send_twice(&cluster, &early).await?;
    ensure!(repeated == early_ids, "{early_ids:?} became {repeated:?}");
    let late_ids = send_twice(&cluster, &late).await?;
    let sent = early.len() + late.len();
    wait::until("all messages delivered", TIMEOUT, || async {
        let delivered = cluster.sink.store().count()?;
        ensure!(delivered >= sent, "{delivered} of {sent}");
        Ok(())
    })
    .await?;
    cluster.start(&leader)?;
    cluster.ready(&leader, TIMEOUT).await?;
    cluster.drained(TIMEOUT).await?;
    let delivered = cluster.sink.store().count()?;
    ensure!(delivered == sent, "{delivered} deliveries of {sent} messages");

    let backup = folder.path().join("backup.sealane");
    let backup = backup.to_str().context("a path")?;
    cluster.admin_json(&["backup", "create", "--to", backup]).await?;
    cluster.pass()?;
    let builder = Cluster::builder().control_planes(1).relays(1).bare();
    // With more shards, most keys have another home than before.
    let mut restored = builder.settings(|s| s.shards += 4).start().await?;
    restored.admin_json(&["restore", backup, "--yes"]).await?;
    restored.ready("relay-node-1", TIMEOUT).await?;
    let repeated = send_twice(&restored, &late).await?;
    ensure!(repeated == late_ids, "{late_ids:?} became {repeated:?}");
    restored.pass()
}
