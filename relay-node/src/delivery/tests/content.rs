//! Tests of how content is transferred to the server, and of content that the queue returns
//! incompletely.
use super::{
    BOB,
    bench::{Setup, lease, mebibytes, pieces},
    status, valid,
};
use crate::queue::lease::{BodyError, OutcomeKind, RecipientOutcome};
use bytes::Bytes;
use futures_util::{StreamExt, stream};
use sealane_test_kit::smtp::{FakeServer, Script, StartTls};
use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering},
};

/// The properties of the content that its lease declares.
struct Flags {
    eight_bit: bool,
    long_lines: bool,
}

const EIGHT_BIT: Flags = Flags { eight_bit: true, long_lines: false };
const LONG_LINES: Flags = Flags { eight_bit: false, long_lines: true };
const EIGHT_BIT_AND_LONG_LINES: Flags = Flags { eight_bit: true, long_lines: true };

/// Delivers `content`, and returns the outcome and the server that received it.
async fn deliver(
    content: String,
    Flags { eight_bit, long_lines }: Flags,
    secure: &'static [&'static str],
) -> (RecipientOutcome, FakeServer) {
    let (authority, certificate) = valid();
    let server = FakeServer::start(Script { secure, ..Script::good(StartTls::Good(certificate)) }).await;
    let mut message = lease(&[BOB]);
    message.content.eight_bit = eight_bit;
    message.content.long_lines = long_lines;
    message.content.size = content.len() as u64;
    let content: &'static [u8] = content.into_bytes().leak();
    let setup =
        Setup { body: pieces(content.chunks(100_000).collect()), ..Setup::route_to(server.address, &authority.roots) };
    let mut outcomes = Box::pin(setup.build().deliver(message)).await;
    (outcomes.remove(0), server)
}

/// Content sent with BDAT is not altered, and is accepted only when it is complete (RFC 3030
/// section 2).
#[tokio::test]
async fn rfc3030_2_content_arrives_in_a_chunk_byte_for_byte() {
    for lines in [0, 1, 30_000] {
        let content = format!("Subject: x\r\n\r\n{}.", ".für dich\r\n".repeat(lines));
        let expected = content.clone().into_bytes();
        let (outcome, server) = deliver(content, EIGHT_BIT, &["8BITMIME", "CHUNKING"]).await;
        assert_eq!(outcome.kind, OutcomeKind::Delivered, "{outcome:?}");
        server.seen(|s| {
            assert_eq!(s.contents, [expected]);
            let command = format!("BDAT {} LAST", s.contents[0].len());
            assert!(s.commands.contains(&command), "{:?}", s.commands);
        });
    }
}

/// Binary content is sent unchanged to a server with BINARYMIME, and re-encoded for others (RFC
/// 3030 section 3).
#[tokio::test]
async fn rfc3030_3_binary_content_stays_as_it_is_or_becomes_base64() {
    const IMAGE: &str = "Content-Type: image/png\r\n\r\n\0\n\r.\n.\r\nend";
    let both = &["8BITMIME", "CHUNKING", "BINARYMIME"][..];
    let signed = IMAGE.replacen("Content", "DKIM-Signature: x\r\nContent", 1);
    for (content, offers, body) in [
        (IMAGE, both, Some("\r\n\r\n\0\n\r.\n.\r\nend")),
        (IMAGE, &["CHUNKING"][..], Some("\r\n\r\nAAoNLgouDQplbmQ=\r\n.\r\n")),
        (IMAGE, &["8BITMIME"][..], Some("\r\n\r\nAAoNLgouDQplbmQ=\r\n.\r\n")),
        (&signed, both, Some("\r\n\r\n\0\n\r.\n.\r\nend")),
        (&signed, &["CHUNKING"][..], None),
    ] {
        let (authority, certificate) = valid();
        let server = FakeServer::start(Script { secure: offers, ..Script::good(StartTls::Good(certificate)) }).await;
        let mut message = lease(&[BOB]);
        message.content.binary = true;
        message.content.size = content.len() as u64;
        let content: &'static [u8] = content.to_owned().into_bytes().leak();
        let setup =
            Setup { body: pieces(content.chunks(7).collect()), ..Setup::route_to(server.address, &authority.roots) };
        let outcome = Box::pin(setup.build().deliver(message)).await.remove(0);
        let sent = server.seen(|s| s.contents.clone());
        match body {
            Some(body) => {
                let text = String::from_utf8_lossy(&sent[0]);
                assert!(text.ends_with(body), "{offers:?}: {text:?}");
            }
            None => {
                assert!(sent.is_empty());
                let found = (outcome.kind, status(&outcome));
                assert_eq!(found, (OutcomeKind::Failed, "5.6.3".to_owned()));
                assert!(outcome.reply.text.contains("DKIM"), "{outcome:?}");
            }
        }
    }
}

