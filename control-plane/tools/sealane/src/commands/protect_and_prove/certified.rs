//! `sealane certified`: the state of certified deliveries, and their receipts.
mod answer;
mod check;

use crate::{
    Connection, Output,
    output::{date, print, table},
};
use anyhow::{Context, bail};
use clap::{Subcommand, ValueEnum};
use sealane_evidence::{
    certified::{Assurance, Offer, parse_tx, tx},
    statement::describe_step,
};
use sealane_runtime::world;
use sealane_types::MessageId;
use sealane_wire::v1::{self, certified_client::CertifiedClient, certified_record::State};
use serde_json::{Value, json};
use std::{io::Write, path::PathBuf};

#[derive(Subcommand, Debug)]
pub(crate) enum CertifiedCommand {
    /// List this cluster's certified deliveries and their states.
    List,
    /// Show one certified delivery: its offer, its times and its answer.
    Show {
        /// The transaction id from `certified list`, such as 0c3dq2v7k5m1x8n4b6t9w0y2ra-1.
        tx: String,
    },
    /// Write an evidence file that proves the outcome of a delivery. Anyone can check it with
    /// `certified verify`.
    Evidence {
        /// The transaction id from `certified list`.
        tx: String,
        /// The file to write, such as receipt.json. An existing file is not overwritten.
        #[arg(long, alias = "to", value_name = "FILE")]
        out: PathBuf,
    },
    /// Verify a receipt. Works offline.
    ///
    /// Exit status: 0 if the recipient signed for the message and its key was published, which does
    /// not show that it reached their mailbox; 1 if the file was changed or forged, or is about
    /// another message than --message; 2 if it is valid but does not prove receipt; 3 if the
    /// signature does not meet --assurance; 4 if it is from a newer version or is not an evidence
    /// file; 64 if a file cannot be read. An answer on the pick-up page has no signature of the
    /// recipient, so it gives 0 only with --assurance mailbox.
    ///
    /// Example: sealane certified verify receipt.json --message letter.eml --keys KEYS
    Verify {
        /// The receipt that was mailed to the sender, or a file from `certified evidence`. "-" is
        /// standard input.
        file: PathBuf,
        /// Also check that the receipt is for this message, saved from a mail client (.eml).
        #[arg(long)]
        message: Option<PathBuf>,
        /// File with the public keys of trusted clusters, as printed by `sealane trace keys`.
        /// Default: the key inside the receipt.
        #[arg(long)]
        keys: Option<PathBuf>,
        /// Trusted CA certificates (PEM), for answers that the recipient signed with S/MIME.
        #[arg(long)]
        roots: Option<PathBuf>,
        /// Trusted public keys, for answers that the recipient signed with OpenPGP.
        #[arg(long)]
        openpgp_keys: Option<PathBuf>,
        /// The minimum assurance: who must vouch for the answer.
        #[arg(long, value_enum, default_value = "domain")]
        assurance: AssuranceArg,
    },
    /// Accept an offer. Writes the signed answer to standard output, to be sent with any mail
    /// client.
    ///
    /// Example: sealane certified accept offer.eml --key me.pem > answer.eml
    Accept(answer::AnswerArgs),
    /// Refuse an offer. Writes the signed answer to standard output, like `accept`.
    Refuse(answer::AnswerArgs),
    /// Decrypt the message in an offer with the key in its receipt, if the message did not arrive
    /// automatically.
    Open {
        /// The saved mail that contains the offer.
        offer: PathBuf,
        /// The receipt for that offer.
        #[arg(long)]
        proof: PathBuf,
    },
}

#[derive(ValueEnum, Debug, Clone, Copy)]
pub(crate) enum AssuranceArg {
    /// Anybody who entered a code that was mailed to the recipient. Only the sender's cluster
    /// vouches for that.
    Mailbox,
    /// The recipient, or the recipient's domain on their behalf.
    Domain,
    /// The recipient personally.
    Person,
}

impl From<AssuranceArg> for Assurance {
    fn from(asked: AssuranceArg) -> Self {
        match asked {
            AssuranceArg::Mailbox => Assurance::Mailbox,
            AssuranceArg::Domain => Assurance::Domain,
            AssuranceArg::Person => Assurance::Person,
        }
    }
}

/// Runs the subcommand and returns the process's exit status.
pub(crate) async fn run(command: CertifiedCommand, connection: &Connection, output: Output) -> anyhow::Result<u8> {
    match command {
        CertifiedCommand::List => list(connection, output).await?,
        CertifiedCommand::Show { tx } => {
            let found = find(connection, &tx).await?;
            let record = found.record.unwrap_or_default();
            print(output, &json_of(&record), || format_text(&record));
        }
        CertifiedCommand::Evidence { tx, out } => {
            let found = find(connection, &tx).await?;
            let name = || format!("--out {}", out.display());
            let file = std::fs::File::options().write(true).create_new(true).open(&out);
            let mut file = file.with_context(name)?;
            file.write_all(found.proof.as_bytes()).with_context(name)?;
            say!("{}: check it with sealane certified verify, or send it on", out.display());
        }
        CertifiedCommand::Verify { file, message, keys, roots, openpgp_keys, assurance } => {
            let files = check::Files { file, message, keys, roots, openpgp_keys };
            return Ok(check::run(&files, assurance.into(), output));
        }
        CertifiedCommand::Accept(args) => answer::run(&args, connection, true)?,
        CertifiedCommand::Refuse(args) => answer::run(&args, connection, false)?,
        CertifiedCommand::Open { offer, proof } => {
            let message = check::open(&offer, &proof)?;
            std::io::stdout().write_all(&message)?;
        }
    }
    Ok(0)
}

