//! The configuration of sender authentication and external filters (hooks).
use super::PolicyAddress;
use crate::{ConfigError, ConfigSpan, ServiceUrl, blame, check};
use sealane_types::{DomainName, KeyPin, MilterAddress};
use serde::Deserialize;
use std::{collections::BTreeSet, path::PathBuf, time::Duration};

/// The `checks` section of the configuration. The policy decides what is done with the SPF and DKIM
/// results.
#[derive(Debug, Clone, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
pub struct ChecksConfig {
    /// Check SPF, DKIM, DMARC and ARC on `mx` and `smtpsRelay`. Set `false` if the node has no DNS.
    /// Default: `true`. See docs/incoming.md#spf-dkim-dmarc-and-arc.
    pub senders: bool,
    /// Timeout for the DNS look-ups of each check, and for looking up the client's name for rspamd
    /// and milters. Default: `5s`.
    #[cfg_attr(test, schemars(with = "crate::schema::Duration"))]
    pub timeout: ConfigSpan,
    /// Programs that check mail before it is accepted. They are asked in this order. See
    /// docs/filters.md.
    pub hooks: Vec<HookConfig>,
}

impl Default for ChecksConfig {
    fn default() -> Self {
        Self { senders: true, timeout: ConfigSpan(Duration::from_secs(5)), hooks: Vec::new() }
    }
}

/// The configuration of one external filter.
#[derive(Debug, Clone, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct HookConfig {
    /// The name in Authentication-Results, metrics and logs: up to 40 letters, digits and hyphens.
    pub name: String,
    /// An `https` URL, or an `http` URL with a loopback address. For a milter or a policy service,
    /// `unix:/path` or `inet:127.0.0.1:PORT`. For a policy service also `tls:HOST:PORT`.
    pub url: String,
    /// The protocol that the hook speaks. `policy` is Postfix's policy delegation.
    pub protocol: HookProtocol,
    /// How much of the message a `json` program gets: `envelope`, `header` or `content`. Default:
    /// `header`.
    #[serde(default)]
    pub send: HookSend,
    /// How long to wait for the answer, at most `60s`. Default: `60s` for a milter, else `10s`.
    #[serde(default)]
    #[cfg_attr(test, schemars(with = "Option<crate::schema::Duration>"))]
    pub timeout: Option<ConfigSpan>,
    /// What happens to mail if the hook does not answer: `accept`, or `tempfail` (451). Default:
    /// `tempfail` for a milter or a policy service, else `accept`.
    #[serde(default)]
    pub on_failure: Option<OnFailure>,
    /// Whether the hook checks the mail of submitters that have logged in, or use the HTTP API.
    #[serde(default)]
    pub submissions: bool,
    /// Whether the hook checks the mail of unauthenticated clients.
    #[serde(default = "yes")]
    pub mx: bool,
    /// Whether the hook filters the mail of trusted clients: submitters that have not logged in,
    /// but are known by their network or, on port 25, by their certificate. Default: as
    /// `submissions`. See docs/filters.md#which-mail-a-hook-gets.
    #[serde(default)]
    pub trusted_clients: Option<bool>,
    /// The only listeners on which the hook filters mail. Default: all.
    #[serde(default)]
    pub via: Option<Vec<HookListener>>,
    /// Whether a milter or rspamd is told that a trusted client has logged in. Write `false` for a
    /// hook that signs. Default: `true`. See docs/filters.md#hooks-that-sign.
    #[serde(default)]
    pub trust_is_login: Option<bool>,
    /// A fixed value for a milter's macro `{daemon_name}`, like Postfix's
    /// `milter_macro_daemon_name`. Default: `ORIGINATING` for a login, else `hostname`.
    #[serde(default)]
    pub daemon_name: Option<String>,
    /// Whether the hook gets the message after Flow rules have edited it. Only policy services and
    /// other such hooks may follow it in the list. Default: `false`.
    #[serde(default)]
    pub after_flow: bool,
    /// Whether a milter is asked at each RCPT, so that it can refuse single recipients. Default:
    /// `false`. See docs/filters.md#recipients.
    #[serde(default)]
    pub at_rcpt: bool,
    /// Whether a milter may replace the body. Default: `false`. See docs/filters.md#a-new-body.
    #[serde(default)]
    pub replace_body: bool,
    /// Whether the hook's header changes are made. Default: `true` for a milter or a policy
    /// service, else `false`. See docs/filters.md#edits.
    #[serde(default)]
    pub edit: Option<bool>,
    /// How the certificate of an `https` or `tls` hook is checked: `ca`, `names` or `pins`.
    /// Default: the public CAs and `trustedCas`. See docs/policy.md#a-servers-certificate.
    #[serde(default)]
    pub tls: HookTls,
}

