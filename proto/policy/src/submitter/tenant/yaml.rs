//! The YAML form of a tenant.
use super::{
    hash,
    provider::{self, Provider},
};
use crate::{
    content::parse_keyword,
    submitter::networks::with_prefix,
    yaml::{
        ConversionError,
        words::{Word, Words},
        wrong,
    },
};
use schemars::JsonSchema;
use sealane_records::v1;
use serde::{Deserialize, Serialize};
use std::{fmt, ops::RangeInclusive};

/// The lower bound defeats guessing. At the upper one, a provider still has no reason to fold the field.
const SECRET_LENGTH: RangeInclusive<usize> = 32..=128;

/// How mail proves that it comes from one tenant. Each proof that is given must hold.
#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct YamlTenant {
    /// `microsoft-365` or `google-workspace`.
    provider: Word,
    /// The tenant id in Microsoft Entra. Microsoft stamps it on each message.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    id: Option<Word>,
    /// The value of the field `X-Sealane-Tenant-Secret`, which a rule of the tenant adds: 32 to 128 random characters,
    /// such as the output of `openssl rand -hex 20`. Only its hash is stored.
    #[serde(default, skip_serializing)]
    secret: Option<Word>,
    /// A second secret that works too, while the provider changes over to `secret`.
    #[serde(default, skip_serializing)]
    previous_secret: Option<Word>,
    /// An alternative to the secrets: their hashes, as `sealane policy get` shows them.
    #[serde(default, skip_serializing_if = "Words::is_empty")]
    secret_hashes: Words,
    /// The names in the provider's certificate, which a public CA or one in `trustedCas` must have issued. Default:
    /// `mail.protection.outlook.com` or `smtp.gmail.com`.
    #[serde(default, skip_serializing_if = "Words::is_empty")]
    certificates: Words,
    /// The provider's networks, whose clients need no certificate. They need `secret`.
    #[serde(default, skip_serializing_if = "Words::is_empty")]
    networks: Words,
    /// The networks of a signature service or of your own Exchange, which hand mail to the tenant through a connector.
    /// Whatever they hand over in your name is signed. Only for Microsoft.
    #[serde(default, skip_serializing_if = "Words::is_empty")]
    connector_networks: Words,
    /// Whether the automatic replies of the tenant's mailboxes get a DKIM signature. Bounces never do. Only for
    /// Microsoft. Default: `false`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    sign_automatic_replies: bool,
}

impl fmt::Debug for YamlTenant {
    /// Omits the secrets.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("YamlTenant").field("id", &self.id).finish_non_exhaustive()
    }
}

fn stored_secret(field: &str, Word(secret): Word) -> Result<String, ConversionError> {
    let secret = secret.trim();
    let is_allowed = |b: u8| b.is_ascii_alphanumeric() || b"-._~+/=".contains(&b);
    if !SECRET_LENGTH.contains(&secret.len()) || !secret.bytes().all(is_allowed) {
        return wrong(
            field,
            "needs 32 to 128 random characters of hex or base64: `openssl rand -hex 20` makes a secret",
        );
    }
    Ok(hash(secret))
}

impl YamlTenant {
    pub(crate) fn into_wire(self) -> Result<v1::Tenant, ConversionError> {
        let names = provider::ALL.each_ref().map(|provider| (provider.name, provider.stored));
        let lower_case = |words: Words| words.into_texts().iter().map(|text| text.to_ascii_lowercase()).collect();
        let with_prefixes = |words: Words| words.into_texts().iter().map(|text| with_prefix(text)).collect();
        let secret_hashes = match (self.secret, self.previous_secret) {
            (None, None) => lower_case(self.secret_hashes),
            (None, Some(_)) => return wrong("tenant.previousSecret", "needs secret"),
            _ if !self.secret_hashes.is_empty() => {
                return wrong("tenant.secret", "give either secret or secretHashes");
            }
            (Some(secret), previous) => {
                let previous = previous.map(|previous| stored_secret("tenant.previousSecret", previous));
                [stored_secret("tenant.secret", secret)].into_iter().chain(previous).collect::<Result<_, _>>()?
            }
        };
        let id = self.id.map(|Word(id)| id.trim().trim_matches(['{', '}']).to_ascii_lowercase());
        if id.as_deref() == Some("") {
            return wrong("tenant.id", "is empty");
        }
        Ok(v1::Tenant {
            provider: parse_keyword("tenant.provider", &self.provider.0, names)?.into(),
            id: id.unwrap_or_default(),
            secret_hashes,
            certificates: lower_case(self.certificates),
            networks: with_prefixes(self.networks),
            connector_networks: with_prefixes(self.connector_networks),
            signs_automatic_replies: self.sign_automatic_replies,
        })
    }

    pub(crate) fn readable(x: &v1::Tenant) -> Self {
        Self {
            provider: Word(Provider::of(x).map_or("", |provider| provider.name).to_owned()),
            id: (!x.id.is_empty()).then(|| Word(x.id.clone())),
            secret: None,
            previous_secret: None,
            secret_hashes: Words::of(&x.secret_hashes),
            certificates: Words::of(&x.certificates),
            networks: Words::of(&x.networks),
            connector_networks: Words::of(&x.connector_networks),
            sign_automatic_replies: x.signs_automatic_replies,
        }
    }
}
