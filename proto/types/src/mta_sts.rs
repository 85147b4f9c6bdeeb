//! Matches MX hosts against an MTA-STS policy.

/// Returns whether `host` matches one of a policy's `mx` patterns (RFC 8461 section 4.1). The patterns
/// must be in lower case and without a final dot. A leading `*.` stands for exactly one label.
pub fn matches_mx_patterns(patterns: &[String], host: &str) -> bool {
    let host = host.trim_end_matches('.').to_ascii_lowercase();
    let parent = host.split_once('.').map(|(_, parent)| parent);
    patterns.iter().any(|mx| match mx.strip_prefix("*.") {
        Some(rest) => parent == Some(rest),
        None => *mx == host,
    })
}
