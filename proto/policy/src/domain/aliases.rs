//! Alias expansion.
use crate::domain::{
    ServedDomains,
    served::{CATCH_ALL, local_part},
};
use sealane_types::Mailbox;
use std::{
    borrow::Cow,
    collections::{HashMap, HashSet, VecDeque},
};

/// Maximum number of mailboxes that one alias may expand to.
const MAX_MAILBOXES: usize = 1000;

/// An alias expands to more mailboxes than allowed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("stands for more than {} mailboxes", MAX_MAILBOXES)]
pub struct TooManyMailboxes;

/// The name of a Domain document, and the local part of one of its aliases.
pub(crate) type Name<'a> = (&'a str, &'a str);

/// An item on the work stack of the expansion.
enum ExpansionStep<'a> {
    Resolve(&'a Mailbox),
    /// Marks the point at which this alias is fully expanded.
    Leave(Name<'a>),
}

/// Returns a key that is equal for identical mailboxes. Served domains ignore letter case.
pub(crate) fn identity(domains: &ServedDomains, mailbox: &Mailbox) -> String {
    match mailbox.domain() {
        Some(d) if domains.of(mailbox).is_some() => format!("{}@{d}", local_part(mailbox)),
        _ => mailbox.to_string(),
    }
}

/// Expands `named` into distinct mailboxes. An address that is no alias expands to itself. Where an
/// alias leads back to itself, it means the real mailbox, spelt as it was on the way in.
pub(crate) fn resolve(domains: &ServedDomains, named: &Mailbox) -> Result<Vec<Mailbox>, TooManyMailboxes> {
    let mut found = Vec::new();
    let mut known = HashSet::new();
    // Maps each visited alias to the address that led to it, or to `None` once fully expanded.
    let mut seen: HashMap<Name<'_>, Option<Cow<'_, Mailbox>>> = HashMap::new();
    let mut steps = vec![ExpansionStep::Resolve(named)];
    while let Some(step) = steps.pop() {
        let mailbox = match step {
            ExpansionStep::Resolve(mailbox) => domains.follow(mailbox),
            ExpansionStep::Leave(name) => {
                seen.insert(name, None);
                continue;
            }
        };
        let end = match alias(domains, &mailbox) {
            None => mailbox.into_owned(),
            Some((name, mailboxes)) => match seen.get(&name) {
                Some(Some(entered)) => real_mailbox(domains, name, entered, &mailbox),
                Some(None) => continue,
                None => {
                    seen.insert(name, Some(mailbox));
                    steps.push(ExpansionStep::Leave(name));
                    steps.extend(mailboxes.iter().rev().map(ExpansionStep::Resolve));
                    continue;
                }
            },
        };
        if known.insert(identity(domains, &end)) {
            if found.len() == MAX_MAILBOXES {
                return Err(TooManyMailboxes);
            }
            found.push(end);
        }
    }
    Ok(found)
}

/// Returns the mailbox that `member` means when it leads back to the alias `name`, which the address
/// `entered` is expanding.
fn real_mailbox(domains: &ServedDomains, (_, local): Name<'_>, entered: &Mailbox, member: &Mailbox) -> Mailbox {
    // A catch-all, and an alias for all subdomains, also match addresses other than the member's.
    let is_same = local != CATCH_ALL && entered.domain() == member.domain();
    let mailbox = if is_same { entered } else { member };
    // An alias domain has no mailboxes of its own.
    let in_target = domains.of(mailbox).and_then(|d| d.in_target(mailbox));
    in_target.unwrap_or_else(|| mailbox.clone())
}

/// Returns `named`, and every address that it leads to. Each alias is expanded once.
pub(crate) fn reachable<'a>(domains: &'a ServedDomains, named: &'a Mailbox) -> Vec<Cow<'a, Mailbox>> {
    let mut all = Vec::new();
    let mut expanded = HashSet::new();
    let mut pending = VecDeque::new();
    let mut next = Some(named);
    while let Some(mailbox) = next {
        all.extend(domains.path(mailbox));
        if let Some((name, members)) = all.last().and_then(|last| alias(domains, last))
            && expanded.insert(name)
        {
            pending.extend(members);
        }
        next = pending.pop_front();
    }
    all
}

/// Whether `mailbox` stands for other addresses.
pub(crate) fn is_alias(domains: &ServedDomains, mailbox: &Mailbox) -> bool {
    let served = domains.of(mailbox);
    served.is_some_and(|d| d.alias(mailbox).is_some() || d.redirect(mailbox).is_some())
}

/// Returns the name and the members of the alias that `mailbox` matches, if any.
pub(crate) fn alias<'a>(domains: &'a ServedDomains, mailbox: &Mailbox) -> Option<(Name<'a>, &'a [Mailbox])> {
    let served = domains.of(mailbox)?;
    let (local, mailboxes) = served.alias(mailbox)?;
    Some(((&served.name, local), mailboxes))
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;
    use sealane_records::v1;

    /// Returns a.example and b.example, with the recipient delimiter "+" and these aliases.
    fn domains(aliases: &[(&str, &[&str])]) -> ServedDomains {
        let mut domains = ServedDomains::default();
        for name in ["a.example", "b.example"] {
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
            domains.add(document);
        }
        domains
    }

    fn behind(domains: &ServedDomains, named: &str) -> Vec<String> {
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
        for other in ["ann+x@a.example", "sales@b.example", "sales@partner.example"] {
            assert_eq!(behind(&d, other), [other]);
        }
    }

    #[test]
    fn aliases_name_aliases_and_nobody_gets_it_twice() {
        let d = domains(&[
            ("all@a.example", &["sales@b.example", "it@a.example", "eve@c.example"]),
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
        let many: Vec<String> = (0..=MAX_MAILBOXES).map(|n| format!("u{n}@c.example")).collect();
        let many: Vec<&str> = many.iter().map(String::as_str).collect();
        let d = domains(&[("most@a.example", &many[1..]), ("more@a.example", &many)]);
        assert_eq!(behind(&d, "most@a.example").len(), MAX_MAILBOXES);
        let more = Mailbox::parse("more@a.example").unwrap();
        assert_eq!(resolve(&d, &more), Err(TooManyMailboxes));

        let chain: Vec<String> = (0..50_000).map(|n| format!("c{n}@a.example")).collect();
        let next: Vec<[&str; 1]> = chain[1..].iter().map(|c| [c.as_str()]).collect();
        let links = chain.iter().map(String::as_str).zip(next.iter().map(|n| &n[..]));
        let d = domains(&links.collect::<Vec<_>>());
        assert_eq!(behind(&d, "c0@a.example"), ["c49999@a.example"]);
    }
}
