//! Hostile messages at two sizes, n and 10 n. Cost is counted in allocations.
use super::{decryption_cost::multipart, now, one, openssl::Openssl};
use crate::{Signed, Trust, as_sent, ber, certificate, check, readable_text, visible_recipients};
use allocation_counter::{AllocationInfo, measure};

fn checking(message: &str) -> AllocationInfo {
    measure(|| {
        check(message.as_bytes(), &Trust::default(), 0);
        readable_text(message.as_bytes());
    })
}

fn pem(fields: &str, text: &str) -> String {
    format!(
        "\r\n-----BEGIN PRIVACY-ENHANCED MESSAGE-----\r\nProc-Type: 4,MIC-CLEAR\r\n{fields}\r\n\
         {text}\r\n-----END PRIVACY-ENHANCED MESSAGE-----\r\n"
    )
}

#[test]
fn the_fields_of_parts_take_no_memory() {
    let [small, large] = [100, 1000].map(|n| {
        let part = "a:\r\n".repeat(n);
        checking(&multipart("b", &part, 1000)).bytes_max
    });
    assert_eq!(small, large);
    assert!(large < 256 << 10, "{large} bytes");
}

#[test]
fn the_limit_on_parts_is_for_the_whole_message() {
    let inner = multipart("b", "Content-Type: a/b\r\n", 5000);
    let [small, large] = [3, 30].map(|n| checking(&multipart("outer", &inner, n)).count_total);
    assert!(large < 2 * small, "{small} allocations, then {large}");
}

#[test]
fn parameters_beyond_the_limit_are_not_read() {
    let [small, large] = [1000, 10_000].map(|n| {
        let parameters: String = (0..n).map(|n| format!(";p{n}=x")).collect();
        checking(&format!("Content-Type: text/plain{parameters}\r\n\r\n")).count_total
    });
    assert!(large < 2 * small, "{small} allocations, then {large}");
}

#[test]
fn a_header_beyond_the_limit_is_not_copied() {
    for n in [3 << 20, 30 << 20] {
        let message = [b"To: ", &vec![0xff; n][..], b"\r\n\r\n"].concat();
        let peak = measure(|| drop(visible_recipients(&message))).bytes_max;
        assert!(peak < 1024, "{peak} bytes for {n}");
    }
}

#[test]
fn a_field_beyond_the_limit_cannot_hide_a_second_content_type() {
    let openssl = Openssl::new();
    openssl.person("clerk", "ec:P-256", "agree");
    let encrypted = openssl.cms("\r\nx", "-encrypt -aes256 clerk.pem");
    let encrypted = String::from_utf8(as_sent(&encrypted).into_owned()).unwrap();
    assert!(crate::is_encrypted(encrypted.as_bytes()));
    let more = "a:\r\n".repeat(10_000);
    let more = format!("\r\n{more}Content-Type: text/plain\r\n\r\n");
    let hidden = encrypted.replacen("\r\n\r\n", &more, 1);
    assert!(!crate::is_encrypted(hidden.as_bytes()));
}

#[test]
fn pem_fields_beyond_the_limit_are_not_kept() {
    let [small, large] = [20_000, 200_000].map(|n| {
        let message = pem(&"a:\r\n".repeat(n), "text");
        let cost = measure(|| drop(check(message.as_bytes(), &Trust::default(), 0)));
        cost.bytes_max
    });
    assert!(large < 2 * small, "{small} bytes, then {large}");
}

#[test]
fn md2_is_not_computed_over_long_texts() {
    let example = include_str!("pem/rfc1421-figure-4");
    let fields: String =
        example.lines().skip(2).take_while(|line| !line.is_empty()).map(|line| format!("{line}\r\n")).collect();
    let fields = fields.replace("RSA-MD5", "RSA-MD2");
    for (bytes, expected) in [(110_000, Signed::Fail), (1_100_000, Signed::Policy)] {
        let message = pem(&fields, &"x".repeat(bytes));
        let findings = check(message.as_bytes(), &Trust::default(), 0);
        assert_eq!(one(&findings).1, expected, "{findings:?}");
    }
}

#[test]
fn a_certificate_beyond_the_limit_is_not_parsed() {
    let openssl = Openssl::new();
    openssl.person("alice", "ec:P-256", "mail");
    for (n, expected) in [(400, Signed::Neutral), (4000, Signed::Permerror)] {
        let names = vec!["email:a@law.example"; n].join(",");
        openssl.write("names", format!("subjectAltName={names}").as_bytes());
        openssl.run("x509 -in alice.pem -key alice.key -extfile names -outform DER -out large");
        let large = openssl.read("large");
        let signature = certificate::evaluate(&large, &[], &Trust::default(), Err(""), now());
        assert_eq!(signature.result, expected, "{}", signature.reason);
    }
}

#[test]
fn ber_strings_nest_only_a_few_levels() {
    // Each level of indefinite length is one more pass over all that is inside.
    let nested = |n| {
        let string = [b"\x24\x80".repeat(n), b"\x04\x01x".to_vec(), vec![0; 2 * n]].concat();
        ber::Reader(&string).next().unwrap().octet_string().is_ok()
    };
    assert!(nested(3));
    assert!(!nested(30));
}
