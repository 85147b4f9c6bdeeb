//! Reports that others send about our domains. They come from anybody: all is bounded, and text is
//! made printable.
use flate2::read::GzDecoder;
use jiff::Timestamp;
use mail_parser::{MessageParser, MimeHeaders};
use sealane_records::v1::{self, tls_policy_sessions::PolicyType};
use sealane_types::sanitize;
use serde::Deserialize;
use std::{collections::BTreeMap, io::Read};

/// Octets of a report. The largest that are seen have a few hundred KiB.
const LONGEST: u64 = 4 << 20;
/// Octets of a text in it, and how many of its lists are kept.
const TEXT: usize = 255;
const POLICIES: usize = 8;
const FAILURES: usize = 100;

/// Why a message is no report that can be read.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ReadError {
    /// Another message.
    #[error("it has no part of the type application/tlsrpt+gzip or application/tlsrpt+json")]
    NoReport,
    /// It is damaged, or too long.
    #[error("its report cannot be unpacked: {0}")]
    Packed(String),
    /// Not as in RFC 8460 section 4.4.
    #[error("its report is not understood: {0}")]
    Json(String),
}

#[derive(Deserialize)]
#[serde(rename_all = "kebab-case")]
struct Document {
    organization_name: String,
    date_range: DateRange,
    report_id: String,
    #[serde(default)]
    policies: Vec<Policy>,
}

#[derive(Deserialize)]
#[serde(rename_all = "kebab-case")]
struct DateRange {
    start_datetime: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "kebab-case")]
struct Policy {
    policy: About,
    #[serde(default)]
    summary: Summary,
    #[serde(default)]
    failure_details: Vec<Failure>,
}

#[derive(Deserialize)]
#[serde(rename_all = "kebab-case")]
struct About {
    policy_type: String,
    policy_domain: String,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "kebab-case", default)]
struct Summary {
    total_successful_session_count: u64,
    total_failure_session_count: u64,
}

#[derive(Deserialize)]
#[serde(rename_all = "kebab-case")]
struct Failure {
    result_type: String,
    #[serde(default)]
    sending_mta_ip: Option<String>,
    #[serde(default)]
    receiving_mx_hostname: Option<String>,
    #[serde(default)]
    receiving_ip: Option<String>,
    #[serde(default)]
    failed_session_count: u64,
}

fn clean(text: &str) -> String {
    sanitize(text.trim().as_bytes(), TEXT)
}

fn unpacked(kind: &str, octets: &[u8]) -> Result<Vec<u8>, ReadError> {
    let mut out = Vec::new();
    let read = if kind == "tlsrpt+gzip" {
        let decoder = GzDecoder::new(octets);
        decoder.take(LONGEST + 1).read_to_end(&mut out)
    } else {
        octets.take(LONGEST + 1).read_to_end(&mut out)
    };
    read.map_err(|e| ReadError::Packed(e.to_string()))?;
    if out.len() as u64 > LONGEST {
        return Err(ReadError::Packed("it is above 4 MiB".to_owned()));
    }
    Ok(out)
}

/// The report in a message, for each domain that it is about.
pub fn read(message: &[u8]) -> Result<Vec<v1::ReceivedTlsReport>, ReadError> {
    let message = MessageParser::default().parse(message);
    let part = message.iter().flat_map(|m| &m.parts).find_map(|part| {
        let kind = part.content_type()?;
        let subtype = kind.subtype()?.to_ascii_lowercase();
        let is_report = matches!(subtype.as_str(), "tlsrpt+gzip" | "tlsrpt+json");
        is_report.then(|| (subtype, part.contents()))
    });
    let (kind, octets) = part.ok_or(ReadError::NoReport)?;
    let text = unpacked(&kind, octets)?;
    let document: Document =
        serde_json::from_slice(&text).map_err(|e| ReadError::Json(e.to_string()))?;
    let begin: Timestamp = document
        .date_range
        .start_datetime
        .parse()
        .map_err(|e| ReadError::Json(format!("start-datetime: {e}")))?;
    let day = begin.as_second() / crate::DAY;
    let mut domains: BTreeMap<String, Vec<v1::TlsPolicySessions>> = BTreeMap::new();
    for policy in document.policies {
        let domain = clean(&policy.policy.policy_domain).to_ascii_lowercase();
        let policies = domains.entry(domain).or_default();
        if policies.len() < POLICIES {
            policies.push(sessions(policy));
        }
    }
    let report = |(domain, policies)| v1::ReceivedTlsReport {
        organization: clean(&document.organization_name),
        report_id: clean(&document.report_id),
        day: u32::try_from(day).unwrap_or_default(),
        sessions: Some(v1::TlsSessions {
            domain,
            rua: Vec::new(),
            policies,
        }),
    };
    Ok(domains.into_iter().map(report).collect())
}

