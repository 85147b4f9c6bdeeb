//! Tests of the conversion's output, and that an independent parser reads the original content from
//! it.
mod cost;
mod malformed;
mod messages;

use super::{ConversionError, Converter, Survey};

/// Converts `content`, feeding it in chunks of `piece` bytes.
fn convert_in(content: &[u8], piece: usize) -> Result<Vec<u8>, ConversionError> {
    let mut survey = Survey::default();
    content.chunks(piece).for_each(|p| survey.push(p));
    let plan = survey.finish()?;
    let size = plan.size();
    let mut converter = Converter::new(plan);
    let mut out = Vec::new();
    content.chunks(piece).for_each(|p| converter.push(p, &mut out));
    converter.finish(&mut out);
    let written = out.len() as u64;
    assert!(written <= size, "{written} bytes, {size} were declared");
    Ok(out)
}

fn convert(content: &[u8]) -> Result<Vec<u8>, ConversionError> {
    let whole = convert_in(content, usize::MAX);
    for piece in [1, 2, 7, 64] {
        assert_eq!(convert_in(content, piece), whole, "in pieces of {piece}");
    }
    whole
}

fn text(content: impl AsRef<[u8]>) -> String {
    let out = convert(content.as_ref()).unwrap();
    assert_fits(&out);
    String::from_utf8(out).unwrap()
}

#[track_caller]
fn assert_fits(out: &[u8]) {
    assert!(out.is_ascii());
    for line in out.split(|b| *b == b'\n') {
        assert!(line.len() <= 999, "{}", String::from_utf8_lossy(line));
    }
}

#[test]
fn a_text_without_mime_gets_what_its_header_lacks() {
    assert_eq!(
        text("Subject: x\r\n\r\nGrüße = a \r\n-- \r\nJ.\r\n"),
        "Subject: x\r\nMIME-Version: 1.0\r\nContent-Type: text/plain; charset=utf-8\r\n\
         Content-Transfer-Encoding: quoted-printable\r\n\r\n\
         Gr=C3=BC=C3=9Fe =3D a=20\r\n--=20\r\nJ.\r\n"
    );
    // 8-bit text that is not UTF-8 is labelled unknown-8bit.
    let latin = text(b"Subject: x\r\n\r\nSch\xf6ne Gr\xfc\xdfe aus Bern\r\n");
    assert!(latin.contains("charset=unknown-8bit\r\n"), "{latin}");
    // 7-bit text needs no Content-Type, because the default is correct.
    let long = text(format!("Subject: x\r\n\r\n{}\r\n", "abc ".repeat(300)));
    assert!(!long.contains("Content-Type"), "{long}");
    assert!(long.contains("MIME-Version: 1.0\r\nContent-Transfer-Encoding: quoted-printable\r\n\r\n"));
    assert!(long.lines().all(|l| l.len() <= 76), "{long}");
}

#[test]
fn only_parts_that_do_not_fit_are_changed() {
    let message = |transfer: &str, html: &str| {
        format!(
            "MIME-Version: 1.0\r\nContent-Type: multipart/mixed; boundary=\"b\"\r\n\
             Content-Transfer-Encoding: {transfer}\r\n\r\npreamble\r\n\
             --b\r\nContent-Type: text/html; charset=iso-8859-15\r\n{html}\r\n--b\r\n\
             Content-Type: text/plain\r\n\r\na = b \r\n--bb\r\n--b--\r\nepilogue\r\n"
        )
    };
    assert_eq!(
        text(message("8bit", "Content-Transfer-Encoding: 8bit\r\n\r\n<p>ü</p>")),
        message("7bit", "Content-Transfer-Encoding: quoted-printable\r\n\r\n<p>=C3=BC</p>")
    );
}

#[test]
fn content_that_fits_stays_byte_for_byte() {
    let content = "DKIM-Signature: x\r\nContent-Transfer-Encoding: 8bit\r\n\r\na = b \r\n";
    assert_eq!(text(content), content);
    assert_eq!(text(""), "");
}

#[test]
fn non_text_parts_become_base64() {
    let pdf = |body: &str, transfer: &str| {
        format!("MIME-Version: 1.0\r\nContent-Type: application/pdf\r\n{transfer}\r\n{body}")
    };
    assert_eq!(text(pdf("%PDF ü\r\n", "")), pdf("JVBERiDDvA0K", "Content-Transfer-Encoding: base64\r\n"));
    // Mostly non-ASCII text also becomes base64.
    let chinese = "MIME-Version: 1.0\r\nContent-Type: text/plain; charset=utf-8\r\n\r\n漢字漢字漢字漢字漢字漢字\r\n";
    assert!(text(chinese).contains("Content-Transfer-Encoding: base64\r\n"));
}

