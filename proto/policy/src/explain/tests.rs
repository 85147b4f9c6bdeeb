use super::*;
use crate::parse_yaml;

const POLICY: &str = "\
kind: Domain
name: example.org
recipients: [ann]
aliases: { sales: [ann@example.org, bob@partner.example] }
route: imap.example.org
---
kind: Submitter
name: app
password: p
senders: ['@example.org']
from: strict
---
kind: Submitter
name: printers
networks: [10.0.8.0/24]
senders: [scanner@example.org]
---
kind: Destination
name: '*'
route: { host: smtp.provider.example, port: 587, login: { username: us, password: p } }
---
kind: Destination
name: partner.example
tls: { level: fingerprint, pins: ['abababababababababababababababababababababababababababababababab'] }
limits: { connections: 5 }
";

fn ask(from: &str, to: &str, change: impl FnOnce(&mut Question)) -> Explanation {
    ask_under(POLICY, from, to, change)
}

fn ask_under(yaml: &str, from: &str, to: &str, change: impl FnOnce(&mut Question)) -> Explanation {
    let documents = parse_yaml(yaml, "t", &mut || [1; 16]).unwrap();
    let documents = documents.iter().map(|d| d.wire().clone());
    let policy = PolicySnapshot::new(1, documents).unwrap();
    let mut question = Question {
        from: ReversePath::parse(from).unwrap(),
        author: None,
        to: Mailbox::parse(to).unwrap(),
        client: None,
        client_name: None,
        helo: String::new(),
        user: None,
        listener: None,
    };
    change(&mut question);
    explain(&policy, &question)
}

#[test]
fn a_refusal_names_reply_document_and_field() {
    let user = |name: &'static str| move |q: &mut Question| q.user = Some(name.to_owned());
    let client = |ip: &'static str| {
        move |q: &mut Question| {
            q.client = Some(ip.parse().unwrap());
            q.listener = Some(Listener::Submission);
        }
    };
    let unauthenticated = |to| ask("eve@a.example", to, |_| {});
    for (output, reply, by) in [
        (unauthenticated("eve@example.org"), "550 5.1.1", "Domain/example.org: recipients"),
        (unauthenticated("x@other.example"), "550 5.7.1", "Domain/other.example: name"),
        (ask("eve@a.example", "x@b.example", user("app")), "550 5.7.1", "Submitter/app: senders"),
        (ask("a@example.org", "x@b.example", user("printers")), "535 5.7.8", "Submitter/printers: password"),
        (ask("a@example.org", "x@b.example", client("10.0.9.1")), "530 5.7.0", "default"),
        (ask("a@example.org", "x@b.example", client("10.0.8.1")), "550 5.7.1", "Submitter/printers: senders"),
    ] {
        assert!(output.refused.as_ref().unwrap().starts_with(reply), "{output}");
        assert_eq!(output.decided_by.to_string(), by, "{output}");
        assert!(output.deliveries.is_empty());
    }
}

#[test]
fn the_author_of_a_strict_submitter_is_judged_if_it_is_given() {
    let ask = |author: &str| {
        ask("a@example.org", "x@b.example", |q| {
            q.user = Some("app".to_owned());
            q.author = Mailbox::parse(author).ok();
        })
    };
    let unknown = ask("").not_asked;
    assert_eq!(unknown, ["the From field, for Submitter/app: from"]);
    let own = ask("b@example.org");
    assert!(own.refused.is_none() && own.not_asked.is_empty(), "{own}");
    let foreign = ask("ceo@bank.example");
    assert_eq!(foreign.decided_by.to_string(), "Submitter/app: from");
    let reply = "550 5.7.1 Not allowed to send as ceo@bank.example in the From field";
    assert_eq!(foreign.refused.as_deref(), Some(reply));
}

#[test]
fn the_access_rule_that_decides_is_named_and_what_only_dns_knows() {
    let rules = "\
kind: Domain
name: example.org
---
kind: Access
name: a
rules:
  - { name: friend, clientName: .friend.example, then: accept }
  - { name: listed, lists: [bl.example], then: reject }
  - { name: nobody, helo: localhost, then: reject }
";
    let documents = parse_yaml(rules, "t", &mut || [1; 16]).unwrap();
    let documents = documents.iter().map(|d| d.wire().clone());
    let policy = PolicySnapshot::new(1, documents).unwrap();
    let ask = |name: Option<&str>| {
        let question = Question {
            from: ReversePath::parse("eve@a.example").unwrap(),
            author: None,
            to: Mailbox::parse("ann@example.org").unwrap(),
            client: "192.0.2.1".parse().ok(),
            client_name: name.map(str::to_owned),
            helo: "localhost".to_owned(),
            user: None,
            listener: None,
        };
        explain(&policy, &question).to_string()
    };
    assert_eq!(
        ask(None),
        "\
listener   mx
refused    550 5.7.1 Refused by local policy (rule a/nobody)
because    Access/a: nobody
not asked  clientName, for rule a/friend
not asked  bl.example, for rule a/listed"
    );
    let output = ask(Some("mx.friend.example"));
    let start = "listener   mx\naccepted\nbecause    Domain/example.org: recipients\nrule       a/friend\n\nto ";
    assert!(output.starts_with(start), "{output}");
}

