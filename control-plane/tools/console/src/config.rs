//! Loads the files that the console's configuration names. `sealane-config` has its fields and rules.
mod roles;
#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests;

pub(crate) use roles::access_of;
pub use sealane_config::console::*;

use anyhow::{Context, ensure};
use openidconnect::ClientSecret;
use sealane_config::{ConfigError, PublicCertificate, blame, check};
use sealane_runtime::{
    https::server::ServerCertificate,
    identity::{self, Role},
    reload::{CertificateMetrics, Live},
    server_trust::Roots,
    telemetry,
};
use std::sync::Arc;

/// Checks that every file is usable. The error names the field of the first one that is not.
pub fn check_files(config: &ConsoleConfig) -> Result<(), ConfigError> {
    blame("certificate", certificate(&config.certificate, CertificateMetrics::default()))?;
    // With any other identity, everybody would act with its rights and under its name.
    check(
        identity::check_files(&config.identity)?.workload().role == Role::Console,
        "identity.certificate",
        "needs the role console: sealane pki issue --role console",
    )?;
    blame("oidc.ca", provider_roots(&config.oidc))?;
    blame("oidc.clientSecretFile", client_secret(&config.oidc))?;
    telemetry::filter(&config.telemetry).map(drop)
}

/// Loads the certificate that browsers get.
pub(crate) fn certificate(
    files: &PublicCertificate,
    metrics: CertificateMetrics,
) -> anyhow::Result<Arc<Live<ServerCertificate>>> {
    ServerCertificate::load("console", files, metrics)
}

/// Returns the CAs that the provider's certificate may come from.
pub(crate) fn provider_roots(oidc: &OidcConfig) -> anyhow::Result<Roots> {
    match &oidc.ca {
        Some(path) => Roots::default().with_file(path),
        None => Ok(Roots::public()),
    }
}

/// Reads the client secret. It is read for each login, so that it can be replaced at any time.
pub(crate) fn client_secret(oidc: &OidcConfig) -> anyhow::Result<Option<ClientSecret>> {
    let Some(path) = &oidc.client_secret_file else {
        return Ok(None);
    };
    let bytes = std::fs::read(path).with_context(|| path.display().to_string())?;
    let text = sealane_yaml::text(&bytes).with_context(|| path.display().to_string())?;
    ensure!(!text.trim().is_empty(), "{} is empty", path.display());
    Ok(Some(ClientSecret::new(text.trim().to_owned())))
}
