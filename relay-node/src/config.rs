//! The configuration of a relay node. It is validated as a whole before any listener is bound.
mod acme;
mod certificates;
mod checks;
mod login;
mod pickup;
mod resolver;

pub use acme::AcmeConfig;
pub use certificates::Certificates;
pub use checks::{ChecksConfig, HookConfig, HookProtocol, HookSend, OnFailure};
pub use login::{LoginConfig, TokenIssuer};
pub use pickup::PickupConfig;
pub use resolver::ResolverConfig;

use crate::delivery::DeliveryOptions;
use rustls::RootCertStore;
use sealane_runtime::{
    config::{ByteSize, ConfigError, ConfigSpan, Validate},
    identity::{self, IdentityConfig},
    pem,
    telemetry::TelemetryConfig,
};
use sealane_types::Network;
use serde::Deserialize;
use std::{net::SocketAddr, path::PathBuf, time::Duration};

/// The file given with `--config`.
#[derive(Debug, Clone, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct RelayNodeConfig {
    /// The name of this relay, as in its certificate's `spiffe://<cluster>/relay/<name>`. Relays
    /// that share a certificate need different names here, and the cluster knows each of them as
    /// `<certificate's name>/<name>`. It may be given with `--name` instead.
    #[serde(default)]
    pub name: String,
    /// Our name in greetings, in EHLO and in Received headers.
    pub hostname: String,
    /// The addresses on which mail is received.
    pub listeners: Listeners,
    /// The TLS certificate of the listeners.
    pub certificate: Certificates,
    /// Workload identity for mTLS with the control plane.
    pub identity: IdentityConfig,
    /// gRPC addresses (host:port) of control-plane nodes. The remaining nodes are discovered
    /// through these.
    pub control_plane: Vec<String>,
    /// The memory for message bodies over all connections, in bytes: half for inbound mail and half
    /// for outbound mail. Default 256MiB.
    #[serde(default = "default_body_budget")]
    pub body_budget: ByteSize,
    /// The maximum size of a message in bytes, including its header. Default 64MiB, which is 50 MiB
    /// plus room for what is added in transit.
    #[serde(default = "default_max_message_size")]
    pub max_message_size: ByteSize,
    /// The maximum number of concurrent SMTP connections per listener. Default 1000.
    #[serde(default = "default_connections")]
    pub connections: usize,
    /// The maximum number of concurrent connections per listener from one address (for IPv6, from
    /// one /64). Loopback addresses are exempt. Default 100.
    #[serde(default = "default_connections_per_address")]
    pub connections_per_address: usize,
    /// Authentication methods other than passwords: client certificates and tokens.
    #[serde(default)]
    pub login: LoginConfig,
    /// Sender authentication and external filters that run before mail is accepted.
    #[serde(default)]
    pub checks: ChecksConfig,
    /// Limits and timeouts of inbound SMTP sessions.
    #[serde(default)]
    pub sessions: SessionLimits,
    /// Limits and timeouts of outbound delivery.
    #[serde(default)]
    pub delivery: DeliveryOptions,
    /// Name resolution.
    #[serde(default)]
    pub resolver: ResolverConfig,
    /// Links with which recipients answer offers and read messages in a browser.
    #[serde(default)]
    pub pickup: PickupConfig,
    /// A PEM or DER file of CAs to trust for other servers' certificates, in addition to Mozilla's
    /// roots. Default: none.
    #[serde(default)]
    pub trusted_cas: Option<PathBuf>,
    /// Whether to connect to loopback, private and link-local addresses that come from DNS. Static
    /// routes may always use them. Default false.
    #[serde(default)]
    pub allow_private_destinations: bool,
    /// Logs and traces.
    #[serde(default)]
    pub telemetry: TelemetryConfig,
    /// HTTP listener of /metrics, /livez, /readyz.
    pub metrics_listen: Option<SocketAddr>,
    /// How long sessions and deliveries may take to finish after SIGTERM. Default 30s.
    #[serde(default = "default_drain_timeout")]
    pub drain_timeout: ConfigSpan,
}

