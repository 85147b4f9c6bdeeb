//! Tests of verifying the proof of a certified delivery.
use super::*;
use crate::{Keys, SigningKey, hex, merkle::Batch, merkle::leaf, note, sha256};
use aws_lc_rs::signature::{Ed25519KeyPair, KeyPair};
use data_encoding::BASE64;

const MESSAGE: &[u8] = b"Received: from a by b\r\nFrom: alice@a.example\r\nSubject: Contract\r\n\r\nI agree.\r\n";
const SENT: u64 = 1_795_435_200;

fn cluster() -> SigningKey {
    SigningKey::new("mail.example/trace", &[5; 32]).unwrap()
}

fn trusted() -> Keys {
    Keys::from(cluster().public().clone())
}

fn secret() -> Secret {
    Secret::of(&cluster(), "0c3d-1").covering(MESSAGE)
}

fn offer() -> Offer {
    let secret = secret();
    Offer {
        tx: "0c3d-1".into(),
        from: "alice@a.example".into(),
        to: "bob@b.example".into(),
        sent: SENT,
        content: secret.content(MESSAGE),
        sealed: sha256(&secret.seal(MESSAGE).unwrap()),
        key: secret.commitment(),
        log: cluster().public().id(),
        answer_by: SENT + 100,
        release_by: SENT + 200,
    }
}

/// Returns an acceptance of the offer, signed with the domain's key.
fn accepted(offer: &Offer) -> String {
    let key = Ed25519KeyPair::from_seed_unchecked(&[6; 32]).unwrap();
    let answer = DomainAnswer {
        offer: offer.id(),
        domain: "b.example".into(),
        selector: "s1".into(),
        key: key.public_key().as_ref().to_vec(),
    };
    let hash = sha256(answer.unsigned().as_bytes());
    answer.signed(key.sign(&hash).as_ref())
}

/// Builds a proof from a log in which these steps alternate with unrelated entries.
fn proof(offer: &Offer, answer: &str, steps: &[(&str, &[u8], u64)]) -> Proof {
    let key = cluster();
    let entries: Vec<String> = steps
        .iter()
        .flat_map(|(step, value, at)| {
            let mine = entry(&offer.tx, step, value, at * 1000);
            [format!("another {step}"), mine]
        })
        .collect();
    let tree = Batch::new(entries.iter().map(|e| leaf(e.as_bytes())).collect());
    let logged = |n: usize| Logged {
        entry: entries[n].clone(),
        index: n as u64,
        path: tree.inclusion(n as u64).unwrap().iter().map(|h| hex(h)).collect(),
    };
    let log = (0..steps.len()).map(|n| logged(2 * n + 1)).collect();
    let head = format!("{}\n{}\n{}\n", key.public().name(), tree.size(), BASE64.encode(&tree.root()));
    Proof::new(note::sign(&offer.text(), &key), answer.to_owned(), log, note::sign(&head, &key), key.public().line())
}

/// Returns a valid proof of a received message.
fn received() -> Proof {
    let offer = offer();
    let secret = secret();
    let answer = accepted(&offer);
    let hash = sha256(answer.as_bytes());
    let steps =
        [("offer", &offer.id()[..], SENT + 1), ("accept", &hash, SENT + 100), ("release", secret.bytes(), SENT + 100)];
    proof(&offer, &answer, &steps)
}

fn no_personal_signature(_: &Offer, _: &[u8], _: u64) -> Result<(String, bool), ProofError> {
    Err(ProofError::Invalid("no person signed this".to_owned()))
}

fn check(proof: &Proof) -> Result<Finding, ProofError> {
    verify(proof, &trusted(), no_personal_signature)
}

fn why(proof: &Proof) -> String {
    check(proof).unwrap_err().to_string()
}

#[test]
fn a_receipt_names_its_signer_and_decrypts_the_message() {
    let found = check(&received()).unwrap();
    assert_eq!((found.outcome, found.assurance), (Outcome::Received, Some(Assurance::Domain)));
    assert_eq!(found.signer, "domain b.example, by the key of s1._domainkey.b.example");
    // The recipient's copy has additional Received fields on top.
    let saved = [b"Received: from x by y\r\n", MESSAGE].concat();
    assert_eq!(found.is_about(&saved), Some(true));
    assert_eq!(found.is_about(b"Subject: Contract\r\n\r\nI do not agree.\r\n"), Some(false));
    assert_eq!(found.open(&secret().seal(MESSAGE).unwrap()).unwrap(), MESSAGE);
}

