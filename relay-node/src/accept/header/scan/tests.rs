use super::*;

fn scan(pieces: &[&[u8]]) -> HeaderScan {
    let mut s = HeaderScan::new();
    pieces.iter().for_each(|p| s.feed(p));
    s
}

fn count(pieces: &[&[u8]]) -> u32 {
    scan(pieces).count(Field::Received)
}

#[test]
fn only_received_fields_of_the_header_count() {
    let text = b"Received: a\r\n\tfolded received: no\r\nRECEIVED: b\r\nReceived-SPF: no\r\nX: Received: no\r\n\r\n\
                 Received: no\r\n";
    assert_eq!(count(&[text]), 2);
    for cut in 0..text.len() {
        assert_eq!(count(&[&text[..cut], &text[cut..]]), 2, "cut at {cut}");
    }
    assert_eq!(count(&[b"\r\nReceived: no\r\n"]), 0);
}

#[test]
fn the_traceparent_is_the_first_one_of_the_header() {
    let text = b"Traceparent:\r\n 00-a-b-01 \r\ntraceparent: 00-c-d-01\r\n\r\n";
    for cut in 0..text.len() {
        let scan = scan(&[&text[..cut], &text[cut..]]);
        assert_eq!(scan.traceparent(), "00-a-b-01", "cut at {cut}");
    }
    assert_eq!(scan(&[b"\r\ntraceparent: 00-a-b-01\r\n"]).traceparent(), "");
}

#[test]
fn the_message_id_is_the_first_one_however_it_is_folded() {
    for (text, expected) in [
        (&b"A: b\r\nMessage-ID: <a@b>\r\nMessage-ID: <c@d>\r\n\r\n"[..], "a@b"),
        (b"Message-ID:\r\n <a@\r\n\tb>\r\nX: <c@d>\r\n\r\n", "a@b"),
        (b"message-id:\r\nX: <c@d>\r\n <e@f>\r\n\r\n", ""),
        (b"X: y\r\n\r\nMessage-ID: <a@b>\r\n", ""),
        (b"Message-ID: <a@b>", "a@b"),
    ] {
        for cut in 0..text.len() {
            let s = scan(&[&text[..cut], &text[cut..]]);
            assert_eq!(s.message_id(), expected, "cut at {cut}");
        }
    }
    let long = [b"Message-ID: <".as_slice(), &[b'x'; 5000], b">\r\n\r\n"].concat();
    let s = scan(&[&long]);
    assert!(s.is_over() && s.message_id().len() == 255);
}

#[test]
fn fields_are_known_by_their_names_however_they_are_written() {
    let text =
        b"DATE: x\r\nDates: x\r\nno field\r\nMessage-Id : <x>\r\n Date: folded\r\nDKIM-Signature: x\r\n\r\nDate: x\r\n";
    for cut in 0..text.len() {
        let s = scan(&[&text[..cut], &text[cut..]]);
        for field in [Field::Date, Field::MessageId, Field::DkimSignature] {
            assert_eq!(s.count(field), 1, "{field:?}, cut at {cut}");
        }
        assert!(s.is_over());
    }
    assert!(!scan(&[b"Date: x\r\n"]).is_over());
}

#[test]
fn rfc6758_a_header_may_say_how_urgent_a_message_is() {
    for (text, expected) in [
        ("To: a\r\nMT-Priority: 3\r\n\r\n", Some(3)),
        ("mt-priority:-4 (NON-URGENT)\r\nTo: a\r\n\r\n", Some(-4)),
        ("MT-Priority: 3\r\nMT-Priority: 5\r\n\r\n", Some(3)),
        ("MT-Priority: 10\r\n\r\n", None),
        ("MT-Priority: high\r\n\r\n", None),
        ("MT-Priority:\r\n\r\n", None),
        ("To: a\r\n\r\nMT-Priority: 3\r\n", None),
    ] {
        for cut in 1..=text.len() {
            let mut marks = HeaderScan::new();
            text.as_bytes().chunks(cut).for_each(|p| marks.feed(p));
            assert_eq!(marks.priority(), expected, "{text:?} cut {cut}");
        }
    }
}

fn marks(text: &str) -> (bool, bool) {
    let mut all = Vec::new();
    for cut in 1..=text.len() {
        let mut marks = HeaderScan::new();
        text.as_bytes().chunks(cut).for_each(|p| marks.feed(p));
        all.push((marks.is_tls_optional(), marks.is_eight_bit()));
    }
    all.dedup();
    assert_eq!(all.len(), 1, "the same for every cut: {text:?}");
    all[0]
}

#[test]
fn tls_required_no_is_recognised_in_the_header() {
    for (text, expected) in [
        ("TLS-Required: No\r\n\r\n", true),
        ("To: a\r\ntls-required:\r\n no\r\nCc: b\r\n\r\n", true),
        ("TLS-Required: No\r\n", true),
        ("TLS-Required: Yes\r\n\r\n", false),
        ("TLS-Required: Not\r\n\r\n", false),
        ("X-TLS-Required: No\r\n\r\n", false),
        ("To: a,\r\n TLS-Required: No\r\n\r\n", false),
        ("To: a\r\n\r\nTLS-Required: No\r\n", false),
    ] {
        assert_eq!(marks(text).0, expected, "{text:?}");
    }
}

#[test]
fn offers_and_their_answers_are_known_by_their_header() {
    for (text, expected) in [
        ("To: a\r\nCertified-Offer: 0c3d-1\r\n\r\n", CertifiedMail::Offer),
        ("In-Reply-To:\r\n <certified.0c3d-1@a>\r\n\r\n", CertifiedMail::Answer),
        ("In-Reply-To: <0c3d-1@a>\r\n\r\n", CertifiedMail::Unspecified),
        ("To: a\r\n\r\nCertified-Offer: 0c3d-1\r\n\r\n", CertifiedMail::Unspecified),
    ] {
        let mut marks = HeaderScan::new();
        marks.feed(text.as_bytes());
        assert_eq!(marks.certified(), expected, "{text}");
    }
}

#[test]
fn only_the_header_is_scanned_for_non_ascii_bytes() {
    for (text, expected) in [
        ("Subject: gr\u{fc}n\r\n\r\n", true),
        ("Subject: x\r\n\tgr\u{fc}n\r\n\r\n", true),
        ("Subject: x\r\n\r\ngr\u{fc}n\r\n", false),
        ("\r\ngr\u{fc}n\r\n", false),
    ] {
        assert_eq!(marks(text).1, expected, "{text:?}");
    }
}
