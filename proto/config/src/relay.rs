//! The configuration of a relay node.
mod acme;
mod certificates;
mod checks;
mod delivery;
mod login;
mod pickup;
mod policy_address;
mod resolver;

pub use acme::AcmeConfig;
pub use certificates::Certificates;
pub use checks::{ChecksConfig, HookConfig, HookListener, HookProtocol, HookSend, HookTls, OnFailure};
pub use delivery::{AddressFamily, DeliveryOptions, STALL_THRESHOLD};
pub use login::{Algorithm, KeySource, LoginConfig, TokenIssuer};
pub use pickup::PickupConfig;
pub use policy_address::PolicyAddress;
pub use resolver::{Dnssec, PRIVATE_ZONES, ResolverConfig, zone};

use crate::{
    ByteSize, Config, ConfigError, ConfigSpan, IdentityConfig, PublicCertificate, blame, check, check_name_is_given,
    telemetry::TelemetryConfig,
};
use sealane_types::Network;
use serde::{Deserialize, de::IntoDeserializer};
use std::{net::SocketAddr, path::PathBuf, str::FromStr, time::Duration};

/// Maximum bytes of an instance name: about twice the length of a Kubernetes host name.
const MAX_INSTANCE_BYTES: usize = 128;

/// The configuration of a relay node: the file that `relay-node --config` reads.
#[derive(Debug, Clone, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct RelayNodeConfig {
    /// The node's name: letters, digits, `.`, `_` and `-`. Use the name in its identity. Nodes that
    /// share an identity need different names, and the cluster knows each of them as
    /// `IDENTITY/NAME`. It is required, unless `--name` or `SEALANE_NAME` overrides it.
    #[serde(default)]
    pub name: String,
    /// The fully qualified name in greetings, EHLO and Received fields.
    pub hostname: String,
    /// The addresses on which mail is received. At least one of the four SMTP listeners is
    /// required.
    pub listeners: Listeners,
    /// The certificate for `hostname` that clients see: a pair of files, a list of pairs, or
    /// `acme`. See docs/configuration.md#several-names.
    pub certificate: Certificates,
    /// The client certificate for next hops whose TLS level is `peer`, or whose route asks for it.
    /// Default: the first certificate of the listeners. See docs/configuration.md#a-client-certificate.
    #[serde(default)]
    pub client_certificate: Option<PublicCertificate>,
    /// The files from `sealane pki issue --role relay`, and `ca.crt`.
    pub identity: IdentityConfig,
    /// The `host:port` of control-plane nodes. One reachable node is enough to find the others.
    pub control_plane: Vec<String>,
    /// Memory for message bodies, half for incoming and half for outgoing mail. It must be at least
    /// `8MiB`. Default: `256MiB`.
    #[serde(default = "default_body_budget")]
    #[cfg_attr(test, schemars(with = "crate::schema::Size"))]
    pub body_budget: ByteSize,
    /// The maximum size of a message with its header, at least `64KiB`. The default is 50 MiB plus
    /// room for what is added in transit. Larger messages get 552. A single line may be 16 MiB
    /// long. Default: `64MiB`.
    #[serde(default = "default_max_message_size")]
    #[cfg_attr(test, schemars(with = "crate::schema::Size"))]
    pub max_message_size: ByteSize,
    /// Concurrent connections per listener. Further clients have to wait, so raise it if many
    /// clients are slow. Default: `1000`.
    #[serde(default = "default_connections")]
    pub connections: usize,
    /// The maximum number of concurrent connections per listener from one IPv4 address or IPv6 /64,
    /// except loopback. Further ones get 421. Default: `100`.
    #[serde(default = "default_connections_per_address")]
    pub connections_per_address: usize,
    /// Authentication methods other than passwords: client certificates and tokens. See
    /// docs/configuration.md#logins-with-certificates-and-tokens.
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
    /// File with CAs to trust for mail servers, MTA-STS, directories and the ACME server, in
    /// addition to Mozilla's.
    #[serde(default)]
    pub trusted_cas: Option<PathBuf>,
    /// Whether the operating system's CAs are trusted for servers too. Changes to them need no restart. See
    /// docs/configuration.md#trusted-cas. Default: `false`.
    #[serde(default)]
    pub system_roots: bool,
    /// Whether the roots that Microsoft documents, and that Mozilla has dropped, are trusted for Microsoft's mail
    /// hosts. See docs/configuration.md#trusted-cas. Default: `true`.
    #[serde(default = "checks::yes")]
    pub provider_roots: bool,
    /// Whether MX records may point to private, loopback and link-local addresses. If not, such
    /// mail is bounced (5.4.4). Routes may always use them. Default: `false`.
    #[serde(default)]
    pub allow_private_destinations: bool,
    /// The log, and the export to an OpenTelemetry collector. A filter stricter than `info`
    /// suppresses the mail log. See docs/telemetry.md.
    #[serde(default)]
    pub telemetry: TelemetryConfig,
    /// Address and port of `/metrics`, `/livez` and `/readyz`, over HTTP without authentication.
    pub metrics_listen: Option<SocketAddr>,
    /// Time to finish sessions and deliveries after SIGTERM. Keep it above
    /// `sessions.enqueueTimeout`. Default: `30s`.
    #[serde(default = "default_drain_timeout")]
    #[cfg_attr(test, schemars(with = "crate::schema::Duration"))]
    pub drain_timeout: ConfigSpan,
}

