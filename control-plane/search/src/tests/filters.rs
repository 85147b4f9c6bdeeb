//! What each condition matches, and what a view hides.
use super::*;

fn entry(submitter: &str, peer: &str, subject: &str) -> v1::EntryRecord {
    v1::EntryRecord { submitter: submitter.into(), peer: peer.into(), subject: subject.into(), ..Default::default() }
}

/// 1 is delivered, 2 has three fates, 3 is a bounce in the queue, 4 is held, and 5 and 6 were
/// refused.
fn mixed_mail() -> Shard {
    let mut shard = Shard::new();
    let mut to_alias = envelope("Ann@Shop.example", &["Bob@xn--bcher-kva.example"]);
    to_alias.recipients[0].orcpt = "rfc822;info+2Bx@far.example".into();
    let first = v1::EntryRecord {
        message_id: "Offer.1@shop.example".into(),
        ..entry("web", "192.0.2.1:4000", "Grüße aus KÖLN")
    };
    shard.accept(1, to_alias, first, &[Outcome::Delivered]);
    let to = ["kim@a.example", "lee@b.example", "max@a.example"];
    let outcomes = [Outcome::Delivered, Outcome::Failed, Outcome::Deferred];
    let second = entry("", "[2001:db8::1]:25", "Wire transfer");
    shard.accept(2, envelope("joann@shop.example", &to), second, &outcomes);
    shard.accept(3, envelope("", &["eve@b.example"]), entry("", "", ""), &[]);
    let mut copied = envelope("eve@b.example", &["lee@b.example", "archive@a.example"]);
    copied.flow = Some(Box::new(v1::FlowDelivery { copies: vec![1], ..Default::default() }));
    let held = v1::EntryRecord { hold: "for review".into(), ..entry("", "[::ffff:192.0.2.10]:25", "") };
    shard.accept(4, copied, held, &[]);
    let to = ["nobody@a.example", "nobody@b.example"];
    shard.refuse(5, envelope("spam@far.example", &to), entry("", "", ""));
    shard.refuse(6, envelope("boss@a.example", &[]), entry("web", "", ""));
    shard
}

#[test]
fn each_condition_finds_its_mail_however_it_is_spelt() {
    let mut shard = mixed_mail();
    let own_id = id(3).to_string().to_uppercase();
    let cases: [(&str, &str, &[u64]); 31] = [
        ("from", " ", &[6, 5, 4, 3, 2, 1]),
        ("from", "ANN@shop.example.", &[2, 1]),
        ("from", "Ann Lee <ann@shop.example>", &[1]),
        ("from", "<>", &[3]),
        ("from", "bob", &[]),
        ("to", "bob@Bücher.example", &[1]),
        ("to", "@bücher.example.", &[1]),
        ("to", "Bücher", &[1]),
        ("to", "<info+x@far.example>", &[1]),
        ("to", "ar", &[4, 1]),
        ("subject", "e  AUS ko\u{308}ln", &[1]),
        ("subject", "transfer wire", &[]),
        ("submitter", "Web", &[6, 1]),
        ("submitter", "we", &[]),
        ("client", "192.0.2.1", &[1]),
        ("client", "192.0.2.0/24", &[4, 1]),
        ("client", "[2001:DB8:0::1]", &[2]),
        ("state", "waiting", &[4, 3, 2]),
        ("state", "queued", &[3]),
        ("state", "held", &[4]),
        ("state", "Refused", &[6, 5]),
        ("since", "5", &[6, 5]),
        ("until", "2", &[1]),
        ("text", "transfer WIRE", &[2]),
        ("text", "shop.example köln", &[1]),
        ("text", "<Offer.1@shop.example>", &[1]),
        ("text", "Offer.1@shop.example", &[1]),
        ("text", "192.0.2.10", &[4]),
        ("text", "web", &[6, 1]),
        ("text", "eve@b.example", &[4, 3]),
        ("text", &own_id, &[3]),
    ];
    for (field, value, expected) in cases {
        let found = shard.find(&filter(&[(field, value)]));
        assert_eq!(found, expected, "{field} {value}");
    }
}

