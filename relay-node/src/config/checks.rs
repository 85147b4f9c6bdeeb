//! What is asked about mail before it is accepted.
use rustls::{ClientConfig, RootCertStore};
use sealane_mail_checks::{Hook, Protocol, Sent, Settings};
use sealane_runtime::{
    config::{ConfigError, ConfigSpan},
    identity,
};
use serde::Deserialize;
use std::{collections::BTreeSet, sync::Arc, time::Duration};

/// `checks:` of the configuration. What follows from SPF and DKIM is said by the policy.
#[derive(Debug, Clone, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
pub struct ChecksConfig {
    /// SPF, DKIM, DMARC and ARC of mail that comes in on `listeners.mx`. Default true.
    pub senders: bool,
    /// For the look-ups of each of them. Default 5s.
    pub timeout: ConfigSpan,
    /// Programs that judge mail, in this order. Default: none.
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

/// One program.
#[derive(Debug, Clone, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct HookConfig {
    /// For Authentication-Results, metrics and logs.
    pub name: String,
    /// `http` to this machine only.
    pub url: String,
    /// How it is spoken to.
    pub protocol: HookProtocol,
    /// What a program that speaks JSON gets of a message. Default header.
    #[serde(default)]
    pub send: HookSend,
    /// For its answer. Default 10s.
    #[serde(default = "patience")]
    pub timeout: ConfigSpan,
    /// What becomes of mail without its answer. Default accept.
    #[serde(default)]
    pub on_failure: OnFailure,
    /// It also judges what users submit. Default false.
    #[serde(default)]
    pub submissions: bool,
}

/// See [`Protocol`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum HookProtocol {
    /// `POST /checkv2`.
    Rspamd,
    /// A question and an answer.
    Json,
}

/// See [`Sent`].
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum HookSend {
    /// How it came.
    Envelope,
    /// That, and the header.
    #[default]
    Header,
    /// That, and all octets.
    Content,
}

/// Of a program that does not answer.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum OnFailure {
    /// Mail passes.
    #[default]
    Accept,
    /// The client hears 451.
    Tempfail,
}

fn patience() -> ConfigSpan {
    ConfigSpan(Duration::from_secs(10))
}

impl HookConfig {
    fn settings(&self) -> Settings {
        Settings {
            name: self.name.clone(),
            url: self.url.clone(),
            protocol: match self.protocol {
                HookProtocol::Rspamd => Protocol::Rspamd,
                HookProtocol::Json => Protocol::Json,
            },
            sent: match self.send {
                HookSend::Envelope => Sent::Envelope,
                HookSend::Header => Sent::Header,
                HookSend::Content => Sent::Content,
            },
            patience: self.timeout.0,
            fails_open: self.on_failure == OnFailure::Accept,
        }
    }
}

impl ChecksConfig {
    /// The programs, and whether they judge submissions. `roots` vouch for those that are
    /// elsewhere.
    pub(crate) fn hooks(&self, roots: RootCertStore) -> Result<Vec<(Hook, bool)>, ConfigError> {
        let wrong = |e: String| ConfigError::field("checks.hooks.url", e);
        let tls = ClientConfig::builder_with_provider(identity::provider())
            .with_safe_default_protocol_versions()
            .map_err(|e| wrong(e.to_string()))?
            .with_root_certificates(roots)
            .with_no_client_auth();
        let tls = Arc::new(tls);
        let hook = |hook: &HookConfig| -> Result<_, ConfigError> {
            let ready = Hook::new(hook.settings(), tls.clone()).map_err(wrong)?;
            Ok((ready, hook.submissions))
        };
        self.hooks.iter().map(hook).collect()
    }

    /// Names the first wrong field.
    pub(super) fn validate(&self) -> Result<(), ConfigError> {
        let spans = self
            .hooks
            .iter()
            .map(|hook| ("checks.hooks.timeout", hook.timeout));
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
        self.hooks(RootCertStore::empty()).map(drop)
    }
}
