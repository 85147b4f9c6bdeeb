//! The `certificate` setting: one certificate and key pair, a list of them, or `acme`.
use super::AcmeConfig;
use crate::PublicCertificate;
use serde::{
    Deserialize, Deserializer,
    de::{Error, MapAccess, SeqAccess, Visitor, value::MapAccessDeserializer},
};
use std::{fmt, path::PathBuf};

/// Where the certificate of the listeners comes from.
#[derive(Debug, Clone)]
pub enum Certificates {
    /// One or more pairs of files. Each client gets the first certificate that it supports.
    Files(Vec<PublicCertificate>),
    /// The cluster obtains one certificate for all relays.
    Acme(AcmeConfig),
}

impl Certificates {
    /// Returns the pairs of files. With ACME there are none.
    pub fn files(&self) -> &[PublicCertificate] {
        match self {
            Self::Files(files) => files,
            Self::Acme(_) => &[],
        }
    }
}

/// This uses a visitor because an untagged enum would lose the line numbers of errors.
impl<'de> Deserialize<'de> for Certificates {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(MapOrList)
    }
}

/// The setting as a map.
#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
struct Fields {
    /// The PEM or DER file with the certificate, followed by its intermediates. It is required
    /// without `acme`.
    certificate: Option<PathBuf>,
    /// The file with the private key of `certificate`, which must not have a passphrase.
    key: Option<PathBuf>,
    /// Obtains the certificate by ACME, in place of files. It needs `listeners.https`. See
    /// docs/certificates.md#configuration.
    acme: Option<AcmeConfig>,
}

#[cfg(test)]
impl schemars::JsonSchema for Certificates {
    fn schema_name() -> std::borrow::Cow<'static, str> {
        "Certificates".into()
    }

    fn json_schema(generator: &mut schemars::SchemaGenerator) -> schemars::Schema {
        let map = generator.subschema_for::<Fields>();
        let list = generator.subschema_for::<Vec<PublicCertificate>>();
        schemars::json_schema!({ "anyOf": [map, list] })
    }
}

struct MapOrList;

impl<'de> Visitor<'de> for MapOrList {
    type Value = Certificates;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("{certificate, key} or a list of them, or {acme}")
    }

    fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<Self::Value, A::Error> {
        let fields = Fields::deserialize(MapAccessDeserializer::new(map))?;
        match (fields.certificate, fields.key, fields.acme) {
            (None, None, Some(acme)) => Ok(Certificates::Acme(acme)),
            (_, _, Some(_)) => Err(A::Error::custom("give either acme, or certificate and key")),
            (None, _, None) => Err(A::Error::missing_field("certificate")),
            (_, None, None) => Err(A::Error::missing_field("key")),
            (Some(certificate), Some(key), None) => {
                let pair = PublicCertificate { certificate, key };
                Ok(Certificates::Files(vec![pair]))
            }
        }
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<Self::Value, A::Error> {
        let mut all = Vec::new();
        while let Some(one) = list.next_element()? {
            all.push(one);
        }
        if all.is_empty() {
            return Err(A::Error::custom("needs at least one {certificate, key}"));
        }
        Ok(Certificates::Files(all))
    }
}
