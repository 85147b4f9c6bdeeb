//! Resolves a recipient domain to a transport and a next hop, as trivial-rewrite(8) does, and
//! turns those into a `route`.
use super::{Class, Domains};
use crate::{
    Outcome, Passwords,
    config::{Key, Parameter, Scope, Tables, words},
    names,
    report::Origin,
    translate::listeners::port,
    yaml::{Fields, Value},
};
use std::{collections::BTreeSet, net::IpAddr};

const ROUTE: &str = "A route.";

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
    transport: String,
    /// The next hop as Postfix writes it. If it is empty, the recipient domain is.
    pub(crate) nexthop: String,
    /// Whether the next hop takes precedence over `relayhost` and its sender-dependent form.
    pub(crate) is_fixed: bool,
    /// The settings or table lines that chose it.
    pub(crate) origins: Vec<Origin>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Delivery {
    Mx,
    Route(Value),
    /// The transport is error(8), so Postfix refuses the recipient.
    Refused,
    /// Sealane has no such transport. That is already reported.
    Impossible,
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
        Self {
            main,
            transports: main.tables("transport_maps", "Routes."),
            passwords,
        }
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
            hop.origins
                .iter()
                .for_each(|o| self.main.report.translated(o, ROUTE));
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
        let keys = keys.map(|key| match subdomains {
            true => key.trim_start_matches('.'),
            false => key,
        });
        let entry = keys
            .chain(["*"])
            .find_map(|key| self.transports.find_exact(key));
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
        match own.origin.is_default() {
            true => self.main.get(&format!("default_{suffix}")),
            false => own,
        }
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
        ["smtp_bind_address", "smtp_helo_name"]
            .into_iter()
            .any(differs)
    }

    pub(super) fn has_next_hop(&self, domains: &Domains, name: &str) -> bool {
        matches!(self.command(&self.hop(domains, name)), "smtp" | "lmtp")
    }

    /// Whether a Destination with a route would apply to this name unless it has its own.
    pub(super) fn is_routed_above(&self, domains: &Domains, name: &str) -> bool {
        let mut above = names::parents(name).chain(["*"]);
        above.any(|parent| !self.hop(domains, parent).nexthop.is_empty())
    }

    /// Translates a hop, and reports the outcome for what chose it. `sender` selects the login.
    pub(crate) fn delivery(&self, hop: &Hop, sender: Option<&str>) -> Delivery {
        let delivery = match self.command(hop) {
            "smtp" => self.smtp(hop, sender),
            "lmtp" => self.lmtp(hop),
            "error" => Ok(Delivery::Refused),
            "" => Err("The transport is not in master.cf. Give the recipients a route."),
            "discard" => Err("Sealane discards no mail. Refuse it with an Access rule."),
            _ => Err(
                "Sealane delivers only by SMTP and LMTP. Give the recipients a route to a server \
                 that delivers to mailboxes or commands.",
            ),
        };
        let delivery = delivery.and_then(checked);
        let (outcome, note) = match delivery {
            Ok(Delivery::Refused) => (Outcome::Translated, "An Access rule."),
            Ok(_) => (Outcome::Translated, ROUTE),
            Err(why) => (Outcome::NotPossible, why),
        };
        let service = self.main.postfix.service(&hop.transport);
        let chosen = hop.origins.iter().filter(|origin| !origin.is_default());
        for origin in chosen.chain(service.map(|service| &service.origin)) {
            self.main.report.record(origin, outcome, note);
        }
        delivery.unwrap_or(Delivery::Impossible)
    }

    fn smtp(&self, hop: &Hop, sender: Option<&str>) -> Result<Delivery, &'static str> {
        let scope = self.scope(hop);
        let fallback = scope.take("smtp_fallback_relay", "Further hosts of each route.");
        let wrapper = scope.take("smtp_tls_wrappermode", "implicitTls of a route.");
        let mut nexthops = words(&hop.nexthop);
        let is_mx = nexthops.is_empty() || hop.nexthop.eq_ignore_ascii_case(&hop.domain);
        let mut hosts: Vec<Value> = Vec::new();
        if is_mx {
            nexthops.clear();
            hosts.push("mx".into());
        }
        for nexthop in nexthops.into_iter().chain(fallback.words()) {
            let (host, port) = host_and_port(nexthop, 25)?;
            if !nexthop.starts_with('[') {
                let note = format!("Mail goes to the host {host} itself, not to its MX hosts.");
                hop.origins
                    .iter()
                    .for_each(|o| self.main.report.translated(o, &note));
            }
            let login = self.login(scope, sender, &host, nexthop);
            let route = Fields::default().with("host", host).with("port", port);
            let route = route.with_some("implicitTls", wrapper.is_yes().then_some(true));
            hosts.push(route.with_some("login", login).into());
        }
        Ok(match hosts.as_slice() {
            [_] if is_mx => Delivery::Mx,
            [only] => Delivery::Route(only.clone()),
            _ => Delivery::Route(Value::List(hosts)),
        })
    }

    fn lmtp(&self, hop: &Hop) -> Result<Delivery, &'static str> {
        let (route, note) = match hop.nexthop.strip_prefix("unix:") {
            Some(path) => (
                Fields::default().with("socket", in_queue_directory(self.main, path)),
                "The account sealane-relay must be able to open the socket.",
            ),
            None => {
                let (host, port) = host_and_port(hop.nexthop.trim_start_matches("inet:"), 24)?;
                let route = Fields::default().with("host", host).with("port", port);
                (
                    route.with("lmtp", true),
                    "The LMTP server must offer STARTTLS.",
                )
            }
        };
        hop.origins
            .iter()
            .for_each(|o| self.main.report.translated(o, note));
        Ok(Delivery::Route(route.into()))
    }

    /// Returns the table of logins, if the delivery agent logs in at all.
    pub(crate) fn logins(&self, scope: Scope<'_>) -> Tables {
        let note = "login of a route.";
        match scope.take("smtp_sasl_auth_enable", note).is_yes() {
            true => scope.tables("smtp_sasl_password_maps", note),
            false => Tables::default(),
        }
    }

    fn login(
        &self,
        scope: Scope<'_>,
        sender: Option<&str>,
        host: &str,
        nexthop: &str,
    ) -> Option<Fields> {
        let logins = self.logins(scope);
        let by_sender = scope.take("smtp_sender_dependent_authentication", "Flow routes.");
        let of_sender = sender.filter(|_| by_sender.is_yes()).and_then(|sender| {
            let domain = || logins.find_exact(sender.get(sender.rfind('@')?..)?);
            logins.find(sender).or_else(domain)
        });
        let entry = of_sender.or_else(|| logins.find(host).or_else(|| logins.find(nexthop)))?;
        let is_usable =
            |text: &str| (1..=1024).contains(&text.len()) && !text.contains(char::is_control);
        let parts = entry.value.split_once(':');
        let Some((username, password)) = parts.filter(|(u, p)| is_usable(u) && is_usable(p)) else {
            let note = "The value is not of the form username:password. Correct it.";
            self.main.report.not_possible(&entry.origin, note);
            return None;
        };
        let login = Fields::default().with("username", username);
        let note = "login of a route. The host must have a valid certificate.";
        self.main.report.translated(&entry.origin, note);
        Some(self.with_password(login, password, &entry.origin))
    }

    /// Adds the field `password` if the user asked for passwords.
    pub(super) fn with_password(&self, login: Fields, password: &str, origin: &Origin) -> Fields {
        if self.passwords == Passwords::Include {
            return login.with("password", password);
        }
        let note = "The password is left out: add it, or import with --with-passwords.";
        self.main.report.translated(origin, note);
        login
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
            report.otherwise(&entry.origin, Outcome::NotPossible, note);
        }
        for entry in super::tls::policies(self.main).entries() {
            let note = "No mail has this next hop.";
            report.otherwise(&entry.origin, Outcome::NotNeeded, note);
        }
    }
}

