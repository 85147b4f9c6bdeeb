//! Alias expansion.
use crate::served::{ServedDomain, local_part};
use sealane_types::{DomainName, Mailbox};
use std::collections::{BTreeMap, HashMap, HashSet};

/// Maximum number of mailboxes that one alias may expand to.
const MAX_MAILBOXES: usize = 1000;

/// An alias expands to more mailboxes than allowed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("stands for more than {} mailboxes", MAX_MAILBOXES)]
pub struct TooManyMailboxes;

type Domains = BTreeMap<String, ServedDomain>;
/// Domain and local part of an alias.
type Name<'a> = (&'a str, &'a str);

/// An item on the work stack of the expansion.
enum ExpansionStep<'a> {
    Resolve(&'a Mailbox),
    /// Marks the point at which this alias is fully expanded.
    Leave(Name<'a>),
}

/// Returns a key that is equal for identical mailboxes. Served domains ignore letter case.
pub(crate) fn identity(domains: &Domains, mailbox: &Mailbox) -> String {
    match mailbox.domain() {
        Some(d) if domains.contains_key(d.as_str()) => format!("{}@{d}", local_part(mailbox)),
        _ => mailbox.to_string(),
    }
}

/// Expands `named` into distinct mailboxes. An address that is no alias expands to itself. Where an
/// alias leads back to itself, it means the real mailbox, spelt as it was on the way in.
pub(crate) fn resolve(
    domains: &Domains,
    named: &Mailbox,
) -> Result<Vec<Mailbox>, TooManyMailboxes> {
    let mut found = Vec::new();
    let mut known = HashSet::new();
    // Maps each visited alias to the address that led to it, or to `None` once fully expanded.
    let mut seen: HashMap<Name<'_>, Option<&Mailbox>> = HashMap::new();
    let mut steps = vec![ExpansionStep::Resolve(named)];
    while let Some(step) = steps.pop() {
        let mailbox = match step {
            ExpansionStep::Resolve(mailbox) => mailbox,
            ExpansionStep::Leave(name) => {
                seen.insert(name, None);
                continue;
            }
        };
        let end = match alias(domains, mailbox) {
            None => mailbox,
            Some((name, mailboxes)) => match seen.get(&name).copied() {
                Some(Some(itself)) => itself,
                Some(None) => continue,
                None => {
                    seen.insert(name, Some(mailbox));
                    steps.push(ExpansionStep::Leave(name));
                    steps.extend(mailboxes.iter().rev().map(ExpansionStep::Resolve));
                    continue;
                }
            },
        };
        if known.insert(identity(domains, end)) {
            if found.len() == MAX_MAILBOXES {
                return Err(TooManyMailboxes);
            }
            found.push(end.clone());
        }
    }
    Ok(found)
}

/// Returns `named`, and the members of every alias that it leads to. Each alias is expanded once.
pub(crate) fn reachable<'a>(domains: &'a Domains, named: &'a Mailbox) -> Vec<&'a Mailbox> {
    let (mut all, mut expanded) = (vec![named], HashSet::new());
    let mut next = 0;
    while let Some(mailbox) = all.get(next) {
        if let Some((name, members)) = alias(domains, mailbox)
            && expanded.insert(name)
        {
            all.extend(members);
        }
        next += 1;
    }
    all
}

pub(crate) fn is_alias(domains: &Domains, mailbox: &Mailbox) -> bool {
    alias(domains, mailbox).is_some()
}

fn alias<'a>(domains: &'a Domains, mailbox: &Mailbox) -> Option<(Name<'a>, &'a [Mailbox])> {
    let domain = mailbox.domain().map(DomainName::as_str)?;
    let (domain, served) = domains.get_key_value(domain)?;
    let (local, mailboxes) = served.alias(mailbox)?;
    Some(((domain, local), mailboxes))
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;
    use sealane_records::v1;

    /// Returns a.example and b.example, with the recipient delimiter "+" and these aliases.
    fn domains(aliases: &[(&str, &[&str])]) -> Domains {
        let domain = |name: &str| {
            let document = v1::DomainDocument {
                name: name.to_owned(),
                recipient_delimiter: "+".into(),
                aliases: aliases
                    .iter()
                    .filter_map(|(alias, mailboxes)| {
                        let (local, domain) = alias.split_once('@')?;
                        (domain == name).then(|| v1::Alias {
                            local_part: local.to_owned(),
                            mailboxes: mailboxes.iter().map(ToString::to_string).collect(),
                        })
                    })
                    .collect(),
                ..Default::default()
            };
            (name.to_owned(), ServedDomain::new(document))
        };
        ["a.example", "b.example"].map(domain).into()
    }

    fn behind(domains: &Domains, named: &str) -> Vec<String> {
        let found = resolve(domains, &Mailbox::parse(named).unwrap()).unwrap();
        found.iter().map(ToString::to_string).collect()
    }

    #[test]
    fn an_alias_is_replaced_by_its_mailboxes() {
        let d = domains(&[("sales@a.example", &["Ann@A.example", "bob@partner.example"])]);
        for named in ["sales@a.example", "SALES@a.example", "sales+x@a.example"] {
            let found = behind(&d, named);
            assert_eq!(found, ["Ann@a.example", "bob@partner.example"], "{named}");
        }
        for other in [
            "ann+x@a.example",
            "sales@b.example",
            "sales@partner.example",
        ] {
            assert_eq!(behind(&d, other), [other]);
        }
    }

    #[test]
    fn aliases_name_aliases_and_nobody_gets_it_twice() {
        let d = domains(&[
            (
                "all@a.example",
                &["sales@b.example", "it@a.example", "eve@c.example"],
            ),
            ("sales@b.example", &["ann@a.example", "it@a.example"]),
            ("it@a.example", &["bob@a.example", "ANN@a.example"]),
        ]);
        let found = behind(&d, "all@a.example");
        assert_eq!(found, ["ann@a.example", "bob@a.example", "eve@c.example"]);
    }

    #[test]
    fn an_alias_that_leads_back_to_itself_means_the_mailbox() {
        let d = domains(&[
            ("ann@a.example", &["ann@a.example", "archive@c.example"]),
            ("x@a.example", &["y@b.example"]),
            ("y@b.example", &["x@a.example"]),
            ("z@a.example", &["x@a.example", "y@b.example"]),
        ]);
        for (named, found) in [
            // The extension is kept for the real mailbox of the same name.
            ("Ann+news@a.example", "Ann+news@a.example archive@c.example"),
            ("x@a.example", "x@a.example"),
            ("y@b.example", "y@b.example"),
            ("z@a.example", "x@a.example"),
        ] {
            assert_eq!(behind(&d, named).join(" "), found, "{named}");
        }
    }

    #[test]
    fn there_is_a_bound_to_what_an_alias_stands_for_and_none_to_its_depth() {
        let many: Vec<String> = (0..=MAX_MAILBOXES)
            .map(|n| format!("u{n}@c.example"))
            .collect();
        let many: Vec<&str> = many.iter().map(String::as_str).collect();
        let d = domains(&[("most@a.example", &many[1..]), ("more@a.example", &many)]);
        assert_eq!(behind(&d, "most@a.example").len(), MAX_MAILBOXES);
        let more = Mailbox::parse("more@a.example").unwrap();
        assert_eq!(resolve(&d, &more), Err(TooManyMailboxes));

        let chain: Vec<String> = (0..50_000).map(|n| format!("c{n}@a.example")).collect();
        let next: Vec<[&str; 1]> = chain[1..].iter().map(|c| [c.as_str()]).collect();
        let links = chain
            .iter()
            .map(String::as_str)
            .zip(next.iter().map(|n| &n[..]));
        let d = domains(&links.collect::<Vec<_>>());
        assert_eq!(behind(&d, "c0@a.example"), ["c49999@a.example"]);
    }
}
