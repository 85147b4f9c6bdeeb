//! Conversations with a scripted milter. `ingress/tests/milters.rs` of relay-node has real ones.
#![allow(clippy::unwrap_used, reason = "tests")]
use super::{exchange::MAX_DURATION, *};
use crate::hook::{
    Action,
    changes::{Operation, Unsupported, Value},
};
use std::io;
use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, duplex},
    net::TcpListener,
    time::{Instant, sleep},
};

/// The flags of a milter that omits every step, and so only answers the end of the message.
const ONLY_THE_END: u32 = 0x37f;
const LEADING_SPACE: u32 = 0x10_0000;

fn mail() -> Mail {
    Mail {
        client: Some([192, 0, 2, 1].into()),
        client_port: 0x4142,
        client_name: "mx.a.example".into(),
        hostname: "relay.example".into(),
        queue_id: "ID".into(),
        helo: "client.example".into(),
        tls_version: "TLSv1.3".into(),
        tls_cipher: "TLS_AES_128_GCM_SHA256".into(),
        from: "ann@a.example".into(),
        original_to: vec!["bob@b.example".into(), "eve@b.example".into()],
        content: Some("A:  a\r\n\tb\r\nB:b\r\n\r\ntext\r\n".into()),
        ..Mail::default()
    }
}

fn negotiation(version: u32, flags: u32) -> Vec<u8> {
    let numbers = [version, 0, flags].map(u32::to_be_bytes);
    [b"O", numbers.as_flattened()].concat()
}

fn framed(packet: &[u8]) -> Vec<u8> {
    let mut out = Vec::new();
    step::push_packet(packet[0], &packet[1..], &mut out);
    out
}

/// Replays the transaction of `mail` on `stream`.
async fn converse(stream: impl AsyncRead + AsyncWrite + Unpin, mail: &Mail) -> Result<Answer, HookError> {
    let mut conversation = Conversation::new();
    let settings = scripted_settings();
    mail.original_to.iter().for_each(|to| conversation.add_recipient(to));
    conversation.add_content(Step::of_content(mail).unwrap());
    Exchange::new(mail, &settings).finish(stream, conversation).await
}

/// Runs a conversation in which the milter sends `first`, then `responses`, and closes its side.
/// Returns the result, and the packets that the milter got after the negotiation, with `|` for NUL.
async fn run(mail: &Mail, first: Vec<u8>, responses: &[&[u8]]) -> (Result<Answer, HookError>, Vec<String>) {
    let packets = [&first[..]].into_iter().chain(responses.iter().copied());
    let input: Vec<u8> = packets.flat_map(framed).collect();
    let mut output = Vec::new();
    let stream = tokio::io::join(&input[..], &mut output);
    let result = converse(stream, mail).await;
    let mut rest = &output[..];
    let mut sent = Vec::new();
    while let Ok(length) = rest.read_u32().await {
        let packet;
        (packet, rest) = rest.split_at(length as usize);
        sent.push(String::from_utf8_lossy(packet).replace('\0', "|"));
    }
    (result, sent.split_off(1))
}

/// Returns the answer of a milter that sends `responses` at the end of the message.
async fn at_end(flags: u32, responses: &[&[u8]]) -> Answer {
    let first = negotiation(6, ONLY_THE_END | flags);
    run(&mail(), first, responses).await.0.unwrap()
}

fn reply(answer: &Answer) -> String {
    match &answer.action {
        Action::Reply(reply) => {
            format!("{} {} {}", reply.code, reply.enhanced.unwrap(), reply.text)
        }
        other => panic!("{other:?}"),
    }
}

fn commands(sent: &[String]) -> String {
    let commands = sent.iter().filter_map(|packet| packet.chars().next());
    commands.filter(|command| *command != 'D').collect()
}