/// Addresses to listen on; at least one.
#[derive(Debug, Clone, Default, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Listeners {
    /// Address and port (25) for other mail servers, which must use STARTTLS.
    pub mx: Option<SocketAddr>,
    /// Address and port (587) for users who log in, with STARTTLS.
    pub submission: Option<SocketAddr>,
    /// Address and port (465) for users who log in, with implicit TLS.
    pub submissions: Option<SocketAddr>,
    /// Address and port for partners' relays. It uses implicit TLS 1.3, with certificates on both
    /// sides. See docs/configuration.md#a-port-for-relays.
    pub smtps_relay: Option<SocketAddr>,
    /// Address and port (443) for the HTTP API, MTA-STS policies, ACME challenges and pick-up. See
    /// docs/api.md, docs/certificates.md and docs/pickup.md.
    pub https: Option<SocketAddr>,
    /// The networks of load balancers that announce the client in a PROXY header (version 1 or 2).
    /// Connections from these networks must begin with that header, and it is never accepted from
    /// others. See docs/configuration.md#behind-a-load-balancer.
    #[serde(default)]
    #[cfg_attr(test, schemars(with = "Vec<String>"))]
    pub proxy_protocol_from: Vec<Network>,
    /// The listeners to which `proxyProtocolFrom` applies. Default: all.
    #[serde(default)]
    pub proxy_protocol_on: Vec<ListenerName>,
    /// Whether connections have their client's own address. `SEALANE_CLIENT_ADDRESS` overrides it. Default: `kept`.
    /// See docs/configuration.md#behind-a-load-balancer.
    #[serde(default)]
    pub client_address: ClientAddress,
}

impl Listeners {
    /// Returns the networks whose connections to `listener` must begin with a PROXY header.
    pub fn proxies_of(&self, listener: ListenerName) -> &[Network] {
        let applies = self.proxy_protocol_on.is_empty() || self.proxy_protocol_on.contains(&listener);
        if applies { &self.proxy_protocol_from } else { &[] }
    }
}

/// The name of a listener.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub enum ListenerName {
    /// Port 25.
    Mx,
    /// Port 587.
    Submission,
    /// Port 465.
    Submissions,
    /// The port for partners' relays.
    SmtpsRelay,
    /// Port 443.
    Https,
}

/// What the source address of a connection says about its client.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub enum ClientAddress {
    /// It is the client's own, or that of a proxy which announces the client.
    #[default]
    Kept,
    /// It is that of a NAT or a proxy, which anybody can reach. `doctor` fails if the policy trusts addresses.
    Lost,
    /// Like `lost`, but only your own networks are known or meant to reach it. `doctor` warns.
    LostInside,
    /// It is lost, and identifies nobody: it is in no network of a Submitter or of a rule.
    Ignored,
}

