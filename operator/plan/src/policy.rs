//! Merges a cluster's RelayPolicies into one policy.
//!
//! The RelayPolicies are sorted by (order, name), and their documents are combined. Two documents
//! with the same kind and name are a conflict. A conflict or an invalid document rejects all of
//! them and leaves the live policy in place, because a partial policy could send mail where it must
//! not go. The order only affects status messages.
mod api_keys;
mod directory;
pub mod owners;
pub mod passwords;
pub mod readiness;
mod redaction;
pub mod release;
mod route;
mod secrets;
#[cfg(test)]
mod tests;
mod warnings;
mod webhook;

pub use redaction::{redacted_refusal, refused_document};

use sealane_crd::{PolicyDocument, RelayPolicySpec, SecretKey};
use sealane_policy::{Password, document_key, parse_with_passwords, stored_key, trusts_addresses};
use sealane_records::{
    Secret, Secrets,
    v1::{self, document::Kind},
};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};

/// The name and spec of one RelayPolicy.
#[derive(Debug, Clone, PartialEq)]
pub struct PolicyInput {
    /// `metadata.name`.
    pub name: String,
    /// The RelayPolicy's spec.
    pub spec: RelayPolicySpec,
}

/// The Secret values that documents refer to, by (Secret, key). `None` if the Secret or key does
/// not exist.
pub type Verifiers = BTreeMap<(String, String), Option<String>>;

/// What is wrong with one policy.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum PolicyFault {
    /// A document is invalid. The text names it and gives the reason.
    Invalid(String),
    /// Another policy has a document of the same kind and name.
    Conflict {
        /// The document's key, as "Kind/name".
        key: String,
        /// The name of the other RelayPolicy.
        with: String,
    },
}

/// The validation result of one RelayPolicy.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PolicyVerdict {
    /// `metadata.name`.
    pub name: String,
    /// Number of documents in the RelayPolicy.
    pub documents: u32,
    /// Everything that is wrong with it, in the order of its documents.
    pub faults: Vec<PolicyFault>,
    /// What is valid but probably a mistake.
    pub warnings: Vec<String>,
}

impl PolicyVerdict {
    /// Describes the invalid documents, or returns `None` if all are valid.
    pub fn invalid(&self) -> Option<String> {
        let all: Vec<&str> = self
            .faults
            .iter()
            .filter_map(|f| match f {
                PolicyFault::Invalid(why) => Some(why.as_str()),
                PolicyFault::Conflict { .. } => None,
            })
            .collect();
        (!all.is_empty()).then(|| all.join("; "))
    }

    /// Describes the conflicts with other RelayPolicies, or returns `None` if there are none.
    pub fn conflict(&self) -> Option<String> {
        let all: Vec<String> = self
            .faults
            .iter()
            .filter_map(|f| match f {
                PolicyFault::Conflict { key, with } => Some(format!(
                    "{key} is in RelayPolicy {:?} and in RelayPolicy {with:?}: remove it from one of them",
                    self.name
                )),
                PolicyFault::Invalid(_) => None,
            })
            .collect();
        (!all.is_empty()).then(|| all.join("; "))
    }
}

/// The result of merging all RelayPolicies of a cluster.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Merged {
    /// One verdict per RelayPolicy, sorted by (order, name).
    pub verdicts: Vec<PolicyVerdict>,
    /// The merged documents, sorted by kind and name. `None` if any RelayPolicy has a fault.
    pub documents: Option<Vec<v1::Document>>,
    /// The Submitters' passwords from Secrets. Their documents have placeholders until [`passwords::hash`].
    pub passwords: Vec<Password>,
    /// Whether a document refers to a Secret or key that does not exist.
    pub lacks_secret: bool,
}

impl Merged {
    /// Whether the policy is refused until someone corrects it. A missing Secret does not count,
    /// because another controller may be about to create it.
    pub fn is_stalled(&self) -> bool {
        self.documents.is_none() && !self.lacks_secret
    }

    /// Records a fault that the control plane has found in the RelayPolicy `name`.
    pub fn add_fault(&mut self, name: &str, fault: PolicyFault) {
        if let Some(verdict) = self.verdicts.iter_mut().find(|v| v.name == name) {
            verdict.faults.push(fault);
            self.documents = None;
        }
    }

    /// Records a fault for each document of `policies` that trusts clients by their address.
    pub fn refuse_trust_by_address(&mut self, policies: &[PolicyInput]) {
        let trusting = self.documents.iter().flatten().filter(|document| trusts_addresses(document));
        for key in Vec::from_iter(trusting.map(document_key)) {
            let why = format!(
                "{key} trusts clients by their address, which clientAddress Lost hides, and refuseTrustByAddress is set. \
                 Let them log in, with serviceAccounts or a password"
            );
            if let Some(p) = policies.iter().find(|p| p.spec.documents.iter().any(|d| key_of(d) == key)) {
                self.add_fault(&p.name, PolicyFault::Invalid(why));
            }
        }
    }

