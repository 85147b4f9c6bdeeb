//! `sign.smime`: the S/MIME key of a domain, or a list with the keys of its users.
use crate::{
    document::FieldError,
    yaml::{ConversionError, wrong},
};
use schemars::JsonSchema;
use sealane_records::v1::{self, ProtectionDocument, SmimeKey, document::Kind};
use serde::{
    Deserialize, Deserializer, Serialize,
    de::{
        MapAccess, SeqAccess, Visitor,
        value::{MapAccessDeserializer, SeqAccessDeserializer},
    },
};
use std::fmt;

/// The key of the whole domain, or a list of keys among which the From address chooses.
#[derive(Debug, Serialize, JsonSchema)]
#[serde(untagged)]
pub(super) enum YamlSmime {
    One(YamlSmimeKey),
    List(Vec<YamlSmimeKey>),
}

#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(super) struct YamlSmimeKey {
    /// The certificate, in PEM.
    certificate: String,
    /// The certificate's private key, in PEM. It is never shown.
    #[serde(default, skip_serializing)]
    key: String,
    /// In a list: whether this is the key of the whole domain. Default: `false`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    default: bool,
}

impl fmt::Debug for YamlSmimeKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("YamlSmimeKey").finish_non_exhaustive()
    }
}

// A derived untagged enum would lose the field and the line of an error.
impl<'de> Deserialize<'de> for YamlSmime {
    fn deserialize<D: Deserializer<'de>>(d: D) -> Result<Self, D::Error> {
        struct OneOrList;
        impl<'de> Visitor<'de> for OneOrList {
            type Value = YamlSmime;
            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("{ certificate, key }, or a list of them")
            }
            fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<YamlSmime, A::Error> {
                YamlSmimeKey::deserialize(MapAccessDeserializer::new(map)).map(YamlSmime::One)
            }
            fn visit_seq<A: SeqAccess<'de>>(self, list: A) -> Result<YamlSmime, A::Error> {
                Vec::deserialize(SeqAccessDeserializer::new(list)).map(YamlSmime::List)
            }
        }
        d.deserialize_any(OneOrList)
    }
}

impl YamlSmime {
    /// Returns the domain's key and those of its users.
    pub(super) fn into_wire(self) -> Result<(Option<SmimeKey>, Vec<SmimeKey>), ConversionError> {
        let wire = |entry: YamlSmimeKey| SmimeKey { certificate_pem: entry.certificate, key_pem: entry.key };
        let (mut defaults, users): (Vec<_>, Vec<_>) = match self {
            Self::One(entry) => (vec![entry], Vec::new()),
            Self::List(entries) => entries.into_iter().partition(|entry| entry.default),
        };
        if defaults.len() > 1 {
            return wrong("sign.smime.default", "is true in several entries: keep it in one");
        }
        Ok((defaults.pop().map(wire), users.into_iter().map(wire).collect()))
    }

    /// Returns a list of these certificates without their keys.
    pub(super) fn list(keys: &[SmimeKey]) -> Self {
        let entry = |key: &SmimeKey| YamlSmimeKey {
            certificate: key.certificate_pem.clone(),
            key: String::new(),
            default: false,
        };
        Self::List(keys.iter().map(entry).collect())
    }

    /// Returns the certificates of a document without their keys.
    pub(super) fn readable(document: &ProtectionDocument) -> Option<Self> {
        let is_list = !document.smime_users.is_empty();
        let mut entries = smime_entries(document).map(|entry| YamlSmimeKey {
            certificate: entry.key.certificate_pem.clone(),
            key: String::new(),
            default: is_list && entry.user.is_none(),
        });
        if is_list { Some(Self::List(entries.collect())) } else { entries.next().map(Self::One) }
    }
}

/// One S/MIME key of a Protection document.
#[derive(Debug, Clone, Copy)]
pub struct SmimeEntry<'a> {
    /// The certificates and the private key.
    pub key: &'a SmimeKey,
    /// Its number among the users' keys, from 1, or `None` for the domain's key.
    pub user: Option<usize>,
}

impl SmimeEntry<'_> {
    /// Validates the form of the entry, which is in this `field`. An empty key means the stored one.
    pub(super) fn check(&self, field: &str) -> Result<(), FieldError> {
        if !self.key.certificate_pem.contains(super::CERTIFICATE) {
            let why = "is not in PEM: it begins with -----BEGIN CERTIFICATE-----";
            return Err(self.error(&format!("{field}.certificate"), why));
        }
        let key = &self.key.key_pem;
        if !key.is_empty() && !key.contains("PRIVATE KEY-----") {
            return Err(self.error(&format!("{field}.key"), "is no private key in PEM"));
        }
        Ok(())
    }

    /// Returns an error that tells this entry from the others in the list.
    pub fn error(&self, field: &str, reason: impl fmt::Display) -> FieldError {
        FieldError {
            field: field.to_owned(),
            reason: match self.user {
                Some(number) => format!("user {number}: {reason}"),
                None => reason.to_string(),
            },
        }
    }
}

/// Returns the domain's S/MIME key, if it has one, and then those of its users.
pub fn smime_entries(document: &ProtectionDocument) -> impl Iterator<Item = SmimeEntry<'_>> {
    let domain = document.smime.iter().map(|key| (key, None));
    let users = document.smime_users.iter().zip((1..).map(Some));
    domain.chain(users).map(|(key, user)| SmimeEntry { key, user })
}

/// Returns the S/MIME keys of a document of any kind.
pub fn smime_keys(document: &v1::Document) -> impl Iterator<Item = &SmimeKey> {
    let (default, users) = match &document.kind {
        Some(Kind::Protection(x)) => (x.smime.as_ref(), &x.smime_users[..]),
        Some(Kind::UserKey(x)) => (None, &x.smime[..]),
        _ => (None, &[][..]),
    };
    default.into_iter().chain(users)
}
