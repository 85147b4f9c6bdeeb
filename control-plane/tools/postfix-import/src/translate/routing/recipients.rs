//! Translates the tables that say which mailboxes exist.
use super::{Class, Domains, Router, directory, domains::Recipients, socketmap};
use crate::{
    config::{Key, Scope, Tables, without_type},
    names,
    report::Origin,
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
    listeners: &Listeners<'_>,
    router: &Router<'_>,
    domains: &mut Domains,
    policy: &mut PolicyFile,
) {
    let main = site.main;
    let note = "recipients of a Domain.";
    let server = listeners.mx().map_or(main, |mx| mx.scope);
    let is_checked =
        server.take("smtpd_reject_unlisted_recipient", note).is_yes() || rejects_unlisted_recipients(server);
    let virtual_maps = main.get("virtual_alias_maps");
    let mut alias_sockets = virtual_maps.words();
    alias_sockets.retain(|table| socketmap::parse(table).is_some());
    // The classes whose Directory has `alias_sockets`.
    let mut with_aliases = Vec::new();
    if domains.all.values().any(|d| d.class == Class::VirtualAlias)
        && let Some(document) = socketmap::directory(server, "virtual-alias", &alias_sockets, &[])
    {
        policy.add(&document);
        set(domains, Class::VirtualAlias, &Recipients::Directory("virtual-alias".to_owned()));
        with_aliases.push(Class::VirtualAlias);
    }
    for (class, list) in LISTS {
        let parameter = main.get(list);
        let needs_list = |name: &String| domains.class(name) == class && router.has_next_hop(domains, name);
        if !is_checked || !domains.names().any(needs_list) {
            if !is_checked {
                set(domains, class, &Recipients::Any);
            }
            report_unread(router, domains, class, &parameter.origin);
            continue;
        }
        main.report.translated(&parameter.origin, note);
        // Aliases are accepted anyway, and their table has a format of its own.
        let aliases = main.get("alias_maps");
        let mut names = parameter.words();
        names.retain(|name| !aliases.words().contains(name));
        if let [table] = names.as_slice()
            && without_type(table, "unix:") == Some("passwd.byname")
        {
            let note = "Sealane does not read the machine's accounts. With `recipients: ask`, it \
                        asks the mailbox server instead.";
            main.report.differs(&parameter.origin, note);
            set(domains, class, &Recipients::Unknown);
            continue;
        }
        let name = list.replace("_maps", "").replace('_', "-");
        if !names.is_empty()
            && let Some(document) = socketmap::directory(server, &name, &alias_sockets, &names)
        {
            main.report.uses(&parameter.origin, "table socketmap");
            policy.add(&document);
            set(domains, class, &Recipients::Directory(name));
            with_aliases.push(class);
            continue;
        }
        if let [table] = names.as_slice()
            && let Some(path) = without_type(table, "ldap:")
        {
            main.report.uses(&parameter.origin, "table ldap");
            let has_bare_users = site.own_domains.iter().any(|own| domains.class(own) == class);
            let recipients = match directory::read(router, path, &name, has_bare_users) {
                Ok(document) => {
                    policy.add(&document);
                    Recipients::Directory(name)
                }
                Err(why) => {
                    let note = format!("{why}. Write the Directory by hand. Until then, the next hop is asked.");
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
    if !alias_sockets.is_empty() {
        report_alias_sockets(main, domains, &with_aliases);
    }
}

/// Reports a table of recipients that no Domain uses.
fn report_unread(router: &Router<'_>, domains: &Domains, class: Class, table: &Origin) {
    let report = router.main.report;
    let lacks_route = |name: &String| {
        let command = router.command(&router.hop(domains, name));
        domains.class(name) == class
            && !["smtp", "lmtp", "error"].contains(&command)
            && domains.forwarding_host.as_ref() != Some(name)
    };
    if !domains.incomplete.contains(&class) && !domains.names().any(lacks_route) {
        report.not_needed(table, "No served domain takes its recipients from here.");
        return;
    }
    let transport = router.class_hop(class, "*").origins;
    let origins = transport.iter().take(1).chain([table]);
    for origin in origins.filter(|origin| !origin.is_default()) {
        report.not_possible(origin, "It is imported once its domains have a Domain with a route.");
    }
}

/// Reports the socketmaps of `virtual_alias_maps`, which only the domains of `classes` ask.
fn report_alias_sockets(main: Scope<'_>, domains: &Domains, classes: &[Class]) {
    let origin = main.get("virtual_alias_maps").origin;
    let note = "A Directory. It is asked only about served domains and after their own aliases, \
                and must return full addresses.";
    main.report.differs(&origin, note);
    let mut all = domains.all.values();
    if classes.is_empty() || all.any(|d| !classes.contains(&d.class) || d.has_catch_all()) {
        let note = "A Domain asks a socketmap for aliases only if its recipients come from the \
                    same socket, and it has no catch-all. Serve both tables there, and import \
                    again.";
        main.report.not_possible(&origin, note);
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
    let mut is_complete = true;
    let mut accepts_all = false;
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
        report.not_needed(&entry.origin, "This table is not consulted for that domain.");
        for name in names.into_iter().filter(|n| domains.class(n) == class) {
            report.translated(&entry.origin, "recipients of a Domain.");
            users.entry(name).or_default().push(user);
        }
    }
    for (name, users) in users {
        if let Some(domain) = domains.get_mut(&name) {
            domain.recipients = if users.contains(&"") {
                Recipients::Any
            } else {
                Recipients::Listed(users.into_iter().map(str::to_owned).collect())
            };
        }
    }
    if accepts_all {
        set(domains, class, &Recipients::Any);
    }
    is_complete
}
