use super::*;

const SITE: &str = "kind: Domain\nname: law.example\naliases: { sales: [ann@law.example, bob@law.example] }\n---\n\
                    kind: Submitter\nname: app\npassword: p\nsenders: '@law.example'\n---\n";
const BLOCKLIST: &str = "kind: Access\nname: lists\nrules: [{ name: bl, lists: [bl.example], then: reject }]\n---\n";

fn message(submitter: &str, from: &str, recipients: &[(&str, &str)]) -> v1::MessageSummary {
    let recipient = |(mailbox, original): &(&str, &str)| v1::RecipientSummary {
        mailbox: (*mailbox).to_owned(),
        original: (*original).to_owned(),
        ..Default::default()
    };
    v1::MessageSummary {
        reverse_path: from.to_owned(),
        submitter: submitter.to_owned(),
        client: "192.0.2.1".to_owned(),
        recipients: recipients.iter().map(recipient).collect(),
        ..Default::default()
    }
}

/// Replays three incoming messages, one of them to an alias, and one submission. Returns the lines of the result.
fn replayed(before: &str, after: &str) -> Vec<String> {
    let documents = |more: &str| sealane_policy::parse_with_passwords(format!("{SITE}{more}"), "t").unwrap().0;
    let incoming = message("", "x@far.example", &[("ann@law.example", "")]);
    let sales = [("ann@law.example", "sales@law.example"), ("bob@law.example", "sales@law.example")];
    let messages = [
        incoming.clone(),
        incoming,
        message("", "y@other.example", &sales),
        message("app", "ann@law.example", &[("clerk@court.example", "")]),
    ];
    let replay = compare(documents(before), documents(after), &messages, &LearntKeys::new(), 0).unwrap();
    assert_eq!(replay.recipients, 4);
    assert_eq!(replay.changed == 0, replay.groups.is_empty());
    let groups =
        replay.groups.iter().map(|g| format!("{} {} -> {}; {}; {}", g.count, g.before, g.after, g.cause(), g.example));
    groups.chain(replay.unknowns.iter().map(|u| format!("{} unknown: {}", u.count, u.fact))).collect()
}

#[test]
fn differences_are_grouped_by_their_cause_with_the_largest_first() {
    let protects = "kind: Protection\nname: law.example\nencrypt: { require: '@court.example' }\n";
    let blocks = "kind: Access\nname: zz\nrules: [{ name: spam, from: '@far.example', then: reject }]\n";
    assert_eq!(
        replayed(&format!("{BLOCKLIST}{protects}"), &format!("{BLOCKLIST}{blocks}")),
        [
            "2 accepted -> refused; Access/zz, rule spam; x@far.example -> ann@law.example",
            "1 encrypted -> in clear; Protection/law.example; ann@law.example -> clerk@court.example",
        ]
    );
    let copies = "kind: Flow\nname: f\nrules: [{ name: r, to: sales@law.example, copyTo: a@law.example }]\n";
    assert_eq!(
        replayed(copies, ""),
        ["1 copy to a@law.example -> no copy to a@law.example; Flow/f, rule r; y@other.example -> sales@law.example"]
    );
}

#[test]
fn mail_counts_apart_only_if_the_effect_of_the_change_depends_on_what_the_history_lacks() {
    for (before, after) in [("", BLOCKLIST), (BLOCKLIST, "")] {
        assert_eq!(replayed(before, after), ["3 unknown: bl.example, for rule lists/bl"]);
    }
    let reads = "kind: Flow\nname: f\nrules: [{ name: r, submitter: app, if: \"header('X-A') == 'b'\", hold: x }]\n";
    assert_eq!(replayed(BLOCKLIST, &format!("{BLOCKLIST}{reads}")), ["1 unknown: the x-a field, for rule f/r"]);
    let unrelated = format!("{BLOCKLIST}kind: Domain\nname: new.example\n");
    assert_eq!(replayed(BLOCKLIST, &unrelated), [""; 0]);
}

/// Returns how many recipients of one message are treated differently, and how many are undetermined.
fn counts(before: &str, after: &str, message: v1::MessageSummary) -> (u64, u64) {
    let documents = |yaml: &str| sealane_policy::parse_with_passwords(yaml, "t").unwrap().0;
    let replay = compare(documents(before), documents(after), &[message], &LearntKeys::new(), 0).unwrap();
    (replay.changed, replay.undetermined)
}

#[test]
fn dropping_a_key_or_the_learning_of_keys_is_a_change() {
    let root = include_str!("../../../../../../proto/mail/content/src/tests/gpgsm/root.pem");
    let key = include_str!("../../../../../../proto/mail/content/src/tests/openpgp/clerk.asc");
    let given = format!("openpgpKeys: {key:?}");
    let learn = format!("learn: {{ rootsPem: {root:?} }}");
    let with = |fields: &str| {
        let yaml = format!("{SITE}kind: Protection\nname: law.example\nencrypt: {{ prefer: '*', {fields} }}");
        sealane_policy::parse_with_passwords(yaml, "t").unwrap().0
    };
    let mail = [message("app", "ann@law.example", &[("clerk@law.example", ""), ("pat@far.example", "")])];
    let nothing_learnt = LearntKeys::from([("pat@far.example".to_owned(), Vec::new())]);
    for (before, after, learnt, expected) in [
        (&*given, "", &nothing_learnt, &["encrypted -> encrypted if a key is published"][..]),
        (
            &learn,
            "",
            &LearntKeys::new(),
            &["encrypted if a key was learnt or is published -> encrypted if a key is published"],
        ),
        (&learn, "", &nothing_learnt, &[]),
        (
            &format!("hideSubject: clerk@law.example, {given}"),
            &given,
            &nothing_learnt,
            &["encrypted, with a hidden subject -> encrypted"],
        ),
    ] {
        let replay = compare(with(before), with(after), &mail, learnt, now_ms() / 1000).unwrap();
        assert_eq!(Vec::from_iter(replay.groups.iter().map(|g| format!("{} -> {}", g.before, g.after))), expected);
    }
}

