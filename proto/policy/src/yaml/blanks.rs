//! Warnings about what a file says and its stored documents no longer show: fields without a value, empty
//! lists that mean everything, and values that lack quotes.
use super::{KindName, head, names::stored_key};
use crate::access::LIST_CONDITIONS;
use serde_json::Value;

/// The ways in which a field can be blank.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Blank {
    NoValue,
    EmptyList,
    EmptyText,
}

/// Returns the warnings about the text of a file that [`parse_yaml`](super::parse_yaml) accepts. None of them
/// quotes a value.
pub fn text_hints(text: impl AsRef<[u8]>) -> Vec<String> {
    let text = sealane_yaml::text(text.as_ref()).unwrap_or_default();
    let mut out = Vec::new();
    for document in sealane_yaml::documents(&text) {
        let mut found: Vec<String> = document.unquoted_values().map(|fault| fault.to_string()).collect();
        let fields: Value = document.parse().unwrap_or_default();
        let recipients = fields["recipients"].as_array();
        if recipients.is_some_and(|all| all.len() > 1 && all.contains(&Value::from("*"))) {
            found.push("recipients: with \"*\", the list means any: write recipients: any, or remove it".to_owned());
        }
        let mut blanks = Vec::new();
        collect(&fields, "", "", &mut blanks);
        if found.is_empty() && blanks.is_empty() {
            continue;
        }
        let Ok(head) = head(&document) else { continue };
        for (path, label, blank) in blanks {
            found.extend(meaning(head.kind, &path, blank).map(|meaning| format!("{label}: {meaning}")));
        }
        let key = stored_key(&format!("{}/{}", head.kind_name, head.name));
        out.extend(found.into_iter().map(|hint| format!("{key}: {hint}")));
    }
    out
}

/// Finds the blank fields in `value`, each with its dotted path, and with a label that also names its rule.
fn collect(value: &Value, path: &str, label: &str, out: &mut Vec<(String, String, Blank)>) {
    let mut add = |blank| out.push((path.to_owned(), label.to_owned(), blank));
    match value {
        Value::Null if !path.is_empty() => add(Blank::NoValue),
        Value::Array(items) if items.is_empty() => add(Blank::EmptyList),
        Value::String(text) if text.trim().is_empty() => add(Blank::EmptyText),
        Value::Array(items) => {
            for item in items.iter().filter(|item| item.is_object()) {
                match item["name"].as_str() {
                    Some(name) => collect(item, path, &format!("{label}: {name}:"), out),
                    None => collect(item, path, label, out),
                }
            }
        }
        // The keys of these two are the author's, and their values are read as text.
        Value::Object(_) if path == "aliases" || path.ends_with("eaders") => {}
        Value::Object(fields) => {
            for (name, value) in fields {
                let joined = |outer: &str| match outer.chars().last() {
                    None => name.clone(),
                    Some(':') => format!("{outer} {name}"),
                    Some(_) => format!("{outer}.{name}"),
                };
                collect(value, &joined(path), &joined(label), out);
            }
        }
        _ => {}
    }
}

/// Says what a blank field means, unless that is what anybody would expect.
fn meaning(kind: KindName, path: &str, blank: Blank) -> Option<&'static str> {
    let in_rule = path.strip_prefix("rules.").unwrap_or_default();
    Some(match (kind, path) {
        (KindName::Domain, "recipients") => {
            "has no entries, which means any: mail for every local part is accepted. \
             Write recipients: any if that is meant, or else [postmaster]"
        }
        (KindName::Content, "from" | "to") => {
            "an empty list covers everybody: leave it out if that is meant, or else remove the document"
        }
        (KindName::Webhook, "events" | "submitters") => {
            "has no entries, which means all: leave it out if that is meant"
        }
        (KindName::Submitter, "senders") => {
            "an empty list allows each user all own addresses: leave it out if that is meant"
        }
        (_, "rules.lists.answers" | "replies.stage" | "replies.code" | "replies.status" | "replies.words") => {
            "has no entries, so it matches any value: leave it out if that is meant"
        }
        (_, "tls.rootsPem" | "tls.pins") => {
            "has no value, so it does not restrict the server's certificate: write one, or leave it out"
        }
        _ if ["if", "fromDomain", "tls", "rate"].contains(&in_rule) => {
            "has no value, so the rule matches without this condition: write one, or remove the rule"
        }
        // The stored rule has a warning of its own.
        _ if LIST_CONDITIONS.contains(&in_rule) => return None,
        _ if blank == Blank::NoValue => "has no value, and counts as left out",
        _ => return None,
    })
}