#[tokio::test]
async fn the_transaction_is_replayed_with_its_macros() {
    let (answer, sent) = run(&mail(), negotiation(6, 0), &[&b"c"[..]; 11]).await;
    assert_eq!(answer.unwrap().action, Action::Accept);
    let connect = concat!(
        "DCj|relay.example|v|Sealane ",
        env!("CARGO_PKG_VERSION"),
        "|_|mx.a.example [192.0.2.1]|{daemon_name}|relay.example|{client_addr}|192.0.2.1|",
        "{client_port}|16706|{client_name}|mx.a.example|"
    );
    let expected = [
        connect,
        "Cmx.a.example|4AB192.0.2.1|",
        "DH{tls_version}|TLSv1.3|{cipher}|TLS_AES_128_GCM_SHA256|{cipher_bits}|128|",
        "Hclient.example|",
        "DMi|ID|{mail_addr}|ann@a.example|",
        "M<ann@a.example>|",
        "DRi|ID|{rcpt_addr}|bob@b.example|",
        "R<bob@b.example>|",
        "DRi|ID|{rcpt_addr}|eve@b.example|",
        "R<eve@b.example>|",
        "DTi|ID|",
        "T",
        "LA| a\n\tb|",
        "LB|b|",
        "DNi|ID|",
        "N",
        "Btext\r\n",
        "DEi|ID|",
        "E",
        "A",
        "Q",
    ];
    assert_eq!(sent, expected);
}

#[tokio::test]
async fn a_milter_gets_only_the_steps_that_it_knows_and_wants() {
    let mut mail = mail();
    mail.content = Some(format!("A: a\r\nB: b\r\n\r\n{}", "x".repeat(140_000)).into());
    for (version, flags, responses, expected) in [
        (2, 0, "cccccccccccc", "CHMRRLLNBBBEAQ"),
        (6, ONLY_THE_END, "a", "EAQ"),
        (6, 0xf_f080, "a", "CHMRRTLLNBBBEAQ"),
        (6, 0x40f, "cscsa", "TLNBEAQ"),
        (6, 0, "ca", "CHAQ"),
    ] {
        let responses: Vec<_> = responses.as_bytes().chunks(1).collect();
        let (answer, sent) = run(&mail, negotiation(version, flags), &responses).await;
        assert_eq!(answer.unwrap().action, Action::Accept);
        assert_eq!(commands(&sent), expected);
        assert!(sent.iter().all(|packet| packet.len() <= 1 + 65_535));
    }
}

#[tokio::test]
async fn a_milter_chooses_its_macros_and_learns_of_a_submitter() {
    let mail = Mail { submitter: "ann".into(), client: None, client_name: String::new(), client_port: 0, ..mail() };
    let mut first = negotiation(6, ONLY_THE_END - 1);
    first.extend(b"\0\0\0\0{daemon_name} {client_addr}\0\0\0\0\x05{j} {auth_authen} {other} j\0");
    let (_, sent) = run(&mail, first.clone(), &[b"c", b"c"]).await;
    assert_eq!(sent[0], "DC{daemon_name}|ORIGINATING|");
    assert_eq!(sent[1], "C[0.0.0.0]|4||0.0.0.0|", "never a local client");
    assert!(sent.contains(&"DEj|relay.example|{auth_authen}|ann|".to_owned()));

    let user = "bob".to_owned();
    let mail = Mail { user, ..mail };
    let (_, sent) = run(&mail, first, &[b"c", b"c"]).await;
    assert!(sent.contains(&"DEj|relay.example|{auth_authen}|bob|".to_owned()));
}

#[tokio::test]
async fn a_milter_sees_malformed_lines_and_the_fields_that_the_relay_supplies() {
    let mail = Mail {
        content: Some("one\r\nA:  a\r\ntwo\r\n three\r\n\r\n".into()),
        supplied_fields: "Date: now\r\n".into(),
        ..mail()
    };
    let first = negotiation(6, (ONLY_THE_END - 0x20) | 0x80 | LEADING_SPACE);
    let (_, mut sent) = run(&mail, first, &[b"c"]).await;
    sent.retain(|packet| packet.starts_with('L'));
    let expected = ["LX-Malformed-Lines|\none|", "LA|  a\ntwo\n three|", "LDate| now|"];
    assert_eq!(sent, expected);
}

#[test]
fn a_header_that_a_milter_cannot_take_is_refused() {
    let long = |bytes| format!("A:{}\r\n", "x".repeat(bytes));
    for (header, expected) in [(long(65_532), None), (long(65_533), Some(552)), ("A: a\r\n".repeat(10_001), Some(552))]
    {
        let content = Some(header.into());
        let mail = Mail { content, ..mail() };
        assert_eq!(Step::of_content(&mail).err().map(|r| r.code), expected);
    }
}

