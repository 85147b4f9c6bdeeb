//! `sealane doctor`: checks an installation for problems and suggests fixes.
//!
//! The checks of this machine are here. Those of the cluster and of DNS are in `sealane-doctor`.
mod certificates;
mod configuration;
mod hooks;
mod pickup;
mod processes;
mod report;
mod sockets;
mod spool;
mod telemetry;

use crate::{
    Connection, Output,
    commands::start::{certificate, dns::local_host},
    connect::report_gaps,
    local_config,
};
use clap::Args;
use report::Report;
use sealane_admin_client::dns::hosts;
use sealane_doctor::{
    Finding, Severity, check_acme, check_cluster, check_dmarc, check_dns, check_relay_health, check_senders, fail,
    lost_volume_key, no_cluster, ok, warn,
};
use std::{net::SocketAddr, path::PathBuf};

#[derive(Args, Debug)]
pub(crate) struct DoctorArgs {
    /// Skip the DNS checks.
    #[arg(long)]
    no_dns: bool,
    /// Exit with 1 on a warning too.
    #[arg(long)]
    strict: bool,
    /// The DNS server to query, as address:port. Default: this machine's name servers.
    #[arg(long, value_name = "ADDRESS", conflicts_with = "no_dns")]
    name_server: Option<SocketAddr>,
    /// Configuration of this machine's control-plane node.
    #[arg(long, value_name = "FILE", default_value = crate::commands::start::setup::CONFIG)]
    control_plane: PathBuf,
    /// Configuration of this machine's relay node.
    #[arg(long, value_name = "FILE", default_value = crate::commands::start::setup::RELAY_CONFIG)]
    relay_node: PathBuf,
}

pub(crate) async fn run(args: &DoctorArgs, connection: &Connection, output: Output) -> anyhow::Result<()> {
    let mut all = Report::new(output);
    let control = configured::<local_config::ControlPlaneConfig>(&args.control_plane, &mut all);
    let relay = configured::<local_config::RelayConfig>(&args.relay_node, &mut all);
    if let Some(control) = &control {
        all.extend(certificates::identity("control-plane", &control.identity));
        all.extend(processes::volume(control));
        all.extend(processes::readiness("control-plane", control.metrics_listen).await);
        all.extend(telemetry::check("control-plane", control.telemetry.as_ref()));
    }
    if let Some(relay) = &relay {
        all.extend(certificates::identity("relay-node", &relay.identity));
        all.extend(certificates::public(&relay.certificate, &relay.hostname));
        all.extend(processes::readiness("relay-node", relay.metrics_listen).await);
        all.extend(processes::ports(&relay.listeners).await);
        all.extend(telemetry::check("relay-node", relay.telemetry.as_ref()));
    }
    let mut policy = None;
    let mut acme_state = None;
    let mut reports = Vec::new();
    let mut appendix = Vec::new();
    match connection.cluster().await {
        Ok(cluster) => {
            let report = Box::pin(check_cluster(&cluster)).await;
            report_gaps(report.held_mail_gaps.as_ref());
            all.extend(report.findings);
            // Without a policy the cluster did not answer, which is reported already.
            if let Some(policy) = &report.policy {
                if let Some(relay) = &relay {
                    all.extend(hooks::check(&relay.checks, policy));
                    all.extend(sockets::check(policy));
                }
                let usage = certificate::usage(relay.as_ref());
                let (findings, state) = Box::pin(check_acme(&cluster, policy, usage)).await;
                all.extend(findings);
                acme_state = state;
            }
            policy = report.policy;
            reports = report.relays;
            appendix = report.appendix;
            if let Some(policy) = policy.as_ref().filter(|_| !args.no_dns) {
                let dmarc = check_dmarc(&cluster, args.name_server, &reports, policy);
                appendix.extend(Box::pin(dmarc).await);
            }
        }
        Err(e) => all.extend([no_cluster(format!("{e:#}"))]),
    }
    if let Some(tunnel) = &connection.tunnel {
        all.extend(tunnel.volume_key_problem.as_deref().map(lost_volume_key));
    }
    if let Some(relay) = &relay {
        all.extend(pickup::check(relay, policy.as_ref()));
    }
    if !args.no_dns {
        let hostname = relay.as_ref().map(|r| r.hostname.as_str());
        let local = relay.as_ref().map(local_host);
        let hosts = hosts(Vec::new(), local.as_ref(), acme_state.as_ref());
        let records = async {
            all.extend(Box::pin(check_dns(args.name_server, hostname, &hosts, policy.as_ref())).await);
        };
        let senders = async {
            let checks = check_senders(args.name_server, &hosts, &reports, policy.as_ref()?);
            Some(Box::pin(checks).await)
        };
        let ((), senders) = tokio::join!(records, senders);
        all.extend(senders.into_iter().flatten());
    }
    all.extend(check_relay_health(&reports));
    all.extend(appendix);
    if control.is_some() {
        all.extend(configuration::check(configuration::CONTROL_PLANE, &args.control_plane));
    }
    if let Some(relay) = &relay {
        all.extend(configuration::check(configuration::RELAY_NODE, &args.relay_node));
        all.extend(Box::pin(hooks::probe(&relay.checks)).await);
    }
    all.extend(spool::check().await);
    all.finish(if args.strict { Severity::Warn } else { Severity::Fail })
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
            findings.extend([fail("configuration", format!("{e:#}"), help)]);
            None
        }
    }
}
