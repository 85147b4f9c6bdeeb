//! Describes the differences between two policies, using the YAML field names. For a secret it
//! shows only that it changed.
use crate::{directory, document_key, secrets::logins, webhook, yaml::readable};
use sealane_records::{Secret, Secrets, v1};
use serde_json::Value;
use std::{
    collections::{BTreeMap, BTreeSet},
    fmt::Write,
};

/// Maximum number of changed fields that are listed, over all documents.
const MAX_FIELDS: usize = 1000;
/// Maximum characters shown of a value. For a longer list only the differing items are shown.
const MAX_VALUE_CHARS: usize = 100;
/// The placeholder that is shown instead of a secret.
pub const HIDDEN: &str = "(hidden)";

/// Compares two sets of documents. Documents that are only in `old` are reported as removed.
pub fn compare(old: &[v1::Document], new: &[v1::Document]) -> v1::PolicyApplyReply {
    let mut known: BTreeMap<String, &v1::Document> = old.iter().map(|d| (document_key(d), d)).collect();
    let mut reply = v1::PolicyApplyReply::default();
    let mut pairs = Vec::new();
    for d in new {
        let key = document_key(d);
        match known.remove(&key) {
            None => reply.created.push(key),
            Some(old) if old == d => reply.unchanged.push(key),
            Some(old) => {
                pairs.push((old, d));
                reply.updated.push(key);
            }
        }
    }
    reply.removed = known.into_keys().collect();
    describe(&mut reply, &pairs);
    reply
}

/// Adds the changed fields of each `(old, new)` pair of documents to `reply`.
pub fn describe(reply: &mut v1::PolicyApplyReply, updated: &[(&v1::Document, &v1::Document)]) {
    for (n, (old, new)) in updated.iter().enumerate() {
        reply.changes.extend(changes(old, new));
        if reply.changes.len() >= MAX_FIELDS {
            reply.changes.truncate(MAX_FIELDS);
            let rest = updated.len() - n - 1;
            reply.more_updated = u32::try_from(rest).unwrap_or(u32::MAX);
            return;
        }
    }
}

/// Formats one change, as in `Destination/partner.example: tls.level: encrypt → secure`.
pub fn describe_change(change: &v1::PolicyFieldChange) -> String {
    let value = |v: &Option<String>| v.clone().unwrap_or_else(|| "(not set)".to_owned());
    let what = match (&change.old, &change.new) {
        (Some(old), Some(new)) if old == HIDDEN && new == HIDDEN => "changed".to_owned(),
        (None, None) => "in another order".to_owned(),
        (old, new) if change.items => {
            let gone = old.iter().map(|old| format!("without {old}"));
            let added = new.iter().map(|new| format!("with {new}"));
            gone.chain(added).collect::<Vec<_>>().join(", ")
        }
        (old, new) => format!("{} → {}", value(old), value(new)),
    };
    match change.field.as_str() {
        "" => format!("{}: something that is not shown: {what}", change.document),
        field => format!("{}: {field}: {what}", change.document),
    }
}

/// Summarises the changes for the audit log, in one line of about `max` bytes at most.
pub fn audit_summary(reply: &v1::PolicyApplyReply, max: usize) -> String {
    let mut line = String::new();
    for (n, change) in reply.changes.iter().enumerate() {
        let words = describe_change(change);
        if line.len() + words.len() > max {
            // Writing to a String cannot fail.
            let _ = write!(line, "; and {} more", reply.changes.len() - n);
            break;
        }
        line.push_str(if line.is_empty() { "" } else { "; " });
        line.push_str(&words);
    }
    line
}

/// The fields of a document that have a value, by their paths, without the secrets.
fn fields(document: &v1::Document) -> BTreeMap<String, Value> {
    let mut public = document.clone();
    public.hide(Secret::UNHASHED);
    let mut out = BTreeMap::new();
    for written in readable(&[public]) {
        if let Ok(Value::Object(all)) = serde_json::to_value(written) {
            for (name, value) in all {
                if !matches!(name.as_str(), "kind" | "name") {
                    flatten(name, value, &mut out);
                }
            }
        }
    }
    out
}

fn flatten(path: String, value: Value, out: &mut BTreeMap<String, Value>) {
    match value {
        // The key is this object's only field, and the YAML form omits it.
        Value::Object(_) if path == "sign.openpgp" => drop(out.insert(format!("{path}.key"), HIDDEN.into())),
        // The id is all that the YAML form has of an API key.
        Value::Array(keys) if path == "apiKeys" => {
            let ids = keys.iter().filter_map(|key| key.get("id")).cloned();
            out.insert(path, ids.collect());
        }
        // This field is true by default, so false is worth showing.
        Value::Bool(false) if path == "encrypt.lookUp" => drop(out.insert(path, value)),
        Value::Object(all) => {
            for (name, value) in all {
                flatten(format!("{path}.{name}"), value, out);
            }
        }
        // An explicit null, false or 0 means the same as an absent field.
        Value::Null | Value::Bool(false) => {}
        Value::Number(n) if n.as_u64() == Some(0) => {}
        value => drop(out.insert(path, value)),
    }
}

