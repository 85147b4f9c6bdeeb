use super::*;
use crate::hash_password;

fn salt() -> [u8; 16] {
    [9; 16]
}

fn wire(text: &str) -> Vec<v1::Document> {
    let read = parse_yaml(text, "t", &mut salt).unwrap();
    read.iter().map(|d| d.wire().clone()).collect()
}

#[test]
fn documents_survive_yaml() {
    let v = hash_password("p", &[1; 16]).unwrap();
    // A local part longer than the 64 bytes that RFC 5321 requires servers to accept.
    let long = "b".repeat(65);
    let text = format!(
        "kind: Domain\nname: served.example\nrecipients: [a, {long}]\nroute: {{ host: 127.0.0.1, port: 2600 }}\n---\n\
         kind: Submitter\nname: demo\npasswordVerifier: '{v}'\nsenders: ['*']\n---\n# comment\nkind: Destination\n\
         name: '*'\ntls: {{ level: fingerprint, pins: ['{}'] }}\nretry: {{ delays: [1m, 90s], lifetime: 5d }}\n\
         limits: {{ connections: 2, messagesPerMinute: 90, connectionsPerMinute: 7 }}\n",
        "ab".repeat(32)
    );
    let once: Vec<_> = parse_yaml(&text, "a", &mut salt).unwrap().iter().map(|d| d.wire().clone()).collect();
    assert_eq!(once.len(), 3);
    let Some(Kind::Destination(d)) = &once[2].kind else {
        panic!("{:?}", once[2]);
    };
    let limits = d.limits.unwrap();
    assert_eq!((limits.messages_per_minute, limits.connections_per_minute), (Some(90), Some(7)));
    let twice: Vec<_> = parse_yaml(to_yaml(&once), "b", &mut salt).unwrap().iter().map(|d| d.wire().clone()).collect();
    assert_eq!(once, twice);
}

#[test]
fn aliases_networks_and_logins_survive_yaml_but_no_password_does() {
    let text = "kind: Domain\nname: served.example\nrecipientDelimiter: '+'\n\
                aliases: { sales: [ann@served.example, bob@partner.example], 1001: ann@served.example, null: \
                ann@served.example }\nroute: { host: in.example, login: { username: relay, password: in-secret } }\n\
                ---\nkind: Submitter\nname: app\nnetworks: [10.0.8.0/24, 2001:db8::/32, 192.0.2.7]\nsenders: ['*']\n\
                ---\nkind: Destination\nname: '*'\n\
                route:\n  host: out.example\n  login:\n    username: relay@provider.example\n    password: 1234\n";
    let mut once = wire(text);
    let Some(Kind::Domain(d)) = &once[0].kind else {
        panic!("{:?}", once[0]);
    };
    assert_eq!(d.recipient_delimiter, "+");
    let aliases: Vec<_> = d.aliases.iter().map(|a| (a.local_part.as_str(), a.mailboxes.len())).collect();
    assert_eq!(aliases, [("1001", 1), ("null", 1), ("sales", 2)]);
    let Some(Kind::Submitter(s)) = &once[1].kind else {
        panic!("{:?}", once[1]);
    };
    assert_eq!(s.password_verifier, "");
    assert_eq!(s.networks, ["10.0.8.0/24", "2001:db8::/32", "192.0.2.7/32"]);

    let written = to_yaml(&once);
    let json = serde_json::to_string(&readable(&once)).unwrap();
    let mut passwords = Vec::new();
    for d in &mut once {
        let route = match &mut d.kind {
            Some(Kind::Domain(x)) => x.route.as_mut(),
            Some(Kind::Destination(x)) => x.route.as_mut(),
            _ => None,
        };
        if let Some(login) = route.and_then(|r| r.login.as_mut()) {
            passwords.push(std::mem::take(&mut login.password));
        }
    }
    assert_eq!(passwords, ["in-secret", "1234"]);
    for p in passwords {
        assert!(!written.contains(&p) && !json.contains(&p), "{written}{json}");
    }
    assert_eq!(wire(&written), once);
}

