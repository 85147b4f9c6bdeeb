use super::*;
use crate::{
    Given, Listener, ListenerRole, PolicySnapshot, Question, explain_message, hide_passwords, hints, keep_passwords,
    parse_yaml, to_yaml,
};
use sealane_types::{Mailbox, ReversePath};

const SITE: &str = "\
kind: Domain
name: clinic.example
recipients: [ann, bob]
aliases: { ward: [ann@clinic.example, bob@clinic.example] }
route: imap.clinic.example
---
kind: Submitter
name: shop
networks: [10.0.0.0/24]
senders: ['@clinic.example', '@host.clinic.example']
---
";

/// The first example of the manual.
fn office() -> &'static str {
    let page = include_str!("../../../../docs/flow.md");
    let (_, example) = page.split_once("```yaml\n").unwrap();
    example.split_once("```").unwrap().0
}

fn read(yaml: &str) -> Result<Vec<v1::Document>, String> {
    let documents = parse_yaml(yaml, "t", &mut || [1; 16]).map_err(|e| e.to_string())?;
    Ok(documents.iter().map(|d| d.wire().clone()).collect())
}

fn flow(rules: &[&str]) -> String {
    let rules: String = rules.iter().map(|r| format!("  - {{ {r} }}\n")).collect();
    format!("kind: Flow\nname: f\nrules:\n{rules}")
}

fn policy(flow: &str) -> PolicySnapshot {
    PolicySnapshot::new(1, read(&format!("{SITE}{flow}")).unwrap()).unwrap()
}

fn question(from: &str, to: &str, listener: Listener) -> Question {
    Question {
        from: ReversePath::parse(from).unwrap(),
        author: None,
        to: Mailbox::parse(to).unwrap(),
        client: "10.0.0.1".parse().ok(),
        client_name: None,
        helo: String::new(),
        user: None,
        listener: Some(listener),
    }
}

fn inbound(to: &str) -> Question {
    question("eve@a.example", to, Listener::Mx)
}

#[test]
fn the_example_of_the_manual_is_written_back_as_it_was_read() {
    let documents = read(office()).unwrap();
    assert_eq!(read(&to_yaml(&documents)).unwrap(), documents);
    assert_eq!(hints(&documents), [""; 0]);
}

#[test]
fn explain_names_each_rule_that_acts_and_each_delivery() {
    let policy = policy(office());
    let explained = |question| {
        let text = crate::explain(&policy, &question).to_string();
        let labels = ["flow ", "not asked ", "to ", "next hop "];
        let lines = text.lines().filter(|l| labels.iter().any(|x| l.starts_with(x)));
        lines.collect::<Vec<_>>().join("\n")
    };
    assert_eq!(
        explained(inbound("ward@clinic.example")),
        "\
flow       office/archive: copyTo archive@vault.example
flow       office/external: subjectPrefix \"[EXTERN] \"
flow       office/moved: route
not asked  the subject field, for rule office/look
to         ann@clinic.example (Domain/clinic.example: aliases)
next hop   tenant.provider.example:25 (Flow/office: moved)
to         bob@clinic.example (Domain/clinic.example: aliases)
next hop   imap.clinic.example:25 (Domain/clinic.example: route)
to         archive@vault.example, as a copy (Flow/office: archive)
next hop   MX records of vault.example (default)"
    );
    let from = "root@host.clinic.example";
    let to = "x@b.example";
    assert_eq!(
        explained(question(from, to, Listener::Submission)),
        "\
flow       office/archive: copyTo archive@vault.example
flow       office/privacy: hideClient; removeHeaders X-Originating-IP, Received; addHeaders X-Org: clinic
flow       office/cron: rewriteFrom it@clinic.example
flow       office/shop: route
to         x@b.example
next hop   bulk.provider.example:587 (Flow/office: shop)
to         archive@vault.example, as a copy (Flow/office: archive)
next hop   MX records of vault.example (default)"
    );
}

#[test]
fn a_redirection_applies_to_all_listeners_and_replaces_copies_and_routes() {
    let rules = flow(&[
        "name: test, redirectTo: [ward@clinic.example, ann@clinic.example]",
        "name: copy, listener: [mx, submission], copyTo: vault@b.example",
        "name: partner, listener: [mx, submission], to: [x@b.example, cid@clinic.example], route: partner.b.example",
        "name: own, ownMail: true, route: bounces.example",
    ]);
    let documents = read(&rules).unwrap();
    assert_eq!(read(&to_yaml(&documents)).unwrap(), documents);
    for asked in [question("bob@clinic.example", "x@b.example", Listener::Submission), inbound("bob@clinic.example")] {
        let text = crate::explain(&policy(&rules), &asked).to_string();
        let lines =
            Vec::from_iter(text.lines().filter(|line| line.starts_with("to ") || line.starts_with("next hop ")));
        let hop = "next hop   imap.clinic.example:25 (Domain/clinic.example: route)";
        assert_eq!(lines, ["to         ann@clinic.example", hop, "to         bob@clinic.example", hop]);
    }
}

