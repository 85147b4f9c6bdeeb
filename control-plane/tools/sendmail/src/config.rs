//! The configuration file, which the service reads, or `sendmail` itself where it submits directly.
use crate::{
    envelope::Origin,
    failure::{Exit, Failure},
};
use sealane_runtime::server_trust::server_name;
use sealane_smtp::client::{Login, Secret};
use sealane_types::{DAY_SECONDS, DomainName, KeyPin, Mailbox};
use sealane_yaml::{ByteSize, ConfigSpan};
use serde::Deserialize;
use std::{
    collections::BTreeMap,
    fmt, io,
    path::{Path, PathBuf},
    time::Duration,
};

/// Where the configuration is, unless `SEALANE_SENDMAIL_CONFIG` names another file.
pub const DEFAULT_PATH: &str = "/etc/sealane/sendmail.yaml";
/// The copy of that file which systemd makes for the service.
const SERVICE_COPY: &str = "/run/sealane-sendmail/sendmail.yaml";
pub(crate) const DEFAULT_ALIASES: &str = "/etc/aliases";
/// The highest value of `limits.messageSize`, in bytes. A message is composed in memory.
pub(crate) const MAX_MESSAGE_BYTES: u64 = 256 << 20;

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
pub(crate) struct Config {
    /// The relays, in the order in which they are tried.
    pub(crate) relays: Vec<RelayAddress>,
    /// The domain that completes the name of an account.
    pub(crate) domain: Domain,
    #[serde(default)]
    pub(crate) login: Option<Credentials>,
    #[serde(default)]
    pub(crate) tls: Tls,
    /// Whether the operating system's CAs are trusted too.
    #[serde(default)]
    pub(crate) system_roots: bool,
    /// The addresses that each account may use besides its own. Without an entry, root may use all.
    #[serde(default)]
    pub(crate) senders: BTreeMap<String, Vec<SenderPattern>>,
    /// Whether mail with a sender or author that its account may not use is sent under the account's own address.
    #[serde(default)]
    pub(crate) rewrite_senders: bool,
    #[serde(default)]
    pub(crate) forwarders: Option<Forwarders>,
    /// Further names of this machine.
    #[serde(default)]
    pub(crate) local_names: Vec<Domain>,
    #[serde(default = "default_aliases")]
    pub(crate) aliases: PathBuf,
    #[serde(default)]
    pub(crate) limits: Limits,
}

fn default_aliases() -> PathBuf {
    DEFAULT_ALIASES.into()
}

impl Config {
    pub(crate) fn load(path: &Path) -> Result<Self, Failure> {
        let bytes = std::fs::read(path).map_err(|error| match error.kind() {
            // The file is for the service, so its socket should have been there.
            io::ErrorKind::PermissionDenied => Exit::TempFail.because(format!(
                "this account cannot read {}, so it can send only while sealane-sendmail.socket is active",
                path.display()
            )),
            _ => Exit::Config.because(format!("{}: {error}", path.display())),
        })?;
        let original = if path == Path::new(SERVICE_COPY) { Path::new(DEFAULT_PATH) } else { path };
        Self::parse(&bytes).map_err(|why| Exit::Config.because(format!("{}: {why}", original.display())))
    }

    pub(crate) fn parse(bytes: &[u8]) -> Result<Self, String> {
        let parsed = sealane_yaml::text(bytes).and_then(|text| sealane_yaml::parse(&text));
        let config: Self = parsed.map_err(|error| match error.line {
            Some(line) => format!("line {line}: {error}"),
            None => error.to_string(),
        })?;
        let limits = &config.limits;
        let names = &config.tls.names;
        let fault = if config.relays.is_empty() {
            "relays: name at least one"
        } else if !config.domain.0.is_fully_qualified() {
            "domain: give the whole name, such as example.org"
        } else if names.iter().any(|name| server_name(name).is_none()) {
            "tls.names: give host names or IP addresses"
        } else if config.is_forwarder("root") {
            "forwarders.accounts: root cannot be one, because it writes the notices"
        } else if config.login.iter().zip(&config.forwarders).any(|(own, other)| own.username == other.login.username) {
            "forwarders.login: name a Submitter of its own, which has onlyForwards: true"
        } else if !(1..=MAX_MESSAGE_BYTES).contains(&limits.message_size.0) {
            "limits.messageSize: give at most 256MiB, and more than 0"
        } else if limits.messages_per_user == 0 || limits.size_per_user < limits.message_size {
            "limits: messagesPerUser and sizePerUser must have room for one message of messageSize"
        } else if [limits.timeout, limits.retry_interval]
            .iter()
            .any(|span| !(1..=DAY_SECONDS).contains(&span.0.as_secs()))
        {
            "limits: timeout and retryInterval must be between 1s and 1d"
        } else {
            return Ok(config);
        };
        Err(fault.to_owned())
    }