#[test]
fn new_fields_say_what_to_write() {
    let domain = "kind: Domain\nname: a.example\n";
    let submitter = "kind: Submitter\nname: a\nsenders: ['*']\n";
    for (document, field, expected) in [
        (
            domain,
            "recipientDelimiter: '+-'",
            "p:3: Domain \"a.example\": recipientDelimiter: \"+-\": write one character",
        ),
        (domain, "recipientDelimiter: x", "write one character"),
        (domain, "recipientDelimiter: .", "write one character"),
        (domain, "recipientDelimiter: ä", "write one character"),
        (domain, "recipientDelimiter: '\"'", "write one character"),
        (
            domain,
            "aliases: { sales: [ann] }",
            "p:3: Domain \"a.example\": aliases: \"sales\": \"ann\" is no mailbox: write user@domain",
        ),
        (domain, "aliases: { sales: postmaster }", "is no mailbox"),
        (domain, "aliases: { sales: [] }", "\"sales\" stands for nobody"),
        (domain, "aliases: { s@a.example: b@a.example }", "write \"s\", without the domain"),
        (domain, "aliases: { sales: b@a.example, Sales: c@a.example }", "stands there twice"),
        (
            submitter,
            "networks: [10.0.8.0/24, 0.0.0.0/0]",
            "p:4: Submitter \"a\": networks: \"0.0.0.0/0\" is as good as everybody",
        ),
        (submitter, "networks: []", "password: is missing"),
        (
            domain,
            "route: { host: b.example, login: { username: '', password: x } }",
            "route.login.username: is missing",
        ),
        (domain, "route: { host: b.example, login: { username: a, password: '' } }", "route.login.password: is empty"),
    ] {
        let e = parse_yaml(format!("{document}{field}\n"), "p", &mut salt).unwrap_err().to_string();
        assert!(e.contains(expected), "{e} does not contain {expected}");
    }
    let secret = "route: { host: b.example, login: { username: a, password: \"pass\\r\\nword\" } }";
    let e = parse_yaml(format!("{domain}{secret}\n"), "p", &mut salt).unwrap_err().to_string();
    assert!(e.contains("route.login.password: has a control character"), "{e}");
    assert!(!e.contains("pass\\"), "{e}");
}

fn refused(text: &str) -> String {
    parse_yaml(text, "p", &mut salt).unwrap_err().to_string()
}

fn domain(fields: &str) -> v1::DomainDocument {
    let all = wire(&format!("kind: Domain\nname: a.example\n{fields}\n"));
    match all.into_iter().next().and_then(|d| d.kind) {
        Some(Kind::Domain(d)) => d,
        other => panic!("{other:?}"),
    }
}

#[test]
fn proof_manifest_survives_a_round_trip() {
    let once = wire("kind: Domain\nname: a.example\nrecipients: any\nproofManifest: true\n");
    assert!(matches!(&once[0].kind, Some(Kind::Domain(d)) if d.proof_manifest));
    assert_eq!(wire(&to_yaml(&once)), once);
}

#[test]
fn a_domain_accepts_certified_mail_or_leaves_that_to_its_users() {
    let text = "kind: Domain\nname: served.example\nrecipients: any\ncertified: accept\n";
    let once = wire(text);
    assert!(matches!(&once[0].kind, Some(Kind::Domain(d)) if d.accepts_certified));
    assert_eq!(wire(&to_yaml(&once)), once);
    let why = refused(&text.replace("accept", "refuse"));
    assert!(why.contains("certified: \"refuse\" is unknown: write accept"), "{why}");
}