#[test]
fn redirected_mail_takes_a_route_that_is_for_any_recipient_or_for_its_target() {
    for (conditions, is_taken) in [
        ("submitter: shop, from: '@clinic.example'", true),
        ("submitter: shop, to: qa@c.example", true),
        ("submitter: other, to: qa@c.example", false),
        ("submitter: shop, to: x@b.example", false),
        ("submitter: shop, if: \"to == 'x@b.example'\"", false),
    ] {
        let rules = flow(&[
            "name: test, redirectTo: qa@c.example",
            &format!("name: way, {conditions}, route: catcher.example"),
        ]);
        let text =
            crate::explain(&policy(&rules), &question("bob@clinic.example", "x@b.example", Listener::Submission))
                .to_string();
        assert_eq!(text.contains("catcher.example") || text.contains("way: route"), is_taken, "{text}");
    }
}

#[test]
fn a_rule_asks_for_certified_delivery_of_submissions_only() {
    let rule = flow(&["name: r, if: \"subject.startsWith('[certified]')\", certified: true"]);
    let documents = read(&rule).unwrap();
    assert_eq!(read(&to_yaml(&documents)).unwrap(), documents);
    let mut given = Given::default();
    given.message.add_field("Subject", "[Certified] Notice");
    let submission = question("ann@clinic.example", "x@b.example", Listener::Submission);
    let answer = explain_message(&policy(&rule), &submission, &given);
    assert_eq!(answer.flow[0].actions, ["certified"]);
    let why = read(&flow(&["name: r, listener: [mx, submission], certified: true"])).unwrap_err();
    assert!(why.contains("is only for listener: submission"), "{why}");
}

#[test]
fn a_prefix_for_protected_mail_must_be_a_tag_that_asks_for_encryption() {
    let with = |prefix: &str| {
        let keep = format!("name: keep, if: arrivedProtected, subjectPrefix: '{prefix}'");
        flow(&["name: tag, if: \"hasTag('secure')\", encrypt: required", &keep])
    };
    let is_warned = |prefix| hints(&read(&with(prefix)).unwrap()).iter().any(|hint| hint.contains("leave in clear"));
    assert_eq!(["[secure] ", "Secure: ", "[sicher] "].map(is_warned), [false, false, true]);
    for (media_type, rules) in [("application/pkcs7-mime; smime-type=enveloped-data", 1), ("text/plain", 0)] {
        let mut given = Given::default();
        given.message.add_field("Content-Type", media_type);
        let answer = explain_message(&policy(&with("[secure] ")), &inbound("ann@clinic.example"), &given);
        assert_eq!(answer.flow.len(), rules);
    }
}

#[test]
fn a_rule_for_an_alias_holds_the_message_but_routes_no_mailbox() {
    let rule = "name: r, to: ward@clinic.example, hold: x, route: other.example";
    let answer = crate::explain(&policy(&flow(&[rule])), &inbound("ward@clinic.example"));
    assert_eq!(answer.flow.len(), 1);
    assert_eq!(answer.flow[0].actions.len(), 1);
    assert!(answer.flow[0].actions[0].starts_with("hold"));
    assert!(!answer.to_string().contains("other.example"));
}

#[test]
fn conditions_ignore_case_and_hold_if_any_repeated_field_fits() {
    let mut given = Given::default();
    given.message.size = Some(2000);
    for (name, text) in [
        ("Subject", "Hello"),
        ("SUBJECT", " Urgent WIRE \t Transfer fu\u{308}r Sie"),
        ("X-Spam-Flag", "no"),
        ("X-Spam-Flag", "Yes"),
        ("List-Id", ""),
    ] {
        given.message.add_field(name, text);
    }
    for (condition, expected) in [
        ("subject.contains('wire transfer')", true),
        ("subject.contains('F\u{dc}R')", true),
        ("subject.matches('^Urgent [A-Z]+ ')", true),
        ("['X', 'WIRE'].exists(w, subject.contains(w))", true),
        ("subject == 'hello' && header('x-spam-flag') == 'YES'", true),
        ("header('Subject') == 'bye'", false),
        ("header('List-Id') != ''", false),
        ("size > 1999 && size(subject) == 5", true),
        ("size > 2000", false),
        ("to == 'Bob@clinic.example' && subject != ''", true),
        ("to == 'eve@clinic.example' && subject != ''", false),
    ] {
        let policy = policy(&flow(&[&format!("name: r, if: \"{condition}\", hold: x")]));
        let answer = explain_message(&policy, &inbound("ward@clinic.example"), &given);
        assert!(answer.refused.is_none() && answer.not_asked.is_empty());
        assert_eq!(!answer.flow.is_empty(), expected, "{condition}");
    }
}