fn sessions(policy: Policy) -> v1::TlsPolicySessions {
    let kind = match policy.policy.policy_type.as_str() {
        "sts" => PolicyType::Sts,
        "tlsa" => PolicyType::Tlsa,
        _ => PolicyType::NoPolicyFound,
    };
    let text = |text: Option<String>| clean(&text.unwrap_or_default());
    let details = policy.failure_details.into_iter().take(FAILURES);
    let mut failures: Vec<v1::TlsFailures> = details
        .map(|f| v1::TlsFailures {
            result: clean(&f.result_type),
            sending_ip: text(f.sending_mta_ip),
            mx_host: text(f.receiving_mx_hostname),
            receiving_ip: text(f.receiving_ip),
            sessions: f.failed_session_count,
        })
        .collect();
    // Some reports have fewer details than failures.
    let told = failures
        .iter()
        .fold(0u64, |sum, f| sum.saturating_add(f.sessions));
    let untold = policy
        .summary
        .total_failure_session_count
        .saturating_sub(told);
    if untold > 0 {
        failures.push(v1::TlsFailures {
            result: "not said".to_owned(),
            sessions: untold,
            ..Default::default()
        });
    }
    v1::TlsPolicySessions {
        r#type: kind.into(),
        successful: policy.summary.total_successful_session_count,
        failures,
        ..Default::default()
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;
    use crate::{Report, message};
    use data_encoding::BASE64;
    use flate2::{Compression, write::GzEncoder};
    use std::io::Write;

    #[test]
    fn what_we_send_we_can_read() {
        let failure = v1::TlsFailures {
            result: "certificate-expired".into(),
            sending_ip: "192.0.2.1".into(),
            mx_host: "mx.a.example".into(),
            receiving_ip: "192.0.2.2".into(),
            sessions: 3,
        };
        let policy = v1::TlsPolicySessions {
            r#type: PolicyType::Sts.into(),
            successful: 7,
            failures: vec![failure],
            ..Default::default()
        };
        let sessions = v1::TlsSessions {
            domain: "a.example".into(),
            rua: Vec::new(),
            policies: vec![policy],
        };
        let report = Report {
            sessions: &sessions,
            day: 20_000,
            id: "x",
            submitter: "b.example",
        };
        let text = message(&report, &[], 0).unwrap();
        let expected = v1::ReceivedTlsReport {
            organization: "b.example".into(),
            report_id: "x".into(),
            day: 20_000,
            sessions: Some(sessions),
        };
        assert_eq!(read(text.as_bytes()), Ok(vec![expected]));
    }

    #[test]
    fn bad_reports_are_refused_with_a_cause() {
        let mail = |kind: &str, octets: &[u8]| {
            let text = BASE64.encode(octets);
            let head =
                format!("Content-Type: application/{kind}\r\nContent-Transfer-Encoding: base64");
            read(format!("{head}\r\n\r\n{text}\r\n").as_bytes())
        };
        assert_eq!(mail("pdf", b"x"), Err(ReadError::NoReport));
        assert!(matches!(
            mail("tlsrpt+gzip", b"x"),
            Err(ReadError::Packed(_))
        ));
        assert!(matches!(
            mail("tlsrpt+json", b"{}"),
            Err(ReadError::Json(_))
        ));
        let mut bomb = GzEncoder::new(Vec::new(), Compression::best());
        bomb.write_all(&vec![b' '; 5 << 20]).unwrap();
        let refused = mail("tlsrpt+gzip", &bomb.finish().unwrap());
        assert_eq!(refused, Err(ReadError::Packed("it is above 4 MiB".into())));
        // Fields that RFC 8460 does not know, no details, and line ends in a name.
        let text = br#"{"organization-name": "a\r\nb", "date-range": {"start-datetime": "2026-03-01T00:00:00Z",
            "end-datetime": "2026-03-01T23:59:59Z"}, "report-id": "1", "x": 1, "policies": [{"policy": {"policy-type":
            "sts", "policy-domain": "A.example"}, "summary": {"total-failure-session-count": 2}}]}"#;
        let read = mail("tlsrpt+json", text).unwrap();
        assert_eq!(read[0].organization, "a??b");
        let sessions = read[0].sessions.as_ref().unwrap();
        assert_eq!(sessions.domain, "a.example");
        assert_eq!(sessions.policies[0].failures[0].sessions, 2);
    }
}
