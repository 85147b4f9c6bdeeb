//! Chunked encryption against the programs of Debian 13: the format of RFC 9580 with Sequoia, and
//! the OCB packet with GnuPG.
use super::{found, gpg::pgp_mime, one};
use crate::{
    Keyring, OpenpgpKey, Signed, Trust, armor, decrypt, encrypt_openpgp, mime::Entity, sign_openpgp, tests::now,
};
use std::{
    fs,
    path::PathBuf,
    process::{Command, Stdio},
};
use tempfile::TempDir;

/// A program, with a temporary directory for its files.
struct Program(PathBuf, TempDir);

impl Program {
    /// Returns `None` if the program cannot be fetched, with the reason on standard error.
    fn find(name: &str) -> Option<Self> {
        const NOT_TO_BE_HAD: i32 = 77;
        let unpack = concat!(env!("CARGO_MANIFEST_DIR"), "/../../../tests/interop/debian-13/unpack");
        let mut unpack = Command::new(unpack);
        let unpacked = unpack.arg(name).stderr(Stdio::inherit()).output().unwrap();
        if unpacked.status.code() == Some(NOT_TO_BE_HAD) {
            return None;
        }
        assert!(unpacked.status.success());
        let root = PathBuf::from(String::from_utf8(unpacked.stdout).unwrap().trim());
        Some(Self(root.join("start"), tempfile::tempdir().unwrap()))
    }

    fn write(&self, file: &str, bytes: &[u8]) {
        fs::write(self.1.path().join(file), bytes).unwrap();
    }

    /// Runs the program and returns its output. `input` names a file in its directory.
    fn run(&self, arguments: &str, input: &str) -> Vec<u8> {
        let mut command = Command::new(&self.0);
        command.args(arguments.split_whitespace());
        command.current_dir(self.1.path()).env("GNUPGHOME", self.1.path());
        if !input.is_empty() {
            command.stdin(fs::File::open(self.1.path().join(input)).unwrap());
        }
        let output = command.output().unwrap();
        let errors = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success(), "{arguments}: {errors}");
        output.stdout
    }
}

/// A message that is longer than one chunk.
fn letter() -> Vec<u8> {
    let text = "Dear court\r\n".repeat(50_001);
    format!("From: court@law.example\r\nContent-Type: text/plain\r\n\r\n{text}").into_bytes()
}

/// Extracts the armored block from a PGP/MIME message.
fn inside(message: &[u8]) -> Vec<u8> {
    let entity = Entity::parse(message);
    let content_type = entity.content_type().unwrap();
    let parts = entity.parts(content_type.parameter("boundary").unwrap());
    Entity::parse(parts.unwrap()[1]).body.to_vec()
}

#[test]
fn rfc9580_sequoia_and_we_read_each_other_in_chunks() {
    let Some(sqop) = Program::find("sqop") else {
        return;
    };
    let letter = letter();
    let content = letter.split_at(letter.iter().position(|b| *b == b'\n').unwrap() + 1).1;
    let mut all = Vec::new();
    for profile in ["rfc4880", "draft-koch-eddsa-for-openpgp-00", "rfc9580"] {
        let arguments = format!("generate-key --profile={profile} <court@law.example>");
        let secret = sqop.run(&arguments, "");
        sqop.write(profile, &secret);
        let public = sqop.run("extract-cert", profile);
        sqop.write("public", &public);
        let key = Keyring::read(&public).unwrap().find("court@law.example", now());
        all.extend(key.clone());
        let encrypted = encrypt_openpgp(&letter, &[key.unwrap()]).unwrap();
        sqop.write("message", &inside(&encrypted));
        let block = &armor::decode(&inside(&encrypted), armor::MESSAGE).unwrap()[0];
        assert_eq!(block[if block[1] < 192 { 2 } else { 3 }], 6, "as the key asks for");
        let open = sqop.run(&format!("decrypt {profile}"), "message");
        assert!(open == content, "{profile}");

        sqop.write("content", content);
        let signature = sqop.run(&format!("sign {profile}"), "content");
        let signed = format!(
            "From: court@law.example\r\nContent-Type: multipart/signed; protocol=\"application/pgp-signature\"; \
             boundary=b\r\n\r\n--b\r\n{}\r\n--b\r\nContent-Type: application/pgp-signature\r\n\r\n{}\r\n--b--\r\n",
            str::from_utf8(content).unwrap(),
            str::from_utf8(&signature).unwrap()
        );
        let trust = Trust::default().with_keys(&public).unwrap();
        let findings = found("", signed.as_bytes(), &trust);
        assert_eq!(one(&findings).1, Signed::Pass, "{profile}: {findings:?}");

        if profile == "rfc9580" {
            let why = OpenpgpKey::read(&secret).unwrap_err().to_string();
            assert!(why.contains("version 4"), "{why}");
            continue;
        }
        let secret = OpenpgpKey::read(&secret).unwrap();
        let theirs = sqop.run("encrypt --profile=rfc9580 public", "content");
        for message in [encrypted, pgp_mime(&theirs)] {
            let (_, open) = decrypt(&message, None, Some(&secret)).expect(profile);
            assert!(open.ends_with(content));
            let mut damaged = message.clone();
            let at = message.len() / 2;
            damaged[at] = if damaged[at] == b'A' { b'B' } else { b'A' };
            assert!(decrypt(&damaged, None, Some(&secret)).is_none());
        }
        let signed = sign_openpgp(&letter, &secret, now()).unwrap();
        let findings = found("", &signed, &trust);
        assert_eq!(one(&findings).1, Signed::Pass, "{profile}: {findings:?}");
    }
    let encrypted = encrypt_openpgp(&letter, &all).unwrap();
    sqop.write("message", &inside(&encrypted));
    for profile in ["rfc4880", "rfc9580"] {
        assert!(sqop.run(&format!("decrypt {profile}"), "message") == content);
    }
}

#[test]
fn the_ocb_packet_of_newer_gnupg_is_decrypted() {
    let (Some(sqop), Some(gpg)) = (Program::find("sqop"), Program::find("gpg")) else {
        return;
    };
    let secret = sqop.run("generate-key --profile=rfc4880 <court@law.example>", "");
    sqop.write("secret", &secret);
    gpg.write("public", &sqop.run("extract-cert", "secret"));
    gpg.write("content", &letter());
    let options = "--batch --quiet --trust-model always --chunk-size 16 --force-ocb --armor";
    let text = gpg.run(&format!("{options} --recipient-file public --encrypt"), "content");
    let secret = OpenpgpKey::read(&secret).unwrap();
    let (_, open) = decrypt(&pgp_mime(&text), None, Some(&secret)).unwrap();
    assert!(open.ends_with("Dear court\r\n".repeat(50_001).as_bytes()));
}
