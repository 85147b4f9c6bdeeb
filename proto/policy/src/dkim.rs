//! DkimKey documents: the keys that sign a domain's mail. Only relays receive the private keys.
use crate::{
    document::{FieldError, err, name_is_domain},
    yaml::{ConversionError, KindName, names::stored_domain, words::Word, wrong},
};
use data_encoding::BASE64;
use schemars::JsonSchema;
use sealane_records::v1::{
    self,
    dkim_key::{Algorithm, State},
};
use sealane_types::{DomainName, with_parents};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// Maximum keys per domain, including pending and retired ones.
const MAX_KEYS: usize = 16;
/// Maximum active keys. Each signs every message, and receivers check only a few signatures.
const MAX_ACTIVE_KEYS: usize = 4;
/// Maximum size of a PEM private key in bytes.
const MAX_KEY_BYTES: usize = 16 << 10;

const ALGORITHMS: [(&str, Algorithm); 2] = [("rsa", Algorithm::Rsa), ("ed25519", Algorithm::Ed25519)];
const STATES: [(&str, State); 3] =
    [("pending", State::Pending), ("active", State::Active), ("retired", State::Retired)];

/// The keys that sign a domain's mail. See docs/policy.md#dkim-signed-mail.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct YamlDkimKey {
    kind: KindName,
    /// The signing domain.
    name: String,
    /// Whether the keys also sign for subdomains that have no document of their own. Default:
    /// `false`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    subdomains: bool,
    /// The domain's keys. Up to four can be active.
    keys: Vec<YamlKey>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct YamlKey {
    /// The name of the key. Its DNS record is at `SELECTOR._domainkey.DOMAIN`.
    selector: Word,
    /// `rsa` (2048 bits) or `ed25519`. Not all receivers support Ed25519, so keep an RSA key as
    /// well. Default: `rsa`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    algorithm: Option<String>,
    /// `active` signs, `pending` waits for its DNS record, and `retired` no longer signs. Default:
    /// `active`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    state: Option<String>,
    /// The key in PEM format. It is never shown. If you omit it, the stored key is kept, or the
    /// cluster generates one.
    #[serde(default, skip_serializing)]
    private_key: Option<String>,
    /// The `p=` value of the DNS record, as `sealane policy get` shows it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    public_key: Option<String>,
    /// The last day on which a retired key's record is needed, as `sealane policy get` shows it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    published_until: Option<String>,
}

/// Omits the private key.
impl std::fmt::Debug for YamlKey {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("YamlKey").field("selector", &self.selector).finish_non_exhaustive()
    }
}

/// Looks up a keyword in `known`. An absent keyword gives the default value.
fn named<T: Copy + Default>(field: &str, given: Option<&str>, known: &[(&str, T)]) -> Result<T, ConversionError> {
    let Some(given) = given else {
        return Ok(T::default());
    };
    let found = known.iter().find(|(name, _)| *name == given);
    found.map(|(_, value)| *value).map_or_else(
        || {
            let names: Vec<&str> = known.iter().map(|(name, _)| *name).collect();
            let names = names.join(", ");
            wrong(field, format!("{given:?} is unknown: write one of {names}"))
        },
        Ok,
    )
}

fn name_of<T: PartialEq>(value: &T, known: &[(&str, T)]) -> Option<String> {
    let found = known.iter().find(|(_, v)| v == value);
    found.map(|(name, _)| (*name).to_owned())
}

impl YamlDkimKey {
    pub(crate) fn into_wire(self) -> Result<v1::DkimKeyDocument, ConversionError> {
        let keys = self.keys.into_iter().map(YamlKey::into_wire);
        Ok(v1::DkimKeyDocument {
            name: stored_domain(&self.name).or_else(|e| wrong("name", e))?,
            subdomains: self.subdomains,
            keys: keys.collect::<Result<_, _>>()?,
        })
    }

