//! `sealane certified verify` and `open`, which work offline.
use crate::{
    Output, input,
    output::{date, print},
};
use anyhow::{Context, ensure};
use sealane_content::{MAX_MESSAGE_BYTES, Signed, SignerRule, Trust, as_sent, readable_html, readable_text};
use sealane_evidence::{
    Keys,
    certified::{Assurance, Finding, Offer, Outcome, Proof, ProofError, ReplyText, read_offer, verify},
    statement::restore_caveat,
};
use sealane_proof::{ReceiptMatch, compare_receipt};
use serde_json::json;
use std::path::{Path, PathBuf};

/// The input files named on the command line.
#[derive(Debug)]
pub(super) struct Files {
    pub(super) file: PathBuf,
    pub(super) message: Option<PathBuf>,
    pub(super) keys: Option<PathBuf>,
    pub(super) roots: Option<PathBuf>,
    pub(super) openpgp_keys: Option<PathBuf>,
}

/// The verification result, and how `--message` matches if it was compared.
type Verification = (Result<Finding, ProofError>, Option<ReceiptMatch>);

fn read(path: &Path) -> anyhow::Result<Vec<u8>> {
    input::read(path, MAX_MESSAGE_BYTES)
}

fn verify_files(files: &Files) -> anyhow::Result<Verification> {
    let named = |path: &Path| path.display().to_string();
    let mut trust = Trust::new(SignerRule::Address);
    if let Some(path) = &files.roots {
        let roots = trust.with_roots(&read(path)?);
        trust = roots.with_context(|| named(path))?;
    }
    if let Some(path) = &files.openpgp_keys {
        let keys = trust.with_keys(&read(path)?);
        trust = keys.with_context(|| named(path))?;
    }
    let given = files.keys.as_deref().map(|path| {
        let text = as_sent(&read(path)?).into_owned();
        Keys::parse(&String::from_utf8_lossy(&text)).with_context(|| named(path))
    });
    let given = given.transpose()?;
    let mut copy = None;
    let message = files.message.as_deref().map(read).transpose()?;
    let found = Proof::read(&read(&files.file)?).and_then(|proof| {
        let keys = match given {
            Some(keys) => keys,
            None => Keys::parse(&proof.key).map_err(|e| ProofError::Invalid(e.to_string()))?,
        };
        let verify_personal_answer =
            |offer: &Offer, mail: &[u8], at: u64| verify_personal_answer(offer, mail, at, &trust);
        let found = verify(&proof, &keys, verify_personal_answer)?;
        if let Some(message) = message.filter(|_| found.outcome == Outcome::Received) {
            let other = ProofError::Invalid("it is about another message than --message".to_owned());
            copy = Some(compare_receipt(&found, &message).ok_or(other)?);
        }
        Ok(found)
    });
    Ok((found, copy))
}

/// Returns whether a person's reply accepts the offer (`true`) or refuses it (`false`).
fn answer_in(mail: &[u8], offer: &Offer) -> Option<bool> {
    ReplyText::new(readable_text(mail), readable_html(mail)).answer(&offer.id())
}

/// Verifies an answer that the recipient signed personally, as of its arrival time `at`. Returns
/// the signer, and whether the offer was accepted.
fn verify_personal_answer(offer: &Offer, mail: &[u8], at: u64, trust: &Trust) -> Result<(String, bool), ProofError> {
    let invalid = |why: &str| Err(ProofError::Invalid(why.to_owned()));
    let from = sealane_content::sender(mail).unwrap_or_default();
    if !from.eq_ignore_ascii_case(&offer.to) {
        return invalid("the answer is not from the recipient");
    }
    let Some(accepts) = answer_in(mail, offer) else {
        return invalid("the answer neither accepts nor refuses this offer");
    };
    let findings = sealane_content::check(mail, trust, at);
    let Some(found) = findings.first() else {
        return invalid("the answer is not signed");
    };
    match found.signed {
        Signed::Pass => Ok((format!("{from}, by {}", found.kind.as_str()), accepts)),
        Signed::Neutral => Err(ProofError::Unknown(format!(
            "nobody vouches for the signature of {from}: give --roots or --openpgp-keys ({})",
            found.reason
        ))),
        _ => invalid(&format!("the signature of {from} does not count: {}", found.reason)),
    }
}

fn status(found: &Result<Finding, ProofError>, wanted: Assurance) -> u8 {
    match found {
        Ok(f) if f.outcome != Outcome::Received => 2,
        Ok(f) if f.assurance < Some(wanted) => 3,
        Ok(_) => 0,
        Err(ProofError::Invalid(_)) => 1,
        Err(ProofError::Unknown(_)) => 2,
        Err(ProofError::Unsupported(_)) => 4,
    }
}

/// Explains what an answer on the pick-up page proves. It is empty for other answers.
fn caveat(assurance: Option<Assurance>, status: u8) -> String {
    if assurance != Some(Assurance::Mailbox) {
        return String::new();
    }
    let mut text = "assurance    mailbox\n\n\
        The recipient signed nothing. The sender's cluster vouches that it mailed a code to this\n\
        address, and that somebody entered the code on its web page and gave this answer.\n"
        .to_owned();
    if status == 3 {
        text.push_str("That is less than --assurance requires. If it is enough, add --assurance mailbox.\n");
    }
    text
}

