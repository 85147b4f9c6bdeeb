//! Tests that ESMTP parameters are recorded in the queued envelope, and that BDAT content is
//! accepted.
use super::{content::stored, *};

#[tokio::test(flavor = "multi_thread")]
async fn content_in_chunks_is_kept_as_it_came() {
    let relay = Relay::start(Kind::Durable).await;
    let mut client = relay.mx().await;
    for (size, chunk) in [(3_000, 700), (3 << 20, 1 << 20), (2 << 20, 100_000)] {
        let message = body(size);
        client.send(b"MAIL FROM:<x@client.example>\r\nRCPT TO:<bob@served.example>\r\n").await;
        let chunks = message.chunks(chunk);
        let replies = chunks.len();
        for piece in chunks {
            client.send(format!("BDAT {}\r\n", piece.len()).as_bytes()).await;
            client.send(piece).await;
        }
        client.send(b"BDAT 0 LAST\r\n").await;
        for _ in 0..2 + replies {
            assert_eq!(client.reply().await.0, 250);
        }
        let (code, text) = client.reply().await;
        assert!(code == 250 && text.contains("Accepted"), "{text}");
        assert!(stored(&relay).1.ends_with(&message), "{size} {chunk}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn what_a_client_asks_for_is_in_the_envelope() {
    let relay = Relay::start(Kind::Durable).await;
    let mut client = relay.alice().await;
    let no = b"TLS-Required: No\r\nSubject: gr\xc3\xbcn\r\n\r\nx\r\n";
    for (parameters, require_tls, tls_optional, smtputf8) in [
        ("", false, true, false),
        (" SMTPUTF8", false, true, true),
        // REQUIRETLS overrides `TLS-Required: No` (RFC 8689 section 4.1).
        (" REQUIRETLS", true, false, false),
    ] {
        let line = format!("MAIL FROM:<alice@own.example> RET=HDRS ENVID=a+20b{parameters}");
        assert_eq!(client.say(&line).await, 250);
        let to = "RCPT TO:<x@elsewhere.example> NOTIFY=SUCCESS ORCPT=rfc822;Y@elsewhere.example";
        assert_eq!(client.say(to).await, 250);
        assert_eq!(client.say("DATA").await, 354);
        client.send(no).await;
        assert_eq!(client.say(".").await, 250);
        let (e, _) = stored(&relay);
        let got = (e.require_tls, e.tls_optional, e.smtputf8);
        assert_eq!(got, (require_tls, tls_optional, smtputf8), "{parameters}");
        assert_eq!((e.envid.as_str(), e.dsn_return()), ("a b", v1::DsnReturn::Headers));
        let to = &e.recipients[0];
        assert_eq!((to.notify, to.orcpt.as_str()), (2, "rfc822;Y@elsewhere.example"));
    }
    // `TLS-Required: No` is ignored in mail from other servers.
    let mut peer = relay.mx().await;
    let (code, text) = peer.mail("x@client.example", "bob@served.example", no).await;
    assert_eq!(code, 250, "{text}");
    assert!(!stored(&relay).0.tls_optional);
}

/// The envelope records BINARYMIME, BY, the hold time and MT-PRIORITY (RFC 3030 section 3, RFC 2852
/// section 4, RFC 4865 section 4.2, RFC 6710 section 4.1).
#[tokio::test(flavor = "multi_thread")]
async fn what_a_submitter_wants_of_the_queue_is_in_the_envelope() {
    let relay = Relay::start(Kind::Durable).await;
    let mut client = relay.alice().await;
    for (parameters, binary, notify, held, priority) in [
        ("", false, None, false, 0),
        (" BODY=BINARYMIME BY=7200;N HOLDFOR=60", true, Some(true), true, 4),
        (" MT-PRIORITY=-3 BY=60;R", false, Some(false), false, -3),
    ] {
        let content: &[u8] = match (binary, priority) {
            (true, _) => b"From: a@own.example\r\nMT-Priority: 4\r\n\r\n\0\n",
            (false, 0) => b"From: a@own.example\r\n\r\nx\r\n",
            _ => b"From: a@own.example\r\nMT-Priority: 9\r\n\r\nx\r\n",
        };
        let line = format!("MAIL FROM:<alice@own.example>{parameters}");
        assert_eq!(client.say(&line).await, 250);
        assert_eq!(client.say("RCPT TO:<x@elsewhere.example>").await, 250);
        client.send(format!("BDAT {} LAST\r\n", content.len()).as_bytes()).await;
        client.send(content).await;
        assert_eq!(client.reply().await.0, 250);
        let (e, stored) = stored(&relay);
        assert!(stored.ends_with(content));
        assert_eq!((e.binary, e.long_lines), (binary, false));
        assert_eq!(e.deliver_by.map(|by| by.notify), notify, "{parameters}");
        assert_eq!((e.release_at_ms > 0, e.priority), (held, priority));
    }
    let refused = "MAIL FROM:<alice@own.example> HOLDFOR=60 BY=60;R";
    assert_eq!(client.say(refused).await, 501);
}