    /// Converts a document to its YAML form, without private keys.
    pub(crate) fn readable(document: &v1::DkimKeyDocument) -> Self {
        Self {
            kind: KindName::DkimKey,
            name: document.name.clone(),
            subdomains: document.subdomains,
            keys: document.keys.iter().map(YamlKey::readable).collect(),
        }
    }
}

impl YamlKey {
    fn into_wire(self) -> Result<v1::DkimKey, ConversionError> {
        let algorithm = named("keys.algorithm", self.algorithm.as_deref(), &ALGORITHMS)?;
        let state = named("keys.state", self.state.as_deref(), &STATES)?;
        if self.private_key.as_ref().is_some_and(|k| k.trim().is_empty()) {
            return wrong(
                "keys.privateKey",
                "is empty: leave the line out to keep the stored key, or to have one made",
            );
        }
        let public = self.public_key.unwrap_or_default();
        let public: String = public.split_ascii_whitespace().collect();
        Ok(v1::DkimKey {
            selector: self.selector.0.to_ascii_lowercase(),
            algorithm: algorithm.into(),
            state: state.into(),
            private_key: self.private_key.unwrap_or_default(),
            public_key: BASE64.decode(public.as_bytes()).or_else(|e| wrong("keys.publicKey", e))?.into(),
            published_until: self.published_until.unwrap_or_default(),
        })
    }

    fn readable(key: &v1::DkimKey) -> Self {
        Self {
            selector: Word(key.selector.clone()),
            algorithm: name_of(&key.algorithm(), &ALGORITHMS),
            state: name_of(&key.state(), &STATES),
            private_key: None,
            public_key: (!key.public_key.is_empty()).then(|| BASE64.encode(&key.public_key)),
            published_until: (!key.published_until.is_empty()).then(|| key.published_until.clone()),
        }
    }
}

/// Whether the key is active, and so signs outgoing mail.
pub fn in_use(key: &v1::DkimKey) -> bool {
    matches!(key.state(), State::Active | State::Unspecified)
}

fn is_date(text: &str) -> bool {
    let form = |(n, c): (usize, u8)| match n {
        4 | 7 => c == b'-',
        _ => c.is_ascii_digit(),
    };
    text.len() == 10 && text.bytes().enumerate().all(form)
}

/// Validates a DkimKey document. Errors never quote a private key.
pub(crate) fn check(x: &v1::DkimKeyDocument) -> Result<(), FieldError> {
    name_is_domain("name", &x.name)?;
    if x.keys.is_empty() || x.keys.len() > MAX_KEYS {
        return err("keys", format!("needs 1 to {MAX_KEYS} keys"));
    }
    let signing = x.keys.iter().filter(|k| in_use(k)).count();
    if signing > MAX_ACTIVE_KEYS {
        return err("keys", format!("{signing} are active, and {MAX_ACTIVE_KEYS} may be: each signs every message"));
    }
    let mut seen = BTreeSet::new();
    for key in &x.keys {
        let selector = &key.selector;
        let name = format!("{selector}._domainkey.{}", x.name);
        if DomainName::parse(&name).map_or(true, |n| n.as_str() != name) {
            return err("keys.selector", format!("{selector:?}: write letters, digits and hyphens, such as \"2026a\""));
        }
        if !seen.insert(selector) {
            return err("keys.selector", format!("{selector:?} stands there twice"));
        }
        if Algorithm::try_from(key.algorithm).is_err() || State::try_from(key.state).is_err() {
            return err("keys", format!("{selector:?}: algorithm or state unknown"));
        }
        if key.private_key.len() > MAX_KEY_BYTES {
            return err("keys.privateKey", format!("{selector:?}: longer than {MAX_KEY_BYTES} bytes"));
        }
        if !key.published_until.is_empty() && !is_date(&key.published_until) {
            return err("keys.publishedUntil", format!("{selector:?}: write a date, such as 2026-12-31"));
        }
    }
    Ok(())
}

