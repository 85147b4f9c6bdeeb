//! Routes that depend on the sender or on the mailbox, and so do not fit a Domain or Destination.
use super::{ALL_MAIL, Flow};
use crate::{
    config::{Entry, Key, Tables},
    names,
    translate::{
        matching::{Condition, Field, Lookup, Selection, merged, select},
        routing::{Class, Delivery, Domains, Hop, Router, mailbox_hops, sets_tls, tls_policy_line, tls_requirement},
        site::Site,
    },
    yaml::{Fields, Value},
};

struct Routes<'r, 'a> {
    site: &'r Site<'r>,
    domains: &'r Domains,
    router: &'r Router<'r>,
    flow: &'r mut Flow<'a>,
    /// Whether a login implies the level `secure`, as it does if no Destination sets `tls`.
    logins_are_secure: bool,
}

/// Adds the rules in rising precedence: `relayhost` by sender, `default_transport` by sender, and
/// the transport table's lines for single addresses.
pub(super) fn add(site: &Site<'_>, domains: &Domains, router: &Router<'_>, flow: &mut Flow<'_>) {
    let mut routes = Routes { site, domains, router, flow, logins_are_secure: !sets_tls(router, domains) };
    routes.by_relayhost();
    routes.by_default_transport();
    for (line, hop) in mailbox_hops(site, domains, router).iter().rev() {
        routes.add(hop, line);
    }
}

impl Routes<'_, '_> {
    fn by_relayhost(&mut self) {
        let site = self.site;
        let router = self.router;
        let mut tables = site.main.tables("sender_dependent_relayhost_maps", "Flow routes.");
        let default = router.hop(self.domains, "*");
        if default.is_fixed {
            let note = "default_transport or the transport table takes precedence. If a relay \
                        domain still depends on it, write a Flow rule with a route.";
            for entry in std::mem::take(&mut tables).entries() {
                self.flow.report.not_possible(&entry.origin, note);
            }
        }
        let lines = select(site, &tables, Lookup::Address(Field::From));
        let lines = if site.main.get("smtp_sender_dependent_authentication").is_yes() {
            with_logins(lines, &tables, &router.logins(site.main))
        } else {
            merged(lines)
        };
        for line in lines.iter().rev() {
            let mut hop = default.clone();
            hop.origins.clone_from(&line.origins);
            if !line.value.eq_ignore_ascii_case("DUNNO") {
                hop.nexthop.clone_from(&line.value);
            }
            self.add(&hop, line);
        }
        self.restore(&lines, |hop, _| hop.is_fixed || default.is_fixed);
    }

    fn by_default_transport(&mut self) {
        let site = self.site;
        let router = self.router;
        let tables = site.main.tables("sender_dependent_default_transport_maps", "Flow routes.");
        let lines = select(site, &tables, Lookup::Address(Field::From));
        let default = router.class_hop(Class::Default, "*");
        for line in lines.iter().rev() {
            if router.transports.find_exact("*").is_some() {
                let note = "The line * of the transport table takes precedence.";
                line.origins.iter().for_each(|origin| self.flow.report.not_needed(origin, note));
                continue;
            }
            let is_dunno = line.value.eq_ignore_ascii_case("DUNNO");
            let mut hop = default.clone().redirect(if is_dunno { ":" } else { &line.value }, &line.origins);
            if hop.nexthop.is_empty() {
                hop.nexthop = site.main.get("relayhost").value;
            }

            self.add(&hop, line);
        }
        self.restore(&lines, |hop, class| hop.is_fixed || class != Class::Default);
    }