#[tokio::test]
async fn a_refusal_becomes_a_valid_reply() {
    let later = "451 4.7.1 Not now, try again later";
    let refused = "550 5.7.1 The content of this mail is refused";
    for (response, expected) in [
        (&b"r"[..], refused),
        (b"d", refused),
        (b"t", later),
        (b"y554 5.7.0 100%% spam\0", "554 5.7.0 100% spam"),
        (b"y550-5.7.1 a\r\n550 5.7.1 b\r\n\0", "550 5.7.1 a\nb"),
        (b"y550 a\rb\xff\n250 ok\0", "550 5.7.1 a?b?\n250 ok"),
        (b"y452 5.2.2 Full\0", "452 4.2.2 Full"),
        (b"y421 4.3.2 Bye\0", "451 4.3.2 Bye"),
        (b"y250 2.0.0 Fine\0", later),
        (b"y5", later),
    ] {
        assert_eq!(reply(&at_end(0, &[response]).await), expected);
    }
    let many = format!("y{}\0", "550-a\r\n".repeat(99));
    let answer = at_end(0, &[many.as_bytes()]).await;
    assert_eq!(reply(&answer).lines().count(), 10);
}

#[tokio::test]
async fn a_refused_recipient_refuses_the_whole_message() {
    let rejected = &b"y550 5.1.1 No\0"[..];
    let deferred = &b"y450 4.2.0 Later\0"[..];
    for (responses, start, to) in [
        ([rejected, b"c"], "550 5.1.1 No", "bob"),
        ([b"c", deferred], "450 4.2.0 Later", "eve"),
        ([deferred, rejected], "550 5.1.1 No", "eve"),
        ([rejected, deferred], "550 5.1.1 No", "bob"),
        ([rejected, b"a"], "550 5.1.1 No", "bob"),
    ] {
        let (answer, sent) = run(&mail(), negotiation(2, 0x7), &responses).await;
        let note = format!("Because of <{to}@b.example>, the message is accepted for no recipient");
        assert_eq!(reply(&answer.unwrap()), format!("{start}\n{note}"));
        assert_eq!(commands(&sent), "RRAQ");
    }
}

#[tokio::test]
async fn header_changes_and_a_quarantine_are_collected() {
    let responses: [&[u8]; 6] =
        [b"hA\0a\0", b"i\0\0\0\x01B\0b\0", b"m\0\0\0\x02C\0c\0", b"m\0\0\0\0D\0\0", b"qa\nvirus\0", b"a"];
    for (flags, space) in [(0, " "), (LEADING_SPACE, "")] {
        let answer = at_end(flags, &responses).await;
        assert_eq!((answer.action, &*answer.text), (Action::Hold, "a?virus"));
        let value = |text| Value::Raw(format!("{space}{text}").into());
        let expected = [
            ("A", &Operation::Append(value("a"))),
            ("B", &Operation::Insert(1, value("b"))),
            ("C", &Operation::Replace(2, value("c"))),
            ("D", &Operation::Remove(1)),
        ];
        let changes = answer.changes.into_list().unwrap();
        assert!(changes.iter().map(|c| (&*c.name, &c.operation)).eq(expected));
    }
}

#[tokio::test]
async fn an_unsupported_request_is_no_failure_and_does_not_hide_a_rejection() {
    let body = vec![b'b'; 3 << 20];
    let field = vec![b'h'; 3 << 20];
    for (mut responses, expected) in [
        (vec![&b"bnew"[..]], Unsupported::Body),
        (vec![&body], Unsupported::Body),
        (vec![b"e<x@a.example>\0"], Unsupported::Sender),
        (vec![b"+<x@a.example>\0"], Unsupported::Recipients),
        (vec![b"-<x@a.example>\0"], Unsupported::Recipients),
        (vec![&field], Unsupported::TooMany),
        (vec![b"m\0\0\0\x01A\0\0"; 1001], Unsupported::TooMany),
    ] {
        responses.push(b"a");
        assert_eq!(at_end(0, &responses).await.changes.into_list(), Err(expected));
        *responses.last_mut().unwrap() = b"r";
        assert!(reply(&at_end(0, &responses).await).starts_with("550 "));
    }
}

#[tokio::test]
async fn a_refusal_or_quarantine_stands_if_the_milter_then_fails() {
    let responses: [&[u8]; 4] = [b"c", b"c", b"c", b"y550 5.1.1 No\0"];
    let (answer, _) = run(&mail(), negotiation(6, 0), &responses).await;
    assert!(reply(&answer.unwrap()).starts_with("550 5.1.1 No"));
    assert_eq!(at_end(0, &[b"qvirus\0"]).await.action, Action::Hold);
}