fn incoming(checks: &[(&str, &str)], access_rules: &[&str]) -> v1::MessageSummary {
    let check = |(method, result): &(&str, &str)| v1::MailCheck {
        method: (*method).to_owned(),
        result: (*result).to_owned(),
        ..Default::default()
    };
    let reception = v1::Reception {
        checks: checks.iter().map(check).collect(),
        access_rules: access_rules.iter().map(|rule| (*rule).to_owned()).collect(),
        ..Default::default()
    };
    v1::MessageSummary { reception: Some(reception), ..message("", "x@far.example", &[("ann@law.example", "")]) }
}

fn with_rules(rules: &str) -> String {
    format!("{SITE}kind: Access\nname: a\nrules: [{rules}]\n")
}

#[test]
fn rules_see_the_recorded_checks_as_the_relay_did() {
    let mail = || incoming(&[("spf", "fail"), ("dkim", "fail"), ("dkim", "pass"), ("dmarc", "pass")], &[]);
    let unsigned = with_rules("{ name: r, if: \"dkim != 'pass'\", then: reject }");
    assert_eq!(counts(SITE, &unsigned, mail()), (0, 0));
    let arc = "{ name: r, if: \"arc == 'fail'\", then: reject }";
    let spf = format!("{arc}, {{ name: s, if: \"spf == 'fail'\", then: reject }}");
    assert_eq!(counts(&with_rules(arc), &with_rules(&spf), mail()), (1, 0));
}

#[test]
fn a_fact_that_may_have_decided_before_the_change_does_makes_the_mail_count_apart() {
    let partner = "{ name: r, clientName: .partner.example, then: accept }";
    let closed = with_rules(&format!("{partner}, {{ name: s, to: '@law.example', then: reject }}"));
    assert_eq!(counts(&with_rules(partner), &closed, incoming(&[], &[])), (1, 0));
    assert_eq!(counts(&with_rules(partner), &closed, incoming(&[], &["a/r"])), (0, 1));

    let domain = |recipients| format!("kind: Domain\nname: law.example\nroute: a.example\nrecipients: {recipients}\n");
    let mut refused = incoming(&[], &[]);
    refused.set_state(v1::MailState::Refused);
    assert_eq!(counts(&domain("[bob]"), &domain("ask"), refused), (0, 1));

    let locked_out = SITE.replace("password: p", "networks: 10.0.0.0/8");
    let submission = message("app", "ann@law.example", &[("y@far.example", "")]);
    assert_eq!(counts(SITE, &locked_out, submission), (0, 1));
}

#[test]
fn a_rule_counts_if_the_subject_decides_it_whatever_the_other_fields_are() {
    let policy = |otherwise: &str| {
        format!(
            "{SITE}kind: Protection\nname: law.example\nencrypt: {{ lookUp: false{otherwise} }}\n---\nkind: Flow\nname: f\n\
             rules: [{{ name: r, if: \"header('X-A') == 'b' || subject.contains('[secure]')\", encrypt: required }}]"
        )
    };
    let sent = message("app", "ann@law.example", &[("pat@home.example", "")]);
    let tagged = v1::MessageSummary { subject: "[secure]".into(), ..sent };
    assert_eq!(counts(&policy(", otherwise: pickup"), &policy(""), tagged), (1, 0));
}

#[test]
fn a_recipient_is_judged_with_those_who_share_its_content() {
    let key = rcgen::KeyPair::generate().unwrap();
    let mut sam = rcgen::CertificateParams::default();
    sam.subject_alt_names = vec![rcgen::SanType::Rfc822Name("sam@lab.example".try_into().unwrap())];
    let certificate = sam.self_signed(&key).unwrap().pem();
    let documents = |separately: bool| {
        let encrypt = format!("prefer: '*', lookUp: false, separately: {separately}, certificates: {certificate:?}");
        let yaml = format!("{SITE}kind: Protection\nname: law.example\nencrypt: {{ {encrypt} }}");
        sealane_policy::parse_with_passwords(yaml, "t").unwrap().0
    };
    let both = [message("app", "ann@law.example", &[("sam@lab.example", ""), ("kim@lab.example", "")])];
    let replay = compare(documents(true), documents(false), &both, &LearntKeys::new(), 1_800_000_000).unwrap();
    let groups = Vec::from_iter(replay.groups.iter().map(|g| format!("{} -> {}: {}", g.before, g.after, g.example.to)));
    assert_eq!(groups, ["encrypted -> in clear: sam@lab.example"]);
}
