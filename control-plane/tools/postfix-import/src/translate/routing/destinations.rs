//! Writes the Destination documents. A section is left out where a wider document has the same.
use super::{Class, Delivery, Domains, Hop, Router, tls};
use crate::{
    config::{Key, Scope},
    names,
    report::Origin,
    yaml::{Fields, PolicyFile, Value},
};
use std::{collections::BTreeMap, net::IpAddr};

/// The default of `limits.connections`, which is also Postfix's.
const DEFAULT_CONNECTIONS: u64 = 20;
/// The shortest `retry.delayNotice`, in seconds.
const MIN_DELAY_NOTICE: u64 = 600;

#[derive(Debug, Default)]
struct Sections {
    route: Option<Value>,
    tls: Option<Fields>,
    limits: Option<Fields>,
    egress: Option<Fields>,
}

/// Whether any Destination has the section `tls`.
pub(crate) fn sets_tls(router: &Router<'_>, domains: &Domains) -> bool {
    let all = sections_by_name(router, domains);
    all.values().any(|sections| sections.tls.is_some())
}

fn sections_by_name(router: &Router<'_>, domains: &Domains) -> BTreeMap<String, Sections> {
    let policies = tls::policies(router.main);
    let with_tls = policies.entries().filter_map(|entry| match &entry.key {
        Key::Exact(key) => names::domain_pattern(key),
        _ => None,
    });
    let names = router.names().into_iter().chain(with_tls);
    let mut all: BTreeMap<String, Sections> = names
        .chain(domains.names().cloned())
        .chain(["*".to_owned()])
        .filter(|name| domains.class(name) != Class::VirtualAlias && domains.forwarding_host.as_ref() != Some(name))
        .filter_map(|name| Some((name.clone(), sections(router, &router.hop(domains, &name))?)))
        .collect();
    // The retry schedule needs this document even if the default transport delivers nothing.
    all.entry("*".to_owned()).or_default();
    all
}

pub(crate) fn write(router: &Router<'_>, domains: &Domains, policy: &mut PolicyFile) {
    let all = sections_by_name(router, domains);
    let defaults = Sections::default();
    for (name, own) in &all {
        let mut wider = names::parents(name).chain(["*"]).filter(|w| w != name);
        let inherited = wider.find_map(|wider| all.get(wider)).unwrap_or(&defaults);
        let route = changed(&own.route, &inherited.route, || "mx".into());
        let tls = changed(&own.tls, &inherited.tls, || {
            let has_login = own.route.as_ref().is_some_and(|r| r.has_field("login"));
            Fields::default().with("level", if has_login { "secure" } else { "encrypt" })
        });
        let limits =
            changed(&own.limits, &inherited.limits, || Fields::default().with("connections", DEFAULT_CONNECTIONS));
        if own.egress.is_none() && inherited.egress.is_some() {
            let note = format!("Mail for {name} gets the egress of a wider Destination.");
            router.main.report.differs(&Origin::built_in("source addresses"), &note);
        }
        let egress = own.egress.clone().filter(|_| own.egress != inherited.egress);
        let sections = Fields::default()
            // A served domain has its route in its Domain.
            .with_some("route", route.filter(|_| domains.class(name) == Class::Default))
            .with_some("tls", tls)
            .with_some("retry", (name == "*").then(|| retry(router.main)).flatten())
            .with_some("limits", limits)
            .with_some("egress", egress)
            .with_some("utf8Header", (name == "*").then(|| utf8_header(router.main)));
        if let Some(sections) = sections.non_empty() {
            policy.add(&Fields::document("Destination", name).and(sections));
        }
    }
}

