//! `sealane proof verify`, which works offline.
use super::{copy, sanitize};
use crate::{
    Output, input,
    output::{date, print},
};
use anyhow::{Context, bail};
use clap::Args;
use sealane_content::{SignerRule, Trust, as_sent};
use sealane_evidence::{Keys, certified::Outcome};
use sealane_proof::{CertifiedAnswer, Comparison, Section, Verified, VerifyError};
use serde_json::{Value, json};
use std::path::{Path, PathBuf};

/// Maximum size of a page, in bytes. One for 10,000 recipients has tens of MiB.
const MAX_PAGE_BYTES: usize = 128 << 20;
/// Maximum size of a file of keys or certificates, in bytes.
const MAX_TRUST_BYTES: usize = 4 << 20;

const EXIT_CHANGED: u8 = 1;
const EXIT_UNTRUSTED_KEY: u8 = 2;
const EXIT_TIME_NOT_CONFIRMED: u8 = 3;
const EXIT_PARTIAL: u8 = 4;
const EXIT_OTHER_MESSAGE: u8 = 5;

#[derive(Args, Debug)]
pub(crate) struct VerifyArgs {
    /// The HTML file; "-" is standard input.
    file: PathBuf,
    /// File with the public keys of trusted clusters, as printed by `sealane trace keys`. Default: the
    /// key inside the page.
    #[arg(long)]
    keys: Option<PathBuf>,
    /// Require a time stamp for every outcome, from an authority below these CA certificates (PEM).
    #[arg(long, value_name = "FILE")]
    timestamp_ca: Option<PathBuf>,
    /// Also check that this copy (.eml) is the message.
    #[arg(long, value_name = "FILE")]
    message: Option<PathBuf>,
}

/// The time stamp of one recipient's outcome.
struct Stamp {
    at: String,
    authority: String,
    /// Whether the CA vouches for the authority, or why not. `None` without `--timestamp-ca`.
    check: Option<Result<(), String>>,
}

impl Stamp {
    fn is_confirmed(&self) -> bool {
        self.check == Some(Ok(()))
    }
}

/// What was found in a valid page.
struct Report {
    page: Verified,
    /// One item for each recipient of the statement.
    stamps: Vec<Option<Stamp>>,
    copy: Option<Comparison>,
}

/// Verifies a page, prints the result and returns the process's exit status.
pub(super) fn run(args: &VerifyArgs, output: Output) -> u8 {
    match examine(args) {
        Ok(Ok(report)) => {
            print(output, &to_json(&report, args), || describe(&report, args));
            exit_status(&report, args)
        }
        Ok(Err(why)) => {
            let (status, exit_status) = match why {
                VerifyError::UntrustedKey(_) => ("claimed", EXIT_UNTRUSTED_KEY),
                _ => ("broken", EXIT_CHANGED),
            };
            let why = sanitize(&why.to_string());
            let value = json!({ "status": status, "why": why });
            print(output, &value, || format!("The page proves nothing: {why}."));
            exit_status
        }
        Err(e) => {
            eprintln!("sealane: {e:#}");
            sealane_runtime::exit_code::CONFIG
        }
    }
}

fn read_keys(path: &Path) -> anyhow::Result<Keys> {
    let file = input::read(path, MAX_TRUST_BYTES)?;
    let text = String::from_utf8_lossy(&as_sent(&file)).into_owned();
    Keys::parse(&text).with_context(|| format!("--keys {}", path.display()))
}

fn read_ca(path: &Path) -> anyhow::Result<Trust> {
    let trust = Trust::new(SignerRule::Address).with_roots(&input::read(path, MAX_TRUST_BYTES)?);
    trust.with_context(|| format!("--timestamp-ca {}", path.display()))
}

/// The outer error is about a file that cannot be used, and the inner one is a verdict on the page.
fn examine(args: &VerifyArgs) -> anyhow::Result<Result<Report, VerifyError>> {
    let keys = args.keys.as_deref().map(read_keys).transpose()?;
    let ca = args.timestamp_ca.as_deref().map(read_ca).transpose()?;
    let file = input::read(&args.file, MAX_PAGE_BYTES)?;
    let page = match sealane_proof::verify(&file, keys.as_ref()) {
        Ok(page) => page,
        Err(why @ VerifyError::NotAPage) => bail!("{}: {why}", args.file.display()),
        Err(why) => return Ok(Err(why)),
    };
    let stamp = |recipient: usize| {
        let outcome = page.outcomes.iter().find(|o| o.recipient == recipient)?;
        let stamp = &outcome.timestamp;
        let check = |ca: &Trust| stamp.check_authority(ca).map_err(|e| e.to_string());
        Some(Stamp {
            at: date(stamp.at.saturating_mul(1000)),
            authority: stamp.authority(),
            check: ca.as_ref().map(check),
        })
    };
    let stamps = (0..page.statement.recipients.len()).map(stamp).collect();
    let compare = |path: &Path| copy::compare(&page.statement, path);
    let copy = args.message.as_deref().map(compare).transpose()?;
    Ok(Ok(Report { page, stamps, copy }))
}

