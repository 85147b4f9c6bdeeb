//! `sealane certified`: how certified deliveries stand, and the files that prove it.
mod answer;
mod check;

use crate::{
    Connection, Output,
    show::{date, print, table},
};
use anyhow::{Context, bail};
use clap::{Subcommand, ValueEnum};
use sealane_evidence::certified::{Assurance, Offer, parse_tx, tx};
use sealane_types::MessageId;
use sealane_wire::v1::{self, certified_client::CertifiedClient, certified_record::State};
use serde_json::{Value, json};
use std::{io::Write, path::PathBuf};

#[derive(Subcommand, Debug)]
pub(crate) enum CertifiedCommand {
    /// Certified messages of this cluster, and who accepted them.
    List,
    /// One delivery: its offer, its times, its answer.
    Show {
        /// As in `certified list`, such as 0c3dq2v7k5m1x8n4b6t9w0y2ra-1.
        tx: String,
    },
    /// Write the file that proves how a delivery ended. Anybody can check it with
    /// `certified verify`.
    Evidence {
        /// As in `certified list`.
        tx: String,
        /// The file to write, such as receipt.json.
        #[arg(long)]
        to: PathBuf,
    },
    /// Check a receipt. Asks nobody.
    ///
    /// Exit status: 0 if the recipient has the message and signed for it; 1 if the file was changed
    /// or forged; 2 if it is sound and proves no receipt; 3 if the signature is worth less than
    /// --assurance asks for; 4 if a newer version wrote it, or it is something else; 64 if a file
    /// cannot be read.
    ///
    /// Example: sealane certified verify receipt.json --message letter.eml --keys KEYS
    Verify {
        /// The file, as the sender got it, or from `certified evidence`; "-" is standard input.
        file: PathBuf,
        /// The message that it should be about, as a mail program saves it (.eml).
        #[arg(long)]
        message: Option<PathBuf>,
        /// Keys of clusters that are trusted, as `sealane trace keys` prints them. Without it: the
        /// one in the file.
        #[arg(long)]
        keys: Option<PathBuf>,
        /// Issuers of certificates (PEM) for answers that a person signed with S/MIME.
        #[arg(long)]
        roots: Option<PathBuf>,
        /// Keys for answers that a person signed with OpenPGP.
        #[arg(long)]
        openpgp_keys: Option<PathBuf>,
        /// Who has to have signed at least.
        #[arg(long, value_enum, default_value = "domain")]
        assurance: AssuranceArg,
    },
    /// Accept an offer: writes the signed answer to standard output. Send it with any mail program.
    ///
    /// Example: sealane certified accept offer.eml --key me.pem > answer.eml
    Accept(answer::AnswerArgs),
    /// Refuse an offer, in the same way.
    Refuse(answer::AnswerArgs),
    /// Open the message of an offer with its receipt, if it did not come by itself.
    Open {
        /// The mail that brought the offer.
        offer: PathBuf,
        /// The receipt.
        #[arg(long)]
        proof: PathBuf,
    },
}

#[derive(ValueEnum, Debug, Clone, Copy)]
pub(crate) enum AssuranceArg {
    /// The recipient, or its domain for it.
    Domain,
    /// The recipient.
    Person,
}

impl From<AssuranceArg> for Assurance {
    fn from(asked: AssuranceArg) -> Self {
        match asked {
            AssuranceArg::Domain => Assurance::Domain,
            AssuranceArg::Person => Assurance::Person,
        }
    }
}

/// The status to end with.
pub(crate) async fn run(
    command: CertifiedCommand,
    connection: &Connection,
    output: Output,
) -> anyhow::Result<u8> {
    match command {
        CertifiedCommand::List => list(connection, output).await?,
        CertifiedCommand::Show { tx } => {
            let found = find(connection, &tx).await?;
            let record = found.record.unwrap_or_default();
            print(output, &json_of(&record), || page(&record));
        }
        CertifiedCommand::Evidence { tx, to } => {
            let found = find(connection, &tx).await?;
            let name = || format!("--to {}", to.display());
            let file = std::fs::File::options()
                .write(true)
                .create_new(true)
                .open(&to);
            let mut file = file.with_context(name)?;
            file.write_all(found.proof.as_bytes()).with_context(name)?;
            say!(
                "{}: check it with sealane certified verify, or send it on",
                to.display()
            );
        }
        CertifiedCommand::Verify {
            file,
            message,
            keys,
            roots,
            openpgp_keys,
            assurance,
        } => {
            let files = check::Files {
                file,
                message,
                keys,
                roots,
                openpgp_keys,
            };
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
    let (mut records, mut behind) = (Vec::new(), bytes::Bytes::new());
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
        let mut t = table(&["TX", "FROM", "TO", "STATE", "SINCE"]);
        for record in &records {
            let offer = offer(record);
            let of = |field: fn(&Offer) -> &String| {
                offer.as_ref().map(field).cloned().unwrap_or_default()
            };
            t.add_row([
                name(record),
                of(|o| &o.from),
                of(|o| &o.to),
                word(record).to_owned(),
                date(record.changed_at_ms),
            ]);
        }
        t.to_string()
    });
    Ok(())
}

async fn find(connection: &Connection, text: &str) -> anyhow::Result<v1::CertifiedReply> {
    let (id, recipient) = parse_tx(text)
        .context("TX: write it as sealane certified list shows it, such as 0c3d...-1")?;
    let request = v1::GetCertifiedRequest {
        message: id.as_bytes().to_vec().into(),
        recipient,
    };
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

/// Its signature is for those who check proofs.
fn offer(record: &v1::CertifiedRecord) -> Option<Offer> {
    let (text, _) = record.offer.rsplit_once("\n\n")?;
    Offer::parse(record.offer.get(..text.len() + 1)?)
}

fn word(record: &v1::CertifiedRecord) -> &'static str {
    match record.state() {
        State::Released => "accepted",
        State::Refused => "refused",
        State::Expired => "not answered",
        State::Offered => "offered",
        State::Submitted | State::Unspecified => "submitted",
    }
}

fn json_of(record: &v1::CertifiedRecord) -> Value {
    let offer = offer(record);
    json!({
        "tx": name(record),
        "from": offer.as_ref().map(|o| &o.from),
        "to": offer.as_ref().map(|o| &o.to),
        "state": word(record),
        "answerBy": date(record.answer_by_ms),
        "changedAt": date(record.changed_at_ms),
        "offer": record.offer,
        "answer": record.answer,
        "log": record.entries,
    })
}

fn page(record: &v1::CertifiedRecord) -> String {
    let answer = match record.state() {
        State::Released | State::Refused => "\n\nThe answer is in `-o json` and in the evidence.",
        _ => "",
    };
    let (state, since) = (word(record), date(record.changed_at_ms));
    format!("{state} since {since}\n\n{}{answer}", record.offer)
}
