//! Checks both tables on all their inputs against a reference implementation and a golden file.
mod reference;

use super::table::*;
use std::fmt::Write;

const FORMATS: [(&str, Formats); 4] = [
    ("none", Formats::NONE),
    ("Smime", Formats { smime: true, openpgp: false }),
    ("Openpgp", Formats { smime: false, openpgp: true }),
    ("Smime Openpgp", Formats::ALL),
];

/// Returns every input of the first table, with the name of its row in the golden file.
fn encryption_inputs() -> Vec<(String, EncryptionFacts, &'static str)> {
    use Obstacle::*;
    let needs = [Need::NotAsked, Need::Exempt, Need::PreferredForSome, Need::Preferred, Need::Required, Need::Promised];
    let obstacles = [
        UnreachableCluster,
        FailedLookup,
        NoKey,
        BlindCopy,
        NewBlindCopy,
        MixedFormats,
        RefusedFormat,
        UncheckedCertificate,
    ];
    let usable = [Keys::One(KeyFormat::Smime), Keys::One(KeyFormat::Openpgp), Keys::Both];
    let mut all = Vec::new();
    for need in needs {
        for keys in usable.into_iter().chain(obstacles.map(Keys::Lacking)) {
            for (is_ciphertext, may_pick_up) in [(false, false), (false, true), (true, false), (true, true)] {
                for (name, signing) in FORMATS {
                    let facts = EncryptionFacts { is_ciphertext, need, keys, may_pick_up, signing };
                    all.push((format!("{need:?}, {keys:?}"), facts, name));
                }
            }
        }
    }
    all
}

/// Returns every input of the second table likewise.
fn signature_inputs() -> Vec<(String, SignatureFacts, &'static str)> {
    use SignatureNeed::*;
    let formats = [None, Some(KeyFormat::Smime), Some(KeyFormat::Openpgp)];
    let arrivals = [Arrival::Plain, Arrival::Signed, Arrival::Damaged, Arrival::SignedAndEncrypted];
    let mut all = Vec::new();
    for need in [NotAsked, Exempt, Usual, Required, PromisedInOtherFormat, Promised] {
        for arrival in arrivals.into_iter().chain(formats.map(Arrival::Encrypted)) {
            for (is_author_ambiguous, is_lenient) in [(false, false), (false, true), (true, false), (true, true)] {
                for encryption in formats {
                    for (name, keys) in FORMATS {
                        let facts = SignatureFacts { need, arrival, keys, encryption, is_author_ambiguous, is_lenient };
                        all.push((format!("{need:?}, {arrival:?}"), facts, name));
                    }
                }
            }
        }
    }
    all
}

#[test]
fn every_input_agrees_with_the_reference() {
    for (_, facts, signing) in encryption_inputs() {
        let need = format!("{:?}", facts.need);
        let keys = format!("{:?}", facts.keys);
        let expected = reference::encryption(facts.is_ciphertext, &need, &keys, facts.may_pick_up, signing);
        assert_eq!(format!("{:?}", encryption(facts)), expected, "{facts:?}");
    }
    for (_, facts, keys) in signature_inputs() {
        let input = reference::SignatureInput {
            need: &format!("{:?}", facts.need),
            arrival: &format!("{:?}", facts.arrival),
            keys,
            encryption: &format!("{:?}", facts.encryption),
            is_author_ambiguous: facts.is_author_ambiguous,
            is_lenient: facts.is_lenient,
        };
        assert_eq!(format!("{:?}", signature(facts)), reference::signature(&input), "{facts:?}");
    }
}

#[test]
fn no_input_lets_required_encryption_or_a_required_signature_go() {
    for (_, facts, _) in encryption_inputs() {
        let is_required = matches!(facts.need, Need::Required | Need::Promised);
        assert!(!(is_required && matches!(encryption(facts), Decision::InClear(_))), "{facts:?}");
    }
    for (_, facts, _) in signature_inputs() {
        let is_required = matches!(facts.need, SignatureNeed::Required | SignatureNeed::Promised) && !facts.is_lenient;
        let is_signed = matches!(facts.arrival, Arrival::Signed | Arrival::SignedAndEncrypted);
        assert!(!is_required || is_signed || !matches!(signature(facts), Signing::Unsigned(_)), "{facts:?}");
    }
}

/// Writes a legend of the results, and then one line of letters for each row.
fn section(heading: &str, results: impl Iterator<Item = (String, String)>) -> String {
    let mut legend: Vec<String> = Vec::new();
    let mut rows: Vec<(String, String)> = Vec::new();
    let letter = |index: usize| ('A'..='Z').nth(index).unwrap();
    for (row, result) in results {
        if !legend.contains(&result) {
            legend.push(result.clone());
        }
        if rows.last().is_none_or(|(last, _)| *last != row) {
            rows.push((row, String::new()));
        }
        rows.last_mut().unwrap().1.push(letter(legend.iter().position(|known| *known == result).unwrap()));
    }
    let mut text = format!("{heading}\n");
    for (index, result) in legend.iter().enumerate() {
        writeln!(text, "{} = {result}", letter(index)).unwrap();
    }
    for (row, letters) in rows {
        writeln!(text, "{row:50}{letters}").unwrap();
    }
    text
}

#[test]
fn every_input_agrees_with_the_golden_table() {
    let first = section(
        "# Encryption. A row is the need and the keys. Its letters, the last varying fastest: ciphertext no, yes;\n\
         # pick-up no, yes; the author signs with nothing, S/MIME, OpenPGP, both.",
        encryption_inputs().into_iter().map(|(row, facts, _)| (row, format!("{:?}", encryption(facts)))),
    );
    let second = section(
        "# Signature. A row is the need and the arrival. Its letters: ambiguous author no, yes; older release no, yes;\n\
         # the relay encrypts not, with S/MIME, with OpenPGP; the author has no key, S/MIME, OpenPGP, both.",
        signature_inputs().into_iter().map(|(row, facts, _)| (row, format!("{:?}", signature(facts)))),
    );
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/src/decision/tests/table.txt");
    let table = format!("{first}\n{second}");
    if std::env::var_os("SEALANE_UPDATE").is_some() {
        std::fs::write(path, &table).unwrap();
    }
    assert_eq!(std::fs::read_to_string(path).unwrap(), table, "SEALANE_UPDATE=1 writes the file anew");
}
