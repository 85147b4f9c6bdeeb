//! Parses the TLS reports that others send about our domains. They are untrusted, so all sizes are
//! bounded and text is sanitised.
//!
//! Real reports deviate from RFC 8460 section 4.4: Postfix's reporter omits `policy-domain`,
//! Microsoft has sent dates without a time zone, and others write `null` for what they do not know.
//! So a field that is missing or has another type costs that field, not the report.
mod fields;
#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests;

use crate::{
    Limit, ReadError,
    attachment::{Attachment, Search, gunzip},
    entity::{Entity, Header},
    names::{domain_name, printable},
};
use fields::{count, domain, list, seconds, text};
use sealane_records::v1::{self, tls_policy_sessions::PolicyType};
use serde_json::Value;
use std::collections::BTreeMap;

/// Maximum bytes of a decompressed report. The largest real ones have a few hundred KiB.
const MAX_REPORT_BYTES: usize = 4 << 20;
/// Maximum JSON objects and values in a report. They bound the parsed document, which can take a
/// hundred times the memory of its text.
const MAX_OBJECTS: usize = 32 << 10;
const MAX_VALUES: usize = 256 << 10;
/// Maximum parts of one message that are tried as a report.
const MAX_CANDIDATES: usize = 4;
/// Maximum domains in one report, each of which becomes a stored record. RFC 8460 provides for one.
pub(crate) const MAX_DOMAINS: usize = 1000;
/// Maximum separate policies per domain. Further ones are merged into one of the same type.
const MAX_POLICIES: usize = 8;
/// Maximum failure details that are kept for one policy.
const MAX_FAILURES: usize = 100;
/// The result type of failures for which the report gives none.
const UNKNOWN_RESULT: &str = "not said";

/// Returns the report in a message, once for each domain that it is about. The domain is empty if
/// neither the report nor its message names one.
pub fn read(message: &[u8]) -> Result<Vec<v1::ReceivedTlsReport>, ReadError> {
    let mut search = Search::of(message, candidate);
    search.candidates.sort_by_key(|attachment| !attachment.part.subtype.starts_with("tlsrpt"));
    search.candidates.truncate(MAX_CANDIDATES);
    let mut first_error = None;
    for attachment in search.candidates {
        let document = attachment.document();
        match document.and_then(|document| reports(&document, &attachment)) {
            Ok(reports) => return Ok(reports),
            Err(e) => first_error = first_error.or(Some(e)),
        }
    }
    let error = first_error.or(search.exceeded.map(ReadError::from));
    Err(error.unwrap_or(ReadError::NoReport))
}

/// Returns the content of a part that may be a TLS report.
fn candidate(entity: &Entity<'_>) -> Option<Vec<u8>> {
    may_be_report(&entity.header).then(|| entity.decoded().into_owned())
}

fn may_be_report(part: &Header) -> bool {
    let name = part.file_name.to_ascii_lowercase();
    part.subtype.starts_with("tlsrpt")
        || matches!(&*part.subtype, "json" | "gzip" | "x-gzip" | "octet-stream")
        || name.ends_with(".json")
        || name.ends_with(".json.gz")
}

/// What a part tells about its TLS report (RFC 8460 sections 5.1 and 5.3).
impl Attachment {
    /// Decompresses and parses the JSON. Compression is detected from the content, not the media
    /// type.
    fn document(&self) -> Result<Value, ReadError> {
        let bytes = gunzip(&self.content, MAX_REPORT_BYTES)?;
        let occurrences = |of: &[u8]| bytes.iter().filter(|b| of.contains(b)).count();
        if occurrences(b"{") > MAX_OBJECTS || occurrences(b"[,") > MAX_VALUES {
            return Err(ReadError::Invalid("it has too many values".to_owned()));
        }
        let text = String::from_utf8_lossy(&bytes);
        // Ignore a byte order mark (RFC 8259 section 8.1), and anything after the document.
        let parser = serde_json::Deserializer::from_str(text.trim_start_matches('\u{feff}'));
        let document = parser.into_iter().next();
        let document = document.ok_or_else(|| ReadError::Invalid("it is empty".to_owned()))?;
        document.map_err(|e| ReadError::Invalid(e.to_string()))
    }

    /// Returns a field of the file name `sender!policy-domain!begin!end[!id].json.gz`.
    fn name_field(&self, index: usize) -> Option<&str> {
        let fields: Vec<&str> = self.part.file_name.splitn(4, '!').collect();
        fields.get(index).copied().filter(|_| fields.len() == 4)
    }

    /// Returns the domain that the report was sent for.
    fn domain(&self) -> Option<String> {
        let subject = self.message.subject.split_once("Report Domain:");
        let in_subject = subject.and_then(|(_, rest)| rest.split_whitespace().next());
        let sources = [Some(&*self.message.report_domain), self.name_field(1), in_subject];
        sources.into_iter().flatten().find_map(domain_name)
    }

    /// Returns the name of the report's sender.
    fn submitter(&self) -> Option<String> {
        let sources = [Some(&*self.message.report_submitter), self.name_field(0)];
        sources.into_iter().flatten().find_map(printable)
    }

    /// Returns the start of the reported period, in seconds since the epoch.
    fn begin(&self) -> Option<i64> {
        self.name_field(2)?.parse().ok()
    }
}