#[test]
fn only_an_offer_that_has_run_its_time_is_not_answered() {
    let offer = offer();
    let backup = SENT.to_be_bytes();
    let id = offer.id();
    for (is_restored, step, after, word, format) in [
        (false, "expire", 100, "not answered", "certified"),
        (false, "expire", 99, "ended early", "certified"),
        (true, "expire", 100, "unknown since a backup", "restored"),
        (false, "lapse", 50, "not answered", "ended"),
        (false, "withdraw", 50, "withdrawn", "ended"),
        (true, "undeliverable", 100, "could not be offered", "ended"),
    ] {
        let mut steps = vec![("offer", &id[..], SENT)];
        steps.extend(is_restored.then_some(("restore", &backup[..], SENT)));
        steps.push((step, &id, SENT + after));
        let file = proof(&offer, "", &steps).write();
        assert!(file.contains(&format!("-{format}/v1\"")), "{file}");
        let found = check(&Proof::read(file.as_bytes()).unwrap()).unwrap();
        assert_eq!(found.outcome.word(), word);
    }
}

#[test]
fn there_is_no_receipt_until_the_key_is_in_the_log() {
    let offer = offer();
    let answer = accepted(&offer);
    let hash = sha256(answer.as_bytes());
    let offered = ("offer", &offer.id()[..], SENT);
    let unreleased = check(&proof(&offer, &answer, &[offered, ("accept", &hash, SENT)]));
    let unreleased = unreleased.unwrap();
    assert_eq!((unreleased.outcome, unreleased.is_about(MESSAGE)), (Outcome::Open, None));
    let silent = [offered, ("expire", &offer.id(), SENT + 101)];
    assert_eq!(check(&proof(&offer, "", &silent)).unwrap().outcome, Outcome::Silent);
    let refused = |offer: &Offer, _: &[u8], _| Ok((offer.to.clone(), false));
    let words = sha256(b"refuse");
    let steps = [offered, ("refuse", &words, SENT)];
    let found = verify(&proof(&offer, "refuse", &steps), &trusted(), refused).unwrap();
    assert_eq!((found.outcome, found.assurance), (Outcome::Refused, Some(Assurance::Person)));
}

#[test]
fn a_late_answer_or_key_invalidates_the_receipt() {
    let offer = offer();
    let secret = secret();
    let answer = accepted(&offer);
    let hash = sha256(answer.as_bytes());
    let at = |answered, released| {
        let steps =
            [("offer", &offer.id()[..], SENT), ("accept", &hash[..], answered), ("release", secret.bytes(), released)];
        proof(&offer, &answer, &steps)
    };
    assert!(check(&at(offer.answer_by, offer.release_by)).is_ok());
    assert!(why(&at(offer.answer_by, offer.release_by + 1)).contains("into the log too late"));
    assert!(why(&at(offer.answer_by + 1, offer.release_by)).contains("answer came too late"));
}

#[test]
fn only_the_key_of_its_offer_decrypts_a_message() {
    let offer = offer();
    let other = Secret::read(&[9; 32]).unwrap();
    let answer = accepted(&offer);
    let steps = [
        ("offer", &offer.id()[..], SENT),
        ("accept", &sha256(answer.as_bytes()), SENT),
        ("release", other.bytes(), SENT),
    ];
    assert!(why(&proof(&offer, &answer, &steps)).contains("not that of the offer"));
    assert_eq!(other.open(&secret().seal(MESSAGE).unwrap()), None);
}

#[test]
fn a_forked_checkpoint_or_untrusted_key_is_rejected() {
    let good = received();
    let offer = offer();
    let other = proof(&offer, "", &[("offer", &offer.id(), SENT)]);
    let mut forked = good.clone();
    forked.checkpoint = other.checkpoint;
    assert!(why(&forked).contains("not in the log"));
    let untrusted = SigningKey::new("mail.example/trace", &[7; 32]).unwrap();
    let theirs = verify(&good, &Keys::from(untrusted.public().clone()), no_personal_signature);
    assert!(theirs.unwrap_err().to_string().contains("none of the keys"));
}

