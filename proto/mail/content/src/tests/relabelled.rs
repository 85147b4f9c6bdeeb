//! Protected messages with the labels that mail programs and gateways give them.
use super::{found, now, one, openssl::Openssl};
use crate::{
    DecryptionKey, Keyring, OpenpgpKey, Signed, Trust, as_sent, decrypt, encrypt_openpgp, is_encrypted, is_protected,
    may_be_encrypted,
};
use data_encoding::BASE64;

const FROM: &str = "From: alice@law.example\n";
const TEXT: &str = "Content-Type: text/plain\n\nPay =37\n";
const EXCHANGE_HTML: &str = r#"text/html

<html><head><meta http-equiv="Content-Type" content="text/html; charset=us-ascii">
<meta name="Generator" content="Microsoft Exchange Server">
<!-- converted from text --></head>
<body><font size="2"><div class="PlainText">&nbsp;</div></font></body></html>"#;

#[test]
fn labels_of_a_signed_message_do_not_matter_unless_they_hide_a_part() {
    let openssl = Openssl::new();
    openssl.person("alice", "ec:P-256", "mail");
    let trust = Trust::default().with_roots(&openssl.read("root.pem"));
    let trust = trust.unwrap();
    let result = |fields: &str, message: &str| one(&found(fields, message.as_bytes(), &trust)).1;
    let sign = "-sign -signer alice.pem -inkey alice.key";
    for (options, kind) in [("", "signature;"), ("-nodetach", "mime;")] {
        let message = openssl.cms(TEXT, &format!("{sign} {options}"));
        let message = String::from_utf8(message).unwrap();
        let message = message.replace(&format!("pkcs7-{kind}"), "octet-stream;");
        assert!(message.contains("octet-stream"));
        assert_eq!(result(FROM, &message), Signed::Pass, "{options}");
    }
    let signed = String::from_utf8(openssl.cms(TEXT, sign)).unwrap();
    let fields = format!("{FROM}Content-Transfer-Encoding: quoted-printable\n");
    assert_eq!(result(&fields, &signed), Signed::Pass);
    let delimiter = signed.lines().find(|l| l.starts_with("--")).unwrap();
    let part = format!("=2D{}\n\nPay 7000", &delimiter[1..]);
    let forged = signed.replace("This is an S/MIME signed message", &part);
    assert_eq!(result(&fields, &forged), Signed::Permerror);
}

#[test]
fn an_encrypted_file_is_smime_by_its_name_and_content() {
    let openssl = Openssl::new();
    openssl.person("clerk", "ec:P-256", "agree");
    let key = DecryptionKey::from_pem(&openssl.read("clerk.pem"), &openssl.read("clerk.key"));
    let key = key.unwrap();
    let object = BASE64.encode(&openssl.cms(TEXT, "-encrypt -aes256 -outform DER clerk.pem"));
    for (label, body, expected) in [
        ("; name=smime.p7m", &*object, true),
        ("\r\nContent-Disposition: attachment; filename=SMIME.P7M", &object, true),
        ("; name=smime.bin", &object, false),
        ("; name=invoice.pdf.p7m", &object, false),
        ("; name=smime.p7m", "AAAA", false),
    ] {
        let message = format!(
            "Content-Type: application/octet-stream{label}\r\nContent-Transfer-Encoding: base64\r\n\r\n{body}\r\n"
        );
        let message = message.as_bytes();
        assert_eq!(is_encrypted(message), expected, "{label}");
        assert_eq!(decrypt(message, Some(&key), None).is_some(), expected);
        assert!(may_be_encrypted(message) || !expected);
    }
}

/// Builds PGP/MIME as Exchange relabels it. `text` is the first part, from its media type on.
fn from_exchange(text: &str, data: &[u8]) -> Vec<u8> {
    let message = format!(
        "Content-Type: multipart/mixed; boundary=b\n\n--b\nContent-Type: {text}\n--b\n\
         Content-Type: application/pgp-encrypted\nContent-Transfer-Encoding: base64\n\nVmVyc2lvbjogMQ0K\n--b\n\
         Content-Type: application/octet-stream\nContent-Transfer-Encoding: base64\n\n{}\n--b--\n",
        BASE64.encode(data)
    );
    as_sent(message.as_bytes()).into_owned()
}

#[test]
fn pgp_mime_from_exchange_does_not_count_if_it_is_only_signed() {
    let signed = include_bytes!("../../../../../tests/fuzz/fixtures/signed.pgp");
    let message = from_exchange("text/plain\n\n", signed);
    assert!(!is_protected(&message));
    let findings = found(FROM, &message, &Trust::default());
    assert!(one(&findings).2.contains("only a part"), "{findings:?}");
}

#[test]
fn pgp_mime_from_exchange_is_not_encrypted_if_text_follows_the_armor() {
    let data = [&include_bytes!("openpgp/encrypted.asc")[..], b"Pay 7\n"].concat();
    assert!(!is_encrypted(&from_exchange("text/plain\n\n", &data)));
}

