//! The YAML form of a Destination.
use super::{providers, replies::YamlReplyRule};
use crate::{
    content::{name_of, parse_keyword},
    egress::YamlEgress,
    route::YamlRoute,
    server_tls,
    yaml::{ConversionError, KindName, ms, names::stored_domain, span, words::Words, wrong},
};
use schemars::JsonSchema;
use sealane_records::v1::{self, tls_requirement::Level};
use sealane_yaml::closest_name;
use serde::{Deserialize, Serialize};

/// How mail for a recipient domain is delivered. Each of the sections `route`, `tls`, `retry`,
/// `limits` and `egress` is taken as a whole from the most specific document that has it. See
/// docs/policy.md#destination-how-mail-goes-out.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct YamlDestination {
    kind: KindName,
    /// A domain, `.partner.example` for all its subdomains, or `"*"` for all domains, including
    /// your own. With `mx`, it is the provider's name in commands and in the reasons for waiting,
    /// and a domain of that name counts as one of its domains.
    name: String,
    /// Makes the document a provider, for the domains whose MX hosts all match. Host names, and
    /// `.suffixes` for all hosts below a name. If several providers match a host, the longest
    /// pattern wins, and then the first provider by name. See docs/providers.md.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    mx: Option<Words>,
    /// The next hop: `host`, `host:port`, `mx`, a mapping, or a list of up to 10 of these, of which
    /// the first that works is used. Default: the MX hosts. See docs/routes.md.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    route: Option<YamlRoute>,
    /// How the next hop must be authenticated. Default: the level `encrypt`, or `secure` for a
    /// route with a login.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    tls: Option<YamlTls>,
    /// When deferred mail is retried, reported as delayed, and bounced.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    retry: Option<Box<YamlRetry>>,
    /// The limits of connections and messages. The domains of a provider share them. Without this
    /// field, they share one set of those of `"*"`, or of the defaults. See docs/policy.md#limits.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    limits: Option<YamlLimits>,
    /// Whether the document has its own metrics, with the label `destination`. Only the first 100
    /// such documents, sorted by name, get them. Default: `false`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    watch: bool,
    /// The source of outgoing connections. See docs/policy.md#where-mail-comes-from.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    egress: Option<Box<YamlEgress>>,
    /// Rules for the replies of the hosts. The first that matches decides, before the built-in
    /// ones. See docs/replies.md.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    replies: Vec<YamlReplyRule>,
    /// `send` or `bounce`: what happens at a host without SMTPUTF8 to a message that needs the
    /// extension only for its header. Default: `bounce`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    utf8_header: Option<String>,
}

#[derive(Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct YamlTls {
    /// The requirement for the next hop. See docs/policy.md#tls-levels.
    level: String,
    /// For `secure` and `peer`, the names for which the certificate may be valid. Default: the
    /// route's host, or else the recipient domain.
    #[serde(default, skip_serializing_if = "Words::is_empty")]
    names: Words,
    /// For `secure` and `peer`, the only CAs to trust, or the host's own certificate, in PEM.
    /// Default: the public CAs.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    roots_pem: String,
    /// For `fingerprint`, the SHA-256 digests of the accepted public keys.
    #[serde(default, skip_serializing_if = "Words::is_empty")]
    pins: Words,
    /// With `false`, a host that has not answered a ClientHello still gets a post-quantum key share. Default: `true`. See
    /// docs/policy.md#firewalls-that-drop-a-large-clienthello.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    small_hello: Option<bool>,
}

#[derive(Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct YamlRetry {
    /// The intervals between attempts, with 10 % jitter. The last one repeats. Default:
    /// `[1m, 5m, 15m, 30m, 1h, 1h, 2h, 4h]`.
    #[serde(default, skip_serializing_if = "Words::is_empty")]
    delays: Words,
    /// How long a message is retried before it is bounced. Raising it affects only new mail.
    /// Default: `5d`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    lifetime: Option<String>,
    /// Replaces `lifetime` when TLS is the reason why delivery fails. It applies to a served domain only if it
    /// differs from the default, and the Destination is not `*`. Default: `1d`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    tls_lifetime: Option<String>,
    /// When the sender is notified that the message is delayed: `10m` or more, or `never`. Default:
    /// `4h`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    delay_notice: Option<String>,
    /// Replaces `delayNotice` when TLS is the reason why delivery fails. Default: `1h`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    tls_delay_notice: Option<String>,
}

#[derive(Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct YamlLimits {
    /// The maximum number of open connections, including idle ones. Default: `20`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    connections: Option<u32>,
    /// The maximum number of messages on one connection before QUIT. Default: `100`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    messages_per_connection: Option<u32>,
    /// The maximum rate of MAIL commands, whatever the reply. Default: no limit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    messages_per_minute: Option<u32>,
    /// The maximum rate of connection attempts. Default: no limit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    connections_per_minute: Option<u32>,
}

impl YamlLimits {
    pub(crate) fn into_wire(self) -> v1::Limits {
        let default = super::Limits::default();
        v1::Limits {
            connections: self.connections.unwrap_or(default.connections),
            messages_per_connection: self.messages_per_connection.unwrap_or(default.messages_per_connection),
            messages_per_minute: self.messages_per_minute,
            connections_per_minute: self.connections_per_minute,
        }
    }

    pub(crate) fn readable(limits: &v1::Limits) -> Self {
        Self {
            connections: Some(limits.connections),
            messages_per_connection: Some(limits.messages_per_connection),
            messages_per_minute: limits.messages_per_minute,
            connections_per_minute: limits.connections_per_minute,
        }
    }
}

const UTF8_HEADER: [(&str, bool); 2] = [("bounce", false), ("send", true)];

