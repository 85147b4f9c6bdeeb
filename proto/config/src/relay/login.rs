//! The configuration of authentication by client certificate and by token.
use crate::{ConfigError, ServiceUrl};
use serde::Deserialize;
use std::path::PathBuf;

/// The `login` section of the configuration. The policy maps certificates and tokens to submitters.
#[derive(Debug, Clone, Default, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
pub struct LoginConfig {
    /// PEM file with the CAs that issue client certificates. Ports 587 and 465 then request an
    /// optional certificate.
    pub client_ca: Option<PathBuf>,
    /// The issuers whose bearer tokens are accepted.
    pub issuers: Vec<TokenIssuer>,
}

/// One issuer of tokens (OpenID provider).
#[derive(Debug, Clone, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct TokenIssuer {
    /// The value of the `iss` claim in the issuer's tokens.
    pub issuer: String,
    /// A value that the `aud` claim must contain. An issuer with several audiences needs one entry
    /// for each.
    pub audience: String,
    /// The issuer's `jwks_uri`, which must be an https URL, or a file with the JSON from there. A URL is fetched
    /// again every five minutes, and a file is read again every minute.
    #[cfg_attr(test, schemars(with = "String"))]
    pub keys: KeySource,
    /// The accepted signature algorithms. Default: `[RS256, ES256]`.
    #[serde(default = "usual")]
    pub algorithms: Vec<Algorithm>,
    /// The claim that is compared with a Submitter's `tokens`. Choose one that users cannot change.
    /// With `email`, a token whose `email_verified` is false is refused. Default: `sub`.
    #[serde(default = "subject")]
    pub claim: String,
    /// Whether this is the issuer of your Kubernetes cluster. Its tokens are then compared with a Submitter's
    /// `serviceAccounts`, and not with `tokens`. Only one issuer can be. Default: `false`.
    #[serde(default)]
    pub service_accounts: bool,
}

/// Where the keys of an issuer come from.
#[derive(Debug, Clone, Deserialize)]
#[serde(try_from = "String")]
pub enum KeySource {
    /// A file that somebody else keeps current.
    File(PathBuf),
    /// An https URL.
    Url(ServiceUrl),
}

impl KeySource {
    /// Returns the file, unless this is a URL.
    pub fn file(&self) -> Option<&PathBuf> {
        match self {
            Self::File(path) => Some(path),
            Self::Url(_) => None,
        }
    }
}

impl TryFrom<String> for KeySource {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        if !text.contains("://") {
            return Ok(Self::File(text.into()));
        }
        let url = ServiceUrl::parse(&text).ok().filter(|url| url.is_tls);
        url.map(Self::Url).ok_or("write https://host/path, without a password, or the name of a file")
    }
}

/// The signature algorithms that an issuer may use (RFC 7518 section 3.1, RFC 8037). Algorithms
/// with a shared secret (HMAC) are not supported.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "UPPERCASE")]
pub enum Algorithm {
    /// RSASSA-PKCS1-v1_5 with SHA-256.
    Rs256,
    /// RSASSA-PKCS1-v1_5 with SHA-384.
    Rs384,
    /// RSASSA-PKCS1-v1_5 with SHA-512.
    Rs512,
    /// RSASSA-PSS with SHA-256.
    Ps256,
    /// RSASSA-PSS with SHA-384.
    Ps384,
    /// RSASSA-PSS with SHA-512.
    Ps512,
    /// ECDSA with P-256 and SHA-256.
    Es256,
    /// ECDSA with P-384 and SHA-384.
    Es384,
    /// EdDSA with Ed25519.
    #[serde(rename = "EdDSA")]
    EdDsa,
}

fn usual() -> Vec<Algorithm> {
    vec![Algorithm::Rs256, Algorithm::Es256]
}

fn subject() -> String {
    "sub".to_owned()
}

impl LoginConfig {
    /// Validates the section. The error names the first invalid field.
    pub(super) fn validate(&self) -> Result<(), ConfigError> {
        let clusters = Vec::from_iter(self.issuers.iter().filter(|i| i.service_accounts));
        if clusters.len() > 1 || clusters.iter().any(|i| i.claim != subject()) {
            let reason = "is for one issuer, with the claim sub: each Kubernetes cluster has the same namespaces";
            return Err(ConfigError::field("login.issuers.serviceAccounts", reason));
        }
        for i in &self.issuers {
            for (field, text) in [
                ("login.issuers.issuer", &i.issuer),
                ("login.issuers.audience", &i.audience),
                ("login.issuers.claim", &i.claim),
            ] {
                if text.is_empty() {
                    return Err(ConfigError::field(field, "must not be empty"));
                }
            }
            if i.algorithms.is_empty() {
                let reason = "names none: no token could be right";
                return Err(ConfigError::field("login.issuers.algorithms", reason));
            }
        }
        Ok(())
    }
}