/// The options for a hook's certificate. They are those of `tls` in the policy.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields, default)]
pub struct HookTls {
    /// A file with the only CAs to trust, or with the hook's own certificate.
    pub ca: Option<PathBuf>,
    /// The names for which the certificate may be valid. Default: the host in the URL.
    pub names: Vec<String>,
    /// The public keys that are accepted, whatever their certificate says.
    #[cfg_attr(test, schemars(with = "Vec<String>"))]
    pub pins: Vec<KeyPin>,
}

/// The protocol that a hook speaks.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "lowercase")]
pub enum HookProtocol {
    /// The rspamd protocol, `POST /checkv2`.
    Rspamd,
    /// Sealane's own protocol, with a JSON request and a JSON response.
    Json,
    /// Sendmail's milter protocol.
    Milter,
    /// Postfix's policy delegation protocol, which is asked at RCPT.
    Policy,
}

/// A listener, by its key in the section `listeners`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[cfg_attr(test, schemars(transform = crate::schema::alias("smtps-relay")))]
#[serde(rename_all = "camelCase")]
pub enum HookListener {
    Mx,
    Submission,
    Submissions,
    #[serde(alias = "smtps-relay")]
    SmtpsRelay,
    Https,
}

/// How much of a message is sent to a JSON hook. The others always receive the whole message.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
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
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "lowercase")]
pub enum OnFailure {
    /// Accept the message.
    Accept,
    /// Defer the message with 451.
    Tempfail,
}

pub(super) fn yes() -> bool {
    true
}

impl HookConfig {
    /// Whether the changes that the hook asks for are made.
    pub fn edits(&self) -> bool {
        let default = matches!(self.protocol, HookProtocol::Milter | HookProtocol::Policy);
        self.edit.unwrap_or(default)
    }

    /// Returns `trusted_clients`, or its default.
    pub fn filters_trusted_clients(&self) -> bool {
        self.trusted_clients.unwrap_or(self.submissions)
    }

    /// Whether `via` includes `listener`.
    pub fn is_on(&self, listener: HookListener) -> bool {
        self.via.as_ref().is_none_or(|all| all.contains(&listener))
    }

    /// Whether the default of `trust_is_login` lets the hook sign a stranger's mail that a trusted
    /// gateway passes on.
    pub fn may_sign_forgeries(&self) -> bool {
        matches!(self.protocol, HookProtocol::Milter | HookProtocol::Rspamd)
            && self.edits()
            && self.filters_trusted_clients()
            && self.trust_is_login.is_none()
    }

    fn validate(&self) -> Result<(), ConfigError> {
        let is_tls = match self.protocol {
            HookProtocol::Milter => {
                blame("checks.hooks.url", self.url.parse::<MilterAddress>())?;
                false
            }
            HookProtocol::Policy => {
                let address = blame("checks.hooks.url", self.url.parse::<PolicyAddress>())?;
                matches!(address, PolicyAddress::Tls(..))
            }
            _ => blame("checks.hooks.url", ServiceUrl::confidential(&self.url))?.is_tls,
        };
        let HookTls { ca, names, pins } = &self.tls;
        let why = "needs a hook whose url is https or tls";
        check(is_tls || self.tls == HookTls::default(), "checks.hooks.tls", why)?;
        let why = "a pinned key is accepted with any certificate: remove ca and names";
        let is_unambiguous = pins.is_empty() || (ca.is_none() && names.is_empty());
        check(is_unambiguous, "checks.hooks.tls.pins", why)?;
        for name in names {
            blame("checks.hooks.tls.names", DomainName::parse(name))?;
        }
        self.validate_clients()?;
        self.validate_options()
    }

