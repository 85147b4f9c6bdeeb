//! Signing, encryption and decryption, tested against GnuPG in both directions.
use super::{found, now, one, openssl::Openssl};
use crate::{
    ContentFormat, DecryptionKey, Keyring, OpenpgpKey, Signed, Trust, decrypt, encrypt_openpgp, is_encrypted,
    mime::Entity, sign_openpgp,
};
use std::{fs, process::Command};
use tempfile::TempDir;

const MESSAGE: &str = "Received: from a by b\r\nFrom: alice@law.example\r\nSubject: Case 7\r\n\
                       Content-Type: text/html\r\n\r\n<p>Dear court</p>\r\n-- \r\n.\r\n";

/// A temporary GnuPG home directory.
pub(super) struct Gpg(TempDir);

impl Gpg {
    pub(super) fn new() -> Self {
        Self(tempfile::tempdir().unwrap())
    }

    pub(super) fn try_run(&self, arguments: &str) -> (bool, Vec<u8>) {
        let options = "--batch --yes --quiet --pinentry-mode loopback --trust-model always";
        let passphrase = ["--passphrase", ""];
        let mut command = Command::new("gpg");
        command.args(options.split(' ')).args(passphrase);
        command.args(arguments.split_whitespace());
        command.env("GNUPGHOME", self.0.path());
        let output = command.current_dir(self.0.path()).output().unwrap();
        if !output.status.success() {
            eprintln!("{arguments}: {}", String::from_utf8_lossy(&output.stderr));
        }
        (output.status.success(), output.stdout)
    }

    pub(super) fn run(&self, arguments: &str) -> Vec<u8> {
        let (succeeded, output) = self.try_run(arguments);
        assert!(succeeded, "gpg {arguments}");
        output
    }

    /// Generates a signing key with an encryption subkey.
    pub(super) fn key(&self, name: &str, sign: &str, encrypt: &str) {
        self.run(&format!("--quick-generate-key {name}@law.example {sign} cert,sign 0"));
        let fingerprint = self.fingerprint(name);
        self.run(&format!("--quick-add-key {fingerprint} {encrypt} encr 0"));
    }

    pub(super) fn fingerprint(&self, name: &str) -> String {
        let listed = self.run(&format!("--list-keys --with-colons {name}@law.example"));
        let listed = String::from_utf8(listed).unwrap();
        let print = listed.lines().find_map(|l| l.strip_prefix("fpr:::::::::"));
        print.unwrap().trim_end_matches(':').to_owned()
    }

    /// The revocation certificate that gpg wrote when it generated the key.
    pub(super) fn revocation(&self, name: &str) -> Vec<u8> {
        let file = format!("openpgp-revocs.d/{}.rev", self.fingerprint(name));
        let text = fs::read_to_string(self.0.path().join(file)).unwrap();
        text.replace(":-----BEGIN", "-----BEGIN").into_bytes()
    }

    /// A PGP/MIME message from `name`, with the signature that gpg makes with these options.
    pub(super) fn signed(&self, name: &str, options: &str) -> Vec<u8> {
        const CONTENT: &str = "Content-Type: text/plain\r\n\r\nDear court\r\n";
        self.write("content", CONTENT.as_bytes());
        let signature =
            self.run(&format!("{options} --local-user {name}@law.example --armor --output - --detach-sign content"));
        let signature = String::from_utf8(signature).unwrap();
        format!(
            "From: {name}@law.example\r\nContent-Type: multipart/signed; boundary=b;\r\n \
             protocol=\"application/pgp-signature\"\r\n\r\n--b\r\n{CONTENT}\r\n--b\r\n\
             Content-Type: application/pgp-signature\r\n\r\n{signature}\r\n--b--\r\n"
        )
        .into_bytes()
    }

    /// Whether gpg calls the signature of a PGP/MIME message good, and its key valid.
    pub(super) fn verifies(&self, message: &[u8]) -> bool {
        let [content, signature] = parts(message);
        self.write("content", &content);
        self.write("signature", &signature);
        let (_, status) = self.try_run("--status-fd 1 --verify signature content");
        String::from_utf8_lossy(&status).contains("] GOODSIG ")
    }

    pub(super) fn write(&self, file: &str, bytes: &[u8]) {
        fs::write(self.0.path().join(file), bytes).unwrap();
    }

