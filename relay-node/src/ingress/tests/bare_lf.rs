//! Messages that come by BDAT with bare LFs.
use super::*;
use crate::resolve::testing::{dns_server, txt};
use aws_lc_rs::signature::{Ed25519KeyPair, KeyPair};
use data_encoding::BASE64;
use hickory_resolver::proto::rr::RecordType;
use sealane_evidence::{Keys, SigningKey, Status, verify};
use sha2::{Digest, Sha256};

const FROM: &str = "From: ann@bank.example";

fn dkim_key() -> Ed25519KeyPair {
    Ed25519KeyPair::from_seed_unchecked(&[7; 32]).unwrap()
}

fn trace_key() -> Arc<SigningKey> {
    Arc::new(SigningKey::new("relay.example/trace", &[1; 32]).unwrap())
}

/// Returns a DKIM-Signature field over [`FROM`] and exactly these bytes of a body, without a line
/// end.
fn signature(body: &str) -> String {
    let hash = BASE64.encode(&Sha256::digest(body));
    let field =
        format!("DKIM-Signature: v=1; a=ed25519-sha256; c=simple/simple; d=bank.example; s=e1; h=From; bh={hash}; b=");
    let signed = dkim_key().sign(&Sha256::digest(format!("{FROM}\r\n{field}")));
    field + &BASE64.encode(signed.as_ref())
}

/// A relay that signs traces. It accepts mail of bank.example only with a valid DKIM signature.
async fn relay() -> Relay {
    let key = BASE64.encode(dkim_key().public_key().as_ref());
    let nameserver = dns_server(move |name, kind| {
        let text = match (name, kind) {
            ("_dmarc.bank.example", RecordType::TXT) => "v=DMARC1; p=reject".to_owned(),
            ("e1._domainkey.bank.example", RecordType::TXT) => {
                format!("v=DKIM1; k=ed25519; p={key}")
            }
            _ => return Ok(vec![]),
        };
        Ok(vec![txt(&text)])
    });
    Relay::changed(
        vec![(Kind::Durable, 1..=8)],
        Listeners::default(),
        LoginConfig::default(),
        Some((ChecksConfig::default(), nameserver.await)),
        |services, _| services.trace_key = watch::channel(Some(trace_key())).1,
    )
    .await
}

/// Sends a message in chunks of `length` bytes, and returns the last reply.
async fn send(client: &mut Client<impl AsyncRead + AsyncWrite + Unpin>, message: &str, length: usize) -> String {
    assert_eq!(client.say("MAIL FROM:<ann@bank.example>").await, 250);
    assert_eq!(client.say("RCPT TO:<bob@served.example>").await, 250);
    for chunk in message.as_bytes().chunks(length) {
        let command = format!("BDAT {}\r\n", chunk.len());
        client.send(&[command.as_bytes(), chunk].concat()).await;
        assert_eq!(client.reply().await.0, 250);
    }
    client.send(b"BDAT 0 LAST\r\n").await;
    client.reply().await.1
}

fn converted(text: &str) -> String {
    text.replace("\r\n", "\n").replace('\n', "\r\n")
}

#[tokio::test(flavor = "multi_thread")]
async fn a_bare_lf_in_a_chunk_is_stored_as_crlf_and_our_trace_covers_that() {
    let relay = relay().await;
    let mut client = relay.mx().await;
    let keys = Keys::from(trace_key().public().clone());
    for (body, length) in [
        ("a\n.\nb\r\n\nc\n".to_owned(), 1),
        ("a\n.\nb\r\n\nc\n".to_owned(), 1000),
        // This body exceeds the 2 MiB that are sent with the envelope only after its LFs are
        // converted.
        ("a\n".repeat(800_000), 100_001),
    ] {
        let signature = signature(&converted(&body));
        let message = format!("{signature}\n{FROM}\r\nSubject: a\n b\n\n{body}");
        let reply = send(&mut client, &message, length).await;
        assert!(reply.starts_with("250 "), "{length}: {reply}");
        let (enqueue, stored) = relay.kept.lock().unwrap().pop().unwrap();
        assert!(stored.ends_with(converted(&message).as_bytes()), "{length}");
        assert_eq!(enqueue.size, stored.len() as u64);
        let envelope = enqueue.envelope.unwrap();
        assert!(!envelope.binary && !envelope.long_lines);
        if stored.len() < 2 << 20 {
            assert_eq!(verify(&stored, &keys).status(), Status::Verified);
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_bare_lf_hides_no_header_field_from_the_checks() {
    let relay = relay().await;
    let mut client = relay.mx().await;
    let forged = format!("Subject: x\n{FROM}\r\n\r\ntext\r\n");
    let reply = send(&mut client, &forged, 1000).await;
    assert!(reply.starts_with("550 5.7.26 "), "{reply}");

    let results = "Authentication-Results: relay.example; dkim=pass";
    let forged = format!("From: x@client.example\n{results}\n\ntext\n");
    let reply = send(&mut client, &forged, 1000).await;
    assert!(reply.starts_with("250 "), "{reply}");
    let (_, stored) = relay.kept.lock().unwrap().pop().unwrap();
    assert!(!String::from_utf8(stored).unwrap().contains(results));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dkim_signature_over_bare_lfs_is_verified_before_they_are_converted() {
    let relay = relay().await;
    let mut client = relay.mx().await;
    let signature = signature("a\nb\r\n");
    for (body, expected) in [("a\nb\r\n", "250 "), ("a\nc\r\n", "550 5.7.26 ")] {
        for length in [1, 1000] {
            let message = format!("{signature}\r\n{FROM}\r\n\r\n{body}");
            let reply = send(&mut client, &message, length).await;
            assert!(reply.starts_with(expected), "{body:?} {length}: {reply}");
        }
    }
}