/// Addresses to listen on; at least one.
#[derive(Debug, Clone, Default, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Listeners {
    /// Mail for served domains, STARTTLS required (port 25).
    pub mx: Option<SocketAddr>,
    /// Submission, STARTTLS and AUTH required (port 587).
    pub submission: Option<SocketAddr>,
    /// Submission over implicit TLS, AUTH required (port 465).
    pub submissions: Option<SocketAddr>,
    /// Mail for served domains from the relays of other clusters and partners, over implicit TLS
    /// 1.3 with certificates on both sides.
    pub smtps_relay: Option<SocketAddr>,
    /// HTTPS, for the sending API, MTA-STS policies, ACME challenges and pick-up (port 443).
    pub https: Option<SocketAddr>,
    /// The networks of load balancers that announce the client in a PROXY header (version 1 or 2).
    /// Connections from these networks must begin with that header, and it is never accepted from
    /// others. Default: none.
    #[serde(default)]
    pub proxy_protocol_from: Vec<Network>,
}

/// A certificate chain and its private key, as PEM or DER files.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PublicCertificate {
    /// The certificate chain, with the end-entity certificate first.
    pub certificate: PathBuf,
    /// The private key.
    pub key: PathBuf,
}

/// Limits and timeouts of inbound SMTP sessions (RFC 5321 section 4.5.3).
#[derive(Debug, Clone, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
pub struct SessionLimits {
    /// The maximum number of recipients per message; at least 100. Default 1000.
    pub recipients: usize,
    /// The number of protocol errors after which a session is closed with 421. Default 20.
    pub errors: u32,
    /// The number of failed authentications after which a session is closed with 421. Default 3.
    pub auth_failures: u32,
    /// The maximum length of a command line, in bytes. Default 4096.
    pub command_line: usize,
    /// The timeout for a command, measured from the end of the previous one. Default 5m.
    pub command_timeout: ConfigSpan,
    /// The command timeout before TLS, and before AUTH where that is required. Default 60s.
    pub early_timeout: ConfigSpan,
    /// The timeout for receiving a block of message content, and for writing a reply. Default 3m.
    pub data_timeout: ConfigSpan,
    /// The timeout for the TLS handshake. Default 30s.
    pub handshake_timeout: ConfigSpan,
    /// The minimum average transfer rate of message content, in bytes per second. It applies after
    /// the first 30 seconds. Default 512.
    pub minimum_rate: u64,
    /// The time allowed from the final dot to the reply. If the queue cannot accept the message in
    /// this time, the client gets 451. Default 27s.
    pub enqueue_timeout: ConfigSpan,
    /// How long a message waits for memory from the body budget before it is deferred with 452.
    /// Default 30s.
    pub budget_timeout: ConfigSpan,
    /// Whether `mx` rejects mail from a sender domain that does not exist. Default true.
    pub sender_domains: bool,
    /// Whether `mx` rejects clients that send without waiting for the greeting or a required reply.
    /// Default true.
    pub early_talkers: bool,
    /// How long `mx` delays its greeting, to detect clients that do not wait for it. Default 0s.
    pub greeting_pause: ConfigSpan,
}

impl Default for SessionLimits {
    fn default() -> Self {
        let seconds = |s| ConfigSpan(Duration::from_secs(s));
        Self {
            recipients: 1000,
            errors: 20,
            auth_failures: 3,
            command_line: 4096,
            command_timeout: seconds(300),
            early_timeout: seconds(60),
            data_timeout: seconds(180),
            handshake_timeout: seconds(30),
            minimum_rate: 512,
            enqueue_timeout: seconds(27),
            budget_timeout: seconds(30),
            sender_domains: true,
            early_talkers: true,
            greeting_pause: seconds(0),
        }
    }
}

fn default_body_budget() -> ByteSize {
    ByteSize(256 << 20)
}
fn default_max_message_size() -> ByteSize {
    ByteSize(64 << 20)
}
fn default_connections() -> usize {
    1000
}
fn default_connections_per_address() -> usize {
    100
}
fn default_drain_timeout() -> ConfigSpan {
    ConfigSpan(Duration::from_secs(30))
}

