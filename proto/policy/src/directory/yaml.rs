//! The YAML form of a Directory document, and of a Domain's `recipients`, which may name one.
use crate::{
    content::{name_of, parse_keyword},
    server_tls::YamlServerTls,
    yaml::{
        ConversionError, KindName, ms,
        names::written_local_part,
        span,
        words::{Word, Words},
        wrong,
    },
};
use schemars::JsonSchema;
use sealane_records::v1::{self, directory_document::Schema};
use serde::{
    Deserialize, Deserializer, Serialize,
    de::{
        Error, MapAccess, SeqAccess, Visitor,
        value::{MapAccessDeserializer, SeqAccessDeserializer},
    },
};
use std::{collections::BTreeMap, fmt};

const RECIPIENTS_FORMS: &str = "a list, such as [one, another], or { directory: NAME }";
const SCHEMAS: [(&str, Schema); 2] = [
    ("activeDirectory", Schema::ActiveDirectory),
    ("openldap", Schema::Openldap),
];

#[derive(Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct YamlDirectory {
    kind: KindName,
    name: String,
    /// `ldaps://host`, or `ldap://host` for StartTLS. A list is tried in order.
    url: Words,
    /// `activeDirectory` or `openldap`.
    schema: Word,
    base: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    bind: Option<DirectoryBind>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    tls: Option<YamlServerTls>,
    #[serde(default, skip_serializing_if = "is_default")]
    filters: DirectoryFilters,
    #[serde(default, skip_serializing_if = "is_default")]
    attributes: DirectoryAttributes,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    timeout: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    cache: Option<String>,
}

#[derive(Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct DirectoryBind {
    dn: String,
    /// It is never shown again. If omitted, the stored one is kept.
    #[serde(default, skip_serializing)]
    password: Option<String>,
}

#[derive(Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct DirectoryFilters {
    #[serde(default, skip_serializing_if = "String::is_empty")]
    recipients: String,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    logins: String,
}

#[derive(Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct DirectoryAttributes {
    #[serde(default, skip_serializing_if = "Option::is_none")]
    addresses: Option<Words>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    logins: Option<Words>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    members: Option<Words>,
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

/// Returns a filter without the white space that lays it out over several lines, and with the outer
/// parentheses that `ldapsearch` lets people omit.
fn stored_filter(text: &str) -> String {
    let is_syntax = |part: &str| matches!(part.trim(), "(" | ")" | "&(" | "|(" | "!(");
    let parts = text.trim().split_inclusive(['(', ')']);
    let mut filter = String::new();
    for part in parts {
        // White space after "=" belongs to a value, and such a part is never syntax alone.
        let bare: String = part.split_whitespace().collect();
        filter.push_str(if is_syntax(&bare) { &bare } else { part });
    }
    match filter.is_empty() || filter.starts_with('(') {
        true => filter,
        false => format!("({filter})"),
    }
}

impl YamlDirectory {
    pub(crate) fn into_wire(self) -> Result<v1::DirectoryDocument, ConversionError> {
        let names = |given: Option<Words>| {
            let names = given?.into_texts();
            Some(v1::DirectoryAttributes { names })
        };
        let span = |field, given: Option<String>| given.map(|text| span(field, &text)).transpose();
        let (roots_pem, server_identity) = self.tls.unwrap_or_default().into_wire()?;
        Ok(v1::DirectoryDocument {
            name: self.name,
            urls: self.url.into_texts(),
            schema: parse_keyword("schema", &self.schema.0, SCHEMAS)?.into(),
            base: self.base,
            bind: self.bind.map(DirectoryBind::into_wire).transpose()?,
            roots_pem,
            server_identity,
            recipient_filter: stored_filter(&self.filters.recipients),
            login_filter: stored_filter(&self.filters.logins),
            address_attributes: names(self.attributes.addresses),
            login_attributes: names(self.attributes.logins),
            member_attributes: names(self.attributes.members),
            timeout_ms: span("timeout", self.timeout)?,
            cache_ms: span("cache", self.cache)?,
        })
    }

