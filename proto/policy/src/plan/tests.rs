mod model;

use super::*;
use crate::{DirectoryAnswer, DirectoryAnswers, Expansion, ListenerRole, Listing, parse_yaml};

const SITE: &str = "
kind: Submitter
name: app
networks: 10.0.0.1
senders: ['@law.example', '@kanzlei.example', '@bounces.law.example']
---
kind: Domain
name: kanzlei.example
aliasOf: law.example
";

fn policy(documents: &str) -> PolicySnapshot {
    let documents = parse_yaml(format!("{SITE}---\n{documents}"), "t", &mut || [9; 16]).unwrap();
    PolicySnapshot::new(1, documents.iter().map(|d| d.wire().clone())).unwrap()
}

/// Returns a policy with these fields in the Domain and in `encrypt` of law.example.
fn law(domain: &str, encrypt: &str) -> PolicySnapshot {
    policy(&format!(
        "kind: Domain\nname: law.example\n{domain}\n---\n\
         kind: Protection\nname: law.example\nencrypt: {{ {encrypt} }}\n"
    ))
}

fn mailbox(text: &str) -> Mailbox {
    Mailbox::parse(text).unwrap()
}

fn path(text: &str) -> ReversePath {
    ReversePath::parse(text).unwrap()
}

/// Returns recipients without ORCPT.
fn to(mailboxes: &[&str]) -> Vec<FinalRecipient> {
    let recipient = |(n, text): (u32, &&str)| FinalRecipient::new(n, mailbox(text), "");
    (0..).zip(mailboxes).map(recipient).collect()
}

fn encryption(policy: &PolicySnapshot, mail: &Mail<'_>) -> Vec<Encryption> {
    let plan = policy.plan_protection(mail);
    let owed = plan.map_or(vec![Owed::default(); mail.recipients.len()], |plan| plan.owed);
    owed.iter().map(|owed| owed.encryption).collect()
}

fn stored(policy: &PolicySnapshot, mail: &Mail<'_>) -> v1::DeliveryPlan {
    let mut record = mail.stored.cloned().unwrap_or_default();
    if let Some(plan) = policy.plan_protection(mail) {
        policy.store_plan(mail, &plan, &mut record);
    }
    record
}

#[test]
fn a_rule_follows_an_alias_into_a_group_of_a_directory_and_out_of_it() {
    let domain = "recipients: { directory: corp }\n\
                  aliases: { top: [staff@law.example], ann: [ann@home.example] }";
    let listing = Listing {
        mailboxes: vec![mailbox("ann@law.example"), mailbox("bob@law.example")],
        groups: vec![mailbox("staff@law.example"), mailbox("board@law.example")],
        ..Listing::default()
    };
    let yes = Encryption::Required;
    let no = Encryption::Never;
    for (required, expected) in [
        ("top", [yes, yes, no]),
        ("staff", [yes, yes, no]),
        ("board", [yes, yes, no]),
        ("ann", [yes, no, no]),
        ("other", [no, no, no]),
    ] {
        let policy = law(domain, &format!("require: {required}@law.example"));
        let role = ListenerRole::Submission;
        let taken = policy.admit_recipient(role, &mailbox("top@law.example"), 0).unwrap();
        let mut answers = DirectoryAnswers::new();
        let paths = loop {
            match policy.expand_recipient(role, &taken, &answers).unwrap() {
                Expansion::Done { paths, .. } => break paths,
                Expansion::Needs(questions) => {
                    let answer = DirectoryAnswer::Listed(Arc::new(listing.clone()));
                    answers.extend(questions.into_iter().map(|q| (q, answer.clone())));
                }
            }
        };
        let base = v1::DeliveryPlan { named: vec!["top@law.example".into()], ..Default::default() };
        let sender = path("eve@law.example");
        let recipients = to(&["ann@home.example", "bob@law.example", "kim@b.example"]);
        let accepted = Mail { paths: &paths, stored: Some(&base), ..Mail::new("app", &sender, recipients.clone()) };
        let record = stored(&policy, &accepted);
        let leased = Mail { stored: Some(&record), ..Mail::new("app", &sender, recipients) };
        assert_eq!(encryption(&policy, &leased), expected, "{required}");
    }
}

#[test]
fn the_requirement_of_the_author_and_of_the_domain_behind_an_alias_domain_applies() {
    let policy = law("", "require: '@court.example', prefer: '*'");
    let yes = Encryption::Required;
    let no = Encryption::Never;
    for (sender, author, expected) in [
        ("ann@law.example", "b.example", [yes, Encryption::Preferred]),
        ("", "b.example", [yes, Encryption::Preferred]),
        ("ann@kanzlei.example", "b.example", [yes, no]),
        ("x@bounces.law.example", "law.example", [yes, no]),
        ("x@bounces.law.example", "kanzlei.example", [yes, no]),
        ("x@bounces.law.example", "b.example", [no, no]),
    ] {
        let sender = path(sender);
        let authors = [DomainName::parse(author).unwrap()];
        let mut mail = Mail::new("app", &sender, to(&["clerk@court.example", "bob@b.example"]));
        mail.authors = &authors;
        let record = stored(&policy, &mail);
        mail.authors = &[];
        mail.stored = Some(&record);
        assert_eq!(encryption(&policy, &mail), expected, "{sender} {author}");
        mail.submitter = "";
        assert!(policy.plan_protection(&mail).is_none(), "it is no submission");
    }
}

