use super::*;
use crate::{SigningKey, field::Seal};
use sealane_records::v1;
use std::sync::Arc;

const CONTENT: &str = "Received: from laptop (198.51.100.7) by elsewhere.example; Tue, 14 Nov 2023 22:13:00 +0000\r\n\
    From: Ann <ann@a.example>\r\nTo: bob@b.example\r\nSubject: The\r\n contract\r\n\r\nI agree.\r\n";
const OURS: &str = "Received: from a (192.0.2.1) by mx.b.example; Tue, 14 Nov 2023 22:13:20 +0000\r\n";

fn key(n: u8) -> Arc<SigningKey> {
    Arc::new(SigningKey::new(&format!("cluster{n}.example/trace"), &[n; 32]).unwrap())
}

/// Returns `content` as a relay with key `n` would forward it.
fn passed(n: u8, content: &str) -> String {
    let entry = v1::EntryRecord {
        listener: "submission".into(),
        peer: "192.0.2.1:4000".into(),
        tls: Some(v1::TlsFacts {
            version: "TLSv1.3".into(),
            cipher: "TLS_AES_256_GCM_SHA384".into(),
            ..Default::default()
        }),
        submitter: "ann".into(),
        rule: "Submitter/ann".into(),
        policy_revision: 12,
        accepted_at_ms: 1_700_000_000_000,
        ..Default::default()
    };
    let seal = Seal::new(key(n), entry, v1::Envelope::default());
    let field = seal.field("0abc", &Covered::new(content.as_bytes(), true));
    assert!(field.len() <= seal.room("0abc"));
    format!("{OURS}{field}{content}")
}

fn keys(some: &[u8]) -> Keys {
    let lines = some.iter().map(|n| key(*n).public().line());
    Keys::parse(&lines.collect::<Vec<_>>().join("\n")).unwrap()
}

fn statuses(message: &str, known: &[u8]) -> Vec<Status> {
    let verdict = verify(message.as_bytes(), &keys(known));
    verdict.hops.iter().map(|hop| hop.status).collect()
}

#[test]
fn each_byte_below_a_field_is_covered() {
    let message = passed(1, CONTENT);
    assert_eq!(statuses(&message, &[1]), [Status::Verified, Status::Claimed]);
    let from = message.len() - CONTENT.len();
    for at in from..message.len() {
        let mut changed = message.clone().into_bytes();
        changed[at] ^= 1;
        let verdict = verify(&changed, &keys(&[1]));
        let hop = &verdict.hops[0];
        assert_eq!(hop.status, Status::Broken, "{}", String::from_utf8_lossy(&changed));
        assert!(!hop.received.is_empty(), "and this is the hop");
    }
}

#[test]
fn a_modified_field_is_never_verified() {
    let message = passed(1, CONTENT);
    for at in OURS.len()..message.len() - CONTENT.len() {
        let mut changed = message.clone().into_bytes();
        changed[at] ^= 1;
        let verdict = verify(&changed, &keys(&[1]));
        assert_ne!(verdict.status(), Status::Verified, "{}", String::from_utf8_lossy(&changed));
    }
}

#[test]
fn hops_already_present_on_arrival_are_only_claimed() {
    let forged = format!("Relay-Trace: v=1; k=bank.example/trace+00000000; s=AAAA\r\n{CONTENT}");
    let verdict = verify(passed(1, &forged).as_bytes(), &keys(&[1]));
    let statuses: Vec<_> = verdict.hops.iter().map(|hop| (hop.status, hop.why.as_str())).collect();
    assert_eq!(
        statuses,
        [
            (Status::Verified, ""),
            (Status::Claimed, "no key of bank.example/trace+00000000 is given"),
            (Status::Claimed, "nobody signed it"),
        ]
    );
    assert_eq!(verdict.status(), Status::Verified);
}

#[test]
fn a_field_of_another_message_is_broken() {
    let message = passed(1, CONTENT);
    let other = CONTENT.replace("I agree", "I do not agree");
    let moved = message.replace(CONTENT, &other);
    let verdict = verify(moved.as_bytes(), &keys(&[1]));
    assert_eq!(verdict.hops[0].why, "the body was changed");
    assert_eq!(verdict.status(), Status::Broken);
}

#[test]
fn two_clusters_make_a_chain_with_two_keys() {
    let message = passed(2, &passed(1, CONTENT));
    use Status::{Broken, Claimed, Verified};
    assert_eq!(statuses(&message, &[1, 2]), [Verified, Verified, Claimed]);
    assert_eq!(statuses(&message, &[1]), [Claimed, Verified, Claimed]);
    assert_eq!(statuses(&message, &[3]), [Claimed, Claimed, Claimed]);
    // The second relay's signature covers the first trace field, so removing that is detected.
    let first = message.rfind("Relay-Trace").unwrap();
    let (above, below) = message.split_at(first);
    let rest = below.split_once("==\r\n").unwrap().1;
    assert_eq!(statuses(&format!("{above}{rest}"), &[1, 2]), [Broken, Claimed, Claimed]);
}