#[test]
fn every_changed_byte_of_a_proof_is_detected() {
    let file = received().write().into_bytes();
    let judge = |file: &[u8]| {
        let proof = Proof::read(file)?;
        // Trust the proof's own key, as happens when no key file is given.
        let keys = Keys::parse(&proof.key).map_err(|e| ProofError::Invalid(e.to_string()))?;
        let found = verify(&proof, &keys, no_personal_signature)?;
        Ok::<_, ProofError>((found.outcome, keys))
    };
    assert_eq!(judge(&file).unwrap().0, Outcome::Received);
    for at in 0..file.len() {
        let mut changed = file.clone();
        changed[at] ^= 1;
        let text = String::from_utf8_lossy(&changed).into_owned();
        assert!(judge(&changed).is_err(), "byte {at}: {text}");
    }
    // CRLF line ends and a byte order mark do not count as tampering.
    let windows = String::from_utf8(file).unwrap().replace('\n', "\r\n");
    assert!(judge(format!("\u{feff}{windows}").as_bytes()).is_ok());
    for none in ["", "{}", "{\"format\": \"sealane-certified/v2\"}"] {
        assert!(matches!(judge(none.as_bytes()), Err(ProofError::Unsupported(_))), "{none}");
    }
}

#[test]
fn a_domain_speaks_for_its_own_addresses() {
    let answer = DomainAnswer::parse(&accepted(&offer())).unwrap();
    for (address, speaks) in [
        ("bob@b.example", true),
        ("bob@B.Example", true),
        ("bob@x.b.example", true),
        ("bob@ab.example", false),
        ("b.example", false),
    ] {
        assert_eq!(answer.speaks_for(address), speaks, "{address}");
    }
}

#[test]
fn a_reply_of_a_person_is_one_word_above_the_number_of_the_offer() {
    let offer = offer();
    // This is how earlier versions worded the offer.
    let letter = format!(
        "alice@a.example sends you a certified message. You can read it once you have\n\
         confirmed that you got it.\n\n\
         To accept it, reply to this mail with a signature (S/MIME or OpenPGP).\n\
         Write the word ACCEPT on a line of its own, or REFUSE. Leave the rest\n\
         of this mail below. The message then comes by itself.\n\n\
         Number of this offer:\n{}\n",
        hex(&offer.id())
    );
    let quoted: String = letter.lines().map(|line| format!("> {line}\r\n")).collect();
    for (text, expected) in [
        (format!("Accept.\r\n\r\nAlice wrote:\r\n{quoted}"), Some(true)),
        (format!("On Monday Alice wrote:\r\n{quoted}\r\n REFUSE\r\n"), Some(false)),
        // Some programs quote without `>`. Our own instructions must not be read as an answer.
        (letter.clone(), None),
        (format!("refuse\n\nFrom: Alice\n{letter}"), Some(false)),
        (format!("What is this?\r\n{quoted}"), None),
        ("accept\r\n".to_owned(), None),
    ] {
        assert_eq!(word(&text, &offer.id()), expected, "{text}");
        let reply = ReplyText::new(Some(text.clone()), None);
        let recorded = reply.intent().filter(|_| reply.names(&offer.id()));
        assert_eq!(recorded, expected, "{text}");
    }
}

#[test]
fn a_dsn_ends_an_offer_only_with_its_token_and_the_failure_of_its_recipient() {
    let id = MessageId::from_slice(&[1; 16]).unwrap();
    let offer = Offer { tx: tx(id, 1), ..offer() };
    let token = bounce_token(&offer);
    let dsn = format!(
        "Content-Type: Multipart/Report; report-type=delivery-status;\r\n\tboundary=b\r\n\r\n\
         --b\r\n\r\nAction: failed\r\n\r\n\
         --b\r\nContent-Description: Delivery report\r\nContent-Type: message/delivery-status\r\n\r\n\
         Reporting-MTA: dns; mx.b.example\r\n\r\n\
         Final-Recipient: rfc822; <Bob@b.example>\r\nAction: failed\r\nStatus: 5.1.1 (unknown)\r\n\
         Diagnostic-Code: smtp; 550 no\r\n    such user\r\n\r\n\
         --b\r\nContent-Type: text/rfc822-headers\r\n\r\n{TOKEN_FIELD}:\r\n {token}\r\n\r\n--b--\r\n"
    );
    let parsed = OfferDsn::parse(dsn.as_bytes()).unwrap();
    assert_eq!(parsed.delivery, (id, 1));
    let failure = parsed.failure_of(&offer).unwrap();
    assert_eq!(failure.status.unwrap().to_string(), "5.1.1");
    assert_eq!(failure.diagnostic, "550 no such user");
    let from_the_log = format!("{}.{}", offer.tx, hex(&offer.id()[..16]));
    for (old, new) in [
        (token.as_str(), from_the_log.as_str()),
        ("failed\r\nStatus", "delayed\r\nStatus"),
        ("Bob@", "member@"),
        ("Multipart/Report", "multipart/mixed"),
        (TOKEN_FIELD, "X-Other"),
    ] {
        let changed = OfferDsn::parse(dsn.replace(old, new).as_bytes());
        assert!(changed.is_none_or(|dsn| dsn.failure_of(&offer).is_none()), "{new}");
    }
}

