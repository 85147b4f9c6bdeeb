//! The YAML form of a route: `host`, `host:port`, `mx`, a map of fields, or a list of these.
mod check;
pub(crate) mod hosts;
mod login;
#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests;

pub(crate) use check::{check, socket as check_socket};

use crate::{
    destination::YamlLimits,
    yaml::{ConversionError, names::stored_domain, words::Word, wrong},
};
use login::Login;
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use sealane_records::v1;
use serde::{
    Deserialize, Deserializer, Serialize, Serializer,
    de::{Error, MapAccess, SeqAccess, Visitor, value::MapAccessDeserializer},
};
use std::{borrow::Cow, fmt, net::IpAddr, ops::Not};

/// The word that stands for the MX records. A host with this name is written `{ host: mx }`.
const MX: &str = "mx";
/// The registered port for submission with implicit TLS (RFC 8314 section 7.3).
const SUBMISSIONS: u16 = 465;

/// The entries of a route, in order.
#[derive(Debug)]
pub(crate) struct YamlRoute(Vec<Entry>);

#[derive(Debug)]
enum Entry {
    Mx,
    Fields(Box<Fields>),
}

#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
#[schemars(extend("anyOf" = [{ "required": ["host"] }, { "required": ["socket"] }]))]
struct Fields {
    /// The name or address of the next hop. Either this or `socket` is required.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    host: Option<String>,
    /// The TCP port. It is required with `smtpsRelay`. Default: `24` for LMTP, else `465` with
    /// `implicitTls`, else `25`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    port: Option<u32>,
    /// Whether the connection begins with TLS, instead of using STARTTLS. Default: `false`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    implicit_tls: Option<bool>,
    /// Whether this is a partner's port for relays, which implies `implicitTls`. Default: `false`.
    /// See docs/configuration.md#a-port-for-relays.
    #[serde(default, skip_serializing_if = "Not::not")]
    smtps_relay: bool,
    /// Whether the host speaks LMTP instead of SMTP. Default: `false`.
    #[serde(default, skip_serializing_if = "Not::not")]
    lmtp: bool,
    /// The path of an LMTP server's Unix socket, in place of a host.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    socket: Option<String>,
    /// The login at the next hop. See docs/policy.md#routes-and-logins.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    login: Option<Login>,
    /// The limits that all mail to this host, port and login shares, whatever its domain.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    limits: Option<YamlLimits>,
    /// Whether the host is that of a Microsoft 365 or Google Workspace tenant. Default: `false`. See
    /// docs/tenants.md#the-route-to-the-tenant.
    #[serde(default, skip_serializing_if = "Not::not")]
    tenant: bool,
    /// With `true`, the relay presents its client certificate to the host at every TLS level. With a name, it presents
    /// that one of its certificates which is valid for the name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    client_certificate: Option<Word>,
    /// The domain whose DKIM key adds an ARC seal to incoming mail. See docs/tenants.md#arc.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    seal: Option<Word>,
}

/// The default port of an LMTP server.
const LMTP_PORT: u32 = 24;

/// Parses the short form of a route: `smtp.example`, `smtp.example:587`, `192.0.2.1:25`,
/// `2001:db8::1` or `[2001:db8::1]:25`.
fn short(text: &str) -> Option<Fields> {
    let (host, port) = match text.rsplit_once(':') {
        // An IPv6 address has colons of its own.
        Some((host, port)) if text.parse::<IpAddr>().is_err() && !port.ends_with(']') => {
            (host, port.parse().ok().filter(|port| *port != 0)?)
        }
        _ => (text, 0),
    };
    let bare = host.strip_prefix('[').and_then(|h| h.strip_suffix(']'));
    Some(Fields {
        host: Some(bare.unwrap_or(host).to_owned()),
        port: Some(port.into()),
        implicit_tls: Some(port == SUBMISSIONS),
        ..Fields::default()
    })
}

impl JsonSchema for YamlRoute {
    fn schema_name() -> Cow<'static, str> {
        "YamlRoute".into()
    }
    fn json_schema(generator: &mut SchemaGenerator) -> Schema {
        let fields = generator.subschema_for::<Fields>();
        let items = json_schema!({ "anyOf": [{ "type": "string" }, fields] });
        let list = json_schema!({
            "type": "array", "items": items, "minItems": 1, "maxItems": check::MAX_ENTRIES,
        });
        json_schema!({ "anyOf": [{ "type": "string" }, fields, list] })
    }
}

struct EntryVisitor;

impl<'de> Visitor<'de> for EntryVisitor {
    type Value = Entry;
    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("host, host:port, mx or { host: smtp.example, port: 587 }")
    }
    fn visit_str<E: Error>(self, text: &str) -> Result<Entry, E> {
        if text.eq_ignore_ascii_case(MX) {
            return Ok(Entry::Mx);
        }
        let socket = text.trim_start_matches("lmtp:").trim_start_matches("unix:");
        if socket.starts_with('/') {
            let why = format_args!("{text:?} is a socket: write route: {{ socket: {socket} }}");
            return Err(E::custom(why));
        }
        let fields = short(text).ok_or_else(|| E::custom(format_args!("{text:?}: write host, host:port or fields")))?;
        Ok(Entry::Fields(Box::new(fields)))
    }
    fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<Entry, A::Error> {
        Deserialize::deserialize(MapAccessDeserializer::new(map)).map(Entry::Fields)
    }
}