fn reports(document: &Value, attachment: &Attachment) -> Result<Vec<v1::ReceivedTlsReport>, ReadError> {
    let range = &document["date-range"];
    if range.is_null() && document["policies"].is_null() {
        return Err(ReadError::Invalid("it has no date-range and no policies".into()));
    }
    let begin = seconds(&range["start-datetime"]).or_else(|| attachment.begin());
    // The range may end at the first second of the next day.
    let begin = begin.or_else(|| seconds(&range["end-datetime"])?.checked_sub(1));
    let begin = begin.ok_or_else(|| ReadError::Invalid("start-datetime is not a date".into()))?;
    let organization = text(&document["organization-name"])
        .or_else(|| attachment.submitter())
        .or_else(|| text(&document["contact-info"]));
    let report_id = text(&document["report-id"]);

    let entries = list(&document["policies"]);
    let recipient_domain = attachment.domain().or_else(|| only_domain(entries));
    let mut domains: BTreeMap<String, Vec<v1::TlsPolicySessions>> = BTreeMap::new();
    for entry in entries.iter().filter(|entry| entry.is_object()) {
        let named = domain(&entry["policy"]["policy-domain"]);
        let domain = match policy_type(entry) {
            // The policy domain of DANE is the MX host's TLSA base domain (RFC 8460 section 1.1).
            PolicyType::Tlsa => recipient_domain.clone().or(named),
            _ => named.or_else(|| recipient_domain.clone()),
        };
        add_policy(domains.entry(domain.unwrap_or_default()).or_default(), sessions(entry));
        if domains.len() > MAX_DOMAINS {
            return Err(Limit::Domains.into());
        }
    }
    let report = |(domain, policies)| v1::ReceivedTlsReport {
        organization: organization.clone().unwrap_or_default(),
        report_id: report_id.clone().unwrap_or_default(),
        day: u32::try_from(begin / crate::DAY_SECONDS.cast_signed()).unwrap_or_default(),
        sessions: Some(v1::TlsSessions { domain, rua: Vec::new(), policies }),
    };
    Ok(domains.into_iter().map(report).collect())
}

/// Returns the domain on which all entries agree that name one, apart from those for DANE.
fn only_domain(entries: &[Value]) -> Option<String> {
    let entries = entries.iter().filter(|e| policy_type(e) != PolicyType::Tlsa);
    let mut domains = entries.filter_map(|entry| domain(&entry["policy"]["policy-domain"]));
    let first = domains.next()?;
    domains.all(|other| other == first).then_some(first)
}

fn policy_type(entry: &Value) -> PolicyType {
    match text(&entry["policy"]["policy-type"]) {
        Some(name) if name.eq_ignore_ascii_case("sts") => PolicyType::Sts,
        Some(name) if name.eq_ignore_ascii_case("tlsa") => PolicyType::Tlsa,
        _ => PolicyType::NoPolicyFound,
    }
}

fn sessions(entry: &Value) -> v1::TlsPolicySessions {
    let summary = &entry["summary"];
    let total = count(&summary["total-failure-session-count"]);
    let mut failures = Vec::new();
    for detail in list(&entry["failure-details"]).iter().filter(|d| d.is_object()) {
        let field = |name: &str| text(&detail[name]);
        let failure = v1::TlsFailures {
            result: field("result-type").unwrap_or_else(|| UNKNOWN_RESULT.to_owned()),
            sending_ip: field("sending-mta-ip").unwrap_or_default(),
            mx_host: field("receiving-mx-hostname").unwrap_or_default(),
            receiving_ip: field("receiving-ip").unwrap_or_default(),
            sessions: count(&detail["failed-session-count"]),
        };
        add_failure(&mut failures, failure);
    }
    let mut unexplained = total;
    for failure in &mut failures {
        // Cap each detail at the total, because Mail.ru lists one session under several reason
        // codes.
        if total > 0 {
            failure.sessions = failure.sessions.min(total);
        }
        unexplained = unexplained.saturating_sub(failure.sessions);
    }
    if unexplained > 0 {
        failures.push(unknown_failure(unexplained));
    }
    v1::TlsPolicySessions {
        r#type: policy_type(entry).into(),
        successful: count(&summary["total-successful-session-count"]),
        failures,
        ..Default::default()
    }
}

fn unknown_failure(sessions: u64) -> v1::TlsFailures {
    v1::TlsFailures { result: UNKNOWN_RESULT.to_owned(), sessions, ..Default::default() }
}

/// Adds a failure detail, to an earlier one if they differ in their count only. Beyond
/// [`MAX_FAILURES`], only the count is kept.
fn add_failure(failures: &mut Vec<v1::TlsFailures>, new: v1::TlsFailures) {
    fn key(f: &v1::TlsFailures) -> [&str; 4] {
        [&f.result, &f.sending_ip, &f.mx_host, &f.receiving_ip]
    }
    let is_kept = failures.len() < MAX_FAILURES || failures.iter().any(|f| key(f) == key(&new));
    let new = if is_kept { new } else { unknown_failure(new.sessions) };
    match failures.iter_mut().find(|f| key(f) == key(&new)) {
        Some(same) => same.sessions = same.sessions.saturating_add(new.sessions),
        None => failures.push(new),
    }
}

fn add_policy(policies: &mut Vec<v1::TlsPolicySessions>, new: v1::TlsPolicySessions) {
    let is_full = policies.len() >= MAX_POLICIES;
    match policies.iter_mut().rfind(|p| p.r#type == new.r#type) {
        Some(same) if is_full => {
            same.successful = same.successful.saturating_add(new.successful);
            for failure in new.failures {
                add_failure(&mut same.failures, failure);
            }
        }
        _ => policies.push(new),
    }
}
