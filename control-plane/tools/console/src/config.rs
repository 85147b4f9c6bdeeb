//! The configuration of the console as a service.
mod roles;
#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests;

pub(crate) use roles::{GroupRole, access_of};

use crate::{Hostname, server::tls};
use anyhow::{Context, ensure};
use openidconnect::{ClientSecret, url::Url};
use rustls::RootCertStore;
use sealane_runtime::{
    config::{ConfigError, ConfigSpan, Validate},
    identity::{self, Identity, IdentityConfig, Role},
    reload::CertificateMetrics,
    telemetry::TelemetryConfig,
};
use serde::Deserialize;
use std::{net::SocketAddr, path::PathBuf, time::Duration};

const MINUTE: Duration = Duration::from_secs(60);
/// Upper bound of `connections`.
const MAX_CONNECTIONS: usize = 100_000;

/// The file that `sealane console --config` reads. docs/console.md describes each field.
#[derive(Debug, Clone, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct ConsoleConfig {
    /// The address at which browsers reach the console.
    pub(crate) url: Url,
    pub(crate) listen: SocketAddr,
    pub(crate) certificate: CertificateFiles,
    pub(crate) control_plane: Vec<String>,
    pub(crate) identity: IdentityConfig,
    pub(crate) oidc: OidcConfig,
    pub(crate) roles: Vec<GroupRole>,
    #[serde(default)]
    pub(crate) sessions: SessionLimits,
    #[serde(default = "default_connections")]
    pub(crate) connections: usize,
    #[serde(default = "default_connections_per_address")]
    pub(crate) connections_per_address: usize,
    /// The relays' host names, for the Domains page.
    #[serde(default)]
    pub(crate) hostnames: Vec<Hostname>,
    /// The DNS server that the Domains page queries.
    pub(crate) name_server: Option<SocketAddr>,
    /// The HTTP listener of /metrics, /livez and /readyz.
    pub(crate) metrics_listen: Option<SocketAddr>,
    #[serde(default)]
    pub(crate) telemetry: TelemetryConfig,
}

fn default_connections() -> usize {
    768
}

fn default_connections_per_address() -> usize {
    100
}

#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct CertificateFiles {
    pub(crate) certificate: PathBuf,
    pub(crate) key: PathBuf,
}

#[derive(Debug, Clone, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct OidcConfig {
    /// Kept as written, because the provider's tokens must name exactly this text.
    pub(crate) issuer: String,
    pub(crate) client_id: String,
    /// `None` for a public client.
    pub(crate) client_secret_file: Option<PathBuf>,
    /// The CAs that replace the public ones.
    pub(crate) ca: Option<PathBuf>,
    /// The scopes to request besides `openid`. `None` chooses from those that the provider lists.
    pub(crate) scopes: Option<Vec<String>>,
    #[serde(default = "default_groups_claim")]
    pub(crate) groups_claim: String,
    #[serde(default = "default_name_claim")]
    pub(crate) name_claim: String,
}

fn default_groups_claim() -> String {
    "groups".to_owned()
}

fn default_name_claim() -> String {
    "email".to_owned()
}

#[derive(Debug, Clone, Copy, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
pub(crate) struct SessionLimits {
    /// How long a session lasts after its last request.
    pub(crate) idle_timeout: ConfigSpan,
    /// How long a session lasts after the login.
    pub(crate) lifetime: ConfigSpan,
}

impl Default for SessionLimits {
    fn default() -> Self {
        Self {
            idle_timeout: ConfigSpan(30 * MINUTE),
            lifetime: ConfigSpan(8 * 60 * MINUTE),
        }
    }
}

impl OidcConfig {
    /// Returns the CAs that the provider's certificate may come from.
    pub(crate) fn roots(&self) -> anyhow::Result<RootCertStore> {
        let Some(ca) = &self.ca else {
            return Ok(webpki_roots::TLS_SERVER_ROOTS.iter().cloned().collect());
        };
        let mut roots = RootCertStore::empty();
        for certificate in identity::certificates(ca)? {
            roots.add(certificate)?;
        }
        Ok(roots)
    }

    /// Reads the client secret. It is read for each login, so that it can be replaced at any time.
    pub(crate) fn client_secret(&self) -> anyhow::Result<Option<ClientSecret>> {
        let Some(path) = &self.client_secret_file else {
            return Ok(None);
        };
        let bytes = std::fs::read(path).with_context(|| path.display().to_string())?;
        let text = sealane_yaml::text(&bytes).with_context(|| path.display().to_string())?;
        ensure!(!text.trim().is_empty(), "{} is empty", path.display());
        Ok(Some(ClientSecret::new(text.trim().to_owned())))
    }

    fn validate(&self) -> Result<(), ConfigError> {
        check(
            Url::parse(&self.issuer).is_ok_and(|url| is_plain_https(&url)),
            "oidc.issuer",
            "write the provider's https:// URL, without a query",
        )?;
        check(
            !self.issuer.contains("/.well-known/"),
            "oidc.issuer",
            "leave out /.well-known/openid-configuration",
        )?;
        for (field, value) in [
            ("oidc.clientId", &self.client_id),
            ("oidc.groupsClaim", &self.groups_claim),
            ("oidc.nameClaim", &self.name_claim),
        ] {
            check(!value.is_empty(), field, "must not be empty")?;
        }
        usable("oidc.ca", self.roots())?;
        usable("oidc.clientSecretFile", self.client_secret())?;
        Ok(())
    }
}

impl Validate for ConsoleConfig {
    fn validate(&self) -> Result<(), ConfigError> {
        check(
            is_plain_https(&self.url) && self.url.path() == "/",
            "url",
            "write https://HOST or https://HOST:PORT, without a path",
        )?;
        let metrics = CertificateMetrics::default();
        usable("certificate", tls::load(&self.certificate, metrics))?;
        check(
            !self.control_plane.is_empty() && self.control_plane.iter().all(|a| has_port(a)),
            "controlPlane",
            "list at least one control-plane node, each as HOST:PORT",
        )?;
        self.identity.validate()?;
        let identity = usable("identity.certificate", Identity::load(&self.identity))?;
        // With any other identity, everybody would act with its rights and under its name.
        check(
            identity.workload().role == Role::Console,
            "identity.certificate",
            "needs the role console: sealane pki issue --role console",
        )?;
        self.oidc.validate()?;
        roles::validate(&self.roles)?;
        for (field, span) in [
            ("sessions.idleTimeout", self.sessions.idle_timeout),
            ("sessions.lifetime", self.sessions.lifetime),
        ] {
            check(
                span.0 >= Duration::from_secs(1),
                field,
                "must be at least 1s",
            )?;
        }
        for (field, limit) in [
            ("connections", self.connections),
            ("connectionsPerAddress", self.connections_per_address),
        ] {
            let is_in_range = (1..=MAX_CONNECTIONS).contains(&limit);
            check(is_in_range, field, "must be from 1 to 100000")?;
        }
        self.telemetry.validate()
    }
}

fn check(holds: bool, field: &str, reason: &str) -> Result<(), ConfigError> {
    if holds {
        Ok(())
    } else {
        Err(ConfigError::field(field, reason))
    }
}

/// Blames `field` for an error in the file that it names.
fn usable<T>(field: &str, loaded: anyhow::Result<T>) -> Result<T, ConfigError> {
    loaded.map_err(|error| ConfigError::field(field, format!("{error:#}")))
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
