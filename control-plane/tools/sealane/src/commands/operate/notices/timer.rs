//! `sealane notices run`: one run of the timer. It examines, updates the ledger, calls the URL and sends the notices.
//!
//! Each step goes on if an earlier one fails, because that failure is what somebody has to be told of.
use super::{outbox::Outbox, ping, update, with_defaults};
use crate::{
    Connection, Output,
    atomic_file::{self, Access},
    commands::{
        operate::doctor::{CheckArgs, Report, configuration, examine},
        start::setup::machine,
    },
    output::{now_ms, print},
};
use anyhow::{Context, anyhow, ensure};
use clap::Args;
use prost::Message;
use sealane_doctor::{
    Finding, Severity,
    notices::{Audience, Run, compose, sightings},
    runbook,
};
use sealane_wire::{DOCTOR_PREFIX, v1};
use serde_json::json;
use std::{
    fs::{self, File},
    path::{Path, PathBuf},
};

#[derive(Args, Debug)]
pub(crate) struct RunArgs {
    #[command(flatten)]
    checks: CheckArgs,
    /// The folder in which the timer keeps what it needs while the cluster is down.
    #[arg(long, value_name = "DIR", default_value = "/var/lib/sealane-doctor")]
    state: PathBuf,
}

pub(super) async fn run(args: &RunArgs, given: &Connection, output: Output) -> anyhow::Result<()> {
    let connection = with_defaults(given, &args.checks.control_plane, &args.checks.relay_node);
    let mut failures = Vec::new();
    let _lock = lock(&args.state).map_err(|e| failures.push(e));
    let file = args.state.join("state");
    // A damaged file costs at most a repeated notice, because the cluster has the ledger.
    let mut state = v1::NoticeState::decode(fs::read(&file).unwrap_or_default().as_slice()).unwrap_or_default();
    let mut report = Report::new(Output::Json);
    let examination = Box::pin(examine(&args.checks, &connection, &mut report)).await;
    state.settings = examination.notices.or(state.settings);
    let settings = state.settings.clone().unwrap_or_default();
    let cluster = connection.cluster().await.ok();
    let relay_node = usable_configuration(&args.checks.relay_node, &args.state, report.findings());
    let outbox = Outbox { cluster: cluster.as_ref(), settings: &settings, relay_node: &relay_node };
    report.extend(sealane_doctor::local(runbook::NOTICES, outbox.review(&mut state.unsent).await));

    if let Ok(identity) = connection.identity() {
        state.machine = identity.workload().name.trim_start_matches(DOCTOR_PREFIX).to_owned();
    }
    let name = state.machine.clone();
    let run = Run { machine: &name, now_ms: now_ms(), grace_ms: outbox.grace_ms() };
    let seen = sightings(report.findings(), &name, &mut state.once_ok);
    let queued_before = state.unsent.len();
    failures.extend(enter(&mut state, run, &seen, examination.is_complete, &outbox).await.err());
    let written = state.unsent.len() - queued_before;
    drop(atomic_file::write(&file, &state.encode_to_vec(), Access::PRIVATE));

    let ledger = state.ledger.clone().unwrap_or_default();
    let faults = run.faults(&ledger);
    let document = settings.document.as_ref().filter(|document| !document.ping_url.is_empty() && faults.is_empty());
    let mut is_called = false;
    if let Some(document) = document {
        is_called = ping::call(document).await.map_err(|e| failures.push(e)).is_ok();
    }
    failures.extend(outbox.send(&mut state.unsent).await);
    failures.extend(atomic_file::write(&file, &state.encode_to_vec(), Access::PRIVATE).err());
    if state.settings.is_some() && outbox.addresses().is_empty() && document.is_none() && !faults.is_empty() {
        failures.push(anyhow!("nobody gets notices: name addresses in `to` of the document Notices/site"));
    }

    let keys = Vec::from_iter(faults.iter().map(|entry| &entry.key));
    print(output, &json!({ "faults": keys, "notices": written, "urlCalled": is_called }), || {
        let lines = faults.iter().map(|entry| format!("{}: {}\n", entry.subject, entry.text.replace('\n', "; ")));
        let url = if is_called { "; the URL has been called" } else { "" };
        format!("{}faults: {}; new notices: {written}{url}", String::from_iter(lines), faults.len())
    });
    for failure in &failures {
        eprintln!("sealane: {failure:#}");
    }
    let is_well = faults.is_empty() && Severity::worst(report.findings()) < Severity::Fail;
    ensure!(is_well, "something is wrong: sealane doctor shows it");
    ensure!(failures.is_empty(), "all checks have passed, but this run is incomplete");
    Ok(())
}

