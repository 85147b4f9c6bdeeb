//! Writes the JSON of a TLS report (RFC 8460 section 4.4).
use crate::Report;
use jiff::Timestamp;
use sealane_records::v1::{self, tls_policy_sessions::PolicyType};
use serde_json::{Map, Value, json};

fn date(seconds: i64) -> String {
    let at = Timestamp::from_second(seconds).unwrap_or(Timestamp::UNIX_EPOCH);
    at.strftime("%Y-%m-%dT%H:%M:%SZ").to_string()
}

fn failures(of: &v1::TlsFailures) -> Value {
    let mut out = Map::new();
    for (name, text) in [
        ("result-type", &of.result),
        ("sending-mta-ip", &of.sending_ip),
        ("receiving-mx-hostname", &of.mx_host),
        ("receiving-ip", &of.receiving_ip),
    ] {
        // Omit empty fields, because some report parsers reject them.
        if !text.is_empty() {
            out.insert(name.to_owned(), json!(text));
        }
    }
    out.insert("failed-session-count".to_owned(), json!(of.sessions));
    Value::Object(out)
}

fn policy(domain: &str, of: &v1::TlsPolicySessions) -> Value {
    let kind = match of.r#type() {
        PolicyType::NoPolicyFound => "no-policy-found",
        PolicyType::Tlsa => "tlsa",
        PolicyType::Sts => "sts",
    };
    let mut policy = json!({ "policy-type": kind, "policy-domain": domain });
    for (name, list) in [("policy-string", &of.policy), ("mx-host", &of.mx_host)] {
        if !list.is_empty() {
            policy[name] = json!(list);
        }
    }
    let failed: u64 = of.failures.iter().map(|f| f.sessions).sum();
    json!({
        "policy": policy,
        "summary": {
            "total-successful-session-count": of.successful,
            "total-failure-session-count": failed,
        },
        "failure-details": of.failures.iter().map(failures).collect::<Vec<_>>(),
    })
}

pub(crate) fn text(report: &Report<'_, v1::TlsSessions>) -> String {
    let (begin, end) = report.range();
    let sessions = report.counts;
    let policies = sessions.policies.iter();
    json!({
        "organization-name": report.submitter,
        "date-range": { "start-datetime": date(begin), "end-datetime": date(end) },
        "contact-info": report.contact(),
        "report-id": report.id,
        "policies": policies.map(|p| policy(&sessions.domain, p)).collect::<Vec<_>>(),
    })
    .to_string()
}
