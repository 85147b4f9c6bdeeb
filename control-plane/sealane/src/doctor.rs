//! `sealane doctor`: checks an installation for problems and suggests fixes.
mod acme;
mod certificates;
mod cluster;
mod dns;
mod held;
mod next_hops;
mod processes;
mod records;
mod revoked;
mod routes;
mod telemetry;
mod timestamps;
mod zones;

use crate::{
    Connection, Output, local_config,
    policy::expiring,
    show::{now_ms, print, table},
};
use anyhow::bail;
use clap::Args;
use serde_json::json;
use std::{net::SocketAddr, path::PathBuf};

#[derive(Args, Debug)]
pub(crate) struct DoctorArgs {
    /// Skip the DNS checks.
    #[arg(long)]
    no_dns: bool,
    /// The DNS server to query, as address:port. Default: this machine's name servers.
    #[arg(long, value_name = "ADDRESS", conflicts_with = "no_dns")]
    name_server: Option<SocketAddr>,
    /// Configuration of this machine's control-plane node.
    #[arg(long, value_name = "FILE", default_value = crate::setup::CONFIG)]
    control_plane: PathBuf,
    /// Configuration of this machine's relay node.
    #[arg(long, value_name = "FILE", default_value = crate::setup::RELAY_CONFIG)]
    relay_node: PathBuf,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Severity {
    Ok,
    /// Mail is flowing, but less reliably or securely than it could.
    Warn,
    /// Mail is not flowing, or will stop soon.
    Fail,
}

impl Severity {
    fn as_str(self) -> &'static str {
        match self {
            Self::Ok => "ok",
            Self::Warn => "warn",
            Self::Fail => "FAIL",
        }
    }
}

/// The result of one check.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Finding {
    severity: Severity,
    subject: String,
    text: String,
    /// The suggested fix. Empty if none is needed.
    help: String,
}

fn ok(subject: &str, text: impl Into<String>) -> Finding {
    Finding {
        severity: Severity::Ok,
        subject: subject.to_owned(),
        text: text.into(),
        help: String::new(),
    }
}

fn warn(subject: &str, text: impl Into<String>, help: impl Into<String>) -> Finding {
    Finding {
        severity: Severity::Warn,
        help: help.into(),
        ..ok(subject, text)
    }
}

fn fail(subject: &str, text: impl Into<String>, help: impl Into<String>) -> Finding {
    Finding {
        severity: Severity::Fail,
        help: help.into(),
        ..ok(subject, text)
    }
}

pub(crate) async fn run(
    args: &DoctorArgs,
    connection: &Connection,
    output: Output,
) -> anyhow::Result<()> {
    let mut all = Vec::new();
    let control = configured::<local_config::ControlPlaneConfig>(&args.control_plane, &mut all);
    let relay = configured::<local_config::RelayConfig>(&args.relay_node, &mut all);
    if let Some(control) = &control {
        all.extend(certificates::identity("control-plane", &control.identity));
        all.extend(processes::volume(&control.data_dir));
        all.extend(processes::readiness("control-plane", control.metrics_listen).await);
        all.extend(telemetry::check(
            "control-plane",
            control.telemetry.as_ref(),
        ));
    }
    if let Some(relay) = &relay {
        all.extend(certificates::identity("relay-node", &relay.identity));
        all.extend(certificates::public(&relay.certificate, &relay.hostname));
        all.extend(processes::readiness("relay-node", relay.metrics_listen).await);
        all.extend(processes::ports(&relay.listeners).await);
        all.extend(telemetry::check("relay-node", relay.telemetry.as_ref()));
    }
    let (findings, policy) = cluster::check(connection).await;
    all.extend(findings);
    let ends = policy.iter().flat_map(|p| expiring(&p.documents));
    let renew = "renew it: sealane policy apply";
    all.extend(ends.map(|what| warn("policy", what, renew)));
    all.extend(
        policy
            .iter()
            .flat_map(|p| next_hops::check(p, relay.is_some())),
    );
    let hostname = relay.as_ref().map(|r| r.hostname.as_str());
    let mut acme_state = None;
    // Without a policy the cluster did not answer, which is reported already.
    if let Some(policy) = &policy {
        match Box::pin(crate::certificate::in_use(connection, relay.as_ref())).await {
            Ok(state) => acme_state = state,
            Err(e) => all.push(warn("ACME certificate", format!("{e:#}"), "try again")),
        }
        let evaluate = |state| acme::evaluate(state, policy, now_ms());
        all.extend(acme_state.iter().flat_map(evaluate));
    }
    if !args.no_dns {
        let hosts = crate::dns::hosts(Vec::new(), relay.as_ref(), acme_state.as_ref());
        let checks = dns::check(args.name_server, hostname, &hosts, policy.as_ref());
        all.extend(Box::pin(checks).await);
    }
    show(&all, output);
    let failed = all.iter().filter(|f| f.severity == Severity::Fail).count();
    if failed > 0 {
        bail!("{failed} of {} checks failed", all.len());
    }
    Ok(())
}

/// Reads a configuration file if it exists. A read or parse error is added to `findings`.
fn configured<T: serde::de::DeserializeOwned>(
    path: &std::path::Path,
    findings: &mut Vec<Finding>,
) -> Option<T> {
    if !path.exists() {
        return None;
    }
    match local_config::read(path) {
        Ok(read) => Some(read),
        Err(e) => {
            let help = "correct it: docs/configuration.md has all fields";
            findings.push(fail("configuration", format!("{e:#}"), help));
            None
        }
    }
}

fn show(all: &[Finding], output: Output) {
    let checks = all.iter().map(|f| {
        json!({ "level": f.severity.as_str().to_lowercase(), "subject": f.subject, "text": f.text, "help": f.help })
    });
    let worst = all.iter().map(|f| f.severity).max().unwrap_or(Severity::Ok);
    let value =
        json!({ "level": worst.as_str().to_lowercase(), "checks": checks.collect::<Vec<_>>() });
    print(output, &value, || {
        let mut t = table(&["", "SUBJECT", "FOUND"]);
        for f in all {
            let found = if f.help.is_empty() {
                f.text.clone()
            } else {
                format!("{}\n→ {}", f.text, f.help)
            };
            t.add_row([f.severity.as_str(), &f.subject, &found]);
        }
        t.to_string()
    });
}