#[test]
fn a_content_rule_for_an_alias_stays_with_a_member_who_has_left_it() {
    let rule = "\n---\nkind: Content\nname: court\nto: team@law.example\nencrypted: openpgp";
    let with = |member: &str| law(&format!("aliases: {{ team: [{member}] }}{rule}"), "prefer: '*'");
    let sender = path("ann@law.example");
    let member = FinalRecipient::new(0, mailbox("bob@b.example"), "rfc822;team@law.example");
    let mut mail = Mail::new("app", &sender, vec![member]);
    let record = stored(&with("bob@b.example"), &mail);
    mail.stored = Some(&record);
    let plan = with("kim@b.example").plan_protection(&mail).unwrap();
    assert_eq!(plan.owed[0].content_rules, ["court".into()].into());
}

#[test]
fn forwarded_mail_stays_an_outsiders_when_forwarding_is_switched_off() {
    let forwarding = policy(
        "kind: Submitter\nname: exchange\nnetworks: 10.0.0.2\n\
                             senders: '@law.example'\nforwards: true\n---\n\
                             kind: Domain\nname: law.example",
    );
    for (sender, expected) in [("eve@b.example", true), ("", true), ("ann@law.example", false)] {
        let found = forwarding.is_outsiders_mail("exchange", &path(sender), None);
        assert_eq!(found, expected, "{sender}");
    }
    let record = v1::DeliveryPlan { forwarded: true, ..Default::default() };
    let sender = path("eve@b.example");
    assert!(!forwarding.is_outsiders_mail("app", &sender, None));
    assert!(forwarding.is_outsiders_mail("app", &sender, Some(&record)));
}

#[test]
fn the_memory_for_a_ring_of_aliases_grows_with_its_size() {
    let allocated = |size: usize| {
        let alias = |n| format!("a{n}: [a{}@law.example, m{}@b.example]", (n + 1) % size, n % 50);
        let aliases: Vec<_> = (0..size).map(alias).collect();
        let policy = law(&format!("aliases: {{ {} }}", aliases.join(", ")), "require: a7@law.example");
        let member = |n| {
            let orcpt = format!("rfc822;a{n}@law.example");
            FinalRecipient::new(n, mailbox(&format!("m{n}@b.example")), &orcpt)
        };
        let sender = path("ann@law.example");
        let mail = Mail::new("app", &sender, (0..50).map(member).collect());
        let planning = || assert_eq!(encryption(&policy, &mail), [Encryption::Required; 50]);
        allocation_counter::measure(planning).bytes_total
    };
    assert!(allocated(1200) < 6 * allocated(300));
}

#[test]
fn our_own_mail_is_expanded_and_routed_unless_it_goes_to_a_final_mailbox() {
    let policy = policy(
        "kind: Domain\nname: law.example\naliases: { ann: [ann@law.example, ann@b.example, bob@c.example] }\n\
         ---\nkind: Flow\nname: f\nrules:\n\
         - { name: all, route: scanner.example }\n\
         - { name: moved, to: [ann@law.example, ann@b.example], route: new.example }\n\
         - { name: partner, listener: submission, if: \"to.endsWith('@c.example')\", route: c.example }\n\
         - { name: some, listener: submission, from: '@law.example', to: '*', route: bulk.example }\n",
    );
    let planned = |addressed| {
        let mut envelope = v1::Envelope::default();
        envelope.recipients.push(v1::Recipient { mailbox: "ann@law.example".into(), ..Default::default() });
        policy.plan_own_mail(&mut envelope, addressed);
        let flow = envelope.flow.unwrap_or_default();
        let describe = |(n, r): (u32, v1::Recipient)| {
            format!("{} {}", r.mailbox, flow.route_of(n).map_or("-", |route| &route.rule))
        };
        let mut all: Vec<_> = (0..).zip(envelope.recipients).map(describe).collect();
        all.sort();
        all
    };
    let named = ["ann@b.example -", "ann@law.example f/moved", "bob@c.example f/partner"];
    assert_eq!(planned(Addressed::Named), named);
    assert_eq!(planned(Addressed::Mailbox), [named[1]]);
}

