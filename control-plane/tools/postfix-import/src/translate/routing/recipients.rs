//! Translates the tables that say which mailboxes exist.
use super::{Class, Domains, Router, directory, domains::Recipients};
use crate::{
    config::{Key, Tables},
    names,
    translate::{access::rejects_unlisted_recipients, listeners::Listeners, site::Site},
    yaml::PolicyFile,
};
use std::collections::BTreeMap;

const LISTS: [(Class, &str); 3] = [
    (Class::Local, "local_recipient_maps"),
    (Class::VirtualMailbox, "virtual_mailbox_maps"),
    (Class::Relay, "relay_recipient_maps"),
];

pub(super) fn read(
    site: &Site<'_>,
    router: &Router<'_>,
    domains: &mut Domains,
    policy: &mut PolicyFile,
) {
    let (main, note) = (site.main, "recipients of a Domain.");
    let is_checked = main.take("smtpd_reject_unlisted_recipient", note).is_yes()
        || Listeners::find(main)
            .mx()
            .is_some_and(|mx| rejects_unlisted_recipients(mx.scope));
    for (class, list) in LISTS {
        let parameter = main.get(list);
        let needs_list =
            |name: &String| domains.class(name) == class && router.has_next_hop(domains, name);
        if !is_checked || !domains.names().any(needs_list) {
            if !is_checked {
                set(domains, class, &Recipients::Any);
            }
            let note = "No served domain with a next hop takes its recipients from here.";
            main.report.not_needed(&parameter.origin, note);
            continue;
        }
        main.report.translated(&parameter.origin, note);
        // Aliases are accepted anyway, and their table has a format of its own.
        let aliases = main.get("alias_maps");
        let mut names = parameter.words();
        names.retain(|name| !aliases.words().contains(name));
        if let [name] = names.as_slice()
            && let Some(path) = name.trim_start_matches("proxy:").strip_prefix("ldap:")
        {
            let name = list.replace("_maps", "").replace('_', "-");
            let recipients = match directory::read(router, path, &name) {
                Ok(document) => {
                    policy.add(&document);
                    Recipients::Directory(name)
                }
                Err(why) => {
                    let note = format!(
                        "{why}. Write the Directory by hand. Until then, the next hop is asked."
                    );
                    main.report.not_possible(&parameter.origin, &note);
                    Recipients::Unknown
                }
            };
            set(domains, class, &recipients);
            continue;
        }
        let tables = Tables::open(main.postfix, &parameter.origin, &names);
        let is_complete = add_listed(site, &tables, class, domains) && tables.is_complete();
        if parameter.value.is_empty() {
            set(domains, class, &Recipients::Any);
        } else if !is_complete {
            let note = "Until then, the Domain has `recipients: ask`, which asks the next hop.";
            main.report.not_possible(&parameter.origin, note);
            set(domains, class, &Recipients::Unknown);
        }
    }
}

/// Opens `alias_maps` without the NIS table of its default, which hardly any machine has.
pub(super) fn local_aliases(site: &Site<'_>) -> Tables {
    let parameter = site.main.take("alias_maps", "aliases of a Domain.");
    let mut names = parameter.words();
    names.retain(|name| !parameter.origin.is_default() || !name.starts_with("nis:"));
    Tables::open(site.main.postfix, &parameter.origin, &names)
}

fn set(domains: &mut Domains, class: Class, recipients: &Recipients) {
    let of_class = domains.all.values_mut().filter(|d| d.class == class);
    of_class.for_each(|domain| domain.recipients = recipients.clone());
}

/// Adds the keys of `tables` to their domains. Returns whether all keys could be expressed.
fn add_listed(site: &Site<'_>, tables: &Tables, class: Class, domains: &mut Domains) -> bool {
    let report = site.main.report;
    let (mut is_complete, mut accepts_all) = (true, false);
    let mut users: BTreeMap<String, Vec<&str>> = BTreeMap::new();
    for entry in tables.entries() {
        let (user, names) = match &entry.key {
            Key::Exact(key) => match key.rsplit_once('@') {
                Some((user, name)) => (user, Vec::from_iter(names::domain(name))),
                // Such a line only declares the domain.
                None if domains.all.contains_key(key) => ("", Vec::new()),
                None => (key.as_str(), site.own_domains.clone()),
            },
            Key::Pattern(tests) if tests.is_empty() => {
                report.translated(&entry.origin, "recipients of a Domain.");
                accepts_all = true;
                continue;
            }
            _ => ("*", Vec::new()),
        };
        if !user.is_empty() && !names::is_local_part(user) {
            let note = "recipients takes plain names, not patterns or quotes. List the addresses.";
            report.not_possible(&entry.origin, note);
            is_complete = false;
            continue;
        }
        report.not_needed(
            &entry.origin,
            "This table is not consulted for that domain.",
        );
        for name in names.into_iter().filter(|n| domains.class(n) == class) {
            report.translated(&entry.origin, "recipients of a Domain.");
            users.entry(name).or_default().push(user);
        }
    }
    for (name, users) in users {
        if let Some(domain) = domains.get_mut(&name) {
            domain.recipients = match users.contains(&"") {
                true => Recipients::Any,
                false => Recipients::Listed(users.into_iter().map(str::to_owned).collect()),
            };
        }
    }
    if accepts_all {
        set(domains, class, &Recipients::Any);
    }
    is_complete
}
