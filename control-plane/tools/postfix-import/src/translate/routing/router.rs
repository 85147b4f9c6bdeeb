//! Resolves a recipient domain to a transport and a next hop, as trivial-rewrite(8) does.
use super::{Class, Domains, delivery::ROUTE};
use crate::{
    Outcome, Passwords,
    config::{Key, Parameter, Scope, Tables},
    names,
    report::Origin,
};
use std::collections::BTreeSet;

pub(crate) struct Router<'a> {
    pub(crate) main: Scope<'a>,
    pub(crate) transports: Tables,
    pub(super) passwords: Passwords,
}

#[derive(Debug, Clone)]
pub(crate) struct Hop {
    /// The recipient domain, a pattern for subdomains, or `*`.
    pub(super) domain: String,
    /// The name of a service in `master.cf`.
    pub(super) transport: String,
    /// The next hop as Postfix writes it. If it is empty, the recipient domain is.
    pub(crate) nexthop: String,
    /// Whether the next hop takes precedence over `relayhost` and its sender-dependent form.
    pub(crate) is_fixed: bool,
    /// The settings or table lines that chose it.
    pub(crate) origins: Vec<Origin>,
}

impl Hop {
    /// Applies a result of the form `transport:nexthop` (transport(5), "Result format").
    pub(crate) fn redirect(mut self, result: &str, origins: &[Origin]) -> Self {
        let (transport, nexthop) = result.split_once(':').unwrap_or((result, ""));
        if !transport.is_empty() || !nexthop.is_empty() {
            self.nexthop = nexthop.trim().to_owned();
            self.is_fixed = true;
            self.origins.clear();
        }
        if !transport.is_empty() {
            transport.clone_into(&mut self.transport);
        }
        self.origins.extend_from_slice(origins);
        self
    }

    /// Whether the transport asks the client to try again later.
    pub(crate) fn is_retry(&self) -> bool {
        self.transport == "retry"
    }
}

impl<'a> Router<'a> {
    pub(crate) fn new(main: Scope<'a>, passwords: Passwords) -> Self {
        Self { main, transports: main.tables("transport_maps", "Routes."), passwords }
    }

    /// Returns the domains, and the patterns for subdomains, that the transport table names.
    pub(crate) fn names(&self) -> BTreeSet<String> {
        let subdomains = self.main.matches_subdomains("transport_maps");
        let mut found = BTreeSet::new();
        for entry in self.transports.entries() {
            if let Key::Exact(key) = &entry.key
                && let Some(name) = names::domain_pattern(key)
            {
                if subdomains && !name.starts_with('.') {
                    found.insert(format!(".{name}"));
                }
                found.insert(name);
            }
        }
        found
    }

    /// Returns the hop of an address class, before the transport table is consulted.
    pub(crate) fn class_hop(&self, class: Class, domain: &str) -> Hop {
        let parameter = self.main.get(match class {
            Class::Local => "local_transport",
            Class::VirtualMailbox => "virtual_transport",
            Class::Relay => "relay_transport",
            Class::VirtualAlias | Class::Default => "default_transport",
        });
        let redirect = |hop: Hop, to: Parameter| hop.redirect(&to.value, &[to.origin]);
        let unset = Hop {
            domain: domain.to_owned(),
            transport: String::new(),
            nexthop: String::new(),
            is_fixed: true,
            origins: Vec::new(),
        };
        let mut hop = redirect(unset, parameter);
        if self.command(&hop) == "local" {
            hop.origins.iter().for_each(|o| self.main.report.translated(o, ROUTE));
            hop = redirect(hop, self.main.get("mailbox_transport"));
        } else if hop.nexthop.is_empty() && matches!(class, Class::Relay | Class::Default) {
            let relayhost = self.main.get("relayhost");
            hop.is_fixed = false;
            hop.nexthop = relayhost.value;
            hop.origins.push(relayhost.origin);
        }
        hop
    }

