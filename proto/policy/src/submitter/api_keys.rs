//! The field `apiKeys` of a Submitter, with which programs authenticate to the HTTP API.
//!
//! A signature (SigV4) is an HMAC, so relays need the secret itself and no hash can take its place.
//! It is treated like a private key: only relays are given it, and an update may omit it.
mod index;
mod revoked;
#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests;
mod unique;

pub use index::ApiKey;
pub(crate) use index::ApiKeyIndex;
pub use revoked::RevokedApiKeys;
pub(crate) use unique::UniqueApiKeys;
pub use unique::check_unique_api_keys;

use crate::{
    document::{FieldError, err},
    yaml::{ConversionError, words::Word, wrong},
};
use data_encoding::{BASE32_NOPAD, HEXLOWER};
use schemars::JsonSchema;
use sealane_records::v1::{self, document::Kind};
use serde::{Deserialize, Serialize};
use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    ops::RangeInclusive,
};

/// The largest number of keys that one submitter may have.
const MAX_API_KEYS: usize = 100;
const ID_LENGTH: RangeInclusive<usize> = 3..=128;
/// The lower bound is what defeats guessing, since a secret is checked without a slow hash.
const SECRET_LENGTH: RangeInclusive<usize> = 32..=128;

/// A key with which a program sends through the HTTP API.
#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct YamlApiKey {
    /// The access key id, which no other key of the policy may have. It has 3 to 128 letters,
    /// digits, `-`, `.` or `_`.
    id: Word,
    /// The secret access key: 32 to 128 random characters of hex or base64, such as the output of
    /// `openssl rand -hex 20`. Without it, the stored secret of this key is kept.
    #[serde(default, skip_serializing)]
    secret: Option<String>,
}

impl fmt::Debug for YamlApiKey {
    /// Omits the secret.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("YamlApiKey").field("id", &self.id).finish_non_exhaustive()
    }
}

/// Makes a key from random bytes. Its id has 20 characters and its secret has 40, as those of AWS
/// do. Both consist of letters and digits, so that they need no quoting in a shell or a URL.
pub fn new_api_key(id: &[u8; 10], secret: &[u8; 20]) -> v1::ApiKey {
    v1::ApiKey { id: format!("SEAL{}", BASE32_NOPAD.encode(id)), secret: HEXLOWER.encode(secret) }
}

/// Reads the field. An empty list is kept: it stands for a submitter that has no key at present.
pub(crate) fn stored(given: Option<Vec<YamlApiKey>>) -> Result<Option<v1::ApiKeys>, ConversionError> {
    let Some(given) = given else {
        return Ok(None);
    };
    let mut keys = Vec::new();
    for YamlApiKey { id, secret } in given {
        // A secret that was read from a file usually ends with a newline.
        let secret = secret.as_deref().map(str::trim);
        if secret == Some("") {
            let why = "is empty: leave it out to keep the stored one";
            return wrong("apiKeys.secret", why);
        }
        keys.push(v1::ApiKey { id: id.0.trim().to_owned(), secret: secret.unwrap_or_default().to_owned() });
    }
    Ok(Some(v1::ApiKeys { keys }))
}

/// Writes the field, without the secrets.
pub(crate) fn readable(submitter: &v1::SubmitterDocument) -> Option<Vec<YamlApiKey>> {
    let key = |key: &v1::ApiKey| YamlApiKey { id: Word(key.id.clone()), secret: None };
    Some(submitter.api_keys.as_ref()?.keys.iter().map(key).collect())
}

fn keys(submitter: &v1::SubmitterDocument) -> &[v1::ApiKey] {
    match &submitter.api_keys {
        Some(api_keys) => &api_keys.keys,
        None => &[],
    }
}

fn submitter(document: &v1::Document) -> Option<&v1::SubmitterDocument> {
    match &document.kind {
        Some(Kind::Submitter(submitter)) => Some(submitter),
        _ => None,
    }
}

