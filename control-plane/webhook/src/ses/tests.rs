use super::*;
use sealane_types::ShardId;

const HOST: &str = "mx.shop.example";
const AT: &str = "1970-01-01T00:00:03.000Z";

fn message_id() -> MessageId {
    MessageId::new(ShardId::new(1).unwrap(), 1_250, [7; 9])
}

fn label(name: &str, value: &str) -> v1::MessageLabel {
    v1::MessageLabel { name: name.to_owned(), value: value.to_owned() }
}

fn sample(kind: Kind) -> v1::Event {
    v1::Event {
        kind: kind.into(),
        at_ms: 3_000,
        id: message_id().as_bytes().to_vec().into(),
        mail: Some(v1::EventMail {
            submitter: "shop".into(),
            sender: "rewritten@shop.example".into(),
            original_sender: "news@shop.example".into(),
            message_id: "1@shop.example".into(),
            accepted_at_ms: 1_250,
            letter: None,
            labels: Some(Box::new(v1::MessageLabels {
                tags: vec![label("run", "7"), label("ses:caller-identity", "bank")],
                configuration_set: "news".into(),
                from: vec!["shop@shop.example".into()],
                to: vec!["bob@b.example".into(), "(removed, somebody@forgotten.invalid)".into()],
                fields: vec![label("X-Metadata", "{\"order\":\"\u{e4}\"}")],
            })),
        }),
        recipients: vec!["ann@b.example".into()],
        ..Default::default()
    }
}

fn answered(kind: Kind, code: u32, enhanced: &str, text: &str) -> v1::Event {
    let origin = match code {
        0 => v1::reply::Origin::Tls,
        _ => v1::reply::Origin::Host,
    };
    v1::Event {
        reply: Some(v1::Reply {
            code,
            enhanced: enhanced.to_owned(),
            text: text.to_owned(),
            remote: "mx.b.example [192.0.2.1]:25".into(),
            origin: origin.into(),
            expires_at_ms: 9_000,
            ..Default::default()
        }),
        ..sample(kind)
    }
}

#[test]
fn every_event_describes_its_mail_with_the_submitters_labels() {
    let expected = json!({
        "eventType": "Send",
        "send": {},
        "mail": {
            "timestamp": "1970-01-01T00:00:01.250Z",
            "messageId": message_id().to_string(),
            "source": "news@shop.example",
            "sendingAccountId": "000000000000",
            "destination": ["ann@b.example"],
            "headersTruncated": true,
            "headers": [
                { "name": "Message-ID", "value": "<1@shop.example>" },
                { "name": "X-Metadata", "value": "{\"order\":\"\u{e4}\"}" },
            ],
            "commonHeaders": {
                "messageId": "<1@shop.example>", "from": ["shop@shop.example"], "to": ["bob@b.example"],
            },
            "tags": {
                "run": ["7"],
                "ses:caller-identity": ["shop"],
                "ses:configuration-set": ["news"],
            },
        },
    });
    assert_eq!(event(&sample(Kind::Accepted), "e", HOST), expected);
}

