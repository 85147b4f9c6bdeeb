//! Tests of DSNs in a domain's style, and of those about certified mail.
use super::*;
use sealane_wording::Language;

fn record(certified: CertifiedMail, listener: &str) -> v1::MessageRecord {
    v1::MessageRecord {
        envelope: Some(v1::Envelope {
            reverse_path: "alice@near.example".into(),
            certified: certified.into(),
            ..Default::default()
        }),
        entry: Some(v1::EntryRecord { listener: listener.into(), ..Default::default() }),
        enqueued_at_ms: ACCEPTED,
        ..Default::default()
    }
}

fn styled(record: &v1::MessageRecord, outcomes: &[Outcome<'_>], style: &Style) -> (v1::Envelope, String) {
    let shard = ShardId::new(1).unwrap();
    let built = build(&Dsn {
        id: MessageId::new(shard, 2, [2; 9]),
        original_id: MessageId::new(shard, 1, [1; 9]),
        record,
        outcomes,
        original_header: HEADER,
        original: None,
        reporting_mta: "relay.near.example",
        style,
        now_ms: ACCEPTED + DAY,
    });
    assert!(built.body.is_ascii() && built.body.len() <= CHUNK_SIZE);
    (built.envelope, String::from_utf8(built.body.to_vec()).unwrap())
}

/// Returns a DSN from its machine-readable part on.
fn for_programs(dsn: &str) -> &str {
    dsn.split_once("Content-Type: message/delivery-status").unwrap().1
}

#[test]
fn a_style_changes_only_what_people_read() {
    let style = Style { organisation: Some("Bank".into()), language: Language::German, ..Style::default() };
    let unknown = reply(550, "5.1.1", &"'=".repeat(256), Origin::Host);
    let bob = recipient(&format!("{}@far.example", "'".repeat(240)));
    let outcomes = [outcome(&bob, Some(&unknown), Disposition::Refused); MAX_RECIPIENTS];
    let record = record(CertifiedMail::Unspecified, "submission");
    let (envelope, german) = styled(&record, &outcomes, &style);
    let (classic_envelope, classic) = styled(&record, &outcomes, &Style::default());
    assert_eq!(envelope, classic_envelope);
    assert!(for_programs(&german) == for_programs(&classic));
    for expected in [
        "From: \"Bank\" <MAILER-DAEMON@relay.near.example>\r\n",
        "\r\nSubject: Nachricht nicht zustellbar\r\n",
        "\r\nContent-Type: multipart/report; report-type=delivery-status;\r\n",
        "\r\nContent-Type: multipart/alternative;",
    ] {
        assert!(german.contains(expected), "{expected}");
    }
    assert!(!classic.contains("text/html"));
}

#[test]
fn the_first_sentence_says_whether_a_message_was_picked_up() {
    let bob = recipient("b@far.example");
    for (code, text, end, first) in [
        ("2.0.0", "pick-up: b@far.example opened it at noon", Disposition::Relayed, "Your message was opened by"),
        (
            "5.4.7",
            "pick-up: b@far.example did not open it by noon",
            Disposition::Refused,
            "Your message was not opened in time by",
        ),
    ] {
        let last =
            v1::Reply { protection: sealane_records::PICKUP_PROTECTION.into(), ..reply(0, code, text, Origin::Relay) };
        let record = record(CertifiedMail::Unspecified, "submission");
        let (_, dsn) = styled(&record, &[outcome(&bob, Some(&last), end)], &Style::default());
        assert!(dsn.contains(first), "{dsn}");
    }
}

#[test]
fn the_first_sentence_says_what_became_of_the_offer_of_an_older_relay() {
    let open = "certified: waits until b@far.example accepts it";
    let refused = "b@far.example refuses this certified message";
    let bob = recipient("b@far.example");
    let delayed = Disposition::Delayed(ACCEPTED + 5 * DAY);
    for (diagnostic, code, end, first) in [
        (open, "4.7.0", delayed, "Your certified message has not been accepted yet by"),
        (refused, "5.7.1", Disposition::Refused, "Your certified message was refused by"),
        (
            "b@far.example did not accept this certified message in time",
            "5.4.7",
            Disposition::Refused,
            "Your certified message was not accepted in time",
        ),
        (open, "4.7.0", Disposition::Expired, "Your certified message was not accepted in time"),
        (open, "4.7.0", Disposition::BouncedByAdmin, "Your certified message to b@far.example was withdrawn"),
        (
            "certified: the offer bounced for b@far.example",
            "5.1.1",
            Disposition::Refused,
            "The offer of your certified message could not",
        ),
    ] {
        let last = v1::Reply { remote: String::new(), ..reply(0, code, diagnostic, Origin::Relay) };
        let outcomes = [outcome(&bob, Some(&last), end)];
        let dsn = |certified| styled(&record(certified, "submission"), &outcomes, &Style::default()).1;
        let text = dsn(CertifiedMail::Request);
        let ordinary = dsn(CertifiedMail::Unspecified);
        assert!(text.contains(&format!("charset=utf-8\r\n\r\n{first}")), "{text}");
        assert!(text.contains("\r\nSubject: Certified message "), "{text}");
        assert_eq!(for_programs(&text), for_programs(&ordinary));
    }
    // A remote host cannot make the sender believe that the recipient refused.
    let imitation = reply(550, "5.7.1", refused, Origin::Host);
    let outcomes = [outcome(&bob, Some(&imitation), Disposition::Refused)];
    let record = record(CertifiedMail::Request, "submission");
    let (_, text) = styled(&record, &outcomes, &Style::default());
    assert!(text.contains("\r\nSubject: Undelivered Mail"), "{text}");
}

#[test]
fn only_the_failure_of_our_own_offer_is_marked_for_the_relay() {
    let bob = recipient("bob@far.example");
    let unknown = reply(550, "5.1.1", "no", Origin::Host);
    for (listener, end, expected) in [
        ("certified", Disposition::Refused, CertifiedMail::Answer),
        ("certified", Disposition::Expired, CertifiedMail::Answer),
        ("certified", Disposition::Delayed(0), CertifiedMail::Unspecified),
        ("mx", Disposition::Refused, CertifiedMail::Unspecified),
    ] {
        let outcomes = [outcome(&bob, Some(&unknown), end)];
        let record = record(CertifiedMail::Offer, listener);
        let (envelope, _) = styled(&record, &outcomes, &Style::default());
        assert_eq!(envelope.certified(), expected, "{listener} {end:?}");
    }
}

#[test]
fn a_bounce_follows_the_letter_and_not_the_text_of_the_reply() {
    use v1::LetterMailKind::{Code, Notice, Offer};
    use v1::LetterStepKind::{Accepted, Held, MailDelivered, MailQueued, Opened, Refused, Restored, Withdrawn};
    let bob = recipient("b@far.example");
    for (mail, steps, subject) in [
        (Offer, &[][..], "Certified message could not be offered"),
        (Offer, &[MailDelivered], "Certified message not accepted in time"),
        (Offer, &[MailDelivered, MailQueued], "Certified message could not be offered"),
        (Offer, &[MailDelivered, Held], "Certified message could not be offered"),
        (Offer, &[Withdrawn], "Certified message withdrawn"),
        (Offer, &[Accepted], "Certified message accepted, but not delivered"),
        (Offer, &[Restored], "Outcome of your message unknown"),
        (Offer, &[Restored, Refused], "Outcome of your message unknown"),
        (Notice, &[], "Protected message could not be offered"),
        (Notice, &[MailDelivered], "Protected message not opened in time"),
        (Notice, &[Withdrawn], "Protected message withdrawn"),
        (Notice, &[Opened, Withdrawn], "Protected message opened before it was returned"),
    ] {
        let mut letter = v1::Letter::default();
        letter.advance(v1::LetterStep::announcement(mail, 100, 200), 1);
        for &kind in steps {
            let mail = if kind == MailQueued { Code } else { mail };
            letter.advance(v1::LetterStep::of_mail(kind, mail), 2);
        }
        letter.settle(300);
        let last = v1::Reply {
            letter: Some(Box::new(letter)),
            ..reply(0, "5.7.1", "b refuses this certified message", Origin::Relay)
        };
        let outcomes = [outcome(&bob, Some(&last), Disposition::Refused)];
        let record = record(CertifiedMail::Request, "submission");
        let (_, dsn) = styled(&record, &outcomes, &Style::default());
        assert!(dsn.contains(&format!("\r\nSubject: {subject}\r\n")), "{steps:?}: {dsn}");
    }
}
