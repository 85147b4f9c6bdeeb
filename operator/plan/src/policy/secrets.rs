//! Resolves Secret references in policy documents. For example, `keySecretRef: { name, key }`
//! supplies the field `key`.
use super::{Verifiers, secret};
use sealane_crd::{PolicyDocument, SecretKey};
use sealane_policy::relay_policy::SECRET_SUFFIX as SUFFIX;
use serde_json::{Map, Value, json};

/// If `field` is a Secret reference, returns the field that it supplies and the Secret key that it
/// names.
fn reference<'a>(field: &'a str, value: &Value) -> Option<(&'a str, SecretKey)> {
    let of = field.strip_suffix(SUFFIX).filter(|of| !of.is_empty())?;
    let part = |name: &str| value.get(name)?.as_str().map(str::to_owned);
    let name = part("name")?;
    let key = part("key")?;
    Some((of, SecretKey { name, key }))
}

/// Collects all (Secret, key) pairs that `value` refers to, at any depth.
pub(super) fn named(value: &Value, all: &mut Vec<(String, String)>) {
    match value {
        Value::Object(fields) => {
            for (field, value) in fields {
                match reference(field, value) {
                    Some((_, r)) => all.push((r.name, r.key)),
                    None => named(value, all),
                }
            }
        }
        Value::Array(items) => items.iter().for_each(|item| named(item, all)),
        _ => {}
    }
}

/// Returns the Secret keys that a document's untyped fields refer to, each once.
pub(super) fn references_of(d: &PolicyDocument) -> Vec<SecretKey> {
    let mut all = Vec::new();
    named(&json!(d.rest), &mut all);
    all.sort();
    all.dedup();
    let reference = |(name, key)| SecretKey { name, key };
    all.into_iter().map(reference).collect()
}

/// Fills in the credential `name` of `section` from its Secret, and returns whether it names one. A
/// value in the open is refused. `path` is that of the section, for errors.
pub(super) fn fill_in(
    label: &str,
    path: &str,
    name: &str,
    section: &mut Value,
    values: &Verifiers,
) -> Result<bool, String> {
    let Value::Object(fields) = section else {
        return Ok(false);
    };
    if fields.contains_key(name) {
        return Err(format!(
            "{label}: {path}.{name}: a RelayPolicy takes no {name}, \
             because anyone who can read the resource would see it. Name a Secret with {name}{SUFFIX}"
        ));
    }
    let key = format!("{name}{SUFFIX}");
    let (Some(given), field) = (fields.remove(&key), format!("{path}.{key}")) else {
        return Ok(false);
    };
    let Some((_, reference)) = reference(&key, &given) else {
        return Err(format!("{label}: {field}: write {{ name, key }} of a Secret"));
    };
    // A Secret created from a file usually ends with a newline, which is not part of the value.
    let value = secret(label, &field, &reference, values)?.trim_end_matches(['\r', '\n']);
    if value.is_empty() {
        return Err(format!("{label}: {field}: the Secret has no {name}"));
    }
    fields.insert(name.to_owned(), json!(value));
    Ok(true)
}

/// Replaces the Secret references in `value` with their values, and rejects inline private keys.
/// `path_prefix` is the path prefix for errors, such as "sign.smime.".
pub(super) fn resolve_references(
    label: &str,
    path_prefix: &str,
    value: Value,
    values: &Verifiers,
) -> Result<Value, String> {
    match value {
        Value::Object(fields) => {
            let mut out = Map::new();
            for (field, value) in fields {
                let at = format!("{path_prefix}{field}");
                if let Some((of, r)) = reference(&field, &value) {
                    out.insert(of.to_owned(), json!(secret(label, &at, &r, values)?));
                } else {
                    let value = resolve_references(label, &format!("{at}."), value, values)?;
                    out.insert(field, value);
                }
            }
            Ok(Value::Object(out))
        }
        Value::Array(items) => {
            let items = items.into_iter().map(|item| resolve_references(label, path_prefix, item, values));
            items.collect::<Result<_, _>>().map(Value::Array)
        }
        Value::String(text) if text.contains("PRIVATE KEY") => {
            let field = path_prefix.trim_end_matches('.');
            Err(format!(
                "{label}: {field}: a RelayPolicy takes no private key, because anyone who can read the resource would \
                 see it. Put it in a Secret and name that with {field}SecretRef"
            ))
        }
        other => Ok(other),
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    #[test]
    fn a_private_key_comes_from_a_secret_and_from_nowhere_else() {
        const KEY: &str = "-----BEGIN PRIVATE KEY-----";
        let smime = |of: Value| json!({ "sign": [{ "smime": of }] });
        let document = smime(json!({ "keySecretRef": { "name": "law", "key": "tls.key" } }));
        let mut all = Vec::new();
        named(&document, &mut all);
        assert_eq!(all, [("law".to_owned(), "tls.key".to_owned())]);
        let there = Verifiers::from([(all[0].clone(), Some(KEY.to_owned()))]);
        let fill = |document, values| resolve_references("Protection \"a\"", "", document, values);
        let open = smime(json!({ "key": KEY }));
        assert_eq!(fill(document.clone(), &there).unwrap(), open);
        for (document, values) in [(document, &Verifiers::new()), (open, &there)] {
            let why = fill(document, values).unwrap_err();
            assert!(why.contains("sign.smime.keySecretRef"), "{why}");
        }
    }
}
