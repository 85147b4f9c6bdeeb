//! `sealane tls` and its `report` subcommand, which shows the TLS reports that others sent about
//! our mail servers.
use crate::{
    Connection, Output,
    show::{print, table},
    tls_learn::{self, LearnArgs},
    tls_refused,
};
use clap::Subcommand;
use jiff::Timestamp;
use sealane_wire::v1::{self, tls_policy_sessions::PolicyType, transport_client::TransportClient};
use serde_json::{Value, json};

/// Maximum number of failure types per table row. JSON output has all of them.
const MAX_FAILURE_TYPES: usize = 3;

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

fn date(day: u32) -> String {
    let at = Timestamp::from_second(i64::from(day) * 86_400);
    at.map(|t| t.strftime("%Y-%m-%d").to_string())
        .unwrap_or_default()
}

fn kind(policy: &v1::TlsPolicySessions) -> &'static str {
    match policy.r#type() {
        PolicyType::NoPolicyFound => "none",
        PolicyType::Tlsa => "DANE",
        PolicyType::Sts => "MTA-STS",
    }
}

fn failed(policy: &v1::TlsPolicySessions) -> u64 {
    let sum = |sum: u64, f: &v1::TlsFailures| sum.saturating_add(f.sessions);
    policy.failures.iter().fold(0, sum)
}

/// Lists a policy's most frequent failures, such as "certificate-expired at mx1.example (3)".
fn causes(policy: &v1::TlsPolicySessions) -> String {
    let one = |f: &v1::TlsFailures| {
        let at = if f.mx_host.is_empty() {
            String::new()
        } else {
            format!(" at {}", f.mx_host)
        };
        format!("{}{at} ({})", f.result, f.sessions)
    };
    let mut by_frequency: Vec<&v1::TlsFailures> = policy.failures.iter().collect();
    by_frequency.sort_by_key(|f| std::cmp::Reverse(f.sessions));
    let mut parts: Vec<String> = by_frequency
        .iter()
        .take(MAX_FAILURE_TYPES)
        .map(|f| one(f))
        .collect();
    if by_frequency.len() > MAX_FAILURE_TYPES {
        parts.push(format!("{} more", by_frequency.len() - MAX_FAILURE_TYPES));
    }
    parts.join(", ")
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
        TlsCommand::Learn(args) => return tls_learn::run(args, connection, requested_output).await,
        TlsCommand::Refused => return tls_refused::run(connection, output).await,
    };
    let domain = domain.map(|d| {
        let key = sealane_policy::stored_key(&format!("Domain/{d}"));
        key.trim_start_matches("Domain/").to_ascii_lowercase()
    });
    let request = v1::ListTlsReportsRequest {
        domain: domain.unwrap_or_default(),
    };
    let ask = |channel| {
        let request = request.clone();
        async move {
            TransportClient::new(channel)
                .list_tls_reports(request)
                .await
        }
    };
    let reports = connection.first(ask).await?.reports;
    let value: Vec<Value> = reports.iter().map(as_json).collect();
    print(output, &json!({ "reports": value }), || {
        let mut t = table(&[
            "DAY", "DOMAIN", "FROM", "POLICY", "GOOD", "FAILED", "CAUSES",
        ]);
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_most_frequent_causes_come_first() {
        let failure = |mx: &str, sessions| v1::TlsFailures {
            result: "certificate-expired".into(),
            mx_host: mx.into(),
            sessions,
            ..Default::default()
        };
        let policy = v1::TlsPolicySessions {
            failures: vec![
                failure("", 1),
                failure("m1", 5),
                failure("m2", 2),
                failure("m3", 1),
            ],
            ..Default::default()
        };
        let expected = "certificate-expired at m1 (5), certificate-expired at m2 (2), certificate-expired (1), 1 more";
        assert_eq!(causes(&policy), expected);
        assert_eq!(
            (failed(&policy), date(20_000)),
            (9, "2024-10-04".to_owned())
        );
    }
}
