//! From bare machines to a cluster with `sealane setup`, `node invite` and `join`, as
//! docs/install.md says.
use std::fs;
use std::net::SocketAddr;
use std::os::unix::fs::{MetadataExt, chown};
use std::process::Command;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use sealane_tests::cluster::{Cluster, Namespaces};
use sealane_tests::ledger::Ledger;
use sealane_tests::load::{self, ListenerKind, Load, Target};
use sealane_tests::machine::{Machine, NO_NAME_SERVER, PROGRAMS};
use sealane_tests::policy::{self, SERVED};
use sealane_tests::sink::{Sink, SinkConfig};
use sealane_tests::{tools, wait};
use serde_json::Value;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

const GROWTH: Duration = Duration::from_secs(120);

/// Returns the state of each file in the output of `sealane setup`.
fn states(reply: &Value) -> Vec<&str> {
    let files = reply["files"].as_array().into_iter().flatten();
    files.filter_map(|file| file["state"].as_str()).collect()
}

async fn accepted(target: Target, user: &str, password: &str, sender: &str) -> Result<()> {
    let mut client = load::connect(target, user, password).await?;
    let to = vec![format!("ann@{SERVED}")];
    let content = load::content(&load::token(), sender, &to, 500);
    let reply = client.transaction(sender, &to, &content).await?;
    ensure!(reply.is(250, "2.0.0"), "{reply}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn setup_creates_a_relay_and_invitations_grow_it_to_three_replicas() -> Result<()> {
    let began = Instant::now();
    let stage = |what: &str| println!("{what} after {:.1} s", began.elapsed().as_secs_f32());
    let folder = tempfile::Builder::new().prefix("sealane-").tempdir()?;
    let names = ["one", "two", "three"].map(str::to_owned);
    let namespaces = Namespaces::create(&names)?;
    let host = SocketAddr::from((namespaces.host(), 0));
    let sink = Sink::start(SinkConfig::at(host, folder.path().join("sink"))).await?;
    let [mut one, mut two, mut three] = [
        Machine::new(folder.path(), &names[0], &namespaces)?,
        Machine::new(folder.path(), &names[1], &namespaces)?,
        Machine::new(folder.path(), &names[2], &namespaces)?,
    ];

    // Set the first machine up from outside, as when an image is built, and then boot it.
    let address = one.address.to_string();
    let route = sink.address().to_string();
    let settings = [
        "setup",
        "--hostname",
        "mx.served.example",
        "--domain",
        SERVED,
        "--route",
        &route,
        "--address",
        &address,
        "--programs",
        PROGRAMS,
    ];
    let root = one.root.display().to_string();
    tools::run(one.network().arg(tools::folder()?.join("sealane")).args(settings).args(["--root", &root]))?;
    let key = fs::metadata(one.root.join("etc/sealane/relay-node-1.key"))?;
    ensure!((key.uid(), key.mode() & 0o777) == (902, 0o600), "the relay's key");
    let data = one.root.join("var/lib/sealane");
    fs::create_dir_all(&data)?;
    chown(&data, Some(901), Some(901))?;
    one.append("relay-node.yaml", NO_NAME_SERVER)?;
    one.start()?;
    let reply = one.sealane(&settings)?;
    ensure!(reply["running"] == true, "{reply}");
    let states = states(&reply);
    ensure!(!states.is_empty() && states.iter().all(|state| state.starts_with("kept")), "{reply}");

    stage("one machine");

    // The credentials that `setup` printed must work.
    let login = &reply["login"];
    let user = login["name"].as_str().context("name")?;
    let password = login["password"].as_str().context("password")?;
    let sender = format!("postmaster@{SERVED}");
    accepted(one.target(587, ListenerKind::Submission), user, password, &sender).await?;
    wait::until("the test message", GROWTH, || async {
        ensure!(sink.store().count()? == 1, "not there");
        Ok(())
    })
    .await?;
    let status = one.sealane(&["cluster", "status"])?;
    ensure!(status["replicas"] == 1 && status["shortage"] == "", "{status}");
    let health = one.sealane(&["doctor", "--no-dns"])?;
    ensure!(health["level"] == "warn", "only the certificate: {health}");

    stage("a message");

    // Add two machines while mail flows.
    let ledger = Arc::new(Ledger::default());
    let mx = vec![one.target(25, ListenerKind::Mx)];
    let running = load::start(Load::new(mx, 4).pause(Duration::from_millis(40)), &ledger);
    two.join(&one, "2")?;
    let status = one.sealane(&["cluster", "status"])?;
    ensure!(status["shortage"] == "3 copies wanted, 2 nodes", "{status}");
    three.join(&one, "3")?;
    wait::until("three copies of everything", GROWTH, || async {
        let status = one.sealane(&["cluster", "status"])?;
        let groups = status["groups"].as_array().context("groups")?;
        let whole = |group: &Value| group["voters"].as_array().map(Vec::len) == Some(3);
        ensure!(status["replicas"] == 3 && groups.iter().all(whole), "{status}");
        Ok(())
    })
    .await?;
    stage("three copies");
    running.stop().await;
    let verdict = ledger.settle(sink.store(), Duration::from_secs(60)).await?;
    println!("{verdict}");
    ensure!(verdict.lost.is_empty() && verdict.damaged.is_empty() && verdict.accepted > 0, "{verdict}");

    stage("all mail");

    // Mail is still accepted after the first machine dies.
    one.processes.clear();
    wait::until("mail without the first machine", GROWTH, || async {
        accepted(two.target(587, ListenerKind::Submission), user, password, &sender).await
    })
    .await
}

fn set_up(machine: &mut Machine, more: &[&str]) -> Result<Value> {
    let more = [&["--hostname", "mx.served.example"], more].concat();
    machine.set_up(&more, |machine| machine.append("relay-node.yaml", NO_NAME_SERVER))
}

#[tokio::test(flavor = "multi_thread")]
async fn setup_restores_the_backup_of_a_lost_server_on_a_bare_machine() -> Result<()> {
    restore_on_a_new_machine(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn setup_restores_a_backup_beside_the_saved_certificate_authority() -> Result<()> {
    restore_on_a_new_machine(&["etc/sealane/pki"]).await
}

/// Loses a server, and sets up another from its backup and from its `saved` folders.
async fn restore_on_a_new_machine(saved: &[&str]) -> Result<()> {
    let folder = tempfile::Builder::new().prefix("sealane-").tempdir()?;
    let names = ["lost", "new"].map(str::to_owned);
    let namespaces = Namespaces::create(&names)?;
    let host = SocketAddr::from((namespaces.host(), 0));
    let sink = Sink::start(SinkConfig::at(host, folder.path().join("sink"))).await?;
    let mut lost = Machine::new(folder.path(), &names[0], &namespaces)?;
    let mut new = Machine::new(folder.path(), &names[1], &namespaces)?;
    for machine in [&lost, &new] {
        fs::write(machine.root.join("passphrase"), "correct horse battery\n")?;
    }
    let passphrase = ["--passphrase-file", "/passphrase"];
    let route = sink.address().to_string();
    let reply = set_up(&mut lost, &["--domain", SERVED, "--route", &route])?;
    let user = reply["login"]["name"].as_str().context("name")?;
    let password = reply["login"]["password"].as_str().context("password")?;
    let sender = format!("postmaster@{SERVED}");
    let submission = |machine: &Machine| machine.target(587, ListenerKind::Submission);
    lost.sealane(&["queue", "hold", "--destination", SERVED, "--new", "--reason", "repair"])?;
    accepted(submission(&lost), user, password, &sender).await?;
    let backup = ["backup", "create", "--out", "/backup", "--encrypt"];
    lost.sealane(&[&backup[..], &passphrase].concat())?;
    lost.processes.clear();

    fs::rename(lost.root.join("backup"), new.root.join("backup"))?;
    for folder in saved {
        fs::create_dir_all(new.root.join(folder))?;
        let mut copy = Command::new("cp");
        copy.arg("-aT").arg(lost.root.join(folder));
        tools::run(copy.arg(new.root.join(folder)))?;
    }
    let reply = set_up(&mut new, &[&["--restore", "/backup"][..], &passphrase].concat())?;
    ensure!(reply["restored"].is_object() && reply["login"].is_null(), "{reply}");
    let authority = |machine: &Machine| fs::read(machine.root.join("etc/sealane/pki/ca.crt"));
    ensure!((authority(&new)? == authority(&lost)?) != saved.is_empty());
    accepted(submission(&new), user, password, &sender).await?;
    new.sealane(&["queue", "release", "--destination", SERVED])?;
    wait::until("the old and the new message", GROWTH, || async {
        ensure!(sink.store().count()? == 2, "not there");
        Ok(())
    })
    .await
}

/// A single node with a replication factor of 3 accepts no mail. The status, the readiness probe,
/// the log and the SMTP reply all give the reason.
#[tokio::test(flavor = "multi_thread")]
async fn too_few_nodes_for_the_replication_factor_are_reported_everywhere() -> Result<()> {
    const SHORTAGE: &str = "3 copies wanted, 1 node";
    let builder = Cluster::builder().control_planes(1).relays(1);
    let builder = builder.settings(|s| s.enqueue_timeout = Some("8s".to_owned()));
    let mut cluster = builder.prepare().await?;
    let config = cluster.layout.config("control-plane-1");
    let text = fs::read_to_string(&config)?;
    ensure!(text.contains("replicas: 1\n"), "{text}");
    fs::write(&config, text.replace("replicas: 1\n", "replicas: 3\n"))?;
    cluster.start("control-plane-1")?;
    cluster.start("relay-node-1")?;
    wait::until("the status", GROWTH, || async {
        let status = cluster.admin_json(&["cluster", "status"]).await?;
        ensure!(status["shortage"] == SHORTAGE, "{status}");
        Ok(())
    })
    .await?;
    let metrics = cluster.layout.metrics("control-plane-1").context("metrics")?;
    let ready = wait::until("/readyz", GROWTH, || async {
        let mut stream = TcpStream::connect(metrics).await?;
        stream.write_all(b"GET /readyz HTTP/1.0\r\n\r\n").await?;
        let mut answer = String::new();
        stream.read_to_string(&mut answer).await?;
        ensure!(answer.contains(SHORTAGE), "{answer}");
        Ok(answer)
    });
    ensure!(ready.await?.contains(" 503 "), "it is ready");
    ensure!(cluster.log("control-plane-1").contains(SHORTAGE), "the log");
    cluster.apply_policy(&policy::demo(cluster.sink.address(), "[1s]")).await?;
    wait::until("451 with the reason", GROWTH, || async {
        let mut client = load::connect(cluster.targets(ListenerKind::Mx)[0], "", "").await?;
        let to = vec![format!("ann@{SERVED}")];
        let content = load::content("none", "a@client.example", &to, 500);
        let reply = client.transaction("a@client.example", &to, &content).await?;
        ensure!(reply.code == 451 && reply.text().contains(SHORTAGE), "{reply}");
        Ok(())
    })
    .await?;
    cluster.pass()
}

#[test]
fn setup_checks_a_given_policy_and_settings_before_it_writes_anything() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let root = folder.path().join("root");
    let sealane = tools::folder()?.join("sealane");
    let setup = |policy: &str, settings: &str| {
        fs::write(folder.path().join("policy.yaml"), policy)?;
        fs::write(folder.path().join("settings.yaml"), settings)?;
        let words = "setup --hostname mx.a.example --domain a.example --root root \
                     --policy policy.yaml --relay-settings settings.yaml";
        let mut command = Command::new(&sealane);
        tools::run(command.current_dir(&folder).args(words.split(' ')))
    };
    let policy = "kind: Domain\nname: a.example\n";
    let settings = "maxMessageSize: 25MB\n";
    for (policy, settings, cause) in [
        ("kind: Domain\nnme: a.example\n", settings, "policy.yaml:2"),
        (policy, "maxMesageSize: 25MB\n", "write maxMessageSize"),
        (policy, "hostname: mx2.a.example\n", "writes `hostname` itself"),
    ] {
        let refusal = format!("{:#}", setup(policy, settings).err().context(cause)?);
        ensure!(refusal.contains(cause) && !root.exists(), "{refusal}");
    }
    let dkim = "---\nkind: DkimKey\nname: a.example\nkeys: [{ selector: s, state: active }]\n";
    let printed = setup(&format!("{policy}{dkim}"), settings)?.stdout;
    // An empty key in a published record would revoke the real one.
    ensure!(!String::from_utf8(printed)?.contains("_domainkey"));
    ensure!(!root.join("etc/sealane/policy.yaml").exists());
    let relay = fs::read_to_string(root.join("etc/sealane/relay-node.yaml"))?;
    ensure!(relay.ends_with("\nmaxMessageSize: \"25MB\"\n"), "{relay}");
    Ok(())
}