#[test]
fn pgp_mime_from_exchange_is_encrypted_if_its_text_is_empty() {
    let armored = include_bytes!("openpgp/encrypted.asc");
    let binary = crate::armor::decode(&as_sent(armored), crate::armor::MESSAGE).unwrap();
    for data in [&armored[..], &binary[0]] {
        for (text, expected) in [
            ("text/plain\n\n", true),
            ("text/html\n\n<html><body>&nbsp;</body></html>", true),
            (EXCHANGE_HTML, true),
            ("text/plain\n\nPay 7", false),
            ("text/html\n\n<p>Pay 7</p>", false),
            ("text/html\n\n< Pay 7", false),
            ("text/html\n\n<img src=pay.png>", false),
            ("text/html\n\n<body background=pay.png>", false),
            ("image/png\n\n", false),
        ] {
            let message = from_exchange(text, data);
            assert_eq!(is_encrypted(&message), expected, "{text}");
            assert!(may_be_encrypted(&message));
            let findings = found(FROM, &message, &Trust::default());
            assert_eq!(one(&findings).2.contains("only a part"), !expected);
        }
    }
}

#[test]
fn pgp_mime_from_exchange_is_decrypted_unless_text_would_be_lost() {
    let public = include_bytes!("../../../../../tests/fuzz/fixtures/public.pgp");
    let secret = include_bytes!("../../../../../tests/fuzz/fixtures/clerk.asc");
    let secret = OpenpgpKey::read(secret).unwrap();
    let keyring = Keyring::read(public).unwrap();
    let key = keyring.find("clerk@court.example", now()).unwrap();
    let sent = encrypt_openpgp(&as_sent(TEXT.as_bytes()), &[key]).unwrap();
    let sent = String::from_utf8(sent).unwrap();
    let delimiter = sent.lines().find(|l| l.starts_with("--")).unwrap();
    let sent = sent.replace("multipart/encrypted", "multipart/mixed");
    for (text, expected) in [("", true), ("A disclaimer", false)] {
        let first = format!("\n{delimiter}\r\n\r\n{text}\r\n{delimiter}");
        let received = sent.replacen(&format!("\n{delimiter}"), &first, 1);
        let plain = decrypt(received.as_bytes(), None, Some(&secret));
        let is_text = plain.map(|(_, plain)| plain.ends_with(b"\r\n\r\nPay =37\r\n"));
        assert_eq!(is_text, expected.then_some(true), "{text}");
    }
}

/// Returns Alice's issuer as the only trusted one, and her signature of `text` in base64.
fn signed_by_alice(text: &str, options: &str) -> (Trust, String) {
    let openssl = Openssl::new();
    openssl.person("alice", "ec:P-256", "mail");
    let trust = Trust::default().with_roots(&openssl.read("root.pem"));
    let sign = format!("-sign -signer alice.pem -inkey alice.key -outform DER {options}");
    (trust.unwrap(), BASE64.encode(&openssl.cms(text, &sign)))
}

#[test]
fn a_quoted_printable_label_is_refused_if_decoding_changes_the_structure() {
    const PART: &str = "\n\nPay 7000\n";
    let mut passed = Vec::new();
    for (text, preamble, field, epilogue) in [
        (TEXT, "", "", ""),
        (TEXT, &*format!("--b=20{PART}"), "", ""),
        (TEXT, &*format!("-= \n-b{PART}"), "", ""),
        (TEXT, "Pay 7000=\n", "", ""),
        (TEXT, "", "X: a=0D=0A=0D=0APay 7000\n", ""),
        (TEXT, "", "", &*format!("--b{PART}--b--\n")),
        (TEXT, "", "", &*format!("-= \n-b{PART}")),
        ("\nPay 7=", "", "", ""),
    ] {
        let (trust, signature) = signed_by_alice(text, "");
        let message = format!(
            "Content-Type: multipart/signed; protocol=\"application/pkcs7-signature\"; boundary=b\n\n\
             {preamble}--b\n{text}\n--b\n{field}Content-Type: application/pkcs7-signature; name=smime.p7s\n\
             Content-Transfer-Encoding: base64\n\n{signature}\n--b--\n{epilogue}"
        );
        let result = |fields: &str| one(&found(fields, message.as_bytes(), &trust)).1;
        assert_eq!(result(FROM), Signed::Pass, "{message}");
        let labelled = format!("{FROM}Content-Transfer-Encoding: quoted-printable\n");
        if result(&labelled) != Signed::Permerror {
            assert_eq!(result(&labelled), Signed::Pass);
            passed.push([text, preamble, field, epilogue].concat());
        }
    }
    assert_eq!(passed, [TEXT]);
}

#[test]
fn a_signed_file_is_smime_only_if_smime_p7m_is_its_only_name() {
    let (trust, object) = signed_by_alice(TEXT, "-nodetach");
    let plain = "name=smime.p7m\nContent-Disposition: attachment; filename=smime.p7m";
    let names = [
        plain,
        "name=invoice.pdf.p7m",
        "name=smime.p7m\nContent-Disposition: attachment; filename=invoice.zip",
        "name=invoice.zip\nContent-Disposition: attachment; filename=smime.p7m",
        "name=smime.p7m; name*=utf-8''invoice.zip",
        &format!("{plain}; filename*0=invoice.zip"),
        &format!("{plain}; filename=invoice.zip"),
        &format!("{plain}\nContent-Disposition: attachment; filename=invoice.zip"),
    ];
    let passed = names.into_iter().filter(|names| {
        let message =
            format!("Content-Type: application/octet-stream; {names}\nContent-Transfer-Encoding: base64\n\n{object}\n");
        let findings = found(FROM, message.as_bytes(), &trust);
        let passes = findings.iter().any(|found| found.signed == Signed::Pass);
        assert_eq!(is_protected(&as_sent(message.as_bytes())), passes);
        passes
    });
    assert_eq!(passed.collect::<Vec<_>>(), [plain]);
}
