//! Valid and damaged signatures get the same verdict as from openssl, gpgsm, gpg, sq and rnp.
use super::{found, now, one, openssl::Openssl};
use crate::{Signed, Trust, armor, as_sent, check};
use data_encoding::BASE64;
use std::{path::Path, process::Command};

const TEXT: &str = "Content-Type: text/plain\r\n\r\nDear court,\r\n-- \r\nAlice  ";

/// A multipart/signed message around [`TEXT`] or something like it.
fn message(from: &str, protocol: &str, content: &[u8], signature: &str) -> Vec<u8> {
    let head =
        format!("From: {from}\r\nContent-Type: multipart/signed; protocol=\"{protocol}\"; boundary=b\r\n\r\n--b\r\n");
    let tail = format!("\r\n--b\r\nContent-Type: {protocol}\r\n{signature}\r\n--b--\r\n").into_bytes();
    [head.as_bytes(), content, &tail].concat()
}

fn flipped(bytes: &[u8], at: usize) -> Vec<u8> {
    let mut changed = bytes.to_vec();
    changed[at] ^= 1;
    changed
}

/// Returns the offset after the last occurrence of `mark`.
fn behind(object: &[u8], mark: &[u8]) -> usize {
    memchr::memmem::rfind(object, mark).unwrap() + mark.len()
}

/// A gpgsm home that trusts a root. Dropping it stops its agent.
struct Gpgsm(tempfile::TempDir);

impl Gpgsm {
    fn new(openssl: &Openssl) -> Self {
        let home = tempfile::tempdir().unwrap();
        let root = openssl.path().join("root.pem");
        let print = ["x509", "-noout", "-fingerprint", "-sha1", "-in"];
        let print = Command::new("openssl").args(print).arg(&root).output();
        let print = String::from_utf8(print.unwrap().stdout).unwrap();
        let (_, digits) = print.trim().split_once('=').unwrap();
        std::fs::write(home.path().join("trustlist.txt"), format!("{digits} S relax\n")).unwrap();
        let this = Self(home);
        assert!(this.run(&["--import", root.to_str().unwrap()], Path::new(".")));
        this
    }

    fn run(&self, arguments: &[&str], directory: &Path) -> bool {
        let mut command = Command::new("gpgsm");
        command.args(["--batch", "--disable-dirmngr", "--disable-crl-checks"]);
        command.args(arguments).env("GNUPGHOME", self.0.path());
        let output = command.current_dir(directory).output().unwrap();
        output.status.success()
    }
}

impl Drop for Gpgsm {
    fn drop(&mut self) {
        let mut command = Command::new("gpgconf");
        command.args(["--kill", "all"]);
        let _ = command.env("GNUPGHOME", self.0.path()).status();
    }
}

#[test]
fn openssl_and_gpgsm_agree_about_every_algorithm_and_every_damaged_part() {
    let openssl = Openssl::new();
    let gpgsm = Gpgsm::new(&openssl);
    let trust = Trust::default().with_roots(&openssl.read("root.pem")).unwrap();
    let verify = "cms -verify -binary -inform DER -in object -content text -CAfile root.pem -out /dev/null";
    for (key, options) in [
        ("rsa:2048", "-md sha256"),
        ("rsa:2048", "-md sha384"),
        ("rsa:3072", "-md sha512"),
        ("rsa:2048", "-md sha256 -keyopt rsa_padding_mode:pss -keyopt rsa_pss_saltlen:digest"),
        ("ec:P-256", "-md sha256"),
        ("ec:P-384", "-md sha384"),
        ("ec:P-521", "-md sha512"),
    ] {
        openssl.person("alice", key, "mail");
        openssl.write("text", TEXT.as_bytes());
        let sign = "cms -sign -binary -outform DER -in text -out object";
        openssl.run(&format!("{sign} -signer alice.pem -inkey alice.key {options}"));
        let object = openssl.read("object");
        // The digest among the signed attributes (RFC 8551 section 2.5): its name, and the head of
        // a set.
        let digest = behind(&object, b"\x2a\x86\x48\x86\xf7\x0d\x01\x09\x04") + 4;
        let address = behind(&object, b"alice@law");
        let last = object.len() - 1;
        for (part, text, object) in [
            ("nothing", TEXT.as_bytes().to_vec(), object.clone()),
            ("content", flipped(TEXT.as_bytes(), 30), object.clone()),
            ("digest", TEXT.into(), flipped(&object, digest)),
            ("certificate", TEXT.into(), flipped(&object, address)),
            ("signature", TEXT.into(), flipped(&object, last)),
        ] {
            openssl.write("text", &text);
            openssl.write("object", &object);
            let encoded = format!("Content-Transfer-Encoding: base64\r\n\r\n{}", BASE64.encode(&object));
            let sent = message("alice@law.example", "application/pkcs7-signature", &text, &encoded);
            let findings = check(&sent, &trust, now());
            let passes = one(&findings).1 == Signed::Pass;
            let what = format!("{key} {options}, changed: {part}: {findings:?}");
            assert_eq!(passes, part == "nothing", "{what}");
            assert_eq!(passes, openssl.try_run("", verify), "openssl: {what}");
            // gpgsm 2.2 reads no digest with P-521, and prefers the certificate that came with an
            // earlier message.
            if key != "ec:P-521" && part != "certificate" {
                let accepted = gpgsm.run(&["--verify", "object", "text"], openssl.path());
                assert_eq!(passes, accepted, "gpgsm: {what}");
            }
        }
    }
}