async fn list(connection: &Connection, output: Output) -> anyhow::Result<()> {
    let mut records = Vec::new();
    let mut behind = bytes::Bytes::new();
    loop {
        let request = v1::ListCertifiedRequest { behind };
        let page = connection.first(|channel| {
            let request = request.clone();
            async move {
                let mut client = CertifiedClient::new(channel);
                client.list_certified(request).await
            }
        });
        let page = page.await?;
        records.extend(page.records);
        if page.next.is_empty() {
            break;
        }
        behind = page.next;
    }
    let value: Vec<Value> = records.iter().map(json_of).collect();
    print(output, &json!({ "deliveries": value }), || {
        let mut t = table(&["TX", "FROM", "TO", "STATE", "SINCE", "LETTER"]);
        for record in &records {
            let offer = offer(record);
            let of = |field: fn(&Offer) -> &String| offer.as_ref().map(field).cloned().unwrap_or_default();
            t.add_row([
                name(record),
                of(|o| &o.from),
                of(|o| &o.to),
                state_name(record).to_owned(),
                date(record.changed_at_ms),
                record.to_letter().words().to_owned(),
            ]);
        }
        t.to_string()
    });
    Ok(())
}

async fn find(connection: &Connection, text: &str) -> anyhow::Result<v1::CertifiedReply> {
    let (id, recipient) =
        parse_tx(text).context("TX: write it as sealane certified list shows it, such as 0c3d...-1")?;
    let request = v1::GetCertifiedRequest { message: id.as_bytes().to_vec().into(), recipient };
    let found = connection.first(|channel| {
        let request = request.clone();
        async move {
            let mut client = CertifiedClient::new(channel).max_decoding_message_size(16 << 20);
            client.get_certified(request).await
        }
    });
    let found = found.await?;
    if found.record.is_none() {
        bail!("{text} is not known here: sealane certified list has all deliveries");
    }
    Ok(found)
}

fn name(record: &v1::CertifiedRecord) -> String {
    let id = MessageId::from_slice(&record.message);
    id.map_or_else(|_| String::new(), |id| tx(id, record.recipient))
}

/// Parses the record's offer for display, without verifying its signature.
fn offer(record: &v1::CertifiedRecord) -> Option<Offer> {
    let (text, _) = record.offer.rsplit_once("\n\n")?;
    Offer::parse(record.offer.get(..text.len() + 1)?)
}

fn state_name(record: &v1::CertifiedRecord) -> &'static str {
    match record.state() {
        State::Released => "accepted",
        State::Refused => "refused",
        State::Expired if record.bounce.is_some() => "bounced",
        State::Expired => record.to_letter().words(),
        State::Offered => "offered",
        State::Submitted | State::Unspecified => "submitted",
    }
}

/// Returns the deadline for the answer, to the second, as it stands at `now_ms` or stood when the offer
/// ended. Returns `None` if the deadline is simply the signed one.
fn answer_by_ms(letter: &v1::Letter, now_ms: u64) -> Option<u64> {
    let queued = letter.steps.first()?;
    let period = queued.period.filter(|period| period.length_ms > 0)?;
    let at_ms = if letter.period != Some(period) {
        // The time to read has replaced the time to answer, of which only the promised date is left.
        (queued.at_ms + period.length_ms).max(letter.accepted_at_ms)
    } else if letter.is_open() {
        letter.deadline_ms(now_ms)
    } else {
        letter.ended_at_ms + period.length_ms.saturating_sub(letter.elapsed_ms)
    };
    Some(at_ms.min(period.latest_end_ms) / 1000 * 1000)
}

fn json_of(record: &v1::CertifiedRecord) -> Value {
    let offer = offer(record);
    let letter = record.to_letter();
    json!({
        "tx": name(record),
        "from": offer.as_ref().map(|o| &o.from),
        "to": offer.as_ref().map(|o| &o.to),
        "state": state_name(record),
        "letterState": letter.state().name(),
        "answerBy": date(answer_by_ms(&letter, world::now_ms()).unwrap_or(record.answer_by_ms)),
        "latestAnswerBy": date(record.answer_by_ms),
        "changedAt": date(record.changed_at_ms),
        "offer": record.offer,
        "answer": record.answer,
        "log": record.entries,
        "bounce": record.bounce.as_ref().map(|b| json!({ "status": b.status, "diagnostic": b.diagnostic })),
    })
}

fn format_text(record: &v1::CertifiedRecord) -> String {
    let answer = match record.state() {
        State::Released | State::Refused => "\n\nThe answer is in `-o json` and in the evidence.",
        _ => "",
    };
    let state = state_name(record);
    let since = date(record.changed_at_ms);
    let steps = record.to_letter().steps;
    let steps: String = steps.iter().map(|step| describe_step(step) + "\n").collect();
    format!("{state} since {since}\n{steps}\n{}{answer}", record.offer)
}

#[cfg(test)]
mod tests {
    use super::*;
    use v1::{LetterMailKind as Mail, LetterStep, LetterStepKind as Kind};

    #[test]
    fn the_deadline_is_that_for_the_answer_also_after_the_offer_has_ended() {
        let mut letter = v1::Letter::default();
        for (step, at_ms, expected) in [
            (LetterStep::announcement(Mail::Offer, 72_000, 90_000), 1000, 73_000),
            (LetterStep::of_mail(Kind::MailDelivered, Mail::Offer), 3500, 75_000),
            (Kind::Accepted.into(), 9000, 75_000),
            (LetterStep::announcement(Mail::Notice, 5000, 99_000), 9500, 73_000),
        ] {
            letter.advance(step, at_ms);
            assert_eq!(answer_by_ms(&letter, at_ms), Some(expected));
        }
    }
}
