//! Tests of the names and the limits of hosts.
use super::*;
use crate::{parse_with_passwords, to_yaml};

fn documents(yaml: &str) -> Vec<v1::Document> {
    parse_with_passwords(yaml, "t").unwrap().0
}

fn policy(yaml: &str) -> PolicySnapshot {
    PolicySnapshot::new(1, documents(yaml)).unwrap()
}

fn with_route(route: &str) -> String {
    format!("kind: Destination\nname: a.example\nroute: {route}\n")
}

fn routed(route: &str) -> Destination {
    policy(&with_route(route)).destination("a.example")
}

#[test]
fn a_key_names_host_port_and_login_in_one_spelling() {
    let login = |name| format!("{{ host: h.example, login: {{ username: '{name}' }} }}");
    for (route, expected) in [
        ("H.Example.".to_owned(), "h.example:25"),
        ("h.example:25".into(), "h.example:25"),
        ("{ host: h, implicitTls: true }".into(), "h:465"),
        ("{ host: h, lmtp: true }".into(), "h:24"),
        ("{ host: '[192.0.2.1]' }".into(), "192.0.2.1:25"),
        ("'2001:DB8:0::1'".into(), "[2001:db8::1]:25"),
        ("{ host: '[IPv6:2001:db8::1]' }".into(), "[2001:db8::1]:25"),
        ("{ socket: /run/LMTP }".into(), "unix:/run/LMTP"),
        (login("App@a.example"), "App@a.example@h.example:25"),
        (login("a b"), "a%20b@h.example:25"),
        (login("a%20b"), "a%2520b@h.example:25"),
        (login("unix:/\u{fc}"), "unix:%2F%C3%BC@h.example:25"),
    ] {
        let key = host_key(&routed(&route).route.unwrap());
        assert_eq!(key, expected);
        assert!(is_host_key(&key) && DomainName::parse(&key).is_err());
    }
    for name in ["", "a.example", "[ipv6:::1]", "a b:25", "h:smtp"] {
        assert!(!is_host_key(name), "{name}");
    }
}

#[test]
fn the_strictest_value_of_all_routes_to_a_host_holds() {
    let policy = policy(
        "kind: Destination\nname: '*'\nlimits: { connections: 9 }\n\
         route: [mx, { host: h.example, limits: { connections: 3, messagesPerMinute: 60 } }]\n---\n\
         kind: Domain\nname: b.example\n\
         route: { host: H.example, port: 25, limits: { messagesPerMinute: 30 } }\n---\n\
         kind: Flow\nname: f\nrules:\n\
         - { name: a, to: ann@b.example, route: { host: h.example, limits: { connectionsPerMinute: 5 } } }\n\
         - { name: b, to: bob@b.example, route: { socket: /run/LMTP, limits: { connections: 2 } } }\n",
    );
    let expected = Limits {
        connections: 3,
        messages_per_connection: 100,
        messages_per_minute: Some(30),
        connections_per_minute: Some(5),
    };
    assert_eq!(policy.hosts().limits("h.example:25"), Some(expected));
    assert_eq!(policy.limits("h.example:25"), expected);
    assert_eq!(policy.limits("unix:/run/LMTP").connections, 2);
    assert_eq!(policy.hosts().limits("h.example:587"), None);
    assert_eq!(policy.limits("h.example").connections, 9);
    let queued = policy.flow_rules()[0].queued_route(Vec::new());
    assert_eq!(queued.route.unwrap().limits, None);
}

#[test]
fn limits_are_printed_and_checked() {
    let good = documents(&with_route("{ host: h, limits: { connections: 3 } }"));
    assert_eq!(documents(&to_yaml(&good)), good);
    let zero = with_route("[a, { host: h, limits: { connections: 0 } }]");
    let error = crate::parse_yaml(zero, "t", &mut || [9; 16]).unwrap_err();
    assert!(error.to_string().contains("route.limits.connections: "));
    let mx = v1::Route { mx: true, limits: Some(v1::Limits::default()), ..Default::default() };
    assert_eq!(crate::route::check(&mx).unwrap_err().field, "route");
}

#[test]
fn a_flow_route_to_another_host_counts_apart_unless_the_domain_has_limits() {
    let unlimited = policy(&with_route("old.example"));
    let name = |domain, route| unlimited.flow_quota_name(domain, &routed(route));
    let new = name("a.example", "new.example").unwrap();
    assert_eq!(DomainName::parse(&new).unwrap().as_str(), new);
    assert_eq!(unlimited.limits(&new), Limits::default());
    for other in [name("b.example", "new.example"), name("a.example", "mx")] {
        assert_ne!(other.unwrap(), new);
    }
    assert_eq!(name("a.example", "old.example:25"), None);
    let limited = policy("kind: Destination\nname: '*'\nlimits: { connections: 20 }\n");
    let name = limited.flow_quota_name("a.example", &routed("new.example"));
    assert_eq!(name, None);
}

#[test]
fn a_warm_up_counts_for_the_first_host_or_the_provider() {
    for (route, provider, expected) in [
        ("mx", None, None),
        ("[mx, h.example]", Some("big"), Some("big")),
        ("[{ socket: /s }, 'H.example:587']", None, Some("h.example")),
        ("192.0.2.1", None, Some("[192.0.2.1]")),
        ("'2001:db8::1'", None, Some("[ipv6:2001:db8::1]")),
    ] {
        let receiver = warm_up_receiver(&routed(route), provider);
        assert_eq!(receiver.as_deref(), expected, "{route}");
    }
}
