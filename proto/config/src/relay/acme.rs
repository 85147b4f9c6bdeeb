//! The `certificate.acme` setting.
use crate::{ConfigError, ServiceUrl};
use sealane_types::{DomainName, Mailbox};
use serde::Deserialize;
use std::path::PathBuf;

/// The CA from which the cluster obtains its certificate (RFC 8555).
#[derive(Debug, Clone, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct AcmeConfig {
    /// The https URL of the CA's directory. If relays name different ones, the relay that started
    /// last decides, and a change causes a new order.
    pub directory: String,
    /// The contact address of the account.
    pub email: Option<String>,
    /// Names for the certificate besides `hostname`, `resolver.exchangeNames` and the MTA-STS
    /// policy hosts. Wildcards are not possible.
    #[serde(default)]
    pub names: Vec<String>,
    /// A file of CAs to trust for the directory's server, besides Mozilla's roots and `trustedCas`.
    pub ca: Option<PathBuf>,
}

impl AcmeConfig {
    /// Validates the setting. The error names the first invalid field.
    pub fn validate(&self) -> Result<(), ConfigError> {
        let url = ServiceUrl::parse(&self.directory);
        if !url.is_ok_and(|url| url.is_tls) || self.directory.trim() != self.directory {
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
                let why =
                    format!("{name:?}: write a fully qualified name in ASCII; TLS-ALPN-01 cannot validate wildcards");
                return Err(ConfigError::field("certificate.acme.names", why));
            }
        }
        Ok(())
    }
}
