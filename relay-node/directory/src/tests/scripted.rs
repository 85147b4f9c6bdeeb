//! A server whose replies a test writes.
use super::*;
use crate::ber;
use ldap3::asn1::StructureTag;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpListener,
};

fn element(tag: u8, parts: &[&[u8]]) -> Vec<u8> {
    let content = parts.concat();
    let length = u32::try_from(content.len()).unwrap().to_be_bytes();
    [&[tag, 0x84], &length[..], &content].concat()
}

fn string(text: &str) -> Vec<u8> {
    element(4, &[text.as_bytes()])
}

/// Returns the operation with this tag that holds a result code.
fn result(tag: u8, code: u8) -> Vec<u8> {
    element(tag, &[&[10, 1, code], &string(""), &string("")])
}

fn message(id: &[u8], operation: &[u8]) -> Vec<u8> {
    element(0x30, &[&element(2, &[id]), operation])
}

fn entry(dn: &str, attributes: &[(&str, &str)]) -> Vec<u8> {
    let attribute = |(name, value): &(&str, &str)| element(0x30, &[&string(name), &element(0x31, &[&string(value)])]);
    let attributes: Vec<u8> = attributes.iter().flat_map(attribute).collect();
    element(0x64, &[&string(dn), &element(0x30, &[&attributes])])
}

fn text(element: &StructureTag) -> String {
    String::from_utf8(element.clone().expect_primitive().unwrap()).unwrap()
}

/// Serves one TLS connection. It accepts every bind, and answers each search with the operation
/// that `script` returns for its base and its first attribute.
async fn serve(script: fn(&str, &str) -> Vec<u8>) -> Fixture {
    let (acceptor, ca) = tls_server();
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("ldaps://{}", listener.local_addr().unwrap());
    tokio::spawn(async move {
        let (tcp, _) = listener.accept().await.unwrap();
        tcp.set_nodelay(true).unwrap();
        let mut stream = acceptor.accept(tcp).await.unwrap();
        while let Ok(request) = ber::read(&mut stream, &mut 4096).await {
            let parts = request.expect_constructed().unwrap();
            let id = parts[0].clone().expect_primitive().unwrap();
            let operations = match parts[1].clone().expect_constructed().unwrap().as_slice() {
                [_, _, _] => vec![result(0x61, 0)],
                [base, .., attributes] => {
                    let first = &attributes.clone().expect_constructed().unwrap()[0];
                    vec![script(&text(base), &text(first)), result(0x65, 0)]
                }
                _ => panic!("neither a bind nor a search"),
            };
            let reply: Vec<u8> = operations.iter().flat_map(|o| message(&id, o)).collect();
            let _ = stream.write_all(&reply).await;
            let _ = stream.flush().await;
        }
    });
    Fixture::new(&document("corp", &[&url], &ca, ACTIVE_DIRECTORY))
}

#[tokio::test]
async fn members_are_fetched_range_by_range() {
    let fixture = serve(|base, attribute| match (base, attribute) {
        ("dc=clinic,dc=example", _) => {
            let mail = ("mail", "all@clinic.example");
            entry("cn=all", &[mail, ("member;range=0-0", "cn=a")])
        }
        ("cn=all", "member;range=1-*") => entry(base, &[("member;Range=1-1", "cn=b")]),
        ("cn=all", "member;range=2-*") => entry(base, &[("member;range=2-*", "cn=c")]),
        _ => entry(base, &[("mail", &format!("{}@clinic.example", &base[3..]))]),
    });
    assert_eq!(fixture.await.behind("all").await, "a b c");

    let endless = serve(|_, _| {
        let mail = ("mail", "all@clinic.example");
        entry("cn=all", &[mail, ("member;range=0-0", "cn=a")])
    });
    assert_eq!(endless.await.behind("all").await, "TooLarge");
}

#[tokio::test]
async fn a_malformed_reply_is_a_failure() {
    let scripts: [fn(&str, &str) -> Vec<u8>; 6] = [
        |_, _| Vec::new(),
        |_, _| element(0x64, &[]),
        |_, _| element(0x65, &[&[10, 0], &string(""), &string("")]),
        |_, _| result(0x61, 0),
        |_, _| result(0x6b, 0),
        |_, _| entry("cn=a", &[("mail", &"a".repeat(5 << 20))]),
    ];
    for (n, script) in scripts.into_iter().enumerate() {
        let fixture = serve(script).await;
        assert_eq!(fixture.behind("ann").await, "Unavailable", "{n}");
        assert_eq!(fixture.failures("protocol"), 1, "{n}");
    }
}

#[tokio::test]
async fn nothing_follows_in_plaintext_if_starttls_fails() {
    let refusal = message(&[1], &result(0x78, 2));
    for (reply, cause) in [(refusal, "tls"), (vec![0x30, 0], "protocol")] {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("ldap://{}", listener.local_addr().unwrap());
        let fixture = Fixture::new(&document("corp", &[&url], "", OPENLDAP));
        let server = async {
            let (mut tcp, _) = listener.accept().await.unwrap();
            ber::read(&mut tcp, &mut 64).await.unwrap();
            tcp.write_all(&reply).await.unwrap();
            tcp.read_to_end(&mut Vec::new()).await.unwrap()
        };
        let (answer, further_bytes) = tokio::join!(fixture.log_in("ann", "ann-pw"), server);
        assert_eq!((answer.as_str(), further_bytes), ("Unavailable", 0));
        assert_eq!(fixture.failures(cause), 1);
    }
}

#[tokio::test]
async fn a_missing_member_outside_the_base_defers_the_group() {
    let fixture = serve(|base, _| match base {
        "dc=clinic,dc=example" => {
            let mail = ("mail", "all@clinic.example");
            entry("cn=all", &[mail, ("member", "cn=a,dc=branch,dc=example")])
        }
        _ => result(0x65, 32),
    });
    let fixture = fixture.await;
    assert_eq!(fixture.behind("all").await, "Unavailable");
    assert_eq!(fixture.failures("request"), 1);
}