#[test]
fn an_offer_comes_out_of_its_mail_however_it_was_saved() {
    let letter = "Content-Type: multipart/mixed; boundary=b\r\n\r\n\
                  --b\r\nContent-Type: text/plain; name=\"offer.txt\"\r\n\r\nYSBub3RlCg==\r\n\r\n\
                  --b\r\nContent-Type: x/y; name=message.sealed\r\n\r\nAAEC\r\nAwQF\r\n--b--\r\n";
    let expected = Some(("a note\n".to_owned(), vec![0, 1, 2, 3, 4, 5]));
    assert_eq!(read_offer(letter.as_bytes()), expected);
    assert_eq!(read_offer(letter.replace("\r\n", "\n").as_bytes()), expected);
    assert_eq!(read_offer(b"Subject: x\r\n\r\nx"), None);
    let id = MessageId::from_slice(&[1; 16]).unwrap();
    let reply = format!("To: a\r\nIn-Reply-To:\r\n <{OFFER_ID_PREFIX}{}@mx.example>\r\n\r\n", tx(id, 1));
    assert_eq!(answered(reply.as_bytes()), Some((id, 1)));
    for other in ["<x@y>", "<certified.x@y>", "certified"] {
        assert_eq!(answered(format!("In-Reply-To: {other}\r\n\r\n").as_bytes()), None);
    }
}

#[test]
fn the_log_gets_the_same_bytes_from_every_version() {
    let text = entry("0c3d-1", "release", &[0xab; 2], 1_795_435_200_999);
    let expected = "sealane-certified/v1\ntx: 0c3d-1\nstep: release\nvalue: abab\nat: 1795435200\n";
    assert_eq!(text, expected);
}

#[test]
fn an_independent_receipt_verifier_agrees() {
    let folder = tempfile::tempdir().unwrap();
    let save = |name: &str, bytes: &[u8]| {
        let path = folder.path().join(name);
        std::fs::write(&path, bytes).unwrap();
        path
    };
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/certified.py");
    let keys = save("keys", cluster().public().line().as_bytes());
    let agrees = |receipt: &[u8], message: &[u8]| {
        let files = [save("receipt", receipt), keys.clone(), save("m", message)];
        let python = std::process::Command::new("python3").arg(script).args(files).output();
        let output = python.expect("python3 and openssl are installed");
        let printed = String::from_utf8_lossy(&output.stderr).into_owned();
        (output.status.success(), printed)
    };
    let file = received().write().into_bytes();
    assert_eq!(agrees(&file, MESSAGE), (true, String::new()));
    assert!(!agrees(&file, b"Subject: Other\r\n\r\nText\r\n").0);
    let good = [file, MESSAGE.to_vec()];
    let paths = [save("receipt", &good[0]), save("m", &good[1])];
    let driver = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/every_byte.py");
    for (n, path) in paths.iter().enumerate() {
        let mut python = std::process::Command::new("python3");
        python.arg(driver).arg(path).arg(script);
        let output = python.args([&paths[0], &keys, &paths[1]]).output().unwrap();
        let printed = String::from_utf8(output.stdout).unwrap();
        let errors = String::from_utf8_lossy(&output.stderr);
        assert_eq!(printed.lines().count(), good[n].len(), "{errors}");
        for (at, others) in printed.lines().enumerate() {
            let mut changed = good.clone();
            changed[n][at] ^= 1;
            let found = Proof::read(&changed[0]).and_then(|proof| check(&proof));
            let ours = found.is_ok_and(|found| found.is_about(&changed[1]) == Some(true));
            let text = String::from_utf8_lossy(&changed[n]);
            assert_eq!(ours, others.starts_with("0 "), "byte {at}: {text}");
        }
    }
}

