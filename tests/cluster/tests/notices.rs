//! INV-18: each way in which a site can break is a finding, a notice, a missing call of the URL and an alert, and then ends.
//!
//! The grace period is two seconds, and the timers run as often as they can.
mod faults;
mod site;
mod ways;

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use sealane_tests::alerts::{self, Scrape};
use sealane_tests::cluster::Cluster;
use sealane_tests::policy::SERVED;
use sealane_tests::sink::{Action, Rule, Stage};
use sealane_tests::{chaos, clocks, tools, wait};
use sealane_types::classifier::Cause;
use site::{COMMAND_CLOCK, INSIDE, RELAY, Site, TIMEOUT, domain, notices, paragraph, reply_always};
use ways::{DEFERRALS, LATER, OF_LINKS, OF_NEXT_HOPS, OF_NODES, OF_SERVICES, OF_TIME, PASSING, RAISED, Way};

const GRACE: &str = "2s";

#[test]
fn every_cause_of_a_deferral_every_chaos_fault_and_every_alert_has_a_row() {
    let all = || [OF_NEXT_HOPS, OF_SERVICES, OF_TIME, OF_NODES, OF_LINKS].into_iter().flatten();
    let covered = all().map(|way| way.covers).chain([DEFERRALS, PASSING]).flat_map(str::split_whitespace);
    let faults = chaos::mixed::fault_names();
    let known = Cause::NAMES.iter().copied().chain(faults.iter().map(String::as_str));
    assert_eq!(BTreeSet::from_iter(covered), BTreeSet::from_iter(known));
    let tested = all().map(|way| way.alert).chain(RAISED.iter().map(|row| row.0)).chain(LATER.iter().map(|row| row.1));
    // The tests on Kubernetes have the operator's.
    let of_nodes = alerts::names(|group| !["sealane-clusters", "sealane-operator"].contains(&group));
    assert_eq!(BTreeSet::from_iter(tested.filter(|name| !name.is_empty())), BTreeSet::from_iter(of_nodes));
}

/// Runs the timer until the outside address has been told each of `words`, or that it `has_ended`.
async fn until_told(site: &Site, words: &[&str], has_ended: bool, mail: impl AsyncFn() -> Result<()>) -> Result<()> {
    wait::until(&format!("a notice of {words:?}, ended: {has_ended}"), TIMEOUT, || async {
        mail().await?;
        let run = site.run(1).await?;
        for words in words {
            paragraph(&site.outside, words, has_ended).with_context(|| format!("{run:?}"))?;
        }
        ensure!(run.has_called == has_ended && run.has_failed != has_ended, "{run:?}");
        Ok(())
    })
    .await
}

async fn try_way(way: &Way) -> Result<()> {
    let Way { fault, words, alert, .. } = *way;
    let mut site = Site::start(fault.cluster(), GRACE).await?;
    let healthy = Scrape::of(&site.cluster).await;
    fault.begin(&mut site).await?;
    until_told(&site, &[words], false, async || fault.meet_mail(&site).await).await?;
    let later = LATER.iter().filter(|row| row.0 == fault).map(|row| (row.1, 60));
    // Ten of the 30 minutes are the grace period, which this site has shortened.
    for (alert, minutes) in [(alert, 21)].into_iter().chain(later).filter(|(alert, _)| !alert.is_empty()) {
        wait::until(alert, TIMEOUT, || async {
            fault.meet_mail(&site).await?;
            healthy.expect(&Scrape::of(&site.cluster).await, minutes, Some(alert))
        })
        .await?;
    }
    let _server = fault.repair(&mut site).await?;
    let told = paragraph(&site.outside, words, false)?;
    let subject = told.split_once(": ").and_then(|(_, rest)| rest.split_once(", since ")).context("the subject")?.0;
    let end = format!("{subject}, from ");
    until_told(&site, &[&end], true, async || fault.meet_mail(&site).await).await?;
    wait::until("the end at the inside address", TIMEOUT, || async {
        site.run(1).await?;
        paragraph(&site.mailboxes, &end, true)
    })
    .await?;
    site.cluster.pass()
}

