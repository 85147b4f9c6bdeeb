//! The YAML form of a Directory document, and of a Domain's `recipients`, which may name one.
use crate::{
    content::{name_of, parse_keyword},
    server_tls::YamlServerTls,
    yaml::{
        ConversionError, KindName, ms,
        names::{stored_mailbox, written_local_part},
        span,
        words::{Word, Words},
        wrong,
    },
};
use schemars::JsonSchema;
use sealane_records::v1::{
    self,
    directory_document::{DeliverTo, Protocol, Schema, UserSenders},
};
use serde::{
    Deserialize, Deserializer, Serialize,
    de::{
        Error, MapAccess, SeqAccess, Visitor,
        value::{MapAccessDeserializer, SeqAccessDeserializer},
    },
};
use std::{collections::BTreeMap, fmt};

const RECIPIENTS_FORMS: &str = "a list, such as [one, another], or { directory: NAME }";
const SCHEMAS: [(&str, Schema); 2] = [("activeDirectory", Schema::ActiveDirectory), ("openldap", Schema::Openldap)];
const PROTOCOLS: [(&str, Protocol); 3] =
    [("ldap", Protocol::Ldap), ("dovecot", Protocol::Dovecot), ("socketmap", Protocol::Socketmap)];
const DELIVER_TO: [(&str, DeliverTo); 3] = [
    ("firstAddress", DeliverTo::FirstAddress),
    ("primarySmtp", DeliverTo::PrimarySmtp),
    ("recipient", DeliverTo::Recipient),
];
const USER_SENDERS: [(&str, UserSenders); 3] =
    [("own", UserSenders::Own), ("any", UserSenders::Any), ("listed", UserSenders::Listed)];

/// A server that knows recipients or checks logins. See docs/directory.md.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct YamlDirectory {
    kind: KindName,
    /// The name by which Domains and Submitters refer to the directory.
    name: String,
    /// `ldap`, `dovecot` or `socketmap`. Default: `ldap`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    protocol: Option<Word>,
    /// Up to 8 servers, tried in order. `ldaps://` uses port 636. `ldap://` uses port 389 and
    /// StartTLS, and never continues without TLS. The other protocols take `unix:/PATH` or
    /// `tls://HOST:PORT`. See docs/directory.md#sockets.
    url: Words,
    /// `activeDirectory` or `openldap`. It supplies the filters and attributes. See
    /// docs/directory.md#filters-and-attributes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    schema: Option<Word>,
    /// The DN below which entries are searched.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    base: String,
    /// The account that searches, which only needs to read. Active Directory also takes
    /// `relay@clinic.example` as `dn`. Without `bind`, searches are anonymous.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    bind: Option<DirectoryBind>,
    /// How the server's certificate is checked: `rootsPem`, `names` or `pins`. By default it must
    /// come from a public CA or the relay node's `trustedCas`, and be valid for the host of `url`.
    /// See docs/policy.md#a-servers-certificate.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    tls: Option<YamlServerTls>,
    /// LDAP filters. Default: those of `schema`. See docs/directory.md#filters-and-attributes.
    #[serde(default, skip_serializing_if = "is_default")]
    filters: DirectoryFilters,
    /// The names of LDAP attributes. Default: those of `schema`. See
    /// docs/directory.md#filters-and-attributes.
    #[serde(default, skip_serializing_if = "is_default")]
    attributes: DirectoryAttributes,
    /// Which of an entry's addresses gets its mail: `firstAddress`, `primarySmtp`, or `recipient`
    /// for a check without rewriting. Default: `firstAddress`. See docs/directory.md#recipients.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    deliver_to: Option<Word>,
    /// The maps of a socketmap server.
    #[serde(default, skip_serializing_if = "is_default")]
    maps: DirectoryMaps,
    /// The addresses that users may send as: `own`, `any` or `listed`. Default: `own`. See
    /// docs/directory.md#a-users-senders.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    user_senders: Option<Word>,
    /// The login names that may send as `user@domain` or `@domain`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    owners: BTreeMap<String, Words>,
    /// The time that a server has for a connection and for each request, at most `20s`. Default:
    /// `5s`, or `10s` for Dovecot.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    timeout: Option<String>,
    /// How long a relay node reuses an answer or a successful login. An unknown address is cached
    /// for at most a minute. A change to any field but `userSenders` and `owners` empties the
    /// cache. Default: `5m`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    cache: Option<String>,
}

#[derive(Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct DirectoryBind {
    /// The distinguished name of the account.
    dn: String,
    /// The account's password. It is never shown again. If omitted, the stored one is kept.
    #[serde(default, skip_serializing)]
    password: Option<String>,
}

#[derive(Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct DirectoryFilters {
    /// The entries that receive mail. It must also match groups.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    recipients: String,
    /// The entries that may log in.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    logins: String,
}

#[derive(Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct DirectoryAttributes {
    /// The addresses. `deliverTo` selects the primary one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    addresses: Option<Words>,
    /// The login names. The first one found is logged.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    logins: Option<Words>,
    /// A group's members, as DNs, login names or addresses.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    members: Option<Words>,
}