pub(crate) const LEVELS: [(&str, Level); 6] = [
    ("encrypt", Level::Encrypt),
    ("secure", Level::Secure),
    ("fingerprint", Level::Fingerprint),
    ("verified", Level::Verified),
    ("dane-only", Level::DaneOnly),
    ("peer", Level::Peer),
];

/// A TLS level as it is spelt.
pub fn level_name(level: Level) -> &'static str {
    let found = LEVELS.iter().find(|(_, l)| *l == level);
    found.map_or("encrypt", |(name, _)| name)
}

impl YamlDestination {
    pub(crate) fn into_wire(self) -> Result<v1::DestinationDocument, ConversionError> {
        let Self { kind: _, name, mx, route, tls, retry, limits, watch, egress, replies, utf8_header } = self;
        Ok(v1::DestinationDocument {
            name: stored_domain(&name).or_else(|e| wrong("name", e))?,
            route: route.map(YamlRoute::into_wire).transpose()?,
            mx: providers::stored(mx)?,
            tls: tls.map(YamlTls::into_wire).transpose()?,
            delay_notice: match &retry {
                Some(retry) => retry.notice()?,
                None => None,
            },
            retry: retry.map(|r| r.into_wire()).transpose()?,
            limits: limits.map(YamlLimits::into_wire),
            watch,
            egress: egress.map(|e| e.into_wire()).transpose()?,
            replies: replies.into_iter().map(YamlReplyRule::into_wire).collect(),
            sends_utf8_header: utf8_header.map(|word| parse_keyword("utf8Header", &word, UTF8_HEADER)).transpose()?,
        })
    }

    pub(crate) fn readable(x: &v1::DestinationDocument) -> Self {
        Self {
            kind: KindName::Destination,
            name: x.name.clone(),
            mx: (!x.mx.is_empty()).then(|| Words::of(&x.mx)),
            route: x.route.as_ref().map(YamlRoute::readable),
            tls: x.tls.as_ref().map(|t| YamlTls {
                level: level_name(t.level()).to_owned(),
                names: Words::of(&t.names),
                roots_pem: t.roots_pem.clone(),
                pins: server_tls::readable_pins(&t.pins),
                small_hello: t.keeps_post_quantum.then_some(false),
            }),
            retry: x
                .retry
                .as_ref()
                .map(|r| YamlRetry {
                    delays: r.delays_ms.iter().map(|d| ms(*d)).collect(),
                    lifetime: Some(ms(r.lifetime_ms)),
                    tls_lifetime: Some(ms(r.tls_lifetime_ms)),
                    delay_notice: x.delay_notice.as_ref().map(|n| ms_or_never(n.after_ms)),
                    tls_delay_notice: x.delay_notice.as_ref().map(|n| ms_or_never(n.tls_after_ms)),
                })
                .map(Box::new),
            limits: x.limits.as_ref().map(YamlLimits::readable),
            watch: x.watch,
            egress: x.egress.as_ref().map(|e| Box::new(YamlEgress::readable(e))),
            replies: x.replies.iter().map(YamlReplyRule::readable).collect(),
            utf8_header: x.sends_utf8_header.map(|sends| name_of(sends, UTF8_HEADER)),
        }
    }
}

impl YamlTls {
    fn into_wire(self) -> Result<v1::TlsRequirement, ConversionError> {
        let level = match LEVELS.iter().find(|(n, _)| *n == self.level) {
            Some((_, l)) => *l,
            None if matches!(self.level.as_str(), "none" | "may") => {
                return wrong(
                    "tls.level",
                    format!("{:?}: plaintext has no spelling here; encrypt, the default, is the least", self.level),
                );
            }
            None => {
                let names = LEVELS.map(|(n, _)| n);
                let suggestion = closest_name(&self.level, names)
                    .map_or_else(|| format!("one of {}", names.join(", ")), str::to_owned);
                return wrong("tls.level", format!("{:?} is unknown: write {suggestion}", self.level));
            }
        };
        let v1::ServerIdentity { names, pins } = server_tls::identity(self.names, self.pins)?;
        Ok(v1::TlsRequirement {
            level: level.into(),
            names,
            roots_pem: self.roots_pem,
            pins,
            keeps_post_quantum: self.small_hello == Some(false),
        })
    }
}

impl YamlRetry {
    /// Returns the delay notification settings, or `None` if neither field is set.
    fn notice(&self) -> Result<Option<v1::DelayNotice>, ConversionError> {
        let default = crate::DelayNotice::default();
        let after = |field: &str, given: &Option<String>, default| match given.as_deref() {
            None => Ok(default),
            Some("never") => Ok(0),
            Some(text) => span(field, text),
        };
        let notice = v1::DelayNotice {
            after_ms: after("retry.delayNotice", &self.delay_notice, default.after_ms)?,
            tls_after_ms: after("retry.tlsDelayNotice", &self.tls_delay_notice, default.tls_after_ms)?,
        };
        let given = self.delay_notice.is_some() || self.tls_delay_notice.is_some();
        Ok(given.then_some(notice))
    }

    fn into_wire(self) -> Result<v1::RetrySchedule, ConversionError> {
        let default = crate::RetrySchedule::default();
        let delays_ms = self.delays.into_texts().iter().map(|d| span("retry.delays", d)).collect::<Result<_, _>>()?;
        let lifetime_ms = self.lifetime.map_or(Ok(default.lifetime_ms), |l| span("retry.lifetime", &l))?;
        let tls_lifetime_ms =
            self.tls_lifetime.map_or(Ok(default.tls_lifetime_ms), |l| span("retry.tlsLifetime", &l))?;
        Ok(v1::RetrySchedule { delays_ms, lifetime_ms, tls_lifetime_ms })
    }
}

fn ms_or_never(n: u64) -> String {
    if n == 0 { "never".to_owned() } else { ms(n) }
}