#[test]
fn parts_of_unicode_labels_and_plain_spellings_of_subjects_match() {
    let mut shard = Shard::new();
    let mail = envelope("jörg@xn--bcher-kva.example", &["x@xn--bcher-kva.example"]);
    shard.accept(1, mail, entry("", "", "Grüße aus İstanbul"), &[]);
    let plain = envelope("jorg@bucher.example", &["x@bucher.example"]);
    shard.accept(2, plain, entry("", "", "Hello"), &[]);
    for (field, value) in [
        ("to", "BÜCH"),
        ("to", "ücher.example"),
        ("to", "xn--bch"),
        ("from", "jörg@bü"),
        ("text", "büch"),
        ("subject", "istanbul"),
        ("subject", "İSTANBUL"),
        ("subject", "grüsse"),
        ("subject", "grüße"),
    ] {
        let found = shard.find(&filter(&[(field, value)]));
        assert_eq!(found, [1], "{field} {value}");
    }
}

#[test]
fn a_line_shows_the_state_of_the_recipient_that_was_asked_for() {
    let mut shard = mixed_mail();
    let mut line = |condition: (&str, &str), state: &str| {
        let filter = filter(&[("from", "joann"), condition, ("state", state)]);
        let found = shard.search(&filter).pop()?;
        assert_eq!(found.recipient_count, 3);
        let mailbox = &found.recipients[0].mailbox;
        Some(format!("{mailbox} {}", found.state().name()))
    };
    for (condition, state, expected) in [
        (("to", ""), "", Some("max@a.example deferred")),
        (("to", "kim"), "", Some("kim@a.example delivered")),
        (("text", "lee"), "", Some("lee@b.example bounced")),
        (("to", ""), "bounced", Some("lee@b.example bounced")),
        (("to", "kim"), "bounced", None),
    ] {
        assert_eq!(line(condition, state).as_deref(), expected);
    }
}

/// Shows the first recipient of each message, and no refusal.
struct FirstRecipient;

impl crate::View for FirstRecipient {
    fn message(&self, mut message: v1::MessageHistory) -> Option<v1::MessageHistory> {
        message.envelope.as_mut()?.recipients.truncate(1);
        message.recipients.truncate(1);
        Some(message)
    }

    fn refusal(&self, _: v1::RefusalRecord) -> Option<v1::RefusalRecord> {
        None
    }
}

#[test]
fn what_the_view_hides_can_neither_be_seen_nor_probed_for() {
    let Shard { tables, mut index, .. } = mixed_mail();
    let cases: [(&str, &str, &[u64]); 5] = [
        ("to", "", &[4, 3, 2, 1]),
        ("to", "max", &[]),
        ("text", "lee", &[4]),
        ("state", "bounced", &[]),
        ("state", "refused", &[]),
    ];
    for (field, value, expected) in cases {
        let query = query(&filter(&[(field, value)]));
        let page = index.search(&tables, &query, &FirstRecipient, None, 9, &|| true);
        let found = page.unwrap().messages;
        assert_eq!(numbers(&found), expected, "{field} {value}");
        assert!(found.iter().all(|line| line.recipient_count == 1));
    }
}

#[test]
fn a_scope_keeps_the_candidates_that_may_be_its_own() {
    let Shard { tables, mut index, .. } = mixed_mail();
    let cases: [(&[&str], &[&str], &[u64]); 4] = [
        (&["a.example"], &[], &[6, 5, 2]),
        (&["example"], &[], &[]),
        (&[".example"], &[], &[6, 5, 4, 3, 2, 1]),
        (&["Bücher.example"], &["web"], &[6, 1]),
    ];
    for (domains, submitters, expected) in cases {
        let scope = AccessScope::new(domains, submitters).unwrap();
        let query = Query::new(&filter(&[]), &scope).unwrap();
        let page = index.search(&tables, &query, &Everything, None, 9, &|| true);
        assert_eq!(numbers(&page.unwrap().messages), expected, "{scope}");
    }
}

#[test]
fn a_wrong_condition_is_named() {
    let long = "x".repeat(1001);
    for (field, value) in
        [("client", "mx.example"), ("client", "192.0.2.1/24"), ("to", long.as_str()), ("text", long.as_str())]
    {
        let error = Query::new(&filter(&[(field, value)]), &AccessScope::UNLIMITED).unwrap_err();
        assert!(error.to_string().starts_with(field), "{error}");
    }
    let from_the_future = MessageFilter { states: vec![99], ..Default::default() };
    assert!(Query::new(&from_the_future, &AccessScope::UNLIMITED).is_err());
}
