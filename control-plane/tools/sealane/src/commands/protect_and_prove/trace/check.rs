//! `sealane trace verify`: verifies a saved message offline, with a key file and an optional
//! inclusion proof.
use super::cosigners;
use crate::{
    Output, input,
    output::{print, table},
};
use anyhow::{Context, bail, ensure};
use clap::Args;
use sealane_content::as_sent;
use sealane_evidence::{
    Hop, Keys, Status, Verdict,
    proof::{self, InLog},
    verify,
};
use serde_json::{Value, json};
use std::path::{Path, PathBuf};

/// Maximum size of a proof file, in bytes. It holds at most a few hundred hashes, and possibly the
/// whole record.
const MAX_PROOF_BYTES: usize = 4 << 20;
/// The exit status for fewer cosignatures than `--cosigned` requires.
const EXIT_TOO_FEW_COSIGNATURES: u8 = 3;
/// The exit status for valid signatures that do not cover everything that a reader sees.
const EXIT_PARTIAL: u8 = 4;
/// Maximum size of an input file, in bytes. Re-encoding can make a message four times as large as
/// it was when accepted.
const MAX_FILE_BYTES: usize = 1 << 30;

#[derive(Args, Debug)]
pub(crate) struct VerifyArgs {
    /// The message, as a mail program saves it (.eml); "-" is standard input.
    file: PathBuf,
    /// File with the public keys of trusted clusters, as printed by `sealane trace keys`.
    #[arg(long)]
    keys: PathBuf,
    /// File with the proof that the message is in the cluster's log, as printed by `sealane trace
    /// show ID -o json`.
    #[arg(long)]
    proof: Option<PathBuf>,
    /// Require that this many nodes and witnesses with keys in KEYS have cosigned the log as
    /// append-only.
    #[arg(long, value_name = "N", requires = "proof", default_value_t = 0)]
    cosigned: usize,
}

/// The result of verifying the message and its proof.
struct Verification {
    verdict: Verdict,
    /// The verified log position, if a valid proof was given.
    in_log: Option<InLog>,
}

/// Verifies a message, prints the result and returns the process's exit status.
pub(super) fn run(args: &VerifyArgs, output: Output) -> u8 {
    let found = match find(args) {
        Ok(found) => found,
        Err(e) => {
            eprintln!("sealane: {e:#}");
            return sealane_runtime::exit_code::CONFIG;
        }
    };
    let status = found.verdict.status();
    let is_unproven = args.proof.is_some() && found.in_log.is_none();
    let value = json!({
        "status": status.word(),
        "hops": found.verdict.hops.iter().map(json_of).collect::<Vec<_>>(),
        "log": found.in_log.as_ref().map(json_of_log),
    });
    print(output, &value, || {
        let mut text = format_text(&found.verdict);
        if let Some(log) = &found.in_log {
            text = format!("{text}\n\n{}", describe_log_position(log));
        } else if is_unproven {
            text.push_str(
                "\n\nThe proof does not hold: it is of another message, was changed, \
                 or names a log whose key is not in KEYS.",
            );
        }
        text
    });
    let cosigned = found.in_log.map_or(0, |log| log.cosigned.len());
    match status {
        Status::Broken => 1,
        Status::Claimed => 2,
        _ if is_unproven => 1,
        _ if cosigned < args.cosigned => {
            let wanted = args.cosigned;
            eprintln!("sealane: --cosigned: {cosigned} of the keys in KEYS signed this head of the log, not {wanted}");
            EXIT_TOO_FEW_COSIGNATURES
        }
        Status::Partial => EXIT_PARTIAL,
        Status::Verified => 0,
    }
}

