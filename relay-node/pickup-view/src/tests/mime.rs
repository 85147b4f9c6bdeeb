use super::*;
use Omission::*;

const PDF: &str = "Content-Type: application/pdf\r\nContent-Transfer-Encoding: base64\r\n\
    Content-Disposition: attachment; filename*=utf-8''Gr%C3%BC%C3%9Fe.pdf\r\n\r\nYWJj";

#[test]
fn fields_are_decoded_and_attachments_are_files() {
    let body = multipart("mixed", &["\r\nOne\r\n", PDF, &part("text/html; name=a.html", "<p>"), "\r\nTwo"]);
    let message = format!("Subject: =?utf-8?q?B=C3=BCro?=\r\nFrom: Ann <ann@a.example>\r\n{body}");
    let expected = MessageView {
        subject: "Büro".into(),
        from: "Ann <ann@a.example>".into(),
        text: "One\n\nTwo".into(),
        files: vec![("Grüße.pdf".into(), 3), ("a.html".into(), 3)],
        ..MessageView::default()
    };
    assert_eq!(MessageView::of(message.as_bytes()), expected);
    assert_eq!(MessageView::file(message.as_bytes(), 0).unwrap().1, b"abc");
    assert_eq!(MessageView::file(message.as_bytes(), 2), None);
}

#[test]
fn neither_alternative_hides_the_other() {
    let plain = "\r\nUse HTML.";
    let rich = &*html("<b>Dose</b>");
    for parts in [[plain, rich], [rich, plain]] {
        let view = MessageView::of(multipart("alternative", &parts).as_bytes());
        let document = view.document.unwrap();
        assert!(document.contains("<b>Dose</b>") && !document.contains("Use HTML."));
        assert_eq!(view.alternative, "Use HTML.");
    }
    let blank = html("<title>Mail</title><p>&nbsp;</p>");
    assert_eq!(shown(multipart("alternative", &["\r\nDose", &blank])).0, "Dose");
}

#[test]
fn parts_and_forwarded_messages_keep_their_order_and_their_own_images() {
    let letter = |image| multipart("related", &[&html("<img src='cid:a%40b'>"), &gif(image)]);
    let forwarded = part("message/rfc822", &format!("Subject: <Old>\r\n{}", letter("two")));
    let (document, omissions) = shown(multipart("mixed", &[&letter("one"), &forwarded, &gif("six"), "\r\nEnd"]));
    let expected = ["R0lGODlhb25l", "Subject: &lt;Old>", "R0lGODlhdHdv", "R0lGODlhc2l4", "End"];
    assert!(expected.map(|text| document.find(text).unwrap()).is_sorted());
    assert_eq!((document.matches("<img").count(), omissions), (3, vec![]));
}

#[test]
fn an_opaque_signature_is_opened() {
    // A SignedData without signers, with the indefinite lengths that mail programs write.
    let message = b"Content-Type: application/x-pkcs7-mime; name=smime.p7m\r\n\r\n\
        \x30\x80\x06\x09\x2a\x86\x48\x86\xf7\x0d\x01\x07\x02\xa0\x80\x30\x80\x02\x01\x01\x31\0\
        \x30\x80\x06\x09\x2a\x86\x48\x86\xf7\x0d\x01\x07\x01\xa0\x08\x04\x06\r\nDose\0\0\
        \x31\0\0\0\0\0\0\0";
    assert_eq!(shown(message), ("Dose".into(), vec![]));
}

#[test]
fn text_is_decoded_and_a_guess_is_admitted() {
    let encoded = |name| format!("a=b\r\nContent-Transfer-Encoding: {name}");
    for (parameters, body, text, omission) in [
        ("charset=iso-8859-1", &b"5 \xb5g \x80"[..], "5 µg €", None),
        ("charset=us-ascii", b"5 \xc2\xb5g", "5 µg", None),
        ("charset=utf-7", b"5 +ALU-g", "5 µg", None),
        ("charset=utf-16", b"\xfe\xff\0\xb5\0g", "µg", None),
        ("charset=shift_jis", b"\x93\xfa", "日", None),
        ("charset=utf-8", b"5 \xb5g", "5 µg", Some(Characters)),
        ("charset=latin1", b"5 \xc2\xb5g", "5 µg", Some(Characters)),
        ("charset=x-new", b"5 \xb5g", "5 µg", Some(Characters)),
        ("format=flowed", b"> a \r\n> b \r\n c \r\n-- \r\nd", "> a b \nc \n-- \nd", None),
        ("format=Flowed; DelSp=yes", b"1 \r\n0 mg", "10 mg", None),
        (&encoded("quoted-printable"), b"a = 10 =C2=\r\n=B5g=", "a = 10 µg", None),
        (&encoded("BASE64 (sic)"), b"YQ==\r\nYg==", "ab", None),
        (&encoded("base64"), b"YW!Jj", "abc", Some(Damaged)),
        (&encoded("base64"), b"YWJjZ", "abc", Some(Damaged)),
        (&encoded("x-new"), b"abc", "abc", Some(Damaged)),
    ] {
        let header = part(&format!("text/plain; {parameters}"), "");
        let expected = (text.to_owned(), Vec::from_iter(omission));
        assert_eq!(shown([header.as_bytes(), body].concat()), expected, "{parameters}");
    }
    assert!(shown(b"Content-Type: text/html\r\n\r\n<meta charset='koi8-r'>\xc4\xc1").0.contains("да"));
}

#[test]
fn a_part_that_cannot_be_shown_as_it_is_causes_a_warning() {
    for (content_type, body, text, omission) in [
        ("application/ms-tnef; name=winmail.dat", "x", "", Format),
        ("text/rtf", "x", "", Format),
        ("message/partial; number=1", "x", "", Format),
        ("application/pkcs7-mime; smime-type=signed-data", "x", "", Format),
        ("application/pkcs7-mime; smime-type=enveloped-data", "x", "", Encrypted),
        ("multipart/mixed; boundary=b", "--b\r\n\r\nno end", "no end", Damaged),
        ("multipart/mixed; boundary=b", "--b\r\nno header\r\n--b--", "no header", Damaged),
        ("multipart/mixed", "no parts", "no parts", Damaged),
        ("text/plain\r\nContent-Type: text/html", "<b>", "<b>", Damaged),
    ] {
        assert_eq!(shown(part(content_type, body)), (text.into(), vec![omission]), "{content_type}");
    }
}