#[test]
fn recipients_are_what_was_written() {
    let names = ["1001", "0755", "yes", "no", "null", "~", "1e3", "ann"];
    for list in [
        format!("recipients: [{}]", names.join(", ")),
        format!("recipients:\n- {}", names.join("\n- ")),
        format!("recipients:\n  - {}", names.join("\n  - ")),
    ] {
        assert_eq!(domain(&list).recipients, names, "{list}");
    }
    for quoted in ["'ann b'", "\"ann b\"", "'\"ann b\"'"] {
        let d = domain(&format!("recipients: [{quoted}, null]"));
        assert_eq!(d.recipients, ["ann b", "null"], "{quoted}");
        let stored = v1::Document { kind: Some(Kind::Domain(d)) };
        let written = to_yaml(std::slice::from_ref(&stored));
        assert_eq!(wire(&written), [stored], "{written}");
    }
}

#[test]
fn recipients_any_and_ask_are_unambiguous() {
    for all in ["any", "Any", "'*'", "['*']", "[bob, '*']"] {
        let d = domain(&format!("recipients: {all}"));
        assert_eq!(d.recipients, [""; 0], "{all}");
    }
    assert_eq!(domain("recipients: [any, postmaster]").recipients.len(), 2);
    for (written, asks) in [("ask", true), ("Ask", true), ("any", false), ("[ask]", false)] {
        let d = domain(&format!("recipients: {written}"));
        assert_eq!(d.asks_next_hop, asks, "{written}");
        let stored = v1::Document { kind: Some(Kind::Domain(d)) };
        let shown = to_yaml(std::slice::from_ref(&stored));
        assert_eq!(wire(&shown), [stored], "{shown}");
    }
    for (text, expected) in [
        ("[any]", "write recipients: any"),
        ("bob", "write any, ask or a list"),
        ("bob, ann", "write any, ask or a list"),
        ("1001", "a list, such as [one, another]"),
        ("*", "* stands in quotes"),
        ("[]", "would accept nobody"),
        ("[bob ann]", "write one each"),
        ("\n  - bob\n    - ann", "write one each"),
        ("[[bob]]", "needs plain text"),
        ("{ bob: ann }", "a list, such as [one, another]"),
    ] {
        let e = refused(&format!("kind: Domain\nname: a.example\nrecipients: {text}\n"));
        assert!(e.contains("Domain \"a.example\": recipients: "), "{e}");
        assert!(e.contains(expected), "{e} does not contain {expected}");
    }
}

#[test]
fn a_route_may_be_a_host() {
    let route = |text: &str| domain(&format!("route: {text}")).route.unwrap();
    let short = "b.example:587";
    let long = "{ host: b.example, port: 587 }";
    assert_eq!(route(short), route(long));
    assert_eq!(route("b.example").host, "b.example");
    assert_eq!(route("10.0.0.1").host, "10.0.0.1");
    let with = |route: &str| format!("kind: Domain\nname: a.example\nroute: {route}\n");
    for (text, expected) in [
        ("b.example:smtp", "p:3: Domain \"a.example\": route: \"b.example:smtp\": write host, host:port"),
        ("[[b.example]]", "route: invalid type: sequence, expected host, host:port"),
        ("{ host: 'b.example:25' }", "write host and port apart"),
        ("{ port: 25 }", "host: is missing"),
        ("{ host: b.example, implicit_tls: true }", "write implicitTls"),
    ] {
        let e = refused(&with(text));
        assert!(e.contains(expected), "{e} does not contain {expected}");
    }
}

#[test]
fn a_file_is_read_however_it_was_saved() {
    let text = "# ours\nkind: Domain\nname: a.example\nrecipients:\n  - bob\n---\nkind: Domain\nname: b.example\n";
    let expected = wire(text);
    assert_eq!(expected.len(), 2);
    let directive = format!("%YAML 1.2\n# comment\n---\n{text}...\n");
    let wide = |text: &str| -> Vec<u8> {
        let all = format!("\u{feff}{text}");
        all.encode_utf16().flat_map(u16::to_le_bytes).collect()
    };
    for saved in [
        format!("\u{feff}{text}").into_bytes(),
        directive.clone().into_bytes(),
        text.replace('\n', "\r\n").into_bytes(),
        text.replace('\n', "\r").into_bytes(),
        wide(&directive.replace('\n', "\r\n")),
    ] {
        let read = parse_yaml(&saved, "t", &mut salt).unwrap();
        let read: Vec<_> = read.iter().map(|d| d.wire().clone()).collect();
        assert_eq!(read, expected, "{}", String::from_utf8_lossy(&saved));
    }
    for (text, expected) in [
        (text.replace("  - bob", "\u{a0}\u{a0}- bob"), "p:5: begins with a no-break space"),
        (text.replace("  - bob", "\t- bob"), "p:5: Domain \"a.example\": recipients: is indented with a tab"),
    ] {
        let e = refused(&text);
        assert!(e.contains(expected), "{e}");
    }
}

