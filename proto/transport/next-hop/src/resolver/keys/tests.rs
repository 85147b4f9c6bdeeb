#![allow(clippy::unwrap_used, reason = "tests")]
use super::*;
use crate::{
    AddressGuard, Dnssec, ResolverOptions,
    testing::{dns_server, ip, tls},
};
use hickory_resolver::proto::{
    op::ResponseCode,
    rr::rdata::{OPENPGPKEY, SMIMEA},
};
use rustls::RootCertStore;
use std::net::SocketAddr;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpListener,
};

/// The hashed DNS label of the local part "bob".
const BOB: &str = "81b637d8fcd2c6da6359e6963113a1170de795e4b725b84d1e0b4cfd";

fn mailbox(text: &str) -> Mailbox {
    Mailbox::parse(text).unwrap()
}

#[test]
fn mailboxes_are_hashed_as_the_specifications_show_it() {
    let hugh = "c93f1e400f26708f98cb19d936620da35eec8f72e57f9eec01c1afd6";
    assert_eq!(label(&mailbox("hugh@example.com")), hugh);
    assert_eq!(label(&mailbox("\"hugh\"@example.com")), hugh);
    assert_eq!(label(&mailbox("bob@example.com")), BOB);
    let hash = digest(&SHA1_FOR_LEGACY_USE_ONLY, b"joe.doe");
    assert_eq!(ZBASE32.encode(hash.as_ref()), "iy9q119eutrkn8s1mk4r39qejnbu3n5q");
    assert_eq!(escaped("a+b c/\u{fc}"), "a%2Bb%20c%2F%C3%BC");
}

/// Returns a resolver for which names below `checked.example` are secure.
async fn resolver() -> Resolver {
    let server = dns_server(|name, kind| {
        let name = name.strip_suffix(".example").unwrap_or_default();
        let smimea = |usage: u8| RData::SMIMEA(SMIMEA::new(usage.into(), 0u8.into(), 0u8.into(), vec![usage]));
        let key = name == format!("{BOB}._openpgpkey.a.checked");
        let certificate = name == format!("{BOB}._smimecert.a.checked");
        Ok(match kind {
            RecordType::MX if name == "broken.checked" => return Err(ResponseCode::ServFail),
            RecordType::MX if name.ends_with("checked") || name == "open" => {
                vec![crate::testing::mx(10, "mx.a.checked.example.")]
            }
            RecordType::OPENPGPKEY if key => vec![RData::OPENPGPKEY(OPENPGPKEY::new(vec![7]))],
            RecordType::SMIMEA if certificate => vec![smimea(3), smimea(2)],
            RecordType::OPENPGPKEY | RecordType::SMIMEA if name.ends_with("open") => {
                panic!("an unsigned zone is not asked")
            }
            RecordType::A if name == "openpgpkey.other" => vec![ip("127.0.0.1")],
            RecordType::A if name.ends_with(".other") => vec![ip("127.0.0.2")],
            RecordType::A if matches!(name, "openpgpkey.new" | "new" | "old") || name.ends_with(".wild") => {
                vec![ip("127.0.0.1")]
            }
            _ => vec![],
        })
    })
    .await;
    Resolver::new(ResolverOptions {
        nameservers: vec![server],
        dnssec: Dnssec::Server,
        allow_private: true,
        ..ResolverOptions::default()
    })
    .unwrap()
}

#[tokio::test]
async fn keys_in_dns_count_only_if_signed() {
    let resolver = resolver().await;
    let found = resolver.keys_in_dns(&mailbox("bob@a.checked.example")).await;
    let expected = PublishedKeys { certificates: vec![vec![3]], openpgp: vec![vec![7]] };
    assert_eq!(found, Ok(expected));
    for nobody in ["eve@a.checked.example", "bob@open.example", "bob@[127.0.0.1]"] {
        let found = resolver.keys_in_dns(&mailbox(nobody)).await;
        assert_eq!(found, Ok(PublishedKeys::default()), "{nobody}");
    }
    let broken = resolver.keys_in_dns(&mailbox("bob@broken.checked.example")).await;
    assert!(broken.is_err());
}

/// Starts a web server whose response `answer` computes from the request's path and host.
async fn web(answer: fn(&str, &str) -> &'static str) -> (SocketAddr, RootCertStore) {
    let (acceptor, roots) = tls(&["openpgpkey.new.example", "old.example"]);
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            let Ok(mut stream) = acceptor.accept(stream).await else {
                continue;
            };
            let mut request = [0; 1024];
            let n = stream.read(&mut request).await.unwrap();
            let request = String::from_utf8_lossy(&request[..n]).into_owned();
            let path = request.split(' ').nth(1).unwrap();
            let host = request.split("host: ").nth(1).unwrap().lines().next();
            let (status, body) = answer(host.unwrap(), path).split_once('|').unwrap();
            let length = body.len();
            let response = format!("HTTP/1.1 {status} x\r\nlocation: /\r\ncontent-length: {length}\r\n\r\n{body}");
            let _ = stream.write_all(response.as_bytes()).await;
            let _ = stream.shutdown().await;
        }
    });
    (address, roots)
}

#[tokio::test]
async fn a_web_key_directory_is_queried_by_the_advanced_or_direct_method() {
    let (address, roots) = web(|host, path| {
        let (advanced, rest) = path.split_once("/hu/").unwrap();
        let asked = rest.split_once("?l=").unwrap().1;
        match (host, advanced, asked) {
            ("openpgpkey.new.example", "/.well-known/openpgpkey/new.example", "Bob") => "200|new",
            ("old.example", "/.well-known/openpgpkey", "Bob") => "200|old",
            (_, _, "moved") => "301|",
            (_, _, "down") => "503|",
            _ => "404|",
        }
    })
    .await;
    let guard = AddressGuard { allow_private: true };
    let web = WebClient::new(roots, guard, address.port());
    let resolver = resolver().await;
    for (asked, key) in [
        ("Bob@new.example", Ok(Some(b"new".to_vec()))),
        ("Bob@old.example", Ok(Some(b"old".to_vec()))),
        ("eve@new.example", Ok(None)),
        ("moved@new.example", Ok(None)),
        ("down@old.example", Ok(None)),
        ("Bob@none.example", Ok(None)),
    ] {
        assert_eq!(resolver.key_from_wkd(&web, &mailbox(asked)).await, key, "{asked}");
    }
    let down = resolver.key_from_wkd(&web, &mailbox("down@new.example")).await;
    assert!(down.is_err_and(|why| why.to_string().contains("503")));
}

#[tokio::test]
async fn a_closed_port_is_told_apart_only_behind_a_wildcard_with_the_same_address() {
    let closed = tokio::net::TcpSocket::new_v4().unwrap();
    closed.bind("127.0.0.1:0".parse().unwrap()).unwrap();
    let guard = AddressGuard { allow_private: true };
    let web = WebClient::new(RootCertStore::empty(), guard, closed.local_addr().unwrap().port());
    let resolver = resolver().await;
    for (domain, expected) in [("wild", true), ("new", false), ("other", false)] {
        let error = resolver.key_from_wkd(&web, &mailbox(&format!("bob@{domain}.example"))).await.unwrap_err();
        assert_eq!(matches!(error, WkdError::ClosedWildcard(_)), expected, "{domain}: {error}");
    }
}