/// Tries each way on a site of its own. `SEALANE_FAULTS` selects some by their names.
async fn try_all(ways: &[Way]) -> Result<()> {
    let only = std::env::var("SEALANE_FAULTS").ok();
    let mut failures = Vec::new();
    for way in ways.iter().filter(|way| only.as_ref().is_none_or(|only| only.contains(&format!("{:?}", way.fault)))) {
        println!("{:?}", way.fault);
        failures.extend(Box::pin(try_way(way)).await.err().map(|error| format!("{:?}: {error:#}", way.fault)));
    }
    ensure!(failures.is_empty(), "{}", failures.join("\n\n"));
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn faults_of_next_hops_are_told() -> Result<()> {
    try_all(OF_NEXT_HOPS).await
}

#[tokio::test(flavor = "multi_thread")]
async fn faults_of_services_are_told() -> Result<()> {
    try_all(OF_SERVICES).await
}

#[tokio::test(flavor = "multi_thread")]
async fn what_ends_with_time_is_told() -> Result<()> {
    try_all(OF_TIME).await
}

#[tokio::test(flavor = "multi_thread")]
async fn faults_of_nodes_are_told() -> Result<()> {
    try_all(OF_NODES).await
}

#[tokio::test(flavor = "multi_thread")]
async fn faults_of_links_are_told() -> Result<()> {
    try_all(OF_LINKS).await
}

#[tokio::test(flavor = "multi_thread")]
async fn every_other_cause_of_a_deferral_is_told() -> Result<()> {
    let site = Site::start(Cluster::builder().control_planes(1), GRACE).await?;
    // A notice lists up to eight findings of a kind one by one.
    for causes in Vec::from_iter(DEFERRALS.split_whitespace()).chunks(7) {
        let documents = causes.iter().map(|cause| {
            let served = domain(&format!("{cause}.example"), site.mailboxes.address());
            let reply = format!("{{ code: 451, cause: {cause}, scope: recipient }}");
            format!(
                "{served}---\nkind: Destination\nname: {cause}.example\nretry: {{ delays: [1s] }}\nreplies: [{reply}]\n"
            )
        });
        site.apply(&Vec::from_iter(documents).join("---\n")).await?;
        reply_always(&site.mailboxes, Stage::Rcpt, site::PRIVATE, "451 not now");
        for cause in causes {
            site.send(&format!("{cause}.example")).await?;
        }
        let words = Vec::from_iter(causes.iter().map(|cause| format!("{cause}.example, with the cause {cause}")));
        let words = Vec::from_iter(words.iter().map(String::as_str));
        until_told(&site, &words, false, async || Ok(())).await?;
        site.mailboxes.script().clear();
        until_told(&site, &words, true, async || Ok(())).await?;
    }
    site.cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn the_alerts_of_rare_states_fire_on_the_series_of_real_nodes() -> Result<()> {
    let site = Site::start(Cluster::builder().control_planes(1), GRACE).await?;
    site.apply("kind: Destination\nname: partner.example\nwatch: true").await?;
    for (alert, series, value) in RAISED {
        wait::until(alert, TIMEOUT, || async {
            let healthy = Scrape::of(&site.cluster).await;
            healthy.expect(&healthy.with(series, *value)?, 40, Some(alert))
        })
        .await?;
    }
    site.cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn three_machines_tell_once_and_an_outside_address_is_told_without_the_cluster() -> Result<()> {
    let mut site = Site::start(Cluster::builder().control_planes(1), GRACE).await?;
    let mut test = site.cli_as("sealane-doctor-2");
    tools::run(test.args(["notices", "test", "--relay-node"]).arg(site.cluster.layout.config(RELAY)))?;
    let counts = |site: &Site| anyhow::Ok([notices(&site.mailboxes)?.len(), notices(&site.outside)?.len()]);
    ensure!(counts(&site)? == [1, 2], "{:?}", counts(&site));
    site.cluster.layout.issue("viewer", "auditor")?;
    let refused = tools::run(site.cli_as("auditor").args(["notices", "test"]));
    ensure!(refused.is_err() && counts(&site)? == [1, 2], "{refused:?}");

    reply_always(&site.cluster.sink, Stage::Greeting, "", "421 4.3.2 closed\u{1b}[2J for <ann@served.example>");
    let run_all = async |site: &Site| tokio::try_join!(site.run(1), site.run(2), site.run(3));
    wait::until("a notice", TIMEOUT, || async {
        let runs = run_all(&site).await?;
        paragraph(&site.mailboxes, "Destination/*", false).with_context(|| format!("{runs:?}"))
    })
    .await?;
    let runs = run_all(&site).await?;
    ensure!(runs.0.has_failed && !runs.0.has_called && counts(&site)? == [2, 3], "{runs:?} {:?}", counts(&site));
    let notice = notices(&site.mailboxes)?.into_iter().find(|notice| notice.contains("WARNING")).context("notice")?;
    for part in [INSIDE, "] route: Destination/*", "closed?[2J", "What to do: ", "trouble.md#a-route-fails"] {
        ensure!(notice.contains(part), "no {part:?} in {notice}");
    }

    let command = notice.split("If it is known: sealane ").nth(1).and_then(|rest| rest.split_inclusive("7d").next());
    site.admin(command.context("the command")?).await?;
    ensure!(site.admin("notices silence mistyped --for 1d").await.is_err());
    ensure!(site.admin("notices list").await?["findings"][0]["state"] == "silenced");
    site.until_well().await?;

    site.cluster.kill("control-plane-1")?;
    let configuration = std::fs::read_to_string(site.cluster.layout.config(RELAY))?;
    std::fs::write(site.cluster.layout.config(RELAY), format!("{configuration}mistyped: true\n"))?;
    until_told(&site, &["FAILURE: cluster", "mistyped"], false, async || Ok(())).await?;
    std::fs::write(site.cluster.layout.config(RELAY), configuration)?;
    site.cluster.start("control-plane-1")?;
    until_told(&site, &["cluster, from"], true, async || Ok(())).await?;
    site.cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_notice_that_bounces_causes_no_other_and_stops_the_calls() -> Result<()> {
    let site = Site::start(Cluster::builder().control_planes(1), GRACE).await?;
    reply_always(&site.mailboxes, Stage::Rcpt, INSIDE, "550 5.1.1 no such user");
    site.apply(&format!("{}maxBackupAge: 1d", site.settings)).await?;
    until_told(&site, &["backup"], false, async || Ok(())).await?;
    site.restore_policy().await?;
    wait::until("only the finding about notices", TIMEOUT, || async {
        let run = site.run(1).await?;
        ensure!(
            paragraph(&site.outside, "backup", true).is_ok() && run.report["faults"][0] == "machine-1-notices",
            "{run:?}"
        );
        ensure!(!run.has_called, "{run:?}");
        Ok(())
    })
    .await?;
    site.mailboxes.script().clear();
    site.until_well().await?;
    ensure!(notices(&site.outside)?.len() == 2 && paragraph(&site.mailboxes, "backup", false).is_ok());
    site.cluster.pass()
}

/// All clocks are stepped by the five minutes between two runs of a timer, under the default grace period.
#[tokio::test(flavor = "multi_thread")]
async fn two_hours_of_healthy_mail_send_no_notice_and_fire_no_alert() -> Result<()> {
    let mut site = Site::start(Cluster::builder().pickup(), "10m").await?;
    let encrypt = "{ require: '@patient.example', lookUp: false, otherwise: pickup }";
    let strangers = "kind: Destination\nname: .mx.example\nroute: mx\nretry: { delays: [1s] }";
    site.apply(&format!("kind: Protection\nname: {SERVED}\nencrypt: {encrypt}\n---\n{strangers}")).await?;
    for sink in [&site.cluster.sink, &site.mailboxes] {
        let act = Action::Greylist("450 4.7.1 greylisted".to_owned());
        sink.script().add_standing(Rule { stage: Stage::Rcpt, containing: String::new(), act, times: None });
    }
    let names = site.cluster.layout.names();
    let first = Scrape::of(&site.cluster).await;
    for step in 1..=24 {
        for to in
            [&format!("partner{step}.example"), "patient.example", SERVED, &format!("dead{}.mx.example", step % 3)]
        {
            site.send(to).await?;
        }
        let restarted = names.get(step - 1);
        if let Some(name) = restarted {
            site.cluster.terminate(name, TIMEOUT).await?;
            site.run(step % 3 + 1).await?;
            site.cluster.start(name)?;
            site.cluster.ready(name, TIMEOUT).await?;
            site.cluster.wait_in_sync(TIMEOUT).await?;
        }
        wait::until("the greylisted mail", TIMEOUT, || async {
            let is_there =
                |m: &sealane_tests::sink::Received| m.envelope.recipients[0].contains(&format!("partner{step}."));
            ensure!(site.cluster.sink.store().list()?.iter().any(is_there) && site.mailboxes.store().count()? >= step);
            Ok(())
        })
        .await?;
        for name in names.iter().map(String::as_str).chain([COMMAND_CLOCK]) {
            clocks::set(&site.cluster.layout.clock(name), 300 * i64::try_from(step)?)?;
        }
        for machine in 1..=3 {
            let run = site.run(machine).await?;
            ensure!(run.report["notices"] == 0 && (run.has_called || restarted.is_some()), "step {step}: {run:?}");
        }
    }
    ensure!(notices(&site.mailboxes)?.is_empty() && notices(&site.outside)?.is_empty());
    // The nodes look at the queue every 30 seconds, and a shorter grace period makes them do so sooner.
    site.apply(&site.settings.replace("10m", "5s")).await?;
    let gauge = "sealane_queue_held_messages{cause=\"bounce\"}";
    wait::until("the gauges", Duration::from_secs(60), || site.cluster.metric("control-plane-1", gauge)).await?;
    first.expect(&Scrape::of(&site.cluster).await, 30, None)?;
    site.cluster.pass()
}
