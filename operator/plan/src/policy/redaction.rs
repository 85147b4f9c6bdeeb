//! Keeps the values of Secrets out of error messages, which end up in statuses, Events and logs.
//!
//! A `…SecretRef` can supply any field, and the parser quotes what it refuses. Searching a message
//! for the value would not do, because the parser escapes, splits and normalizes it first. A
//! message is therefore shown only if it also arises without the value. Otherwise it is reduced to
//! the name of the field.
//!
//! A route's password and a password verifier are not handled here. They are secret wherever they
//! come from, so the parser never quotes them.
use super::{PolicyFault, PolicyInput, Verifiers, convert, key_of, label_of, secrets};
use sealane_crd::{PolicyDocument, SecretKey};
use sealane_policy::document_key;
use sealane_records::v1;
use serde_json::json;

/// The values that are tried in place of the Secrets'. Most fields accept one of them.
const STAND_INS: [&str; 3] = ["", "stand-in", "stand-in-for-the-secret-of-an-api-key"];

/// Returns `why`, which [`convert`] gave for `d`, in a form that tells nothing of a Secret's value.
pub(super) fn conversion_error(d: &PolicyDocument, values: &Verifiers, why: String) -> String {
    let references = secrets::references_of(d);
    let arises_with = |stand_in: &str| {
        let mut values = values.clone();
        for r in &references {
            if let Some(Some(value)) = values.get_mut(&(r.name.clone(), r.key.clone())) {
                stand_in.clone_into(value);
            }
        }
        convert(d, &values).is_err_and(|other| other == why)
    };
    if references.is_empty() || STAND_INS.into_iter().any(arises_with) {
        return why;
    }
    let reason = why.strip_prefix(&format!("{}: ", label_of(d)));
    without_reason(d, &references, reason.unwrap_or_default())
}

/// Returns the control plane's refusal of the documents `sent`, which come from `policies`, in a
/// form that tells nothing of a Secret's value.
pub fn redacted_refusal(refusal: &str, sent: &[v1::Document], policies: &[PolicyInput]) -> String {
    let Some((key, reason)) = split_refusal(refusal, sent) else {
        return refusal.to_owned();
    };
    let mut all = policies.iter().flat_map(|p| &p.spec.documents);
    let source = all.find(|d| key_of(d) == key);
    match source.map(|d| (d, secrets::references_of(d))) {
        Some((d, references)) if !references.is_empty() => without_reason(d, &references, reason),
        _ => refusal.to_owned(),
    }
}

/// Returns the name of the RelayPolicy whose document the control plane has refused, and the fault
/// without any Secret's value. Returns `None` if the refusal names no document of `policies`.
pub fn refused_document(
    refusal: &str,
    sent: &[v1::Document],
    policies: &[PolicyInput],
) -> Option<(String, PolicyFault)> {
    let (key, reason) = split_refusal(refusal, sent)?;
    policies.iter().find_map(|p| {
        let mut documents = p.spec.documents.iter().enumerate();
        let (n, d) = documents.find(|(_, d)| key_of(d) == key)?;
        let references = secrets::references_of(d);
        let why = if references.is_empty() {
            format!("{}: {reason}", label_of(d))
        } else {
            without_reason(d, &references, reason)
        };
        let fault = PolicyFault::Invalid(format!("documents[{n}]: {why}"));
        Some((p.name.clone(), fault))
    })
}

/// Splits a refusal into its subject, which is "Kind/name" for a document, and its reason.
fn split_refusal<'a>(refusal: &'a str, sent: &[v1::Document]) -> Option<(String, &'a str)> {
    let (subject, reason) = refusal.split_once(": ")?;
    // A refusal names its document as "documents[3]" or as "Kind/name".
    let number = subject.strip_prefix("documents[");
    let number = number.and_then(|n| n.strip_suffix(']')?.parse::<usize>().ok());
    let key = number.and_then(|n| sent.get(n)).map(document_key);
    Some((key.unwrap_or_else(|| subject.to_owned()), reason))
}

/// Describes the fault of `d` by its field alone. `reason` begins with the field's path.
fn without_reason(d: &PolicyDocument, references: &[SecretKey], reason: &str) -> String {
    let path = reason.split_once(": ").map(|(path, _)| path);
    let path = path.filter(|path| is_written_in(d, path));
    let sources: Vec<String> = references.iter().map(|r| format!("key {:?} of Secret {:?}", r.key, r.name)).collect();
    format!(
        "{}: {}is not valid. The reason is not shown, because it could quote {}. \
         To see it, write the document with these values into a file, and run `sealane policy lint` on that",
        label_of(d),
        path.map_or_else(String::new, |path| format!("{path}: ")),
        sources.join(" or "),
    )
}

/// Whether every name in a path such as "rules[2].client" occurs in the RelayPolicy's own text.
fn is_written_in(d: &PolicyDocument, path: &str) -> bool {
    let text = json!(d).to_string();
    let is_index = |rest: &str| rest.strip_suffix(']').is_some_and(|n| n.parse::<u16>().is_ok());
    path.split('.').all(|part| {
        let indexed = part.split_once('[').filter(|(_, rest)| is_index(rest));
        let name = indexed.map_or(part, |(name, _)| name);
        !name.is_empty() && text.contains(name)
    })
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests;