    /// Returns the hop for a domain, for a pattern for subdomains, or for `*`.
    pub(crate) fn hop(&self, domains: &Domains, name: &str) -> Hop {
        let subdomains = self.main.matches_subdomains("transport_maps");
        let keys = std::iter::once(name).chain(names::parents(name));
        let keys = keys.map(|key| if subdomains { key.trim_start_matches('.') } else { key });
        let entry = keys.chain(["*"]).find_map(|key| self.transports.find_exact(key));
        let hop = self.class_hop(domains.class(name), name);
        match entry {
            Some(entry) => hop.redirect(&entry.value, std::slice::from_ref(&entry.origin)),
            None => hop,
        }
    }

    /// Returns the settings as the hop's delivery agent sees them.
    pub(super) fn scope(&self, hop: &Hop) -> Scope<'a> {
        self.main.of(self.main.postfix.service(&hop.transport))
    }

    /// Returns the name of the delivery agent, such as `smtp`.
    pub(super) fn command(&self, hop: &Hop) -> &'a str {
        let service = self.main.postfix.service(&hop.transport);
        service.map_or("", |service| &service.command)
    }

    /// Returns a parameter that each transport can have its own value of, such as
    /// `slow_destination_rate_delay`, or else the one for all transports.
    pub(super) fn transport_setting(&self, hop: &Hop, suffix: &str) -> Parameter {
        let own = self.main.get(&format!("{}_{suffix}", hop.transport));
        if own.origin.is_default() { self.main.get(&format!("default_{suffix}")) } else { own }
    }

    /// Whether local(8) gets the mail of this domain, and so applies `alias_maps`.
    pub(super) fn is_local(&self, domains: &Domains, name: &str) -> bool {
        let is_default = self.main.get("local_transport").value.starts_with("local");
        let chosen = self.transports.find_exact(name).map(|entry| &entry.value);
        let is_chosen = chosen.map(|result| result.starts_with("local"));
        is_chosen.unwrap_or(is_default && domains.class(name) == Class::Local)
    }

    /// Whether the hop's delivery agent has a source address or a name of its own.
    pub(crate) fn has_own_source(&self, hop: &Hop) -> bool {
        let differs = |name| self.scope(hop).get(name).value != self.main.get(name).value;
        ["smtp_bind_address", "smtp_helo_name"].into_iter().any(differs)
    }

    /// Whether the mail for the mailboxes of some served domain leaves by SMTP.
    pub(crate) fn is_gateway(&self, domains: &Domains) -> bool {
        domains
            .names()
            .any(|name| domains.class(name) != Class::VirtualAlias && self.command(&self.hop(domains, name)) == "smtp")
    }

    pub(super) fn has_next_hop(&self, domains: &Domains, name: &str) -> bool {
        matches!(self.command(&self.hop(domains, name)), "smtp" | "lmtp")
    }

    /// Whether a Destination with a route would apply to this name unless it has its own.
    pub(super) fn is_routed_above(&self, domains: &Domains, name: &str) -> bool {
        let mut above = names::parents(name).chain(["*"]);
        above.any(|parent| !self.hop(domains, parent).nexthop.is_empty())
    }

    /// Accounts for the table lines that no route has used.
    pub(crate) fn report_unused(&self) {
        let report = self.main.report;
        for entry in self.transports.entries() {
            let note = "Postfix never finds this key, or the domain has only aliases.";
            report.otherwise(&entry.origin, Outcome::NotNeeded, note);
        }
        for entry in self.logins(self.main).entries() {
            let note = "No route leads to this host. If you still need it, add one with a login.";
            // A key in brackets matches only a configured next hop, and one that is not translated is an
            // obstacle of its own. Any other key may match an MX host or a sender.
            let outcome = match &entry.key {
                Key::Exact(key) if key.starts_with('[') => Outcome::Differs,
                _ => Outcome::NotPossible,
            };
            report.otherwise(&entry.origin, outcome, note);
        }
        for entry in super::tls::policies(self.main).entries() {
            if matches!(&entry.key, Key::Pattern(tests) if !tests.is_empty()) || matches!(entry.key, Key::Networks(_)) {
                let note = "A Destination has a name, not a pattern. Add one with tls for each \
                            domain that this line matches.";
                report.not_possible(&entry.origin, note);
            }
            let note = "No mail has this next hop.";
            report.otherwise(&entry.origin, Outcome::NotNeeded, note);
        }
    }
}
