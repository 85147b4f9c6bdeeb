//! `sealane notices`: tells people of the findings of `doctor`. `sealane_doctor::notices` decides who is told of what.
mod outbox;
mod ping;
mod timer;

use super::doctor::processes::connect_address;
use crate::{
    Connection, Output,
    commands::start::setup::{self, CONFIG, RELAY_CONFIG},
    connect::call_error,
    local_config::{self, ControlPlaneConfig, RelayConfig},
    output::{date, now_ms, print, table},
};
use anyhow::{Context, bail, ensure};
use clap::Subcommand;
use outbox::{Outbox, Progress};
use sealane_admin_client::policy;
use sealane_cluster_admin::Cluster;
use sealane_policy::PolicySnapshot;
use sealane_runtime::config::ConfigSpan;
use sealane_types::DAY_MS;
use sealane_wire::v1::{self, observation::About};
use serde_json::json;
use std::{
    path::{Path, PathBuf},
    time::Duration,
};

/// How often a change of the ledger is tried while other machines change it too.
const MAX_ATTEMPTS: usize = 8;
/// The longest time for which a finding can be silenced, in milliseconds.
const MAX_SILENCE_MS: u64 = 366 * DAY_MS;
/// How long `test` waits for the cluster to deliver.
const TEST_TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Subcommand, Debug)]
pub(crate) enum NoticesCommand {
    /// Install the timer that checks this machine and the cluster every five minutes. Run it as root.
    ///
    /// `setup` and `join` do this on new machines. On the machine that has the CA:
    ///
    ///   sealane notices install --to it@example.org --to me@elsewhere.example
    ///   sealane notices install --for 2 | ssh root@second sealane notices install -
    #[command(verbatim_doc_comment)]
    Install(setup::notices::InstallArgs),
    /// Send a test notice to each address, and show whether it has been accepted.
    ///
    /// An outside address gets two: one through the cluster, and one directly from this machine. Unless there is a
    /// fault, it calls the URL too.
    Test {
        /// Configuration of this machine's relay node, which the direct notice needs.
        #[arg(long, value_name = "FILE", default_value = RELAY_CONFIG)]
        relay_node: PathBuf,
    },
    /// List the findings that last or have ended lately, with their keys.
    List,
    /// Send no notices of a known finding for a time, and call the URL despite it.
    ///
    /// Example: sealane notices silence node-control-plane-2 --for 7d
    Silence {
        /// The key of the finding, from a notice or from `notices list`.
        #[arg(value_name = "KEY")]
        finding: String,
        /// How long, such as 12h or 7d. 0s ends the silence.
        #[arg(long = "for", value_name = "TIME")]
        period: ConfigSpan,
    },
    /// Run the checks of `doctor`, send the notices that are due, and call the URL if all is well. The timer runs it.
    ///
    /// It exits with 1 while a check fails or a fault is not silenced, and if a notice or the call has failed.
    Run(timer::RunArgs),
}

pub(crate) async fn run(command: NoticesCommand, connection: &Connection, output: Output) -> anyhow::Result<()> {
    let completed = || with_defaults(connection, Path::new(CONFIG), Path::new(RELAY_CONFIG));
    match command {
        NoticesCommand::Install(args) => setup::notices::install(args, output).await,
        NoticesCommand::Test { relay_node } => test(&completed(), &relay_node, output).await,
        NoticesCommand::List => list(&completed().cluster().await?, output).await,
        NoticesCommand::Silence { finding, period } => {
            silence(&completed().cluster().await?, &finding, period, output).await
        }
        NoticesCommand::Run(args) => timer::run(&args, connection, output).await,
    }
}

/// Completes `given` with the timer's identity and with the nodes that this machine's configurations name, because a
/// machine that has joined has no context.
pub(super) fn with_defaults(given: &Connection, control_plane: &Path, relay_node: &Path) -> Connection {
    let mut connection = given.clone();
    if connection.cert.is_none() && setup::notices::is_installed() {
        setup::notices::use_identity(&mut connection);
    }
    if connection.control.is_empty() {
        let relay = local_config::read(relay_node).map(|relay: RelayConfig| relay.control_plane);
        connection.control = relay.unwrap_or_default();
        if connection.control.is_empty() {
            let listen = local_config::read(control_plane).ok().and_then(|node: ControlPlaneConfig| node.listen);
            connection.control.extend(listen.map(|address| connect_address(address).to_string()));
        }
    }
    connection
}

/// Returns the cluster's ledger and its revision.
async fn ledger(cluster: &Cluster) -> anyhow::Result<(v1::NoticeLedger, u64)> {
    let observations = cluster.observations().await;
    Ok(observations.context("no node answers that has cluster version 19, which notices need")?.ledger())
}

/// Changes the cluster's ledger, and begins again if another machine has done so meanwhile. Returns the stored ledger,
/// and what `change` has returned for it.
async fn update<T>(
    cluster: &Cluster,
    change: impl Fn(&mut v1::NoticeLedger) -> anyhow::Result<T>,
) -> anyhow::Result<(v1::NoticeLedger, T)> {
    for _ in 0..MAX_ATTEMPTS {
        let (old, revision) = ledger(cluster).await?;
        let mut new = old.clone();
        let result = change(&mut new)?;
        let observation = v1::Observation::new("site", About::Notices(new.clone()));
        if new == old || cluster.put_observation(observation, Some(revision)).await.map_err(call_error)? {
            return Ok((new, result));
        }
    }
    bail!("other machines keep changing the findings: try again")
}

