//! Copies of a message, as people have them.
use super::fixture::{MESSAGE, receipt_with, secret, statement, trusted};
use crate::{Comparison, CopyError, ReceiptMatch, Statement, compare, compare_receipt};
use sealane_evidence::{
    Status,
    certified::{self, Proof, Secret},
};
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
        (format!("BCC: eve@e.example,\n joe@e.example\n{unix}"), true, false),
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
        ("From: ann", "Resent-To: x@y\r\nFrom: ann", [false, true, true, true]),
        ("12:00:00", "12:00:09", [false, true, true, true]),
        ("boundary=part", "boundary=\"part\"", [false, true, true, true]),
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

/// Compares `copy` with a receipt for `message`.
fn by_receipt(message: &str, secret: &Secret, copy: &str) -> Option<ReceiptMatch> {
    let file = receipt_with(message, secret, true, |_| "a signed mail".to_owned()).file;
    let proof = Proof::read(file.as_bytes()).unwrap();
    let found = certified::verify(&proof, &trusted(), |_, _, _| Ok((String::new(), true)));
    compare_receipt(&found.unwrap(), copy.as_bytes())
}

/// Returns the message with a line just before the empty one.
fn with_line(message: &str, line: &str) -> String {
    message.replacen("\r\n\r\n", &format!("\r\n{line}\r\n\r\n"), 1)
}

/// Returns the statement about `message`, and the recipient's copy.
fn delivered(message: &str) -> (Statement, String) {
    let statement = Statement::parse(&statement(message, &[State::Delivered]));
    let copy = format!("Relay-Trace: {}\r\n{message}", statement.message.get("relay-trace"));
    (statement, copy)
}

#[test]
fn a_page_a_receipt_and_a_trace_agree_on_whether_a_copy_is_the_message() {
    for message in [MESSAGE, &with_line(MESSAGE, "Content-Disposition: inline")] {
        let (statement, original) = delivered(message);
        let secret = secret().covering(message.as_bytes());
        for (copy, is_same) in [
            (with_line(&original, "X-Spam: no"), true),
            (with_line(&original, "The rent is doubled."), false),
            (with_line(&original, "Resent-To: eve@e.example"), false),
            (with_line(&original, "Content-Description: void"), false),
            (with_line(&original, "Bcc: x\rSubject: void"), false),
            (original.replace("Hello", "Hallo"), false),
            (original.replace("Content-Disposition: inline\r\n", ""), message == MESSAGE),
        ] {
            let verdicts = [
                compare(&statement, copy.as_bytes()).unwrap().is_same(),
                by_receipt(message, &secret, &copy).is_some(),
                sealane_evidence::verify(copy.as_bytes(), &trusted()).status() == Status::Verified,
            ];
            assert_eq!(verdicts, [is_same; 3], "{copy}");
        }
        let from_mbox = with_line(message, "Bcc: eve@e.example").replace("\nFrom now", "\n>From now");
        assert!(by_receipt(message, &secret, &from_mbox).unwrap().without_bcc);
    }
}

#[test]
fn a_receipt_of_an_earlier_release_still_matches_its_message_but_no_inserted_line() {
    let unproven =
        |message: &str, copy: &str| by_receipt(message, &secret(), copy).map(|found| found.has_unproven_fields);
    assert_eq!(unproven(MESSAGE, MESSAGE), Some(false));
    let inline = with_line(MESSAGE, "Content-Disposition: inline");
    assert_eq!(unproven(&inline, &inline), Some(true));
    for line in ["The rent is doubled.", "Resent-To: eve@e.example"] {
        let other = with_line(MESSAGE, line);
        assert_eq!(unproven(MESSAGE, &other), None);
        assert_eq!(unproven(MESSAGE, &with_line(&delivered(MESSAGE).1, line)), None);
        assert_eq!(unproven(&other, &delivered(&other).1), Some(false));
    }
}
