//! Tests of complete DSNs.
mod letters;

use super::*;
use sealane_records::v1::reply::Origin;
use sealane_types::{CHUNK_SIZE, ShardId};
use std::{
    io::Write,
    process::{Command, Stdio},
};

const DAY: u64 = 86_400_000;
const ACCEPTED: u64 = 1_700_000_000_000;
const HEADER: &[u8] = b"Received: x\r\nSubject: hello\r\n\r\nsecret body\r\n";

fn recipient(mailbox: &str) -> v1::Recipient {
    v1::Recipient { mailbox: mailbox.into(), orcpt: String::new(), ..Default::default() }
}

fn reply(code: u32, enhanced: &str, text: &str, origin: Origin) -> v1::Reply {
    v1::Reply {
        code,
        enhanced: enhanced.into(),
        text: text.into(),
        remote: "mx.far.example [192.0.2.7]:25".into(),
        origin: origin.into(),
        ..Default::default()
    }
}

fn outcome<'a>(recipient: &'a v1::Recipient, reply: Option<&'a v1::Reply>, end: Disposition) -> Outcome<'a> {
    Outcome {
        recipient,
        reply,
        end,
        rule: "",
        attempts: if reply.is_some() { 12 } else { 0 },
        last_attempt_ms: 0,
        answer_by_ms: None,
    }
}

