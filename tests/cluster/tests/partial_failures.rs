//! Checks that mail flows when a link is missing, a machine is cloned or rebuilt, or a host ignores one
//! source address, and that `doctor` says what is wrong.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use sealane_tests::cluster::Cluster;
use sealane_tests::doctor::{self, Diagnosis};
use sealane_tests::ledger::Ledger;
use sealane_tests::load::{self, ListenerKind, Load, Running};
use sealane_tests::policy::{self, PASSWORD, SERVED, SUBMITTER};
use sealane_tests::wait;
use tokio::net::{TcpListener, TcpStream};

const TIMEOUT: Duration = Duration::from_secs(60);
const NODES: [&str; 3] = ["control-plane-1", "control-plane-2", "control-plane-3"];
const RELAYS: [&str; 2] = ["relay-node-1", "relay-node-2"];

fn steady_mail(cluster: &Cluster, ledger: &Arc<Ledger>) -> Running {
    let load = Load::new(cluster.targets(ListenerKind::Mx), 8);
    load::start(load.pause(Duration::from_millis(500)), ledger)
}

/// Sends a few messages through the first relay, and requires that they arrive within `limit`.
async fn delivers_within(cluster: &Cluster, limit: Duration) -> Result<()> {
    let ledger = Arc::new(Ledger::default());
    let before = cluster.sink.store().count()?;
    let first = cluster.targets(ListenerKind::Mx)[..1].to_vec();
    load::run(Load::new(first, 1).messages(5), &ledger).await;
    wait::until("five deliveries", limit, || async {
        ensure!(cluster.sink.store().count()? >= before + 5);
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn mail_flows_although_nobody_can_call_the_leader_of_group_0() -> Result<()> {
    let cluster = Cluster::builder().links().start().await?;
    let ledger = Arc::new(Ledger::default());
    let mail = steady_mail(&cluster, &ledger);
    let (leader, _) = cluster.leader_and_follower(0).await?;
    let links = cluster.links.as_ref().context("links")?;
    for caller in NODES.iter().chain(&RELAYS).filter(|name| **name != leader) {
        links.block_calls(caller, &leader);
    }
    let diagnosis = doctor::compare(&cluster, &ledger, true).await?;
    diagnosis.shows("node", &[&leader, "unreachable"])?;
    links.heal();
    mail.stop().await;
    ledger.settle(cluster.sink.store(), 2 * TIMEOUT).await?.holds()?;
    cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_relay_without_a_link_to_the_coordinator_delivers_and_doctor_names_the_link() -> Result<()> {
    let cluster = Cluster::builder().links().default_shards().start().await?;
    let ledger = Arc::new(Ledger::default());
    let (leader, _) = cluster.leader_and_follower(0).await?;
    let links = cluster.links.as_ref().context("links")?;
    links.block_calls(RELAYS[0], &leader);
    // The other relay reaches only the leader, which therefore stays, and it cannot take the first one's mail.
    for node in NODES.iter().filter(|node| **node != leader) {
        links.block_calls(RELAYS[1], node);
    }
    let mail = steady_mail(&cluster, &ledger);
    let diagnosis = doctor::compare(&cluster, &ledger, true).await?;
    diagnosis.shows("link", &["warn", &format!("{} cannot reach {leader}", RELAYS[0])])?;
    links.heal();
    mail.stop().await;
    ledger.settle(cluster.sink.store(), 2 * TIMEOUT).await?.holds()?;
    cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_change_reaches_a_relay_whose_node_is_cut_off_and_doctor_names_one_that_is_behind() -> Result<()> {
    let cluster = Cluster::builder().links().start().await?;
    let links = cluster.links.as_ref().context("links")?;
    let target = cluster.targets(ListenerKind::Submission)[0];
    let mut old = PASSWORD.to_owned();
    // The first relay follows one of them.
    for node in NODES {
        links.heal();
        cluster.wait_in_sync(TIMEOUT).await?;
        for other in NODES.iter().filter(|other| **other != node) {
            links.block_calls(node, other);
            links.block_calls(other, node);
            if node == NODES[2] {
                links.block_calls(RELAYS[1], other);
            }
        }
        let new = format!("password-without-{node}");
        let change = format!("kind: Submitter\nname: {SUBMITTER}\npassword: {new}\nsenders: '*'\n");
        wait::until("a commit", TIMEOUT, || cluster.apply_policy(&change)).await?;
        wait::until("INV-20: the refusal of the old password", Duration::from_secs(15), || async {
            let refusal = load::connect(target, SUBMITTER, &old).await.err().context("it still works")?;
            ensure!(refusal.to_string().contains("535"), "{refusal:#}");
            Ok(())
        })
        .await?;
        load::connect(target, SUBMITTER, &new).await?;
        old = new;
    }
    wait::until("doctor names the relay that reaches no current node", TIMEOUT, || async {
        let diagnosis = Diagnosis::of(&cluster).await?;
        ensure!(diagnosis.shows("relay node", &[RELAYS[0], "is behind"]).is_err(), "{diagnosis:?}");
        diagnosis.shows("relay node", &["warn", RELAYS[1], "is behind"])
    })
    .await?;
    links.heal();
    cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_hold_reaches_the_leader_of_a_shard_that_is_cut_off_from_the_leader_of_group_0() -> Result<()> {
    const MESSAGES: usize = 40;
    let cluster = Cluster::builder().links().default_shards().relays(1).start().await?;
    let links = cluster.links.as_ref().context("links")?;
    let (leader, stale) = wait::until("a shard with another leader than group 0", TIMEOUT, || async {
        let (leader, _) = cluster.leader_and_follower(0).await?;
        for shard in (1..=8).rev() {
            let (other, _) = cluster.leader_and_follower(shard).await?;
            if other != leader {
                return Ok((leader, other));
            }
        }
        anyhow::bail!("{leader} leads all")
    })
    .await?;
    // Without a relay, the third node takes no shard over.
    let third = NODES.iter().find(|node| **node != leader && **node != stale).context("a third node")?;
    for (caller, called) in [(RELAYS[0], *third), (&leader, &stale), (&stale, &leader)] {
        links.block_calls(caller, called);
    }
    let hold = ["queue", "hold", "--destination", "held.example", "--new", "--reason", "test"];
    wait::until("the hold", TIMEOUT, || cluster.admin_json(&hold)).await?;
    wait::until("INV-20: the hold at the shard's leader", Duration::from_secs(15), || async {
        ensure!(cluster.log(&stale).contains("a relay reports holds"));
        Ok(())
    })
    .await?;
    let load = Load::new(cluster.targets(ListenerKind::Submission), 4).messages(MESSAGES);
    load::run(load.clone().to_domain("held.example"), &Arc::default()).await;
    // This mail is queued behind it in every shard.
    load::run(load, &Arc::default()).await;
    let delivered = wait::until("the mail that is not held", TIMEOUT, || async {
        let list = cluster.admin_json(&["queue", "list", "--destination", SERVED]).await?;
        ensure!(list["messages"].as_array().is_some_and(Vec::is_empty), "{list}");
        cluster.sink.store().count()
    })
    .await?;
    ensure!(delivered == MESSAGES, "{delivered} messages were delivered, and {MESSAGES} were not held");
    links.heal();
    cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_relay_resumes_after_its_clone_has_gone() -> Result<()> {
    let mut cluster = Cluster::builder().control_planes(1).start().await?;
    cluster.terminate(RELAYS[1], TIMEOUT).await?;
    let config = cluster.layout.config(RELAYS[1]);
    let mut cloned = std::fs::read_to_string(&config)?;
    for own in ["name: relay-node-2\n", "relay-node-2.crt", "relay-node-2.key"] {
        cloned = cloned.replace(own, &own.replace('2', "1"));
    }
    std::fs::write(&config, cloned)?;
    cluster.start(RELAYS[1])?;
    wait::until("doctor names the clone", TIMEOUT, || async {
        Diagnosis::of(&cluster).await?.shows("relay node", &["2 processes run as", RELAYS[0]])
    })
    .await?;
    delivers_within(&cluster, Duration::from_secs(20)).await?;
    let opened = cluster.log(RELAYS[0]).matches("delivery stream open").count();
    ensure!(opened == 1, "the original was evicted {opened} times");
    cluster.kill(RELAYS[1])?;
    delivers_within(&cluster, Duration::from_secs(20)).await?;
    cluster.start(RELAYS[1])?;
    cluster.pass()
}

/// Passes connections on to `sink`, except that those from `ignored` get no greeting.
async fn ignore_source(listener: TcpListener, sink: SocketAddr, ignored: IpAddr) -> Result<()> {
    let mut silent = Vec::new();
    loop {
        let (mut client, peer) = listener.accept().await?;
        if peer.ip() == ignored {
            silent.push(client);
            continue;
        }
        let mut server = TcpStream::connect(sink).await?;
        tokio::spawn(async move { tokio::io::copy_bidirectional(&mut client, &mut server).await });
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_source_address_that_gets_no_greeting_delays_no_other_submitter_for_long() -> Result<()> {
    let cluster = Cluster::builder().start().await?;
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let mut documents = policy::elsewhere("shared.example", listener.local_addr()?, "[1h]");
    documents += &format!(
        "\n---\nkind: Submitter\nname: ignored\npassword: {PASSWORD}\nsenders: '*'\negress: {{address: 127.0.0.9}}\n"
    );
    cluster.apply_policy_and_wait(&documents).await?;
    let host = tokio::spawn(ignore_source(listener, cluster.sink.address(), [127, 0, 0, 9].into()));
    let load = || Load::new(cluster.targets(ListenerKind::Submission), 2).to_domain("shared.example");
    let ignored = Load { user: "ignored".to_owned(), ..load().messages(60) };
    load::run(ignored, &Arc::default()).await;
    let ledger = Arc::new(Ledger::default());
    load::run(load().messages(6), &ledger).await;
    let verdict = ledger.settle(cluster.sink.store(), Duration::from_secs(45)).await?;
    verdict.holds()?;
    host.abort();
    cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_that_rebuilt_machines_bootstrap_is_not_merged_and_gets_no_relay() -> Result<()> {
    let mut cluster = Cluster::builder().relays(1).start().await?;
    let old = cluster.admin_json(&["cluster", "status"]).await?;
    let old = old["clusterId"].as_str().context("clusterId")?;
    for node in NODES {
        cluster.kill(node)?;
    }
    for node in &NODES[..2] {
        cluster.empty_volume(node)?;
        cluster.start(node)?;
    }
    wait::until("the relay ignores the second cluster", TIMEOUT, || async {
        ensure!(cluster.log(RELAYS[0]).contains("belongs to another cluster"));
        Ok(())
    })
    .await?;
    let new = cluster.admin_json(&["cluster", "status"]).await?;
    let new = new["clusterId"].as_str().context("clusterId")?;
    cluster.start(NODES[2])?;
    wait::until("both clusters are named", TIMEOUT, || async {
        let Err(refusal) = cluster.admin_json(&["cluster", "status"]).await else {
            anyhow::bail!("a status was shown");
        };
        ensure!([old, new].iter().all(|id| format!("{refusal:#}").contains(id)), "{refusal:#}");
        Diagnosis::of(&cluster).await?.shows("cluster", &["fail", old, new])
    })
    .await?;
    ensure!(!cluster.log(RELAYS[0]).contains("following this incarnation"));
    cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_is_stopped_under_load_logs_no_error() -> Result<()> {
    let mut cluster = Cluster::builder().relays(1).start().await?;
    let ledger = Arc::new(Ledger::default());
    let mail = load::start(Load::new(cluster.targets(ListenerKind::Mx), 2), &ledger);
    for node in NODES {
        cluster.terminate(node, TIMEOUT).await?;
        cluster.start(node)?;
        cluster.ready(node, TIMEOUT).await?;
        cluster.wait_in_sync(TIMEOUT).await?;
    }
    mail.stop().await;
    for log in NODES.map(|node| cluster.log(node)) {
        let errors: Vec<&str> = log.lines().filter(|line| line.contains("ERROR")).collect();
        ensure!(errors.is_empty(), "{errors:#?}");
    }
    cluster.pass()
}
