//! The configuration of sender authentication and external filters (hooks).
use rustls::{ClientConfig, RootCertStore};
use sealane_mail_checks::{Hook, Protocol, Sent, Settings};
use sealane_runtime::{
    config::{ConfigError, ConfigSpan},
    identity,
};
use serde::Deserialize;
use std::{collections::BTreeSet, sync::Arc, time::Duration};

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
}

/// The configuration form of [`Protocol`].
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

/// The configuration form of [`Sent`].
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
    fn settings(&self) -> Settings {
        // A milter is often a virus scanner, which a message that is slow to scan must not avoid.
        let (timeout, on_failure) = match self.protocol {
            HookProtocol::Milter => (Duration::from_secs(60), OnFailure::Tempfail),
            HookProtocol::Rspamd | HookProtocol::Json => {
                (Duration::from_secs(10), OnFailure::Accept)
            }
        };
        Settings {
            name: self.name.clone(),
            url: self.url.clone(),
            protocol: match self.protocol {
                HookProtocol::Rspamd => Protocol::Rspamd,
                HookProtocol::Json => Protocol::Json,
                HookProtocol::Milter => Protocol::Milter,
            },
            sent: match self.send {
                HookSend::Envelope => Sent::Envelope,
                HookSend::Header => Sent::Header,
                HookSend::Content => Sent::Content,
            },
            timeout: self.timeout.map_or(timeout, |span| span.0),
            fails_open: self.on_failure.unwrap_or(on_failure) == OnFailure::Accept,
            edits: self.edit.unwrap_or(self.protocol == HookProtocol::Milter),
        }
    }
}

impl ChecksConfig {
    /// Builds the hooks, in their order. `roots` are the trust anchors for HTTPS.
    pub(crate) fn hooks(&self, roots: RootCertStore) -> Result<Vec<Hook>, ConfigError> {
        let wrong = |e: String| ConfigError::field("checks.hooks.url", e);
        let tls = ClientConfig::builder_with_provider(identity::provider())
            .with_safe_default_protocol_versions()
            .map_err(|e| wrong(e.to_string()))?
            .with_root_certificates(roots)
            .with_no_client_auth();
        let tls = Arc::new(tls);
        let hook = |hook: &HookConfig| Hook::new(hook.settings(), tls.clone()).map_err(wrong);
        self.hooks.iter().map(hook).collect()
    }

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
        if self.hooks.iter().any(|hook| !hook.mx && !hook.submissions) {
            let reason = "the hook would check no mail: set submissions: true, or remove it";
            return Err(ConfigError::field("checks.hooks.mx", reason));
        }
        self.hooks(RootCertStore::empty()).map(drop)
    }
}
