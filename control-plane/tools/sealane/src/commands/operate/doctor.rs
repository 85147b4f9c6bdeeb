//! `sealane doctor`: checks an installation for problems and suggests fixes.
//!
//! The checks of this machine are here. Those of the cluster and of DNS are in `sealane-doctor`.
mod address;
mod certificates;
pub(crate) mod configuration;
mod hooks;
mod pickup;
pub(crate) mod processes;
mod report;
mod sockets;
mod spool;
mod telemetry;
mod tenant;

use crate::{
    Connection, Output,
    commands::start::{certificate, dns::local_host, setup},
    connect::report_gaps,
    local_config,
};
use clap::Args;
pub(super) use report::Report;
use sealane_admin_client::dns::hosts;
use sealane_doctor::{
    ClusterReport, Concern, Finding, Severity, advise, check_acme, check_cluster, check_dmarc, check_dns,
    check_relay_health, check_senders, fail, local, lost_volume_key, no_cluster, ok, runbook, under, warn,
};
use sealane_wire::v1;
use std::{net::SocketAddr, path::PathBuf, time::Duration};

/// How long the checks may keep `setup` from ending, as they would without a name server.
const AFTER_SETUP_TIMEOUT: Duration = Duration::from_secs(20);

#[derive(Args, Debug)]
pub(crate) struct DoctorArgs {
    #[command(flatten)]
    checks: CheckArgs,
    #[command(flatten)]
    tenant: tenant::TenantArgs,
    /// Exit with 1 on a warning too.
    #[arg(long)]
    strict: bool,
}

/// What is checked.
#[derive(Args, Debug)]
pub(crate) struct CheckArgs {
    /// Skip the DNS checks.
    #[arg(long)]
    no_dns: bool,
    /// The DNS server to query, as address:port. Default: this machine's name servers.
    #[arg(long, value_name = "ADDRESS", conflicts_with = "no_dns")]
    name_server: Option<SocketAddr>,
    /// Configuration of this machine's control-plane node.
    #[arg(long, value_name = "FILE", default_value = setup::CONFIG)]
    pub(super) control_plane: PathBuf,
    /// Configuration of this machine's relay node.
    #[arg(long, value_name = "FILE", default_value = setup::RELAY_CONFIG)]
    pub(super) relay_node: PathBuf,
}

/// What the checks have learnt besides their findings.
#[derive(Debug)]
pub(super) struct Examination {
    /// Absent unless the policy was fetched.
    pub(super) notices: Option<v1::NoticeSettings>,
    /// Whether the whole cluster has answered.
    pub(super) is_complete: bool,
}

pub(crate) async fn run(args: &DoctorArgs, connection: &Connection, output: Output) -> anyhow::Result<()> {
    let mut all = Report::new(output);
    // A machine that has joined has no context.
    let connection = if connection.cert.is_none() && connection.tunnel.is_none() && setup::notices::is_installed() {
        &super::notices::with_defaults(connection, &args.checks.control_plane, &args.checks.relay_node)
    } else {
        connection
    };
    match &args.tenant.tenant {
        Some(mailbox) => Box::pin(tenant::test(mailbox, args.tenant.wait.0, connection, &mut all)).await?,
        None => drop(Box::pin(examine(&args.checks, connection, &mut all)).await),
    }
    all.finish(if args.strict { Severity::Warn } else { Severity::Fail })
}

/// Checks the machine that `setup` has just started. Returns the findings as JSON, and those that need attention as text.
pub(crate) async fn after_setup(connection: &Connection) -> (serde_json::Value, String) {
    let (control_plane, relay_node) = (setup::CONFIG.into(), setup::RELAY_CONFIG.into());
    let args = CheckArgs { no_dns: false, name_server: None, control_plane, relay_node };
    let mut all = Report::new(Output::Json);
    let examining = Box::pin(examine(&args, connection, &mut all));
    if tokio::time::timeout(AFTER_SETUP_TIMEOUT, examining).await.is_err() {
        all.extend([advise("doctor", "not all checks have ended in time", "sealane doctor")]);
    }
    all.summary()
}

