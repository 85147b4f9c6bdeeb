//! The configuration of sender authentication and external filters (hooks).
use crate::{ConfigError, ConfigSpan, ServiceUrl, blame, check};
use sealane_types::{DomainName, KeyPin, MilterAddress};
use serde::Deserialize;
use std::{collections::BTreeSet, path::PathBuf, time::Duration};

/// The `checks` section of the configuration. The policy decides what is done with the SPF and DKIM
/// results.
#[derive(Debug, Clone, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
pub struct ChecksConfig {
    /// Whether to verify SPF, DKIM, DMARC and ARC of mail that arrives on `listeners.mx`. Default
    /// true.
    pub senders: bool,
    /// The timeout for the DNS look-ups of each of these verifications. Default 5s.
    pub timeout: ConfigSpan,
    /// External filters, which are called in this order. Default: none.
    pub hooks: Vec<HookConfig>,
}

impl Default for ChecksConfig {
    fn default() -> Self {
        Self {
            senders: true,
            timeout: ConfigSpan(Duration::from_secs(5)),
            hooks: Vec::new(),
        }
    }
}

/// The configuration of one external filter.
#[derive(Debug, Clone, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct HookConfig {
    /// The name of the hook in Authentication-Results, metrics and logs.
    pub name: String,
    /// The URL of the hook. Plain `http` is allowed only to the local machine. For a milter it is
    /// `unix:/path` or `inet:127.0.0.1:PORT`.
    pub url: String,
    /// The protocol that the hook speaks.
    pub protocol: HookProtocol,
    /// The part of the message that a JSON hook receives. Default header.
    #[serde(default)]
    pub send: HookSend,
    /// The timeout for the hook's response. Default 60s for a milter, and 10s for the other
    /// protocols.
    #[serde(default)]
    pub timeout: Option<ConfigSpan>,
    /// What happens to a message if the hook fails or times out. Default tempfail for a milter, and
    /// accept for the other protocols.
    #[serde(default)]
    pub on_failure: Option<OnFailure>,
    /// Whether the hook also filters submissions. Default false.
    #[serde(default)]
    pub submissions: bool,
    /// Whether the hook filters mail that is not a submission. Default true.
    #[serde(default = "yes")]
    pub mx: bool,
    /// Whether the header changes that the hook asks for are made. Default true for a milter, and
    /// false for the other protocols.
    #[serde(default)]
    pub edit: Option<bool>,
    /// How the certificate of an `https` hook is checked. Default: as that of any other server.
    #[serde(default)]
    pub tls: HookTls,
}

/// The options for a hook's certificate. They are those of `tls` in the policy.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct HookTls {
    /// A file with the only CAs to trust, or with the hook's own certificate.
    pub ca: Option<PathBuf>,
    /// The names for which the certificate may be valid. Default: the host in the URL.
    pub names: Vec<String>,
    /// The public keys that are accepted, whatever their certificate says.
    pub pins: Vec<KeyPin>,
}

/// The protocol that a hook speaks.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum HookProtocol {
    /// The rspamd protocol, `POST /checkv2`.
    Rspamd,
    /// Sealane's own protocol, with a JSON request and a JSON response.
    Json,
    /// Sendmail's milter protocol.
    Milter,
}

/// How much of a message is sent to a JSON hook. The others always receive the whole message.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum HookSend {
    /// Only the envelope and the details of the SMTP session.
    Envelope,
    /// The envelope and the message's header.
    #[default]
    Header,
    /// The envelope and the whole message.
    Content,
}

/// The action for a message when a hook fails or times out.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum OnFailure {
    /// Accept the message.
    Accept,
    /// Defer the message with 451.
    Tempfail,
}

fn yes() -> bool {
    true
}

impl HookConfig {
    fn validate(&self) -> Result<(), ConfigError> {
        let is_https = match self.protocol {
            HookProtocol::Milter => {
                blame("checks.hooks.url", self.url.parse::<MilterAddress>())?;
                false
            }
            _ => blame("checks.hooks.url", ServiceUrl::confidential(&self.url))?.is_tls,
        };
        let HookTls { ca, names, pins } = &self.tls;
        let why = "needs a hook whose url is https";
        check(
            is_https || self.tls == HookTls::default(),
            "checks.hooks.tls",
            why,
        )?;
        let why = "a pinned key is accepted with any certificate: remove ca and names";
        let is_unambiguous = pins.is_empty() || (ca.is_none() && names.is_empty());
        check(is_unambiguous, "checks.hooks.tls.pins", why)?;
        for name in names {
            blame("checks.hooks.tls.names", DomainName::parse(name))?;
        }
        let why = "the hook would check no mail: set submissions: true, or remove it";
        check(self.mx || self.submissions, "checks.hooks.mx", why)
    }
}

impl ChecksConfig {
    /// Validates the section. The error names the first invalid field.
    pub(super) fn validate(&self) -> Result<(), ConfigError> {
        let spans = self
            .hooks
            .iter()
            .filter_map(|hook| hook.timeout)
            .map(|span| ("checks.hooks.timeout", span));
        for (field, span) in spans.chain([("checks.timeout", self.timeout)]) {
            if span.0.is_zero() || span.0 > Duration::from_secs(60) {
                return Err(ConfigError::field(
                    field,
                    "must be 1ms to 60s: the client waits",
                ));
            }
        }
        let mut names = BTreeSet::new();
        for HookConfig { name, .. } in &self.hooks {
            let plain = |c: char| c.is_ascii_alphanumeric() || c == '-';
            let reason = if name.is_empty() || name.len() > 40 || !name.chars().all(plain) {
                "must be 1 to 40 letters, digits and hyphens"
            } else if !names.insert(name.to_ascii_lowercase()) {
                "another hook has this name"
            } else {
                continue;
            };
            return Err(ConfigError::field("checks.hooks.name", reason));
        }
        self.hooks.iter().try_for_each(HookConfig::validate)
    }
}