async fn list(cluster: &Cluster, output: Output) -> anyhow::Result<()> {
    let (ledger, _) = ledger(cluster).await?;
    let now_ms = now_ms();
    let state = |entry: &v1::LedgerEntry| match entry {
        _ if entry.gone_since_ms > 0 => "gone",
        _ if entry.silenced_until_ms > now_ms => "silenced",
        _ if entry.is_failure => "fail",
        _ => "warn",
    };
    let silence = |entry: &v1::LedgerEntry| (entry.silenced_until_ms > now_ms).then(|| date(entry.silenced_until_ms));
    let row = |entry: &v1::LedgerEntry| {
        json!({
            "key": entry.key, "state": state(entry), "since": date(entry.first_seen_ms), "silencedUntil": silence(entry),
            "subject": entry.subject, "text": entry.text, "help": entry.help, "runbook": entry.runbook,
        })
    };
    print(output, &json!({ "findings": Vec::from_iter(ledger.entries.iter().map(row)) }), || {
        let mut t = table(&["KEY", "STATE", "SINCE", "FOUND"]);
        for entry in &ledger.entries {
            let until = silence(entry).map(|until| format!("\nsilenced until {until}")).unwrap_or_default();
            t.add_row([&*entry.key, state(entry), &date(entry.first_seen_ms), &(entry.text.clone() + &until)]);
        }
        if ledger.entries.is_empty() { "The timers have found nothing.".to_owned() } else { t.to_string() }
    });
    Ok(())
}

async fn silence(cluster: &Cluster, key: &str, period: ConfigSpan, output: Output) -> anyhow::Result<()> {
    let period_ms = u64::try_from(period.0.as_millis()).unwrap_or(u64::MAX);
    ensure!(period_ms <= MAX_SILENCE_MS, "--for: a finding can be silenced for at most 366d");
    let until_ms = now_ms() + period_ms;
    let change = |ledger: &mut v1::NoticeLedger| {
        let entry = ledger.entries.iter_mut().find(|entry| entry.key.eq_ignore_ascii_case(key.trim()));
        entry.with_context(|| format!("no finding has the key {key:?}: sealane notices list"))?.silenced_until_ms =
            until_ms;
        Ok(())
    };
    update(cluster, change).await?;
    let until = date(until_ms);
    print(output, &json!({ "key": key, "silencedUntil": until }), || match period_ms {
        0 => format!("{key} is not silenced"),
        _ => format!("{key} is silenced until {until}"),
    });
    Ok(())
}

async fn test(connection: &Connection, relay_node: &Path, output: Output) -> anyhow::Result<()> {
    let cluster = connection.cluster().await?;
    let policy = policy::current(&cluster).await.map_err(call_error)?;
    let settings = PolicySnapshot::from_wire(&policy)?.notice_settings();
    let outbox = Outbox { cluster: Some(&cluster), settings: &settings, relay_node };
    let addresses = outbox.addresses();
    ensure!(!addresses.is_empty(), "nobody gets notices: name addresses in `to` of the document Notices/site");
    let write = |address: &str, way: &str| {
        let text = format!("This test has come {way}. Notices of faults will come to this address.");
        outbox.write(address, |head| head.mail("Test", &text))
    };
    let through_cluster = async |address: &String| {
        let mut notice = write(address, "through the cluster");
        outbox.post(&mut notice).await?;
        match outbox.wait(&notice, tokio::time::Instant::now() + TEST_TIMEOUT).await {
            Progress::Done => Ok(()),
            Progress::Bounced => bail!("it has bounced. For the reply: sealane message show {}", notice.id),
            _ => bail!("it is still queued. For the reason: sealane message show {}", notice.id),
        }
    };
    let mut results = Vec::new();
    for address in &addresses {
        results.push((address, "cluster", through_cluster(address).await));
        if !settings.inside.contains(address) && relay_node.exists() {
            results.push((
                address,
                "direct",
                outbox.deliver_directly(&write(address, "directly from a machine")).await,
            ));
        }
    }
    // During a fault, a call would tell the monitor that all is well.
    let is_well = ledger(&cluster).await?.0.entries.iter().all(|entry| entry.gone_since_ms > 0);
    let url = "pingUrl".to_owned();
    if let Some(document) = settings.document.as_ref().filter(|document| !document.ping_url.is_empty() && is_well) {
        results.push((&url, "call", ping::call(document).await));
    }
    let failure = |result: &anyhow::Result<()>| result.as_ref().err().map(|e| format!("{e:#}"));
    let rows = results.iter().map(|(to, way, result)| json!({ "to": to, "way": way, "failure": failure(result) }));
    print(output, &json!({ "tests": Vec::from_iter(rows) }), || {
        let mut t = table(&["TO", "WAY", "RESULT"]);
        for (to, way, result) in &results {
            t.add_row([to, *way, &failure(result).unwrap_or_else(|| "delivered".to_owned())]);
        }
        t.to_string()
    });
    ensure!(results.iter().all(|(.., result)| result.is_ok()), "not all tests have arrived");
    Ok(())
}