/// Binary content, which DATA cannot carry, decodes to exactly the original bytes (RFC 3030 section
/// 3).
#[test]
fn rfc3030_3_binary_parts_become_base64_and_lose_nothing() {
    let bytes = b"\x00\x01\r\r\n\n.\r\n\xff\r--b\n\r";
    let part = |transfer: &str, body: &[u8]| {
        let head = format!(
            "MIME-Version: 1.0\r\nContent-Type: multipart/mixed; boundary=b\r\n\r\n--b\r\n\
             Content-Type: image/png\r\nContent-Transfer-Encoding: {transfer}\r\n\r\n"
        );
        [head.as_bytes(), body, b"\r\n--b--\r\n"].concat()
    };
    let encoded = data_encoding::BASE64.encode(bytes);
    let expected = String::from_utf8(part("base64", encoded.as_bytes())).unwrap();
    assert_eq!(text(part("binary", bytes)), expected);
    // Text with bare LFs becomes quoted-printable, and so stays readable.
    let unix = text("Content-Type: text/plain\r\n\r\none\ntwo\r\n");
    assert!(unix.ends_with("\r\n\r\none=0Atwo\r\n"), "{unix}");
    let repaired = text("Content-Transfer-Encoding: quoted-printable\r\n\r\na=\nb=4\r\r\n");
    assert!(repaired.ends_with("a=3D=0Ab=4=0D\r\n"), "{repaired}");
}

#[test]
fn invalid_quoted_printable_and_base64_bodies_are_repaired() {
    let part = |transfer: &str, body: &str| {
        format!("MIME-Version: 1.0\r\nContent-Transfer-Encoding: {transfer}\r\n\r\n{body}")
    };
    let quoted = part("quoted-printable", "gr=C3=BCn =\r\nü ===20 =ü\r\n");
    let repaired = "gr=C3=BCn =\r\n=C3=BC ===20 =3D=C3=BC\r\n";
    assert_eq!(text(quoted), part("quoted-printable", repaired));
    let digits = "QUJD".repeat(300);
    let rows: Vec<_> = digits.as_bytes().chunks(76).map(|r| std::str::from_utf8(r).unwrap()).collect();
    assert_eq!(text(part("base64", &digits)), part("base64", &rows.join("\r\n")));
    // A mailing list has appended a plain-text footer to the base64.
    assert_eq!(
        text(part("base64", "SGFsbG8gV2VsdA==\r\nLeute für Bäume\r\n")),
        part("base64", "SGFsbG8gV2VsdExldXRlIGbDvHIgQsOkdW1lDQo=")
    );
    // The body is declared as base64, but is plain text.
    let wrong = text("Content-Transfer-Encoding: base64\r\n\r\nTest\r\nfür Bäume\r\n");
    assert!(wrong.ends_with("\r\n\r\nVGVzdA0KZsO8ciBCw6R1bWUNCg=="), "{wrong}");
}

#[test]
fn signatures_are_not_broken() {
    for (header, obstacle) in [
        ("DKIM-Signature: x", ConversionError::Dkim),
        ("Subject: x\r\narc-seal : x", ConversionError::Dkim),
        ("Content-Type: application/pkcs7-mime", ConversionError::Smime),
    ] {
        assert_eq!(convert(format!("{header}\r\n\r\nü\r\n").as_bytes()), Err(obstacle));
    }
    let mut survey = Survey::without_dkim();
    survey.push("DKIM-Signature: x\r\n\r\nü\r\n".as_bytes());
    assert!(survey.finish().is_ok(), "it was broken before");
    let armour = "Subject: x\r\n\r\n-----BEGIN PGP SIGNED MESSAGE-----\r\nü\r\n";
    assert_eq!(convert(armour.as_bytes()), Err(ConversionError::Armour));
    let multipart = |kind: &str, before: &str, part: &str| {
        format!(
            "Subject: {before}\r\nMIME-Version: 1.0\r\nContent-Type: multipart/{kind}; boundary=b\r\n\r\n\
             --b\r\nContent-Transfer-Encoding: 8bit\r\n\r\n{part}\r\n--b--\r\n"
        )
    };
    for (kind, obstacle) in [("signed", ConversionError::Signed), ("encrypted", ConversionError::Encrypted)] {
        let changed = multipart(kind, "x", "ü");
        assert_eq!(convert(changed.as_bytes()), Err(obstacle));
        // A signed part is copied unchanged, including its header.
        let around = multipart(kind, "ü", "x");
        assert_eq!(text(around), multipart(kind, "=?utf-8?B?w7w=?=", "x"));
    }
    // A DKIM signature in an attached message does not prevent conversion.
    let attached = "Content-Type: message/rfc822\r\n\r\nDKIM-Signature: x\r\n\r\nü\r\n";
    assert!(text(attached).ends_with("=C3=BC\r\n"));
}