#[tokio::test]
async fn a_milter_that_breaks_the_protocol_has_failed() {
    for (first, responses, expected) in [
        (negotiation(1, 0), vec![], "version 1 is too old"),
        (b"a".to_vec(), vec![], "out of turn"),
        (negotiation(6, 0), vec![&b"hA\0a\0"[..]], "out of turn"),
        (negotiation(6, ONLY_THE_END), vec![b"hA\0a"], "malformed"),
        (negotiation(6, ONLY_THE_END), vec![b"?"], "unknown"),
        (negotiation(6, 0), vec![b"c"], "closed the connection"),
    ] {
        let error = run(&mail(), first, &responses).await.0.unwrap_err();
        assert!(error.to_string().contains(expected), "{error}");
    }
    // The greeting of an SMTP server reads as a packet of 800 MB, for which we must not wait.
    let stream = tokio::io::join(&b"220 relay.example ESMTP\r\n"[..], tokio::io::sink());
    let error = converse(stream, &mail()).await;
    assert!(matches!(error, Err(HookError::Answer(_))), "{error:?}");
}

#[tokio::test(start_paused = true)]
async fn progress_restarts_the_timeout_but_not_for_ever() {
    for (progress_packets, pause, seconds, is_answered) in
        [(0, 11, 10, false), (3, 9, 36, true), (99, 9, MAX_DURATION.as_secs(), false)]
    {
        let (ours, mut theirs) = duplex(1 << 16);
        tokio::spawn(async move {
            theirs.write_all(&framed(&negotiation(6, ONLY_THE_END))).await?;
            for packet in std::iter::repeat_n(b"p", progress_packets).chain([b"a"]) {
                sleep(Duration::from_secs(pause)).await;
                theirs.write_all(&framed(packet)).await?;
            }
            io::Result::Ok(())
        });
        let mail = mail();
        let began = Instant::now();
        let result = converse(ours, &mail).await;
        assert_eq!(result.err(), (!is_answered).then_some(HookError::TimedOut));
        assert_eq!(began.elapsed().as_secs(), seconds);
    }
}

/// Serves one connection after another until a message ends. It refuses eve, and drops its first
/// connection at the command `hangs_up_at`. Returns the commands that it got, with a recipient's initial
/// for each RCPT.
async fn refuse_eve(listener: TcpListener, mut hangs_up_at: Option<u8>) -> String {
    let mut log = String::new();
    while !log.contains('E') {
        let mut stream = listener.accept().await.unwrap().0;
        while let Ok(length) = stream.read_u32().await {
            let mut packet = vec![0; length as usize];
            stream.read_exact(&mut packet).await.unwrap();
            let (entry, response) = match packet[..] {
                [b'D' | b'A' | b'Q', ..] => continue,
                _ if hangs_up_at.take_if(|at| *at == packet[0]).is_some() => break,
                [b'O', ..] => (b'O', negotiation(6, ONLY_THE_END - 0x8)),
                [b'R', _, b'e', ..] => (b'e', b"r".to_vec()),
                [b'R', _, initial, ..] => (initial, b"c".to_vec()),
                _ => (packet[0], b"c".to_vec()),
            };
            log.push(entry.into());
            stream.write_all(&framed(&response)).await.unwrap();
        }
    }
    log
}

#[tokio::test]
async fn recipients_and_content_share_a_connection_or_are_replayed_if_it_cannot_be_kept() {
    let settings = Settings { timeout: MAX_DURATION, ..scripted_settings() };
    let original_to = vec!["bob@b.example".into(), "kim@b.example".into()];
    let mail = Mail { original_to, ..mail() };
    for (slots, hangs_up_at, expected) in [(1, None, "ObekE"), (1, Some(b'E'), "ObekObkE"), (0, None, "ObOeOkObkE")] {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let milter = Milter {
            address: MilterAddress::Loopback(listener.local_addr().unwrap()),
            slots: Arc::new(Semaphore::new(slots)),
        };
        let log = tokio::spawn(refuse_eve(listener, hangs_up_at));
        let mut session = MilterSession::default();
        for name in ["bob", "eve", "kim"] {
            let to = format!("{name}@b.example");
            let asked = milter.ask_recipient(&settings, &mail, &to, name == "bob", &mut session);
            assert_eq!(asked.await.unwrap().is_some(), name == "eve");
        }
        let answer = milter.ask(&settings, &mail, session, &mut |_| Ok(())).await;
        assert_eq!(answer.unwrap().action, Action::Accept);
        assert_eq!(log.await.unwrap(), expected);
        assert_eq!(milter.slots.available_permits(), slots);
    }
}