    /// Describes all faults, with the names of their RelayPolicies. Returns `None` if there are
    /// none.
    pub fn refusal(&self) -> Option<String> {
        let all: BTreeSet<String> = self
            .verdicts
            .iter()
            .flat_map(|v| {
                let invalid = v.invalid().map(|w| format!("RelayPolicy {:?}: {w}", v.name));
                [invalid, v.conflict()]
            })
            .flatten()
            .collect();
        (!all.is_empty()).then(|| all.into_iter().collect::<Vec<_>>().join("; "))
    }
}

/// Returns the (Secret, key) pairs that the documents refer to, which the caller must read before
/// [`merge`].
pub fn wanted_secrets<'a>(policies: impl IntoIterator<Item = &'a PolicyInput>) -> BTreeSet<(String, String)> {
    let mut all = Vec::new();
    for d in policies.into_iter().flat_map(|p| &p.spec.documents) {
        let verifier = d.password_verifier_secret_ref.iter();
        all.extend(verifier.map(|r| (r.name.clone(), r.key.clone())));
        secrets::named(&json!(d.route), &mut all);
        let others = secrets::references_of(d).into_iter();
        all.extend(others.map(|r| (r.name, r.key)));
    }
    all.into_iter().collect()
}

/// Validates and merges the RelayPolicies. The order of `policies` does not matter.
pub fn merge(policies: &[PolicyInput], verifiers: &Verifiers) -> Merged {
    let mut sorted: Vec<&PolicyInput> = policies.iter().collect();
    sorted.sort_by_key(|p| (p.spec.order, &p.name));
    let mut holders: BTreeMap<String, Vec<usize>> = BTreeMap::new();
    let mut documents: BTreeMap<(u8, String), v1::Document> = BTreeMap::new();
    let mut verdicts: Vec<PolicyVerdict> = Vec::new();
    let mut passwords = Vec::new();
    for (at, p) in sorted.iter().enumerate() {
        let mut faults = Vec::new();
        for (n, d) in p.spec.documents.iter().enumerate() {
            let key = key_of(d);
            let owners = holders.entry(key.clone()).or_default();
            if owners.contains(&at) {
                faults
                    .push(PolicyFault::Invalid(format!("documents[{n}]: {key} is defined twice in this RelayPolicy")));
                continue;
            }
            owners.push(at);
            match convert(d, verifiers) {
                Ok((document, password)) => {
                    passwords.extend(password);
                    let rank = d.kind as u8;
                    documents.insert((rank, document_key(&document)), document);
                }
                Err(why) => {
                    let why = redaction::conversion_error(d, verifiers, why);
                    faults.push(PolicyFault::Invalid(format!("documents[{n}]: {why}")));
                }
            }
        }
        verdicts.push(PolicyVerdict {
            name: p.name.clone(),
            documents: u32::try_from(p.spec.documents.len()).unwrap_or(u32::MAX),
            faults,
            warnings: Vec::new(),
        });
    }
    for (key, owners) in holders.iter().filter(|(_, owners)| owners.len() > 1) {
        for at in owners {
            let others = owners.iter().filter(|o| *o != at);
            for other in others {
                let with = verdicts[*other].name.clone();
                verdicts[*at].faults.push(PolicyFault::Conflict { key: key.clone(), with });
            }
        }
    }
    let documents: Vec<v1::Document> = documents.into_values().collect();
    let hints = sealane_policy::hints(&documents);
    for (verdict, policy) in verdicts.iter_mut().zip(&sorted) {
        verdict.warnings = warnings::of(policy, &hints);
    }
    let whole = verdicts.iter().all(|v| v.faults.is_empty());
    let is_missing = |key| verifiers.get(&key).is_none_or(Option::is_none);
    Merged {
        verdicts,
        passwords,
        lacks_secret: wanted_secrets(policies).into_iter().any(is_missing),
        documents: whole.then_some(documents),
    }
}

/// Returns a document's "Kind/name" key. It is normalized, so that the Unicode and A-label forms of
/// a domain count as the same name.
fn key_of(d: &PolicyDocument) -> String {
    stored_key(&format!("{}/{}", d.kind.as_str(), d.name))
}

/// Returns the words with which an error names a document.
fn label_of(d: &PolicyDocument) -> String {
    format!("{} {:?}", d.kind.as_str(), d.name)
}

/// Returns the value of the Secret key `r`. `label` and `field` name the reference in the error.
fn secret<'a>(label: &str, field: &str, r: &SecretKey, values: &'a Verifiers) -> Result<&'a str, String> {
    match values.get(&(r.name.clone(), r.key.clone())) {
        Some(Some(text)) => Ok(text),
        _ => Err(format!(
            "{label}: {field}: there is no Secret {:?} with a key {:?} that holds UTF-8 text",
            r.name, r.key
        )),
    }
}