    pub(super) fn secret(&self, name: &str) -> OpenpgpKey {
        let file = self.run(&format!("--armor --export-secret-keys {name}@law.example"));
        OpenpgpKey::read(&file).unwrap()
    }
}

impl Drop for Gpg {
    fn drop(&mut self) {
        let mut command = Command::new("gpgconf");
        let _ = command.args(["--kill", "all"]).env("GNUPGHOME", self.0.path()).output();
    }
}

const KINDS: [(&str, &str, &str); 4] = [
    ("rsa", "rsa2048", "rsa2048"),
    ("ed", "ed25519", "cv25519"),
    ("small", "nistp256", "nistp256"),
    ("large", "nistp384", "nistp521"),
];

pub(super) fn parts(message: &[u8]) -> [Vec<u8>; 2] {
    let entity = Entity::parse(message);
    let content_type = entity.content_type().unwrap();
    let boundary = content_type.parameter("boundary").unwrap();
    let parts: Vec<_> = entity.parts(boundary).unwrap();
    [parts[0].to_vec(), Entity::parse(parts[1]).body.to_vec()]
}

#[test]
fn gnupg_verifies_and_decrypts_our_messages_for_every_key_type() {
    let gpg = Gpg::new();
    for (name, sign, encrypt) in KINDS {
        gpg.key(name, sign, encrypt);
        let signed = sign_openpgp(MESSAGE.as_bytes(), &gpg.secret(name), now()).unwrap();
        let [content, signature] = parts(&signed);
        gpg.write("content", &content);
        gpg.write("signature", &signature);
        gpg.run("--verify signature content");
        let text = String::from_utf8(content).unwrap();
        assert!(
            text.starts_with(
                "From: alice@law.example\r\nSubject: Case 7\r\nContent-Type: text/html;\r\n\thp=\"clear\"\r\n"
            ),
            "{text}"
        );
        let trust = Trust::default().with_keys(&gpg.run("--export")).unwrap();
        let from = String::from_utf8(signed.clone()).unwrap();
        let from = from.replace("alice@", &format!("{name}@"));
        assert_eq!(one(&found("", from.as_bytes(), &trust)).1, Signed::Fail, "changed");
        let mine = MESSAGE.replace("alice@", &format!("{name}@"));
        let mine = sign_openpgp(mine.as_bytes(), &gpg.secret(name), now()).unwrap();
        assert_eq!(one(&found("", &mine, &trust)).1, Signed::Pass, "{name}");

        let keys = Keyring::read(&gpg.run("--armor --export")).unwrap();
        let key = keys.find(&format!("{name}@LAW.example"), now()).unwrap();
        let encrypted = encrypt_openpgp(&signed, &[key]).unwrap();
        assert!(is_encrypted(&encrypted));
        assert!(!String::from_utf8_lossy(&encrypted).contains("court"));
        gpg.write("message", &parts(&encrypted)[1]);
        let open = gpg.run("--decrypt message");
        assert!(open.starts_with(b"Content-Type: multipart/signed"));
        let (kind, open) = decrypt(&encrypted, None, Some(&gpg.secret(name))).unwrap();
        assert_eq!((kind, &open), (ContentFormat::Openpgp, &signed), "{name}");
    }
    let keys = Keyring::read(&gpg.run("--export")).unwrap();
    let all: Vec<_> =
        KINDS.iter().map(|(name, ..)| keys.find(&format!("{name}@law.example"), now()).unwrap()).collect();
    let encrypted = encrypt_openpgp(MESSAGE.as_bytes(), &all).unwrap();
    for (name, ..) in KINDS {
        assert!(decrypt(&encrypted, None, Some(&gpg.secret(name))).is_some(), "{name}");
    }
    assert!(keys.find("eve@law.example", now()).is_none());
}

/// Builds an encrypted message as mail programs do, with the subject inside.
pub(super) fn pgp_mime(text: &[u8]) -> Vec<u8> {
    let head = "From: bob@x.example\r\nSubject: ...\r\nMIME-Version: 1.0\r\n\
                Content-Type: multipart/encrypted;\r\n protocol=\"application/pgp-encrypted\"; boundary=b\r\n\r\n\
                --b\r\nContent-Type: application/pgp-encrypted\r\n\r\nVersion: 1\r\n\r\n--b\r\n\
                Content-Type: application/octet-stream\r\n\r\n";
    let text = String::from_utf8(text.to_vec()).unwrap().replace('\n', "\r\n");
    format!("{head}{text}\r\n--b--\r\n").into_bytes()
}