fn check_name(field: &str, name: &str) -> Result<(), ConfigError> {
    if name.is_empty() {
        let reason = "must not be empty: give it in the file, with --name or in SEALANE_NAME";
        return Err(ConfigError::field(field, reason));
    }
    identity::check_instance(name).map_err(|e| ConfigError::field(field, e))
}

impl RelayNodeConfig {
    /// Overrides the relay's name with the one from the command line, if there is one.
    pub fn rename(&mut self, name: Option<String>) -> Result<(), ConfigError> {
        if let Some(name) = name {
            check_name("--name", &name)?;
            self.name = name;
        }
        Ok(())
    }

    /// Returns the trust anchors for other servers' certificates: Mozilla's roots and
    /// `trusted_cas`.
    pub(crate) fn roots(&self) -> Result<RootCertStore, ConfigError> {
        let mut roots = RootCertStore {
            roots: webpki_roots::TLS_SERVER_ROOTS.to_vec(),
        };
        if let Some(path) = &self.trusted_cas {
            let wrong =
                |e: String| ConfigError::field("trustedCas", format!("{}: {e}", path.display()));
            let bytes = std::fs::read(path).map_err(|e| wrong(e.to_string()))?;
            let certificates = pem::certificates(&bytes).map_err(|e| wrong(e.to_string()))?;
            for certificate in certificates {
                roots.add(certificate).map_err(|e| wrong(e.to_string()))?;
            }
        }
        Ok(roots)
    }

    /// Returns all host names by which MX records may refer to this cluster, in lower case.
    pub(crate) fn exchange_names(&self) -> Vec<String> {
        let all = std::iter::once(&self.hostname).chain(&self.resolver.exchange_names);
        all.map(|name| name.trim_end_matches('.').to_ascii_lowercase())
            .collect()
    }
}