#[test]
fn refolding_or_a_missing_last_line_end_breaks_nothing() {
    let message = passed(1, CONTENT);
    let folded = message.replace(";\r\n\t", "; ").replace("The\r\n contract", "The contract");
    assert_ne!(folded, message);
    assert_eq!(statuses(folded.trim_end(), &[1])[0], Status::Verified);
}

#[test]
fn a_provisional_field_verifies_as_partial() {
    let (begun, rest) = CONTENT.split_at(CONTENT.len() - 4);
    let seal = Seal::new(key(1), v1::EntryRecord::default(), v1::Envelope::default());
    let field = seal.field("0abc", &Covered::new(begun.as_bytes(), false));
    let verdict = verify(format!("{field}{begun}{rest}").as_bytes(), &keys(&[1]));
    assert_eq!(verdict.status(), Status::Partial);
    assert_eq!(verdict.hops[0].tags["c"], "6");
    let cut = verify(format!("{field}{}", &begun[..begun.len() - 1]).as_bytes(), &keys(&[1]));
    assert_eq!(cut.status(), Status::Broken);
}

#[test]
fn the_field_does_not_reveal_the_submitter() {
    let message = passed(1, "From: x@a.example\r\n\r\n");
    let verdict = verify(message.as_bytes(), &keys(&[1]));
    let tags = &verdict.hops[0].tags;
    assert_eq!((tags["rule"].as_str(), tags["in"].as_str()), ("Submitter@12", "submission"));
    assert_eq!(tags["who"].len(), 16);
    assert!(!message.contains("ann"), "{message}");
}

fn status(message: &str) -> Status {
    verify(message.as_bytes(), &keys(&[1, 2])).status()
}

#[test]
fn what_a_reader_would_see_above_the_field_breaks_it() {
    let message = passed(1, CONTENT);
    for added in [
        "From: ceo@bank.example",
        "fROM : ceo@bank.example",
        "From\r\n : ceo@bank.example",
        " From: ceo@bank.example",
        "X-Note: a\rFrom: ceo@bank.example",
        "Subject: Pay now",
        "To: eve@e.example",
        "Cc: eve@e.example",
        "Reply-To: eve@e.example",
        "Date: Wed, 1 Jan 2020 00:00:00 +0000",
        "Content-Type: text/html",
        "Content-Transfer-Encoding: base64",
        "Content-Disposition: attachment; filename=a.exe",
        "Resent-From: ceo@bank.example",
        "Please pay to this account: 12345",
        "X-Note : some programs begin the body here",
    ] {
        let on_top = format!("{added}\r\n{message}");
        assert_eq!(status(&on_top), Status::Broken, "{added}");
        // A later relay's signature covers the added line, but the earlier signature still breaks.
        if !added.starts_with(' ') {
            let hops = statuses(&passed(2, &on_top), &[1, 2]);
            assert_eq!(hops[..2], [Status::Verified, Status::Broken], "{added}");
        }
    }
    for body_first in ["\r\n", "X-Note: a\n\nPay now\r\n"] {
        assert_eq!(status(&format!("{body_first}{message}")), Status::Claimed);
    }
}

#[test]
fn what_later_hops_add_breaks_nothing() {
    let added = "Return-Path: <ann@a.example>\r\nDelivered-To: bob@b.example\r\n\
        Received: from b by c;\r\n\tnow\r\nReceived-SPF: pass\r\nX-Original-To: bob@b.example\r\n\
        Authentication-Results: c; dkim=pass\r\nDKIM-Signature: h=from:to\r\nARC-Seal: i=1\r\n\
        X-Spam-Subject: ü\r\nContent-Length: 9\r\nMT-Priority: 3\r\n";
    let message = passed(1, CONTENT);
    assert_eq!(status(&format!("{added}{message}")), Status::Verified);
    let appended = message.replace("\r\n\r\n", "\r\nX-Spam: no\r\nStatus: RO\r\n\r\n");
    assert_eq!(status(&appended), Status::Verified);
}

#[test]
fn rarer_fields_and_malformed_lines_below_the_field_are_covered_too() {
    let with = |message: &str, line: &str| message.replace("To: bob", &format!("{line}\r\nTo: bob"));
    for line in [
        "Content-Disposition: attachment; filename=old",
        "Resent-From: old@a.example",
        "old text",
        "X-Note: a\rFrom: old@a.example",
    ] {
        let added = with(&passed(1, CONTENT), line);
        assert_eq!(status(&added), Status::Partial, "{line}");
        let signed = passed(1, &with(CONTENT, line));
        assert_eq!(status(&signed), Status::Verified, "{line}");
        for changed in [signed.replace("old", "new"), signed.replace(&format!("{line}\r\n"), "")] {
            assert_eq!(status(&changed), Status::Broken, "{line}");
        }
    }
}

#[test]
fn a_field_that_covers_nothing_verifies_no_message() {
    let seal = Seal::new(key(1), v1::EntryRecord::default(), v1::Envelope::default());
    let field = seal.field("0abc", &Covered::new(b"X-Slow: a", false));
    let pasted = format!("{field}{CONTENT}");
    assert_eq!(status(&pasted), Status::Partial);
    assert_eq!(status(&passed(2, &pasted)), Status::Partial);
}