fn exit_status(report: &Report, args: &VerifyArgs) -> u8 {
    let is_confirmed = |stamp: &Option<Stamp>| stamp.as_ref().is_some_and(Stamp::is_confirmed);
    if report.copy.as_ref().is_some_and(|copy| !copy.is_same()) {
        EXIT_OTHER_MESSAGE
    } else if args.timestamp_ca.is_some() && !report.stamps.iter().all(is_confirmed) {
        EXIT_TIME_NOT_CONFIRMED
    } else if report.page.is_whole {
        0
    } else {
        EXIT_PARTIAL
    }
}

/// Returns a line's value, or `None` if there is no such line.
fn optional<'s>(section: &'s Section, name: &str) -> Option<&'s str> {
    Some(section.get(name)).filter(|value| !value.is_empty())
}

pub(super) fn recipient_json(recipient: &Section) -> Value {
    json!({
        "to": recipient.get("to"),
        "state": recipient.get("state"),
        "at": optional(recipient, "at"),
        "server": optional(recipient, "taken-by"),
        "protection": optional(recipient, "protection"),
        "signature": optional(recipient, "signature"),
        "encryption": optional(recipient, "encryption"),
        "dkim": optional(recipient, "dkim"),
        "arc": optional(recipient, "arc"),
        "decryption": optional(recipient, "decryption"),
        "decisions": recipient.all("decision"),
        "addressedAs": optional(recipient, "addressed-as"),
        "copy": recipient.has("copy"),
        "letter": optional(recipient, "letter"),
        "letterState": optional(recipient, "letter-state"),
        "steps": recipient.all("step"),
    })
}

fn answer_of<'r>(report: &'r Report, recipient: &Section) -> Option<&'r CertifiedAnswer> {
    report.page.answers.iter().find(|answer| answer.recipient.eq_ignore_ascii_case(recipient.get("to")))
}

fn describe_answer(answer: &CertifiedAnswer) -> String {
    let outcome = match answer.outcome {
        Outcome::Received => "accepted",
        other => other.word(),
    };
    let text = match answer.assurance {
        Some(assurance) => format!(
            "{outcome}, with the assurance {}: sealane certified verify checks the receipt in the page",
            assurance.word()
        ),
        None => outcome.to_owned(),
    };
    line("  certified", &text)
}

fn to_json(report: &Report, args: &VerifyArgs) -> Value {
    let statement = &report.page.statement;
    let mut recipients = Vec::new();
    for (recipient, stamp) in statement.recipients.iter().zip(&report.stamps) {
        let mut value = recipient_json(recipient);
        value["timestamp"] = stamp.as_ref().map_or(Value::Null, |stamp| {
            let why = stamp.check.clone().and_then(Result::err);
            json!({ "at": stamp.at, "authority": stamp.authority, "confirmed": stamp.is_confirmed(), "why": why })
        });
        value["certified"] = answer_of(report, recipient).map_or(Value::Null, |answer| {
            let assurance = answer.assurance.map(|assurance| assurance.word());
            json!({ "outcome": answer.outcome.word(), "assurance": assurance })
        });
        recipients.push(value);
    }
    let attachments =
        statement.attachments().into_iter().map(|a| json!({ "name": a.name, "size": a.size, "sha256": a.sha256 }));
    let status = if report.page.is_whole { "verified" } else { "partial" };
    let from = statement.message.get("from").trim_matches(['<', '>']);
    json!({
        "status": status,
        "signer": report.page.key.id(),
        "restored": report.page.is_restored,
        "keysGiven": args.keys.is_some(),
        "id": statement.message.get("id"),
        "from": from,
        "givenFrom": optional(&statement.message, "given-from").map(|given| given.trim_matches(['<', '>'])),
        "subject": optional(&statement.message, "subject"),
        "clock": statement.message.all("clock"),
        "attachments": attachments.collect::<Vec<_>>(),
        "attachmentsComplete": statement.message.get("attachments") == "complete",
        "recipients": recipients,
        "message": report.copy.as_ref().map(copy::to_json),
    })
}

