//! Tests of how routes are read, checked, printed and explained.
use super::*;
use crate::{PolicySnapshot, Question, compare, hide_passwords, keep_passwords, to_yaml};
use sealane_records::v1::tls_requirement::Level;
use sealane_types::{Mailbox, ReversePath};

#[test]
fn a_host_may_stand_alone_or_with_its_port() {
    for (text, host, port, implicit_tls) in [
        ("smtp.example", "smtp.example", 0, false),
        ("smtp.example:587", "smtp.example", 587, false),
        ("smtp.example:465", "smtp.example", 465, true),
        ("192.0.2.1:25", "192.0.2.1", 25, false),
        ("2001:db8::1", "2001:db8::1", 0, false),
        ("[2001:db8::1]", "2001:db8::1", 0, false),
        ("[2001:db8::1]:25", "2001:db8::1", 25, false),
    ] {
        let read = short(text).and_then(|f| Some((f.host?, f.port?, f.implicit_tls?)));
        assert_eq!(read, Some((host.to_owned(), port, implicit_tls)), "{text}");
    }
    for text in ["smtp.example:", "smtp.example:smtp", "smtp.example:0", "a:99999"] {
        assert!(short(text).is_none(), "{text}");
    }
}

#[test]
fn a_port_for_relays_is_written_out_and_its_host_proves_its_name() {
    let read = |route: &str| {
        let yaml = format!("kind: Destination\nname: a.example\nroute: {route}\n");
        crate::parse_yaml(yaml, "t", &mut || [9; 16]).map_err(|e| e.to_string())
    };
    let good = read("{ host: b.example, port: 2465, smtpsRelay: true }").expect("a route");
    let document = good[0].wire().clone();
    let written = crate::to_yaml(std::slice::from_ref(&document));
    assert!(written.contains("smtpsRelay: true"), "{written}");
    let set = v1::PolicySet { revision: 1, documents: vec![document] };
    let policy = crate::PolicySnapshot::from_wire(&set).expect("a policy");
    let way = policy.destination("a.example");
    assert!(way.route.is_some_and(|r| r.implicit_tls && r.smtps_relay));
    assert_eq!(way.tls.level(), v1::tls_requirement::Level::Secure);
    for (route, field) in [
        ("{ host: b.example, smtpsRelay: true }", "route.port: "),
        ("{ host: b.example, port: 2465, smtpsRelay: true, login: { username: a, password: b } }", "route.login: "),
    ] {
        let error = read(route).err().unwrap_or_default();
        assert!(error.contains(field), "{error}");
    }
}

fn parse(yaml: &str) -> Result<Vec<v1::Document>, String> {
    let documents = crate::parse_yaml(yaml, "t", &mut || [9; 16]).map_err(|e| e.to_string())?;
    Ok(documents.iter().map(|d| d.wire().clone()).collect())
}

/// Returns a Domain, a Destination and a Flow document that all have this route.
fn everywhere(route: &str) -> Result<Vec<v1::Document>, String> {
    parse(&format!(
        "kind: Domain\nname: a.example\nroute: {route}\n---\n\
         kind: Destination\nname: b.example\nroute: {route}\n---\n\
         kind: Flow\nname: f\nrules:\n- name: r\n  to: moved@a.example\n  route: {route}\n"
    ))
}

fn snapshot(documents: Vec<v1::Document>) -> PolicySnapshot {
    PolicySnapshot::new(1, documents).unwrap()
}

/// Returns an entry whose OAuth client has these fields in addition to its URL and id.
fn oauth(fields: &str) -> String {
    let client = format!("tokenUrl: 'https://id.example/token', clientId: app, {fields}");
    format!("{{ host: c.example, login: {{ username: u, oauth: {{ {client} }} }} }}")
}

fn password(host: &str, password: &str) -> String {
    format!("{{ host: {host}, login: {{ username: u, {password} }} }}")
}