/// Builds a DSN dated five days after the message was accepted.
fn report(outcomes: &[Outcome<'_>], header: &[u8]) -> String {
    let shard = ShardId::new(1).unwrap();
    let record = v1::MessageRecord {
        envelope: Some(v1::Envelope {
            reverse_path: "alice@near.example".into(),
            envid: "e1".into(),
            ..Default::default()
        }),
        enqueued_at_ms: ACCEPTED,
        ..Default::default()
    };
    let built = build(&Dsn {
        id: MessageId::new(shard, 2, [2; 9]),
        original_id: MessageId::new(shard, 1, [1; 9]),
        record: &record,
        outcomes,
        original_header: header,
        original: None,
        reporting_mta: "relay.near.example",
        style: &Style::default(),
        now_ms: ACCEPTED + 5 * DAY,
    });
    assert!(built.envelope.reverse_path.is_empty());
    assert_eq!(built.envelope.recipients, [recipient("alice@near.example")]);
    assert_eq!(built.envelope.body_type(), v1::BodyType::BodyType7bit);
    assert!(built.body.is_ascii());
    let text = String::from_utf8(built.body.to_vec()).unwrap();
    for l in text.split_inclusive('\n') {
        let l = l.strip_suffix("\r\n").unwrap();
        assert!(l.len() <= 998 && !l.contains('\r'), "{l}");
    }
    text
}

#[test]
fn report_is_as_in_the_golden_file() {
    let to = |name: &str| recipient(&format!("{name}@Far.example"));
    let unknown = v1::Recipient { orcpt: "rfc822;bob+2Bx@alias.example".into(), ..to("Bob") };
    let full = to("full");
    let away = to("away");
    let late = to("late");
    let held = to("held");
    let dropped = to("dropped");
    let no_user = "no such user\r\nInjected: yes";
    let no_user = reply(550, "5.1.1", no_user, Origin::Host);
    let is_full = reply(452, "4.2.2", "mailbox full", Origin::Host);
    let refused = reply(0, "4.4.1", "connection refused", Origin::Unreachable);
    let text = report(
        &[
            Outcome { last_attempt_ms: ACCEPTED + DAY, ..outcome(&unknown, Some(&no_user), Disposition::Refused) },
            Outcome { last_attempt_ms: ACCEPTED + 4 * DAY, ..outcome(&full, Some(&is_full), Disposition::Expired) },
            Outcome { attempts: 1, ..outcome(&away, Some(&refused), Disposition::Expired) },
            outcome(&late, None, Disposition::Expired),
            outcome(&held, Some(&is_full), Disposition::BouncedByAdmin),
            outcome(&dropped, None, Disposition::BouncedByAdmin),
        ],
        HEADER,
    );
    assert!(!text.contains("secret body") && !text.contains("\nInjected"));
    insta::assert_snapshot!(text.replace("\r\n", "\n"));
}

#[test]
fn the_status_is_the_last_real_one() {
    let bob = recipient("bob@far.example");
    for (code, enhanced, end, expected) in [
        (550, "5.1.1", Disposition::Refused, "5.1.1"),
        (550, "", Disposition::Refused, "5.0.0"),
        (452, "4.2.2", Disposition::Expired, "4.2.2"),
        (450, "", Disposition::Expired, "4.0.0"),
        (0, "4.7.5", Disposition::Expired, "4.7.5"),
        (452, "4.2.2", Disposition::BouncedByAdmin, "4.2.2"),
        // A status with leading zeros is normalized (RFC 3464 section 2.3.4), and a success status
        // is replaced.
        (550, "5.01.001", Disposition::Refused, "5.1.1"),
        (550, "2.0.0", Disposition::Refused, "5.0.0"),
    ] {
        let last = reply(code, enhanced, "why", Origin::Unspecified);
        let text = report(&[outcome(&bob, Some(&last), end)], HEADER);
        let line = format!("\r\nStatus: {expected}\r\n");
        assert!(text.contains(&line), "{code} {enhanced} {end:?}: {text}");
    }
    for (end, expected) in [(Disposition::Expired, "4.4.7"), (Disposition::BouncedByAdmin, "4.0.0")] {
        let text = report(&[outcome(&bob, None, end)], HEADER);
        assert!(text.contains(&format!("\r\nStatus: {expected}\r\n")));
    }
}

#[test]
fn a_unix_socket_is_not_named_as_a_host_in_dns() {
    let bob = recipient("bob@far.example");
    let last = v1::Reply { remote: "unix:/run/lmtp".into(), ..reply(552, "5.2.2", "full", Origin::Host) };
    let text = report(&[outcome(&bob, Some(&last), Disposition::Refused)], HEADER);
    assert!(text.contains("unix:/run/lmtp said: 552 5.2.2"), "{text}");
    assert!(!text.contains("Remote-MTA"), "{text}");
}

#[test]
fn only_a_remote_reply_is_attributed_to_the_host() {
    let bob = recipient("bob@far.example");
    let remote = "mx.far.example [192.0.2.7]:25";
    for (code, origin, expected) in [
        (450, Origin::Host, format!("{remote} said: 450 4.9.9 why")),
        (0, Origin::Unreachable, format!("could not reach {remote}: why")),
        (0, Origin::Broken, format!("lost the connection to {remote}: why")),
        (0, Origin::Tls, format!("no secure connection to {remote}: why")),
        (0, Origin::Relay, format!("not sent to {remote}: why")),
    ] {
        let last = reply(code, "4.9.9", "why", origin);
        let text = report(&[outcome(&bob, Some(&last), Disposition::Expired)], HEADER);
        assert!(text.contains(&format!("\r\n    {expected}\r\n")), "{text}");
        let its = text.contains("\r\nRemote-MTA: dns; mx.far.example\r\n");
        assert_eq!(its, origin == Origin::Host, "{text}");
        let diagnostic = if its { "smtp; 450 4.9.9 why".to_owned() } else { format!("X-Sealane; {expected}") };
        let line = format!("\r\nDiagnostic-Code: {diagnostic}\r\n");
        assert!(text.contains(&line), "{text}");
    }
    // A failure before any connection has no remote host to name.
    let dns = v1::Reply { remote: String::new(), ..reply(0, "4.4.3", "DNS lookup failed", Origin::Unreachable) };
    let text = report(&[outcome(&bob, Some(&dns), Disposition::Expired)], HEADER);
    assert!(text.contains("\r\n    DNS lookup failed\r\n"), "{text}");
}

#[test]
fn a_header_keeps_its_text_in_7_bits() {
    let plain = "\r\nContent-Type: text/rfc822-headers\r\n\r\n";
    let encoded = "\r\nContent-Type: text/rfc822-headers; charset=utf-8\r\n\
                   Content-Transfer-Encoding: quoted-printable\r\n\r\n";
    let long = format!("X-Long: {}\r\nSubject: a=b\r\n\r\n", "x".repeat(2000));
    let every: Vec<u8> = (0..=255).collect();
    let every = [b"A: ".to_vec(), every, b"\r\nSubject: hello\r\n".to_vec()].concat();
    let huge = format!("X-Huge: {}\r\nSubject: hello\r\n", "\u{fc}".repeat(30_000));
    let cases: [(&[u8], &str, &str); 9] = [
        (HEADER, plain, "Received: x\r\nSubject: hello\r\n\r\n--="),
        (
            "Subject: gr\u{fc}\u{df}e \r\n\tx\r\n\r\n".as_bytes(),
            encoded,
            "Subject: gr=C3=BC=C3=9Fe=20\r\n\tx\r\n\r\n--=",
        ),
        // A header in ISO 8859-1.
        (b"Subject: gr\xfc\xdfe\r\n\r\n", encoded, "Subject: gr=C3=BC=C3=9Fe\r\n"),
        (long.as_bytes(), encoded, "xxx=\r\nxxx"),
        (long.as_bytes(), encoded, "\r\nSubject: a=3Db\r\n"),
        (&every, encoded, "\r\nSubject: hello\r\n"),
        (b"--=_x\r\nSubject: hello\r\n", encoded, "--=3D_x\r\nSubject: hello\r\n"),
        // A header whose last line is truncated.
        (b"Subject: hello\r\nTo: bo", plain, "Subject: hello\r\n\r\n--="),
        // A header that is too large to return in full.
        (huge.as_bytes(), encoded, "quoted-printable\r\n\r\nSubject: hello\r\n"),
    ];
    for (header, kind, expected) in cases {
        let bob = recipient("bob@far.example");
        let text = report(&[outcome(&bob, None, Disposition::Expired)], header);
        assert!(text.contains(kind) && text.contains(expected), "{text}");
        let part = text.rsplit_once(kind).unwrap().1;
        assert!(kind == plain || part.lines().all(|l| l.len() <= 76));
    }
}

#[test]
fn the_largest_dsn_fits_a_log_entry() {
    let host = "h".repeat(253);
    let last = v1::Reply {
        remote: format!("{host} [{}]:65535", "f".repeat(39)),
        ..reply(550, "5.999.999", &"t".repeat(512), Origin::Host)
    };
    // Local errors take more space than remote replies in the delivery-status fields.
    let own = v1::Reply { code: 0, origin: Origin::Broken.into(), ..last.clone() };
    let all: Vec<v1::Recipient> = (0..MAX_RECIPIENTS)
        .map(|n| v1::Recipient {
            mailbox: format!("{n:0>308}@far.example"),
            orcpt: "o".repeat(500),
            ..Default::default()
        })
        .collect();
    for last in [last, own] {
        let outcomes: Vec<Outcome<'_>> = all
            .iter()
            .map(|r| Outcome { last_attempt_ms: ACCEPTED, ..outcome(r, Some(&last), Disposition::BouncedByAdmin) })
            .collect();
        let header = [b"Subject: \xff\r\n".to_vec(), b"X: =======\r\n".repeat(9_000)].concat();
        let length = report(&outcomes, &header).len();
        assert!(length <= CHUNK_SIZE, "{length}");
    }
}

/// Builds a DSN to `sender`, and also returns its text.
fn build_dsn(sender: &str, outcomes: &[Outcome<'_>], original: Option<&[u8]>) -> (v1::Envelope, Vec<u8>) {
    let record = v1::MessageRecord {
        envelope: Some(v1::Envelope { reverse_path: sender.into(), require_tls: true, ..Default::default() }),
        enqueued_at_ms: ACCEPTED,
        ..Default::default()
    };
    let shard = ShardId::new(1).unwrap();
    let built = build(&Dsn {
        id: MessageId::new(shard, 2, [2; 9]),
        original_id: MessageId::new(shard, 1, [1; 9]),
        record: &record,
        outcomes,
        original_header: HEADER,
        original,
        reporting_mta: "relay.near.example",
        style: &Style::default(),
        now_ms: ACCEPTED + DAY / 6,
    });
    (built.envelope, built.body.to_vec())
}

#[test]
fn a_delay_says_what_is_the_matter_who_wants_it_so_and_until_when_it_is_tried() {
    let ann = recipient("ann@far.example");
    let bob = recipient("bob@far.example");
    let no_tls = "certificate not accepted: expired";
    let no_tls = reply(0, "4.7.5", no_tls, Origin::Tls);
    let greeting = reply(554, "5.7.1", "not now", Origin::Host);
    let delayed = Disposition::Delayed(ACCEPTED + DAY);
    let outcomes = [
        Outcome { rule: "Destination/far.example", ..outcome(&ann, Some(&no_tls), delayed) },
        outcome(&bob, Some(&greeting), delayed),
    ];
    let (envelope, text) = build_dsn("alice@near.example", &outcomes, None);
    assert!(envelope.require_tls && envelope.reverse_path.is_empty());
    insta::assert_snapshot!(String::from_utf8(text).unwrap().replace("\r\n", "\n"));
}

#[test]
fn a_success_is_reported_where_the_next_host_does_not_do_it() {
    let bob = recipient("bob@far.example");
    let taken = reply(250, "2.0.0", "queued", Origin::Host);
    let (_, text) = build_dsn("alice@near.example", &[outcome(&bob, Some(&taken), Disposition::Relayed)], None);
    insta::assert_snapshot!(String::from_utf8(text).unwrap().replace("\r\n", "\n"));
}

#[test]
fn a_non_ascii_sender_gets_a_dsn() {
    let bob = recipient("\u{7528}\u{6237}@far.example");
    let (envelope, text) = build_dsn("j\u{fc}rgen@near.example", &[outcome(&bob, None, Disposition::Expired)], None);
    assert!(envelope.smtputf8);
    assert_eq!(envelope.body_type(), v1::BodyType::BodyType8bitmime);
    let text = String::from_utf8(text).unwrap();
    assert!(text.contains("\r\nTo: <j\u{fc}rgen@near.example>\r\n"), "{text}");
    let field = r"Final-Recipient: utf-8; \x{7528}\x{6237}@far.example";
    assert!(text.contains(field), "{text}");
}

#[test]
fn the_whole_message_comes_back_where_there_is_room_for_it() {
    let bob = recipient("bob@far.example");
    let original = b"Subject: x\r\n\r\ngr\xfcn\r\n".to_vec();
    let failed = [outcome(&bob, None, Disposition::Expired)];
    let (envelope, text) = build_dsn("alice@near.example", &failed, Some(&original));
    assert_eq!(envelope.body_type(), v1::BodyType::BodyType8bitmime);
    let at = text.windows(original.len()).position(|w| w == original);
    assert!(at.is_some() && text.is_ascii() == original.is_ascii());
    let large = vec![b'x'; CHUNK_SIZE];
    let (_, text) = build_dsn("alice@near.example", &failed, Some(&large));
    assert!(text.len() < 10_000 && text.is_ascii());
}

/// RFC 2852 sections 4.1.3 and 5, RFC 4865 section 5.1.2, RFC 6710 section 4.6.
#[test]
fn a_dsn_states_the_deliver_by_and_release_times() {
    let to = recipient("bob@far.example");
    let busy = reply(450, "4.2.0", "later", Origin::Host);
    for (end, notify, status) in [
        (Disposition::Expired, false, "Status: 5.4.7\r\n"),
        (Disposition::Delayed(ACCEPTED + 5 * DAY), true, "Status: 4.4.7\r\n"),
        // The message has expired, and the sender was already notified of the missed deadline.
        (Disposition::Expired, true, "Status: 4.2.0\r\n"),
    ] {
        let record = v1::MessageRecord {
            envelope: Some(v1::Envelope {
                reverse_path: "alice@near.example".into(),
                deliver_by: Some(v1::DeliverBy { at_ms: ACCEPTED + DAY, notify, trace: false }),
                release_at_ms: ACCEPTED + 1000,
                priority: 4,
                ..Default::default()
            }),
            enqueued_at_ms: ACCEPTED,
            ..Default::default()
        };
        let shard = ShardId::new(1).unwrap();
        let built = build(&Dsn {
            id: MessageId::new(shard, 2, [2; 9]),
            original_id: MessageId::new(shard, 1, [1; 9]),
            record: &record,
            outcomes: &[outcome(&to, Some(&busy), end)],
            original_header: HEADER,
            original: None,
            reporting_mta: "relay.example",
            style: &Style::default(),
            now_ms: ACCEPTED + DAY,
        });
        let text = String::from_utf8(built.body.to_vec()).unwrap();
        for line in [
            "Deliver-By-Date: Wed, 15 Nov 2023 22:13:20 +0000\r\n",
            "Future-Release-Request: until;2023-11-14T22:13:21Z\r\n",
            status,
        ] {
            assert!(text.contains(line), "{line}: {text}");
        }
        assert_eq!(built.envelope.priority, 4);
    }
}

/// Checks a report by RFC 6522 and RFC 3464. Prints each recipient's fields, and the type of the
/// last part.
const READER: &str = r#"
import email, email.policy, sys
message = email.message_from_binary_file(sys.stdin.buffer, policy=email.policy.default)
for part in message.walk():
    assert not part.defects, part.defects
    for name, value in part.items():
        assert not value.defects, (name, value.defects)
assert message.get_content_type() == "multipart/report"
assert message.get_param("report-type") == "delivery-status"
text, status, original = message.iter_parts()
assert text.get_content_type() == "text/plain"
assert status.get_content_type() == "message/delivery-status"
about, *recipients = status.get_payload()
assert about["Reporting-MTA"] == "dns; relay.near.example"
for one in recipients:
    assert one["Final-Recipient"].removeprefix("rfc822; ") in text.get_content()
    print(one["Final-Recipient"], one["Action"], one["Status"], sep="|")
returned = original.get_content()
if isinstance(returned, str):
    returned = email.message_from_string(returned)
assert returned["Subject"] == "hello"
print(original.get_content_type())
"#;

#[test]
fn python_reads_notices_of_failure_delay_and_success() {
    let ann = recipient("ann@far.example");
    let bob = recipient("bob@far.example");
    let unknown = reply(550, "5.1.1", "no such user\r\nInjected: yes", Origin::Host);
    let expired = reply(0, "4.7.5", "certificate not accepted: expired", Origin::Tls);
    let taken = reply(250, "2.0.0", "queued", Origin::Host);
    let delayed = Disposition::Delayed(ACCEPTED + DAY);
    let header = "text/rfc822-headers";
    let whole = "message/rfc822";
    for (reply, end, fields, last) in [
        (&unknown, Disposition::Refused, "failed|5.1.1", header),
        (&expired, Disposition::Expired, "failed|4.7.5", whole),
        (&expired, delayed, "delayed|4.7.5", header),
        (&taken, Disposition::Relayed, "relayed|2.0.0", header),
    ] {
        let outcomes = [&ann, &bob].map(|to| outcome(to, Some(reply), end));
        let original = (last == whole).then_some(HEADER);
        let (_, text) = build_dsn("alice@near.example", &outcomes, original);
        let mut python = Command::new("python3");
        let piped = python.args(["-c", READER]).stdin(Stdio::piped());
        let mut process = piped.stdout(Stdio::piped()).spawn().unwrap();
        process.stdin.take().unwrap().write_all(&text).unwrap();
        let output = String::from_utf8(process.wait_with_output().unwrap().stdout).unwrap();
        let expected = format!("rfc822; ann@far.example|{fields}\nrfc822; bob@far.example|{fields}\n{last}\n");
        assert_eq!(output, expected);
    }
}
