//! Tests that an independent verifier, written from docs/evidence.md, reaches the same verdicts.
#![allow(clippy::unwrap_used, reason = "tests")]
use sealane_evidence::{
    Keys, SigningKey, Status,
    checkpoint::{Head, cosign},
    field::{Covered, Seal},
    merkle::{Batch, leaf},
    note, proof, verify,
};
use sealane_records::v1;
use std::{fs, path::Path, process::Command, sync::Arc};

const CONTENT: &str = "Received: from a by b; Tue, 14 Nov 2023 22:13:00 +0000\r\nFrom: ann@a.example\r\n\
    Subject: The\r\n contract\r\n\r\nI agree.\r\n\r\n";

/// Flips the lowest bit of each byte of `files[changed]` in turn, and runs `program` on the result.
/// Returns each modified file with the program's exit status and number of output lines.
fn every_byte(folder: &Path, program: &str, files: &[(&str, &[u8])], changed: usize) -> Vec<(Vec<u8>, String)> {
    let tests = Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/tests"));
    let (name, bytes) = files[changed];
    let mut run = Command::new("python3");
    run.current_dir(folder).arg(tests.join("every_byte.py"));
    run.arg(name).arg(tests.join(program));
    for (name, bytes) in files {
        fs::write(folder.join(name), bytes).unwrap();
        run.arg(name);
    }
    let run = run.output().expect("python3 and openssl are installed");
    let printed = String::from_utf8(run.stdout).unwrap();
    let errors = String::from_utf8_lossy(&run.stderr);
    assert_eq!(printed.lines().count(), bytes.len(), "{errors}");
    let flipped = |(at, verdict): (usize, &str)| {
        let mut changed = bytes.to_vec();
        changed[at] ^= 1;
        (changed, verdict.to_owned())
    };
    printed.lines().enumerate().map(flipped).collect()
}

fn exit(status: Status) -> i32 {
    match status {
        Status::Verified => 0,
        Status::Broken => 1,
        Status::Claimed => 2,
        Status::Partial => 4,
    }
}

/// Runs the Python verifier on a message, and returns its exit status.
fn other(folder: &Path, message: &[u8], keys: &str) -> Option<i32> {
    let file = folder.join("message");
    let trusted = folder.join("keys");
    fs::write(&file, message).unwrap();
    fs::write(&trusted, keys).unwrap();
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/second_implementation.py");
    let run = Command::new("python3").args([script.as_ref(), file.as_path(), &trusted]).output();
    let run = run.expect("python3 and openssl are installed");
    let printed = String::from_utf8_lossy(&run.stderr).into_owned();
    assert!(!printed.contains("Traceback"), "{printed}");
    run.status.code()
}

#[test]
fn a_second_implementation_agrees_on_trace_fields() {
    let key = Arc::new(SigningKey::new("mail.example/trace", &[5; 32]).unwrap());
    let line = key.public().line();
    let keys = Keys::parse(&line).unwrap();
    let entry = v1::EntryRecord { listener: "mx".into(), ..Default::default() };
    let seal = Seal::new(key, entry, v1::Envelope::default());
    let field = seal.field("0abc", &Covered::new(CONTENT.as_bytes(), true));
    let message = format!("{field}{CONTENT}").into_bytes();
    let folder = tempfile::tempdir().unwrap();
    let agree = |message: &[u8]| {
        let status = verify(message, &keys).status();
        let exit = exit(status);
        let text = String::from_utf8_lossy(message);
        assert_eq!(other(folder.path(), message, &line), Some(exit), "{text}");
        status
    };
    assert_eq!(agree(&message), Status::Verified);
    let files = [("message", &message[..]), ("keys", line.as_bytes())];
    for (changed, others) in every_byte(folder.path(), "second_implementation.py", &files, 0) {
        let ours = verify(&changed, &keys);
        let text = String::from_utf8_lossy(&changed);
        assert_ne!(ours.status(), Status::Verified, "{text}");
        assert_eq!(format!("{} 0", exit(ours.status())), others, "{text}");
    }
    let begun = seal.field("0abc", &Covered::new(&CONTENT.as_bytes()[..100], false));
    assert_eq!(agree(format!("{begun}{CONTENT}").as_bytes()), Status::Partial);
    assert_eq!(agree(&[b"To: eve\r\n", &message[..]].concat()), Status::Broken);
    assert_eq!(agree(&[b"X-To: eve\r\n", &message[..]].concat()), Status::Verified);
    for line in ["Bcc: eve\r\n", "eve\r\n", "X: a\reve\r\n"] {
        let content = format!("{line}{CONTENT}");
        assert_eq!(agree(format!("{field}{content}").as_bytes()), Status::Partial);
        let signed = seal.field("0abc", &Covered::new(content.as_bytes(), true)) + &content;
        assert_eq!(agree(signed.as_bytes()), Status::Verified);
        assert_eq!(agree(signed.replace("eve", "bob").as_bytes()), Status::Broken);
    }
}