#[test]
fn texts_that_gnupg_signs_are_verified_in_every_form() {
    let gpg = Gpg::new();
    gpg.key("alice", "ed25519", "cv25519");
    let trust = Trust::default().with_keys(&gpg.run("--export")).unwrap();
    let text = "Dear court, \n- From Genève\n\n-- \nAlice\n";
    for (ends, options) in [
        ("\n", "--clearsign"),
        ("\n", "--sign"),
        ("\n", "--sign --textmode --compress-algo bzip2"),
        ("\n", "--sign --textmode --compress-algo none"),
        ("\r\n", "--sign --compress-algo zlib"),
    ] {
        gpg.write("text", text.replace('\n', ends).as_bytes());
        let signed = gpg.run(&format!("{options} --armor --output - text"));
        let result = |from: &str, signed: &[u8]| {
            let fields = format!("From: {from}@law.example\nContent-Transfer-Encoding: 8bit\n\n");
            let findings = found(&fields, signed, &trust);
            let (kind, signed, reason) = one(&findings);
            assert!(kind == ContentFormat::Openpgp && reason.starts_with("inline: "), "{reason}");
            (signed, reason.to_owned())
        };
        let (pass, why) = result("alice", &signed);
        let expected = if options.contains("bzip2") { Signed::Permerror } else { Signed::Pass };
        assert_eq!(pass, expected, "{options}: {why}");
        if expected == Signed::Pass {
            assert_eq!(result("eve", &signed).0, Signed::Policy);
            let mut damaged = signed;
            let at = damaged.len() / 2;
            damaged[at] = if damaged[at] == b'A' { b'B' } else { b'A' };
            assert_ne!(result("alice", &damaged).0, Signed::Pass, "{options}");
        }
    }
}

#[test]
fn what_gnupg_encrypts_is_decrypted_and_keeps_its_signature() {
    let gpg = Gpg::new();
    gpg.key("court", "ed25519", "cv25519");
    gpg.key("bob", "rsa2048", "rsa2048");
    gpg.key("other", "ed25519", "cv25519");
    let inside = "Subject: Case 7\r\nContent-Type: text/plain\r\n\r\nDear court\r\n-- \r\nBob\r\n";
    gpg.write("content", inside.as_bytes());
    let court = gpg.secret("court");
    for (options, signed) in [
        ("--encrypt", false),
        ("--encrypt --hidden-recipient bob@law.example --compress-algo zip", false),
        ("--encrypt --sign --local-user bob@law.example", true),
    ] {
        let text = gpg.run(&format!("{options} --armor --recipient court@law.example --output - content"));
        let message = pgp_mime(&text);
        let (kind, open) = decrypt(&message, None, Some(&court)).unwrap();
        assert_eq!(kind, ContentFormat::Openpgp);
        let open = String::from_utf8(open).unwrap();
        let head = "From: bob@x.example\r\nSubject: Case 7\r\nMIME-Version: 1.0\r\nContent-Type: ";
        assert!(open.starts_with(head), "{options}: {open}");
        assert!(open.contains("\r\nDear court\r\n-- \r\nBob\r\n"), "{open}");
        if signed {
            let [content, signature] = parts(open.as_bytes());
            assert_eq!(content, inside.as_bytes());
            gpg.write("signature", &signature);
            gpg.run("--verify signature content");
        } else {
            assert!(open.ends_with("Content-Type: text/plain\r\n\r\nDear court\r\n-- \r\nBob\r\n"));
        }
        assert!(decrypt(&message, None, Some(&gpg.secret("other"))).is_none());
        let at = message.len() - 200;
        let mut damaged = message;
        damaged[at] = if damaged[at] == b'A' { b'B' } else { b'A' };
        assert!(decrypt(&damaged, None, Some(&court)).is_none());
    }
}

