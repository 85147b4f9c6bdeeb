//! Checks the files that the configuration names, before anything binds.
use crate::{
    auth::check_client_ca,
    config::{Certificates, RelayNodeConfig, acme_roots, anchors, hooks, in_file, token_keys},
    ingress::public_tls,
    tls::PeerCertificate,
};
use sealane_config::{ConfigError, blame};
use sealane_runtime::{identity, reload::CertificateMetrics, telemetry};

/// Checks that every file is usable. The error names the field of the first one that is not.
pub fn check_files(config: &RelayNodeConfig) -> Result<(), ConfigError> {
    anchors(&config.resolver)?;
    if let Some(path) = &config.login.client_ca {
        let roots = blame("login.clientCa", identity::certificates(path))?;
        in_file("login.clientCa", path, check_client_ca(&roots))?;
    }
    for path in config.login.issuers.iter().filter_map(|issuer| issuer.keys.file()) {
        blame("login.issuers.keys", token_keys(path))?;
    }
    hooks(config)?;
    telemetry::filter(&config.telemetry)?;
    if let Some(pair) = &config.client_certificate {
        blame("clientCertificate.key", identity::private_key(&pair.key))?;
        let loaded = PeerCertificate::load(pair, CertificateMetrics::default());
        blame("clientCertificate.certificate", loaded)?;
    }
    match &config.certificate {
        Certificates::Acme(acme) => drop(acme_roots(acme, config)?),
        Certificates::Files(pairs) => {
            for pair in pairs {
                blame("certificate.certificate", identity::certificates(&pair.certificate))?;
                blame("certificate.key", identity::private_key(&pair.key))?;
            }
            let tls = public_tls(pairs, CertificateMetrics::default());
            blame("certificate.certificate", tls)?;
        }
    }
    identity::check_files(&config.identity).map(drop)
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    /// Returns the error from loading a configuration with these `lines`, whose certificate files
    /// do not exist.
    fn complaint(lines: &str, name: Option<&str>) -> String {
        let certificate = "certificate: {certificate: /none.crt, key: /none.key}\n";
        complaint_without_certificate(&format!("{lines}{certificate}"), name)
    }

    fn complaint_without_certificate(lines: &str, name: Option<&str>) -> String {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("node.yaml");
        let rest = "hostname: relay.example\ncontrolPlane: ['127.0.0.1:7000']\n\
                    identity: {certificate: /none.crt, key: /none.key, ca: /none.crt}\n";
        std::fs::write(&file, format!("{lines}{rest}")).unwrap();
        let rename = |c: &mut RelayNodeConfig| c.rename(name.map(str::to_owned));
        let loaded = sealane_runtime::config::load(&file, rename, check_files);
        loaded.unwrap_err().to_string()
    }

    #[test]
    fn a_name_is_of_the_file_or_of_the_command_line_and_has_a_form() {
        let listeners = "listeners: {mx: '127.0.0.1:25'}\n";
        let e = complaint(listeners, None);
        assert!(e.contains(": name: must not be empty") && e.contains("SEALANE_NAME"), "{e}");
        let e = complaint(&format!("name: a/b\n{listeners}"), None);
        assert!(e.contains("line 1: name: may only have"), "{e}");
        let e = complaint(&format!("name: fine\n{listeners}"), Some("a b"));
        assert!(e.contains(": --name: may only have"), "{e}");
        for name in [None, Some("mail-relay-7d4-x2x")] {
            let e = complaint(&format!("name: fine\n{listeners}"), name);
            assert!(e.contains("certificate.certificate: /none.crt"), "{e}");
        }
    }

    #[test]
    fn exchange_names_must_be_domain_names() {
        let with = |names: &str| {
            let lines = "name: fine\nlisteners: {mx: '127.0.0.1:25'}\n";
            let resolver = format!("resolver: {{exchangeNames: [{names}]}}\n");
            complaint(&format!("{lines}{resolver}"), None)
        };
        let e = with("mx.example.org, MX2.example.org.");
        assert!(e.contains("certificate.certificate"), "{e}");
        let e = with("mx.example.org, 'mx2.example.org:25'");
        assert!(e.contains(": resolver.exchangeNames: bad character"), "{e}");
    }

    #[test]
    fn insecure_zones_are_domain_names() {
        let with = |zones: &str| {
            let lines = "name: fine\nlisteners: {mx: '127.0.0.1:25'}\n";
            complaint(&format!("{lines}resolver: {{insecureZones: [{zones}]}}\n"), None)
        };
        for good in ["", "corp, Ad.Example.ORG."] {
            let e = with(good);
            assert!(e.contains("certificate.certificate"), "{e}");
        }
        for bad in ["'.'", ".corp", "'*.corp'", "'[192.0.2.1]'"] {
            let e = with(bad);
            assert!(e.contains(": resolver.insecureZones: "), "{e}");
            assert!(e.contains("such as corp.example"), "{e}");
        }
    }

    #[test]
    fn the_pickup_url_is_https() {
        let with = |url: &str| {
            let lines = "name: fine\nlisteners: {mx: '127.0.0.1:25'}\n";
            complaint(&format!("{lines}pickup: {{url: '{url}'}}\n"), None)
        };
        assert!(with("https://mail.example/").contains("certificate.certificate"));
        assert!(with("http://mail.example").contains("pickup.url: "));
    }

    #[test]
    fn proxies_are_networks() {
        let with = |networks: &str| {
            let listeners = format!("listeners: {{mx: '127.0.0.1:25', proxyProtocolFrom: [{networks}]}}\n");
            complaint(&format!("name: fine\n{listeners}"), None)
        };
        let e = with("10.0.0.0/8, '2001:db8::/32'");
        assert!(e.contains("certificate.certificate"), "{e}");
        for bad in ["10.0.0.1", "10.0.0.1/8"] {
            let e = with(bad);
            assert!(e.contains("line 2") && e.contains(bad), "{e}");
        }
    }

    #[test]
    fn a_certificate_is_one_or_a_list() {
        let folder = tempfile::tempdir().unwrap();
        let made = rcgen::generate_simple_self_signed(vec!["relay.example".into()]).unwrap();
        let both = folder.path().join("both.pem");
        let text = format!("{}{}", made.signing_key.serialize_pem(), made.cert.pem());
        std::fs::write(&both, text).unwrap();
        let good = format!("{{ certificate: {0}, key: {0} }}", both.display());
        let none = "{ certificate: /none.crt, key: /none.key }";
        let with = |certificate: &str| {
            let lines = "name: fine\nlisteners: {mx: '127.0.0.1:25'}\n";
            complaint_without_certificate(&format!("{lines}certificate: {certificate}\n"), None)
        };
        for certificate in [good.clone(), format!("[{good}, {good}]")] {
            let e = with(&certificate);
            assert!(e.contains(": identity.certificate: /none.crt"), "{e}");
        }
        for (certificate, expected) in [
            (format!("\n  - {good}\n  - {none}"), ": certificate.certificate: /none.crt"),
            ("[]".to_owned(), "line 3: certificate: needs at least one"),
            ("/none.crt".to_owned(), "{certificate, key} or a list"),
            ("{ certificate: /a, kay: /b }".to_owned(), "line 3: kay: "),
            ("\n  - { certificate: /a, kay: /b }".to_owned(), "line 4: kay: "),
        ] {
            let e = with(&certificate);
            assert!(e.contains(expected), "{certificate}: {e}");
        }
    }

    #[test]
    fn acme_needs_the_https_listener_and_names_its_wrong_fields() {
        let with = |listeners: &str, fields: &str| {
            let lines = format!(
                "name: fine\nlisteners: {{mx: '127.0.0.1:25', {listeners}}}\ncertificate: {{acme: {{{fields}}}}}\n"
            );
            complaint_without_certificate(&lines, None)
        };
        let https = "https: '127.0.0.1:443'";
        let directory = "directory: 'https://ca.test/d'";
        assert!(with("", directory).contains("listeners.https: is needed"));
        assert!(with(https, "email: a@b.example").contains("directory"));
        let e = with(https, "directory: 'http://ca.test/d'");
        assert!(e.contains("certificate.acme.directory: "), "{e}");
        for (field, expected) in [
            ("names: [SMTP.b.example.]", ": identity.certificate: "),
            ("email: a@b.example", ": identity.certificate: "),
            ("email: nobody", "certificate.acme.email: "),
            ("names: ['*.b.example']", "certificate.acme.names: "),
            ("ca: /none.crt", "certificate.acme.ca: /none.crt"),
        ] {
            let e = with(https, &format!("{directory}, {field}"));
            assert!(e.contains(expected), "{field}: {e}");
        }
    }

    #[test]
    fn the_documented_example_lacks_nothing_but_its_certificates() {
        let blocks = include_str!("../../../docs/install.md").split("```");
        let example = blocks
            .filter_map(|block| block.strip_prefix("yaml\n"))
            .find(|yaml| yaml.starts_with("# /etc/sealane/relay-node.yaml"))
            .unwrap();
        let parsed = sealane_runtime::config::parse(example, "example", |_| Ok(()), check_files);
        let e = parsed.unwrap_err().to_string();
        let first = ": certificate.certificate: /etc/sealane/mx.crt";
        assert!(e.contains(first), "{e}");
    }
}
