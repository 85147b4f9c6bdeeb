//! Checks that a cluster keeps its Expectations, and shows what a change would do to recent mail.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use sealane_tests::cluster::Cluster;
use sealane_tests::doctor::Diagnosis;
use sealane_tests::load::{self, ListenerKind};
use sealane_tests::policy::{PASSWORD, SERVED, SUBMITTER};
use sealane_tests::wait;

const TIMEOUT: Duration = Duration::from_secs(60);

fn cases() -> String {
    format!(
        "kind: Expectation\nname: basics\ncases:\n\
         - {{ client: 198.51.100.7, from: x@far.example, to: y@far.example, expect: refused }}\n\
         - {{ submitter: {SUBMITTER}, from: me@client.example, to: y@far.example, expect: accepted }}\n"
    )
}

/// Runs `sealane` with a table as output, and returns whether it succeeded, and all that it printed.
fn run(cluster: &Cluster, arguments: &str) -> Result<(bool, String)> {
    let mut command = cluster.layout.admin();
    let output = command.current_dir(&cluster.layout.root).args(arguments.split(' ')).args(["-o", "table"]).output()?;
    Ok((output.status.success(), String::from_utf8([output.stdout, output.stderr].concat())?))
}

fn expect(cluster: &Cluster, arguments: &str, succeeds: bool, parts: &[&str]) -> Result<()> {
    let (has_succeeded, printed) = run(cluster, arguments)?;
    ensure!(has_succeeded == succeeds && parts.iter().all(|part| printed.contains(part)), "{arguments}: {printed}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_change_that_breaks_an_expectation_is_refused_and_a_dry_run_replays_recent_mail() -> Result<()> {
    let cluster = Cluster::builder().control_planes(1).relays(1).start().await?;
    let write = |name: &str, text: &str| std::fs::write(cluster.layout.root.join(name), text);
    std::fs::create_dir(cluster.layout.root.join("policy.d"))?;
    write("policy.d/cases.yaml", &cases())?;
    write("policy.d/more.yml", "kind: Domain\nname: more.example\nrecipients:\n# - ann\n")?;
    write("policy.d/notes.txt", "no policy")?;
    write("open.yaml", "kind: Submitter\nname: all\nnetworks: 198.0.0.0/8\nsenders: '*'\n")?;
    write(
        "blocks.yaml",
        "kind: Access\nname: blocks\nrules: [{ name: spam, from: '*@spam.example', then: reject }]\n",
    )?;
    expect(&cluster, "policy apply policy.d --wait", true, &["Expectation/basics created", "which means any"])?;
    let broken = ["case 1 (x@far.example -> y@far.example)", "gets refused now", "accepted (Submitter/all: senders)"];
    expect(&cluster, "policy apply -f blocks.yaml -f open.yaml", false, &broken)?;
    expect(&cluster, "policy apply open.yaml --dry-run", false, &broken)?;
    expect(&cluster, "policy lint open.yaml policy.d", false, &["case 1", "does not hold"])?;
    expect(&cluster, "policy get Access/blocks", false, &["no document Access/blocks"])?;
    expect(&cluster, "policy get Expectation/basics", true, &["expect: refused"])?;

    let target = cluster.targets(ListenerKind::Mx)[0];
    let mut client = load::connect(target, SUBMITTER, PASSWORD).await?;
    for from in ["a@spam.example", "b@spam.example", "c@good.example"] {
        let reply = client.transaction(from, &[format!("ann@{SERVED}")], b"Subject: s\r\n\r\ntext\r\n").await?;
        ensure!(reply.code == 250, "{reply}");
    }
    cluster.drained(TIMEOUT).await?;
    let replay = [
        "of 3 recipients of the last 7 days, 2 would be treated differently",
        "2  accepted -> refused   Access/blocks, rule spam   for example",
    ];
    expect(&cluster, "policy apply --dry-run blocks.yaml", true, &replay)?;
    let blocks = cluster.layout.root.join("blocks.yaml").display().to_string();
    let json = cluster.admin_json(&["policy", "apply", "--dry-run", &blocks]).await?;
    ensure!(json["replay"]["groups"][0]["count"] == 2 && json["created"][0] == "Access/blocks", "{json}");

    // The way out, and the way back with the cases of the old revision.
    let revision = json["revision"].as_u64().context("revision")?;
    expect(&cluster, "policy apply open.yaml --remove Expectation/basics", true, &["Submitter/all created"])?;
    expect(&cluster, &format!("policy rollback {revision} --yes"), true, &["Expectation/basics created"])?;
    expect(&cluster, "policy apply open.yaml", false, &broken)?;
    expect(&cluster, &format!("policy apply --remove Submitter/{SUBMITTER}"), true, &["case 2", "does not hold"])?;
    wait::until("doctor names the case", TIMEOUT, || async {
        Diagnosis::of(&cluster).await?.shows("policy document", &["warn", "Expectation/basics", "case 2"])
    })
    .await?;
    cluster.pass()
}