#[tokio::test]
async fn eight_bit_content_is_converted_for_a_server_that_takes_seven_bits() {
    let text = ".für dich\r\n".repeat(30_000);
    let content = format!("Subject: x\r\n\r\n{text}");
    let (outcome, server) = deliver(content, EIGHT_BIT, &["SIZE"]).await;
    assert_eq!(outcome.kind, OutcomeKind::Delivered, "{outcome:?}");
    server.seen(|s| {
        let sent = String::from_utf8(s.contents[0].clone()).unwrap();
        let (header, body) = sent.split_once("\r\n\r\n").unwrap();
        assert!(header.ends_with("\r\nContent-Transfer-Encoding: quoted-printable"));
        assert_eq!(body, "..f=C3=BCr dich\r\n".repeat(30_000) + ".\r\n");
        // The declared SIZE must be the true size or slightly more (RFC 1870 section 6).
        let mail = s.commands.iter().find(|c| c.starts_with("MAIL")).unwrap();
        let (_, size) = mail.split_once("> SIZE=").unwrap();
        let size: usize = size.parse().expect("no BODY=8BITMIME behind it");
        let true_size = sent.len() - 30_000 - 3;
        assert!((true_size..true_size + 500).contains(&size), "{size}, {true_size}");
    });
}

#[tokio::test]
async fn signed_content_is_not_changed() {
    let signed = |text: &str| format!("DKIM-Signature: x\r\n\r\n{text}\r\n");
    let (outcome, server) = deliver(signed("für dich"), EIGHT_BIT, &["SIZE"]).await;
    assert_eq!((outcome.kind, status(&outcome).as_str()), (OutcomeKind::Failed, "5.6.3"));
    let why =
        "next hop does not offer 8BITMIME, and the content cannot be converted: a DKIM or ARC signature would break";
    assert_eq!(outcome.reply.text, why);
    assert!(outcome.remote.contains("[127.0.0.1]"), "{outcome:?}");
    server.seen(|s| assert!(!s.commands.iter().any(|c| c.starts_with("MAIL"))));
    // A signed message with an overlong line is sent unchanged, because some servers accept such
    // lines.
    let long = signed(&"x".repeat(2000));
    let (outcome, server) = deliver(long.clone(), LONG_LINES, &[]).await;
    assert_eq!(outcome.kind, OutcomeKind::Delivered, "{outcome:?}");
    server.seen(|s| assert_eq!(s.contents[0], (long + ".\r\n").as_bytes()));
}

#[tokio::test]
async fn content_with_long_lines_is_sent_in_short_ones() {
    let html = "<td>für dich</td>".repeat(500);
    let content = format!("Content-Type: text/html; charset=utf-8\r\n\r\n{html}\r\n");
    for secure in [&["8BITMIME"][..], &[]] {
        let (outcome, server) = deliver(content.clone(), EIGHT_BIT_AND_LONG_LINES, secure).await;
        assert_eq!(outcome.kind, OutcomeKind::Delivered, "{outcome:?}");
        server.seen(|s| {
            let sent = String::from_utf8(s.contents[0].clone()).unwrap();
            assert!(sent.lines().all(|line| line.len() <= 76));
            let body = sent.replace("=\r\n", "").replace("=C3=BC", "ü");
            assert!(body.ends_with(&format!("\r\n\r\n{html}\r\n.\r\n")));
        });
    }
}

#[tokio::test]
async fn content_arrives_byte_for_byte_however_it_is_cut() {
    let (authority, certificate) = valid();
    let content: &'static [u8] = b".\r\n..\r\n\r\n.a\r\nb.\r\n...\r\nend\r\n.\r\n";
    let stuffed = b"..\r\n...\r\n\r\n..a\r\nb.\r\n....\r\nend\r\n..\r\n.\r\n";
    let server = FakeServer::start(Script::good(StartTls::Good(certificate))).await;
    let mut message = lease(&[BOB]);
    message.content.size = content.len() as u64;
    for cut in 1..content.len() {
        let setup =
            Setup { body: pieces(content.chunks(cut).collect()), ..Setup::route_to(server.address, &authority.roots) };
        assert_eq!(setup.build().deliver(message.clone()).await[0].kind, OutcomeKind::Delivered);
        assert_eq!(server.seen(|s| s.contents.last().unwrap().clone()), stuffed, "cut {cut}");
    }
}