/// Converts a document to its wire form, and validates it with the same parser as `sealane policy
/// apply`. The error may quote a Secret, and must pass through [`redaction`].
fn convert(d: &PolicyDocument, verifiers: &Verifiers) -> Result<(v1::Document, Option<Password>), String> {
    let label = label_of(d);
    if d.password.is_some() {
        return Err(format!(
            "{label}: password: a RelayPolicy takes no password, because anyone who can read the resource would see \
             it. Name a Secret with passwordSecretRef or passwordVerifierSecretRef"
        ));
    }
    webhook::check(&label, d)?;
    let mut rest = Value::Object(d.rest.clone().into_iter().collect());
    api_keys::check_references(&label, &rest)?;
    directory::resolve_bind(&label, &mut rest, verifiers)?;
    route::resolve_rules(&label, &mut rest, verifiers)?;
    let Value::Object(mut fields) = secrets::resolve_references(&label, "", rest, verifiers)? else {
        return Err(format!("{label}: must be exactly one document"));
    };
    passwords::trim(&mut fields);
    fields.insert("kind".to_owned(), json!(d.kind.as_str()));
    fields.insert("name".to_owned(), json!(d.name));
    let mut route = d.route.clone();
    if let Some(route) = &mut route {
        route::resolve(&label, route, verifiers)?;
    }
    for (name, value) in [("senders", &d.senders), ("networks", &d.networks), ("route", &route)] {
        fields.extend(value.clone().map(|value| (name.to_owned(), value)));
    }
    let verifier = match (&d.password_verifier, &d.password_verifier_secret_ref) {
        (Some(_), Some(_)) => {
            return Err(format!(
                "{label}: passwordVerifier: give either passwordVerifier or passwordVerifierSecretRef"
            ));
        }
        (Some(v), None) => Some(v.clone()),
        (None, Some(r)) => {
            let verifier = secret(&label, "passwordVerifierSecretRef", r, verifiers)?;
            Some(verifier.trim().to_owned())
        }
        (None, None) => None,
    };
    if let Some(v) = verifier {
        fields.insert("passwordVerifier".to_owned(), json!(v));
    }
    // Single-line JSON is valid YAML, and cannot contain a YAML document separator.
    let text = Value::Object(fields).to_string();
    let (mut read, mut passwords) = parse_with_passwords(&text, "document").map_err(|e| {
        let whole = e.to_string();
        let location = format!("{}:{}: ", e.file, e.line);
        let reason = whole.strip_prefix(&location).unwrap_or(&whole);
        let named = reason.strip_prefix(&format!("{label}: ")).unwrap_or(reason);
        format!("{label}: {named}")
    })?;
    match (read.pop(), read.is_empty()) {
        (Some(document), true) => Ok((document, passwords.pop())),
        _ => Err(format!("{label}: must be exactly one document")),
    }
}

/// The changes that turn the live policy into the desired one.
#[derive(Debug, Clone, PartialEq)]
pub struct PolicyChange {
    /// The documents to apply: new and changed ones, and all that contain a password or a private
    /// key.
    pub documents: Vec<v1::Document>,
    /// The sorted keys ("Kind/name") of the live documents to remove.
    pub remove: Vec<String>,
    /// Whether only secrets can differ. The control plane does not reveal them, so it has to
    /// compare them itself.
    pub only_secrets: bool,
}

/// Returns the document without its private keys or next-hop password, and whether it had any.
fn without_secrets(d: &v1::Document) -> (v1::Document, bool) {
    let mut d = d.clone();
    if let Some(Kind::DkimKey(dkim)) = &mut d.kind {
        // The control plane derives the public key and the algorithm from the private key.
        for key in &mut dkim.keys {
            key.private_key.clear();
            key.public_key.clear();
            key.algorithm = 0;
        }
        return (d, true);
    }
    let had_secret = d.hide(Secret::UNHASHED);
    (d, had_secret)
}

/// Compares the live policy with the desired one. Returns `None` if they are known to be equal.
pub fn difference(live: &[v1::Document], wanted: &[v1::Document]) -> Option<PolicyChange> {
    // Leave DKIM keys alone unless a RelayPolicy has their domain: `sealane dkim` manages the rest.
    let declared: BTreeSet<String> = wanted.iter().map(document_key).collect();
    let live: BTreeMap<String, v1::Document> = live
        .iter()
        .filter(|d| !matches!(d.kind, Some(Kind::DkimKey(_))) || declared.contains(&document_key(d)))
        .map(|d| (document_key(d), without_secrets(d).0))
        .collect();
    let mut only_secrets = true;
    let mut documents = BTreeMap::new();
    let mut kept = BTreeSet::new();
    for d in wanted {
        let key = document_key(d);
        let (visible, has_password) = without_secrets(d);
        let differs = live.get(&key) != Some(&visible);
        // An apply also replaces the secret of addresses that a restore has left out.
        if differs || has_password || sealane_policy::has_address_secret(d) {
            documents.insert(key.clone(), d.clone());
        }
        only_secrets &= !differs;
        kept.insert(key);
    }
    let remove: Vec<String> = live.into_keys().filter(|key| !kept.contains(key)).collect();
    only_secrets &= remove.is_empty();
    (!documents.is_empty() || !remove.is_empty()).then(|| PolicyChange {
        documents: documents.into_values().collect(),
        remove,
        only_secrets,
    })
}