    /// Adds the rule for one line. A transport that refuses mail is left to the Access rules.
    fn add(&mut self, hop: &Hop, line: &Selection) {
        let Some(route) = self.route(hop, line.key.as_deref()) else {
            if !line.when.reads_recipient() {
                self.flow.not_possible(&line.origins, "Refuse this sender with an Access rule.");
            }
            return;
        };
        if self.router.has_own_source(hop) {
            let note = "A Flow rule cannot choose the source address. Give the Submitter an egress.";
            self.flow.not_possible(&line.origins, note);
        }
        let required = tls_requirement(self.router, hop);
        let usual = tls_requirement(self.router, &self.router.hop(self.domains, "*"));
        let is_implied = self.logins_are_secure
            && route.has_field("login")
            && required == Some(Fields::default().with("level", "secure"));
        if required.is_some() && required != usual && !is_implied {
            let note = "The rule's host gets the tls of the recipient's Destination, not its own \
                        level, names or pins. Set them in the Destination.";
            if let Some(origin) = tls_policy_line(self.router, hop) {
                self.site.main.report.not_possible(&origin, note);
            }
            self.flow.not_possible(&line.origins, note);
        }
        self.flow.add(&line.origins, ALL_MAIL, &line.when, Fields::default().with("route", route));
    }

    fn route(&self, hop: &Hop, sender: Option<&str>) -> Option<Value> {
        match self.router.delivery(hop, sender) {
            Delivery::Route(route) => Some(route),
            Delivery::Mx => Some("mx".into()),
            Delivery::Refused | Delivery::Impossible => None,
        }
    }

    /// Adds rules that keep the domains on their own routes which `overrules` the senders' lines.
    fn restore(&mut self, lines: &[Selection], overrules: impl Fn(&Hop, Class) -> bool) {
        let mut senders: Vec<Selection> = lines.to_vec();
        senders.iter_mut().for_each(|line| line.value.clear());
        let senders = merged(senders);

        let mut names = self.router.names();
        names.extend(self.domains.names().cloned());
        let keeps_route = |name: &str| match self.domains.class(name) {
            Class::VirtualAlias => self.domains.has_only_listed_aliases(name),
            class => overrules(&self.router.hop(self.domains, name), class),
        };
        let mut kept: Vec<&String> = names.iter().filter(|name| keeps_route(name)).collect();
        // Wider patterns come first, because the last rule wins.
        kept.sort_by_key(|name| (name.split('.').count(), !name.starts_with('.')));
        let mut routes: Vec<(Value, Condition)> = Vec::new();
        for name in kept.into_iter().filter(|_| !senders.is_empty()) {
            let route = match self.domains.class(name) {
                Class::VirtualAlias => Some(Value::from("mx")),
                _ => self.route(&self.router.hop(self.domains, name), None),
            };
            routes.extend(route.zip(Condition::of(Field::To, [format!("@{name}")])));
        }
        routes.dedup_by(|next, last| last.0 == next.0 && last.1.absorb(&next.1));
        for sender in &senders {
            for (route, recipients) in &routes {
                if let Some(when) = sender.when.and(recipients) {
                    let action = Fields::default().with("route", route.clone());
                    self.flow.add(&sender.origins, ALL_MAIL, &when, action);
                }
            }
        }
    }
}

/// Adds a line for each sender who has only a login of its own, at the host that it would use anyway.
fn with_logins(lines: Vec<Selection>, relayhosts: &Tables, logins: &Tables) -> Vec<Selection> {
    let line = |entry: &Entry| {
        let Key::Exact(key) = &entry.key else {
            return None;
        };
        let (user, domain) = key.rsplit_once('@').filter(|_| relayhosts.find(key).is_none())?;
        let sender = match user {
            "" => format!("@{}", names::domain(domain)?),
            _ => names::address(key)?,
        };
        let of_domain = relayhosts.find_exact(&format!("@{domain}"));
        Some(Selection {
            origins: vec![entry.origin.clone()],
            when: Condition::of(Field::From, [sender])?,
            value: of_domain.map_or("DUNNO", |entry| &entry.value).to_owned(),
            key: Some(key.clone()),
        })
    };
    let is_domain = |line: &Selection| line.key.as_ref().is_some_and(|key| key.starts_with('@'));
    let (domains, users): (Vec<_>, Vec<_>) = logins.entries().filter_map(line).partition(is_domain);
    [users, lines, domains].concat()
}
