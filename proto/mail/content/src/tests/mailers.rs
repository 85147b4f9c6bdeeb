//! Messages as Thunderbird, Outlook and Apple Mail build them. They differ in the order of fields,
//! legacy media types, the spelling or absence of `micalg`, preambles and indefinite lengths.
use super::{found, one, openssl::Openssl};
use crate::{ContentFormat, Encrypted, Signed, Trust, ber::Reader};

/// The message format of one mail program.
struct Mailer {
    name: &'static str,
    content: &'static str,
    message: &'static str,
}

/// `CONTENT` is what is signed, `OBJECT` the signature in base64.
const SIGNED: [Mailer; 5] = [
    Mailer {
        name: "Thunderbird",
        content: "Content-Type: multipart/mixed; boundary=\"------------0ZQk8Wv2\"\n\n--------------0ZQk8Wv2\n\
                  Content-Type: text/plain; charset=UTF-8; format=flowed\nContent-Transfer-Encoding: base64\n\n\
                  RGVhciBjb3VydA==\n\n--------------0ZQk8Wv2--\n",
        message: "Message-ID: <9f0c@law.example>\nDate: Mon, 21 Dec 2026 09:12:44 +0100\nMIME-Version: 1.0\n\
                  User-Agent: Mozilla Thunderbird\nContent-Language: en-US\nTo: clerk@court.example\n\
                  From: Alice <alice@law.example>\nAutocrypt: addr=alice@law.example; keydata=\n \
                  xjMEZ4uF4BYJKwYBBAHaRw8BAQdA\nSubject: Case 7\n\
                  Content-Type: multipart/signed; protocol=\"application/pkcs7-signature\"; micalg=sha-256; \
                  boundary=\"------------ms050507080600030804010607\"\n\n\
                  This is a cryptographically signed message in MIME format.\n\n\
                  --------------ms050507080600030804010607\nCONTENT\n--------------ms050507080600030804010607\n\
                  Content-Type: application/pkcs7-signature; name=\"smime.p7s\"\nContent-Transfer-Encoding: base64\n\
                  Content-Disposition: attachment; filename=\"smime.p7s\"\n\
                  Content-Description: S/MIME Cryptographic Signature\n\nOBJECT\n\
                  --------------ms050507080600030804010607--\n",
    },
    Mailer {
        name: "Outlook",
        content: "Content-Type: multipart/alternative;\n\tboundary=\"----=_NextPart_001_0011_01DC725F.8E1A2B30\"\n\n\n\
                  ------=_NextPart_001_0011_01DC725F.8E1A2B30\nContent-Type: text/plain;\n\tcharset=\"iso-8859-1\"\n\
                  Content-Transfer-Encoding: quoted-printable\n\nDear court,=20\n\n\n\
                  ------=_NextPart_001_0011_01DC725F.8E1A2B30\nContent-Type: text/html;\n\tcharset=\"iso-8859-1\"\n\
                  Content-Transfer-Encoding: quoted-printable\n\n<html><body lang=3DEN>Dear court</body></html>\n\
                  ------=_NextPart_001_0011_01DC725F.8E1A2B30--\n",
        message: "From: \"Alice (Law)\" <alice@law.example>\nTo: \"'Clerk'\" <clerk@court.example>\nSubject: Case 7\n\
                  Date: Mon, 21 Dec 2026 09:12:44 +0100\nMessage-ID: <000f01dc725f$8e1a2b30$aa4e8190$@law.example>\n\
                  MIME-Version: 1.0\nContent-Type: multipart/signed;\n\tprotocol=\"application/x-pkcs7-signature\";\n\
                  \tmicalg=2.16.840.1.101.3.4.2.1;\n\tboundary=\"----=_NextPart_000_0010_01DC725F.8E1A2B30\"\n\
                  X-Mailer: Microsoft Outlook 16.0\nThread-Index: AdxyXx+q\nContent-Language: en-us\n\n\
                  This is a multipart message in MIME format.\n\n------=_NextPart_000_0010_01DC725F.8E1A2B30\nCONTENT\n\
                  ------=_NextPart_000_0010_01DC725F.8E1A2B30\nContent-Type: application/pkcs7-signature;\n\
                  \tname=\"smime.p7s\"\nContent-Transfer-Encoding: base64\nContent-Disposition: attachment;\n\
                  \tfilename=\"smime.p7s\"\n\nOBJECT\n------=_NextPart_000_0010_01DC725F.8E1A2B30--\n",
    },
    Mailer {
        name: "Apple Mail",
        content: "Content-Transfer-Encoding: quoted-printable\nContent-Type: text/plain;\n\tcharset=utf-8\n\n\
                  Dear court=\n\n",
        message: "From: Alice <alice@law.example>\nContent-Type: multipart/signed;\n\
                  \tboundary=\"Apple-Mail=_0D9A7C31-5E0B-4C9E-9C55-6A2C0B7F1E42\";\n\
                  \tprotocol=\"application/pkcs7-signature\";\n\tmicalg=sha-256\n\
                  Mime-Version: 1.0 (Mac OS X Mail 16.0 \\(3826.700.81\\))\nSubject: Case 7\n\
                  Message-Id: <7B1C@law.example>\nDate: Mon, 21 Dec 2026 09:12:44 +0100\nTo: clerk@court.example\n\
                  X-Mailer: Apple Mail (2.3826.700.81)\n\n\n--Apple-Mail=_0D9A7C31-5E0B-4C9E-9C55-6A2C0B7F1E42\n\
                  CONTENT\n--Apple-Mail=_0D9A7C31-5E0B-4C9E-9C55-6A2C0B7F1E42\nContent-Disposition: attachment;\n\
                  \tfilename=smime.p7s\nContent-Type: application/pkcs7-signature;\n\tname=smime.p7s\n\
                  Content-Transfer-Encoding: base64\n\nOBJECT\n--Apple-Mail=_0D9A7C31-5E0B-4C9E-9C55-6A2C0B7F1E42--\n",
    },
    Mailer {
        name: "without micalg and parameters in capitals",
        content: "Content-Type: text/plain\n\nDear court\n",
        message: "From: alice@law.example\nContent-Type: MULTIPART/Signed; BOUNDARY=b; \
                  PROTOCOL=\"APPLICATION/PKCS7-SIGNATURE\"\n\n--b\nCONTENT\n--b\n\
                  Content-Type: Application/X-PKCS7-Signature; name=smime.p7s\nContent-Transfer-Encoding: BASE64\n\n\
                  OBJECT\n--b--\n",
    },
    Mailer {
        name: "protected header fields",
        content: "Content-Type: text/plain; charset=us-ascii; hp=\"clear\"\nFrom: Alice <alice@law.example>\n\
                  Subject: Case 7\n\nDear court\n",
        message: "From: Alice\n <alice@law.example>\nSubject: Case 7\nContent-Type: multipart/signed; boundary=b;\n \
                  protocol=\"application/pkcs7-signature\"; micalg=\"sha-256\"\n\n--b\nCONTENT\n--b\n\
                  Content-Type: application/pkcs7-signature\nContent-Transfer-Encoding: base64\n\nOBJECT\n--b--\n",
    },
];