    pub(crate) fn is_forwarder(&self, account: &str) -> bool {
        self.forwarders.as_ref().is_some_and(|forwarders| forwarders.accounts.iter().any(|name| name == account))
    }

    /// Returns the login for mail of this origin. Forwarded mail never gets the other one, for which a relay would sign it.
    pub(crate) fn login_for(&self, origin: Origin) -> Result<Option<&Credentials>, String> {
        match (origin, &self.forwarders) {
            (Origin::Written, _) => Ok(self.login.as_ref()),
            (Origin::Forwarded, Some(forwarders)) => Ok(Some(&forwarders.login)),
            (Origin::Forwarded, None) => {
                Err("this is a forwarder's mail, and sendmail.yaml has no forwarders".to_owned())
            }
        }
    }
}

/// The accounts that pass on the mail of others, as Dovecot's does for Sieve.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Forwarders {
    accounts: Vec<String>,
    /// A Submitter with `onlyForwards`.
    login: Credentials,
}

#[derive(Debug, Clone, Deserialize)]
#[serde(try_from = "String")]
pub(crate) struct Domain(pub(crate) DomainName);

impl TryFrom<String> for Domain {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        let name = DomainName::parse(&text).map_err(|why| format!("{text:?}: {why}"))?;
        Ok(Self(name))
    }
}

/// A relay's `host` or `host:port`. An IPv6 address is written in brackets.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(try_from = "String")]
pub struct RelayAddress {
    pub(crate) host: String,
    pub(crate) port: u16,
}

impl RelayAddress {
    /// Whether TLS begins before the greeting (RFC 8314 section 3.3).
    pub(crate) fn has_implicit_tls(&self) -> bool {
        self.port == 465
    }
}

impl TryFrom<String> for RelayAddress {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        let (host, port) = match text.rsplit_once(':') {
            Some((host, port)) if !text.ends_with(']') => (host, port.parse().ok()),
            _ => (text.as_str(), Some(587)),
        };
        let bracketed = host.strip_prefix('[').and_then(|h| h.strip_suffix(']'));
        let host = bracketed.or((!host.contains(':')).then_some(host));
        match (host, port) {
            (Some(host), Some(port @ 1..)) if server_name(host).is_some() => Ok(Self { host: host.to_owned(), port }),
            _ => Err(format!("{text:?}: give host or host:port")),
        }
    }
}

impl fmt::Display for RelayAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.host.contains(':') {
            write!(f, "[{}]:{}", self.host, self.port)
        } else {
            write!(f, "{}:{}", self.host, self.port)
        }
    }
}

/// The name and the password of a Submitter.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Credentials {
    username: String,
    password: String,
}

impl Credentials {
    pub(crate) fn login(&self) -> Login {
        Login { username: self.username.clone(), secret: Secret::Password(self.password.clone()) }
    }
}

impl fmt::Debug for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.login().fmt(f)
    }
}

/// How a relay's certificate is verified. No setting turns that off.
#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
pub(crate) struct Tls {
    /// A file with CAs besides Mozilla's, or with the relay's own certificate.
    pub(crate) trusted_cas: Option<PathBuf>,
    /// The names of which the certificate needs one. Without any, it needs that of the host.
    pub(crate) names: Vec<String>,
    /// The accepted public keys. If there are any, they alone decide.
    pub(crate) pins: Vec<KeyPin>,
    /// A file with the cluster's CA. It replaces the other fields for a relay on a loopback address, which must then
    /// show its identity.
    pub(crate) cluster_ca: Option<PathBuf>,
}