/// Says what a receipt with this outcome does not show.
fn meaning(outcome: Outcome) -> Option<&'static str> {
    Some(match outcome {
        Outcome::Received => {
            "accepted, and the key was published. Only a proof page shows whether the message then arrived"
        }
        Outcome::Silent => "no answer was recorded in time. Only a proof page shows the delivery of the offer",
        Outcome::EndedEarly => "the offer was withdrawn or has bounced before its deadline",
        _ => return None,
    })
}

/// Names the fields of a matching copy for which the receipt does not vouch.
fn unproven(copy: Option<ReceiptMatch>) -> Option<&'static str> {
    if copy?.is_as_sent {
        return Some(
            "that the recipient signed for these bytes: the server signed, encrypted or re-encoded the message, \
             and only its own signature says that the copy is the result",
        );
    }
    if copy?.has_unproven_fields {
        return Some(
            "the copy's rarer fields, such as Bcc or Content-Disposition: the receipt is too old to cover them",
        );
    }
    copy?.without_bcc.then_some("the copy's Bcc field, which the server removed")
}

/// Replaces control characters, so that untrusted text cannot send escape sequences to the
/// terminal.
fn sanitize(text: &str) -> String {
    let sanitize = |c: char| if c.is_control() { '?' } else { c };
    text.chars().map(sanitize).collect()
}

/// Verifies a receipt, prints the result and returns the process's exit status.
pub(super) fn run(files: &Files, wanted: Assurance, output: Output) -> u8 {
    let is_given = files.keys.is_some();
    let (found, copy) = match verify_files(files) {
        Ok(found) => found,
        Err(e) => {
            eprintln!("sealane: {e:#}");
            return sealane_runtime::exit_code::CONFIG;
        }
    };
    let status = status(&found, wanted);
    let found = match found {
        Ok(found) => found,
        Err(why) => {
            let value = json!({ "outcome": "none", "why": why.to_string(), "status": status });
            print(output, &value, || format!("proves nothing: {why}"));
            return status;
        }
    };
    let Finding { outcome, offer, signer, assurance, at, unknown, continued_by, .. } = &found;
    let caveat = caveat(*assurance, status);
    let assurance = assurance.map(Assurance::word);
    let unproven = unproven(copy);
    let value = json!({
        "outcome": outcome.word(), "status": status, "tx": offer.tx, "from": offer.from, "to": offer.to,
        "sent": date(offer.sent * 1000), "at": date(at * 1000), "signer": signer, "assurance": assurance,
        "log": offer.log, "keysGiven": is_given, "messageMatches": copy.is_some(), "unproven": unproven,
        "unknown": unknown.map(crate::commands::protect_and_prove::statement::period_json), "continuedBy": continued_by,
    });
    print(output, &value, || {
        let mut text = String::new();
        for (name, value) in [
            ("outcome", outcome.word()),
            ("from", &offer.from),
            ("to", &offer.to),
            ("sent", &date(offer.sent * 1000)),
            ("last step", &date(at * 1000)),
            ("answered by", signer),
            ("log", &offer.log),
        ] {
            text.push_str(&format!("{name:<12} {}\n", sanitize(value)));
        }
        if let Some(meaning) = meaning(*outcome) {
            text.push_str(&format!("meaning      {meaning}\n"));
        }
        if let Some(fields) = unproven {
            text.push_str(&format!("not proven   {fields}\n"));
        }
        if let Some(period) = unknown {
            text.push_str(&format!("restored     {}\n", restore_caveat(*period)));
        }
        if let Some(key) = continued_by {
            text.push_str(&format!("continued in {}\n", sanitize(key)));
        }
        let whose = if is_given {
            ""
        } else {
            "\nThe key of the log is the one in the file: whoever made the file could have made it, too.\n\
             Ask for the right one, as sealane trace keys prints it, and add --keys."
        };
        text + &caveat + whose
    });
    status
}

/// Decrypts the message in an offer with the key in its receipt.
pub(super) fn open(offer: &Path, proof: &Path) -> anyhow::Result<Vec<u8>> {
    let (_, sealed) = read_offer(&read(offer)?).context("OFFER: contains no encrypted message")?;
    let proof = Proof::read(&read(proof)?).context("--proof")?;
    let keys = Keys::parse(&proof.key).context("--proof")?;
    // The answer's signature is not verified here: all that matters is whether the key decrypts the
    // message.
    let found = verify(&proof, &keys, |offer, mail, _| {
        let refuses = answer_in(mail, offer) == Some(false);
        Ok((offer.to.clone(), !refuses))
    });
    let found = found.context("--proof")?;
    ensure!(
        found.outcome == Outcome::Received,
        "--proof: is not a receipt, so it does not have the key of the message. The delivery is {}",
        found.outcome.word()
    );
    let message = found.open(&sealed);
    message.context("--proof: is the receipt of another message")
}