fn utf8_header(main: Scope<'_>) -> &'static str {
    let setting = main.get("smtputf8_enable");
    if setting.is_yes() {
        main.report.not_needed(&setting.origin, "Sealane offers SMTPUTF8.");
        return "bounce";
    }
    let note = "With `utf8Header: send`, mail with ASCII addresses reaches a next hop without \
                SMTPUTF8. Sealane still offers SMTPUTF8, and other addresses bounce at such a \
                hop.";
    main.report.differs(&setting.origin, note);
    "send"
}

/// Returns a section if it differs from the inherited one. `default` spells out its absence.
fn changed<T: Clone + PartialEq>(own: &Option<T>, inherited: &Option<T>, default: impl FnOnce() -> T) -> Option<T> {
    (own != inherited).then(|| own.clone().unwrap_or_else(default))
}

/// Returns `None` if the hop delivers nothing.
fn sections(router: &Router<'_>, hop: &Hop) -> Option<Sections> {
    let route = match router.delivery(hop, None) {
        Delivery::Route(route) => Some(route),
        Delivery::Mx => None,
        Delivery::Refused | Delivery::Impossible => return None,
    };
    Some(Sections {
        route,
        tls: tls::requirement(router, hop),
        limits: limits(router, hop),
        egress: egress(router, hop),
    })
}

fn limits(router: &Router<'_>, hop: &Hop) -> Option<Fields> {
    let report = router.main.report;
    let note = "limits of a Destination, which count for each recipient domain.";
    let concurrency = router.transport_setting(hop, "destination_concurrency_limit");
    let connections = concurrency.value.parse::<u16>().ok().filter(|n| *n > 0);
    let delay = router.transport_setting(hop, "destination_rate_delay");
    let seconds = delay.seconds('s').filter(|seconds| *seconds <= 60);
    if connections.is_some() {
        report.translated(&concurrency.origin, note);
    }
    if seconds.is_some() {
        report.translated(&delay.origin, note);
    }
    let connections = connections.map(u64::from).filter(|n| *n != DEFAULT_CONNECTIONS);
    Fields::default()
        .with_some("connections", connections)
        .with_some("messagesPerMinute", seconds.and_then(|s| 60_u64.checked_div(s)))
        .non_empty()
}

fn egress(router: &Router<'_>, hop: &Hop) -> Option<Fields> {
    let scope = router.scope(hop);
    let bind = scope.get("smtp_bind_address");
    let helo = scope.get("smtp_helo_name");
    let address = bind.value.parse::<IpAddr>().ok().filter(|a| !a.is_unspecified());
    let hostname = names::domain(&helo.value).filter(|_| helo.value != scope.get("myhostname").value);
    let egress = Fields::default()
        .with_some("address", address.map(|address| address.to_string()))
        .with_some("hostname", hostname)
        .non_empty();
    let is_valid = |egress: &Fields| {
        let document = Fields::document("Destination", "*").with("egress", egress.clone());
        document.check().is_ok()
    };
    if router.command(hop) != "smtp" || !egress.iter().all(is_valid) {
        return None;
    }
    for origin in [&bind.origin, &helo.origin] {
        scope.report.translated(origin, "egress of a Destination.");
    }
    egress
}

fn retry(main: Scope<'_>) -> Option<Fields> {
    let done = |origin: &Origin| main.report.translated(origin, "retry of the Destination \"*\".");
    let time = |name: &str, unit, is_valid: fn(u64) -> bool| {
        let parameter = main.get(name);
        let seconds = parameter.seconds(unit).filter(|seconds| is_valid(*seconds));
        seconds.inspect(|_| done(&parameter.origin))
    };
    let lifetime = time("maximal_queue_lifetime", 'd', |s| s > 0);
    let notice = time("delay_warning_time", 'h', |s| s == 0 || s >= MIN_DELAY_NOTICE);
    let notice = notice.map(|s| if s == 0 { "never".to_owned() } else { span(s) });
    let backoff = ["minimal_backoff_time", "maximal_backoff_time"];
    let is_set = backoff.iter().any(|name| !main.get(name).origin.is_default());
    let [first, last] = backoff.map(|name| time(name, 's', |s| s > 0));
    // Postfix doubles the interval after each attempt.
    let delays = first.zip(last).filter(|_| is_set).map(|(first, last)| {
        let next = |delay: &u64| (*delay < last).then(|| last.min(delay * 2));
        Value::list(std::iter::successors(Some(first), next).map(span))
    });
    Fields::default()
        .with_some("delays", delays)
        .with_some("lifetime", lifetime.map(span))
        .with_some("delayNotice", notice)
        .non_empty()
}

fn span(seconds: u64) -> String {
    let mut whole =
        [(86_400, 'd'), (3600, 'h'), (60, 'm')].into_iter().filter(|(factor, _)| seconds.is_multiple_of(*factor));
    let (factor, unit) = whole.next().unwrap_or((1, 's'));
    format!("{}{unit}", seconds / factor)
}