#[test]
fn a_copy_that_is_resolved_late_gives_its_members_what_their_paths_are_owed() {
    let domain = "recipients: { directory: corp }\naliases: { ann: [ann@home.example] }";
    let policy = law(domain, "require: ann@law.example");
    let group = mailbox("staff@law.example");
    let mut answers = DirectoryAnswers::new();
    let listing = Listing {
        mailboxes: vec![mailbox("bob@law.example"), mailbox("ann@law.example")],
        groups: vec![group.clone()],
        ..Listing::default()
    };
    let question = crate::DirectoryQuestion { directory: "corp".into(), address: group.to_string() };
    answers.insert(question, DirectoryAnswer::Listed(listing.into()));
    let taken = policy.admit_unverified(ListenerRole::Submission, &group).unwrap();
    let expanded = policy.expand_recipient(ListenerRole::Submission, &taken, &answers);
    let Ok(Expansion::Done { mailboxes, paths }) = expanded else {
        panic!("{expanded:?}");
    };
    let recipient = |mailbox: &str| v1::Recipient { mailbox: mailbox.into(), ..Default::default() };
    let mut envelope = v1::Envelope {
        reverse_path: "kim@law.example".into(),
        recipients: ["x@b.example", "staff@law.example"].map(recipient).into(),
        ..Default::default()
    };
    envelope.flow.get_or_insert_default().copies.push(1);
    policy.plan_copies(&mut envelope);
    assert_eq!(envelope.plan.as_ref().unwrap().unresolved, [1]);

    let members = policy.members(&group, mailboxes, &paths);
    policy.resolve(&mut envelope, "app", 1, members).unwrap();
    let mailboxes: Vec<_> = envelope.recipients.iter().map(|r| &r.mailbox).collect();
    assert_eq!(mailboxes, ["x@b.example", "bob@law.example", "ann@home.example"]);
    assert_eq!(envelope.flow.unwrap().copies, [1, 2]);
    let plan = envelope.plan.unwrap();
    assert_eq!((plan.unresolved, plan.encryption_required), (vec![], vec![2]));
}

#[test]
fn a_second_copy_is_owed_what_a_later_group_owes_its_mailbox() {
    let policy = law("recipients: { directory: corp }", "require: board@law.example");
    let recipient = |name: &str| v1::Recipient { mailbox: format!("{name}@law.example"), ..Default::default() };
    let mut envelope = v1::Envelope {
        reverse_path: "kim@law.example".into(),
        recipients: ["staff", "board", "bob"].map(recipient).into(),
        ..Default::default()
    };
    envelope.flow.get_or_insert_default().copies = vec![0, 1, 2];
    policy.plan_copies(&mut envelope);
    for (number, group, names) in [(0, "staff", &["bob"][..]), (1, "board", &["ann", "bob"])] {
        let named = |name: &str| mailbox(&format!("{name}@law.example"));
        let listing = Listing {
            mailboxes: names.iter().map(|name| named(name)).collect(),
            groups: vec![named(group)],
            ..Listing::default()
        };
        let question = crate::DirectoryQuestion { directory: "corp".into(), address: named(group).to_string() };
        let mut answers = DirectoryAnswers::new();
        answers.insert(question, DirectoryAnswer::Listed(listing.into()));
        let taken = policy.admit_unverified(ListenerRole::Submission, &named(group));
        let expanded = policy.expand_recipient(ListenerRole::Submission, &taken.unwrap(), &answers);
        let Ok(Expansion::Done { mailboxes, paths }) = expanded else {
            panic!("{expanded:?}");
        };
        let members = policy.members(&named(group), mailboxes, &paths);
        policy.resolve(&mut envelope, "app", number, members).unwrap();
    }
    assert_eq!(envelope.recipients[0].mailbox, "bob@law.example");
    assert_eq!(envelope.plan.unwrap().encryption_required, [0, 1, 2]);
}

#[test]
fn a_forwarders_automatic_reply_needs_every_condition() {
    let yaml = "kind: Domain\nname: a.example\n---\nkind: Submitter\nname: f\npassword: a-long-enough-password\n\
                senders: '@a.example'\nonlyForwards: true\n";
    let policy = crate::PolicySnapshot::new(1, crate::parse_with_passwords(yaml, "t").unwrap().0).unwrap();
    for (sender, header, expected) in [
        ("", "From: ann@a.example\r\nAuto-Submitted: auto-replied", true),
        ("ann@a.example", "From: ann@a.example\r\nAuto-Submitted: auto-replied", false),
        ("", "From: ann@a.example", false),
        ("", "Received: by mx\r\nFrom: ann@a.example\r\nAuto-Submitted: auto-replied", false),
        ("", "From: eve@b.example\r\nAuto-Submitted: auto-replied", false),
    ] {
        let draft = crate::Draft::new(Some("f".to_owned()), ReversePath::parse(sender).unwrap());
        let message = format!("{header}\r\n\r\n");
        assert_eq!(draft.is_automatic_reply(&policy, message.as_bytes()), expected, "<{sender}> {header}");
    }
}
