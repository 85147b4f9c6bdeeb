use super::*;
use crate::policy::merge;
use serde_json::Value;
use std::collections::BTreeSet;

/// Values that the parser quotes, escapes, splits or normalizes. Each contains `MARK`.
const VALUES: [&str; 9] = [
    "qzx7",
    "QZX7 and more\n",
    "a: qzx7: \"b\"",
    "qzx7@@ü..example",
    "qzx7\u{7f}\u{85}\u{2028}",
    "from == qzx7(",
    "$qzx7$v=19$m=1$qzx7$qzx7",
    "$argon2id$v=19$qzx7=1$c2FsdHNhbHQ$qzx7",
    "-----BEGIN QZX7-----\nqzx7\n-----END QZX7-----\n",
];
const MARK: &str = "qzx7";

fn reference() -> Value {
    json!({ "name": "vault", "key": "entry" })
}

fn input(document: Value) -> Option<[PolicyInput; 1]> {
    let spec = json!({ "clusterRef": { "name": "mail" }, "documents": [document] });
    let spec = serde_json::from_value(spec).ok()?;
    let name = "p".to_owned();
    Some([PolicyInput { name, spec }])
}

fn values(value: &str) -> Verifiers {
    let at = ("vault".to_owned(), "entry".to_owned());
    Verifiers::from([(at, Some(value.to_owned()))])
}

fn refusal(document: Value, value: &str) -> Option<String> {
    merge(&input(document)?, &values(value)).refusal()
}

/// Returns one value for each field below the JSON Schema `node`, in which that field is a
/// reference. `path` names the definitions that are being expanded.
fn with_each_field(root: &Value, node: &Value, path: &[&str]) -> Vec<Value> {
    if let Some(target) = node["$ref"].as_str() {
        if path.contains(&target) {
            return Vec::new();
        }
        let definition = root.pointer(target.trim_start_matches('#')).unwrap();
        return with_each_field(root, definition, &[path, &[target]].concat());
    }
    let mut all = Vec::new();
    for choice in ["oneOf", "anyOf", "allOf"] {
        for form in node[choice].as_array().into_iter().flatten() {
            all.extend(with_each_field(root, form, path));
        }
    }
    for key in ["then", "items"].into_iter().filter(|k| node[k].is_object()) {
        let inner = with_each_field(root, &node[key], path).into_iter();
        all.extend(inner.map(|v| if key == "items" { json!([v]) } else { v }));
    }
    for (name, field) in node["properties"].as_object().into_iter().flatten() {
        all.push(json!({ format!("{name}SecretRef"): reference() }));
        let inner = with_each_field(root, field, path).into_iter();
        all.extend(inner.map(|value| json!({ name: value })));
    }
    all
}

/// Adds the fields of `more` to `document`. A reference replaces the field that it supplies.
fn add(document: &mut Value, more: &Value) {
    match (document, more) {
        (Value::Object(fields), Value::Object(more)) => {
            for (name, value) in more {
                name.strip_suffix("SecretRef").map(|of| fields.remove(of));
                add(fields.entry(name).or_insert(Value::Null), value);
            }
        }
        (Value::Array(items), Value::Array(more)) if !items.is_empty() => {
            add(&mut items[0], &more[0]);
        }
        (other, _) => *other = more.clone(),
    }
}

#[test]
fn no_field_of_any_kind_repeats_the_value_of_its_secret() {
    let name = "a.example";
    let valid = [
        json!({ "kind": "Domain", "name": name }),
        json!({ "kind": "Submitter", "name": "app", "senders": ["*"], "networks": ["10.0.0.0/24"] }),
        json!({ "kind": "Destination", "name": name, "tls": { "level": "secure" },
            "route": { "host": name, "login": { "username": "u", "passwordSecretRef": reference() } } }),
        json!({ "kind": "Destination", "name": name, "tls": { "level": "fingerprint" } }),
        json!({ "kind": "Content", "name": "c", "to": "@a.example", "encrypted": "smime" }),
        json!({ "kind": "Protection", "name": name }),
        json!({ "kind": "Access", "name": "a", "rules": [{ "name": "r", "if": "true", "then": "reject" }] }),
    ];
    let schema = sealane_policy::schema();
    let schema = serde_json::to_value(schema).unwrap();
    let mut fields = with_each_field(&schema, &schema, &[]);
    fields.push(json!({ "aliases": { "infoSecretRef": reference() } }));
    let fields: BTreeSet<String> = fields.iter().map(Value::to_string).collect();
    let mut kinds_that_quote = BTreeSet::new();
    for (document, field) in valid.iter().flat_map(|d| fields.iter().map(move |f| (d, f))) {
        let mut document = document.clone();
        add(&mut document, &serde_json::from_str(field).unwrap());
        let Some(input) = input(document.clone()) else {
            continue;
        };
        let d = &input[0].spec.documents[0];
        for value in VALUES {
            let has_mark = |text: &str| text.to_lowercase().contains(MARK);
            if convert(d, &values(value)).is_err_and(|why| has_mark(&why)) {
                kinds_that_quote.insert(d.kind.as_str());
                let shown = merge(&input, &values(value)).refusal().unwrap();
                assert!(!has_mark(&shown), "{document}: {shown}");
            }
        }
    }
    assert_eq!(kinds_that_quote.len(), 6, "vacuous: {kinds_that_quote:?}");
}

