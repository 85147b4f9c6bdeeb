//! The files are made by `openpgp/make.sh` with GnuPG; those of version 6 are from RFC 9580
//! appendix A.
use super::{found, one};
use crate::{ContentFormat, Encrypted, Signed, Trust};

const KEYS: &[u8] = include_bytes!("openpgp/keys.asc");
const CONTENT: &str = "Content-Type: text/plain\n\nDear court,\n-- \nAlice  ";

fn trust() -> Trust {
    Trust::default().with_keys(KEYS).unwrap()
}

/// Builds a signed PGP/MIME message.
fn signed(content: &str, signature: &str) -> Vec<u8> {
    format!(
        "Content-Type: multipart/signed; micalg=pgp-sha256;\n protocol=\"application/pgp-signature\"; boundary=b\n\n\
         --b\n{content}\n--b\nContent-Type: application/pgp-signature; name=signature.asc\n\n{signature}\n--b--\n"
    )
    .into_bytes()
}

#[test]
fn signatures_of_gnupg_get_the_same_result_as_in_gnupg() {
    for (owner, signature, result, word) in [
        ("rsa", include_str!("openpgp/rsa.asc"), Signed::Pass, "holds"),
        ("rsa", include_str!("openpgp/rsa-text.asc"), Signed::Pass, "holds"),
        ("ed25519", include_str!("openpgp/ed25519.asc"), Signed::Pass, "holds"),
        ("p256", include_str!("openpgp/p256.asc"), Signed::Pass, "holds"),
        ("subkey", include_str!("openpgp/subkey.asc"), Signed::Pass, "holds"),
        ("p256", include_str!("openpgp/rsa.asc"), Signed::Policy, "not that of p256@law.example"),
        ("rsa", include_str!("openpgp/rsa-sha1.asc"), Signed::Policy, "SHA-1"),
        ("short", include_str!("openpgp/short.asc"), Signed::Policy, "1024 bits"),
        ("expired", include_str!("openpgp/expired.asc"), Signed::Policy, "expired"),
        ("revoked", include_str!("openpgp/revoked.asc"), Signed::Policy, "revoked"),
    ] {
        let from = format!("From: <{owner}@law.example>\n");
        let findings = found(&from, &signed(CONTENT, signature), &trust());
        let (kind, signed_as, reason) = one(&findings);
        assert_eq!((kind, signed_as), (ContentFormat::Openpgp, result), "{owner}: {reason}");
        assert!(reason.contains(word), "{owner}: {reason}");
        let unknown = found(&from, &signed(CONTENT, signature), &Trust::default());
        assert_eq!(one(&unknown).1, Signed::Neutral);
        if result == Signed::Pass {
            let changed = found(&from, &signed(&CONTENT.replace("court", "count"), signature), &trust());
            assert_eq!(one(&changed).1, Signed::Fail, "{owner}");
        }
    }
}

#[test]
fn rfc9580_version_6_keys_and_signatures_are_read() {
    let keys = include_bytes!("openpgp/rfc9580-a3");
    let message = include_str!("openpgp/rfc9580-a6");
    let known = Trust::default().with_keys(keys).unwrap();
    let findings = found("From: a@b.example\n\n", message.as_bytes(), &known);
    // The key of the example has no name.
    assert_eq!(one(&findings).1, Signed::Policy);
    assert!(one(&findings).2.contains("the key is not that of a@b.example"));
    let changed = message.replace("tofu", "tofi");
    assert_eq!(one(&found("From: a@b.example\n\n", changed.as_bytes(), &known)).1, Signed::Fail);
}

#[test]
fn a_signed_text_has_to_be_all_of_the_text() {
    let text = include_str!("openpgp/cleartext.asc");
    let from = "From: ed25519@law.example\n\n";
    let result = |text: &str| one(&found(from, text.as_bytes(), &trust())).1;
    assert_eq!(result(text), Signed::Pass);
    assert_eq!(result(&text.replace("Dear", "dear")), Signed::Fail);
    assert_eq!(result(&format!("Pay 7\n{text}")), Signed::Policy);
    assert_eq!(result(&format!("{text}Pay 7\n")), Signed::Policy);
    assert_eq!(result(&text.replace("Hash: ", "Pay: 7\nHash: ")), Signed::Permerror);
}

#[test]
fn encryption_without_integrity_protection_is_weak() {
    let new = include_str!("openpgp/encrypted.asc");
    for (text, encrypted) in [
        (new, Encrypted::Yes),
        (include_str!("openpgp/encrypted-old.asc"), Encrypted::Weak),
        (include_str!("openpgp/packed.asc"), Encrypted::No),
    ] {
        let findings = found("From: a@b.example\n\n", text.as_bytes(), &trust());
        assert_eq!((findings[0].kind, findings[0].encrypted), (ContentFormat::Openpgp, encrypted));
        let mime = format!(
            "Content-Type: multipart/encrypted; protocol=\"application/pgp-encrypted\"; boundary=b\n\n--b\n\
             Content-Type: application/pgp-encrypted\n\nVersion: 1\n\n--b\nContent-Type: application/octet-stream\n\n\
             {text}\n--b--\n"
        );
        assert_eq!(found("", mime.as_bytes(), &trust())[0].encrypted, encrypted);
    }
}

#[test]
fn a_file_without_a_key_is_refused_with_the_remedy() {
    let text = std::str::from_utf8(KEYS).unwrap();
    for (file, word) in [("", "gpg --export"), (&text[..900], "cut off")] {
        let error = Trust::default().with_keys(file.as_bytes()).unwrap_err();
        assert!(error.to_string().contains(word), "{error}");
    }
    let utf16: Vec<u8> = [0xfeff].into_iter().chain(text.encode_utf16()).flat_map(u16::to_le_bytes).collect();
    assert!(Trust::default().with_keys(&utf16).is_ok(), "saved by PowerShell");
    assert!(Trust::default().with_keys(text.replace('\n', "\r\n").as_bytes()).is_ok());
}

#[test]
fn armor_is_read_as_people_paste_it() {
    let keys = str::from_utf8(KEYS).unwrap();
    let message = signed(CONTENT, include_str!("openpgp/ed25519.asc"));
    for pasted in [
        keys.replace('\n', "\n    "),
        keys.replacen("\n\n", "\n\nComment: from our web site\n", 1),
        keys.replacen("\n\n", "\n\u{a0}\n", 1),
    ] {
        let trust = Trust::default().with_keys(pasted.as_bytes()).unwrap();
        let findings = found("From: ed25519@law.example\n", &message, &trust);
        assert_eq!(one(&findings).1, Signed::Pass, "{pasted}");
    }
}
