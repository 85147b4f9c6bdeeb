//! Turns the keys of tables into conditions, in the order in which Postfix would find them.
use super::{Condition, Field, literal};
use crate::{
    config::{Entry, Key, Tables, Test},
    names, networks,
    report::Origin,
    translate::site::Site,
};
use std::collections::HashSet;

/// The way in which Postfix searches a table.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Lookup {
    /// As in access(5): by the client's name, then by its address.
    Client,
    /// As in access(5): by the name in EHLO.
    Helo,
    /// As in access(5): `user@domain`, `domain`, `user@`.
    Access(Field),
    /// As in virtual(5): `user@domain`, `user`, `@domain`.
    Address(Field),
    /// As in transport(5), but only the keys for whole addresses.
    Recipient,
}

/// The mail that one or more table lines with the same result apply to.
#[derive(Debug, Clone)]
pub(crate) struct Selection {
    pub(crate) origins: Vec<Origin>,
    pub(crate) when: Condition,
    pub(crate) value: String,
    /// The key of the first line, unless that is a pattern.
    pub(crate) key: Option<String>,
}

/// The position of a key among the queries that Postfix makes for one address or client.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Query {
    WithExtension,
    Whole,
    BareUser,
    /// A domain with this many labels fewer than the maximum.
    Domain(usize),
    UserInAnyDomain,
    /// A network with this many host bits.
    Network(u32),
}

/// Returns a selection for each line of `tables`. For any mail, the first that matches is the one
/// that Postfix would find. Lines that can never match are reported as not needed.
pub(crate) fn select(site: &Site<'_>, tables: &Tables, lookup: Lookup) -> Vec<Selection> {
    let mut seen = HashSet::new();
    let mut found: Vec<_> = Vec::new();
    let subdomains = matches!(lookup, Lookup::Client | Lookup::Helo | Lookup::Access(_))
        && site.main.matches_subdomains("smtpd_access_maps");
    for (table, entry) in tables.numbered_entries() {
        let meaning = match &entry.key {
            Key::Exact(key) if !seen.insert(key) => None,
            Key::Exact(key) if lookup == Lookup::Recipient && !key.contains('@') => continue,
            Key::Exact(key) => exact(site, key, lookup, subdomains),
            Key::Pattern(tests) => Some((Query::Whole, pattern(tests, lookup))),
            Key::Networks(all) => {
                let when = Condition::of(Field::Client, all.iter().map(ToString::to_string));
                let when = when.filter(|_| lookup == Lookup::Client);
                when.map(|when| (Query::Network(0), when))
            }
        };
        match meaning {
            Some((query, when)) => found.push((query, table, when, entry)),
            None => {
                let note = "Postfix never finds this key here, or finds it in an earlier table.";
                site.main.report.not_needed(&entry.origin, note);
            }
        }
    }
    // Exact keys of one query are disjoint, so those with equal results can become neighbours.
    fn group(entry: &Entry) -> Option<&String> {
        matches!(entry.key, Key::Exact(_)).then_some(&entry.value)
    }
    found.sort_by_key(|(query, table, _, entry)| (*query, *table, group(entry)));
    let selection = |(_, _, when, entry): (_, _, _, &Entry)| Selection {
        origins: vec![entry.origin.clone()],
        when,
        value: entry.value.clone(),
        key: match &entry.key {
            Key::Exact(key) => Some(key.clone()),
            _ => None,
        },
    };
    found.into_iter().map(selection).collect()
}

/// Joins neighbours with the same result.
pub(crate) fn merged(selections: Vec<Selection>) -> Vec<Selection> {
    let mut merged: Vec<Selection> = Vec::new();
    for next in selections {
        if let Some(last) = merged.last_mut()
            && last.value == next.value
            && last.when.absorb(&next.when)
        {
            last.origins.extend(next.origins);
        } else {
            merged.push(next);
        }
    }
    merged
}

fn exact(site: &Site<'_>, key: &str, lookup: Lookup, subdomains: bool) -> Option<(Query, Condition)> {
    let field = match lookup {
        Lookup::Client => match networks::parse_key(key) {
            Some(network) => {
                let when = Condition::of(Field::Client, [network.to_string()])?;
                return Some((Query::Network(128 - network.prefix()), when));
            }
            None if key == "unknown" => {
                return Some((Query::Whole, Condition::test("clientName == ''")));
            }
            None => return domain(Field::ClientName, "", key, subdomains),
        },
        Lookup::Helo => {
            let other = || (Query::Whole, Condition::test(format!("helo == {}", literal(key))));
            let is_name = names::domain_pattern(key).is_some();
            return domain(Field::Helo, "", key, subdomains).or((!is_name).then(other));
        }
        Lookup::Access(field) | Lookup::Address(field) => field,
        Lookup::Recipient => Field::To,
    };
    let name = field.name();
    match (key.rsplit_once('@'), lookup) {
        (None, _) if key == "<>" => Some((Query::Whole, Condition::test(format!("{name} == ''")))),
        (Some((_, "")), Lookup::Access(_)) => {
            let test = format!("{name}.startsWith({})", literal(key));
            Some((Query::UserInAnyDomain, Condition::test(test)))
        }
        (None, Lookup::Access(_)) => domain(field, "@", key, subdomains),
        (None, _) => Some((Query::BareUser, Condition::of(field, site.own_addresses(key))?)),
        (Some(("", name)), Lookup::Address(_)) => {
            let when = Condition::of(field, [format!("@{}", names::domain(name)?)])?;
            Some((Query::Domain(0), when))
        }
        (Some((user, _)), _) => {
            let query =
                if site.delimiter.is_some_and(|c| user.contains(c)) { Query::WithExtension } else { Query::Whole };
            let when = match names::address(key) {
                Some(address) => Condition::of(field, [address])?,
                None if user.is_empty() => return None,
                None => Condition::test(format!("{name} == {}", literal(&key.replace('"', "")))),
            };
            Some((query, when))
        }
    }
}

/// With `subdomains`, the key `example.org` also matches the names below it, and `.example.org`
/// is never queried.
fn domain(field: Field, prefix: &str, key: &str, subdomains: bool) -> Option<(Query, Condition)> {
    let name = names::domain_pattern(key)?;
    let names = match (subdomains, name.starts_with('.')) {
        (true, true) => return None,
        (true, false) => vec![format!(".{name}"), name.clone()],
        (false, _) => vec![name.clone()],
    };
    let labels = name.split('.').filter(|label| !label.is_empty()).count();
    let when = Condition::of(field, names.iter().map(|name| format!("{prefix}{name}")))?;
    Some((Query::Domain(usize::MAX - labels), when))
}

fn pattern(tests: &[Test], lookup: Lookup) -> Condition {
    let all_match = |subject: &str| -> Vec<String> {
        let one = |test: &Test| {
            let not = if test.is_negated { "!" } else { "" };
            let pattern = literal(&format!("(?i){}", test.regex.as_str()));
            format!("{not}{subject}.matches({pattern})")
        };
        tests.iter().map(one).collect()
    };
    let expressions = match lookup {
        Lookup::Client if !tests.is_empty() => {
            let name = all_match("(clientName == '' ? 'unknown' : clientName)").join(" && ");
            vec![format!("({name} || {})", all_match("client").join(" && "))]
        }
        Lookup::Client | Lookup::Helo => all_match("helo"),
        Lookup::Access(field) | Lookup::Address(field) => all_match(field.name()),
        Lookup::Recipient => all_match("to"),
    };
    expressions.into_iter().fold(Condition::default(), Condition::with_test)
}
