//! A submitter's mail whose header has a line that is no field.
use super::*;

const ANN: &str = "ann@shop.example";
const PIA: &str = "pia@partner.example";
const SITE: &str = "\
kind: Submitter
name: alice
networks: 192.0.2.1
senders: ['@shop.example', '@law.example']
forwards: true
";
const RULES: &str = "\
---
kind: Protection
name: law.example
encrypt: { require: ['@partner.example'] }
---
kind: Flow
name: f
rules:
  - { name: must, if: \"subject.contains('[secure]')\", encrypt: required }
  - { name: may, if: \"subject.contains('[try]')\", encrypt: preferred }
  - { name: sign, if: \"subject.contains('[sign]')\", sign: required }
  - { name: receipt, if: \"subject.contains('[receipt]')\", certified: true }
  - { name: no, listener: submission, if: \"subject.contains('[no]')\", reject: Not here }
  - { name: large, listener: submission, if: \"subject.contains('[hold]') && size > 10\", hold: Look }
  - { name: copy, listener: submission, if: \"subject.contains('[copy]')\", copyTo: [log@far.example] }
";

/// Returns the text of the refusal, or else the message as it is queued.
async fn submit(relay: &Relay, sender: &str, to: &str, content: &str) -> Result<String, String> {
    let recipients = [(to.to_owned(), "")];
    let replies = Box::pin(relay.send(accept::tests::submitter(), sender, &recipients, content)).await;
    let queued = replies.queued.ok_or_else(|| replies.end.unwrap().to_string())?;
    Ok(String::from_utf8(queued.body.to_vec()).unwrap())
}

async fn assert_refused(relay: &Relay, content: &str, line: usize, what: &str) {
    let reply = submit(relay, ANN, PIA, content).await.map(drop).expect_err(content);
    let start = format!("550 5.6.0 The header breaks off at line {line},");
    assert!(reply.starts_with(&start) && reply.contains(what), "{content:.200}: {reply}");
}

#[tokio::test]
async fn no_repair_moves_a_field_into_the_body_that_must_not_leave() {
    let relay = Relay::start(|_| {}).await;
    let text = "text\r\n".repeat(400_000);
    // Under the first policy the message streams, and under the second it is staged.
    for rules in ["", RULES] {
        relay.apply_yaml(&format!("{SITE}{rules}"));
        for (content, line, what) in [
            ("Cc: a,\r\nb\r\nSubject: s\r\nBcc: c\r\n\r\ntext\r\n", 2, "the Bcc field"),
            ("From ann Mon\r\nTo: a,\r\n b,\r\nc\r\nresent-BCC : d\r\n", 4, "the Resent-Bcc field"),
            ("To: a\r\n\u{feff}Bcc: b\r\n\r\n", 2, "the Bcc field"),
            ("\u{feff}To: a\r\nBcc: b,\r\nc\r\n\r\n", 3, "the rest of the Bcc field"),
            ("Bcc: a@x.example\r\n, b@x.example\r\n\r\n", 2, "the rest of the Bcc field"),
            ("b\r\nX-Sealane-Tenant-Secret: s\r\n\r\n", 1, "the X-Sealane-Tenant-Secret field"),
            ("b\r\nCertified-Delivery: request\r\n\r\n", 1, "the Certified-Delivery field"),
            ("X-Sealane-Broken-Line: 7\r\n\r\nb\r\nBcc: c\r\n", 7, "the Bcc field"),
            (&format!("To: a\r\n{text}Bcc: b\r\n"), 2, "the Bcc field"),
        ] {
            assert_refused(&relay, content, line, what).await;
        }
    }
}

#[tokio::test]
async fn no_repair_takes_protection_or_a_hold_from_a_message() {
    let relay = Relay::start(|_| {}).await;
    relay.apply_yaml(&format!("{SITE}{RULES}"));
    let many = String::from_iter((0..200).map(|n| format!("Subject: {n}\r\n")));
    for (fields, what) in [
        ("Subject: [secure]\r\n", "f/must"),
        ("Subject: x\r\n =?utf-8?B?eCBbc2VjdXJlXQ?=\r\n", "f/must"),
        ("Subject: [sign]\r\n", "f/sign"),
        ("Subject: [receipt]\r\n", "f/receipt"),
        ("Subject: [no]\r\n", "f/no"),
        ("Subject: [hold]\r\n", "f/large"),
        ("From: Bob <bob@law.example>\r\n", "a From field"),
        (&many, "more fields than can be checked"),
    ] {
        for (above, end) in [("To: a", "\r\ntext\r\n"), ("Subject: [try]", "")] {
            let content = format!("{above}\r\nCc: a,\r\nb\r\n{fields}{end}");
            assert_refused(&relay, &content, 3, what).await;
            let by_sendmail = format!("{above}\r\nX-Sealane-Broken-Line: 2\r\n\r\nb\r\n{fields}{end}");
            assert_refused(&relay, &by_sendmail, 2, what).await;
        }
    }
    for rest in ["[secure]\r\n\r\ntext\r\n", "and long\r\n=?utf-8?Q?=5Bsecure=5D?=\r\nTo: a\r\n"] {
        assert_refused(&relay, &format!("Subject: long\r\n{rest}"), 2, "f/must").await;
    }
}

#[tokio::test]
async fn other_text_is_still_repaired_and_forwarded_mail_is_left_alone() {
    let relay = Relay::start(|_| {}).await;
    relay.apply_yaml(&format!("{SITE}{RULES}"));
    for (to, above, text) in [
        (PIA, "Subject: s", "Disk full: sda\r\nSubject: [copy]\r\nFrom: bob@shop.example\r\n"),
        (PIA, "Subject: s", "Hello\r\n\r\nBcc: b\r\nSubject: [secure]\r\n"),
        (PIA, "Subject: s", "Use [secure]\r\n"),
        (PIA, "Subject: s", "Hello\r\nUse [secure]\r\n\r\nBye\r\n"),
        (PIA, "Subject: [hold]", "Hello\r\nSubject: Re: [hold]\r\n"),
        ("x@far.example", "Subject: s", "Hello\r\nFrom: bob@law.example\r\n"),
    ] {
        let expected = format!("{above}\r\nFrom: {ANN}\r\n\r\n{text}");
        for content in
            [format!("{above}\r\nBcc: c\r\n{text}"), format!("{above}\r\nX-Sealane-Broken-Line: 2\r\n\r\n{text}")]
        {
            let queued = submit(&relay, ANN, to, &content).await.unwrap();
            assert!(queued.ends_with(&expected), "{queued}");
        }
    }
    let content = "Cc: a,\r\nb\r\nSubject: [hold]\r\nBcc: c\r\n\r\ntext\r\n";
    let forwarded = submit(&relay, "eve@far.example", "x@far.example", content).await.unwrap();
    assert!(forwarded.ends_with(&content.replace("Bcc: c\r\n", "")), "{forwarded}");
}

#[tokio::test]
async fn a_field_without_a_usable_value_is_replaced_in_a_submitters_own_mail_only() {
    let relay = Relay::start(|_| {}).await;
    relay.apply_yaml(&format!("{SITE}{RULES}"));
    for end in ["\r\ntext\r\n", ""] {
        let content = format!("Date:\r\nMessage-ID: \r\nFrom: Office Scanner\r\n{end}");
        let queued = submit(&relay, ANN, "x@far.example", &content).await.unwrap();
        let header = sealane_message::Header::parse(queued.as_bytes());
        for name in ["Date", "Message-ID", "From"] {
            assert!(matches!(&Vec::from_iter(header.all(name))[..], [one] if one.has_usable_value()), "{queued}");
        }
        assert!(queued.contains(&format!("From: \"Office Scanner\" <{ANN}>\r\n")), "{queued}");
        assert!(submit(&relay, "eve@far.example", "x@far.example", &content).await.unwrap().ends_with(&content));
    }
    // The domain in the replaced field still requires encryption, for which there is no key.
    assert!(submit(&relay, ANN, PIA, "From: \"bob@law.example\"\r\n\r\n").await.is_err());
}