impl<'de> Deserialize<'de> for Entry {
    fn deserialize<D: Deserializer<'de>>(d: D) -> Result<Self, D::Error> {
        d.deserialize_any(EntryVisitor)
    }
}

impl<'de> Deserialize<'de> for YamlRoute {
    fn deserialize<D: Deserializer<'de>>(d: D) -> Result<Self, D::Error> {
        struct OneOrList;
        impl<'de> Visitor<'de> for OneOrList {
            type Value = Vec<Entry>;
            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                EntryVisitor.expecting(f)?;
                f.write_str(", or a list of these")
            }
            fn visit_str<E: Error>(self, text: &str) -> Result<Vec<Entry>, E> {
                Ok(vec![EntryVisitor.visit_str(text)?])
            }
            fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<Vec<Entry>, A::Error> {
                Ok(vec![EntryVisitor.visit_map(map)?])
            }
            fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<Vec<Entry>, A::Error> {
                std::iter::from_fn(|| list.next_element().transpose()).collect()
            }
        }
        d.deserialize_any(OneOrList).map(Self)
    }
}

impl Serialize for Entry {
    fn serialize<S: Serializer>(&self, s: S) -> Result<S::Ok, S::Error> {
        match self {
            Self::Mx => s.serialize_str(MX),
            Self::Fields(fields) => fields.serialize(s),
        }
    }
}

impl Serialize for YamlRoute {
    fn serialize<S: Serializer>(&self, s: S) -> Result<S::Ok, S::Error> {
        match self.0.as_slice() {
            [only] => only.serialize(s),
            list => list.serialize(s),
        }
    }
}

impl YamlRoute {
    pub(crate) fn into_wire(self) -> Result<v1::Route, ConversionError> {
        let mut entries = self.0.into_iter().map(Entry::into_wire);
        let Some(first) = entries.next().transpose()? else {
            return wrong("route", "is an empty list: name a host, or write mx");
        };
        Ok(v1::Route { fallbacks: entries.collect::<Result<_, _>>()?, ..first })
    }

    /// Converts a route to its YAML form, without its secrets.
    pub(crate) fn readable(route: &v1::Route) -> Self {
        Self(route.entries().map(Entry::readable).collect())
    }
}

impl Entry {
    fn into_wire(self) -> Result<v1::Route, ConversionError> {
        let Self::Fields(fields) = self else {
            return Ok(v1::Route { mx: true, ..Default::default() });
        };
        if fields.host.is_none() && fields.socket.is_none() {
            return wrong("route.host", "is missing");
        }
        let host = fields.host.unwrap_or_default();
        // An older relay node ignores `lmtp`, and would speak SMTP to port 25 of the host.
        let port = match fields.port.unwrap_or(0) {
            0 if fields.lmtp && fields.socket.is_none() => LMTP_PORT,
            port => port,
        };
        let name = |field, text: &str| match stored_domain(text) {
            Ok(name) if name.contains('.') => Ok(name.to_ascii_lowercase()),
            _ => wrong(field, format!("{text:?} is no domain name: write one, such as example.org")),
        };
        let client_certificate = match fields.client_certificate.as_ref().map(|word| word.0.as_str()) {
            None | Some("false") => None,
            Some("true") => Some(String::new()),
            Some(text) => Some(name("route.clientCertificate", text)?),
        };
        let seal = fields.seal.map(|word| name("route.seal", &word.0));
        Ok(v1::Route {
            to_tenant: fields.tenant,
            client_certificate,
            seal: seal.transpose()?.unwrap_or_default(),
            host: stored_domain(&host).or_else(|e| wrong("route.host", e))?,
            port,
            implicit_tls: fields.implicit_tls.unwrap_or(false) || fields.smtps_relay,
            smtps_relay: fields.smtps_relay,
            // A socket always speaks LMTP, so the field is allowed there and adds nothing.
            lmtp: fields.lmtp && fields.socket.is_none(),
            socket: fields.socket.unwrap_or_default(),
            login: fields.login.map(Login::into_wire).transpose()?,
            limits: fields.limits.map(YamlLimits::into_wire),
            ..Default::default()
        })
    }

    /// Converts one entry. A host always gets the long form, so that one called `mx` stays a host.
    fn readable(entry: &v1::Route) -> Self {
        if entry.mx {
            return Self::Mx;
        }
        let is_host = entry.socket.is_empty();
        Self::Fields(Box::new(Fields {
            host: is_host.then(|| entry.host.clone()),
            port: is_host.then_some(entry.port),
            implicit_tls: is_host.then_some(entry.implicit_tls),
            smtps_relay: entry.smtps_relay,
            lmtp: entry.lmtp,
            socket: (!is_host).then(|| entry.socket.clone()),
            login: entry.login.as_ref().map(Login::readable),
            limits: entry.limits.as_ref().map(YamlLimits::readable),
            tenant: entry.to_tenant,
            client_certificate: entry
                .client_certificate
                .as_deref()
                .map(|name| Word(if name.is_empty() { "true" } else { name }.to_owned())),
            seal: (!entry.seal.is_empty()).then(|| Word(entry.seal.clone())),
        }))
    }
}