/// Returns the answer of Bob on the pick-up page.
fn on_the_page(accepts: bool) -> MailboxAnswer {
    MailboxAnswer { offer: offer().id(), accepts, mailbox: "bob@b.example".into(), code_sent: SENT + 2 }
}

/// Returns a proof whose log has `answer` as an acceptance.
fn picked_up(answer: &MailboxAnswer) -> Proof {
    let offer = offer();
    let secret = secret();
    let answer = answer.text();
    let hash = sha256(answer.as_bytes());
    let steps =
        [("offer", &offer.id()[..], SENT + 1), ("accept", &hash, SENT + 3), ("release", secret.bytes(), SENT + 3)];
    proof(&offer, &answer, &steps)
}

#[test]
fn an_answer_on_the_page_has_the_weakest_assurance() {
    let file = picked_up(&on_the_page(true)).write();
    let found = check(&Proof::read(file.as_bytes()).unwrap()).unwrap();
    assert_eq!((found.outcome, found.assurance), (Outcome::Received, Some(Assurance::Mailbox)));
    assert!(Assurance::Mailbox < Assurance::Domain);
    assert_eq!(found.is_about(MESSAGE), Some(true));
    assert!(why(&picked_up(&on_the_page(false))).contains("answered otherwise"));
    let of_eve = MailboxAnswer { mailbox: "eve@b.example".into(), ..on_the_page(true) };
    assert!(why(&picked_up(&of_eve)).contains("of another mailbox"));
}

#[test]
fn an_answer_on_the_page_cannot_pass_in_the_format_of_signed_answers() {
    let signed = "\"sealane-certified/v1\"";
    let by_code = "\"sealane-certified-mailbox/v1\"";
    for (proof, from, to) in [(picked_up(&on_the_page(true)), by_code, signed), (received(), signed, by_code)] {
        let file = proof.write();
        assert!(file.contains(from), "{file}");
        let relabelled = Proof::read(file.replace(from, to).as_bytes()).unwrap();
        assert!(why(&relabelled).contains("format is not that of its answer"));
    }
}

#[test]
fn an_answer_on_the_page_has_the_same_bytes_in_every_version() {
    let answer = MailboxAnswer { offer: [0xab; 32], ..on_the_page(false) };
    let expected = format!(
        "sealane-mailbox-answer/v1\noffer: {}\nanswer: refuse\nmailbox: bob@b.example\n\
         code-sent: 1795435202\nmeaning: the signer of the offer states that this answer was given \
         on its web page, with a code that it had mailed to this mailbox\n",
        "ab".repeat(32)
    );
    assert_eq!(answer.text(), expected);
    assert_eq!(MailboxAnswer::parse(&expected), Some(answer));
    assert_eq!(MailboxAnswer::parse(&expected.replace("refuse", "no")), None);
}

#[test]
fn an_independent_verifier_names_the_assurance_of_an_answer_on_the_page() {
    let folder = tempfile::tempdir().unwrap();
    let verdict = |receipt: String| {
        let mut python = std::process::Command::new("python3");
        python.arg(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/certified.py"));
        let keys = cluster().public().line();
        let files = [("receipt", receipt.as_bytes()), ("keys", keys.as_bytes()), ("m", MESSAGE)];
        for (name, bytes) in files {
            std::fs::write(folder.path().join(name), bytes).unwrap();
            python.arg(folder.path().join(name));
        }
        let output = python.output().expect("python3 and openssl are installed");
        let printed = String::from_utf8(output.stdout).unwrap();
        output.status.success().then_some(printed)
    };
    let good = picked_up(&on_the_page(true)).write();
    let relabelled = good.replace("certified-mailbox/v1", "certified/v1");
    assert_eq!(verdict(good).as_deref(), Some("assurance: mailbox\n"));
    assert_eq!(verdict(relabelled), None);
    assert_eq!(verdict(picked_up(&on_the_page(false)).write()), None);
}