    fn validate_clients(&self) -> Result<(), ConfigError> {
        let trusted = self.filters_trusted_clients();
        let logins = self.submissions;
        let why = "the hook would check no mail: set submissions: true, or remove it";
        check(self.mx || trusted || logins, "checks.hooks.mx", why)?;
        let has_clients = |listener: &HookListener| match listener {
            HookListener::Mx => self.mx || trusted,
            HookListener::SmtpsRelay => self.mx,
            HookListener::Submission | HookListener::Submissions => logins || trusted,
            HookListener::Https => logins,
        };
        let is_used = self.via.as_ref().is_none_or(|all| all.iter().any(has_clients));
        let why = "the hook would check no mail there: set submissions: true or mx: true";
        check(is_used, "checks.hooks.via", why)
    }

    fn validate_options(&self) -> Result<(), ConfigError> {
        use HookProtocol::{Json, Milter, Policy};
        let is_milter = self.protocol == Milter;
        let has_own_rule = matches!(self.protocol, Json | Policy);
        for (field, is_misplaced) in [
            ("checks.hooks.daemonName", self.daemon_name.is_some() && !is_milter),
            ("checks.hooks.atRcpt", self.at_rcpt && !is_milter),
            ("checks.hooks.replaceBody", self.replace_body && !is_milter),
            ("checks.hooks.afterFlow", self.after_flow && self.protocol == Policy),
            ("checks.hooks.trustIsLogin", self.trust_is_login == Some(true) && has_own_rule),
        ] {
            check(!is_misplaced, field, "does not apply to this protocol: remove it")?;
        }
        let is_short = self.daemon_name.as_ref().is_none_or(|name| name.len() <= 255);
        check(is_short, "checks.hooks.daemonName", "must be at most 255 bytes")?;
        check(self.edits() || !self.replace_body, "checks.hooks.replaceBody", "needs edit: true")
    }
}

impl ChecksConfig {
    /// Validates the section. The error names the first invalid field.
    pub(super) fn validate(&self) -> Result<(), ConfigError> {
        let spans = self.hooks.iter().filter_map(|hook| hook.timeout).map(|span| ("checks.hooks.timeout", span));
        for (field, span) in spans.chain([("checks.timeout", self.timeout)]) {
            if span.0.is_zero() || span.0 > Duration::from_secs(60) {
                return Err(ConfigError::field(field, "must be 1ms to 60s: the client waits"));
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
        let filters = self.hooks.iter().filter(|hook| hook.protocol != HookProtocol::Policy);
        let why = "hooks are asked in their order: put those with afterFlow last";
        check(filters.is_sorted_by_key(|hook| hook.after_flow), "checks.hooks.afterFlow", why)?;
        self.hooks.iter().try_for_each(HookConfig::validate)
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    #[test]
    fn a_setting_that_is_unsafe_or_would_have_no_effect_names_its_field() {
        for (protocol, url, more, expected) in [
            ("policy", "unix:/a", "mx: false, trustedClients: true", ""),
            ("policy", "inet:localhost:10023", "via: [smtpsRelay]", ""),
            ("policy", "tls:[::1]:1", "tls: { names: [a.example] }", ""),
            ("policy", "tls:a.example:1", "", ""),
            ("policy", "tls:a.example", "", "url"),
            ("policy", "inet:192.0.2.1:10023", "", "url"),
            ("policy", "unix:/a", "tls: { names: [a.example] }", "tls"),
            ("policy", "unix:/a", "afterFlow: true", "afterFlow"),
            ("rspamd", "http://127.0.0.1/", "atRcpt: true", "atRcpt"),
            ("milter", "unix:/a", "via: [submission]", "via"),
            ("milter", "unix:/a", "via: []", "via"),
            ("milter", "unix:/a", "replaceBody: true, edit: false", "replaceBody"),
            ("milter", "unix:/a", "afterFlow: true", "afterFlow"),
        ] {
            let yaml = format!(
                "hooks:\n- {{ name: a, protocol: {protocol}, url: '{url}', {more} }}\n\
                 - {{ name: b, protocol: milter, url: 'unix:/b' }}"
            );
            let checks: ChecksConfig = sealane_yaml::parse(&yaml).unwrap();
            let field = checks.validate().err().map(|e| e.field).unwrap_or_default();
            assert_eq!(field.trim_start_matches("checks.hooks."), expected, "{yaml}");
        }
    }
}