#[test]
fn openssl_agrees_about_whose_signature_counts_and_when() {
    const YEARS: u64 = 20 * 366 * 86_400;
    let openssl = Openssl::new();
    let other_ca = Openssl::new();
    for (name, extensions) in [("alice", "mail"), ("alice-web", "web"), ("bob", "mail")] {
        openssl.person(name, "ec:P-256", extensions);
    }
    for (signer, root, at, result) in [
        ("alice", &openssl, now(), Signed::Pass),
        ("bob", &openssl, now(), Signed::Policy),
        ("alice-web", &openssl, now(), Signed::Policy),
        ("alice", &openssl, now() + YEARS, Signed::Policy),
        ("alice", &other_ca, now(), Signed::Neutral),
    ] {
        let sent = openssl.cms(
            "Content-Type: text/plain\n\nDear court\n",
            &format!("-sign -signer {signer}.pem -inkey {signer}.key"),
        );
        let trust = Trust::default().with_roots(&root.read("root.pem")).unwrap();
        let sent = [b"From: alice@law.example\n".to_vec(), sent].concat();
        let findings = check(&as_sent(&sent), &trust, at);
        assert_eq!(one(&findings).1, result, "{signer}: {findings:?}");
        let root = root.path().join("root.pem");
        let verify = format!(
            "cms -verify -in message -CAfile {} -attime {at} -verify_email alice@law.example -out /dev/null",
            root.display()
        );
        let accepted = openssl.try_run("", &verify);
        assert_eq!(accepted, result == Signed::Pass, "{signer}: {findings:?}");
    }
}

/// Whether gpg, sq and rnp call a signature over `content` good, if they know only `key`.
fn verdicts(directory: &Path, key: &Path, signature: &[u8], content: &[u8]) -> [bool; 3] {
    std::fs::write(directory.join("signature"), signature).unwrap();
    std::fs::write(directory.join("content"), content).unwrap();
    let run = |program: &str, arguments: &[&str]| {
        let mut command = Command::new(program);
        command.args(arguments).current_dir(directory);
        command.output().unwrap()
    };
    let key = key.to_str().unwrap();
    let home = tempfile::tempdir_in(directory).unwrap();
    let home = home.path().to_str().unwrap();
    let gpg = ["--homedir", home, "--no-autostart", "--batch"];
    run("gpg", &[&gpg[..], &["--import", key]].concat());
    let verify = ["--status-fd", "1", "--verify", "signature", "content"];
    let gpg = run("gpg", &[&gpg[..], &verify].concat());
    let sq = ["verify", "--signer-cert", key, "--detached", "signature"];
    let sq = run("sq", &[&sq[..], &["content"]].concat());
    let rnp = ["--homedir", home, "--keyfile", key, "--source", "content"];
    let rnp = run("rnp", &[&rnp[..], &["--verify", "signature"]].concat());
    [String::from_utf8_lossy(&gpg.stdout).contains("] GOODSIG "), sq.status.success(), rnp.status.success()]
}

/// The files are made by `agreement/make.sh`.
#[test]
fn gpg_sq_and_rnp_agree_about_every_algorithm_and_every_damaged_part() {
    let directory = tempfile::tempdir().unwrap();
    let files = Path::new(env!("CARGO_MANIFEST_DIR")).join("src/tests/agreement");
    let file = |name: &str, kind: &str| files.join(format!("{name}.{kind}"));
    let judge = |name: &str, key: &str, signature: &[u8], content: &[u8]| {
        let armored = format!(
            "\r\n-----BEGIN PGP SIGNATURE-----\r\n\r\n{}\r\n-----END PGP SIGNATURE-----",
            BASE64.encode(signature)
        );
        let keys = std::fs::read(file(key, "key")).unwrap();
        let from = format!("{name}@law.example");
        let sent = message(&from, "application/pgp-signature", content, &armored);
        let trust = Trust::default().with_keys(&keys).unwrap();
        let result = one(&found("", &sent, &trust)).1;
        let accepted = verdicts(directory.path(), &file(key, "key"), signature, content);
        (result, accepted)
    };
    let signature = |name: &str| {
        let text = std::fs::read(file(name, "sig")).unwrap();
        armor::decode(&text, armor::SIGNATURE).unwrap().remove(0)
    };
    for name in ["rsa2048", "rsa3072", "rsa4096", "ed25519", "p256", "p384", "p521"] {
        let good = signature(name);
        let yes = (Signed::Pass, [true; 3]);
        assert_eq!(judge(name, name, &good, TEXT.as_bytes()), yes, "{name}");
        // Change the last byte of the creation time (RFC 9580 section 5.2.3.11), which gpg writes
        // after the issuer's fingerprint.
        let time = behind(&good[..40], b"\x05\x02") + 3;
        for (part, good, text) in [
            ("content", good.clone(), flipped(TEXT.as_bytes(), 30)),
            ("time", flipped(&good, time), TEXT.into()),
            ("signature", flipped(&good, good.len() - 1), TEXT.into()),
        ] {
            let no = (Signed::Fail, [false; 3]);
            assert_eq!(judge(name, name, &good, &text), no, "{name}: {part}");
        }
    }
    let text = TEXT.as_bytes();
    let of_another = judge("p256", "p256", &signature("p384"), text);
    assert_eq!(of_another, (Signed::Neutral, [false; 3]));
    let revoked = judge("revoked", "revoked", &signature("revoked"), text);
    assert_eq!(revoked, (Signed::Policy, [false; 3]));
    // The signature was made while the key was valid, which is enough for sq and rnp. We judge mail
    // at the time of its arrival.
    let expired = judge("expired", "expired", &signature("expired"), text);
    assert_eq!(expired, (Signed::Policy, [false, true, true]));
}
