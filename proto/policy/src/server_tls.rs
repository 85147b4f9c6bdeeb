//! The field `tls` of a Directory or a Webhook: how the certificate of its server is checked.
use crate::{
    FieldError,
    document::err,
    yaml::{ConversionError, each, names::stored_domain, words::Words, wrong},
};
use schemars::JsonSchema;
use sealane_records::v1;
use sealane_types::{DomainName, KeyPin};
use serde::{Deserialize, Serialize};

#[derive(Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
pub(crate) struct YamlServerTls {
    /// The only CAs to trust, or the server's own certificate.
    #[serde(skip_serializing_if = "String::is_empty")]
    roots_pem: String,
    /// The names for which the certificate may be valid. Default: the host in the URL.
    #[serde(skip_serializing_if = "Words::is_empty")]
    names: Words,
    /// The SHA-256 digests of the public keys that are accepted, whatever their certificate says.
    #[serde(skip_serializing_if = "Words::is_empty")]
    pins: Words,
}

impl YamlServerTls {
    /// Returns the fields `roots_pem` and `server_identity`.
    pub(crate) fn into_wire(self) -> Result<(String, Option<v1::ServerIdentity>), ConversionError> {
        let identity = identity(self.names, self.pins)?;
        let is_set = identity != v1::ServerIdentity::default();
        Ok((self.roots_pem, is_set.then_some(identity)))
    }

    pub(crate) fn readable(roots_pem: &str, identity: Option<&v1::ServerIdentity>) -> Option<Self> {
        let tls = Self {
            roots_pem: roots_pem.to_owned(),
            names: identity.map(|x| Words::of(&x.names)).unwrap_or_default(),
            pins: identity.map(|x| readable_pins(&x.pins)).unwrap_or_default(),
        };
        (tls != Self::default()).then_some(tls)
    }
}

/// Converts `tls.names` and `tls.pins`, which a Destination has too.
pub(crate) fn identity(names: Words, pins: Words) -> Result<v1::ServerIdentity, ConversionError> {
    let mut identity = v1::ServerIdentity { names: each("tls.names", names, stored_domain)?, pins: Vec::new() };
    for text in pins.into_texts() {
        let KeyPin(digest) = text.parse().or_else(|why| wrong("tls.pins", why))?;
        identity.pins.push(digest.to_vec().into());
    }
    Ok(identity)
}

pub(crate) fn readable_pins(pins: &[impl AsRef<[u8]>]) -> Words {
    let texts = pins.iter().map(|pin| data_encoding::HEXLOWER.encode(pin.as_ref()));
    texts.collect()
}

pub(crate) fn check_names_and_pins(names: &[String], pins: &[impl AsRef<[u8]>]) -> Result<(), FieldError> {
    if pins.iter().any(|pin| pin.as_ref().len() != size_of::<KeyPin>()) {
        return err("tls.pins", KeyPin::EXPECTED);
    }
    for name in names {
        DomainName::parse(name).or_else(|e| err("tls.names", format!("{name:?}: {e}")))?;
    }
    Ok(())
}

pub(crate) fn check(roots_pem: &str, identity: Option<&v1::ServerIdentity>) -> Result<(), FieldError> {
    let Some(v1::ServerIdentity { names, pins }) = identity else {
        return Ok(());
    };
    let has_others = !roots_pem.is_empty() || !names.is_empty();
    if !pins.is_empty() && has_others {
        let why = "a pinned key is accepted with any certificate: remove rootsPem and names";
        return err("tls.pins", why);
    }
    check_names_and_pins(names, pins)
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use crate::{parse_with_passwords, to_yaml};

    #[test]
    fn a_directory_and_a_webhook_take_the_same_options() {
        let pin = "AB:".repeat(31) + "AB";
        for document in [
            "kind: Directory\nname: a\nurl: ldaps://a.example\nschema: openldap\nbase: dc=a",
            "kind: Webhook\nname: a\nurl: https://a.example/",
        ] {
            let read = |tls: &str| parse_with_passwords(format!("{document}\ntls: {tls}\n"), "t");
            for tls in [&format!("{{ pins: '{pin}' }}"), "{ rootsPem: x, names: b.example }"] {
                let (stored, _) = read(tls).unwrap();
                let shown = to_yaml(&stored);
                assert!(shown.contains("abab") || shown.contains("b.example"), "{shown}");
                assert_eq!(parse_with_passwords(shown, "t").unwrap().0, stored);
            }
            for (tls, expected) in [
                ("{ pins: abcd }", "64 hexadecimal digits"),
                ("{ names: 'a b' }", "tls.names: "),
                (&format!("{{ pins: '{pin}', rootsPem: x }}"), "remove rootsPem"),
            ] {
                let error = read(tls).unwrap_err().to_string();
                assert!(error.contains(expected), "{tls}: {error}");
            }
        }
    }
}