/// Re-encodes the outer layers of an object with indefinite lengths, as Thunderbird and Apple Mail
/// do (X.690 section 8.1.3.6).
fn without_lengths(object: &[u8]) -> Vec<u8> {
    let mut info = Reader(object).next().unwrap().inside();
    let id = info.next().unwrap();
    let data = info.next().unwrap();
    let data = data.inside().next().unwrap().content;
    let parts: [&[u8]; 5] = [b"\x30\x80", id.whole, b"\xa0\x80\x30\x80", data, &[0; 6]];
    parts.concat()
}

/// Encodes bytes in base64, wrapped into lines.
fn base64(bytes: &[u8]) -> String {
    let text = data_encoding::BASE64.encode(bytes);
    let lines = text.as_bytes().chunks(72).map(String::from_utf8_lossy);
    lines.collect::<Vec<_>>().join("\n")
}

#[test]
fn what_mail_programs_sign_passes_and_changes_are_noticed() {
    let openssl = Openssl::new();
    openssl.person("alice", "rsa:2048", "mail");
    let trust = Trust::default().with_roots(&openssl.read("root.pem")).unwrap();
    for mailer in SIGNED {
        // The line end before the boundary is not signed.
        let content = mailer.content.strip_suffix('\n').unwrap();
        openssl.write("text", content.replace('\n', "\r\n").as_bytes());
        let sign = "cms -sign -binary -outform DER -signer alice.pem -inkey alice.key -certfile root.pem";
        openssl.run(&format!("{sign} -in text -out object"));
        let object = base64(&without_lengths(&openssl.read("object")));
        let message = mailer.message.replace("CONTENT", content);
        let message = message.replace("OBJECT", &object);
        let findings = found("", message.as_bytes(), &trust);
        let (kind, signed, reason) = one(&findings);
        assert_eq!((kind, signed), (ContentFormat::Smime, Signed::Pass), "{}: {reason}", mailer.name);
        let changed = message.replace("ear court", "ear count").replace("RGVhci", "RGVhcm");
        let findings = found("", changed.as_bytes(), &trust);
        assert_eq!(one(&findings).1, Signed::Fail, "{}", mailer.name);
    }
}