#[test]
fn a_message_with_too_many_parts_is_not_converted() {
    let parts = "--b\r\n\r\nx\r\n".repeat(10_001);
    let message = format!("Content-Type: multipart/mixed; boundary=b\r\n\r\n{parts}--b--\r\n");
    assert_eq!(convert_in(message.as_bytes(), 4096).unwrap(), message.as_bytes());
    let eight = message.replacen('x', "ü", 1);
    assert_eq!(convert_in(eight.as_bytes(), 4096), Err(ConversionError::Parts));
}

/// Returns the converted form of one header field.
fn field(field: &str) -> String {
    let out = text(format!("MIME-Version: 1.0\r\n{field}\r\n\r\n"));
    let field = out.strip_prefix("MIME-Version: 1.0\r\n").unwrap();
    field.strip_suffix("\r\n\r\n").unwrap().to_owned()
}

#[test]
fn header_fields_are_encoded_according_to_their_syntax() {
    for (before, after) in [
        ("Subject: Schöne Grüße aus Bern", "Subject: =?utf-8?B?U2Now7ZuZSBHcsO8w59l?= aus Bern"),
        // Decoders drop the space between two encoded-words, so it must be encoded.
        ("Subject: =?utf-8?Q?a?= ü", "Subject: =?utf-8?Q?a?= =?utf-8?B?IMO8?="),
        (
            "From: \"Müller, Jörg\" <j@x.example>, Bär (für alle) <b@x.example>",
            "From: =?utf-8?B?TcO8bGxlciwgSsO2cmc=?= <j@x.example>, \
             =?utf-8?B?QsOkcg==?=\r\n (=?utf-8?B?ZsO8ciBhbGxl?=) <b@x.example>",
        ),
        ("To: Jörg<jörg@x.example>, ü@x.example", "To: =?utf-8?B?SsO2cmc=?= <j__rg@x.example>, __@x.example"),
        ("Received: from ü (x) by y", "Received: from __ (x) by y"),
        (
            "Content-Disposition: attachment; filename=\"Über; uns.pdf\"; size=5",
            "Content-Disposition: attachment; filename*=utf-8''%C3%9Cber%3B%20uns.pdf;\r\n size=5",
        ),
        ("Größe: 5", "Gr____e: 5"),
    ] {
        assert_eq!(field(before), after);
    }
    let latin = text(b"Subject: Gr\xfc\xdfe\r\n\r\n");
    assert!(latin.contains("Subject: =?unknown-8bit?B?R3L832U=?=\r\n"), "{latin}");
}

#[test]
fn long_fields_are_folded_at_white_space() {
    let many = "someone@dest.example, ".repeat(60);
    for name in ["To", "Subject", "References"] {
        let folded = field(&format!("{name}: {}", many.trim_end()));
        assert!(folded.lines().all(|l| l.len() <= 76), "{folded}");
        assert_eq!(folded.replace("\r\n", ""), format!("{name}: {}", many.trim_end()));
    }
    // Without white space, the field is folded after commas.
    let dense = field(&format!("To: {}", many.replace(' ', "")));
    assert!(dense.lines().all(|l| l.ends_with(',')), "{dense}");
    let word = "x".repeat(100_000);
    let cut = field(&format!("References: {word}"));
    assert_eq!(cut.replace("\r\n ", ""), format!("References: {word}"));
    // A field that is larger than the parser's buffer.
    let names = "\"Müller, Jörg\" <j@x.example>,\r\n ".repeat(4000);
    let folded = field(&format!("To: {names}z@x.example"));
    assert_eq!(folded.matches("=?utf-8?B?TcO8bGxlciwgSsO2cmc=?= <j@x.example>,").count(), 4000);
}

#[test]
fn a_long_mailbox_separator_is_folded_although_it_has_a_colon() {
    let out = text(format!("From {} 12:00\r\nSubject: x\r\n\r\nbody\r\n", "a".repeat(1000)));
    assert!(out.contains("12:00\r\nSubject: x\r\n"), "{out}");
}