#[derive(Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct DirectoryMaps {
    /// Up to 8 maps like those of `virtual_alias_maps`. They are asked first, in order. A value is
    /// a list of addresses, or `@domain` for the same local part in that domain.
    #[serde(default, skip_serializing_if = "Words::is_empty")]
    aliases: Words,
    /// Up to 8 maps like those of `virtual_mailbox_maps`. Any value means that the recipient
    /// exists.
    #[serde(default, skip_serializing_if = "Words::is_empty")]
    recipients: Words,
}

/// Reads an optional keyword as the number of its value, which is 0 if it is absent.
fn stored_keyword<T: Copy + Into<i32>, const N: usize>(
    field: &str,
    word: Option<Word>,
    all: [(&str, T); N],
) -> Result<i32, ConversionError> {
    word.map_or(Ok(0), |word| parse_keyword(field, &word.0, all).map(T::into))
}

fn written_keyword<T: Copy + Default + PartialEq, const N: usize>(
    value: T,
    all: [(&'static str, T); N],
) -> Option<Word> {
    (!is_default(&value)).then(|| Word(name_of(value, all)))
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
    if filter.is_empty() || filter.starts_with('(') { filter } else { format!("({filter})") }
}

impl YamlDirectory {
    pub(crate) fn into_wire(self) -> Result<v1::DirectoryDocument, ConversionError> {
        let names = |given: Option<Words>| {
            let names = given?.into_texts();
            Some(v1::DirectoryAttributes { names })
        };
        let span = |field, given: Option<String>| given.map(|text| span(field, &text)).transpose();
        let (roots_pem, server_identity) = self.tls.unwrap_or_default().into_wire()?;
        let mut owners = Vec::new();
        for (address, logins) in self.owners {
            owners.push(v1::DirectoryOwners {
                address: stored_mailbox(&address).or_else(|why| wrong("owners", why))?,
                logins: logins.into_texts(),
            });
        }
        owners.sort_by(|a, b| a.address.cmp(&b.address));
        Ok(v1::DirectoryDocument {
            name: self.name,
            urls: self.url.into_texts(),
            protocol: stored_keyword("protocol", self.protocol, PROTOCOLS)?,
            schema: stored_keyword("schema", self.schema, SCHEMAS)?,
            base: self.base,
            bind: self.bind.map(DirectoryBind::into_wire).transpose()?,
            roots_pem,
            server_identity,
            recipient_filter: stored_filter(&self.filters.recipients),
            login_filter: stored_filter(&self.filters.logins),
            address_attributes: names(self.attributes.addresses),
            login_attributes: names(self.attributes.logins),
            member_attributes: names(self.attributes.members),
            deliver_to: stored_keyword("deliverTo", self.deliver_to, DELIVER_TO)?,
            alias_maps: self.maps.aliases.into_texts(),
            recipient_maps: self.maps.recipients.into_texts(),
            user_senders: stored_keyword("userSenders", self.user_senders, USER_SENDERS)?,
            owners,
            timeout_ms: span("timeout", self.timeout)?,
            cache_ms: span("cache", self.cache)?,
        })
    }

    /// Converts a document to its YAML form, without the password.
    pub(crate) fn readable(x: &v1::DirectoryDocument) -> Self {
        let names = |stored: &Option<v1::DirectoryAttributes>| Some(stored.as_ref()?.names.iter().cloned().collect());
        Self {
            kind: KindName::Directory,
            name: x.name.clone(),
            url: x.urls.iter().cloned().collect(),
            protocol: written_keyword(x.protocol(), PROTOCOLS),
            schema: written_keyword(x.schema(), SCHEMAS),
            base: x.base.clone(),
            bind: x.bind.as_ref().map(|bind| DirectoryBind { dn: bind.dn.clone(), password: None }),
            tls: YamlServerTls::readable(&x.roots_pem, x.server_identity.as_ref()),
            filters: DirectoryFilters { recipients: x.recipient_filter.clone(), logins: x.login_filter.clone() },
            attributes: DirectoryAttributes {
                addresses: names(&x.address_attributes),
                logins: names(&x.login_attributes),
                members: names(&x.member_attributes),
            },
            deliver_to: written_keyword(x.deliver_to(), DELIVER_TO),
            maps: DirectoryMaps { aliases: Words::of(&x.alias_maps), recipients: Words::of(&x.recipient_maps) },
            user_senders: written_keyword(x.user_senders(), USER_SENDERS),
            owners: x.owners.iter().map(|o| (o.address.clone(), Words::of(&o.logins))).collect(),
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
        Ok(v1::DirectoryBind { dn: self.dn, password: self.password.unwrap_or_default() })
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
    /// The name of the Directory that knows the recipients.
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
                let mut fields = BTreeMap::<Word, Word>::deserialize(MapAccessDeserializer::new(map))?;
                let directory = fields.remove(&Word("directory".to_owned()));
                let directory = directory.filter(|_| fields.is_empty()).unwrap_or(Word(String::new()));
                Ok(YamlRecipients::Directory(DirectoryReference { directory }))
            }
        }
        d.deserialize_any(AnyForm)
    }
}