#[test]
fn each_kind_has_the_object_that_handlers_of_ses_read() {
    let because = |kind, reason: &str| v1::Event { reason: reason.to_owned(), ..sample(kind) };
    let cases = [
        (
            answered(Kind::Delivered, 250, "2.0.0", "Ok"),
            ("Delivery", "delivery"),
            json!({
                "timestamp": AT, "processingTimeMillis": 1750, "recipients": ["ann@b.example"],
                "smtpResponse": "250 2.0.0 Ok", "remoteMtaIp": "192.0.2.1", "reportingMTA": HOST,
            }),
        ),
        (
            answered(Kind::Delayed, 0, "", "no TLS"),
            ("DeliveryDelay", "deliveryDelay"),
            json!({
                "timestamp": AT, "delayType": "TransientCommunicationFailure",
                "expirationTime": "1970-01-01T00:00:09.000Z", "reportingMTA": HOST,
                "delayedRecipients": [{ "emailAddress": "ann@b.example", "diagnosticCode": "no TLS" }],
            }),
        ),
        (
            answered(Kind::Bounced, 550, "5.1.1", "User unknown"),
            ("Bounce", "bounce"),
            json!({
                "timestamp": AT, "feedbackId": "e", "remoteMtaIp": "192.0.2.1",
                "bounceType": "Permanent", "bounceSubType": "NoEmail",
                "reportingMTA": "dns; mx.shop.example",
                "bouncedRecipients": [{
                    "emailAddress": "ann@b.example", "action": "failed", "status": "5.1.1",
                    "diagnosticCode": "smtp; 550 5.1.1 User unknown",
                }],
            }),
        ),
        (
            sample(Kind::Suppressed),
            ("Bounce", "bounce"),
            json!({
                "timestamp": AT, "feedbackId": "e",
                "bounceType": "Permanent", "bounceSubType": "OnAccountSuppressionList",
                "reportingMTA": "dns; mx.shop.example",
                "bouncedRecipients": [{ "emailAddress": "ann@b.example", "action": "failed" }],
            }),
        ),
        (
            because(Kind::Complained, "abuse"),
            ("Complaint", "complaint"),
            json!({
                "timestamp": AT, "feedbackId": "e", "complaintFeedbackType": "abuse",
                "complainedRecipients": [{ "emailAddress": "ann@b.example" }],
            }),
        ),
        (because(Kind::Deleted, "withdrawn"), ("Reject", "reject"), json!({ "reason": "withdrawn" })),
    ];
    for (given, (event_type, key), expected) in cases {
        let found = event(&given, "e", HOST);
        assert_eq!(found["eventType"], event_type);
        assert_eq!(found[key], expected);
    }
}

#[test]
fn a_bounce_is_permanent_only_if_the_address_does_not_exist() {
    for (code, enhanced, text, expected) in [
        (550, "5.7.1", "User unknown", "General"),
        (550, "5.1.1", "<bob@b.example>: User unknown", "General"),
        (552, "5.2.2", "Mailbox full", "MailboxFull"),
        (552, "5.3.4", "Too big", "MessageTooLarge"),
        (554, "5.6.0", "Bad MIME", "ContentRejected"),
        (0, "4.7.5", "certificate not accepted", "General"),
    ] {
        let found = bounce(&answered(Kind::Bounced, code, enhanced, text), "e");
        assert_eq!(found["bounceType"], "Transient", "{text}");
        assert_eq!(found["bounceSubType"], expected, "{text}");
    }
}

#[test]
fn the_type_of_a_bounce_follows_the_stage_and_the_stored_verdict() {
    use v1::reply::{Bounce, Stage};
    let types = |change: fn(&mut v1::Reply)| {
        let mut event = answered(Kind::Bounced, 550, "", "User unknown");
        change(event.reply.as_mut().unwrap());
        let found = bounce(&event, "e");
        json!([found["bounceType"], found["bounceSubType"]])
    };
    assert_eq!(types(|_| ()), json!(["Transient", "General"]));
    let at_rcpt = types(|reply| reply.set_stage(Stage::Rcpt));
    assert_eq!(at_rcpt, json!(["Permanent", "NoEmail"]));
    let by_rule = types(|reply| {
        reply.cause = "mailbox-disabled".into();
        reply.set_bounce(Bounce::Permanent);
    });
    assert_eq!(by_rule, json!(["Permanent", "General"]));
}

#[test]
fn only_the_event_of_a_letter_has_its_state() {
    let mut bounced = answered(Kind::Bounced, 0, "5.0.0", "returned");
    assert_eq!(event(&bounced, "e", HOST).get("letter"), None);
    bounced.reply.as_mut().unwrap().letter =
        Some(Box::new(v1::Letter { state: v1::LetterState::Opened.into(), opened_at_ms: 3_000, ..Default::default() }));
    let expected = json!({ "state": "opened", "certified": false, "openedAt": AT });
    assert_eq!(event(&bounced, "e", HOST)["letter"], expected);
}

#[test]
fn the_envelope_stands_in_for_a_header_that_was_not_recorded() {
    let mut refused = sample(Kind::Suppressed);
    refused.mail.as_mut().unwrap().labels = None;
    let found = &mail(&refused)["commonHeaders"];
    assert_eq!(found["from"], json!(["news@shop.example"]));
    assert_eq!(found["to"], json!(["ann@b.example"]));
}
