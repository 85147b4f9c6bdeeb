//! Property tests that malformed content converts to valid 7-bit data without losing text.
use super::{assert_fits, convert, convert_in};
use data_encoding::BASE64;
use proptest::prelude::*;

/// MIME syntax and junk lines from which inputs are assembled. `@` is replaced by a word that must
/// survive the conversion.
const LINES: &[&str] = &[
    "",
    "",
    "",
    "--a",
    "--b",
    "--a--",
    "--b--",
    "--b  ",
    "--",
    "@",
    "@ @",
    "-@",
    "=@",
    "@=",
    "@ =",
    "Subject: @",
    "Subject: \"@ (@",
    "X-Note: x\r\n @",
    " x",
    "From x Tue Dec 22 20:00:00 2026",
    ": @",
    "MIME-Version: 1.0",
    "Content-Type: multipart/mixed; boundary=a",
    "Content-Type: multipart/digest; boundary=\"b\"",
    "Content-Type: multipart/mixed; boundary=\"b",
    "Content-Type: multipart/mixed",
    "Content-Type: message/rfc822",
    "Content-Type: text/html; charset=utf-8",
    "Content-Type: text",
    "Content-Type:",
    "Content-Type: image/png",
    "Content-Transfer-Encoding: base64",
    "Content-Transfer-Encoding: Quoted-Printable",
    "Content-Transfer-Encoding: 8-bit",
    "Content-Transfer-Encoding: 7bit",
    "SGFsbG8gV2VsdA==",
    "Test",
    "VGhpcyB0ZXh0IGlzIGVuY29kZWQsIGFuZCBpdHMgbGluZSBpcyBsb25nLg",
];

/// Returns all text that a reader could recover, by decoding quoted-printable, encoded-words and
/// base64 lines.
fn visible(out: &[u8]) -> String {
    let text = std::str::from_utf8(out).unwrap();
    let mut seen = unquoted(&text.replace("=\r\n", ""));
    seen.push(b'\n');
    for word in text.split("=?utf-8?B?").skip(1) {
        let (word, _) = word.split_once("?=").unwrap();
        seen.extend(BASE64.decode(word.as_bytes()).unwrap());
    }
    seen.push(b'\n');
    for line in text.split("\r\n") {
        seen.extend(BASE64.decode(line.as_bytes()).unwrap_or_default());
    }
    String::from_utf8_lossy(&seen).into_owned()
}

fn unquoted(text: &str) -> Vec<u8> {
    let mut parts = text.split('=');
    let mut out = parts.next().unwrap_or_default().as_bytes().to_vec();
    for part in parts {
        match part.get(..2).and_then(|hex| u8::from_str_radix(hex, 16).ok()) {
            Some(byte) => {
                out.push(byte);
                out.extend_from_slice(&part.as_bytes()[2..]);
            }
            None => {
                out.push(b'=');
                out.extend_from_slice(part.as_bytes());
            }
        }
    }
    out
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(2000))]
    #[test]
    fn malformed_mime_becomes_7_bit_and_loses_no_text(
        lines in prop::collection::vec(prop::sample::select(LINES), 0..30),
        long in any::<prop::sample::Index>(),
        piece in 1usize..50,
    ) {
        let mut words = Vec::new();
        let mut message = "Received: x\r\n".to_owned();
        for (n, line) in lines.iter().enumerate() {
            for (n2, piece) in line.split('@').enumerate() {
                if n2 > 0 {
                    words.push(format!("wört{n}x{n2}"));
                    message.push_str(words.last().unwrap());
                    if long.index(lines.len()) == n {
                        message.push_str(&"y".repeat(1200));
                    }
                }
                message.push_str(piece);
            }
            message.push_str("\r\n");
        }
        let out = convert_in(message.as_bytes(), usize::MAX).unwrap();
        assert_fits(&out);
        prop_assert_eq!(&convert_in(message.as_bytes(), piece).unwrap(), &out);
        let seen = visible(&out);
        for word in words {
            prop_assert!(seen.contains(&word), "{word} of\n{message}\nin\n{}", String::from_utf8_lossy(&out));
        }
    }

    #[test]
    fn arbitrary_bytes_become_7_bit(bytes in prop::collection::vec(
        prop::sample::select(b"a:\xfc\xc3=-b\t \"(<;,@?\\".as_slice()),
        0..300,
    ),
        ends in prop::collection::vec(0usize..300, 0..20), piece in 1usize..50) {
        let mut message = b"Content-Type: multipart/mixed; boundary=b\r\n".to_vec();
        for (n, byte) in bytes.iter().enumerate() {
            if ends.contains(&n) {
                message.extend_from_slice(b"\r\n");
            }
            message.push(*byte);
        }
        let out = convert_in(&message, usize::MAX).unwrap();
        assert_fits(&out);
        prop_assert_eq!(convert_in(&message, piece).unwrap(), out);
    }
}

#[test]
fn multiparts_without_parts_are_texts() {
    for header in ["Content-Type: multipart/mixed", "Content-Type: multipart/mixed; boundary=b"] {
        let out = convert(format!("{header}\r\n\r\n--c\r\n\r\nfür dich\r\n").as_bytes()).unwrap();
        let out = String::from_utf8(out).unwrap();
        assert_eq!(
            out,
            "Content-Type: text/plain; charset=utf-8\r\nMIME-Version: 1.0\r\n\
             Content-Transfer-Encoding: quoted-printable\r\n\r\n--c\r\n\r\nf=C3=BCr dich\r\n"
        );
    }
}

#[test]
fn deeply_nested_multiparts_are_converted() {
    for depth in [50, 150] {
        let mut message = String::new();
        for n in 0..depth {
            message.push_str(&format!("Content-Type: multipart/mixed; boundary=b{n}\r\n\r\n--b{n}\r\n"));
        }
        message.push_str("\r\nfür dich\r\n");
        let out = convert(message.as_bytes()).unwrap();
        assert_fits(&out);
        assert!(visible(&out).contains("für dich"));
    }
}

#[test]
fn a_soft_line_break_makes_no_delimiter() {
    let line = "x".repeat(75) + "--b--";
    for transfer in ["8bit", "quoted-printable"] {
        let header = format!(
            "Content-Type: multipart/mixed; boundary=b\r\n\r\n--b\r\nContent-Transfer-Encoding: {transfer}\r\n"
        );
        let out = convert(format!("{header}\r\n{line}\r\nü\r\n--b--\r\n").as_bytes()).unwrap();
        let out = String::from_utf8(out).unwrap();
        assert!(out.contains("x=\r\n=2D-b--\r\n"), "{out}");
    }
}

#[test]
fn a_boundary_keeps_its_delimiters() {
    let message = "Content-Type: multipart/mixed; boundary=\"ü\"\r\n\r\n--ü\r\n\r\nx\r\n--ü--\r\n";
    let out = String::from_utf8(convert(message.as_bytes()).unwrap()).unwrap();
    assert_eq!(
        out,
        "Content-Type: multipart/mixed; boundary=\"__\"\r\nMIME-Version: 1.0\r\n\r\n--__\r\n\r\nx\r\n--__--\r\n"
    );
}

#[test]
fn a_line_that_is_no_field_begins_the_body() {
    let out = convert("Received: x\r\nDear Jörg\r\nSubject: x\r\n".as_bytes()).unwrap();
    let out = String::from_utf8(out).unwrap();
    assert!(out.ends_with("quoted-printable\r\n\r\nDear J=C3=B6rg\r\nSubject: x\r\n"), "{out}");
}
