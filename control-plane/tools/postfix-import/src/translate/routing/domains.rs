//! The domains that Postfix accepts mail for (ADDRESS_CLASS_README).
use super::{Delivery, Router, aliases, recipients, socketmap};
use crate::{
    config::{Key, Scope, elements},
    names,
    report::Origin,
    translate::{
        listeners::Listeners,
        site::{Site, is_placeholder},
    },
    yaml::{Fields, PolicyFile, Value},
};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Class {
    Local,
    VirtualAlias,
    VirtualMailbox,
    Relay,
    /// All other domains.
    Default,
}

/// The parameter that lists each class. A domain that is in several belongs to the first.
const LISTS: [(Class, &str); 4] = [
    (Class::Local, "mydestination"),
    (Class::VirtualAlias, "virtual_alias_domains"),
    (Class::VirtualMailbox, "virtual_mailbox_domains"),
    (Class::Relay, "relay_domains"),
];

/// Maximum number of aliases through which the mail of root is followed.
const MAX_CHAIN: usize = 5;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Recipients {
    Any,
    /// The list is unknown, so the next hop has to be asked.
    Unknown,
    Directory(String),
    Listed(BTreeSet<String>),
}

#[derive(Debug)]
pub(super) struct Domain {
    pub(super) class: Class,
    origin: Origin,
    pub(super) recipients: Recipients,
    /// The members of each alias. The catch-all has the name `*`.
    pub(super) aliases: BTreeMap<String, Vec<String>>,
    pub(super) alias_of: Option<String>,
}

/// The served domains by name. A name with a leading dot stands for all subdomains.
#[derive(Debug, Default)]
pub(crate) struct Domains {
    pub(super) all: BTreeMap<String, Domain>,
    /// The classes that have further domains, whose names are not in Postfix's files.
    pub(super) incomplete: BTreeSet<Class>,
    /// The machine's own name, if Postfix delivers its mail itself, but that of root leaves the machine. Only its
    /// aliases are served.
    pub(crate) forwarding_host: Option<String>,
    delimiter: Option<char>,
}

impl Domains {
    /// Reads the domains with their aliases and recipients. Directories are added to `policy`.
    pub(crate) fn read(
        site: &Site<'_>,
        listeners: &Listeners<'_>,
        router: &Router<'_>,
        policy: &mut PolicyFile,
    ) -> Self {
        let mut domains = Self { delimiter: site.delimiter, ..Self::default() };
        for (class, list) in LISTS {
            for (name, origin) in listed(site.main, class, list, &mut domains.incomplete) {
                let domain = Domain::new(class, origin);
                domains.all.entry(name).or_insert(domain);
            }
        }
        // A subdomain with a transport of its own needs a Domain of its own for the route.
        for name in router.names() {
            domains.get_mut(&name);
        }
        aliases::read(site, router, &mut domains);
        // Postfix's catch-all covers the postmaster, and Sealane's does not.
        for domain in domains.all.values_mut() {
            if let Some(members) = domain.aliases.get("*").cloned() {
                let postmaster = domain.aliases.entry("postmaster".to_owned());
                postmaster.or_insert(members);
            }
        }
        let host = names::domain(&site.main.get("myhostname").value);
        domains.forwarding_host =
            host.filter(|name| router.is_local(&domains, name) && domains.forwards(router, name, "root", 0));
        recipients::read(site, listeners, router, &mut domains, policy);
        domains
    }

    /// Whether the mail of `user` in the domain `name` leads to no mailbox of local(8).
    fn forwards(&self, router: &Router<'_>, name: &str, user: &str, depth: usize) -> bool {
        if !router.is_local(self, name) {
            return true;
        }
        let members = self.all.get(name).and_then(|domain| domain.aliases.get(user));
        let leaves = |member: &String| {
            member.rsplit_once('@').is_some_and(|(user, name)| self.forwards(router, name, user, depth + 1))
        };
        // Only a short chain is followed, so that a loop of large aliases takes no long time.
        members.is_some_and(|members| {
            (depth == 0 || (depth < MAX_CHAIN && members.len() == 1)) && members.iter().all(leaves)
        })
    }

