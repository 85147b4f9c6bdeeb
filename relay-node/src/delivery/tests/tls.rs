//! Tests of the outbound TLS requirements, and of what a server without TLS receives.
use super::{
    BOB,
    bench::{Setup, lease},
    status, valid,
};
use crate::queue::lease::OutcomeKind;
use sealane_test_kit::{
    pki::Authority,
    smtp::{FakeServer, Script, StartTls},
};
use sealane_wire::v1::{self, tls_requirement::Level};

#[tokio::test]
async fn a_message_is_delivered_over_starttls_with_its_facts() {
    let (authority, certificate) = valid();
    let server = FakeServer::start(Script::good(StartTls::Good(certificate))).await;
    let bench = Setup::route_to(server.address, &authority.roots).build();
    let outcomes = bench.deliver(lease(&[BOB])).await;
    assert_eq!(outcomes.len(), 1);
    let o = &outcomes[0];
    assert_eq!((o.kind, o.reply.code, o.tls_caused), (OutcomeKind::Delivered, 250, false));
    assert_eq!(o.remote, format!("127.0.0.1 [127.0.0.1]:{}", server.address.port()));
    let tls = o.tls.as_ref().unwrap();
    assert_eq!((tls.version.as_str(), tls.verification.as_str()), ("TLSv1.3", "webpki"));
    assert!(tls.cipher.starts_with("TLS_") && !tls.group.is_empty());
    server.seen(|s| {
        assert_eq!(s.contents, [b"Subject: x\r\n\r\nhello\r\n.\r\n".to_vec()]);
        assert!(s.commands.iter().any(|c| c.starts_with("MAIL FROM:<sender@origin.example>")));
        assert!(s.commands.contains(&"RCPT TO:<bob@dest.example>".to_owned()));
        assert_eq!(s.names, [None], "no SNI for an address");
    });
}

/// Whatever a server does instead of establishing TLS, it receives no part of the message.
#[tokio::test]
async fn without_tls_only_ehlo_starttls_and_quit_are_sent() {
    let roots = Authority::new().roots;
    for (starttls, expected) in [
        (StartTls::NotOffered, "4.7.4"),
        (StartTls::Refused("454 4.7.0 not now"), "4.7.4"),
        (StartTls::Refused("502 5.5.1 never"), "4.7.4"),
        (StartTls::Injected("250 2.0.0 injected\r\n"), "4.7.5"),
        (StartTls::Garbage(b"250-this is no TLS at all\r\n"), "4.7.5"),
        (StartTls::Garbage(b"\x15\x03\x01\x00\x02\x02\x28"), "4.7.5"),
    ] {
        let script = Script { clear: &["SIZE 1000", "AUTH PLAIN", "PIPELINING"], ..Script::good(starttls) };
        let server = FakeServer::start(script).await;
        let bench = Setup::route_to(server.address, &roots).build();
        let outcomes = bench.deliver(lease(&[BOB, "eve@dest.example"])).await;
        assert_eq!(outcomes.len(), 2);
        for o in &outcomes {
            assert_eq!((o.kind, o.tls_caused), (OutcomeKind::Deferred, true), "{o:?}");
            assert_eq!(status(o), expected, "{o:?}");
        }
        server.seen(|s| {
            assert_eq!(s.connections, 1, "no second try without TLS");
            for word in ["MAIL", "RCPT", "DATA", "AUTH", "SENDER@", "BOB@"] {
                assert!(!s.clear_text().contains(word), "{word} in clear: {}", s.clear_text());
            }
            assert!(s.commands.is_empty() && s.contents.is_empty());
        });
    }
}

#[tokio::test]
async fn capabilities_seen_in_clear_count_for_nothing() {
    let (authority, certificate) = valid();
    let clear: &[&str] = &["SIZE 10", "8BITMIME", "PIPELINING"];
    let server = FakeServer::start(Script { clear, secure: &[], ..Script::good(StartTls::Good(certificate)) }).await;
    let bench = Setup::route_to(server.address, &authority.roots).build();
    assert_eq!(bench.deliver(lease(&[BOB])).await[0].kind, OutcomeKind::Delivered);
    server.seen(|s| assert!(s.commands.contains(&"MAIL FROM:<sender@origin.example>".to_owned()), "{:?}", s.commands));
}

#[tokio::test]
async fn implicit_tls_has_no_byte_in_clear() {
    let (authority, certificate) = valid();
    let server = FakeServer::start(Script::good(StartTls::Implicit(certificate))).await;
    let mut setup = Setup::route_to(server.address, &authority.roots);
    setup.route.as_mut().unwrap().implicit_tls = true;
    assert_eq!(setup.build().deliver(lease(&[BOB])).await[0].kind, OutcomeKind::Delivered);
    server.seen(|s| assert!(s.clear.is_empty()));
}

#[tokio::test]
async fn encrypt_accepts_any_certificate_and_records_its_verification() {
    let certificate = Authority::new().server(&["other.example"]);
    let server = FakeServer::start(Script::good(StartTls::Good(certificate))).await;
    let outcomes = Setup::route_to(server.address, &Authority::new().roots).build().deliver(lease(&[BOB])).await;
    assert_eq!(outcomes[0].kind, OutcomeKind::Delivered);
    assert_eq!(outcomes[0].tls.as_ref().unwrap().verification, "failed:unknown issuer");
}

#[tokio::test]
async fn pins_and_names_are_enforced_before_mail() {
    let authority = Authority::new();
    let certificate = authority.server(&["mx.dest.example"]);
    let pin = certificate.pin;
    let server = FakeServer::start(Script::good(StartTls::Good(certificate))).await;
    let fingerprint = |pin: [u8; 32]| v1::TlsRequirement {
        level: Level::Fingerprint.into(),
        pins: vec![pin.to_vec().into()],
        ..v1::TlsRequirement::default()
    };
    let secure = |name: &str, roots_pem: &str| v1::TlsRequirement {
        level: Level::Secure.into(),
        names: vec![name.into()],
        roots_pem: roots_pem.into(),
        ..v1::TlsRequirement::default()
    };
    let untrusted = Authority::new();
    for (tls, verification, delivered) in [
        (fingerprint(pin), "pinned", true),
        (fingerprint([1; 32]), "failed:public key is not pinned", false),
        (secure("mx.dest.example", &authority.pem), "secure:mx.dest.example", true),
        (
            secure("mx.other.example", &authority.pem),
            "failed:the certificate is for mx.dest.example; wanted: mx.other.example",
            false,
        ),
        (secure("mx.dest.example", &untrusted.pem), "failed:unknown issuer", false),
        (secure("mx.dest.example", ""), "failed:unknown issuer", false),
        (secure("mx.dest.example", "no certificates"), "", false),
    ] {
        let before = server.seen(|s| s.contents.len());
        let outcomes =
            Setup { tls, ..Setup::route_to(server.address, &untrusted.roots) }.build().deliver(lease(&[BOB])).await;
        let o = &outcomes[0];
        assert_eq!(o.kind == OutcomeKind::Delivered, delivered, "{o:?}");
        assert_eq!(o.tls.as_ref().map_or("", |t| t.verification.as_str()), verification);
        if !delivered {
            assert_eq!((status(o).as_str(), o.tls_caused), ("4.7.5", true));
            assert_eq!(server.seen(|s| s.contents.len()), before);
        }
    }
    server.seen(|s| {
        let mails = s.commands.iter().filter(|c| c.starts_with("MAIL")).count();
        assert_eq!(mails, 2, "only where the check passed");
    });
}
