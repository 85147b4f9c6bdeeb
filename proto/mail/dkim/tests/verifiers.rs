//! Tests that dkimpy and OpenDKIM verify our signatures.
#![allow(clippy::unwrap_used, reason = "tests")]

use sealane_dkim::{Algorithm, Key, Reader, Signer, strings, value};
use std::{
    io::{BufRead, BufReader, Write},
    path::Path,
    process::{Child, Command, Stdio},
};

const DOMAIN: &str = "news.example";

/// A script that verifies each signature of the message on standard input. Its arguments are pairs
/// of selector and key record.
const DKIMPY: &str = r"
import sys, dkim
records = dict(zip(sys.argv[1::2], sys.argv[2::2]))
def txt(name, timeout=5):
    name = name.decode() if isinstance(name, bytes) else name
    return records[name.split('.')[0]].encode()
message = sys.stdin.buffer.read()
def verify(n):
    try:
        return dkim.DKIM(message).verify(idx=n, dnsfunc=txt)
    except dkim.ValidationError:
        return False
print([verify(n) for n in range(len(records))])
";

fn signers() -> Vec<Signer> {
    [("r1", Algorithm::Rsa), ("e1", Algorithm::Ed25519)]
        .map(|(selector, algorithm)| Signer {
            domain: DOMAIN.into(),
            selector: selector.into(),
            key: Key::generate(algorithm).unwrap(),
        })
        .into()
}

fn sign(signers: &[Signer], message: &[u8]) -> Vec<u8> {
    let mut reader = Reader::default();
    message.chunks(7).for_each(|piece| reader.push(piece));
    let content = reader.finish().unwrap();
    let now = std::time::SystemTime::now();
    let now = now.duration_since(std::time::UNIX_EPOCH).unwrap().as_secs();
    let mut out = Vec::new();
    for signer in signers {
        out.extend(signer.sign(&content, now).unwrap().into_bytes());
    }
    out.extend_from_slice(message);
    out
}

fn output(command: &mut Command, input: &[u8]) -> String {
    let piped = command.stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut process = piped.spawn().unwrap();
    process.stdin.take().unwrap().write_all(input).unwrap();
    let output = process.wait_with_output().unwrap();
    String::from_utf8(output.stdout).unwrap().trim().to_owned()
}

/// dkimpy's verdict on each signature.
fn verdicts(signers: &[Signer], message: &[u8]) -> String {
    // Use Debian's Python, which has the dkim module.
    let mut python = Command::new("/usr/bin/python3");
    python.args(["-c", DKIMPY]);
    for signer in signers {
        let record = value(signer.key.algorithm(), &signer.key.public().unwrap());
        python.args([&signer.selector, &record]);
    }
    output(&mut python, message)
}

const MESSAGES: [&str; 5] = [
    "From: Ann <ann@news.example>\r\nTo: bob@a.example\r\nSubject: x\r\n\r\nhello\r\n",
    "From: ann@news.example\r\nSubject: für  dich\r\n\r\nf\u{fc}r \t dich  \r\n\r\n.\r\n\r\n\r\n",
    "Received: from a\r\n\tby b\r\nFrom: Ann\r\n <ann@news.example>\r\nSubject: a\r\n  long\r\n\tone \r\n\
     To: a@a.example,\r\n b@b.example\r\nReferences: <1>\r\nReferences: <2>\r\nMessage-ID: <3>\r\n\r\n a\r\n",
    "From: ann@news.example\r\n\r\n",
    "From: ann@news.example\r\n\r\n\r\n \r\n\r\n",
];

#[test]
fn dkimpy_accepts_both_signatures_of_every_message() {
    let signers = signers();
    for message in MESSAGES {
        let signed = sign(&signers, message.as_bytes());
        assert_eq!(verdicts(&signers, &signed), "[True, True]", "{message}");
        let longest = signed.split(|c| *c == b'\n').map(<[u8]>::len).max();
        assert!(longest.unwrap() <= 79, "{message}");
    }
}

#[test]
fn dkimpy_accepts_signatures_over_an_unquoted_name_and_a_from_in_utf_8() {
    let signers = signers();
    for from in ["Ada, Head of Sales <ada@news.example>", "ann@bücher.news.example"] {
        let signed = sign(&signers, format!("From: {from}\r\n\r\nhello\r\n").as_bytes());
        assert_eq!(verdicts(&signers, &signed), "[True, True]", "{from}");
    }
}

#[test]
fn a_changed_byte_or_another_from_field_breaks_both() {
    let signers = signers();
    let signed = sign(&signers, MESSAGES[0].as_bytes());
    let signed = String::from_utf8(signed).unwrap();
    for (what, with) in [
        ("hello", "hallo"),
        ("Subject: x", "Subject: y"),
        ("To: bob", "From: eve@news.example\r\nTo: bob"),
        ("Subject: x", "Subject: x\r\nReply-To: eve@b.example"),
    ] {
        let changed = signed.replacen(what, with, 1);
        assert_eq!(verdicts(&signers, changed.as_bytes()), "[False, False]", "{with}");
    }
}