impl FromStr for ClientAddress {
    type Err = serde::de::value::Error;

    fn from_str(name: &str) -> Result<Self, Self::Err> {
        Self::deserialize(name.into_deserializer())
    }
}

/// Limits and timeouts of inbound SMTP sessions (RFC 5321 section 4.5.3).
#[derive(Debug, Clone, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
pub struct SessionLimits {
    /// The maximum number of recipients per message, from 100 to 10000. Further ones get 452.
    pub recipients: usize,
    /// The number of protocol errors after which a session is closed with 421. Default: `20`.
    pub errors: u32,
    /// The number of failed authentications after which a session is closed with 421. Default: `3`.
    pub auth_failures: u32,
    /// The maximum length of a command line, from 1024 to 65536 bytes.
    pub command_line: usize,
    /// The timeout for a command, measured from the end of the previous one. Default: `5m`.
    #[cfg_attr(test, schemars(with = "crate::schema::Duration"))]
    pub command_timeout: ConfigSpan,
    /// The command timeout before TLS, and before AUTH where that is required. Default: `60s`.
    #[cfg_attr(test, schemars(with = "crate::schema::Duration"))]
    pub early_timeout: ConfigSpan,
    /// The timeout for receiving a block of message content, and for writing a reply. Default:
    /// `3m`.
    #[cfg_attr(test, schemars(with = "crate::schema::Duration"))]
    pub data_timeout: ConfigSpan,
    /// The timeout for the TLS handshake. Default: `30s`.
    #[cfg_attr(test, schemars(with = "crate::schema::Duration"))]
    pub handshake_timeout: ConfigSpan,
    /// The minimum average rate of a message in bytes per second, enforced after half a minute. A
    /// message may take at most 50 minutes. Default: `512`.
    pub minimum_rate: u64,
    /// The longest time from the end of a message to the reply. Applications and load balancers
    /// often time out after 50 s, and the message is then sent twice, so raise it only if all
    /// clients are mail servers. It may be from `8s` to `5m`. If the queue cannot accept the
    /// message in this time, the client gets 451. Default: `27s`.
    #[cfg_attr(test, schemars(with = "crate::schema::Duration"))]
    pub enqueue_timeout: ConfigSpan,
    /// How long a message waits for memory from `bodyBudget` before it gets 452. Default: `30s`.
    #[cfg_attr(test, schemars(with = "crate::schema::Duration"))]
    pub budget_timeout: ConfigSpan,
    /// On `mx`, check the sender's domain: 450 if it does not exist, 550 if it has a null MX, 451
    /// if DNS fails. Default: `true`.
    pub sender_domains: bool,
    /// On `mx`, reply 554 to clients that send commands before the reply to EHLO, or that pipeline
    /// after HELO. Default: `true`.
    pub early_talkers: bool,
    /// On `mx`, delay the greeting by this long, and reply 554 to clients that send anything
    /// meanwhile. It may be at most `1m`. Default: `0s`.
    #[cfg_attr(test, schemars(with = "crate::schema::Duration"))]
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

/// Checks an instance name: letters, digits, ".", "_" and "-", starting with a letter or digit.
pub fn check_instance(name: &str) -> Result<(), String> {
    let plain = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '_' | '-');
    if name.is_empty() {
        return Err("must not be empty".into());
    }
    if name.len() > MAX_INSTANCE_BYTES {
        return Err(format!("is longer than {MAX_INSTANCE_BYTES} characters"));
    }
    if !name.chars().all(plain) || !name.starts_with(|c: char| c.is_ascii_alphanumeric()) {
        return Err(
            "may only have letters, digits, dots, hyphens and underscores, the first one a letter or a digit".into()
        );
    }
    Ok(())
}