#[derive(Debug, Clone, Copy, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
pub(crate) struct Limits {
    pub(crate) message_size: ByteSize,
    pub(crate) messages_per_user: usize,
    pub(crate) size_per_user: ByteSize,
    pub(crate) refused_per_user: usize,
    pub(crate) refused_size_per_user: ByteSize,
    /// The timeout for each step with a relay, and for the transfer of a request or its reply.
    pub(crate) timeout: ConfigSpan,
    /// The longest time between two attempts for a message.
    pub(crate) retry_interval: ConfigSpan,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            message_size: ByteSize(50 << 20),
            messages_per_user: 10_000,
            size_per_user: ByteSize(256 << 20),
            refused_per_user: 1000,
            refused_size_per_user: ByteSize(100 << 20),
            timeout: ConfigSpan(Duration::from_secs(60)),
            retry_interval: ConfigSpan(Duration::from_secs(60)),
        }
    }
}

/// An entry of `senders`: `user@domain`, `@domain` or `*`.
#[derive(Debug, Clone, Deserialize)]
#[serde(try_from = "String")]
pub(crate) enum SenderPattern {
    Any,
    Domain(DomainName),
    Address(String),
}

impl SenderPattern {
    pub(crate) fn matches(&self, address: &Mailbox) -> bool {
        match self {
            Self::Any => true,
            Self::Domain(domain) => address.domain() == Some(domain) && !is_disguised(address),
            Self::Address(allowed) => allowed.eq_ignore_ascii_case(address.as_given()),
        }
    }
}

/// Whether a mail program may display an address as another one, because its local part is quoted or encoded.
pub(crate) fn is_disguised(address: &Mailbox) -> bool {
    let local = address.local_part();
    local.starts_with('"') || local.contains("=?")
}

impl TryFrom<String> for SenderPattern {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        let pattern = match text.strip_prefix('@') {
            _ if text == "*" => Some(Self::Any),
            Some(domain) => DomainName::parse(domain).ok().map(Self::Domain),
            None => Mailbox::parse(&text)
                .ok()
                .filter(|mailbox| mailbox.domain().is_some())
                .map(|mailbox| Self::Address(mailbox.as_given().to_owned())),
        };
        pattern.ok_or_else(|| format!("{text:?}: give user@domain, @domain or \"*\""))
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    #[test]
    fn a_relay_has_port_587_unless_it_names_another() {
        let shown = |text: &str| RelayAddress::try_from(text.to_owned()).map(|r| r.to_string());
        assert_eq!(shown("mx.a.example").unwrap(), "mx.a.example:587");
        assert_eq!(shown("10.0.0.1:465").unwrap(), "10.0.0.1:465");
        assert_eq!(shown("[::1]").unwrap(), "[::1]:587");
        assert_eq!(shown("[::1]:25").unwrap(), "[::1]:25");
        for bad in ["", "a b", "mx:0", "mx:smtp", "2001:db8::1"] {
            assert!(shown(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn a_wrong_value_is_named() {
        for (line, named) in [
            ("tls: { verify: false }", "verify"),
            ("tls: { names: ['a b'] }", "tls.names"),
            ("senders: { ann: [ann] }", "user@domain"),
            ("forwarders: { accounts: [vmail] }", "login"),
            ("forwarders: { accounts: [root], login: { username: a, password: b } }", "root"),
            (
                "login: { username: a, password: b }\nforwarders: { accounts: [], login: { username: a, password: b } }",
                "onlyForwards",
            ),
            ("limits: { messageSize: 1GiB }", "messageSize"),
            ("limits: { sizePerUser: 1MiB }", "sizePerUser"),
            ("limits: { retryInterval: 0s }", "retryInterval"),
        ] {
            let text = format!("relays: [mx.a.example]\ndomain: a.example\n{line}\n");
            let why = Config::parse(text.as_bytes()).unwrap_err();
            assert!(why.contains(named), "{line}: {why}");
        }
    }

    #[test]
    fn debug_output_has_no_password() {
        let text = "relays: [mx]\ndomain: a.example\nlogin: { username: web1, password: hunter2 }";
        let shown = format!("{:?}", Config::parse(text.as_bytes()).unwrap());
        assert!(shown.contains("web1") && !shown.contains("hunter2"));
    }
}
