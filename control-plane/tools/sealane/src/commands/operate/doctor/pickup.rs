//! Checks that the links which this machine's relay node sends can lead to its pick-up pages.
use super::{Finding, advise, fail, ok, warn};
use crate::{local_config::RelayConfig, x509};
use sealane_runtime::pem::PemFile;
use sealane_types::BaseUrl;
use sealane_wire::v1::{self, document::Kind};
use std::net::IpAddr;

const SUBJECT: &str = "pick-up";

/// Returns nothing if neither the relay node nor the policy uses pick-up.
pub(super) fn check(relay: &RelayConfig, policy: Option<&v1::PolicySet>) -> Option<Finding> {
    let Some(url) = &relay.pickup.url else {
        let name = policy?.documents.iter().find_map(|document| match &document.kind {
            Some(Kind::Protection(protection)) if protection.pickup => Some(&protection.name),
            _ => None,
        })?;
        let text = format!(
            "Protection/{name} has encrypt.otherwise: pickup, but this relay node has no pickup.url, \
             so it defers mail to recipients without a key"
        );
        return Some(fail(SUBJECT, text, "set pickup.url, as in docs/pickup.md"));
    };
    let url = match url.parse::<BaseUrl>() {
        Ok(url) => url,
        Err(why) => return Some(fail(SUBJECT, why, "correct pickup.url")),
    };
    Some(if relay.listeners.https.is_none() {
        let text = format!("links lead to {url}, but this relay node has no HTTPS port");
        advise(SUBJECT, text, "set listeners.https, unless other relay nodes serve that address")
    } else if !has_certificate(relay, url.host()) {
        let text = format!("links lead to {url}, but no certificate of this relay node has that name");
        let help = "get one that has it, or add it to certificate.acme.names: otherwise browsers warn of an attack";
        warn(SUBJECT, text, help)
    } else {
        ok(SUBJECT, format!("links lead to {url}"))
    })
}

/// Whether the relay node has a certificate for `host`, or orders one. An IP address is not checked.
fn has_certificate(relay: &RelayConfig, host: &str) -> bool {
    let is_host = |name: &String| name.trim_end_matches('.').eq_ignore_ascii_case(host);
    if let Some(acme) = relay.certificate.acme() {
        let mut names = acme.names.iter().chain(&relay.resolver.exchange_names);
        return is_host(&relay.hostname) || names.any(is_host);
    }
    let covers = |path| {
        let chain = PemFile::read(path).ok()?.certificates().ok()?;
        Some(x509::info(chain.first()?).ok()?.covers(host))
    };
    // A file that cannot be read is reported by the check of the certificates.
    let mut files = relay.certificate.all().iter();
    host.parse::<IpAddr>().is_ok() || files.any(|f| covers(f.certificate.as_path()).unwrap_or(true))
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;
    use crate::commands::operate::doctor::Severity;

    #[test]
    fn pickup_needs_a_url_a_port_and_a_certificate_for_its_name() {
        let protection = v1::ProtectionDocument { pickup: true, ..Default::default() };
        let policy =
            v1::PolicySet { revision: 1, documents: vec![v1::Document { kind: Some(Kind::Protection(protection)) }] };
        let severity = |lines: &str, policy| {
            let yaml = format!(
                "hostname: mx.example\ncertificate: {{acme: {{directory: x}}}}\n\
                 identity: {{certificate: a, key: b, ca: c}}\n{lines}"
            );
            let relay: RelayConfig = sealane_yaml::parse(&yaml).unwrap();
            check(&relay, policy).map(|finding| finding.severity)
        };
        assert_eq!(severity("", None), None);
        assert_eq!(severity("", Some(&policy)), Some(Severity::Fail));
        let https = "listeners: {https: '127.0.0.1:443'}\n";
        for (listeners, url, expected) in [
            (https, "https://MX.example/", Severity::Ok),
            (https, "https://other.example", Severity::Warn),
            ("", "https://mx.example", Severity::Warn),
            (https, "mx.example", Severity::Fail),
        ] {
            let lines = format!("{listeners}pickup: {{url: '{url}'}}\n");
            assert_eq!(severity(&lines, None), Some(expected), "{lines}");
        }
    }
}