/// While 50 MiB are delivered, at most 16 MiB are in flight between the queue and the receiver,
/// including socket buffers.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn large_content_streams_in_bounded_memory() {
    let (authority, certificate) = valid();
    let server = FakeServer::start(Script { discard: true, ..Script::good(StartTls::Good(certificate)) }).await;
    let (body, made) = mebibytes(50);
    let widest = Arc::new(AtomicU64::new(0));
    let seen_made = made.clone();
    let seen_widest = widest.clone();
    server.seen.lock().unwrap().watch = Some(Box::new(move |received| {
        seen_widest.fetch_max((seen_made.load(Ordering::SeqCst) << 20).saturating_sub(received), Ordering::SeqCst);
    }));
    let bench = Setup { body, ..Setup::route_to(server.address, &authority.roots) }.build();
    let mut message = lease(&[BOB]);
    message.content.size = 50 << 20;
    let outcomes = bench.deliver(message).await;
    assert_eq!(outcomes[0].kind, OutcomeKind::Delivered);
    assert_eq!(made.load(Ordering::SeqCst), 50);
    let received = server.seen(|s| s.content_bytes);
    assert_eq!(received, (50 << 20) + 3);
    assert!(widest.load(Ordering::SeqCst) <= 16 << 20, "{} bytes under way", widest.load(Ordering::SeqCst));
}

#[tokio::test]
async fn content_of_another_length_or_with_bare_line_ends_is_not_ended() {
    let (authority, certificate) = valid();
    let server = FakeServer::start(Script::good(StartTls::Good(certificate))).await;
    for (content, kind) in
        [(&b"twenty bytes only\r\n"[..], OutcomeKind::Deferred), (b"0123456789\n.\n23456789\r\n", OutcomeKind::Failed)]
    {
        let setup = Setup { body: pieces(vec![content]), ..Setup::route_to(server.address, &authority.roots) };
        assert_eq!(setup.build().deliver(lease(&[BOB])).await[0].kind, kind);
    }
    server.seen(|s| assert!(s.contents.iter().all(|c| !c.ends_with(b"\r\n.\r\n"))));
}

#[tokio::test]
async fn a_flipped_bit_is_neither_delivered_nor_bounced() {
    const SOUND: &[u8] = b"Subject: a\r\n\r\nbody\r\n";
    let (authority, certificate) = valid();
    let server = FakeServer::start(Script::good(StartTls::Good(certificate))).await;
    let deliver = async |content: Vec<u8>, check: &sealane_wire::BodyCheck| {
        let (front, rest) = content.leak().split_at(12);
        let setup = Setup { body: pieces(vec![front, rest]), ..Setup::route_to(server.address, &authority.roots) };
        let mut lease = lease(&[BOB]);
        lease.content.size = SOUND.len() as u64;
        lease.content.check = check.clone();
        setup.build().deliver(lease).await.remove(0)
    };
    let both = sealane_wire::BodyCheck::of(SOUND);
    let old = sealane_wire::BodyCheck { crc32c: None, ..both.clone() };
    let checks = [both.fastest(), old];
    // Among these are the line endings, in the first piece and in the last.
    for (at, check) in (0..SOUND.len()).flat_map(|at| checks.iter().map(move |c| (at, c))) {
        let mut damaged = SOUND.to_vec();
        damaged[at] ^= 1;
        let outcome = deliver(damaged, check).await;
        assert_eq!(outcome.kind, OutcomeKind::Deferred, "byte {at}");
        assert_eq!(outcome.reply.text, "the content does not match its checksum");
    }
    server.seen(|s| assert!(s.contents.iter().all(|c| !c.ends_with(b"\r\n.\r\n"))));
    for check in &checks {
        assert_eq!(deliver(SOUND.to_vec(), check).await.kind, OutcomeKind::Delivered);
    }
}

#[tokio::test]
async fn content_that_breaks_off_is_never_ended_with_a_dot() {
    let (authority, certificate) = valid();
    let server = FakeServer::start(Script::good(StartTls::Good(certificate))).await;
    let body = Arc::new(|| {
        let items = vec![Ok(Bytes::from_static(b"half a message\r\n")), Err(BodyError::Unavailable("gone".into()))];
        stream::iter(items).boxed()
    });
    let outcomes =
        Setup { body, ..Setup::route_to(server.address, &authority.roots) }.build().deliver(lease(&[BOB])).await;
    assert_eq!((outcomes[0].kind, status(&outcomes[0]).as_str()), (OutcomeKind::Deferred, "4.3.0"));
    server.seen(|s| assert!(s.contents.iter().all(|c| !c.ends_with(b"\r\n.\r\n"))));
}

#[tokio::test]
async fn a_lease_is_returned_if_there_is_no_memory_for_its_content() {
    let (authority, certificate) = valid();
    let server = FakeServer::start(Script::good(StartTls::Good(certificate))).await;
    let body = Arc::new(|| {
        let none: Result<Bytes, _> = Err(BodyError::NoMemory);
        stream::iter([none]).boxed()
    });
    let bench = Setup { body, ..Setup::route_to(server.address, &authority.roots) }.build();
    let message = lease(&[BOB]);
    let key = message.key;
    assert!(bench.deliver(message).await.is_empty());
    assert_eq!(*bench.control.given_back.lock().unwrap(), [key]);
}
