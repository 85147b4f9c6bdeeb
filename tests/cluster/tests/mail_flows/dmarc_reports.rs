//! DMARC reports go both ways, while relays and a leader die.

use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use sealane_tests::cluster::Cluster;
use sealane_tests::load::{self, ListenerKind};
use sealane_tests::nsd::{APEX, Nsd};
use sealane_tests::policy::{PASSWORD, SERVED, SUBMITTER};
use sealane_tests::sink::{Action, Rule, Stage};
use sealane_tests::{clocks, tools, wait};
use serde_json::{Value, json};
use tempfile::TempDir;

use super::TIMEOUT;

/// All mail from bank.example passes, and all from shop.example and rude.example fails. The address for the
/// reports about rude.example has not agreed to them.
const RECORDS: &str = r#"
bank.example. 60 IN TXT "v=spf1 ip4:127.0.0.0/8 -all"
_dmarc.bank.example. 60 IN TXT "v=DMARC1; p=reject; rua=mailto:dmarc@bank.example"
_dmarc.shop.example. 60 IN TXT "v=DMARC1; p=reject; rua=mailto:shop@reports.example"
shop.example._report._dmarc.reports.example. 60 IN TXT "v=DMARC1"
_dmarc.rude.example. 60 IN TXT "v=DMARC1; p=none; rua=mailto:victim@bank.example"
*.example. 60 IN A 192.0.2.1
"#;
/// Relays look for reports that are due once a minute.
const REPORT_TIMEOUT: Duration = Duration::from_secs(180);

async fn start(nodes: usize, relays: usize) -> Result<(Cluster, Nsd, TempDir)> {
    let folder = tempfile::tempdir()?;
    std::fs::write(folder.path().join("root"), format!("{APEX}{RECORDS}"))?;
    let nsd = Nsd::start(folder.path(), "root").await?;
    let lines = format!("resolver:\n  nameservers: [\"{}\"]\n", nsd.address);
    let cluster = Cluster::builder().control_planes(nodes).relays(relays);
    let cluster = cluster.settings(|s| (s.relay_lines, s.clocks, s.shards) = (lines, true, 1));
    let accepting = |n| (format!("control-plane-{n}"), "acceptClockJumpAfter: 1s\n".to_owned());
    let cluster = cluster.settings(|s| s.control_lines = (1..=nodes).map(accepting).collect());
    let cluster = cluster.start().await?;
    let key = tools::run(Command::new("openssl").args(["genrsa", "2048"]))?.stdout;
    let key = Value::from(String::from_utf8(key)?);
    let policy = format!(
        "kind: Domain\nname: {SERVED}\nrecipients: [bob]\ndmarcReports: dmarc\nsendDmarcReports: true\n---\n\
         kind: DkimKey\nname: {SERVED}\nkeys: [{{ selector: s1, privateKey: {key} }}]\n"
    );
    cluster.apply_policy_and_wait(&policy).await?;
    Ok((cluster, nsd, folder))
}

