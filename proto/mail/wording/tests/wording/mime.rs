//! What a second implementation reads in a mail whose texts try to break out.

use mail_parser::MessageParser;
use sealane_wording::{AcceptedBy, Heading, Receipt, Style, Texts};

const HOSTILE: &str = "Grüße\r\nBcc: eve@x.example\r\n\r\n--=_sealane\r\n<script>\"'</script>\u{202e}\0 =?utf-8?q?x?=";

#[test]
fn foreign_text_adds_no_field_no_part_and_no_markup() {
    let style = Style {
        organisation: Some(HOSTILE.into()),
        texts: Texts { receipt: HOSTILE.into(), footer: "x".repeat(2000), ..Texts::default() },
        ..Style::default()
    };
    let receipt = Receipt {
        recipient: HOSTILE,
        subject: HOSTILE,
        message_id: HOSTILE,
        sent: 0,
        accepted: 0,
        accepted_by: AcceptedBy::Smime { roots: "roots\n" },
        tx: HOSTILE,
        proof: "proof\n",
    };
    let composed = receipt.compose(&style);
    let mail = composed.write(&Heading {
        from: "MAILER-DAEMON@a.example",
        to: "ann@a.example\r\nBcc: eve@x.example",
        message_id: "1@a.example",
        date: 0,
        fields: &[("In-Reply-To", "<2@a.example>\nBcc: eve@x.example".to_owned())],
    });
    assert!(mail.is_ascii());
    for line in str::from_utf8(&mail).unwrap().split_inclusive('\n') {
        let line = line.strip_suffix("\r\n").unwrap();
        assert!(line.len() <= 998 && !line.contains(['\r', '\0']), "{line}");
    }
    let parsed = MessageParser::default().parse(&mail).unwrap();
    assert!(parsed.bcc().is_none());
    assert_eq!(parsed.subject(), Some(composed.subject()));
    let from = parsed.from().unwrap();
    assert_eq!(from.iter().count(), 1);
    assert_eq!(from.first().unwrap().address(), Some("MAILER-DAEMON@a.example"));
    let text = parsed.body_text(0).unwrap();
    let html = parsed.body_html(0).unwrap();
    assert_eq!(text.replace("\r\n", "\n").trim_end(), composed.text().trim_end());
    assert_eq!(html.replace("\r\n", "\n").trim_end(), composed.html().trim_end());
    assert!(!html.contains("<script") && !html.contains('\u{202e}') && !text.contains('\u{202e}'));
    let files: Vec<&[u8]> = parsed.attachments().map(|part| part.contents()).collect();
    assert_eq!(files, [&b"proof\n"[..], &b"roots\n"[..]]);
}