#[test]
fn what_openssl_encrypts_is_decrypted() {
    let openssl = Openssl::new();
    openssl.person("court", "rsa:2048", "mail");
    openssl.person("other", "rsa:2048", "encipher");
    let key = |name: &str| {
        let read = |end: &str| openssl.read(&format!("{name}.{end}"));
        DecryptionKey::from_pem(&read("pem"), &read("key")).unwrap()
    };
    let text = "Content-Type: text/plain\r\n\r\nDear court\r\n";
    for options in [
        "-aes128",
        "-aes-256-cbc -keyid",
        "-aes-256-gcm",
        "-aes-256-cbc -recip other.pem -recip court.pem -keyopt rsa_padding_mode:oaep",
        "-aes-256-cbc -recip court.pem -keyopt rsa_padding_mode:oaep -keyopt rsa_oaep_md:sha256",
    ] {
        let recipient = if options.contains("-recip") { "" } else { "court.pem" };
        let message = openssl.cms(text, &format!("-encrypt -binary -subject x {options} {recipient}"));
        let message = crate::as_sent(&message).into_owned();
        let (kind, open) = decrypt(&message, Some(&key("court")), None).expect(options);
        let open = String::from_utf8(open).unwrap();
        assert!(kind == ContentFormat::Smime && open.starts_with("Subject: x\r\nMIME-Version: 1.0\r\n"));
        assert!(open.ends_with(text), "{open}");
        let at = message.len() - 40;
        let mut damaged = message.clone();
        damaged[at] = if damaged[at] == b'A' { b'B' } else { b'A' };
        let open = decrypt(&damaged, Some(&key("court")), None);
        assert!(open.is_none_or(|(_, open)| !open.ends_with(text.as_bytes())), "{options}");
        if !options.contains("other") {
            assert!(decrypt(&message, Some(&key("other")), None).is_none(), "{options}");
        }
    }
}

#[test]
fn what_openssl_encrypts_for_elliptic_curve_keys_is_decrypted() {
    let openssl = Openssl::new();
    openssl.person("other", "rsa:2048", "encipher");
    let text = "Content-Type: text/plain\r\n\r\nDear court\r\n";
    for curve in ["P-256", "P-384", "P-521"] {
        openssl.person("court", &format!("ec:{curve}"), "agree");
        openssl.person("stranger", &format!("ec:{curve}"), "agree");
        let key = |name: &str| {
            let read = |end: &str| openssl.read(&format!("{name}.{end}"));
            DecryptionKey::from_pem(&read("pem"), &read("key")).unwrap()
        };
        for options in [
            "-aes128 court.pem",
            "-aes-256-cbc -keyid court.pem",
            "-aes-256-gcm court.pem",
            "-aes-256-cbc -recip other.pem -recip court.pem -keyopt ecdh_kdf_md:sha256",
            "-aes-256-cbc -recip court.pem -keyopt ecdh_kdf_md:sha512 -keyopt ecdh_cofactor_mode:0",
        ] {
            let message = openssl.cms(text, &format!("-encrypt -binary -subject x {options}"));
            let message = crate::as_sent(&message).into_owned();
            let (_, open) = decrypt(&message, Some(&key("court")), None).expect(options);
            assert!(open.ends_with(text.as_bytes()), "{curve} {options}");
            assert!(decrypt(&message, Some(&key("stranger")), None).is_none());
        }
    }
}

#[test]
fn unusable_openpgp_keys_are_refused_with_the_remedy() {
    let gpg = Gpg::new();
    gpg.key("alice", "ed25519", "cv25519");
    let public = gpg.run("--armor --export");
    let secret = gpg.run("--armor --export-secret-keys");
    gpg.run("--passphrase x --quick-generate-key locked@law.example ed25519 sign 0");
    let locked = gpg.run("--passphrase x --armor --export-secret-keys locked@law.example");
    for (file, word) in [
        (&public[..], "--export-secret-keys"),
        (b"", "--export-secret-keys"),
        (&secret[..secret.len() - 60], "cut off"),
        (&locked, "has a passphrase"),
    ] {
        let error = OpenpgpKey::read(file).unwrap_err().to_string();
        assert!(error.contains(word), "{error}");
    }
    let windows = String::from_utf8(secret).unwrap().replace('\n', "\r\n");
    let windows = [b"\xef\xbb\xbf", windows.as_bytes()].concat();
    let key = OpenpgpKey::read(&windows).unwrap();
    assert!(key.can_decrypt() && key.check_signing(now()).is_ok());
    gpg.run("--quick-generate-key signs@law.example ed25519 sign 0");
    let error = Keyring::read(&gpg.run("--export signs@law.example")).unwrap_err();
    assert!(error.to_string().contains("OpenPGP key 1, signs@law.example: mail can"), "{error}");
}
