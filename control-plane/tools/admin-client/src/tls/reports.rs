//! The TLS reports (RFC 8460) that others sent about our mail servers. Anyone can send one.
use jiff::Timestamp;
use sealane_cluster_admin::{CallError, Cluster};
use sealane_types::DAY_SECONDS;
use sealane_wire::v1::{self, tls_policy_sessions::PolicyType, transport_client::TransportClient};

/// Maximum number of failure types that [`causes`] names.
const MAX_FAILURE_TYPES: usize = 3;

/// Returns the reports of the last 30 days, about one domain or about all.
pub async fn list(cluster: &Cluster, domain: Option<&str>) -> Result<v1::ListTlsReportsReply, CallError> {
    let domain = domain.map(|d| {
        let key = sealane_policy::stored_key(&format!("Domain/{d}"));
        key.trim_start_matches("Domain/").to_ascii_lowercase()
    });
    let request = v1::ListTlsReportsRequest { domain: domain.unwrap_or_default() };
    let reply = cluster.ask_first(|channel| {
        let request = request.clone();
        async move { TransportClient::new(channel).list_tls_reports(request).await }
    });
    reply.await
}

/// Formats the day of a report, which is counted from 1970, such as "2024-10-04".
pub fn date(day: u32) -> String {
    let at = Timestamp::from_second(i64::from(day) * DAY_SECONDS.cast_signed());
    at.map(|t| t.strftime("%Y-%m-%d").to_string()).unwrap_or_default()
}

/// Returns the name of the policy that the reporter applied.
pub fn kind(policy: &v1::TlsPolicySessions) -> &'static str {
    match policy.r#type() {
        PolicyType::NoPolicyFound => "none",
        PolicyType::Tlsa => "DANE",
        PolicyType::Sts => "MTA-STS",
    }
}

/// Returns the number of sessions that failed under a policy.
pub fn failed(policy: &v1::TlsPolicySessions) -> u64 {
    let sum = |sum: u64, f: &v1::TlsFailures| sum.saturating_add(f.sessions);
    policy.failures.iter().fold(0, sum)
}

/// Lists a policy's most frequent failures, such as "certificate-expired at mx1.example (3)".
pub fn causes(policy: &v1::TlsPolicySessions) -> String {
    let one = |f: &v1::TlsFailures| {
        let at = if f.mx_host.is_empty() { String::new() } else { format!(" at {}", f.mx_host) };
        format!("{}{at} ({})", f.result, f.sessions)
    };
    let mut by_frequency: Vec<&v1::TlsFailures> = policy.failures.iter().collect();
    by_frequency.sort_by_key(|f| std::cmp::Reverse(f.sessions));
    let mut parts: Vec<String> = by_frequency.iter().take(MAX_FAILURE_TYPES).map(|f| one(f)).collect();
    if by_frequency.len() > MAX_FAILURE_TYPES {
        parts.push(format!("{} more", by_frequency.len() - MAX_FAILURE_TYPES));
    }
    parts.join(", ")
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
            failures: vec![failure("", 1), failure("m1", 5), failure("m2", 2), failure("m3", 1)],
            ..Default::default()
        };
        let expected = "certificate-expired at m1 (5), certificate-expired at m2 (2), certificate-expired (1), 1 more";
        assert_eq!(causes(&policy), expected);
        assert_eq!((failed(&policy), date(20_000)), (9, "2024-10-04".to_owned()));
    }
}