#[test]
fn each_delivery_setting_is_explained_with_its_source() {
    let output = ask("eve@a.example", "sales@example.org", |_| {});
    assert_eq!(
        output.to_string(),
        "\
listener   mx
accepted
because    Domain/example.org: recipients

to         ann@example.org (Domain/example.org: aliases)
next hop   imap.example.org:25 (Domain/example.org: route)
TLS        encrypt (default)
retries    after 1m, 5m, 15m, 30m, 1h, 1h, 2h, 4h; returned after 5d, or after 5d if TLS fails (default)
limits     20 connections, 100 messages on each (default)

to         bob@partner.example (Domain/example.org: aliases)
next hop   smtp.provider.example:587, login as us (Destination/*: route)
TLS        fingerprint (Destination/partner.example: tls)
retries    after 1m, 5m, 15m, 30m, 1h, 1h, 2h, 4h; returned after 5d, or after 1d if TLS fails (default)
limits     5 connections, 100 messages on each (Destination/partner.example: limits)"
    );
    let output = ask("scanner@example.org", "x@b.example", |q| {
        q.client = Some("10.0.8.1".parse().unwrap());
    });
    assert!(output.by_network && output.refused.is_none(), "{output}");
    // A route with a login defaults to the TLS level `secure`.
    assert_eq!(output.deliveries[0].tls_level, "secure");
}

/// Explains a submission by `app`, under one Flow rule with these actions and with `more` documents.
#[test]
fn the_limits_are_those_that_the_first_hop_has_for_all_its_routes() {
    let route = "route: { host: hub.example, limits: { connections: 3 } }";
    let other = "---\nkind: Destination\nname: other.example\nroute: { host: hub.example, limits: { connections: 2 } }";
    for (more, connections, by) in [
        (String::new(), 3, "Destination/far.example: route"),
        ("limits: { connections: 1 }".to_owned(), 1, "Destination/far.example: limits"),
        (format!("limits: {{ connections: 9 }}\n{other}"), 2, "Destination/other.example: route"),
    ] {
        let yaml =
            format!("kind: Domain\nname: far.example\n---\nkind: Destination\nname: far.example\n{route}\n{more}");
        let delivery = &ask_under(&yaml, "x@b.example", "bob@far.example", |_| {}).deliveries[0];
        assert_eq!((delivery.connections, delivery.limits.to_string().as_str()), (connections, by));
    }
}

fn submit(from: &str, actions: &str, more: &str) -> Explanation {
    let yaml = format!(
        "kind: Submitter\nname: app\nnetworks: 192.0.2.1\nsenders: '*'\n---\n\
         kind: Flow\nname: f\nrules: [{{ name: r, listener: submission, {actions} }}]\n---\n{more}"
    );
    ask_under(&yaml, from, "bob@b.example", |q| q.client = Some([192, 0, 2, 1].into()))
}

#[test]
fn certified_delivery_that_a_relay_would_refuse_is_refused() {
    let served = "kind: Domain\nname: a.example";
    assert_eq!(submit("ann@a.example", "certified: true", served).refused, None);
    let output = submit("ann@other.example", "certified: true", served);
    assert_eq!(output.decided_by.to_string(), "Flow/f: r");
    assert!(output.refused.unwrap().starts_with("550 5.7.1 Certified-Delivery"));
}

#[test]
fn a_new_author_brings_protection_and_takes_none_away() {
    let law = "kind: Protection\nname: law.example\nencrypt: { require: '*' }";
    for (from, new, is_withheld) in [
        ("ann@law.example", "it@host.example", true),
        ("ann@law.example", "it@law.example", false),
        ("root@host.example", "it@law.example", false),
    ] {
        let output = submit(from, &format!("rewriteFrom: {new}"), law).to_string();
        assert!(output.contains("protection encryption required"), "{output}");
        assert_eq!(output.contains("withheld"), is_withheld, "{output}");
    }
    let unknown = submit("root@host.example", "hold: x", law).not_asked;
    assert_eq!(unknown, ["the From field, for encrypt.require of its domain"]);
}

#[test]
fn a_content_rule_for_the_alias_of_a_copy_makes_its_members_need_keys() {
    let more = "kind: Domain\nname: law.example\naliases: { file: bob@b.example }\n---\n\
                kind: Content\nname: c\nto: file@law.example\nencrypted: smime\n---\n\
                kind: Protection\nname: law.example\nencrypt: { prefer: '*' }";
    let unknown = submit("ann@law.example", "copyTo: file@law.example", more).not_asked;
    assert_eq!(unknown, ["whether the recipients have keys, for Protection/law.example: encrypt"]);
}

#[test]
fn a_device_on_port_25_is_told_which_field_its_submitter_lacks() {
    let answer = ask("scanner@example.org", "you@partner.example", |q| {
        q.client = Some([10, 0, 8, 5].into());
        q.listener = Some(Listener::Mx);
    });
    assert_eq!(answer.decided_by.to_string(), "Submitter/printers: listener");
    assert!(answer.because.unwrap().contains("listener: [submission, mx]"));
}