    /// Returns a served domain. A subdomain that is served through its parent is added.
    pub(super) fn get_mut(&mut self, name: &str) -> Option<&mut Domain> {
        if !self.all.contains_key(name) {
            let parent = names::parents(name).find_map(|parent| self.all.get(parent))?;
            let domain = Domain::new(parent.class, parent.origin.clone());
            self.all.insert(name.to_owned(), domain);
        }
        self.all.get_mut(name)
    }

    pub(crate) fn class(&self, name: &str) -> Class {
        let mut names = std::iter::once(name).chain(names::parents(name));
        let domain = names.find_map(|name| self.all.get(name));
        domain.map_or(Class::Default, |domain| domain.class)
    }

    /// Whether this is a virtual alias domain in which only the aliases in its tables exist.
    ///
    /// Postfix gives its other addresses to error(8). The policy has no such route, so they get `mx`,
    /// which leads back to the relays and bounces as a loop. An Access rule would have to repeat
    /// the aliases, and would refuse each one that is added later.
    pub(crate) fn has_only_listed_aliases(&self, name: &str) -> bool {
        self.all.get(name).is_some_and(|domain| domain.class == Class::VirtualAlias && !domain.has_catch_all())
    }

    pub(crate) fn names(&self) -> impl Iterator<Item = &String> {
        self.all.keys()
    }

    /// Returns the addresses of all aliases and of their members. A catch-all is `@domain`.
    pub(crate) fn aliased_addresses(&self) -> Vec<String> {
        let mut all = Vec::new();
        for (name, domain) in &self.all {
            for (alias, members) in &domain.aliases {
                all.push(format!("{}@{name}", alias.trim_start_matches('*')));
                all.extend(members.iter().map(|member| member.to_lowercase()));
            }
        }
        all
    }

    /// Returns, by domain, the users who have a next hop of their own in the transport table.
    fn routed_mailboxes(&self, router: &Router<'_>) -> BTreeMap<String, BTreeSet<String>> {
        let mut found: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
        for entry in router.transports.entries() {
            if let Key::Exact(key) = &entry.key
                && let Some((user, name)) = key.rsplit_once('@')
                && let Some(name) = names::domain(name)
                && names::is_local_part(user)
                && self.class(&name) != Class::VirtualAlias
            {
                let hop = router.class_hop(self.class(&name), &name);
                let hop = hop.redirect(&entry.value, &[]);
                if matches!(router.command(&hop), "smtp" | "lmtp") {
                    found.entry(name).or_default().insert(user.to_owned());
                }
            }
        }
        found
    }

