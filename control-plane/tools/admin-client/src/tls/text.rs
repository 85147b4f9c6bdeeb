//! Describes the TLS of a delivery attempt in words.
use sealane_tls_policy::DecidedBy;

/// Returns the name of the TLS rule with the recorded `code`, or the code if it is unknown.
pub fn rule(code: &str) -> String {
    code.parse().map_or_else(|_| code.to_owned(), DecidedBy::name)
}

/// Describes a session: its TLS version, the rule that applied, and the certificate check's result.
/// Any of the three may be empty.
pub fn session(version: &str, code: &str, verification: &str) -> String {
    let parts = [version.to_owned(), rule(code), check(code, verification)];
    let parts: Vec<_> = parts.into_iter().filter(|part| !part.is_empty()).collect();
    parts.join(", ")
}

fn check(code: &str, verification: &str) -> String {
    match verification.strip_prefix("failed:") {
        Some(cause) if code.parse().is_ok_and(DecidedBy::accepts_any_certificate) => {
            format!("not verified ({cause}); the policy did not require it")
        }
        Some(cause) => format!("not verified ({cause})"),
        None if verification.is_empty() => String::new(),
        None if verification == "none" => "not verified".to_owned(),
        None => format!("verified ({verification})"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_session_is_described_without_codes() {
        for (code, verification, expected) in [
            ("D4", "dane", "TLSv1.3, dane, verified (dane)"),
            ("D16:D13", "webpki", "TLSv1.3, mta-sts+requiretls, verified (webpki)"),
            (
                "D10",
                "failed:self-signed certificate",
                "TLSv1.3, encrypt-only, not verified (self-signed certificate); \
                 the policy did not require it",
            ),
            ("D9", "failed:expired", "TLSv1.3, mta-sts, not verified (expired)"),
            ("D99", "", "TLSv1.3, D99"),
            ("", "none", "TLSv1.3, not verified"),
        ] {
            assert_eq!(session("TLSv1.3", code, verification), expected);
        }
    }
}