fn check_name(field: &str, name: &str) -> Result<(), ConfigError> {
    check_name_is_given(field, name)?;
    blame(field, check_instance(name))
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

    /// Returns all host names by which MX records may refer to this cluster, in lower case.
    pub fn exchange_names(&self) -> Vec<String> {
        let all = std::iter::once(&self.hostname).chain(&self.resolver.exchange_names);
        all.map(|name| name.trim_end_matches('.').to_ascii_lowercase()).collect()
    }
}

impl Config for RelayNodeConfig {
    fn validate(&self) -> Result<(), ConfigError> {
        check_name("name", &self.name)?;
        let host = sealane_types::DomainName::parse(&self.hostname).map_err(|e| ConfigError::field("hostname", e))?;
        check(host.is_fully_qualified(), "hostname", "must be fully qualified")?;
        self.resolver.validate()?;
        self.pickup.url()?;
        let l = &self.listeners;
        check(
            l.mx.is_some() || l.submission.is_some() || l.submissions.is_some() || l.smtps_relay.is_some(),
            "listeners",
            "needs at least one of mx, submission, submissions, smtpsRelay",
        )?;
        let lacks_proxies = !l.proxy_protocol_on.is_empty() && l.proxy_protocol_from.is_empty();
        check(!lacks_proxies, "listeners.proxyProtocolOn", "needs proxyProtocolFrom")?;
        check(!self.control_plane.is_empty(), "controlPlane", "needs the address of at least one control-plane node")?;
        for address in &self.control_plane {
            let port = address
                .rsplit_once(':')
                .and_then(|(host, port)| port.parse::<u16>().ok().filter(|p| *p > 0 && !host.is_empty()));
            if port.is_none() {
                return Err(ConfigError::field("controlPlane", format!("{address:?} is not host:port")));
            }
        }
        check(self.body_budget.0 >= 8 << 20, "bodyBudget", "must be at least 8MiB")?;
        check(self.body_budget.0 <= 1 << 40, "bodyBudget", "must be at most 1024GiB")?;
        check(self.max_message_size.0 >= 64 << 10, "maxMessageSize", "must be at least 64KiB")?;
        check((1..=1_000_000).contains(&self.connections), "connections", "must be 1 to 1000000")?;
        check(self.connections_per_address > 0, "connectionsPerAddress", "must not be 0")?;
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
            check(address.port() == 0 || !addresses.contains(&address), field, "another listener has this address")?;
            addresses.push(address);
        }
        let s = &self.sessions;
        check(
            (100..=sealane_types::MAX_RECIPIENTS).contains(&s.recipients),
            "sessions.recipients",
            "must be 100 (RFC 5321 section 4.5.3.1.8) to 10000",
        )?;
        check(s.errors > 0, "sessions.errors", "must not be 0")?;
        check(s.auth_failures >= 3, "sessions.authFailures", "must be at least 3 (RFC 4954 section 9)")?;
        check((1024..=65_536).contains(&s.command_line), "sessions.commandLine", "must be 1024 to 65536 bytes")?;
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
        check(s.greeting_pause.0 <= Duration::from_secs(60), "sessions.greetingPause", "must be at most 1m")?;
        self.login.validate()?;
        self.checks.validate()?;
        self.delivery.validate()?;
        if let Certificates::Acme(acme) = &self.certificate {
            let why = "is needed with certificate.acme: the CA validates each name on port 443";
            check(l.https.is_some(), "listeners.https", why)?;
            acme.validate()?;
        }
        self.telemetry.validate()
    }

    fn files(&self) -> Vec<&PathBuf> {
        let hooks = self.checks.hooks.iter().map(|hook| &hook.tls.ca);
        let optional = [&self.trusted_cas, &self.login.client_ca, &self.resolver.trust_anchors];
        let keys = self.login.issuers.iter().filter_map(|issuer| issuer.keys.file());
        let client = self.client_certificate.iter();
        let keys = keys.chain(client.flat_map(|pair| [&pair.certificate, &pair.key]));
        hooks.chain(optional).flatten().chain(keys).collect()
    }
}
