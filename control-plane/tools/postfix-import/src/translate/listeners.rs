//! Assigns the SMTP servers of `master.cf` to the listeners of a relay node.
use crate::{
    Outcome,
    config::{Scope, Service},
    yaml::{Fields, Value},
};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

pub(super) const MX: &str = "mx";
pub(super) const SUBMISSION: &str = "submission";
const SUBMISSIONS: &str = "submissions";

pub(super) struct Listener<'a> {
    /// The name of the field in `listeners`.
    pub(super) name: &'static str,
    pub(super) address: SocketAddr,
    pub(super) scope: Scope<'a>,
}

impl<'a> Listener<'a> {
    /// Returns the settings as the cleanup(8) service of this listener sees them.
    pub(super) fn cleanup(&self) -> Scope<'a> {
        let name = self.scope.take("cleanup_service_name", "via of Flow rules.");
        self.scope.of(self.scope.postfix.service(&name.value))
    }

    /// Whether it refuses clients without TLS.
    pub(super) fn requires_tls(&self) -> bool {
        let level = self.scope.get("smtpd_tls_security_level").value;
        level.eq_ignore_ascii_case("encrypt")
            || self.scope.get("smtpd_tls_wrappermode").is_yes()
            || (level.is_empty() && self.scope.get("smtpd_enforce_tls").is_yes())
    }

    /// Whether `receive_override_options` has an option, such as `no_milters`.
    pub(super) fn has_option(&self, option: &str) -> bool {
        let options = self.scope.take("receive_override_options", "via of Flow rules and hooks.");
        let words = options.words();
        if words.iter().any(|word| !["no_milters", "no_header_body_checks"].contains(word)) {
            let note = "Aliases, copies and the check of recipients apply on every listener.";
            self.scope.report.not_possible(&options.origin, note);
        }
        words.contains(&option)
    }

    pub(super) fn offers_logins(&self) -> bool {
        self.scope.get("smtpd_sasl_auth_enable").is_yes()
    }
}

/// The names of the listeners that a rule or a hook is limited to. The default is no limit.
#[derive(Debug, Clone, Default)]
pub(super) struct Via(pub(super) Vec<&'static str>);

impl Via {
    /// Returns the roles that clients can have on these listeners.
    pub(super) fn roles(&self) -> &'static [&'static str] {
        if self.0.is_empty() || self.0.contains(&MX) { &[MX, SUBMISSION] } else { &[SUBMISSION] }
    }

    pub(super) fn to_fields(&self) -> Fields {
        let names = (!self.0.is_empty()).then(|| Value::list(self.0.iter().copied()));
        Fields::default().with_some("via", names)
    }
}

pub(super) struct Listeners<'a>(Vec<Listener<'a>>);

impl<'a> Listeners<'a> {
    pub(super) fn find(main: Scope<'a>) -> Self {
        let is_server =
            |service: &&Service| service.kind == "inet" && ["smtpd", "postscreen"].contains(&service.command.as_str());
        let mut servers: Vec<&Service> = main.postfix.services.iter().filter(is_server).collect();
        let disabled = main.get("master_service_disable");
        servers.retain(|server| {
            if !is_disabled(&disabled.words(), server) {
                return true;
            }
            let note = "A disabled SMTP server gets no listener and no Submitter.";
            main.report.translated(&disabled.origin, note);
            let overrides = server.overrides.values().map(|setting| &setting.origin);
            for origin in overrides.chain([&server.origin]) {
                main.report.not_needed(origin, "master_service_disable turns it off.");
            }
            false
        });
        // A server on another port counts only if the standard ports leave its role free.
        servers.sort_by_key(|server| !matches!(port(&server.name), Some(25 | 465 | 587)));
        let mut listeners: Vec<Listener<'a>> = Vec::new();
        for server in servers {
            let smtpd = match server.command.as_str() {
                "postscreen" => main.postfix.service("smtpd").unwrap_or(server),
                _ => server,
            };
            let scope = main.of(Some(smtpd));
            let port = port(&server.name);
            let note = "It selects listeners.submissions.";
            let name = match port {
                _ if scope.take("smtpd_tls_wrappermode", note).is_yes() => SUBMISSIONS,
                Some(587) => SUBMISSION,
                _ => MX,
            };
            let Some(port) = port.filter(|_| listeners.iter().all(|l| l.name != name)) else {
                report_extra_server(main, server);
                continue;
            };
            let note = format!("listeners.{name} in the relay configuration.");
            main.report.translated(&server.origin, &note);
            main.report.translated(&smtpd.origin, &note);
            listeners.push(Listener { name, address: SocketAddr::new(interface(scope, &server.name), port), scope });
        }
        Self(listeners)
    }