fn line(name: &str, value: &str) -> String {
    format!("{name:<13} {}", sanitize(value))
}

pub(super) fn describe_recipient(recipient: &Section) -> String {
    let mut lines = vec![describe_outcome(recipient)];
    for (label, name) in [
        ("  given as", "addressed-as"),
        ("  copy", "copy"),
        ("  decryption", "decryption"),
        ("  verdict", "decrypted-check"),
        ("  inside", "decrypted-content"),
        ("  overruled", "overruled"),
        ("  signature", "signature"),
        ("  encryption", "encryption"),
        ("  DKIM", "dkim"),
        ("  ARC", "arc"),
        ("  decision", "decision"),
        ("  obstacle", "letter-obstacle"),
        ("  step", "step"),
    ] {
        lines.extend(recipient.all(name).iter().map(|value| line(label, value)));
    }
    lines.join("\n")
}

fn describe_outcome(recipient: &Section) -> String {
    let outcome = optional(recipient, "letter").unwrap_or(recipient.get("state"));
    let mut text = format!("{}: {outcome}", recipient.get("to"));
    if !recipient.has_attempt() {
        return line("to", &text);
    }
    if recipient.is_pickup() {
        let at = recipient.get("at");
        let reply = recipient.get("reply");
        return line("to", &format!("{text}, by pick-up, recorded at {at} ({reply})"));
    }
    let at = match recipient.get("state") {
        "delivered" => " at ",
        _ => ", last attempt at ",
    };
    for (words, name) in [(at, "at"), (", server ", "taken-by"), (", after the relay applied: ", "protection")] {
        text.extend(optional(recipient, name).map(|value| format!("{words}{value}")));
    }
    line("to", &text)
}

fn describe_stamp(stamp: Option<&Stamp>) -> String {
    let Some(Stamp { at, authority, check }) = stamp else {
        return "none".to_owned();
    };
    match check {
        Some(Ok(())) => format!("this outcome existed by {at}, as {authority} confirms"),
        Some(Err(why)) => format!("NOT CONFIRMED: it claims {at} and {authority}, but {why}"),
        None => format!("it claims {at} and {authority}: add --timestamp-ca to check that"),
    }
}

/// Describes the page from its statement, which unlike the tables is tied to the time stamps.
fn describe(report: &Report, args: &VerifyArgs) -> String {
    let statement = &report.page.statement;
    let verdict = if report.page.is_whole {
        "The whole page is as the server signed it."
    } else {
        "Only the statement in this page is signed. Its tables are NOT covered, and may have been \
         changed.\nRely on these lines, or ask for a new page."
    };
    let mut lines = vec![verdict.to_owned(), line("signed by", &report.page.key.id())];
    for name in ["id", "from", "given-from", "given-author", "subject"] {
        lines.extend(optional(&statement.message, name).map(|value| line(name, value)));
    }
    lines.extend(optional(&statement.message, "accepted").map(|at| line("submitted", at)));
    for name in ["clock", "restored"] {
        lines.extend(statement.message.all(name).iter().map(|caveat| line(name, caveat)));
    }
    for a in statement.attachments() {
        lines.push(line("attachment", &format!("{} {}", a.sha256, a.name)));
    }
    if statement.message.get("attachments") == "incomplete" {
        let note = "the message may have further attachments, which the server did not record";
        lines.push(line("attachments", note));
    }
    for (recipient, stamp) in statement.recipients.iter().zip(&report.stamps) {
        lines.push(describe_recipient(recipient));
        let adds_facts = |a: &&CertifiedAnswer| a.assurance.is_some() || !recipient.has("letter");
        lines.extend(answer_of(report, recipient).filter(adds_facts).map(describe_answer));
        lines.push(line("  time stamp", &describe_stamp(stamp.as_ref())));
    }
    lines.extend(report.copy.as_ref().map(copy::describe));
    if report.page.is_restored {
        let note = "The file's line ends were changed, or it has a byte order mark. The signed bytes were\n\
                    restored for this check. The OpenSSL commands need the file as the server wrote it.";
        lines.push(note.to_owned());
    }
    if args.keys.is_none() {
        let warning = "The key is the one in the page: whoever made the page could have made it, too.\n\
                       Ask for the right one, as sealane trace keys prints it, and add --keys.";
        lines.push(warning.to_owned());
    }
    lines.join("\n")
}