#[test]
fn a_hidden_reason_leaves_the_field_and_the_secret_named() {
    let document = json!({ "kind": "Destination", "name": "*", "tls": { "levelSecretRef": reference() } });
    let why = refusal(document, MARK).unwrap();
    let expected = "documents[0]: Destination \"*\": tls.level: is not valid. The reason is not shown, \
        because it could quote key \"entry\" of Secret \"vault\". To see it";
    assert!(why.contains(expected), "{why}");
}

#[test]
fn a_fault_that_does_not_depend_on_the_secret_keeps_its_reason() {
    let document = json!({ "kind": "Domain", "name": "a.example",
        "recipientsSecretRef": reference(), "colour": "red" });
    let why = refusal(document.clone(), MARK).unwrap();
    assert!(why.contains("colour") && !why.contains("not shown"), "{why}");
    let missing = merge(&input(document).unwrap(), &Verifiers::new());
    let why = missing.refusal().unwrap();
    assert!(why.contains("there is no Secret \"vault\""), "{why}");
}

#[test]
fn a_refusal_by_the_control_plane_loses_its_reason_if_the_document_has_a_reference() {
    let redacted = |recipients: &str, refusal: &str| {
        let value = match recipients {
            "recipients" => json!("any"),
            _ => reference(),
        };
        let document = json!({ "kind": "Domain", "name": "a.example", recipients: value });
        let input = input(document).unwrap();
        let sent = merge(&input, &values("any")).documents.unwrap();
        redacted_refusal(refusal, &sent, &input)
    };
    for (refusal, begins) in [
        ("documents[0]: recipients: qzx7", "recipients: is not valid"),
        ("Domain/a.example: recipients: qzx7", "recipients: is not"),
        ("documents[0]: qzx7: is wrong", "is not valid"),
        ("documents[0]: recipients[qzx7]: is wrong", "is not valid"),
    ] {
        let shown = redacted("recipientsSecretRef", refusal);
        let begins = format!("Domain \"a.example\": {begins}");
        assert!(shown.starts_with(&begins), "{shown}");
        assert!(!shown.contains(MARK), "{shown}");
        assert_eq!(redacted("recipients", refusal), refusal);
    }
    let other = "documents: the policy would have 65.0 MiB";
    assert_eq!(redacted("recipientsSecretRef", other), other);
}

#[test]
fn a_refusal_by_the_control_plane_is_a_fault_of_the_policy_that_has_the_document() {
    let document = json!({ "kind": "Domain", "name": "a.example", "recipientsSecretRef": reference() });
    let input = input(document).unwrap();
    let valid = merge(&input, &values("any"));
    let sent = valid.documents.clone().unwrap();
    for refusal in ["documents[0]: qzx7", "Domain/a.example: qzx7"] {
        let (name, fault) = refused_document(refusal, &sent, &input).unwrap();
        let mut merged = valid.clone();
        merged.add_fault(&name, fault);
        assert_eq!(merged.documents, None);
        let shown = merged.refusal().unwrap();
        let begins = "RelayPolicy \"p\": documents[0]: Domain \"a.example\": is not valid";
        assert!(shown.starts_with(begins), "{shown}");
        assert!(!shown.contains(MARK), "{shown}");
    }
    for other in ["permission denied", "Domain/b.example: is wrong"] {
        assert_eq!(refused_document(other, &sent, &input), None);
    }
}