fn changes(old: &v1::Document, new: &v1::Document) -> Vec<v1::PolicyFieldChange> {
    let document = document_key(new);
    let change = |field: &str, old: Option<String>, new: Option<String>| v1::PolicyFieldChange {
        document: document.clone(),
        field: field.to_owned(),
        old,
        new,
        items: false,
    };
    let hidden = |is: bool| is.then(|| HIDDEN.to_owned());
    let before = fields(old);
    let after = fields(new);
    let names: BTreeSet<&String> = before.keys().chain(after.keys()).collect();
    let mut out = Vec::new();
    for name in names {
        let a = before.get(name);
        let b = after.get(name);
        if a == b {
            continue;
        }
        if name == "passwordVerifier" {
            // Name the field as the operator writes it, although only a verifier is stored.
            out.push(change("password", hidden(a.is_some()), hidden(b.is_some())));
            continue;
        }
        let old = a.map(text);
        let new = b.map(text);
        let long = |t: &Option<String>| t.as_ref().is_some_and(|t| t.chars().count() > MAX_VALUE_CHARS);
        out.push(match (a, b) {
            (Some(Value::Array(a)), Some(Value::Array(b))) if long(&old) || long(&new) => {
                v1::PolicyFieldChange { items: true, ..change(name, only_in(a, b), only_in(b, a)) }
            }
            (Some(Value::String(a)), Some(Value::String(b))) if long(&old) || long(&new) => {
                let (a, b) = different_part(a, b);
                change(name, Some(a), Some(b))
            }
            _ => change(name, old.map(|t| shortened(&t)), new.map(|t| shortened(&t))),
        });
    }
    // The YAML form omits the secrets of routes.
    let before = logins::route_secrets(old);
    let after = logins::route_secrets(new);
    for ((field, a), (_, b)) in before.iter().zip(&after) {
        if a != b {
            out.push(change(field, hidden(!a.is_empty()), hidden(!b.is_empty())));
        }
    }
    let a = directory::password(old);
    let b = directory::password(new);
    if a != b {
        let a = hidden(a.is_some());
        let b = hidden(b.is_some());
        out.push(change("bind.password", a, b));
    }
    if crate::submitter::api_keys::has_changed_secret(old, new) {
        out.push(change("apiKeys.secret", hidden(true), hidden(true)));
    }
    let before = webhook::secrets(old);
    let after = webhook::secrets(new);
    for ((field, a), (_, b)) in before.into_iter().zip(after) {
        if a != b {
            out.push(change(field, hidden(a.is_some()), hidden(b.is_some())));
        }
    }
    if out.is_empty() {
        out.push(change("", hidden(true), hidden(true)));
    }
    out
}

/// A value as one line.
fn text(value: &Value) -> String {
    match value {
        Value::String(s) => one_line(s),
        Value::Array(all) => {
            let all: Vec<String> = all.iter().map(text).collect();
            format!("[{}]", all.join(", "))
        }
        other => other.to_string(),
    }
}

fn one_line(s: &str) -> String {
    let visible = |c: char| {
        if c.is_control() || matches!(c, '\u{2028}' | '\u{2029}') {
            c.escape_default().to_string()
        } else {
            c.to_string()
        }
    };
    s.chars().map(visible).collect()
}

fn shortened(text: &str) -> String {
    match text.char_indices().nth(MAX_VALUE_CHARS) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text.to_owned(),
    }
}

/// Formats the items of `list` that are not in `other`. Returns `None` if there are none.
fn only_in(list: &[Value], other: &[Value]) -> Option<String> {
    let other: BTreeSet<String> = other.iter().map(text).collect();
    let only: Vec<String> = list.iter().map(text).filter(|item| !other.contains(item)).collect();
    let joined = only.join(", ");
    let shown = match joined.char_indices().nth(MAX_VALUE_CHARS) {
        Some(_) => format!("{} ({} in all)", shortened(&joined), only.len()),
        None => joined,
    };
    (!only.is_empty()).then_some(shown)
}