/// The DkimKey documents of one policy revision.
#[derive(Debug, Clone, Default)]
pub struct DkimKeys {
    documents: BTreeMap<String, v1::DkimKeyDocument>,
}

impl DkimKeys {
    pub(crate) fn add(&mut self, document: v1::DkimKeyDocument) {
        self.documents.insert(document.name.clone(), document);
    }

    /// Whether the policy has any DkimKey document.
    pub fn any(&self) -> bool {
        !self.documents.is_empty()
    }

    /// Returns the DkimKey document for `domain`, which may have U-labels: its own, or that of the
    /// nearest parent domain that signs for subdomains.
    pub fn of(&self, domain: &str) -> Option<&v1::DkimKeyDocument> {
        let domain = stored_domain(domain).ok()?.to_ascii_lowercase();
        let above =
            with_parents(&domain).skip(1).filter_map(|parent| self.documents.get(parent)).find(|d| d.subdomains);
        self.documents.get(&domain).or(above)
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use crate::{PolicySnapshot, hide_private_keys, parse_yaml, to_yaml};
    use sealane_records::v1;

    fn documents(yaml: &str) -> Result<Vec<v1::Document>, String> {
        let read = parse_yaml(yaml, "t", &mut || [7; 16]).map_err(|e| e.to_string())?;
        Ok(read.iter().map(|d| d.wire().clone()).collect())
    }

    #[test]
    fn a_private_key_is_read_and_never_shown() {
        let yaml = "kind: DkimKey\nname: Bücher.example\nsubdomains: true\nkeys:\n\
            - selector: 2026\n  algorithm: ed25519\n  privateKey: SECRET\n\
            - selector: old\n  state: retired\n  publicKey: AAAA\n  publishedUntil: 2026-12-31\n";
        let mut read = documents(&yaml.replace("Bücher", "bücher")).unwrap();
        assert!(!format!("{read:?}").contains("SECRET"));
        let shown = to_yaml(&read);
        assert!(shown.contains("2026") && !shown.contains("SECRET"), "{shown}");
        read.iter_mut().for_each(hide_private_keys);
        assert_eq!(documents(&shown).unwrap(), read);
    }

    #[test]
    fn errors_about_a_key_name_the_field() {
        let with = |key: &str| {
            let yaml = format!("kind: DkimKey\nname: a.example\nkeys:\n- {key}\n");
            documents(&yaml).unwrap_err()
        };
        for (key, why) in [
            ("{selector: a b}", "t:4: DkimKey \"a.example\": keys.selector: \"a b\""),
            ("{selector: a, state: on}", "keys.state: \"on\" is unknown: write one of pending, active"),
            ("{selector: a, algorithm: dsa}", "keys.algorithm: \"dsa\" is unknown"),
            ("{selector: a}\n- {selector: A}", "keys.selector: \"a\" stands there twice"),
            ("{selector: a, publishedUntil: soon}", "keys.publishedUntil: \"a\": write a date"),
            ("{selector: a, privateKey: ''}", "keys.privateKey: is empty"),
        ] {
            let error = with(key);
            assert!(error.contains(why), "{error}");
        }
    }

    #[test]
    fn the_own_document_of_a_domain_comes_before_that_of_its_parent() {
        let key = |name: &str, subdomains| {
            format!("kind: DkimKey\nname: {name}\nsubdomains: {subdomains}\nkeys: [{{selector: s}}]\n")
        };
        let all = [key("a.example", true), key("b.a.example", false), key("c.example", false)];
        let policy = PolicySnapshot::new(1, documents(&all.join("---\n")).unwrap()).unwrap();
        let signs = |domain: &str| policy.dkim_keys().of(domain).map(|d| d.name.as_str());
        assert_eq!(signs("A.example"), Some("a.example"));
        assert_eq!(signs("b.a.example"), Some("b.a.example"));
        assert_eq!(signs("x.b.a.example"), Some("a.example"));
        assert_eq!(signs("x.c.example"), None);
        assert_eq!(signs("aa.example"), None);
    }
}
