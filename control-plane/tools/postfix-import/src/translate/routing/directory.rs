//! Translates an ldap_table(5) of recipients into a Directory document.
use super::Router;
use crate::{
    Outcome,
    config::{assignment, logical_lines, words},
    report::Origin,
    yaml::{Fields, Value},
};
use std::collections::{BTreeMap, BTreeSet};

/// The settings that the document is made from. The others only tune Postfix's client.
const TRANSLATED: [&str; 8] = [
    "server_host",
    "server_port",
    "start_tls",
    "search_base",
    "query_filter",
    "bind",
    "bind_dn",
    "bind_pw",
];

pub(super) fn read(router: &Router<'_>, path: &str, name: &str) -> Result<Fields, String> {
    let report = router.main.report;
    let mut settings = BTreeMap::new();
    let mut origins = Vec::new();
    for (line, text) in logical_lines(&router.main.postfix.text(path)?) {
        let (key, value) = assignment(&text).unwrap_or(("(malformed)", ""));
        let origin = Origin::new(path, line, key);
        settings.insert(key.to_owned(), (origin.clone(), value.to_owned()));
        origins.push(origin);
    }
    let document = document(router, &settings, name);
    let value = |key: &str| settings.get(key).map_or("", |(_, value)| value.as_str());
    for origin in &origins {
        let (outcome, note) = match origin.item.as_str() {
            _ if document.is_err() => (Outcome::NotPossible, "Write the Directory by hand."),
            "query_filter" if is_widened(value("query_filter")) => (
                Outcome::NotPossible,
                "The filter was widened: a condition on one address attribute now lets the entry \
                 receive mail at all of them. Check `filters` and `attributes` of the Directory.",
            ),
            "scope" if !["", "sub"].contains(&value("scope").to_ascii_lowercase().as_str()) => (
                Outcome::NotPossible,
                "A Directory searches the whole subtree, so deeper entries get mail too. Exclude \
                 them with filters.recipients, or deny the bind account access to them.",
            ),
            "domain" if !value("domain").is_empty() => (
                Outcome::NotPossible,
                "The Directory is asked for every Domain that names it. Give the Domains that are \
                 not listed here other `recipients`.",
            ),
            "search_base" | "query_filter" => (
                Outcome::Translated,
                "A Directory. Postfix only checked that a recipient exists, but a Directory \
                 rewrites an entry's other addresses to its primary one, without +extension and \
                 possibly into another domain. It also expands groups unless attributes.members \
                 is empty.",
            ),
            key if TRANSLATED.contains(&key) => {
                (Outcome::Translated, "A Directory, always over TLS.")
            }
            key if key.starts_with("tls_ca_") => (
                Outcome::NotPossible,
                "Put the certificates into tls.rootsPem of the Directory.",
            ),
            "tls_cert" | "tls_key" => (Outcome::NotPossible, "A Directory binds with a password."),
            _ => (
                Outcome::NotNeeded,
                "A Directory searches the subtree for the address.",
            ),
        };
        report.record(origin, outcome, note);
    }
    document
}

fn document(
    router: &Router<'_>,
    settings: &BTreeMap<String, (Origin, String)>,
    name: &str,
) -> Result<Fields, String> {
    let get = |key: &str, default| {
        settings
            .get(key)
            .map_or(default, |(_, value)| value.as_str())
    };
    let url = |host: &str| match (host.contains("://"), host.contains(':')) {
        (true, _) => host.to_owned(),
        (false, true) => format!("ldap://{host}"),
        (false, false) => format!("ldap://{host}:{}", get("server_port", "389")),
    };
    let (filter, attributes) = split_filter(get("query_filter", "(mailacceptinggeneralid=%s)"))
        .ok_or("The query_filter does not compare attributes with the whole address, %s")?;
    let lowered = filter.to_ascii_lowercase();
    let is_microsoft = ["proxyaddresses", "samaccountname", "useraccountcontrol"];
    let schema = match is_microsoft.iter().any(|word| lowered.contains(word)) {
        true => "activeDirectory",
        false => "openldap",
    };
    if get("search_base", "").contains('%') || get("bind", "yes") == "sasl" {
        return Err("A Directory has one fixed base, and binds with a password".to_owned());
    }
    let binds = !get("bind_dn", "").is_empty() && !["no", "none"].contains(&get("bind", "yes"));
    let bind = binds.then(|| {
        let bind = Fields::default().with("dn", get("bind_dn", ""));
        match settings.get("bind_pw") {
            Some((origin, password)) => router.with_password(bind, password, origin),
            None => bind,
        }
    });
    // A table of recipients does not expand groups, so the mailbox server goes on doing that.
    let attributes = Fields::default()
        .with("addresses", Value::list(attributes))
        .with("members", Value::List(Vec::new()));
    let document = Fields::document("Directory", name)
        .with(
            "url",
            Value::list(words(get("server_host", "localhost")).into_iter().map(url)),
        )
        .with("schema", schema)
        .with("base", get("search_base", ""))
        .with_some("bind", bind)
        .with("filters", Fields::default().with("recipients", filter))
        .with("attributes", attributes);
    document.check().map(|()| document)
}

/// Returns whether `filter` compares several attributes with the address under different
/// conditions. A Directory cannot express that, because it has one filter for all attributes.
fn is_widened(filter: &str) -> bool {
    // The open parentheses, each with its position and whether it starts a conjunction.
    let mut open: Vec<(usize, bool)> = Vec::new();
    // For each comparison, the position of the innermost operand of a conjunction that holds it.
    let mut operands = BTreeSet::new();
    for (at, character) in filter.char_indices() {
        match character {
            '(' => {
                let rest = filter.get(at + 1..).unwrap_or_default();
                open.push((at, rest.trim_start().starts_with('&')));
            }
            ')' => _ = open.pop(),
            '%' => {
                let conjunction = open.iter().rposition(|(_, is_and)| *is_and);
                let operand = conjunction.and_then(|depth| open.get(depth + 1));
                operands.insert(operand.map(|(position, _)| *position));
            }
            _ => {}
        }
    }
    operands.len() > 1 && split_filter(filter).is_some_and(|(_, attributes)| attributes.len() > 1)
}

/// Returns the filter with a test for presence in place of each comparison with the address, and
/// the attributes of those comparisons.
fn split_filter(filter: &str) -> Option<(String, BTreeSet<String>)> {
    let filter = match filter.starts_with('(') {
        true => filter.to_owned(),
        false => format!("({filter})"),
    };
    let (mut rest, mut attributes) = (String::new(), BTreeSet::new());
    for piece in filter.split_inclusive(['(', ')']) {
        match piece.split_once('=').filter(|_| piece.contains('%')) {
            None => rest += piece,
            Some((attribute, value)) => {
                let is_address = ["%s)", "smtp:%s)"]
                    .iter()
                    .any(|v| v.eq_ignore_ascii_case(value));
                if !is_address || rest.ends_with("!(") {
                    return None;
                }
                rest += &format!("{attribute}=*)");
                attributes.insert(attribute.to_owned());
            }
        }
    }
    (!attributes.is_empty()).then_some((rest, attributes))
}
