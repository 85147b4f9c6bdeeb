//! Tests of how a message's content and its transfer rate affect its acceptance.
use super::*;

const IN_USE: &str = "sealane_relay_body_bytes ";

impl Relay {
    /// Returns a client of the `submissions` listener that is logged in as alice.
    pub(super) async fn alice(&self) -> Client<impl AsyncRead + AsyncWrite + Unpin + use<>> {
        let tcp = TcpStream::connect(self.submissions).await.unwrap();
        let mut client = self.encrypt(tcp).await;
        assert_eq!(client.reply().await.0, 220);
        assert_eq!(client.say("EHLO client.example").await, 250);
        let plain = data_encoding::BASE64.encode(b"\0alice\0secret");
        assert_eq!(client.say(&format!("AUTH PLAIN {plain}")).await, 235);
        client
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> Client<S> {
    /// Sends the envelope and DATA. `parameters` is appended to MAIL, and must begin with a space.
    async fn begin(&mut self, parameters: &str) {
        let envelope = format!("MAIL FROM:<x@client.example>{parameters}\r\nRCPT TO:<bob@served.example>\r\nDATA\r\n");
        self.send(envelope.as_bytes()).await;
        for expected in [250, 250, 354] {
            assert_eq!(self.reply().await.0, expected);
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_bytes_say_whether_8bitmime_is_needed_not_the_declaration() {
    let relay = Relay::start(Kind::Durable).await;
    let mut client = relay.mx().await;
    let eight = "Subject: x\r\n\r\nGr\u{fc}\u{df}e\r\n".as_bytes();
    let long = body(2 << 20);
    for (declared, content, needed) in [
        (" BODY=8BITMIME", body(100), v1::BodyType::BodyType7bit),
        ("", body(100), v1::BodyType::BodyType7bit),
        ("", eight.to_vec(), v1::BodyType::BodyType8bitmime),
        (" BODY=8BITMIME", long.clone(), v1::BodyType::BodyType7bit),
        // The 8-bit bytes are in the first piece, which is uploaded long before the message ends.
        (" BODY=7BIT", [eight, &long[..]].concat(), v1::BodyType::BodyType8bitmime),
    ] {
        client.begin(declared).await;
        client.send(&content).await;
        client.send(b".\r\n").await;
        let (code, text) = client.reply().await;
        assert_eq!(code, 250, "{text}");
        let (enqueue, _) = relay.kept.lock().unwrap().pop().unwrap();
        let stored = enqueue.envelope.unwrap().body_type;
        assert_eq!(stored, needed as i32, "{declared:?}, {}", content.len());
    }
}

/// A submission without this field would get one.
const FROM: &[u8] = b"From: alice@own.example\r\n";

/// Returns the names of the fields that the relay added between its Received field and `message`.
fn added(stored: &[u8], message: &[u8]) -> String {
    let front = String::from_utf8(stored.strip_suffix(message).unwrap().to_vec()).unwrap();
    assert!(front.starts_with("Received: from client.example "));
    assert!(front.ends_with("\r\n"));
    let fields = front.lines().filter(|line| !line.starts_with('\t')).skip(1);
    let names: Vec<&str> = fields.map(|f| f.split_once(": ").unwrap().0).collect();
    names.join(" ")
}

#[tokio::test(flavor = "multi_thread")]
async fn a_submission_gets_the_date_and_message_id_that_it_lacks() {
    let relay = Relay::start(Kind::Durable).await;
    let mut client = relay.alice().await;
    let with = |fields: &str, bytes: usize| [FROM, fields.as_bytes(), &body(bytes)].concat();
    let long = "X: x\r\n".repeat(200_000);
    let endless = long.repeat(3);
    for (message, expected) in [
        (with("", 100), "Date Message-ID"),
        (with("", 3 << 20), "Date Message-ID"),
        (FROM.to_vec(), "Date Message-ID"),
        (with("message-id: <a@b.example>\r\n", 100), "Date"),
        (with("Date: x\r\n", 3 << 20), "Message-ID"),
        (with("Date: x\r\nMessage-ID: <a@b.example>\r\n", 100), ""),
        // Nothing is added to a signed message, because the signature may cover the absence of
        // these fields.
        (with("DKIM-Signature: x\r\n", 100), ""),
        // The header ends in the second piece, and the first has not been uploaded yet.
        (with(&long, 100), "Date Message-ID"),
        // The first piece is uploaded before the header ends, so it is unknown which fields are
        // missing.
        (with(&endless, 100), ""),
    ] {
        let (code, text) = client.mail("alice@own.example", "x@elsewhere.example", &message).await;
        assert_eq!(code, 250, "{text}");
        let (_, stored) = relay.kept.lock().unwrap().pop().unwrap();
        assert_eq!(added(&stored, &message), expected);
    }
    // Relayed mail gets no Date or Message-ID.
    let message = body(100);
    let mut peer = relay.mx().await;
    let (code, text) = peer.mail("x@client.example", "bob@served.example", &message).await;
    assert_eq!(code, 250, "{text}");
    let (_, stored) = relay.kept.lock().unwrap().pop().unwrap();
    assert_eq!(added(&stored, &message), "");
}

/// Removes and returns the most recently queued message.
pub(super) fn stored(relay: &Relay) -> (v1::Envelope, Vec<u8>) {
    let (enqueue, stored) = relay.kept.lock().unwrap().pop().unwrap();
    (enqueue.envelope.unwrap(), stored)
}

#[tokio::test(flavor = "multi_thread")]
async fn blind_copies_of_submissions_and_mbox_lines_are_not_passed_on() {
    let relay = Relay::start(Kind::Durable).await;
    let rest = b"From: a@own.example\r\nDate: x\r\nMessage-ID: <a@b.example>\r\n\r\nBcc: text\r\n";
    let bcc = b"bcc: secret@x.example,\r\n\tother@x.example\r\n";
    let message = [&b"From root Mon Nov 23 12:00:00 2026\r\n"[..], bcc, rest].concat();
    let mut client = relay.alice().await;
    let (code, text) = client.mail("alice@own.example", "x@elsewhere.example", &message).await;
    assert_eq!(code, 250, "{text}");
    assert_eq!(added(&stored(&relay).1, rest), "");
    let mut peer = relay.mx().await;
    let (code, text) = peer.mail("x@client.example", "bob@served.example", &message).await;
    assert_eq!(code, 250, "{text}");
    assert_eq!(added(&stored(&relay).1, &[&bcc[..], rest].concat()), "");
    // After the mbox line is removed, the folded line would continue our own header, so it is
    // rejected too.
    let (code, text) = peer.mail("x@client.example", "bob@served.example", b"From x\r\n y\r\n").await;
    assert!(code == 554 && text.contains("5.6.0"), "{text}");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_envelope_flags_overlong_lines() {
    let relay = Relay::start(Kind::Durable).await;
    let mut client = relay.alice().await;
    let line = |bytes| [vec![b'x'; bytes], b"\r\n".to_vec()].concat();
    let body = |bytes| [FROM, &body(bytes)].concat();
    for (message, long) in [
        ([body(100), line(998)].concat(), false),
        ([body(100), line(999)].concat(), true),
        ([body(100), line(300_000)].concat(), true),
        // The long line is in the first piece, which is uploaded before the message ends.
        ([body(100), line(5000), body(2 << 20)].concat(), true),
        // A long line in a removed Bcc field does not count.
        ([b"Bcc: ".to_vec(), line(5000), body(100)].concat(), false),
    ] {
        let (code, text) = client.mail("alice@own.example", "x@elsewhere.example", &message).await;
        assert_eq!(code, 250, "{text}");
        let (envelope, content) = stored(&relay);
        assert_eq!(envelope.long_lines, long);
        assert_eq!(content.ends_with(&message), !message.starts_with(b"Bcc"));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn any_name_of_a_client_stands_safely_in_our_header() {
    let relay = Relay::start(Kind::Durable).await;
    let mut client = relay.mx().await;
    client.send(b"EHLO M\xdcLLER PC\r\n").await;
    assert_eq!(client.reply().await.0, 250);
    let (code, text) = client.mail("x@client.example", "(;@served.example", &body(100)).await;
    assert_eq!(code, 250, "{text}");
    let (envelope, content) = stored(&relay);
    assert_eq!(envelope.recipients[0].mailbox, "(;@served.example");
    let content = String::from_utf8(content).unwrap();
    assert!(content.starts_with("Received: from M?LLER?PC ([127.0.0.1])\r\n"));
    assert!(!content.contains("for <"));
}

/// Four slow senders hold the whole inbound memory budget. Sending an occasional byte must not let
/// them keep it.
#[tokio::test(flavor = "multi_thread")]
async fn slow_senders_do_not_keep_the_memory_that_others_need() {
    let relay = Relay::start(Kind::Durable).await;
    let mut slow = Vec::new();
    for _ in 0..4 {
        let mut client = relay.mx().await;
        client.begin("").await;
        slow.push(client);
    }
    let half = body(521_000);
    for client in &mut slow {
        client.send(&half).await;
    }
    let all = async {
        while relay.figure(IN_USE) < 4 << 20 {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    timeout(TIMEOUT, all).await.unwrap();

    let mut other = relay.mx().await;
    let message = body(100);
    let sent = other.mail("x@client.example", "bob@served.example", &message);
    let drip = async {
        for _ in 0..80 {
            for client in &mut slow {
                client.send(b"x").await;
            }
            tokio::time::sleep(Duration::from_millis(500)).await;
        }
    };
    let (code, text) = tokio::select! {
        reply = sent => reply,
        () = drip => panic!("no reply"),
    };
    assert_eq!(code, 250, "{text}");

    for client in &mut slow {
        client.send(b"\r\n.\r\n").await;
        let (code, text) = client.reply().await;
        assert_eq!(code, 250, "{text}");
    }
    assert_eq!(relay.kept.lock().unwrap().len(), 5);
}

#[tokio::test(flavor = "multi_thread")]
async fn addresses_and_signed_parts_of_a_submission_are_not_changed() {
    let relay = Relay::start(Kind::Durable).await;
    let mut client = relay.alice().await;
    let sent = "From: alice@own.example\r\nTo:  bob@host,\r\n\tcarol\r\n\
        Content-Type: multipart/signed; protocol=\"application/pkcs7-signature\"; boundary=b\r\n\r\n\
        --b\r\nContent-Transfer-Encoding: 8bit\r\n\r\nFrom here: gr\u{fc}n \t\r\n\r\n\
        --b\r\nContent-Type: application/pkcs7-signature\r\n\r\nAAAA\r\n--b--\r\n\r\n";
    let (code, text) = client.mail("alice@own.example", "x@elsewhere.example", sent.as_bytes()).await;
    assert_eq!(code, 250, "{text}");
    let (_, stored) = relay.kept.lock().unwrap().pop().unwrap();
    let stored = String::from_utf8(stored).unwrap();
    assert!(stored.ends_with(sent), "{stored}");
}
