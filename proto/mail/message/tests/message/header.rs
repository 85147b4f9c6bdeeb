//! Tests of header parsing, for whole messages and for chunks, and of header edits.
use proptest::prelude::*;
use sealane_message::{Edits, Event, Header, HeaderBuffer, Limits, MAX_NAME_BYTES, Scanner};
use std::borrow::Cow;

/// Checks that the streaming readers agree with [`Header`] on `message` in chunks of `size` bytes.
fn assert_readers_agree(message: &[u8], size: usize, limits: Limits) {
    let header = Header::parse(message);
    let mut fields: Vec<(Vec<u8>, Vec<u8>)> = Vec::new();
    let mut visit = |event: Event<'_>| match event {
        Event::Name(name) => fields.push((name.to_vec(), Vec::new())),
        Event::Value(bytes) => fields.last_mut().unwrap().1.extend(bytes),
        Event::End => {}
    };
    let mut scanner = Scanner::default();
    let mut body = Vec::<u8>::new();
    for chunk in message.chunks(size) {
        body.extend(scanner.push(chunk, &mut visit));
    }
    assert_eq!(scanner.is_terminated(), header.is_terminated());
    scanner.finish(&mut visit);
    let expected = header.fields().map(|field| {
        let line_end = &field.raw()[field.without_line_end().len()..];
        (field.name().to_vec(), [field.value(), line_end].concat())
    });
    assert_eq!(fields, expected.collect::<Vec<_>>());
    assert_eq!(body, header.body());

    if header.is_terminated() {
        let within = Header::parse_within(message, limits).ok();
        let fits = header.as_bytes().len() <= limits.max_bytes && fields.len() <= limits.max_fields;
        assert_eq!(within, fits.then_some(header));
        let mut buffer = HeaderBuffer::new(limits);
        let passed: Result<Vec<_>, _> = message.chunks(size).map(|c| buffer.push(c)).collect();
        assert_eq!(passed.ok().map(|p| p.concat()), fits.then_some(body));
        let kept = buffer.header().ok().map(|header| header.as_bytes());
        assert_eq!(kept, fits.then_some(header.as_bytes()));
    }
}

#[test]
fn fields_and_body_follow_the_rules() {
    for (message, fields, body) in [
        ("A: 1\r\nB:2\r\n\r\nC: 3\r\n", "A=1|B=2", "C: 3\r\n"),
        ("A: 1\r\n\t2\r\n \r\nB:\r\n\r\n", "A=1\t2|B=", ""),
        ("A \t: 1\r\n", "A=1", ""),
        ("A: 1\n 2\nB: 3\n\nx", "A=1 2|B=3", "x"),
        ("A: 1\rB: 2\r\n\rC: 3\r\n\r\nx", "A=1\rB: 2|=\rC: 3", "x"),
        ("no field\r\n x\r\nA: 1", "=no field x|A=1", ""),
        (" A: 1\r\nB\r\n : 2\r\n: 3\r\n", "=A: 1|=B : 2|=: 3", ""),
        ("Ä: 1\r\nB", "=Ä: 1|=B", ""),
        ("\r\nA: 1\r\n", "", "A: 1\r\n"),
        ("", "", ""),
    ] {
        let header = Header::parse(message.as_bytes());
        let found = header.fields().map(|field| {
            let name = String::from_utf8_lossy(field.name());
            format!("{name}={}", field.text())
        });
        assert_eq!(found.collect::<Vec<_>>().join("|"), fields, "{message:?}");
        assert_eq!(header.body(), body.as_bytes(), "{message:?}");
        for size in 1..=message.len() {
            assert_readers_agree(message.as_bytes(), size, Limits::DEFAULT);
        }
    }
}

#[test]
fn a_colon_beyond_the_limit_makes_no_field_but_is_not_overlooked() {
    for (width, is_field) in [(MAX_NAME_BYTES - 1, true), (MAX_NAME_BYTES, false)] {
        let message = format!("{:width$}:a\r\n\r\n", "From");
        let field = Header::parse(message.as_bytes()).fields().next().unwrap();
        assert_eq!(field.is("FROM"), is_field);
        assert_eq!(field.value_if_resembles("FROM"), Some(&b"a"[..]));
        assert_eq!(field.value_if_resembles("To"), None);
        for size in [1, 7, 997, 998, 999] {
            assert_readers_agree(message.as_bytes(), size, Limits::DEFAULT);
        }
    }
}

proptest! {
    #[test]
    fn readers_agree_however_a_message_is_cut(
        message in "(\r\n|[ab: \t\r\n]){0,24}",
        size in 1_usize..12,
        max_bytes in 0_usize..30,
        max_fields in 0_usize..5,
    ) {
        assert_readers_agree(message.as_bytes(), size, Limits { max_bytes, max_fields });
    }
}

#[test]
fn edits_change_only_the_fields_that_they_name() {
    let edits = Edits::default().remove("bcc");
    let edits = edits.replace(b"Subject: new").unwrap();
    let message = b"Bcc : a\r\n b\r\nsubject: 1\r\nodd\nSubject: 2\r\nTo: c\r\n\r\nBcc: d\r\n";
    let expected = b"Subject: new\r\nodd\nTo: c\r\n\r\nBcc: d\r\n";
    assert_eq!(*edits.apply(message), *expected);
    assert!(matches!(edits.apply(b"To: c\r\n"), Cow::Borrowed(_)));
    assert_eq!(*edits.apply(b"Bcc: a\r\n"), *b"");
}

#[test]
fn a_prepended_field_cannot_be_continued_by_the_message() {
    let edits = Edits::default().prepend(b"A: 1\r\n").unwrap();
    assert_eq!(*edits.apply(b" ; x\r\nB: 2\r\n"), *b"A: 1\r\nB: 2\r\n");
}

#[test]
fn a_new_field_is_exactly_one_field() {
    for text in ["", "A", " A: 1", "A: 1\r\nB: 2", "A: 1\r\n\r\n", "A: 1\n 2", "A: \r", "A: \0"] {
        assert!(Edits::default().prepend(text.as_bytes()).is_err(), "{text:?}");
    }
}