#[test]
fn domains_are_written_in_any_script_and_shown_in_both() {
    let v = hash_password("p", &[1; 16]).unwrap();
    let text = format!(
        "kind: Domain\nname: zürich-post.example\naliases: {{ info: ann@bücher.example }}\nroute: mx.bücher.example\n\
         ---\nkind: Submitter\nname: bücher\npasswordVerifier: '{v}'\n\
         senders: ['@zürich-post.example', ann@bücher.example]\n---\nkind: Destination\nname: .bücher.example\n\
         tls: {{ level: secure, names: [mx.bücher.example] }}\n"
    );
    let stored = wire(&text);
    let all = format!("{stored:?}");
    assert_eq!(all.matches("xn--zrich-post-9db.example").count(), 2, "{all}");
    assert_eq!(all.matches("xn--bcher-kva.example").count(), 5, "{all}");
    assert_eq!(all.matches("bücher").count(), 1, "the user's name: {all}");
    let shown = to_yaml(&stored);
    assert!(shown.starts_with("# "), "{shown}");
    assert!(shown.contains("# xn--zrich-post-9db.example is zürich-post.example\n"), "{shown}");
    assert!(shown.contains("name: xn--zrich-post-9db.example\n"), "{shown}");
    assert_eq!(wire(&shown), stored);
    let e = refused("kind: Domain\nname: a\u{2028}ü.example\n");
    assert!(e.contains("name: "), "{e}");
}

#[test]
fn an_error_about_a_document_finds_its_line() {
    let text = "kind: Domain\nname: a.example\n---\nkind: Destination\nname: '*'\ntls:\n  level: peer\n";
    let e = FieldError { field: "tls.level".to_owned(), reason: "no".to_owned() };
    assert_eq!(PolicyError::about(text, "p", 1, &e).to_string(), "p:7: Destination \"*\": tls.level: no");
}

