//! The configuration of the console as a service.
mod hostname;
mod roles;

pub use hostname::Hostname;
pub use roles::{GroupRole, PersonalRole};

use crate::{Config, ConfigError, ConfigSpan, IdentityConfig, PublicCertificate, check, telemetry::TelemetryConfig};
use serde::Deserialize;
use std::{net::SocketAddr, path::PathBuf, time::Duration};
use url::Url;

const MINUTE: Duration = Duration::from_secs(60);
/// Upper bound of `connections`.
const MAX_CONNECTIONS: usize = 100_000;

/// The configuration of the console as a service: the file that `sealane console --config` reads.
#[derive(Debug, Clone, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct ConsoleConfig {
    /// The address at which browsers reach the console, without a path. Requests for another host
    /// name are refused.
    #[cfg_attr(test, schemars(with = "String"))]
    pub url: Url,
    /// The address of the HTTPS listener.
    pub listen: SocketAddr,
    /// The PEM files of the certificate that browsers see.
    pub certificate: PublicCertificate,
    /// The addresses of one or more control-plane nodes. The console finds the others.
    pub control_plane: Vec<String>,
    /// The PEM files of an identity with the role `console`.
    pub identity: IdentityConfig,
    /// The provider at which people log in.
    pub oidc: OidcConfig,
    /// The roles of the provider's groups. The first entry that names one of a person's groups
    /// decides their role.
    pub roles: Vec<GroupRole>,
    /// The limits of a login session.
    #[serde(default)]
    pub sessions: SessionLimits,
    /// The maximum number of connections, up to 100000.
    #[serde(default = "default_connections")]
    pub connections: usize,
    /// The maximum number of connections from one IPv4 address or IPv6 /64, up to 100000. Raise it
    /// behind a proxy.
    #[serde(default = "default_connections_per_address")]
    pub connections_per_address: usize,
    /// The relays' host names, for the Domains page. Default: those that the relays announce for
    /// ACME. See docs/console.md#domains.
    #[serde(default)]
    #[cfg_attr(test, schemars(with = "Vec<String>"))]
    pub hostnames: Vec<Hostname>,
    /// The DNS server that the Domains page queries, as address:port. Default: this machine's.
    pub name_server: Option<SocketAddr>,
    /// The address of a plain HTTP listener for `/livez`, `/readyz` and `/metrics`.
    pub metrics_listen: Option<SocketAddr>,
    /// Whether the operating system's CAs are trusted for servers too. Changes to them need no restart. See
    /// docs/configuration.md#trusted-cas. Default: `false`.
    #[serde(default)]
    pub system_roots: bool,
    /// The log, as for the other processes. See docs/telemetry.md.
    #[serde(default)]
    pub telemetry: TelemetryConfig,
}

fn default_connections() -> usize {
    768
}

fn default_connections_per_address() -> usize {
    100
}

/// The OpenID provider, and the console as its client.
#[derive(Debug, Clone, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct OidcConfig {
    /// The provider's HTTPS URL, exactly as its tokens name it, with or without a final slash.
    pub issuer: String,
    /// The client's id at the provider.
    pub client_id: String,
    /// A file with the client's secret. Leave it out for a public client.
    pub client_secret_file: Option<PathBuf>,
    /// A PEM file with the only CAs that the provider's certificate may come from. Default:
    /// Mozilla's roots.
    pub ca: Option<PathBuf>,
    /// The scopes to request besides `openid`. Default: those of `profile`, `email` and `groups`
    /// that the provider lists.
    pub scopes: Option<Vec<String>>,
    /// The claim with a person's groups. It may be a path, such as `realm_access.roles`. Default:
    /// `groups`.
    #[serde(default = "default_groups_claim")]
    pub groups_claim: String,
    /// The claim with the name for the audit log. Choose one that people cannot change themselves.
    /// If it is missing, or is an `email` that the provider marks as unverified, `sub` is used.
    /// Default: `email`.
    #[serde(default = "default_name_claim")]
    pub name_claim: String,
}

fn default_groups_claim() -> String {
    "groups".to_owned()
}

fn default_name_claim() -> String {
    "email".to_owned()
}

/// The limits of a login session.
#[derive(Debug, Clone, Copy, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
pub struct SessionLimits {
    /// How long a session lasts without use. The updates of a live page do not count as use.
    /// Default: `30m`.
    #[cfg_attr(test, schemars(with = "crate::schema::Duration"))]
    pub idle_timeout: ConfigSpan,
    /// How long a session lasts after the login. Default: `8h`.
    #[cfg_attr(test, schemars(with = "crate::schema::Duration"))]
    pub lifetime: ConfigSpan,
}

impl Default for SessionLimits {
    fn default() -> Self {
        Self { idle_timeout: ConfigSpan(30 * MINUTE), lifetime: ConfigSpan(8 * 60 * MINUTE) }
    }
}

impl OidcConfig {
    fn validate(&self) -> Result<(), ConfigError> {
        check(
            Url::parse(&self.issuer).is_ok_and(|url| is_plain_https(&url)),
            "oidc.issuer",
            "write the provider's https:// URL, without a query",
        )?;
        check(!self.issuer.contains("/.well-known/"), "oidc.issuer", "leave out /.well-known/openid-configuration")?;
        for (field, value) in [
            ("oidc.clientId", &self.client_id),
            ("oidc.groupsClaim", &self.groups_claim),
            ("oidc.nameClaim", &self.name_claim),
        ] {
            check(!value.is_empty(), field, "must not be empty")?;
        }
        Ok(())
    }
}

impl Config for ConsoleConfig {
    fn validate(&self) -> Result<(), ConfigError> {
        check(
            is_plain_https(&self.url) && self.url.path() == "/",
            "url",
            "write https://HOST or https://HOST:PORT, without a path",
        )?;
        check(
            !self.control_plane.is_empty() && self.control_plane.iter().all(|a| has_port(a)),
            "controlPlane",
            "list at least one control-plane node, each as HOST:PORT",
        )?;
        self.oidc.validate()?;
        roles::validate(&self.roles)?;
        for (field, span) in
            [("sessions.idleTimeout", self.sessions.idle_timeout), ("sessions.lifetime", self.sessions.lifetime)]
        {
            check(span.0 >= Duration::from_secs(1), field, "must be at least 1s")?;
        }
        for (field, limit) in
            [("connections", self.connections), ("connectionsPerAddress", self.connections_per_address)]
        {
            let is_in_range = (1..=MAX_CONNECTIONS).contains(&limit);
            check(is_in_range, field, "must be from 1 to 100000")?;
        }
        self.telemetry.validate()
    }
}

/// Whether a URL is HTTPS, and has nothing but a host, a port and a path.
fn is_plain_https(url: &Url) -> bool {
    let has_login = !url.username().is_empty() || url.password().is_some();
    url.scheme() == "https" && !has_login && url.query().is_none() && url.fragment().is_none()
}

fn has_port(address: &str) -> bool {
    let parts = address.rsplit_once(':');
    parts.is_some_and(|(host, port)| !host.is_empty() && port.parse::<u16>().is_ok())
}