#[test]
fn a_rule_cannot_be_evaded_by_repeating_a_field() {
    let mut given = Given::default();
    (0..200).for_each(|n| given.message.add_field("Subject", &n.to_string()));
    let answer = explain_message(&policy(office()), &inbound("bob@clinic.example"), &given);
    assert!(answer.refused.unwrap().starts_with("552 5.3.4"));
}

#[test]
fn what_could_inject_a_field_or_damage_a_message_is_refused_with_its_place() {
    for (fields, expected) in [
        (r#"subjectPrefix: "a\r\nBcc: x""#, "subjectPrefix: \"a"),
        (r#"subjectPrefix: """#, "subjectPrefix: is empty"),
        (r#"addHeaders: { X-A: "a\nBcc: x" }"#, "has a line end"),
        (r#"addHeaders: { "X-A: a\nBcc": x }"#, "is no field name"),
        ("addHeaders: { from: a }", "with rewriteFrom"),
        ("addHeaders: { Date: a }", "only one"),
        ("addHeaders: { Relay-Trace: a }", "writes it itself"),
        ("removeHeaders: [content-type]", "how to read the body"),
        ("removeHeaders: ['X-*']", "is no field name"),
        (r#"rewriteFrom: "a@b.example\nBcc: x""#, "rewriteFrom: "),
        ("rewriteFrom: 'IT <it@b.example>'", "rewriteFrom: "),
        ("copyTo: [archive]", "write user@domain"),
        (r#"hold: "a\nb""#, "has a line end"),
        ("route: { host: a.example, port: 70000 }", "route.port"),
        ("to: [a@b.example]", "action: is missing"),
        ("listener: mx, hideClient: true", "hideClient: is only for"),
        ("if: size > 1, hideClient: true", "cannot read the message"),
        ("if: subject == 'a', hideClient: true", "cannot read the message"),
        ("followAliases: false, route: a.example", "followAliases: "),
        ("listener: mx, submitter: a, hold: x", "nobody logs in"),
        ("if: \"subjet == ''\", hold: x", "write subject"),
        ("if: \"header(helo) == ''\", hold: x", "name in quotes"),
        ("if: \"size > 'a'\", hold: x", "if: "),
    ] {
        let why = read(&flow(&[&format!("name: r, {fields}")])).unwrap_err();
        assert!(why.contains("rules: r: ") && why.contains(expected), "{why}");
    }
    let access = "kind: Access\nname: a\nrules: [{ name: r, if: \"subject == ''\", then: reject }]";
    assert!(read(access).unwrap_err().contains("nothing to read"));
}

const LOGIN: &str = "route: { host: a.example, login: { username: u, password: s3cret } }";

#[test]
fn the_password_of_a_rule_is_hidden_and_kept_for_the_same_rule_and_host() {
    let stored = read(&flow(&["name: a, hold: x", &format!("name: b, {LOGIN}")])).unwrap();
    let mut shown = stored.clone();
    hide_passwords(&mut shown);
    let bytes = prost::Message::encode_to_vec(&shown[0]);
    assert!(!String::from_utf8_lossy(&bytes).contains("s3cret"));
    let yaml = to_yaml(&stored);
    assert!(keep_passwords(&mut shown, &stored).unwrap());
    assert_eq!(shown, stored);
    let mut moved = read(&yaml.replace("a.example", "b.example")).unwrap();
    let why = keep_passwords(&mut moved, &stored).unwrap_err();
    assert_eq!(why.field, "Flow/f: rules: b: route.login.password");
}

/// Returns the routes that are queued with mail for ann and bob.
fn queued_routes(policy: &PolicySnapshot) -> Vec<v1::FlowRoute> {
    let all = ["ann@clinic.example", "bob@clinic.example"].map(|m| Mailbox::parse(m).unwrap());
    let facts = crate::Facts {
        listener_role: ListenerRole::Mx,
        via: Listener::Mx,
        client: None,
        helo: "",
        tls: "",
        certificate: None,
        from: &ReversePath::parse("").unwrap(),
        to: &all[0],
        submitter: None,
        behind: &[],
        checks_domains: false,
    };
    let mut draft = crate::Draft::new(None, ReversePath::NULL);
    for mailbox in &all {
        let taken = policy.admit_unverified(ListenerRole::Mx, mailbox).unwrap();
        let recipient = crate::ExpandedRecipient::without_directories(policy, taken);
        draft.add(policy, recipient, &Default::default()).unwrap();
    }
    let candidates = policy.flow_candidates(&facts, &Default::default(), &draft);
    let evaluate = |c: &Candidate| c.evaluate(&ReceivedMessage::default(), &[]).unwrap();
    let matches: Vec<_> = candidates.iter().filter_map(evaluate).collect();
    let mut envelope = draft.to_envelope(policy);
    draft.apply_flow(policy, &matches, &Default::default(), 0, &mut envelope).unwrap();
    envelope.flow.unwrap().routes
}

#[test]
fn a_queued_route_follows_its_rule_and_outlives_it_unless_it_has_a_secret() {
    let bob = format!("name: b, to: bob@clinic.example, {LOGIN}");
    let first = policy(&flow(&["name: a, route: old.example", &bob]));
    let [plain, secret] = &queued_routes(&first)[..] else {
        panic!("not two routes");
    };
    assert_eq!((&plain.recipients, &secret.recipients), (&vec![0], &vec![1]));
    assert_eq!(secret.route, None);
    let way = first.flow_destination("clinic.example", secret).unwrap();
    assert_eq!(way.tls.level(), v1::tls_requirement::Level::Secure);
    assert_eq!(way.route.unwrap().login.unwrap().password, "s3cret");

    let host = |policy: &PolicySnapshot, queued| {
        let way = policy.flow_destination("clinic.example", queued);
        way.map(|way| way.route.unwrap().host)
    };
    let corrected = policy(&flow(&["name: a, route: new.example"]));
    assert_eq!(host(&corrected, plain).unwrap(), "new.example");
    let removed = PolicySnapshot::default();
    assert_eq!(host(&removed, plain).unwrap(), "old.example");
    assert!(host(&removed, secret).is_err());
}

#[test]
fn likely_mistakes_get_a_warning() {
    let flow = flow(&[
        "name: a, submitter: shopp, hold: x",
        "name: b, copyTo: eve@clinic.example",
        "name: c, to: ward@clinic.example, route: a.example",
        "name: d, removeHeaders: [received, relay-trace]",
        &format!("name: e, {LOGIN}"),
        "name: f, from: '@.clinic.example', hold: x",
        "name: g, from: '@clinic.example', listener: mx, removeHeaders: Received",
        "name: h, from: '@clinic.example', via: submissions, removeHeaders: Received",
    ]);
    let lax = "kind: Destination\nname: '*'\ntls: { level: encrypt }\n---\n";
    let hints = hints(&read(&format!("{SITE}{lax}{flow}")).unwrap());
    let expected = [
        "a: submitter: there is no",
        "b: copyTo: eve@clinic.example is in no",
        "c: route: ward@clinic.example is an alias",
        "d: removeHeaders: without Received",
        "e: route: with tls.level encrypt",
        "f: from: names our own senders",
        "h: removeHeaders: the relay's own Received",
    ];
    assert_eq!(hints.len(), expected.len(), "{hints:?}");
    for (hint, start) in hints.iter().zip(expected) {
        assert!(hint.starts_with(&format!("Flow/f: rules: {start}")), "{hint}");
    }
}

#[test]
fn a_new_sender_that_a_content_rule_covers_gets_a_warning_unless_the_given_ones_are_covered_too() {
    let flow = "kind: Flow\nname: f\nrules: [{ name: cron, listener: submission, from: '@.clinic.example', \
                rewriteFrom: it@clinic.example }]\n";
    for (from, warnings) in [
        ("'@clinic.example'", 1),
        ("['@clinic.example', '@web.clinic.example']", 1),
        ("['@clinic.example', '@.clinic.example']", 0),
        ("'@law.example'", 0),
    ] {
        let content = format!("kind: Content\nname: sealed\nfrom: {from}\nencrypted: smime\n---\n");
        let mut found = hints(&read(&format!("{SITE}{content}{flow}")).unwrap());
        found.retain(|hint| hint.contains("can leave as it@clinic.example without having met Content/sealed"));
        assert_eq!(found.len(), warnings, "{from}");
    }
}
