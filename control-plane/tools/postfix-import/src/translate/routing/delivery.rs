//! Turns a transport and a next hop into a `route` with its login.
use super::{Hop, Router, tls};
use crate::{
    Outcome, Passwords,
    config::{Scope, Tables, words},
    names,
    report::Origin,
    translate::{listeners::port, sockets},
    yaml::{Fields, Value},
};
use std::net::IpAddr;

pub(super) const ROUTE: &str = "A route.";

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Delivery {
    Mx,
    Route(Value),
    /// The transport is error(8), so Postfix refuses the recipient.
    Refused,
    /// Sealane has no such transport. That is already reported.
    Impossible,
}

impl Router<'_> {
    /// Translates a hop, and reports the outcome for what chose it. `sender` selects the login.
    pub(crate) fn delivery(&self, hop: &Hop, sender: Option<&str>) -> Delivery {
        let delivery = match self.command(hop) {
            "smtp" => self.smtp(hop, sender),
            "lmtp" => self.lmtp(hop),
            "error" => Ok(Delivery::Refused),
            "" => Err("The transport is not in master.cf. Give the recipients a route."),
            "discard" => Err("Sealane discards no mail. Refuse it with an Access rule."),
            _ => Err("Sealane delivers only by SMTP and LMTP. For mailboxes, let Dovecot listen \
                      for LMTP, set the transport to lmtp:unix:/run/dovecot/lmtp, and import \
                      again. For a command, route to a server that runs it."),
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
            if !nexthop.starts_with('[') && host.parse::<IpAddr>().is_err() {
                let step = format!(
                    "If {host} has MX records, write their hosts into the route. Otherwise mail \
                     goes to the host {host} itself."
                );
                let is_fallback = fallback.words().contains(&nexthop);
                let origin = hop.origins.last().filter(|_| !is_fallback);
                self.main.report.needs_step(origin.unwrap_or(&fallback.origin), &step);
            }
            let login = self.login(hop, sender, &host, nexthop);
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
        if let Some(name) = hop.nexthop.strip_prefix("unix:") {
            // Unlike a milter's, this path is often written just for the import, so it is kept.
            if name.starts_with('/') && self.scope(hop).is_chrooted() {
                let step = format!("Make sure that the socket {name} exists outside Postfix's chroot.");
                hop.origins.iter().for_each(|o| self.main.report.needs_step(o, &step));
            }
            let route = Fields::default().with("socket", sockets::path(self.main, name));
            return Ok(Delivery::Route(route.into()));
        }
        let (host, port) = host_and_port(hop.nexthop.trim_start_matches("inet:"), 24)?;
        let level = self.scope(hop).get("lmtp_tls_security_level");
        if level.value == "encrypt" {
            self.main.report.not_needed(&level.origin, "The default level is encrypt.");
        } else {
            let step = format!("Make sure that the LMTP server {host} offers STARTTLS.");
            hop.origins.iter().for_each(|o| self.main.report.needs_step(o, &step));
        }
        let route = Fields::default().with("host", host).with("port", port);
        Ok(Delivery::Route(route.with("lmtp", true).into()))
    }

    /// Returns the table of logins, if the delivery agent logs in at all.
    pub(crate) fn logins(&self, scope: Scope<'_>) -> Tables {
        let note = "login of a route.";
        if scope.take("smtp_sasl_auth_enable", note).is_yes() {
            scope.tables("smtp_sasl_password_maps", note)
        } else {
            Tables::default()
        }
    }

    fn login(&self, hop: &Hop, sender: Option<&str>, host: &str, nexthop: &str) -> Option<Fields> {
        let scope = self.scope(hop);
        let logins = self.logins(scope);
        let by_sender = scope.take("smtp_sender_dependent_authentication", "Flow routes.");
        let of_sender = sender.filter(|_| by_sender.is_yes()).and_then(|sender| {
            let domain = || logins.find_exact(sender.get(sender.rfind('@')?..)?);
            logins.find(sender).or_else(domain)
        });
        let entry = of_sender.or_else(|| logins.find(host).or_else(|| logins.find(nexthop)))?;
        let is_usable = |text: &str| (1..=1024).contains(&text.len()) && !text.contains(char::is_control);
        let parts = entry.value.split_once(':');
        let Some((username, password)) = parts.filter(|(u, p)| is_usable(u) && is_usable(p)) else {
            let note = "The value is not of the form username:password. Correct it.";
            self.main.report.not_possible(&entry.origin, note);
            return None;
        };
        let login = Fields::default().with("username", username);
        self.main.report.translated(&entry.origin, "login of a route.");
        if of_sender.is_some() {
            let note = "The login is used on the sender's default route, whereas Postfix offers \
                        it to every next hop.";
            self.main.report.differs(&entry.origin, note);
        }
        if tls::requirement(self, hop).is_none() {
            let step = format!("Make sure that {host} has a valid certificate, or it gets no login.");
            self.main.report.needs_step(&entry.origin, &step);
        }
        Some(self.with_password(login, password, &entry.origin))
    }

    /// Adds the field `password` if the user asked for passwords.
    pub(super) fn with_password(&self, login: Fields, password: &str, origin: &Origin) -> Fields {
        if self.passwords == Passwords::Include {
            return login.with("password", password);
        }
        let step = "Add the passwords to the policy, or import with --with-passwords.";
        self.main.report.needs_step(origin, step);
        login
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

/// Parses `host`, `[host]`, `host:port` or `[host]:port`.
fn host_and_port(nexthop: &str, default_port: u16) -> Result<(String, u64), &'static str> {
    let (host, service) = match nexthop.strip_prefix('[').and_then(|n| n.split_once(']')) {
        Some((host, rest)) => (host, rest.trim_start_matches(':')),
        None => nexthop.split_once(':').unwrap_or((nexthop, "")),
    };
    let lowered = host.to_ascii_lowercase();
    let address = lowered.trim_start_matches("ipv6:").parse::<IpAddr>().ok();
    let host = address.map(|a| a.to_string()).or_else(|| names::domain(host));
    let port = match service {
        "" => Some(default_port),
        service => port(service),
    };
    let hop = host.zip(port.map(u64::from));
    hop.ok_or("The next hop is not a fixed host and port. Write the route by hand.")
}
