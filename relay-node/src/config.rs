//! Loads the files that a relay node's configuration names. `sealane-config` has its fields and rules.
pub use sealane_config::{PublicCertificate, relay::*};

use crate::resolve::{self, TrustAnchors};
use rustls::RootCertStore;
use sealane_config::{ConfigError, blame};
use sealane_mail_checks::{Hook, PolicyService};
use sealane_runtime::{
    pem,
    server_trust::{LimitedRoots, Roots, ServerTrust, built_in_roots},
};
use sealane_sasl::KeySet;
use std::{fmt::Display, path::Path};

pub(crate) fn in_file<T>(field: &str, path: &Path, result: Result<T, impl Display>) -> Result<T, ConfigError> {
    result.map_err(|e| ConfigError::field(field, format!("{}: {e:#}", path.display())))
}

/// Returns the trust anchors for the servers that this relay connects to.
pub(crate) fn roots(config: &RelayNodeConfig) -> Result<Roots, ConfigError> {
    Ok(Roots::with_system(fixed_roots(config)?).with_limited(provider_roots(config)))
}

/// Returns the roots that count only for the mail hosts of a provider.
pub(crate) fn provider_roots(config: &RelayNodeConfig) -> impl Iterator<Item = LimitedRoots> {
    let all = sealane_policy::provider_roots().filter(|_| config.provider_roots);
    all.map(|(hosts, pem)| LimitedRoots::new(hosts, pem))
}

/// Returns Mozilla's roots and `trustedCas`. Only these and the [`provider_roots`] can vouch for a tenant's provider,
/// which is a client.
pub(crate) fn fixed_roots(config: &RelayNodeConfig) -> Result<RootCertStore, ConfigError> {
    let mut roots = built_in_roots();
    if let Some(path) = &config.trusted_cas {
        let bytes = in_file("trustedCas", path, std::fs::read(path))?;
        for certificate in in_file("trustedCas", path, pem::certificates(&bytes))? {
            in_file("trustedCas", path, roots.add(certificate))?;
        }
    }
    Ok(roots)
}

/// Returns the trust anchors for connections to the ACME CA.
pub(crate) fn acme_roots(acme: &AcmeConfig, config: &RelayNodeConfig) -> Result<Roots, ConfigError> {
    let roots = roots(config)?;
    match &acme.ca {
        Some(path) => blame("certificate.acme.ca", roots.with_file(path)),
        None => Ok(roots),
    }
}

/// A hook's client, and its configuration.
pub(crate) type Configured<T> = (T, HookConfig);

/// The hooks, in their order.
#[derive(Debug, Default)]
pub(crate) struct Hooks {
    /// Those that judge the content.
    pub(crate) filters: Vec<Configured<Hook>>,
    pub(crate) services: Vec<Configured<PolicyService>>,
}

/// Builds the hooks.
pub(crate) fn hooks(config: &RelayNodeConfig) -> Result<Hooks, ConfigError> {
    let usual = roots(config)?;
    let mut hooks = Hooks::default();
    for hook in &config.checks.hooks {
        let roots = match &hook.tls.ca {
            Some(path) => blame("checks.hooks.tls.ca", Roots::default().with_file(path))?,
            None => usual.clone(),
        };
        let tls = ServerTrust::new(roots, &hook.tls.names, &hook.tls.pins).client_config();
        if hook.protocol == HookProtocol::Policy {
            let service = blame("checks.hooks.url", PolicyService::new(hook.into(), tls))?;
            hooks.services.push((service, hook.clone()));
        } else {
            let filter = blame("checks.hooks.url", Hook::new(hook.into(), tls))?;
            hooks.filters.push((filter, hook.clone()));
        }
    }
    Ok(hooks)
}

/// Reads the key file of a token issuer. The error names the file.
pub(crate) fn token_keys(path: &Path) -> Result<KeySet, String> {
    let file = path.display();
    let json = std::fs::read(path).map_err(|e| format!("{file}: {e}"))?;
    KeySet::parse(&json).map_err(|e| format!("{file} {e}"))
}

/// Returns the DNSSEC trust anchors: those of the configured file, or else the root keys.
pub(crate) fn anchors(resolver: &ResolverConfig) -> Result<TrustAnchors, ConfigError> {
    const FIELD: &str = "resolver.trustAnchors";
    let Some(path) = &resolver.trust_anchors else {
        return blame(FIELD, resolve::anchors(None));
    };
    let text = in_file(FIELD, path, std::fs::read_to_string(path))?;
    let anchors = resolve::anchors(Some(&text));
    blame(FIELD, anchors.map_err(|e| format!("{} {e}", path.display())))
}