/// Returns excerpts of two long texts, such as certificates, from their first difference on.
fn different_part(a: &str, b: &str) -> (String, String) {
    let same = a.chars().zip(b.chars()).take_while(|(a, b)| a == b).count();
    let excerpt = |s: &str| {
        let rest: String = s.chars().skip(same).take(MAX_VALUE_CHARS / 2).collect();
        match rest.as_str() {
            "" => "…".to_owned(),
            rest => format!("…{}…", one_line(rest)),
        }
    };
    (excerpt(a), excerpt(b))
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;
    use crate::{hide_verifiers, parse_yaml};
    use v1::document::Kind;

    fn wire(yaml: &str) -> Vec<v1::Document> {
        let mut salt = 0;
        let mut salt = || {
            salt += 1;
            [salt; 16]
        };
        let read = parse_yaml(yaml, "t", &mut salt).unwrap();
        read.iter().map(|d| d.wire().clone()).collect()
    }

    fn words(old: &str, new: &str) -> Vec<String> {
        let reply = compare(&wire(old), &wire(new));
        reply.changes.iter().map(describe_change).collect()
    }

    #[test]
    fn a_removed_openpgp_key_and_a_disabled_look_up_are_named() {
        let protection = |openpgp, only_given| v1::Document {
            kind: Some(Kind::Protection(v1::ProtectionDocument {
                name: "law.example".to_owned(),
                openpgp,
                only_given,
                prefer: vec!["*".to_owned()],
                ..Default::default()
            })),
        };
        let old = protection(Some(v1::OpenpgpKey::default()), false);
        let changes = changes(&old, &protection(None, true));
        let fields: Vec<_> = changes.iter().map(|change| change.field.as_str()).collect();
        assert_eq!(fields, ["encrypt.lookUp", "sign.openpgp.key"]);
    }

    #[test]
    fn an_update_is_described_field_by_field() {
        let name = "kind: Destination\nname: partner.example\n";
        let of = |old: &str, new: &str| words(&format!("{name}{old}"), &format!("{name}{new}"));
        let output = of("tls: {level: encrypt}", "tls: {level: secure}");
        assert_eq!(output, ["Destination/partner.example: tls.level: encrypt → secure"]);
        let output = of("", "route: a.example:587\nlimits: {messagesPerMinute: 9}");
        let expected = [
            "limits.connections: (not set) → 20",
            "limits.messagesPerConnection: (not set) → 100",
            "limits.messagesPerMinute: (not set) → 9",
            "route.host: (not set) → a.example",
            "route.port: (not set) → 587",
        ];
        assert_eq!(output, expected.map(|e| format!("Destination/partner.example: {e}")));
        let output = of("retry: {delays: [1m, 2m]}", "retry: {delays: [2m, 1m]}");
        assert_eq!(output, ["Destination/partner.example: retry.delays: [1m, 2m] → [2m, 1m]"]);
    }

    #[test]
    fn a_long_list_shows_only_the_differing_items() {
        let domain = |names: &[String]| format!("kind: Domain\nname: a.example\nrecipients: [{}]\n", names.join(", "));
        let all: Vec<String> = (0..200).map(|n| format!("user{n}")).collect();
        let output = words(&domain(&all[..199]), &domain(&all[1..]));
        let expected = "Domain/a.example: recipients: without user0, with user199";
        assert_eq!(output, [expected]);
        let mut turned = all.clone();
        turned.reverse();
        let output = words(&domain(&all), &domain(&turned));
        assert_eq!(output, ["Domain/a.example: recipients: in another order"]);
    }

    #[test]
    fn a_changed_secret_is_reported_without_its_value() {
        let submitter = "kind: Submitter\nname: app\nsenders: ['*']\nnetworks: [10.0.0.0/24]\n";
        let with = |password: &str| format!("{submitter}password: {password}\n");
        let route = |password: &str| {
            format!(
                "kind: Domain\nname: a.example\n\
                 route: {{ host: b.example, login: {{ username: u, password: {password} }} }}\n"
            )
        };
        for (old, new, expected) in [
            (with("one"), with("two"), "Submitter/app: password: changed"),
            (submitter.to_owned(), with("two"), "Submitter/app: password: (not set) → (hidden)"),
            (route("one"), route("two"), "Domain/a.example: route.login.password: changed"),
        ] {
            assert_eq!(words(&old, &new), [expected]);
        }
        let mut erased = wire(&route("one"));
        crate::hide_passwords(&mut erased);
        let changes = compare(&erased, &wire(&route("two"))).changes;
        assert_eq!(describe_change(&changes[0]), "Domain/a.example: route.login.password: changed");
        let mut shown = wire(&with("one"));
        hide_verifiers(&mut shown);
        let shown = crate::to_yaml(&shown);
        assert!(!shown.contains("argon2") && !shown.contains("SCRAM"));
    }

    #[test]
    fn the_audit_summary_is_one_line_of_limited_length() {
        let route = |n: u32| format!("kind: Domain\nname: a.example\nroute: a{n}.example:{n}\n");
        let reply = compare(&wire(&route(1)), &wire(&route(2)));
        let whole = audit_summary(&reply, 1000);
        assert_eq!(whole.matches("Domain/a.example: route.").count(), 2);
        let cut = audit_summary(&reply, 70);
        assert!(cut.ends_with("; and 1 more"), "{cut}");
        assert_eq!(one_line("a\r\nb\u{2028}c"), "a\\r\\nb\\u{2028}c");
    }

    #[test]
    fn what_is_not_named_is_removed() {
        let domain = |name: &str| wire(&format!("kind: Domain\nname: {name}.example\n"));
        let old = [domain("a"), domain("b")].concat();
        let new = [domain("b"), domain("c")].concat();
        let reply = compare(&old, &new);
        assert_eq!(reply.created, ["Domain/c.example"]);
        assert_eq!(reply.unchanged, ["Domain/b.example"]);
        assert_eq!(reply.removed, ["Domain/a.example"]);
    }
}