    /// Adds the Domain documents. With `verifies`, Postfix asks the next hop about recipients.
    pub(crate) fn write(&self, router: &Router<'_>, verifies: bool, policy: &mut PolicyFile) {
        let report = router.main.report;
        let mut routed = self.routed_mailboxes(router);
        for (name, domain) in &self.all {
            // Postfix leaves DMARC to a milter.
            let document = Fields::document("Domain", name).with("dmarc", "observe");
            let aliases = domain
                .aliases
                .iter()
                .fold(Fields::default(), |all, (alias, members)| all.with(alias, Value::list(members)));
            if let Some(target) = &domain.alias_of {
                let document = document.with("aliasOf", target);
                policy.add(&document.with_some("aliases", aliases.non_empty()));
                continue;
            }
            let delivery = match domain.class {
                Class::VirtualAlias => Delivery::Refused,
                _ if self.forwarding_host.as_ref() == Some(name) => {
                    let note = format!(
                        "Only the aliases of {name} are served. \
                         If other accounts of this machine get mail, give each an alias."
                    );
                    report.needs_step(&domain.origin, &note);
                    Delivery::Refused
                }
                _ => router.delivery(&router.hop(self, name), None),
            };
            let route = match &delivery {
                Delivery::Route(route) => Some(route.clone()),
                Delivery::Mx if router.is_routed_above(self, name) => Some("mx".into()),
                Delivery::Refused if self.has_only_listed_aliases(name) => Some("mx".into()),
                Delivery::Mx | Delivery::Refused => None,
                Delivery::Impossible if is_own_name(router.main, name) && router.is_local(self, name) => {
                    let cause = "Postfix delivers the mail of this machine's accounts itself. Give root \
                                 an alias that leads off the machine, or set the transport to Dovecot's \
                                 LMTP socket, and import again.";
                    report.not_possible(&domain.origin, cause);
                    report.unserved(name, cause);
                    None
                }
                Delivery::Impossible => {
                    let note = format!(
                        "Only the aliases of {name} are served. For its mailboxes, give the Domain \
                         a route to Dovecot or another mailbox server, and its recipients."
                    );
                    report.not_possible(&domain.origin, &note);
                    report.unserved(
                        name,
                        "Postfix delivers its mail itself. Set its transport to Dovecot's LMTP \
                         socket, and import again.",
                    );
                    None
                }
            };
            let has_mailboxes = matches!(delivery, Delivery::Route(_) | Delivery::Mx);
            let nobody = Recipients::Listed(BTreeSet::new());
            let exceptions = Recipients::Listed(routed.remove(name).unwrap_or_default());
            let recipients = if has_mailboxes || domain.class == Class::VirtualAlias {
                &domain.recipients
            } else if delivery == Delivery::Refused {
                &exceptions
            } else {
                &nobody
            };
            let serves_nobody = *recipients == nobody && domain.aliases.is_empty();
            if serves_nobody && (name.starts_with('.') || !has_mailboxes) {
                continue;
            }
            if domain.class == Class::VirtualAlias && !domain.aliases.contains_key("postmaster") {
                let step = "Give each virtual alias domain an alias for postmaster, and check that \
                            the members of its aliases exist. Otherwise their mail is accepted, \
                            but reaches no mailbox.";
                report.needs_step(&Origin::built_in("alias domains"), step);
            }
            let recipients = match recipients {
                // In Postfix, a catch-all also takes the mail for existing mailboxes.
                _ if domain.aliases.contains_key("*") => None,
                Recipients::Any if !verifies => Some("any".into()),
                Recipients::Any | Recipients::Unknown => Some("ask".into()),
                Recipients::Directory(name) => Some(Fields::default().with("directory", name).into()),
                Recipients::Listed(users) => {
                    let mut users = users.clone();
                    // It is always accepted, and an empty list would mean `any`.
                    users.insert("postmaster".to_owned());
                    Some(Value::list(users))
                }
            };
            policy.add(
                &document
                    .with_some("recipients", recipients)
                    .with_some("recipientDelimiter", self.delimiter.map(String::from))
                    .with_some("aliases", aliases.non_empty())
                    .with_some("route", route),
            );
        }
    }
}

impl Domain {
    /// Whether the addresses without an alias of their own already lead somewhere.
    pub(super) fn has_catch_all(&self) -> bool {
        self.alias_of.is_some() || self.aliases.contains_key("*")
    }

    fn new(class: Class, origin: Origin) -> Self {
        Self {
            class,
            origin,
            recipients: Recipients::Listed(BTreeSet::new()),
            aliases: BTreeMap::new(),
            alias_of: None,
        }
    }
}

/// Whether `name` is the machine's own name.
fn is_own_name(main: Scope<'_>, name: &str) -> bool {
    names::domain(&main.get("myhostname").value).is_some_and(|own| own == name)
}

