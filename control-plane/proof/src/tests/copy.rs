//! Copies of a message, as people have them.
use super::fixture::{MESSAGE, statement};
use crate::{Comparison, CopyError, Statement, compare};
use sealane_wire::v1::recipient_record::State;

fn compared(copy: &str) -> Result<Comparison, CopyError> {
    let statement = Statement::parse(&statement(MESSAGE, &[State::Delivered]));
    compare(&statement, copy.as_bytes())
}

#[test]
fn a_copy_matches_however_it_was_saved_and_says_what_was_left_out() {
    let unix = MESSAGE.replace("\r\n", "\n");
    let quoted = unix.replace("\nFrom now", "\n>From now");
    let mbox = format!("From - Mon Nov 23 12:00:00 2026\nX-Mozilla-Status: 0001\n{quoted}\n");
    let as_submitted = MESSAGE.splitn(3, "\r\n").last().unwrap();
    for (copy, without_bcc, with_added_fields) in [
        (MESSAGE.to_owned(), false, false),
        (format!("\u{feff}{unix}"), false, false),
        (mbox, false, false),
        (format!("Received: by b.example\r\n{MESSAGE}"), false, false),
        (
            format!("BCC: eve@e.example,\n joe@e.example\n{unix}"),
            true,
            false,
        ),
        (as_submitted.to_owned(), false, true),
    ] {
        let found = compared(&copy).unwrap();
        assert!(found.is_same() && found.subject == Some(true), "{copy}");
        assert!(found.attachments[0].1 && found.other_attachments.is_empty());
        assert_eq!(found.without_bcc, without_bcc, "{copy}");
        assert_eq!(found.with_added_fields, with_added_fields, "{copy}");
    }
}

#[test]
fn a_copy_that_differs_says_what_still_matches() {
    // Whether the header, the body, the subject and the attachment match.
    for (old, new, expected) in [
        ("Hello", "Hallo", [true, false, true, true]),
        ("YWJj", "YWJk", [true, false, true, false]),
        ("Notice <", "Notice! <", [false, true, false, true]),
        (
            "From: ann",
            "Resent-To: x@y\r\nFrom: ann",
            [false, true, true, true],
        ),
        ("12:00:00", "12:00:09", [false, true, true, true]),
        (
            "boundary=part",
            "boundary=\"part\"",
            [false, true, true, true],
        ),
    ] {
        let c = compared(&MESSAGE.replace(old, new)).unwrap();
        let found = [c.header, c.body, c.subject.unwrap(), c.attachments[0].1];
        assert!(!c.is_same() && found == expected, "{new}: {c:?}");
        assert_eq!(c.other_attachments.is_empty(), c.attachments[0].1);
    }
}

#[test]
fn what_cannot_be_compared_is_neither_the_same_nor_different() {
    assert_eq!(compared("%PDF-1.4\n"), Err(CopyError::NotAMessage));
    let without_hashes = compare(&Statement::default(), MESSAGE.as_bytes());
    assert_eq!(without_hashes, Err(CopyError::NoHashes));
}
