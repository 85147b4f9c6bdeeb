//! Translates virtual(5), the recipient side of canonical(5), and aliases(5).
use super::{Domains, Router, socketmap};
use crate::{
    alias_file::{self, Member},
    config::{Entry, Key, Tables},
    names,
    translate::site::{Site, is_placeholder},
};

/// Maximum number of members of an alias.
const MAX_MEMBERS: usize = 1000;

pub(super) fn read(site: &Site<'_>, router: &Router<'_>, domains: &mut Domains) {
    let main = site.main;
    let note = "aliases of a Domain.";
    let virtual_maps = main.take("virtual_alias_maps", note);
    let mut files = virtual_maps.words();
    files.retain(|table| socketmap::parse(table).is_none());
    let canonical_tables = |name: &str| crate::translate::canonical::tables(main, name, "envelope_recipient", note);
    // Postfix applies the tables in this order, so the first to name an address decides.
    for tables in [
        canonical_tables("recipient_canonical_maps"),
        canonical_tables("canonical_maps"),
        Tables::open(main.postfix, &virtual_maps.origin, &files),
    ] {
        // A whole address is looked up before a bare user name.
        let is_whole = |entry: &&Entry| matches!(&entry.key, Key::Exact(key) if key.contains('@'));
        let (whole, others): (Vec<_>, Vec<_>) = tables.entries().partition(is_whole);
        for entry in whole.into_iter().chain(others) {
            report(site, entry, virtual_alias(site, entry, domains));
        }
    }

    let local = domains.names().filter(|name| router.is_local(domains, name));
    let local: Vec<String> = local.cloned().collect();
    if local.is_empty() {
        let note = "No served domain is delivered by local(8), which alone reads this table.";
        main.report.not_needed(&main.get("alias_maps").origin, note);
        return;
    }
    let tables = super::recipients::local_aliases(site);
    for entry in tables.entries() {
        let is_shadowed = |user: &str| {
            let first = tables.find_exact(user);
            first.is_some_and(|first| first.origin != entry.origin)
        };
        let added = match &entry.key {
            Key::Exact(user) if is_shadowed(user) => Ok(false),
            Key::Exact(user) => local_alias(site, domains, user, &local, &entry.value),
            _ => Err(PATTERN.to_owned()),
        };
        if matches!(&entry.key, Key::Exact(user) if user.starts_with("owner-")) {
            main.report.differs(&entry.origin, "An alias. It does not become the sender of its list's mail.");
        }
        report(site, entry, added);
    }
}

const PATTERN: &str = "An alias has a name, not a pattern. List the addresses, or use the alias \"*\".";

/// Whether a line was used, or why it cannot be.
type Added = Result<bool, String>;

fn report(site: &Site<'_>, entry: &Entry, added: Added) {
    let report = site.main.report;
    let origin = &entry.origin;
    match added {
        Ok(true) => report.translated(origin, "aliases of a Domain."),
        Ok(false) => report.not_needed(origin, "Another line decides for this address."),
        Err(why) => report.not_possible(origin, &why),
    }
}

fn virtual_alias(site: &Site<'_>, entry: &Entry, domains: &mut Domains) -> Added {
    let Key::Exact(key) = &entry.key else {
        return Err(PATTERN.to_owned());
    };
    let (user, names) = match key.rsplit_once('@') {
        Some((user, name)) => (user, Vec::from_iter(names::domain(name))),
        // Such a line only declares a virtual alias domain.
        None if names::domain(key).is_some_and(|name| domains.all.contains_key(&name)) => {
            return Ok(false);
        }
        None => (key.as_str(), site.own_domains.clone()),
    };
    if user.is_empty()
        && let Some(target) = entry.value.strip_prefix('@').and_then(names::domain)
        && let Some(name) = names.first()
    {
        let is_served = *name != target && domains.get_mut(&target).is_some();
        let domain = domains
            .get_mut(name)
            .filter(|_| is_served)
            .ok_or("A domain can be the alias of another only if both are served. List the addresses.")?;
        let is_new = !domain.has_catch_all();
        if is_new {
            domain.alias_of = Some(target);
            let note = "aliasOf of a Domain. An unknown user is refused, whereas Postfix accepts \
                        the mail and bounces it.";
            site.main.report.differs(&entry.origin, note);
        }
        return Ok(is_new);
    }
    add(site, domains, user, &names, &entry.value)
}