/// Returns the names in the parameter `list`, each with its origin.
fn listed(main: Scope<'_>, class: Class, list: &str, incomplete: &mut BTreeSet<Class>) -> Vec<(String, Origin)> {
    let list = main.take(list, "Domain documents.");
    let report = main.report;
    if class == Class::Relay && list.origin.is_default() {
        let note = "Below compatibility level 2, Postfix also relays to the subdomains of \
                    mydestination. If you rely on that, add a Domain for them.";
        // A machine's names have no subdomains that get mail.
        let is_machine =
            |word: &&str| names::domain(word).is_some_and(|name| is_placeholder(&name) || is_own_name(main, &name));
        match list.words() {
            words if words.is_empty() => {}
            words if words.iter().all(is_machine) => report.differs(&list.origin, note),
            _ => report.not_possible(&list.origin, note),
        }
        return Vec::new();
    }
    let subdomains = class == Class::Relay && main.matches_subdomains("relay_domains");
    let mut words = list.words();
    let is_socketmap = |table: &&str| socketmap::parse(table).is_some();
    if class == Class::VirtualAlias && list.origin.is_default() && words.iter().any(is_socketmap) {
        let note = "If the socketmap of aliases also answers for domains, list them here, and \
                    import again.";
        report.differs(&list.origin, note);
        words.retain(|table| !is_socketmap(table));
    }
    let elements = elements(main.postfix, &list.origin, &words.join(" "));
    // By default, the tables of addresses also list the domains.
    let mentioned: BTreeSet<&str> = elements
        .iter()
        .filter_map(|element| match &element.key {
            Some(Key::Exact(key)) => Some(key.rsplit_once('@')?.1),
            _ => None,
        })
        .collect();
    let mut found = Vec::new();
    let mut excluded = BTreeSet::<String>::new();
    for element in &elements {
        let origin = &element.origin;
        let key = match &element.key {
            Some(Key::Exact(key)) if key.contains('@') => continue,
            Some(Key::Exact(key)) if list.origin.is_default() && element.is_from_table => {
                if mentioned.contains(key.as_str()) {
                    key
                } else {
                    continue;
                }
            }
            Some(Key::Exact(key)) => key,
            // Such a pattern is an alias or a mailbox, and matches no domain.
            Some(Key::Pattern(tests)) if tests.iter().any(|t| !t.is_negated && t.regex.as_str().contains('@')) => {
                continue;
            }
            other => {
                incomplete.insert(class);
                let cause = "a table or a pattern hides their names. Write them into this \
                             parameter, and import again.";
                report.unserved(&format!("Any domains in {}", list.origin.item), cause);
                if other.is_some() {
                    let note = "A Domain has a name, not a pattern. Add one for each domain.";
                    report.not_possible(origin, note);
                }
                if element.is_excluded {
                    let note = "The domains after an exclusion that cannot be translated are left \
                                out. Add a Domain for each.";
                    report.not_possible(&list.origin, note);
                    break;
                }
                continue;
            }
        };
        let Some(name) = names::domain_pattern(key) else {
            report.not_possible(origin, &format!("{key:?} is not a domain name. Correct it."));
            continue;
        };
        if is_placeholder(name.trim_start_matches('.')) && !element.is_excluded {
            report.differs(origin, &format!("{name} gets no Domain, so its mail is refused or bounced."));
        }
        let matches_nothing = name.starts_with('.') && (subdomains || class != Class::Relay);
        let names = if matches_nothing || is_placeholder(name.trim_start_matches('.')) {
            Vec::new()
        } else if subdomains {
            vec![format!(".{name}"), name]
        } else {
            vec![name]
        };
        report.not_needed(origin, "It matches no domain that others can send mail to.");
        for name in names {
            report.translated(origin, "Domain documents.");
            let is_excluded = |name: &str| excluded.contains(name);
            if element.is_excluded {
                excluded.insert(name);
            } else if excluded.iter().any(|e| names::parents(e).any(|p| p == name)) {
                let note = format!("The Domain {name} cannot have exceptions. List the subdomains.");
                report.unserved(&name, "it has exceptions. List the subdomains.");
                report.not_possible(origin, &note);
            } else if !is_excluded(&name) && !names::parents(&name).any(is_excluded) {
                found.push((name, origin.clone()));
            }
        }
    }
    found
}