/// The address of the test's name server. OpenDKIM cannot be given another port than 53.
const NAME_SERVER: &str = "127.9.8.53";
/// A shell command that runs a program with a `resolv.conf` that points to that name server.
const WITH_RESOLV_CONF: &str = "mount --bind resolv.conf /etc/resolv.conf && exec \"$@\"";

/// The name server's process, which is killed on drop.
struct Unbound(Child);

impl Drop for Unbound {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Starts a name server that serves only the signers' key records.
fn published(folder: &Path, signers: &[Signer]) -> Unbound {
    let mut config = format!(
        "server:\n  interface: {NAME_SERVER}\n  port: 53\n  username: \"\"\n  chroot: \"\"\n  directory: \"{}\"\n  \
         pidfile: \"\"\n  use-syslog: no\n  do-ip6: no\n  local-zone: \".\" static\n",
        folder.display()
    );
    for signer in signers {
        let record = value(signer.key.algorithm(), &signer.key.public().unwrap());
        let strings: Vec<_> = strings(&record).iter().map(|s| format!("{s:?}")).collect();
        let name = format!("{}._domainkey.{DOMAIN}.", signer.selector);
        config += &format!("  local-data: '{name} 60 IN TXT {}'\n", strings.join(" "));
    }
    std::fs::write(folder.join("unbound.conf"), config).unwrap();
    let resolver = format!("nameserver {NAME_SERVER}\n");
    std::fs::write(folder.join("resolv.conf"), resolver).unwrap();
    let mut unbound = Command::new("unbound")
        .args(["-d", "-c", "unbound.conf"])
        .current_dir(folder)
        .stderr(Stdio::piped())
        .spawn()
        .unwrap_or_else(|e| panic!("unbound: {e}. `make packages-test` installs it"));
    let started =
        BufReader::new(unbound.stderr.take().unwrap()).lines().any(|line| line.unwrap().contains("start of service"));
    assert!(started, "unbound does not start");
    Unbound(unbound)
}

#[test]
fn opendkim_accepts_each_signature_and_no_changed_message() {
    let folder = tempfile::tempdir().unwrap();
    let signers = signers();
    let _published = published(folder.path(), &signers);
    let accepts = |message: &str| {
        let mut command = Command::new("unshare");
        command.args(["--mount", "sh", "-c", WITH_RESOLV_CONF, "inside", "opendkim-testmsg"]);
        command.current_dir(folder.path()).stdin(Stdio::piped());
        let mut process = command.spawn().unwrap();
        let mut input = process.stdin.take().unwrap();
        // opendkim-testmsg expects LF line ends.
        let message = message.replace("\r\n", "\n");
        input.write_all(message.as_bytes()).unwrap();
        drop(input);
        process.wait().unwrap().success()
    };
    for message in MESSAGES {
        // OpenDKIM requires a Date field, and allows at most one References field.
        let message = message.replace("References: <2>\r\n", "");
        let message = format!("Date: Mon, 23 Nov 2026 10:00:00 +0000\r\n{message}");
        for signer in signers.chunks(1) {
            let signed = String::from_utf8(sign(signer, message.as_bytes())).unwrap();
            assert!(accepts(&signed), "{signed}");
            assert!(!accepts(&signed.replace("\r\n\r\n", "\r\n\r\nmore\r\n")), "{signed}");
        }
    }
}

/// A script that prints the state of the ARC chain on standard input. Its argument is the key record.
const DKIMPY_ARC: &str = r"
import sys, dkim
print(dkim.arc_verify(sys.stdin.buffer.read(), dnsfunc=lambda name, timeout=5: sys.argv[1].encode())[0])
";

#[test]
fn dkimpy_accepts_a_chain_of_seals_although_the_message_was_edited_between_them() {
    let signer = &signers()[0];
    let seal = |message: &str, has_passed| {
        let mut reader = Reader::default();
        reader.push(message.as_bytes());
        let chain = reader.chain().unwrap();
        let content = reader.finish().unwrap();
        let fields = signer.seal(&content, &chain, has_passed, "mx.news.example;\r\n\tspf=pass", 1_700_000_000);
        fields.map(|fields| fields + message)
    };
    let passes = |message: &str| {
        let record = value(Algorithm::Rsa, &signer.key.public().unwrap());
        output(Command::new("/usr/bin/python3").args(["-c", DKIMPY_ARC, &record]), message.as_bytes()) == "b'pass'"
    };
    for message in MESSAGES {
        let first = seal(message, false).unwrap();
        let edited = format!("{first}footer\r\n");
        assert!(passes(&first) && !passes(&edited), "{first}");
        assert!(passes(&seal(&edited, true).unwrap()), "{edited}");
        let failed = seal(&edited, false).unwrap();
        assert!(failed.contains("i=2; a=rsa-sha256; cv=fail") && seal(&failed, false).is_err(), "{failed}");
    }
}