/// Adds a line of aliases(5). local(8) also applies it to the mail that a virtual alias of the same
/// name leaves at its own address.
fn local_alias(site: &Site<'_>, domains: &mut Domains, user: &str, names: &[String], value: &str) -> Added {
    let members = members(site, user, value)?;
    let mut is_used = false;
    for name in names {
        let address = format!("{user}@{name}");
        if let Some(domain) = domains.get_mut(name)
            && let Some(known) = domain.aliases.get_mut(user)
            && let Some(at) = known.iter().position(|m| m.eq_ignore_ascii_case(&address))
        {
            if known.len() - 1 + members.len() > MAX_MEMBERS {
                return Err(size_limit());
            }
            known.remove(at);
            known.retain(|member| !members.contains(member));
            known.extend_from_slice(&members);
            is_used = true;
        }
    }
    Ok(add(site, domains, user, names, value)? || is_used)
}

/// Adds the alias `user`, or the catch-all if that is empty, to those of `names` that are served.
fn add(site: &Site<'_>, domains: &mut Domains, user: &str, names: &[String], value: &str) -> Added {
    if !user.is_empty() && !names::is_local_part(user) {
        return Err("The name needs quotes. Add the alias by hand.".to_owned());
    }
    let members = members(site, user, value)?;
    let alias = if user.is_empty() { "*" } else { user };
    let mut added = Err("Only a served domain has aliases, and Postfix does not serve this one. A Domain for it \
         would also accept mail from outside, so add it only if that is acceptable."
        .to_owned());
    for name in names {
        if let Some(domain) = domains.get_mut(name) {
            let is_new = match user {
                "" => !domain.has_catch_all(),
                user => !domain.aliases.contains_key(user),
            };
            if is_new {
                domain.aliases.insert(alias.to_owned(), members.clone());
            }
            added = Ok(is_new || added == Ok(true));
        }
    }
    added
}

fn members(site: &Site<'_>, user: &str, value: &str) -> Result<Vec<String>, String> {
    let mut all = Vec::new();
    for member in alias_file::members(value) {
        match member {
            Member::Include(path) => {
                let unreadable = |why| format!("{why}. Make the file readable, and import again.");
                let text = site.main.postfix.text(&path).map_err(unreadable)?;
                all.extend(alias_file::included_members(&text));
            }
            other => all.push(other),
        }
    }
    let member = |member: &Member| {
        let word = match member {
            Member::Address(word) => word,
            Member::Unreadable(text) => return Err(format!("{text:?} is not a full address. Write user@domain.")),
            Member::Include(_) | Member::Delivery(_) => {
                return Err("Sealane delivers to no commands or files. Make this an alias on the \
                            mailbox server, or give it a Flow route to a machine that does."
                    .to_owned());
            }
        };
        let address = if word.starts_with('@') {
            site.qualify(&format!("{user}{word}"))
        } else {
            site.qualify(word.trim_start_matches('\\'))
        };
        // Sealane would send mail for a name such as `localhost` to the default route.
        address
            .filter(|address| !address.rsplit('@').next().is_some_and(is_placeholder))
            .ok_or_else(|| format!("{word:?} is not a full address. Write user@domain."))
    };
    let members: Vec<String> = all.iter().map(member).collect::<Result<_, _>>()?;
    match members.len() {
        1..=MAX_MEMBERS => Ok(members),
        _ => Err(size_limit()),
    }
}

fn size_limit() -> String {
    format!("An alias has 1 to {MAX_MEMBERS} members. Use a list server.")
}