impl Validate for RelayNodeConfig {
    fn validate(&self) -> Result<(), ConfigError> {
        let check = |ok: bool, field: &str, reason: &str| {
            if ok {
                Ok(())
            } else {
                Err(ConfigError::field(field, reason))
            }
        };
        check_name("name", &self.name)?;
        let host = sealane_types::DomainName::parse(&self.hostname)
            .map_err(|e| ConfigError::field("hostname", e))?;
        check(
            host.is_fully_qualified(),
            "hostname",
            "must be fully qualified",
        )?;
        self.resolver.validate()?;
        self.pickup.url()?;
        let l = &self.listeners;
        check(
            l.mx.is_some()
                || l.submission.is_some()
                || l.submissions.is_some()
                || l.smtps_relay.is_some(),
            "listeners",
            "needs at least one of mx, submission, submissions, smtpsRelay",
        )?;
        check(
            !self.control_plane.is_empty(),
            "controlPlane",
            "needs the address of at least one control-plane node",
        )?;
        for address in &self.control_plane {
            let port = address.rsplit_once(':').and_then(|(host, port)| {
                port.parse::<u16>()
                    .ok()
                    .filter(|p| *p > 0 && !host.is_empty())
            });
            if port.is_none() {
                return Err(ConfigError::field(
                    "controlPlane",
                    format!("{address:?} is not host:port"),
                ));
            }
        }
        check(
            self.body_budget.0 >= 8 << 20,
            "bodyBudget",
            "must be at least 8MiB",
        )?;
        check(
            self.body_budget.0 <= 1 << 40,
            "bodyBudget",
            "must be at most 1024GiB",
        )?;
        check(
            self.max_message_size.0 >= 64 << 10,
            "maxMessageSize",
            "must be at least 64KiB",
        )?;
        check(
            (1..=1_000_000).contains(&self.connections),
            "connections",
            "must be 1 to 1000000",
        )?;
        check(
            self.connections_per_address > 0,
            "connectionsPerAddress",
            "must not be 0",
        )?;
        let mut addresses = Vec::new();
        for (field, address) in [
            ("listeners.mx", l.mx),
            ("listeners.submission", l.submission),
            ("listeners.submissions", l.submissions),
            ("listeners.smtpsRelay", l.smtps_relay),
            ("listeners.https", l.https),
            ("metricsListen", self.metrics_listen),
        ] {
            let Some(address) = address else { continue };
            check(
                address.port() == 0 || !addresses.contains(&address),
                field,
                "another listener has this address",
            )?;
            addresses.push(address);
        }
        let s = &self.sessions;
        check(
            (100..=sealane_types::MAX_RECIPIENTS).contains(&s.recipients),
            "sessions.recipients",
            "must be 100 (RFC 5321 section 4.5.3.1.8) to 10000",
        )?;
        check(s.errors > 0, "sessions.errors", "must not be 0")?;
        check(
            s.auth_failures >= 3,
            "sessions.authFailures",
            "must be at least 3 (RFC 4954 section 9)",
        )?;
        check(
            (1024..=65_536).contains(&s.command_line),
            "sessions.commandLine",
            "must be 1024 to 65536 bytes",
        )?;
        for (field, span) in [
            ("sessions.commandTimeout", s.command_timeout),
            ("sessions.earlyTimeout", s.early_timeout),
            ("sessions.dataTimeout", s.data_timeout),
            ("sessions.handshakeTimeout", s.handshake_timeout),
            ("sessions.budgetTimeout", s.budget_timeout),
        ] {
            check(!span.0.is_zero(), field, "must not be 0")?;
        }
        check(
            (Duration::from_secs(8)..=Duration::from_secs(300)).contains(&s.enqueue_timeout.0),
            "sessions.enqueueTimeout",
            "must be 8s (of which 6 are for finding out what became of the message) to 5m",
        )?;
        check(
            s.greeting_pause.0 <= Duration::from_secs(60),
            "sessions.greetingPause",
            "must be at most 1m",
        )?;
        self.login.validate()?;
        self.checks.validate()?;
        self.delivery.validate()?;
        self.roots()?;
        self.telemetry.validate()?;
        self.certificate.validate(self)?;
        self.identity.validate()
    }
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
        let loaded = sealane_runtime::config::load(&file, rename);
        loaded.unwrap_err().to_string()
    }

    #[test]
    fn a_name_is_of_the_file_or_of_the_command_line_and_has_a_form() {
        let listeners = "listeners: {mx: '127.0.0.1:25'}\n";
        let e = complaint(listeners, None);
        assert!(
            e.contains(": name: must not be empty") && e.contains("SEALANE_NAME"),
            "{e}"
        );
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
            complaint(
                &format!("{lines}resolver: {{insecureZones: [{zones}]}}\n"),
                None,
            )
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
            let listeners =
                format!("listeners: {{mx: '127.0.0.1:25', proxyProtocolFrom: [{networks}]}}\n");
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
            (
                format!("\n  - {good}\n  - {none}"),
                ": certificate.certificate: /none.crt",
            ),
            ("[]".to_owned(), "line 3: certificate: needs at least one"),
            ("/none.crt".to_owned(), "{certificate, key} or a list"),
            ("{ certificate: /a, kay: /b }".to_owned(), "line 3: kay: "),
            (
                "\n  - { certificate: /a, kay: /b }".to_owned(),
                "line 4: kay: ",
            ),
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
        let (https, directory) = ("https: '127.0.0.1:443'", "directory: 'https://ca.test/d'");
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
        let blocks = include_str!("../../docs/install.md").split("```");
        let example = blocks
            .filter_map(|block| block.strip_prefix("yaml\n"))
            .find(|yaml| yaml.starts_with("# /etc/sealane/relay-node.yaml"))
            .unwrap();
        let parsed = sealane_runtime::config::parse::<RelayNodeConfig>(example, "example");
        let e = parsed.unwrap_err().to_string();
        let first = ": certificate.certificate: /etc/sealane/mx.crt";
        assert!(e.contains(first), "{e}");
    }
}
