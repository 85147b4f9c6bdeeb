//! Checks that a command given in haste destroys nothing, and that `doctor` sees trouble coming.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use sealane_tests::cluster::Cluster;
use sealane_tests::doctor::Diagnosis;
use sealane_tests::load::{self, ListenerKind};
use sealane_tests::policy::{self, PASSWORD, SUBMITTER};
use sealane_tests::sink::{Action, Rule, Stage};
use sealane_tests::{ports, wait};
use serde_json::Value;

const TIMEOUT: Duration = Duration::from_secs(60);
const RELAY: &str = "relay-node-1";

async fn send_as(cluster: &Cluster, (user, password): (&str, &str), to: &[&str]) -> Result<()> {
    let target = cluster.targets(ListenerKind::Submission)[0];
    let mut client = load::connect(target, user, password).await?;
    let to: Vec<String> = to.iter().map(|to| (*to).to_owned()).collect();
    let content = b"Subject: s\r\n\r\ntext\r\n";
    let reply = client.transaction("me@client.example", &to, content).await?;
    ensure!(reply.code == 250, "{reply}");
    Ok(())
}

async fn send(cluster: &Cluster, to: &[&str]) -> Result<()> {
    send_as(cluster, (SUBMITTER, PASSWORD), to).await
}

fn answer(cluster: &Cluster, containing: &str, act: Action) {
    cluster.sink.script().add(Rule { stage: Stage::Rcpt, containing: containing.to_owned(), act, times: None });
}

fn defer_all(cluster: &Cluster) {
    answer(cluster, "", Action::Reply("450 4.2.1 Mailbox busy".to_owned()));
}

/// Waits until the unfinished recipients in the queue are exactly `expected`, each as "mailbox state".
async fn queue_is(cluster: &Cluster, expected: &[&str]) -> Result<()> {
    wait::until("the queue", TIMEOUT, || async {
        let list = cluster.admin_json(&["queue", "list"]).await?;
        let messages = list["messages"].as_array().into_iter().flatten();
        let recipients = messages.flat_map(|m| m["recipients"].as_array().into_iter().flatten());
        let open = recipients.filter(|r| r["reasonKind"] != "finished");
        let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
        let mut found: Vec<String> = open.map(|r| text(&r["mailbox"]) + " " + &text(&r["state"])).collect();
        found.sort();
        ensure!(found == expected, "{found:?}");
        Ok(())
    })
    .await
}

async fn changed(cluster: &Cluster, arguments: &str) -> Result<Value> {
    let arguments: Vec<&str> = ["queue"].into_iter().chain(arguments.split(' ')).collect();
    cluster.admin_json(&arguments).await
}

fn count(list: &Value) -> usize {
    list.as_array().map_or(0, Vec::len)
}