    /// Converts a document to its YAML form, without the password.
    pub(crate) fn readable(x: &v1::DirectoryDocument) -> Self {
        let names = |stored: &Option<v1::DirectoryAttributes>| {
            Some(stored.as_ref()?.names.iter().cloned().collect())
        };
        Self {
            kind: KindName::Directory,
            name: x.name.clone(),
            url: x.urls.iter().cloned().collect(),
            schema: Word(name_of(x.schema(), SCHEMAS)),
            base: x.base.clone(),
            bind: x.bind.as_ref().map(|bind| DirectoryBind {
                dn: bind.dn.clone(),
                password: None,
            }),
            tls: YamlServerTls::readable(&x.roots_pem, x.server_identity.as_ref()),
            filters: DirectoryFilters {
                recipients: x.recipient_filter.clone(),
                logins: x.login_filter.clone(),
            },
            attributes: DirectoryAttributes {
                addresses: names(&x.address_attributes),
                logins: names(&x.login_attributes),
                members: names(&x.member_attributes),
            },
            timeout: x.timeout_ms.map(ms),
            cache: x.cache_ms.map(ms),
        }
    }
}

impl DirectoryBind {
    fn into_wire(self) -> Result<v1::DirectoryBind, ConversionError> {
        if self.password.as_ref().is_some_and(String::is_empty) {
            let why = "is empty: leave the line out to keep the stored one";
            return wrong("bind.password", why);
        }
        Ok(v1::DirectoryBind {
            dn: self.dn,
            password: self.password.unwrap_or_default(),
        })
    }
}

/// The field `recipients` of a Domain.
#[derive(Debug, Serialize, JsonSchema)]
#[serde(untagged)]
pub(crate) enum YamlRecipients {
    /// A keyword, or a list of local parts.
    Words(Words),
    Directory(DirectoryReference),
}

#[derive(Debug, Serialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct DirectoryReference {
    directory: Word,
}

impl YamlRecipients {
    /// Returns the words, and the name of the directory, which is empty if there is none.
    pub(crate) fn split(given: Option<Self>) -> Result<(Option<Words>, String), ConversionError> {
        match given {
            None => Ok((None, String::new())),
            Some(Self::Words(words)) => Ok((Some(words), String::new())),
            // An empty name would be stored like `any`.
            Some(Self::Directory(reference)) if reference.directory.0.is_empty() => {
                wrong("recipients", format!("write {RECIPIENTS_FORMS}"))
            }
            Some(Self::Directory(reference)) => Ok((None, reference.directory.0)),
        }
    }

    pub(crate) fn readable(x: &v1::DomainDocument) -> Self {
        if !x.directory.is_empty() {
            let directory = Word(x.directory.clone());
            return Self::Directory(DirectoryReference { directory });
        }
        Self::Words(if x.recipients.is_empty() {
            let word = if x.asks_next_hop { "ask" } else { "any" };
            Words::One(Word(word.to_owned()))
        } else {
            x.recipients.iter().map(|r| written_local_part(r)).collect()
        })
    }
}

impl<'de> Deserialize<'de> for YamlRecipients {
    fn deserialize<D: Deserializer<'de>>(d: D) -> Result<Self, D::Error> {
        struct AnyForm;
        impl<'de> Visitor<'de> for AnyForm {
            type Value = YamlRecipients;
            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(RECIPIENTS_FORMS)
            }
            fn visit_str<E: Error>(self, text: &str) -> Result<YamlRecipients, E> {
                Ok(YamlRecipients::Words(Words::One(Word(text.to_owned()))))
            }
            fn visit_seq<A: SeqAccess<'de>>(self, list: A) -> Result<YamlRecipients, A::Error> {
                Words::deserialize(SeqAccessDeserializer::new(list)).map(YamlRecipients::Words)
            }
            // Any other map gets an empty name, which `split` refuses. An error from here would
            // name the map's key as the field.
            fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<YamlRecipients, A::Error> {
                let mut fields =
                    BTreeMap::<Word, Word>::deserialize(MapAccessDeserializer::new(map))?;
                let directory = fields.remove(&Word("directory".to_owned()));
                let directory = directory
                    .filter(|_| fields.is_empty())
                    .unwrap_or(Word(String::new()));
                Ok(YamlRecipients::Directory(DirectoryReference { directory }))
            }
        }
        d.deserialize_any(AnyForm)
    }
}