fn find(args: &VerifyArgs) -> anyhow::Result<Verification> {
    let trusted = read(&args.keys)?;
    let trusted = String::from_utf8_lossy(&trusted).into_owned();
    let keys = Keys::parse(&trusted).with_context(|| args.keys.display().to_string())?;
    let there = keys.cosigners().count();
    ensure!(
        there >= args.cosigned,
        "--cosigned {}: {} has the keys of {there} nodes and witnesses only",
        args.cosigned,
        args.keys.display()
    );
    let message = read(&args.file)?;
    let has_fields = message.iter().take(1000).any(|b| *b == b':');
    if !has_fields || message.iter().take(1000).any(|b| *b == 0) {
        bail!("{}: is not a mail message: save it as .eml, with all header fields", args.file.display());
    }
    let verdict = verify(&message, &keys);
    let in_log = match &args.proof {
        None => None,
        Some(path) => {
            let proof = read_proof(path)?;
            let is_signed = |hop: &&Hop| matches!(hop.status, Status::Verified | Status::Partial);
            let mut hops = verdict.hops.iter().filter(is_signed);
            hops.find_map(|hop| proof::check_hop(hop, &proof, &keys))
        }
    };
    Ok(Verification { verdict, in_log })
}

/// Reads a file, and normalizes it to UTF-8 with CRLF line endings.
fn read(path: &Path) -> anyhow::Result<Vec<u8>> {
    Ok(as_sent(&input::read(path, MAX_FILE_BYTES)?).into_owned())
}

/// Reads an inclusion proof: either the whole JSON output of `trace show`, or only its `log`
/// member.
fn read_proof(path: &Path) -> anyhow::Result<sealane_wire::v1::TraceProof> {
    let named = || format!("--proof {}", path.display());
    let text = as_sent(&input::read(path, MAX_PROOF_BYTES)?).into_owned();
    let mut value: Value = serde_json::from_slice(&text).with_context(named)?;
    if let Some(log) = value.get_mut("log") {
        value = log.take();
    }
    ensure!(!value.is_null(), "{}: the message was not in the log yet: ask again", named());
    let file: proof::File = serde_json::from_value(value).with_context(named)?;
    file.proof().with_context(|| format!("{}: it contains an invalid hash", named()))
}

/// Truncates text and replaces control characters, so that a message cannot send escape sequences
/// to the terminal.
fn sanitize(text: &str) -> String {
    let sanitize = |c: char| if c.is_control() { '?' } else { c };
    text.chars().take(200).map(sanitize).collect()
}

fn tag_value<'a>(hop: &'a Hop, tag: &str) -> &'a str {
    hop.tags.get(tag).map_or("", String::as_str)
}

fn json_of(hop: &Hop) -> Value {
    json!({
        "status": hop.status.word(),
        "why": hop.why,
        "signer": hop.signer,
        "id": tag_value(hop, "id"),
        "at": tag_value(hop, "t").parse::<u64>().ok(),
        "listener": tag_value(hop, "in"),
        "tls": tag_value(hop, "tls"),
        "submitter": tag_value(hop, "who"),
        "rule": tag_value(hop, "rule"),
        "record": tag_value(hop, "rec"),
        "covers": tag_value(hop, "c"),
        "received": hop.received,
    })
}

fn json_of_log(log: &InLog) -> Value {
    let cosigned = log.cosigned.iter();
    json!({
        "origin": log.origin,
        "entry": log.entry,
        "entries": log.entries,
        "cosigned": cosigned.map(|c| json!({ "by": c.by, "at": c.at })).collect::<Vec<_>>(),
    })
}

/// Describes a record's position in the log, and who cosigned the log.
pub(super) fn describe_log_position(log: &InLog) -> String {
    let entry = log.entry + 1;
    let entries = log.entries;
    let position = format!("in the log {}: entry {entry} of {entries}", log.origin);
    format!("{position}\n{}", cosigners(&log.cosigned))
}

fn format_text(verdict: &Verdict) -> String {
    if verdict.hops.is_empty() {
        return "The message names no server that it passed.".to_owned();
    }
    let mut t = table(&["HOP", "STATUS", "SIGNER", "CAME IN", "TLS", "RULE", "WHY"]);
    for (n, hop) in verdict.hops.iter().enumerate() {
        t.add_row([
            (n + 1).to_string(),
            hop.status.word().to_owned(),
            sanitize(&hop.signer),
            sanitize(tag_value(hop, "in")),
            sanitize(tag_value(hop, "tls")),
            sanitize(tag_value(hop, "rule")),
            sanitize(&hop.why),
        ]);
    }
    t.to_string()
}
