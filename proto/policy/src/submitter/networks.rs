//! Validation of the trusted networks that identify a submitter.
use sealane_records::v1::{
    self,
    access_rule::{Decision, Listener},
    document::Kind,
};
use sealane_types::Network;
use std::net::IpAddr;

/// The shortest allowed IPv4 prefix. No organisation has a wider network than 10.0.0.0/8.
const MIN_PREFIX_V4: u32 = 8;
/// The shortest allowed prefix of a public IPv6 network. Only registries have wider blocks.
const MIN_PREFIX_V6: u32 = 16;
/// The shortest allowed prefix of a local IPv6 network, as in fc00::/7 (RFC 4193 section 3.1).
const MIN_PREFIX_LOCAL_V6: u32 = 7;

/// Checks a network's syntax, and refuses one so wide that it would make an open relay.
pub(crate) fn check(text: &str) -> Result<(), String> {
    let network: Network = with_prefix(text).parse()?;
    let min_prefix = match network.base() {
        IpAddr::V4(_) => MIN_PREFIX_V4,
        IpAddr::V6(a) if a.is_unique_local() || a.is_unicast_link_local() => MIN_PREFIX_LOCAL_V6,
        IpAddr::V6(_) => MIN_PREFIX_V6,
    };
    if network.prefix() < min_prefix {
        return Err(format!(
            "{text:?} is as good as everybody, which would be an open relay: name your own networks, \
             /{min_prefix} or narrower"
        ));
    }
    Ok(())
}

/// Whether a document gives submitting clients a right because of their address.
pub fn trusts_addresses(document: &v1::Document) -> bool {
    let admits_by_address = |rule: &v1::AccessRule| {
        matches!(rule.then(), Decision::Accept | Decision::Slow)
            && rule.listener().any(|listener| listener == Listener::Submission)
            && !(rule.client.is_empty() && rule.client_name.is_empty())
    };
    match &document.kind {
        Some(Kind::Submitter(submitter)) => !submitter.networks.is_empty(),
        Some(Kind::Access(access)) => access.rules.iter().any(admits_by_address),
        _ => false,
    }
}

/// Appends /32 or /128 to a bare address.
pub(crate) fn with_prefix(text: &str) -> String {
    match text.parse() {
        Ok(IpAddr::V4(a)) => format!("{a}/32"),
        Ok(IpAddr::V6(a)) => format!("{a}/128"),
        Err(_) => text.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_network_is_an_address_with_or_without_a_prefix() {
        for (text, stored) in [
            ("10.0.8.0/24", "10.0.8.0/24"),
            ("10.0.0.0/8", "10.0.0.0/8"),
            ("2001:db8::/32", "2001:db8::/32"),
            ("fc00::/7", "fc00::/7"),
            ("fe80::/10", "fe80::/10"),
            ("192.0.2.7", "192.0.2.7/32"),
            ("2001:db8::7", "2001:db8::7/128"),
            ("::ffff:192.0.2.0/120", "::ffff:192.0.2.0/120"),
        ] {
            assert_eq!(check(text), Ok(()), "{text}");
            assert_eq!(with_prefix(text), stored);
            assert_eq!(check(stored), Ok(()), "{stored}");
        }
    }

    #[test]
    fn what_is_no_network_is_refused() {
        for bad in [
            "",
            "served.example",
            "10.0.0.0/",
            "10.0.0.0/33",
            "10.0.0/24",
            "10.0.0.0-10.0.0.9",
            "2001:db8::/129",
            "::ffff:192.0.2.0/24",
        ] {
            assert!(check(bad).is_err_and(|e| e.contains("write")), "{bad}");
        }
        let error = check("10.0.8.5/24");
        assert!(error.is_err_and(|e| e.ends_with("write 10.0.8.0/24")));
        let error = check("2001:db8::5/32");
        assert!(error.is_err_and(|e| e.ends_with("write 2001:db8::/32")));
    }

    #[test]
    fn a_network_wide_enough_for_an_open_relay_is_refused() {
        for wide in ["0.0.0.0/0", "::/0", "::ffff:0.0.0.0/96", "0.0.0.0/1", "128.0.0.0/1", "2000::/3"] {
            assert!(check(wide).is_err_and(|e| e.contains("open relay")), "{wide}");
        }
    }
}