/// Enters what this run has `seen` in the cluster's ledger or, failing that, in this machine's copy, and writes the
/// notices that are due. The error says why the cluster's ledger lacks it.
async fn enter(
    state: &mut v1::NoticeState,
    run: Run<'_>,
    seen: &[v1::LedgerEntry],
    is_complete: bool,
    outbox: &Outbox<'_>,
) -> anyhow::Result<()> {
    let mut own = state.ledger.take().unwrap_or_default();
    let change = |ledger: &mut v1::NoticeLedger| {
        if state.is_unshared {
            run.merge(ledger, &own);
        }
        run.observe(ledger, seen, is_complete);
        Ok((run.tell(ledger, Audience::Inside), run.tell(ledger, Audience::Outside)))
    };
    // Without the settings, this machine would mark as told what it cannot tell.
    let shared = match outbox.cluster.filter(|_| state.settings.is_some()) {
        Some(cluster) => update(cluster, change).await,
        None => Err(anyhow!("the cluster does not answer")),
    };
    let ((inside, outside), result) = match shared {
        Ok((ledger, news)) => {
            own = ledger;
            (news, Ok(()))
        }
        // The addresses in served domains are reached only through the cluster, and are told when it is back.
        Err(e) => {
            run.observe(&mut own, seen, false);
            let outside = if state.settings.is_some() { run.tell(&mut own, Audience::Outside) } else { Vec::new() };
            ((Vec::new(), outside), Err(e.context("the findings are known only to this machine")))
        }
    };
    for address in outbox.addresses() {
        let news = if outbox.settings.inside.contains(&address) { &inside } else { &outside };
        if !news.is_empty() {
            state.unsent.push(outbox.write(&address, |head| compose(news, head)));
        }
    }
    state.ledger = Some(own);
    state.is_unshared = result.is_err();
    result
}

/// Returns the relay's configuration for direct notices. It keeps a copy of a valid one, because a mistake in that
/// file may be what has stopped the relay.
fn usable_configuration(original: &Path, folder: &Path, findings: &[Finding]) -> PathBuf {
    let copy = folder.join("relay-node.yaml");
    if findings.iter().any(|finding| finding.subject == "configuration") {
        return if copy.exists() { copy } else { original.to_owned() };
    }
    if let Ok(text) = fs::read(original) {
        let (_, account) = configuration::RELAY_NODE;
        let owner = machine::account(Path::new("/"), account)
            .filter(|_| machine::is_root() && original.starts_with("/etc/sealane"));
        // The relay's program then runs under that account. Without a copy, only this fallback is missing.
        drop(atomic_file::write(
            &copy,
            &text,
            Access { owner: (owner.map(|(user, _)| user), None), ..Access::PRIVATE },
        ));
    }
    original.to_owned()
}

/// Waits until no other run uses `folder`, which is created if necessary.
fn lock(folder: &Path) -> anyhow::Result<File> {
    let locked =
        fs::create_dir_all(folder).and_then(|()| File::open(folder)).and_then(|file| file.lock().map(|()| file));
    locked.with_context(|| folder.display().to_string())
}