#[test]
fn every_form_is_printed_without_secrets_and_applied_again_unchanged() {
    let list = [
        password("one.example", "password: SECRET-1"),
        password("one.example, port: 587", "password: SECRET-2"),
        oauth("clientSecret: SECRET-3, scope: a b"),
        "MX".to_owned(),
        "two.example:465".to_owned(),
    ];
    for route in [
        "mx".to_owned(),
        "{ host: mx }".to_owned(),
        "{ host: imap.example, lmtp: true }".to_owned(),
        "{ socket: /run/dovecot/lmtp, lmtp: true }".to_owned(),
        oauth("refreshToken: SECRET-4"),
        oauth("refreshToken: SECRET-5, clientSecret: SECRET-6"),
        format!("[{}]", list.join(", ")),
    ] {
        let stored = everywhere(&route).unwrap();
        let mut shown = stored.clone();
        hide_passwords(&mut shown);
        let bytes = shown.iter().flat_map(prost::Message::encode_to_vec);
        let bytes = String::from_utf8_lossy(&bytes.collect::<Vec<_>>()).into_owned();
        let printed = to_yaml(&stored);
        let visible = format!("{bytes}{printed}{stored:?}");
        assert!(!visible.contains("SECRET"), "{visible}");
        let mut applied = parse(&printed).unwrap();
        assert_eq!(applied, shown, "{printed}");
        keep_passwords(&mut applied, &stored).unwrap();
        assert_eq!(applied, stored, "{printed}");
    }
}

#[test]
fn mx_overrides_the_default_route_and_a_host_may_still_be_called_mx() {
    let default = password("smtp.example", "password: p");
    let host_of = |route: &str| {
        let yaml = format!(
            "kind: Destination\nname: '*'\nroute: {default}\n---\n\
             kind: Destination\nname: b.example\nroute: {route}\n"
        );
        let way = snapshot(parse(&yaml).unwrap()).destination("b.example");
        // The level `secure` of the default route's login would switch DANE and MTA-STS off.
        assert_eq!(way.tls.level(), Level::Unspecified);
        way.route.map(|route| route.host)
    };
    assert_eq!(host_of("mx"), None);
    assert_eq!(host_of("[mx]"), None);
    assert_eq!(host_of("{ host: mx }").as_deref(), Some("mx"));
    assert_eq!(host_of("mx:25").as_deref(), Some("mx"));
}

#[test]
fn a_stored_secret_is_kept_only_for_its_own_host_and_token_endpoint() {
    let one = "one.example";
    let two = "two.example";
    let list = |entries: &[String]| everywhere(&format!("[{}]", entries.join(", "))).unwrap();
    let first = password(one, "password: a");
    let second = password(two, "password: b");
    let stored = list(&[first.clone(), second.clone(), oauth("clientSecret: c")]);
    let mut reordered = list(&[oauth(""), password(two, ""), password(one, "")]);
    keep_passwords(&mut reordered, &stored).unwrap();
    assert_eq!(reordered, list(&[oauth("clientSecret: c"), second, first]));
    for (entry, field) in [
        (password("three.example", ""), "password"),
        (password("c.example", ""), "password"),
        (oauth("").replace("c.example", one), "oauth.clientSecret"),
        (oauth("").replace("id.", "other."), "oauth.clientSecret"),
        (oauth("").replace("app", "other"), "oauth.clientSecret"),
        (oauth("grant: refreshToken"), "oauth.refreshToken"),
    ] {
        for document in list(&[password(one, ""), entry.clone()]) {
            let why = keep_passwords(&mut [document], &stored).unwrap_err();
            let expected = format!("route.login.{field}: is missing");
            assert!(why.to_string().contains(&expected), "{entry}: {why}");
        }
    }
}

#[test]
fn a_changed_secret_of_any_entry_is_named_and_not_shown() {
    let with = |secret: &str| {
        let entry = oauth(&format!("clientSecret: {secret}"));
        everywhere(&format!("[mx, {entry}]")).unwrap()
    };
    let changes = compare(&with("old")[..1], &with("new")[..1]).changes;
    let changes: Vec<_> = changes.iter().map(crate::describe_change).collect();
    let expected = "Domain/a.example: route.login.oauth.clientSecret: changed";
    assert_eq!(changes, [expected]);
}