/// Sends a message from `author` to a mailbox of the served domain, until its reply is final.
async fn send(cluster: &Cluster, relay: usize, author: &str, to: &str, body: &str) -> Result<u16> {
    let from = format!("ann@{author}");
    let to = [format!("{to}@{SERVED}")];
    let content = format!("From: {from}\r\nSubject: x\r\n\r\n{body}\r\n");
    wait::until("a final reply", TIMEOUT, || async {
        let target = cluster.targets(ListenerKind::Mx)[relay];
        let mut client = load::connect(target, SUBMITTER, PASSWORD).await?;
        let reply = client.transaction(&from, &to, content.as_bytes()).await?;
        client.quit().await;
        ensure!(reply.code / 100 != 4, "{reply}");
        Ok(reply.code)
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn each_domain_gets_one_signed_dmarc_report_although_a_relay_and_a_leader_die() -> Result<()> {
    let (mut cluster, _nsd, folder) = start(3, 2).await?;
    // Begin at noon, so that all mail is of one day.
    let to_noon = (43_200 - jiff::Timestamp::now().as_second()).rem_euclid(86_400);
    set_clocks(&cluster, to_noon)?;
    let round = async |cluster: &Cluster| {
        for relay in 0..2 {
            for (author, code) in [("bank.example", 250), ("shop.example", 550), ("rude.example", 250)] {
                ensure!(send(cluster, relay, author, "bob", "Hello").await? == code);
            }
        }
        ensure!(send(cluster, 0, "bank.example", "dmarc", "Not counted").await? == 250);
        Ok(())
    };
    round(&cluster).await?;
    let relays = Vec::from_iter(cluster.layout.relays.iter().map(|relay| relay.name.clone()));
    restart(&mut cluster, &relays).await?;
    let (leader, _) = cluster.leader_and_follower(0).await?;
    cluster.kill(&leader)?;
    round(&cluster).await?;
    cluster.start(&leader)?;
    cluster.ready(&leader, TIMEOUT).await?;
    restart(&mut cluster, &relays).await?;
    cluster.kill(&relays[0])?;
    cluster.start(&relays[0])?;
    set_clocks(&cluster, to_noon + 14 * 3600)?;

    let reports = || -> Result<Vec<_>> {
        let all = cluster.sink.store().list()?.into_iter();
        Ok(all.filter(|m| m.envelope.reverse_path.is_empty()).collect())
    };
    wait::until("two reports", REPORT_TIMEOUT, || async {
        ensure!(reports()?.len() >= 2);
        Ok(())
    })
    .await?;
    cluster.drained(TIMEOUT).await?;
    let mut totals = Vec::new();
    for report in reports()? {
        let file = folder.path().join("report.eml");
        let text = String::from_utf8(report.bytes()?)?;
        ensure!(text.contains("DKIM-Signature:") && text.contains(&format!("d={SERVED};")), "{text}");
        std::fs::write(&file, &text)?;
        let read = ["dmarc", "report", "--no-names", "--file", file.to_str().context("path")?];
        let read = cluster.admin_json(&read).await?;
        totals.push(json!([read["sources"][0]["domain"], read["total"], read["stopped"]]));
    }
    totals.sort_by_key(Value::to_string);
    let expected = [
        json!(["bank.example", { "passing": 4, "failing": 0 }, 0]),
        json!(["shop.example", { "passing": 0, "failing": 4 }, 4]),
    ];
    ensure!(totals == expected, "{totals:?}");
    cluster.pass()
}

/// Stops the relays in order, so that they upload their counts, and starts them again.
async fn restart(cluster: &mut Cluster, relays: &[String]) -> Result<()> {
    for relay in relays {
        cluster.terminate(relay, TIMEOUT).await?;
        cluster.start(relay)?;
        cluster.ready(relay, TIMEOUT).await?;
    }
    Ok(())
}

fn set_clocks(cluster: &Cluster, seconds_ahead: i64) -> Result<()> {
    let mut names = cluster.layout.names().into_iter();
    names.try_for_each(|name| clocks::set(&cluster.layout.clock(&name), seconds_ahead))
}

#[tokio::test(flavor = "multi_thread")]
async fn only_an_authenticated_dmarc_report_counts_and_doctor_names_our_failing_address() -> Result<()> {
    let (mut cluster, nsd, _folder) = start(1, 1).await?;
    cluster.sink.script().add(Rule {
        stage: Stage::Rcpt,
        containing: "dmarc@".to_owned(),
        act: Action::Reply("550 5.1.1 no such mailbox".to_owned()),
        times: None,
    });
    let now = jiff::Timestamp::now().as_second();
    let report = |domain: &str| {
        format!(
            "<feedback><report_metadata><org_name>google.com</org_name><report_id>1</report_id>\r\n\
             <date_range><begin>{}</begin><end>{now}</end></date_range></report_metadata>\r\n\
             <policy_published><domain>{domain}</domain></policy_published>\r\n\
             <record><row><source_ip>192.0.2.1</source_ip><count>7</count><policy_evaluated>\r\n\
             <disposition>none</disposition><dkim>fail</dkim><spf>fail</spf></policy_evaluated></row></record>\r\n\
             </feedback>",
            now - 3600
        )
    };
    for (author, body) in [
        ("bank.example", report(SERVED)),
        ("bank.example", report(SERVED)),
        ("rude.example", report(SERVED)),
        ("bank.example", report("shop.example")),
        ("bank.example", "Hello".to_owned()),
    ] {
        ensure!(send(&cluster, 0, author, "dmarc", &body).await? == 250);
    }
    // A report that has got its 250 is stored.
    cluster.kill("relay-node-1")?;
    cluster.start("relay-node-1")?;
    let dns = nsd.address.to_string();
    wait::until("the sums", TIMEOUT, || async {
        let read = cluster.admin_json(&["dmarc", "report", "--name-server", &dns]).await?;
        let unread = json!([
            { "reporter": "", "cause": "not_authenticated", "count": 1 },
            { "reporter": "bank.example", "cause": "no_report", "count": 1 },
            { "reporter": "bank.example", "cause": "other_domain", "count": 1 },
        ]);
        ensure!(read["unread"] == unread && read["own"]["failing"] == 7, "{read}");
        ensure!(read["sources"][0]["reporters"] == json!(["bank.example"]), "{read}");
        Ok(())
    })
    .await?;
    let doctor = cluster.layout.admin().args(["doctor", "--name-server", &dns]).output()?;
    let doctor = String::from_utf8(doctor.stdout)?;
    ensure!(doctor.contains("from our address 192.0.2.1 failed"), "{doctor}");
    cluster.drained(TIMEOUT).await?;
    ensure!(cluster.sink.store().list()?.is_empty(), "a reporter got a bounce");
    cluster.pass()
}
