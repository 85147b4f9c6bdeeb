//! The `certificate.acme` setting.
use super::RelayNodeConfig;
use hyper::Uri;
use rustls::RootCertStore;
use sealane_runtime::{config::ConfigError, identity};
use sealane_types::{DomainName, Mailbox};
use serde::Deserialize;
use std::path::PathBuf;

/// The CA from which the cluster obtains its certificate (RFC 8555).
#[derive(Debug, Clone, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct AcmeConfig {
    /// The https URL of the CA's directory.
    pub directory: String,
    /// The contact address of the account. Default: none.
    pub email: Option<String>,
    /// Names for the certificate besides `hostname`, `resolver.exchangeNames` and the MTA-STS policy
    /// hosts. Default: none.
    #[serde(default)]
    pub names: Vec<String>,
    /// A file of CAs to trust for the directory's own certificate, in addition to Mozilla's roots
    /// and `trustedCas`. Default: none.
    pub ca: Option<PathBuf>,
}

impl AcmeConfig {
    /// Returns the trust anchors for connections to the CA.
    pub(crate) fn roots(&self, config: &RelayNodeConfig) -> Result<RootCertStore, ConfigError> {
        let wrong = |e: String| ConfigError::field("certificate.acme.ca", e);
        let mut roots = config.roots()?;
        if let Some(path) = &self.ca {
            for certificate in identity::certificates(path).map_err(|e| wrong(format!("{e:#}")))? {
                roots.add(certificate).map_err(|e| wrong(e.to_string()))?;
            }
        }
        Ok(roots)
    }

    pub(super) fn validate(&self, config: &RelayNodeConfig) -> Result<(), ConfigError> {
        if config.listeners.https.is_none() {
            let why = "is needed with certificate.acme: the CA validates each name on port 443";
            return Err(ConfigError::field("listeners.https", why));
        }
        let url = self.directory.parse::<Uri>();
        if !url.is_ok_and(|url| url.scheme_str() == Some("https") && url.host().is_some()) {
            let why = "write the https URL of the CA's directory";
            return Err(ConfigError::field("certificate.acme.directory", why));
        }
        if let Some(email) = &self.email
            && !Mailbox::parse(email).is_ok_and(|mailbox| mailbox.domain().is_some())
        {
            let why = format!("{email:?}: write user@domain");
            return Err(ConfigError::field("certificate.acme.email", why));
        }
        for name in &self.names {
            let parsed = DomainName::parse(name.trim_end_matches('.'));
            if !parsed.is_ok_and(|n| n.is_fully_qualified() && n.literal().is_none()) {
                let why = format!(
                    "{name:?}: write a fully qualified name in ASCII; TLS-ALPN-01 cannot validate wildcards"
                );
                return Err(ConfigError::field("certificate.acme.names", why));
            }
        }
        self.roots(config).map(drop)
    }
}