#[tokio::test(flavor = "multi_thread")]
async fn replacing_the_wrong_node_is_refused_and_replacing_the_right_one_is_no_outage() -> Result<()> {
    let mut cluster = Cluster::builder().relays(1).start().await?;
    cluster.kill("control-plane-3")?;
    let wrong = cluster.admin_json(&["node", "replace", "control-plane-2"]).await;
    let refusal = format!("{:#}", wrong.err().context("it was replaced")?);
    ensure!(refusal.contains("no majority in sync") && refusal.contains("control-plane-3"), "{refusal}");
    cluster.admin_json(&["node", "replace", "control-plane-3"]).await?;
    send(&cluster, &["you@remote.example"]).await?;
    wait::until("a true warning", TIMEOUT, || async {
        let diagnosis = Diagnosis::of(&cluster).await?;
        ensure!(diagnosis.exit_code == Some(0), "{diagnosis:?}");
        diagnosis.shows("copies", &["warn", "mail is taken"])
    })
    .await?;

    cluster.empty_volume("control-plane-3")?;
    cluster.start("control-plane-3")?;
    cluster.ready("control-plane-3", TIMEOUT).await?;
    let again = cluster.admin_json(&["node", "replace", "control-plane-3"]).await;
    let refusal = format!("{:#}", again.err().context("it was replaced again")?);
    ensure!(refusal.contains("replaced already"), "{refusal}");
    // Naming a spare is a new request, which here fails only for lack of that spare.
    let onward = ["node", "replace", "control-plane-3", "--with", "absent"];
    let refusal = cluster.admin_json(&onward).await.err().context("a spare")?;
    ensure!(format!("{refusal:#}").contains("with: "), "{refusal:#}");
    cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn the_spam_of_a_stolen_password_is_selected_and_the_password_rotated() -> Result<()> {
    let cluster = Cluster::builder().control_planes(1).relays(1).delays("[1h]").start().await?;
    let shop = |passwords: &str| format!("kind: Submitter\nname: shop\nsenders: '*'\n{passwords}\n");
    cluster.apply_policy_and_wait(&shop("password: new\npreviousPassword: old")).await?;
    defer_all(&cluster);
    send_as(&cluster, ("shop", "old"), &["a@remote.example"]).await?;
    send_as(&cluster, ("shop", "new"), &["b@remote.example"]).await?;
    send(&cluster, &["c@remote.example"]).await?;
    ensure!(count(&changed(&cluster, "list --submitter shop").await?["messages"]) == 2);
    let summary = changed(&cluster, "summary --submitter shop").await?;
    ensure!(summary["destinations"][0]["waiting"] == 2, "{summary}");
    ensure!(count(&changed(&cluster, "delete --submitter sho --yes").await?["changed"]) == 0);
    changed(&cluster, "hold --submitter shop --reason spam").await?;
    queue_is(&cluster, &["a@remote.example held", "b@remote.example held", "c@remote.example deferred"]).await?;
    changed(&cluster, "delete --submitter shop --yes").await?;
    queue_is(&cluster, &["c@remote.example deferred"]).await?;
    cluster.apply_policy_and_wait(&shop("password: new")).await?;
    ensure!(send_as(&cluster, ("shop", "old"), &["d@remote.example"]).await.is_err());
    cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn extended_mail_outlives_its_lifetime_held_or_not() -> Result<()> {
    let cluster = Cluster::builder().control_planes(1).relays(1).start().await?;
    let host = cluster.sink.address().ip();
    let port = cluster.sink.address().port();
    let destination = |name| {
        format!(
            "kind: Destination\nname: {name}\nroute: {{host: {host}, port: {port}}}\n\
             retry: {{delays: [1s], lifetime: 12s}}\n"
        )
    };
    cluster.apply_policy_and_wait(&["down.example", "other.example"].map(destination).join("---\n")).await?;
    answer(&cluster, "you", Action::Reply("450 4.2.1 Mailbox busy".to_owned()));
    send(&cluster, &["you-held@down.example"]).await?;
    changed(&cluster, "hold --all --reason waiting").await?;
    send(&cluster, &["you@down.example", "you@other.example"]).await?;
    let extended = changed(&cluster, "extend --destination down.example --for 7d").await?;
    ensure!(count(&extended["changed"]) == 2, "{extended}");
    // The recipient in the other domain expires on time.
    queue_is(&cluster, &["you-held@down.example held", "you@down.example deferred"]).await?;
    cluster.sink.script().clear();
    changed(&cluster, "release --all").await?;
    queue_is(&cluster, &[]).await?;
    let delivered = cluster.sink.store().list()?;
    let delivered = delivered.iter().flat_map(|m| &m.envelope.recipients);
    ensure!(delivered.filter(|to| to.ends_with("@down.example")).count() == 2);
    let audit = cluster.admin_json(&["audit"]).await?.to_string();
    ensure!(audit.contains("extend") && audit.contains("for 168 hours"), "{audit}");
    cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_bulk_command_reaches_mail_in_delivery_unless_that_succeeds() -> Result<()> {
    let cluster = Cluster::builder().control_planes(1).relays(1).delays("[1h]").start().await?;
    let domains = ["deleted", "held", "returned", "wins"];
    let documents = domains.map(|name| policy::elsewhere(&format!("{name}.example"), cluster.sink.address(), "[1h]"));
    cluster.apply_policy_and_wait(&documents.concat()).await?;
    cluster.sink.script().add(Rule {
        stage: Stage::Mail,
        containing: "me@client.example".to_owned(),
        act: Action::Delay(Duration::from_secs(10)),
        times: None,
    });
    answer(&cluster, "fails@deleted", Action::Reply("550 5.1.1 No such user".to_owned()));
    answer(&cluster, "fails", Action::Reply("450 4.2.1 Mailbox busy".to_owned()));
    let to = ["fails@deleted.example", "fails@held.example", "fails@returned.example", "you@wins.example"];
    send(&cluster, &to).await?;
    let leased = to.map(|to| format!("{to} leased"));
    queue_is(&cluster, &leased.each_ref().map(String::as_str)).await?;
    for command in [
        "delete --destination deleted.example --yes",
        "hold --destination held.example --reason r",
        "return --destination returned.example",
        "delete --destination wins.example --yes",
    ] {
        let reply = changed(&cluster, command).await?;
        ensure!(count(&reply["afterAttempt"]) == 1, "{command}: {reply}");
    }
    queue_is(&cluster, &["fails@held.example held"]).await?;
    let list = changed(&cluster, "list").await?;
    ensure!(list["messages"][0]["recipients"][3]["state"] == "delivered", "{list}");
    let all = cluster.sink.store().list()?;
    let bounces: Vec<_> = all.iter().filter(|m| m.envelope.recipients == ["me@client.example"]).collect();
    ensure!(bounces.len() == 1, "{} bounces", bounces.len());
    let bounce = String::from_utf8(bounces[0].bytes()?)?;
    ensure!(bounce.contains(to[2]) && !bounce.contains(to[0]), "{bounce}");
    cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_deletion_by_id_says_that_an_attempt_is_in_progress() -> Result<()> {
    let cluster = Cluster::builder().control_planes(1).relays(1).delays("[1h]").start().await?;
    answer(&cluster, "you", Action::Delay(TIMEOUT));
    send(&cluster, &["you@remote.example"]).await?;
    queue_is(&cluster, &["you@remote.example leased"]).await?;
    let list = changed(&cluster, "list").await?;
    let id = list["messages"][0]["id"].as_str().context("id")?;
    let reply = changed(&cluster, &format!("delete {id} --yes")).await?;
    ensure!(reply["changed"][0] == id && reply["inAttempt"][0] == id, "{reply}");
    cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rebuilt_cluster_keeps_the_old_backups_and_releases_only_what_its_restore_held() -> Result<()> {
    const NODE: &str = "control-plane-1";
    let mut cluster = Cluster::builder().control_planes(1).relays(1).delays("[1h]").start().await?;
    defer_all(&cluster);
    send(&cluster, &["spam@remote.example"]).await?;
    changed(&cluster, "hold --all --reason spam").await?;
    send(&cluster, &["good@remote.example", "part@partly.example"]).await?;
    send(&cluster, &["later@later.example"]).await?;
    changed(&cluster, "hold --destination partly.example --reason r").await?;
    changed(&cluster, "hold --destination closed.example --new --reason r").await?;
    let folder = tempfile::tempdir()?;
    let dir = folder.path().display().to_string();
    let passphrase = folder.path().join("passphrase");
    std::fs::write(&passphrase, "a passphrase that is long enough\n")?;
    let passphrase = passphrase.display().to_string();
    let rotate = ["backup", "rotate", "--dir", &dir, "--keep", "1", "--passphrase-file", &passphrase];
    let backups = async |cluster: &Cluster| {
        let list = cluster.admin_json(&["backup", "list", "--dir", &dir]).await?;
        anyhow::Ok(serde_json::from_value::<Vec<String>>(list["backups"].clone())?)
    };
    cluster.admin_json(&rotate).await?;
    let good = backups(&cluster).await?.pop().context("a backup")?;

    cluster.kill(NODE)?;
    cluster.empty_volume(NODE)?;
    cluster.start(NODE)?;
    cluster.ready(NODE, TIMEOUT).await?;
    for _ in 0..2 {
        // A name has the second in which the backup began.
        let output = wait::until("a new backup", TIMEOUT, || async {
            let output = cluster.layout.admin().args(rotate).output()?;
            ensure!(output.status.success(), "{output:?}");
            Ok(output)
        });
        let named = String::from_utf8(output.await?.stderr)?;
        ensure!(named.contains(&format!("{good} stays until")), "{named}");
    }
    let left = backups(&cluster).await?;
    ensure!(left.len() == 2 && left[0] == good, "{left:?}");

    let file = format!("{dir}/{good}");
    let restore = ["restore", &file, "--passphrase-file", &passphrase, "--hold", "restored", "--yes"];
    cluster.admin_json(&restore).await?;
    changed(&cluster, "hold --destination later.example --reason suspect").await?;
    cluster.sink.script().clear();
    let released = changed(&cluster, "release --recovered").await?;
    ensure!(count(&released["changed"]) == 1 && count(&released["destinations"]) == 0, "{released}");
    let held = ["later@later.example held", "part@partly.example held", "spam@remote.example held"];
    queue_is(&cluster, &held).await?;
    ensure!(changed(&cluster, "summary").await?.to_string().contains("closed.example"));
    let again = cluster.admin_json(&["queue", "release", "--recovered"]).await?;
    ensure!(count(&again["changed"]) == 0, "{again}");
    cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn doctor_sees_a_dead_hook_a_bad_edit_and_silent_name_servers() -> Result<()> {
    let mut cluster = Cluster::builder().control_planes(1).relays(1).start().await?;
    let config = cluster.layout.config(RELAY);
    let hooks = format!(
        "checks: {{ hooks: [{{name: spam, protocol: rspamd, url: 'http://{}/checkv2', submissions: true}}],",
        ports::free()?
    );
    let text = std::fs::read_to_string(&config)?.replace("checks: {", &hooks);
    std::fs::write(&config, &text)?;
    cluster.terminate(RELAY, TIMEOUT).await?;
    cluster.start(RELAY)?;
    cluster.ready(RELAY, TIMEOUT).await?;
    let path = config.display().to_string();
    let local = ["--no-dns", "--relay-node", &path];
    let diagnosis = Diagnosis::with(&cluster, &local).await?;
    diagnosis.shows("hook", &["warn", "spam", "passes unchecked"])?;
    ensure!(diagnosis.about("configuration").is_empty(), "{diagnosis:?}");
    // From another machine, the relay's report shows it.
    send(&cluster, &["you@remote.example"]).await?;
    wait::until("the relay reports its hook", TIMEOUT, || async {
        Diagnosis::of(&cluster).await?.shows("hook", &["warn", "spam", RELAY])
    })
    .await?;

    std::fs::write(&config, format!("{text}maxMesageSize: 10MiB\n"))?;
    let diagnosis = Diagnosis::with(&cluster, &local).await?;
    diagnosis.shows("configuration", &["warn", "next start would fail", "maxMesageSize"])?;

    let silent = tokio::net::UdpSocket::bind("127.0.0.1:0").await?;
    let server = silent.local_addr()?.to_string();
    let began = Instant::now();
    let diagnosis = Diagnosis::with(&cluster, &["--name-server", &server]).await?;
    diagnosis.shows("DNS", &["fail"])?;
    ensure!(began.elapsed() < Duration::from_secs(25), "{:?}", began.elapsed());
    cluster.pass()
}