    pub(super) fn all(&self) -> &[Listener<'a>] {
        &self.0
    }

    /// Groups the listeners by what `key` returns for them, and gives the first listener of each group.
    pub(super) fn group_by<K: PartialEq>(&self, key: impl Fn(&Listener<'a>) -> K) -> Vec<(K, &Listener<'a>, Via)> {
        let mut groups: Vec<(K, &Listener<'a>, Via)> = Vec::new();
        for listener in &self.0 {
            let key = key(listener);
            match groups.iter_mut().find(|(known, ..)| *known == key) {
                Some((.., via)) => via.0.push(listener.name),
                None => groups.push((key, listener, Via(vec![listener.name]))),
            }
        }
        if let [(.., via)] = groups.as_mut_slice() {
            *via = Via::default();
        }
        groups
    }

    pub(super) fn mx(&self) -> Option<&Listener<'a>> {
        self.0.iter().find(|listener| listener.name == MX)
    }

    /// Returns the listeners with the role `submission`, with STARTTLS or implicit TLS.
    pub(super) fn submission(&self) -> impl Iterator<Item = &Listener<'a>> {
        self.0.iter().filter(|listener| listener.name != MX)
    }
}

/// Whether the first of the `patterns` of `master_service_disable` that matches turns a service off.
fn is_disabled(patterns: &[&str], service: &Service) -> bool {
    let fits = |pattern: &str, text: &str| pattern == "*" || pattern.eq_ignore_ascii_case(text);
    let first = patterns.iter().find(|pattern| {
        let pattern = pattern.trim_start_matches('!');
        // Older versions of Postfix separate the name from the type with a dot.
        let (name, kind) = pattern.rsplit_once(['/', '.']).unwrap_or(("*", pattern));
        fits(name, &service.name) && fits(kind, &service.kind)
    });
    first.is_some_and(|pattern| !pattern.starts_with('!'))
}

fn report_extra_server(main: Scope<'_>, server: &Service) {
    let note = "A relay node has one listener for each of the ports 25, 587 and 465. Move its \
                clients to one of those. A filter that returns mail here has to become a hook.";
    let overrides = server.overrides.values().map(|setting| &setting.origin);
    for origin in overrides.chain([&server.origin]) {
        main.report.record(origin, Outcome::NotPossible, note);
    }
}

/// Returns the port of `host:port`, `port` or a service name such as `smtp`.
pub(super) fn port(name: &str) -> Option<u16> {
    match name.rsplit(':').next()? {
        "lmtp" => Some(24),
        "smtp" => Some(25),
        "smtps" | "submissions" => Some(465),
        "submission" => Some(587),
        number => number.parse().ok().filter(|port| *port != 0),
    }
}

fn interface(scope: Scope<'_>, service: &str) -> IpAddr {
    let parse = |host: &str| match host.trim_matches(['[', ']']) {
        "localhost" | "loopback-only" => Some(IpAddr::V4(Ipv4Addr::LOCALHOST)),
        host => host.parse().ok(),
    };
    if let Some(address) = service.rsplit_once(':').and_then(|(host, _)| parse(host)) {
        return address;
    }
    let note = "The addresses of the listeners in the relay configuration.";
    let interfaces = scope.take("inet_interfaces", note);
    let protocols = scope.get("inet_protocols");
    if protocols.value.is_empty() {
        let note = "The listeners have IPv4 addresses. To receive by IPv6 too, write [::] for 0.0.0.0.";
        scope.report.differs(&protocols.origin, note);
    } else {
        scope.report.not_needed(&protocols.origin, "Both address families are used.");
    }
    let any = if protocols.words().iter().any(|p| ["all", "ipv6"].contains(p)) {
        IpAddr::V6(Ipv6Addr::UNSPECIFIED)
    } else {
        IpAddr::V4(Ipv4Addr::UNSPECIFIED)
    };
    let addresses: Option<Vec<IpAddr>> = interfaces.words().into_iter().map(parse).collect();
    match addresses.as_deref() {
        _ if interfaces.value == "all" => any,
        Some([address]) => *address,
        Some([first, rest @ ..]) if first.is_loopback() && rest.iter().all(IpAddr::is_loopback) => {
            scope.report.differs(&interfaces.origin, "The listeners have only the first address.");
            *first
        }
        _ => {
            let note = "A listener has one address or all. Write it into the relay configuration, \
                        or close the others in the firewall.";
            scope.report.not_possible(&interfaces.origin, note);
            any
        }
    }
}