/// Validates the keys of one submitter. No error quotes a secret, or an invalid id, which may be a
/// secret in the wrong field.
pub(crate) fn check(submitter: &v1::SubmitterDocument) -> Result<(), FieldError> {
    let keys = keys(submitter);
    if keys.len() > MAX_API_KEYS {
        return err("apiKeys", format!("has more than {MAX_API_KEYS} keys"));
    }
    let consists_of = |text: &str, symbols: &[u8]| {
        let is_allowed = |b: u8| b.is_ascii_alphanumeric() || symbols.contains(&b);
        text.bytes().all(is_allowed)
    };
    let mut ids = BTreeSet::new();
    for v1::ApiKey { id, secret } in keys {
        if !ID_LENGTH.contains(&id.len()) || !consists_of(id, b"-._") {
            let why = "needs 3 to 128 letters, digits, hyphens, dots or underscores";
            return err("apiKeys.id", why);
        }
        if !ids.insert(id) {
            return err("apiKeys.id", format!("{id} is listed twice"));
        }
        // These are the characters of a bearer token (RFC 6750 section 2.1).
        let is_valid = SECRET_LENGTH.contains(&secret.len()) && consists_of(secret, b"-._~+/=");
        if !secret.is_empty() && !is_valid {
            let why = "needs 32 to 128 random characters of hex or base64: \
                       `openssl rand -hex 20` makes a secret";
            return err("apiKeys.secret", why);
        }
    }
    Ok(())
}

/// Whether the document is a Submitter with at least one API key.
pub fn lists_api_keys(document: &v1::Document) -> bool {
    submitter(document).is_some_and(|submitter| !keys(submitter).is_empty())
}

/// Gives each Submitter without the field `apiKeys` the keys of its `stored` version, so that
/// applying a file does not remove the keys that `sealane api-key create` has made.
pub fn keep_api_keys(documents: &mut [v1::Document], stored: &[v1::Document]) {
    let with_keys = stored.iter().filter(|d| lists_api_keys(d));
    let stored: BTreeMap<&str, &v1::SubmitterDocument> =
        with_keys.filter_map(submitter).map(|old| (old.name.as_str(), old)).collect();
    for document in documents {
        if let Some(Kind::Submitter(new)) = &mut document.kind
            && new.api_keys.is_none()
            && let Some(old) = stored.get(new.name.as_str())
        {
            new.api_keys.clone_from(&old.api_keys);
        }
    }
}

/// Fills in omitted secrets from the keys with the same ids in the `stored` document of the same
/// name. Returns whether any was omitted.
///
/// A key whose secret a restore has left out stays without one, so that it blocks no other change.
pub(crate) fn keep_secrets(document: &mut v1::Document, stored: &[v1::Document]) -> Result<bool, FieldError> {
    let Some(Kind::Submitter(v1::SubmitterDocument { name, api_keys: Some(new), .. })) = &mut document.kind else {
        return Ok(false);
    };
    let mut stored = stored.iter().filter_map(submitter);
    let old = stored.find(|old| old.name == *name).map(keys);
    let mut kept = false;
    for key in new.keys.iter_mut().filter(|key| key.secret.is_empty()) {
        let Some(old) = old.unwrap_or_default().iter().find(|old| old.id == key.id) else {
            let why = format!(
                "is missing for {}, and this submitter has no such key: remove it if it was revoked, \
                 or give its secret",
                key.id
            );
            return err(&format!("Submitter/{name}: apiKeys.secret"), why);
        };
        key.secret.clone_from(&old.secret);
        kept = true;
    }
    Ok(kept)
}

/// Whether a key that both documents have has different secrets in them.
pub(crate) fn has_changed_secret(old: &v1::Document, new: &v1::Document) -> bool {
    let [old, new] = [old, new].map(|d| submitter(d).map(keys).unwrap_or_default());
    let differs = |a: &v1::ApiKey| new.iter().any(|b| a.id == b.id && a.secret != b.secret);
    old.iter().any(differs)
}