#[test]
fn a_wrong_route_is_refused_with_its_field() {
    let eleven = format!("[{}]", ["a.example"; 11].join(", "));
    let long = format!("{{ socket: /{} }}", "x".repeat(107));
    let url = |url| oauth("clientSecret: s").replace("https://id.example/token", url);
    for (route, expected) in [
        ("[]", "route: is an empty list"),
        (&eleven, "route: has more than 10 entries"),
        ("[[a.example]]", "invalid type: sequence"),
        ("[a.example, 'b example']", "route.host: \"b example\""),
        ("{ socket: run/lmtp }", "route.socket: "),
        ("{ socket: '/run/a b' }", "route.socket: "),
        (&long, "route.socket: is longer than 107 bytes"),
        ("{ socket: /a, host: b.example }", "route.socket: "),
        ("{ socket: /a, login: { username: u } }", "route.socket: "),
        ("{ host: a.example, port: 25, lmtp: true }", "route.port: "),
        ("{ host: a.example, port: 24, lmtp: true, smtpsRelay: true }", "route.lmtp: "),
        (&url("http://id.example/"), "oauth.tokenUrl: "),
        (&url("https://a:b@id.example/"), "oauth.tokenUrl: "),
        (&url("https://id.example:99999/"), "oauth.tokenUrl: "),
        (&oauth("clientSecret: ''"), "oauth.clientSecret: is empty"),
        (&oauth("refreshToken: \"a\\n\""), "oauth.refreshToken: has a"),
        (&oauth("refreshToken: a, grant: clientCredentials"), "oauth.refreshToken: "),
        (&oauth("").replace("username: u", "username: u, password: p"), "route.login.password: "),
    ] {
        let error = everywhere(route).unwrap_err();
        assert!(error.contains(expected), "{route}: {error}");
    }
}

#[test]
fn explain_shows_each_entry_with_its_own_tls_level() {
    let route =
        format!("[{{ socket: /run/lmtp }}, {{ host: imap.example, lmtp: true }}, {}, mx]", oauth("clientSecret: s"));
    let policy = snapshot(everywhere(&route).unwrap());
    for (to, source) in [("ann", "Domain/a.example: route"), ("moved", "Flow/f: r")] {
        let question = Question {
            from: ReversePath::parse("eve@e.example").unwrap(),
            author: None,
            to: Mailbox::parse(&format!("{to}@a.example")).unwrap(),
            client: None,
            client_name: None,
            helo: String::new(),
            user: None,
            listener: None,
        };
        let text = crate::explain(&policy, &question).to_string();
        let expected = format!(
            "\
next hop   unix:/run/lmtp, LMTP ({source})
TLS        not used on a Unix socket
then       imap.example:24, LMTP
TLS        encrypt (default)
then       c.example:25, login as u with a token from https://id.example/token
TLS        secure (default)
then       MX records of a.example
TLS        encrypt (default)
"
        );
        assert!(text.contains(&expected), "{text}");
    }
}

#[test]
fn an_lmtp_route_gets_a_warning_until_a_destination_has_utf8_header() {
    let domain = "kind: Domain\nname: a.example\nroute: { socket: /run/lmtp }\n";
    let send = "---\nkind: Destination\nname: '*'\nutf8Header: send\n";
    let bounce = "---\nkind: Destination\nname: a.example\nutf8Header: bounce\n";
    let read = |yaml: String| crate::parse_with_passwords(yaml, "t").unwrap().0;
    for (count, expected) in [(1, None), (2, Some(true)), (3, Some(false))] {
        let documents = read([domain, send, bounce][..count].concat());
        assert_eq!(read(to_yaml(&documents)), documents);
        let warns = crate::hints(&documents).concat().contains("utf8Header");
        assert_eq!(warns, expected.is_none());
        assert_eq!(snapshot(documents).destinations().sends_utf8_header("a.example"), expected);
    }
}
