//! The YAML form of a static route: a map of fields, or just `host` or `host:port`.
use crate::{
    names::stored_domain,
    yaml::{ConversionError, wrong},
};
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use sealane_records::v1;
use serde::{
    Deserialize, Deserializer, Serialize,
    de::{Error, MapAccess, Visitor, value::MapAccessDeserializer},
};
use std::{borrow::Cow, fmt, net::IpAddr};

/// The registered port for submission with implicit TLS (RFC 8314 section 7.3).
const SUBMISSIONS: u16 = 465;

#[derive(Debug, Serialize)]
#[serde(transparent)]
pub(crate) struct YamlRoute(Fields);

#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct Fields {
    host: String,
    #[serde(default)]
    port: u32,
    #[serde(default)]
    implicit_tls: bool,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    smtps_relay: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    login: Option<Login>,
}

#[derive(Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct Login {
    username: String,
    /// The password for the next hop. It is never shown again. If omitted, the stored one is kept.
    #[serde(default, skip_serializing)]
    password: Option<String>,
}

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
        host: bare.unwrap_or(host).to_owned(),
        port: port.into(),
        implicit_tls: port == SUBMISSIONS,
        smtps_relay: false,
        login: None,
    })
}

impl JsonSchema for YamlRoute {
    fn schema_name() -> Cow<'static, str> {
        "YamlRoute".into()
    }
    fn json_schema(generator: &mut SchemaGenerator) -> Schema {
        let fields = generator.subschema_for::<Fields>();
        json_schema!({ "anyOf": [{ "type": "string" }, fields] })
    }
}

impl<'de> Deserialize<'de> for YamlRoute {
    fn deserialize<D: Deserializer<'de>>(d: D) -> Result<Self, D::Error> {
        struct Either;
        impl<'de> Visitor<'de> for Either {
            type Value = YamlRoute;
            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("host, host:port or { host: smtp.example, port: 587 }")
            }
            fn visit_str<E: Error>(self, text: &str) -> Result<YamlRoute, E> {
                let fields = short(text).ok_or_else(|| {
                    E::custom(format_args!("{text:?}: write host, host:port or fields"))
                })?;
                Ok(YamlRoute(fields))
            }
            fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<YamlRoute, A::Error> {
                Fields::deserialize(MapAccessDeserializer::new(map)).map(YamlRoute)
            }
        }
        d.deserialize_any(Either)
    }
}

impl YamlRoute {
    pub(crate) fn into_wire(self) -> Result<v1::Route, ConversionError> {
        let Self(fields) = self;
        Ok(v1::Route {
            host: stored_domain(&fields.host).or_else(|e| wrong("route.host", e))?,
            port: fields.port,
            implicit_tls: fields.implicit_tls || fields.smtps_relay,
            smtps_relay: fields.smtps_relay,
            login: fields.login.map(Login::into_wire).transpose()?,
        })
    }

    /// Converts a route to its YAML form, without the password.
    pub(crate) fn readable(route: &v1::Route) -> Self {
        Self(Fields {
            host: route.host.clone(),
            port: route.port,
            implicit_tls: route.implicit_tls,
            smtps_relay: route.smtps_relay,
            login: route.login.as_ref().map(|l| Login {
                username: l.username.clone(),
                password: None,
            }),
        })
    }
}

impl Login {
    fn into_wire(self) -> Result<v1::RouteLogin, ConversionError> {
        if self.password.as_ref().is_some_and(String::is_empty) {
            return wrong(
                "route.login.password",
                "is empty: leave the line out to keep the stored one",
            );
        }
        Ok(v1::RouteLogin {
            username: self.username,
            password: self.password.unwrap_or_default(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_host_may_stand_alone_or_with_its_port() {
        for (text, host, port, implicit_tls) in [
            ("smtp.example", "smtp.example", 0, false),
            ("smtp.example:587", "smtp.example", 587, false),
            ("smtp.example:465", "smtp.example", 465, true),
            ("192.0.2.1:25", "192.0.2.1", 25, false),
            ("2001:db8::1", "2001:db8::1", 0, false),
            ("[2001:db8::1]", "2001:db8::1", 0, false),
            ("[2001:db8::1]:25", "2001:db8::1", 25, false),
        ] {
            let read = short(text).map(|f| (f.host, f.port, f.implicit_tls));
            assert_eq!(read, Some((host.to_owned(), port, implicit_tls)), "{text}");
        }
        for text in [
            "smtp.example:",
            "smtp.example:smtp",
            "smtp.example:0",
            "a:99999",
        ] {
            assert!(short(text).is_none(), "{text}");
        }
    }

    #[test]
    fn a_port_for_relays_is_written_out_and_its_host_proves_its_name() {
        let read = |route: &str| {
            let yaml = format!("kind: Destination\nname: a.example\nroute: {route}\n");
            crate::parse_yaml(yaml, "t", &mut || [9; 16]).map_err(|e| e.to_string())
        };
        let good = read("{ host: b.example, port: 2465, smtpsRelay: true }").expect("a route");
        let document = good[0].wire().clone();
        let written = crate::to_yaml(std::slice::from_ref(&document));
        assert!(written.contains("smtpsRelay: true"), "{written}");
        let set = v1::PolicySet {
            revision: 1,
            documents: vec![document],
        };
        let policy = crate::PolicySnapshot::from_wire(&set).expect("a policy");
        let way = policy.destination("a.example");
        assert!(way.route.is_some_and(|r| r.implicit_tls && r.smtps_relay));
        assert_eq!(way.tls.level(), v1::tls_requirement::Level::Secure);
        for (route, field) in [
            ("{ host: b.example, smtpsRelay: true }", "route.port: "),
            (
                "{ host: b.example, port: 2465, smtpsRelay: true, login: { username: a, password: b } }",
                "route.login: ",
            ),
        ] {
            let error = read(route).err().unwrap_or_default();
            assert!(error.contains(field), "{error}");
        }
    }
}