#[test]
fn errors_name_file_line_and_field() {
    for (text, expected) in [
        (
            "kind: Domain\nname: a.example\n---\nkind: Destination\nname: '*'\ntls:\n  level: may\n",
            "p:7: Destination \"*\": tls.level: \"may\": plaintext",
        ),
        ("kind: Domain\nname: a..b\n", "p:2: Domain \"a..b\": name:"),
        (
            "kind: Domain\nname: a.example\n---\nkind: Domain\nname: b.example\ncolour: red\n",
            "p:6: Domain \"b.example\": colour: unknown field `colour`: write one of kind, name, recipients",
        ),
        (
            "---\nkind: Domain\nname: a.example\nroute:\n  host: b.example\n  port: many\n",
            "p:6: Domain \"a.example\": port: ",
        ),
        (
            "kind: Domain\nname: a.example\n\n---\nkind: Domain\nname: b.example\ncolour: red\n",
            "p:7: Domain \"b.example\": colour: unknown field `colour`",
        ),
        (
            "kind: Server\nname: a\n",
            "p:1: Server \"a\": kind: \"Server\" is unknown: write one of Domain, Submitter, Destination, \
             DkimKey, Content, Protection",
        ),
        ("kind: domain\nname: a.example\n", "p:1: domain \"a.example\": kind: \"domain\" is unknown: write Domain"),
        ("name: a.example\nKind: Domain\n", "p:2: document 1: kind: is missing: write kind instead of Kind"),
        ("name: a.example\n", "p:1: document 1: kind: is missing: write one of Domain"),
        (
            "kind: Domain\nname: a.example\n---\n# no name\nkind: Submitter\nsenders: ['*']\n",
            "p:5: document 2: name: is missing",
        ),
        ("kind: Domain\nroute: b.example\nname:\n", "p:3: document 1: name: has no value: every document has one"),
        (
            "kind: Domain\nname: a.example\nrecipient: [bob]\n",
            "p:3: Domain \"a.example\": recipient: unknown field `recipient`: write recipients",
        ),
        ("kind: Destination\nname: '*.big.example'\n", "name: \"*.big.example\": write \".big.example\""),
        ("kind: Destination\nname: '*'\ntls: { level: Secure }\n", "tls.level: \"Secure\" is unknown: write secure"),
        ("kind: Submitter\nname: a\npassword: ''\nsenders: ['*']\n", "p:3: Submitter \"a\": password: is empty"),
        ("kind: Submitter\nname: a\nsenders: ['*']\n", "Submitter \"a\": password:"),
        (
            "kind: Submitter\nname: a\npassword: p\nsenders: ['a..b@c.example', 'a,b@c.example']\n",
            "p:4: Submitter \"a\": senders: \"a,b@c.example\" is neither",
        ),
        ("kind: Destination\nname: '*'\nretry: { delays: [soon] }\n", "p:3: Destination \"*\": retry.delays: \"soon\""),
        (
            "kind: Destination\nname: '*'\nlimits:\n  connections: 3\n  messagesPerMinute: 0\n",
            "p:5: Destination \"*\": limits.messagesPerMinute: 0 would stop all mail",
        ),
        (
            "kind: Destination\nname: '*'\nlimits: { connectionsPerMinute: 9999999 }\n",
            "limits.connectionsPerMinute: is above 1000000",
        ),
        ("kind: Domain\nname: a.example\n---\nkind: Domain\nname: a.example\n", "twice"),
        ("", "p:1: no document"),
        ("# nothing\n---\n", "p:1: no document"),
    ] {
        let e = parse_yaml(text, "p", &mut salt).unwrap_err().to_string();
        assert!(e.contains(expected), "{e} does not contain {expected}");
    }
}

#[test]
fn notices_of_delay_and_egress_are_read_back_as_they_are_written() {
    let text = "kind: Destination\nname: a.example\n\
                retry: {delayNotice: never, tlsDelayNotice: 30m}\n\
                egress: {address: 192.0.2.5, hostname: out.bücher.example}\n";
    let once = wire(text);
    assert_eq!(wire(&to_yaml(&once)), once);
    let set = v1::PolicySet { revision: 1, documents: once };
    let policy = crate::PolicySnapshot::from_wire(&set).unwrap();
    let notice = policy.destinations().delay_notice("A.example");
    assert_eq!((notice.after_ms, notice.tls_after_ms), (0, 1_800_000));
    assert_eq!(policy.destinations().delay_notice("b.example"), crate::DelayNotice::default());
    let egress = policy.egress("", "A.example").unwrap();
    assert_eq!(egress.hostname, "out.xn--bcher-kva.example");
    for (field, expected) in [
        ("retry: {delayNotice: 5m}", "retry.delayNotice: is below 10m"),
        ("egress: {address: out.example}", "is no IP address"),
        ("egress: {hostname: a b}", "egress.hostname: \"a b\""),
        ("egress: {proxy: proxy.example}", "as in 10.0.0.5:1080"),
        ("egress: {proxy: '10.0.0.5:1080', address: 192.0.2.5}", "leave out egress.address"),
        ("egress: {}", "says nothing"),
    ] {
        let e = refused(&format!("kind: Destination\nname: a.example\n{field}\n"));
        assert!(e.contains(expected) && e.starts_with("p:3: "), "{e}");
    }
}