/// Runs all checks, and adds their findings to `all`.
pub(super) async fn examine(args: &CheckArgs, connection: &Connection, all: &mut Report) -> Examination {
    local_config::follow_system_roots([&args.control_plane, &args.relay_node]);
    let control = configured::<local_config::ControlPlaneConfig>(&args.control_plane, all);
    let relay = configured::<local_config::RelayConfig>(&args.relay_node, all);
    if let Some(control) = &control {
        all.extend(local(runbook::IDENTITY, certificates::identity("control-plane", &control.identity)));
        all.extend(local(runbook::DISK, processes::volume(control)));
        all.extend(local(runbook::NODE, processes::readiness("control-plane", control.metrics_listen).await));
        all.extend(telemetry::check("control-plane", control.telemetry.as_ref()));
    }
    if let Some(relay) = &relay {
        all.extend(local(runbook::IDENTITY, certificates::identity("relay-node", &relay.identity)));
        all.extend(local(runbook::CERTIFICATE, certificates::public(&relay.certificate, &relay.hostname)));
        let readiness = processes::readiness("relay-node", relay.metrics_listen).await;
        // The closed ports of a relay that does not run need no notices of their own.
        let concern = if Severity::worst(&readiness) == Severity::Ok { Concern::Fault } else { Concern::Advice };
        let ports = processes::ports(&relay.listeners).await.into_iter().map(|port| port.with_concern(concern));
        all.extend(local(runbook::RELAY, readiness.into_iter().chain(ports)));
        all.extend(telemetry::check("relay-node", relay.telemetry.as_ref()));
    }
    let mut acme_state = None;
    let mut report = ClusterReport::default();
    match connection.cluster().await {
        Ok(cluster) => {
            report = Box::pin(check_cluster(&cluster)).await;
            report_gaps(report.held_mail_gaps.as_ref());
            all.extend(report.findings);
            // Without a policy the cluster did not answer, which is reported already.
            if let Some(policy) = &report.policy {
                if let Some(relay) = &relay {
                    all.extend(hooks::check(&relay.checks, policy));
                    all.extend(local(runbook::ROUTE, sockets::check(policy)));
                }
                let usage = certificate::usage(relay.as_ref());
                let (findings, state) = Box::pin(check_acme(&cluster, policy, usage)).await;
                all.extend(findings);
                acme_state = state;
            }
            if let Some(policy) = report.policy.as_ref().filter(|_| !args.no_dns) {
                let dmarc = check_dmarc(&cluster, args.name_server, &report.relays, policy);
                report.appendix.extend(Box::pin(dmarc).await);
            }
        }
        Err(e) => all.extend([no_cluster(format!("{e:#}"))]),
    }
    let policy = report.policy.as_ref();
    if let Some(tunnel) = &connection.tunnel {
        all.extend(tunnel.volume_key_problem.as_deref().map(lost_volume_key));
    }
    if let Some(relay) = &relay {
        all.extend(local(runbook::ANY, pickup::check(relay, policy)));
    }
    if !args.no_dns {
        let hostname = relay.as_ref().map(|r| r.hostname.as_str());
        let own_host = relay.as_ref().map(local_host);
        let hosts = hosts(Vec::new(), own_host.as_ref(), acme_state.as_ref());
        let records = async {
            all.extend(under(runbook::DNS, Box::pin(check_dns(args.name_server, hostname, &hosts, policy)).await));
        };
        let senders = async { Some(Box::pin(check_senders(args.name_server, &hosts, &report.relays, policy?)).await) };
        let ((), senders) = tokio::join!(records, senders);
        all.extend(under(runbook::DNS, senders.into_iter().flatten()));
    }
    all.extend(check_relay_health(&report.relays));
    all.extend(report.appendix);
    if let Some(control) = &control {
        all.extend(local(runbook::NODE, configuration::check(configuration::CONTROL_PLANE, &args.control_plane)));
        let trace = control.trace.certificate.iter().map(|file| certificates::expiry("certificate for traces", file));
        all.extend(local(runbook::CERTIFICATE, trace));
        all.extend(address::check(control, all.findings()).await);
    }
    if let Some(relay) = &relay {
        all.extend(local(runbook::RELAY, configuration::check(configuration::RELAY_NODE, &args.relay_node)));
        all.extend(Box::pin(hooks::probe(&relay.checks)).await);
        let client =
            relay.client_certificate.iter().map(|files| certificates::expiry("client certificate", &files.certificate));
        all.extend(local(runbook::CERTIFICATE, client));
    }
    if let Ok(console) = local_config::read(&args.relay_node.with_file_name("console.yaml")) {
        let local_config::ConsoleConfig { certificate, identity } = console;
        let identity = certificates::expiry("identity of console", &identity.certificate);
        let certificate = certificates::expiry("certificate of console", &certificate.certificate);
        all.extend(local(runbook::CERTIFICATE, [identity.under(runbook::IDENTITY), certificate]));
    }
    let settings = report.notices.as_ref().and_then(|settings| settings.document.clone()).unwrap_or_default();
    all.extend(local(runbook::SPOOL, spool::check(settings.effective_grace_ms()).await));
    if args.relay_node.as_os_str() == setup::RELAY_CONFIG && relay.is_some() && !setup::notices::is_installed() {
        all.extend([advise("notices", "this machine tells nobody when mail stops", "sealane notices install")]);
    }
    if args.relay_node.as_os_str() == setup::RELAY_CONFIG && relay.is_some() && !setup::automation::is_on() {
        let text = "this machine does not renew its identities, so mail stops when they expire";
        all.extend([advise("renewal", text, "sealane automate")]);
    }
    if let Some(policy) = policy.filter(|_| args.relay_node.as_os_str() == setup::RELAY_CONFIG) {
        let file = std::fs::read_to_string(setup::POLICY).unwrap_or_default();
        all.extend(setup::probe::still_warned_of(&file, &policy.documents).iter().map(|weakness| {
            let help =
                format!("{}\nIf it is meant, delete the warning at the top of {}", weakness.remedy(), setup::POLICY);
            advise("policy", weakness.text(), help)
        }));
    }
    Examination { notices: report.notices, is_complete: report.is_complete }
}

/// Reads a configuration file if it exists. A read or parse error is added to `findings`.
fn configured<T: serde::de::DeserializeOwned>(path: &std::path::Path, findings: &mut Report) -> Option<T> {
    if !path.exists() {
        return None;
    }
    match local_config::read(path) {
        Ok(read) => Some(read),
        Err(e) => {
            let help = "correct it: docs/configuration.md has all fields";
            findings.extend(local(runbook::ANY, [fail("configuration", format!("{e:#}"), help)]));
            None
        }
    }
}