#[test]
fn encrypted_and_opaque_signed_messages_of_mail_programs_are_recognised() {
    let openssl = Openssl::new();
    openssl.person("alice", "rsa:2048", "mail");
    openssl.person("clerk", "rsa:2048", "encipher");
    let trust = Trust::default().with_roots(&openssl.read("root.pem")).unwrap();
    openssl.write("text", b"Content-Type: text/plain\r\n\r\nDear court\r\n");
    let encrypt = "cms -encrypt -binary -stream -aes-256-cbc -outform DER";
    openssl.run(&format!("{encrypt} -in text -out encrypted clerk.pem"));
    let sign = "cms -sign -binary -nodetach -outform DER -signer alice.pem -inkey alice.key";
    openssl.run(&format!("{sign} -in text -out signed"));
    let encrypted = "encrypted";
    let signed = "signed";
    for (name, object, fields) in [
        (
            "Thunderbird",
            encrypted,
            "Content-Type: application/pkcs7-mime; name=\"smime.p7m\"; smime-type=enveloped-data\n\
             Content-Transfer-Encoding: base64\nContent-Disposition: attachment; filename=\"smime.p7m\"\n\
             Content-Description: S/MIME Encrypted Message\n",
        ),
        (
            "Outlook",
            encrypted,
            "MIME-Version: 1.0\nContent-Type: application/x-pkcs7-mime;\n\tsmime-type=enveloped-data;\n\
             \tname=\"smime.p7m\"\nContent-Transfer-Encoding: base64\nContent-Disposition: attachment;\n\
             \tfilename=\"smime.p7m\"\n",
        ),
        (
            "Apple Mail",
            encrypted,
            "Content-Disposition: attachment;\n\tfilename=smime.p7m\nContent-Type: application/pkcs7-mime;\n\t\
             smime-type=enveloped-data;\n\tname=smime.p7m\nMime-Version: 1.0 (Mac OS X Mail 16.0 \\(3826.700.81\\))\n\
             Content-Transfer-Encoding: base64\n",
        ),
        (
            "Outlook without clear text",
            signed,
            "MIME-Version: 1.0\nContent-Type: application/x-pkcs7-mime;\n\tsmime-type=signed-data;\n\
             \tname=\"smime.p7m\"\nContent-Transfer-Encoding: base64\nContent-Disposition: attachment;\n\
             \tfilename=\"smime.p7m\"\n",
        ),
        (
            "an old Outlook",
            signed,
            "Content-Type: application/x-pkcs7-mime; name=smime.p7m\nContent-Transfer-Encoding: base64\n",
        ),
    ] {
        let text = format!("{fields}\n{}\n", base64(&openssl.read(object)));
        let findings = found("From: alice@law.example\n", text.as_bytes(), &trust);
        let expected = if object == signed { (Signed::Pass, Encrypted::No) } else { (Signed::None, Encrypted::Yes) };
        let [finding] = &findings[..] else { panic!("{name}: {findings:?}") };
        assert_eq!((finding.signed, finding.encrypted), expected, "{name}");
    }
}

#[test]
fn openpgp_messages_of_thunderbird_are_recognised() {
    let keys = include_bytes!("mailers/alice.key");
    let trust = Trust::default().with_keys(keys).unwrap();
    let signed = include_str!("mailers/thunderbird-signed.eml");
    let findings = found("", signed.as_bytes(), &trust);
    assert_eq!(one(&findings).1, Signed::Pass, "{findings:?}");
    let changed = signed.replace("Dear court", "Dear count");
    assert_eq!(one(&found("", changed.as_bytes(), &trust)).1, Signed::Fail);
    let encrypted = include_bytes!("mailers/thunderbird-encrypted.eml");
    let findings = found("", encrypted, &trust);
    assert_eq!((findings[0].kind, findings[0].encrypted), (ContentFormat::Openpgp, Encrypted::Yes));
}