/// Runs the Python proof checker and returns its output, or `None` if it rejects the proof.
fn other_on_proof(folder: &Path, files: [&[u8]; 3]) -> Option<String> {
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/logged.py");
    let mut run = Command::new("python3");
    run.arg(script);
    for (name, bytes) in ["message", "proof", "keys"].into_iter().zip(files) {
        let file = folder.join(name);
        fs::write(&file, bytes).unwrap();
        run.arg(file);
    }
    let run = run.output().expect("python3 and openssl are installed");
    let printed = String::from_utf8(run.stdout).unwrap();
    run.status.success().then_some(printed)
}

#[test]
fn a_second_implementation_says_who_cosigned() {
    let key = Arc::new(SigningKey::new("mail.example/trace", &[5; 32]).unwrap());
    let nodes = [1, 2, 3].map(|n| SigningKey::cosigner("mail.example/n", &[n; 32]).unwrap());
    // The verifier does not trust the third cosigner.
    let lines = [&*key, &nodes[0], &nodes[1]].map(|key| key.public().line());
    let trusted = lines.join("\n") + "\n";
    let keys = Keys::parse(&trusted).unwrap();
    let seal = Seal::new(key.clone(), v1::EntryRecord::default(), v1::Envelope::default());
    let field = seal.field("0abc", &Covered::new(CONTENT.as_bytes(), true));
    let message = format!("{field}{CONTENT}").into_bytes();
    let hop = verify(&message, &keys).hops.remove(0);

    let hashes = ["rec", "th", "hh", "bh"].map(|tag| {
        let hash = hop.tags[tag].as_bytes();
        data_encoding::HEXLOWER.decode(hash).unwrap()
    });
    let bytes = |path: Vec<[u8; 32]>| path.iter().map(|h| h.to_vec().into()).collect();
    let batch = Batch::new(vec![[1; 32], [2; 32], leaf(&hashes.concat())]);
    let entry = proof::entry(4, 9, 3, &batch.root());
    let log = Batch::new(vec![[3; 32], leaf(entry.as_bytes()), [4; 32]]);
    let head = Head { origin: "mail.example/trace".into(), size: 3, root: log.root() };
    let cosigned: String = nodes.iter().zip(7..).map(|(node, at)| cosign(&head.text(), node, at) + "\n").collect();
    let made = v1::TraceProof {
        shard: 4,
        batch: 9,
        record: 2,
        records: 3,
        to_batch: bytes(batch.inclusion(2).unwrap()),
        index: 1,
        to_log: bytes(log.inclusion(1).unwrap()),
        checkpoint: note::sign(&head.text(), &key) + &cosigned,
    };
    let shown = proof::check_hop(&hop, &made, &keys).unwrap();
    let expected: String = shown.cosigned.iter().map(|c| format!("{} {}\n", c.by, c.at)).collect();
    assert_eq!(expected.lines().count(), 2);
    let file = serde_json::to_vec(&proof::File::new(&made, &shown)).unwrap();
    let folder = tempfile::tempdir().unwrap();
    let other = |file: &[u8]| other_on_proof(folder.path(), [&message, file, trusted.as_bytes()]);
    assert_eq!(other(&file), Some(expected));
    let files = [("message", &message[..]), ("proof", &file[..]), ("keys", trusted.as_bytes())];
    for (changed, others) in every_byte(folder.path(), "logged.py", &files, 1) {
        let ours = serde_json::from_slice::<proof::File>(&changed).ok();
        let ours = ours.and_then(|file| proof::check_hop(&hop, &file.proof()?, &keys));
        let ours = ours.map(|shown| shown.cosigned.len());
        let others = others.strip_prefix("0 ").map(|n| n.parse().unwrap());
        assert_eq!(ours, others, "{}", String::from_utf8_lossy(&changed));
    }
}

#[test]
fn a_second_implementation_has_at_most_60_lines() {
    for program in [include_str!("second_implementation.py"), include_str!("logged.py"), include_str!("certified.py")] {
        assert!(program.lines().count() <= 60, "{program}");
    }
}
