//! `sealane tls` and its `report` subcommand, which shows the TLS reports that others sent about
//! our mail servers.
mod learn;
mod refused;

use crate::{
    Connection, Output,
    commands::protect_and_prove::tls::learn::LearnArgs,
    connect::call_error,
    output::{print, table},
};
use clap::Subcommand;
use sealane_admin_client::tls::reports::{causes, date, failed, kind, list};
use sealane_wire::v1;
use serde_json::{Value, json};

#[derive(Subcommand, Debug)]
pub(crate) enum TlsCommand {
    /// Show the TLS reports (RFC 8460) that others sent about our mail servers in the last 30 days.
    ///
    /// Reports are collected from mail to the `tlsReports` mailbox of a Domain document. Anyone can
    /// send one.
    Report {
        /// Show only reports about this domain.
        domain: Option<String>,
    },
    /// Propose stricter TLS levels for destinations, based on past deliveries. Changes nothing.
    ///
    /// The output is a policy file, with the reason above each document:
    ///
    ///   sealane tls learn > stricter.yaml
    ///   sealane policy apply -f stricter.yaml
    #[command(verbatim_doc_comment)]
    Learn(LearnArgs),
    /// List clients that were refused because they have no TLS, or none that is compatible.
    ///
    /// Each address has one row, which is dropped 30 days after its last attempt. No setting admits
    /// clients without TLS.
    Refused,
}

fn as_json(report: &v1::ReceivedTlsReport) -> Value {
    let sessions = report.sessions.clone().unwrap_or_default();
    let policies = sessions.policies.iter().map(|p| {
        let failures = p.failures.iter().map(|f| {
            json!({
                "result": f.result, "sendingIp": f.sending_ip, "mxHost": f.mx_host, "receivingIp": f.receiving_ip,
                "sessions": f.sessions,
            })
        });
        json!({
            "policy": kind(p), "successful": p.successful, "failed": failed(p),
            "failures": failures.collect::<Vec<_>>(),
        })
    });
    json!({
        "day": date(report.day), "domain": sessions.domain, "from": report.organization, "reportId": report.report_id,
        "policies": policies.collect::<Vec<_>>(),
    })
}

pub(crate) async fn run(
    command: TlsCommand,
    connection: &Connection,
    requested_output: Option<Output>,
    output: Output,
) -> anyhow::Result<()> {
    let domain = match command {
        TlsCommand::Report { domain } => domain,
        TlsCommand::Learn(args) => return learn::run(args, connection, requested_output).await,
        TlsCommand::Refused => return refused::run(connection, output).await,
    };
    let entries = connection.entries()?;
    let reports = list(&entries, domain.as_deref()).await;
    let v1::ListTlsReportsReply { reports, more } = reports.map_err(call_error)?;
    if more {
        eprintln!("warning: further reports did not fit, about later domains or days: name one domain");
    }
    let value: Vec<Value> = reports.iter().map(as_json).collect();
    print(output, &json!({ "reports": value, "more": more }), || {
        let mut t = table(&["DAY", "DOMAIN", "FROM", "POLICY", "GOOD", "FAILED", "CAUSES"]);
        for report in &reports {
            let sessions = report.sessions.clone().unwrap_or_default();
            for policy in &sessions.policies {
                t.add_row([
                    date(report.day),
                    sessions.domain.clone(),
                    report.organization.clone(),
                    kind(policy).to_owned(),
                    policy.successful.to_string(),
                    failed(policy).to_string(),
                    causes(policy),
                ]);
            }
        }
        t.to_string()
    });
    Ok(())
}