fn checked(delivery: Delivery) -> Result<Delivery, &'static str> {
    if let Delivery::Route(route) = &delivery {
        let document = Fields::document("Destination", "*").with("route", route.clone());
        let refused = |_| "The policy would refuse this socket, port or number of hosts. Write the route by hand.";
        document.check().map_err(refused)?;
    }
    Ok(delivery)
}

/// Returns the absolute path of a socket that a setting may name relative to the queue.
pub(crate) fn in_queue_directory(main: Scope<'_>, path: &str) -> String {
    match path.starts_with('/') {
        true => path.to_owned(),
        false => format!("{}/{path}", main.get("queue_directory").value),
    }
}

/// Parses `host`, `[host]`, `host:port` or `[host]:port`.
fn host_and_port(nexthop: &str, default_port: u16) -> Result<(String, u64), &'static str> {
    let (host, service) = match nexthop.strip_prefix('[').and_then(|n| n.split_once(']')) {
        Some((host, rest)) => (host, rest.trim_start_matches(':')),
        None => nexthop.split_once(':').unwrap_or((nexthop, "")),
    };
    let lowered = host.to_ascii_lowercase();
    let address = lowered.trim_start_matches("ipv6:").parse::<IpAddr>().ok();
    let host = address
        .map(|a| a.to_string())
        .or_else(|| names::domain(host));
    let port = match service {
        "" => Some(default_port),
        service => port(service),
    };
    let hop = host.zip(port.map(u64::from));
    hop.ok_or("The next hop is not a fixed host and port. Write the route by hand.")
}
