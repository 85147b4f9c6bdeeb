//! `sealane message proof`, which writes the proof page of a message, and `sealane proof`, which
//! checks one.
mod copy;
mod verify;

use crate::{Connection, Output, commands::operate::message, connect::report_unreached, output::print};
use anyhow::{Context, bail, ensure};
use clap::{Args, Subcommand};
use sealane_proof::{FetchError, Fetched};
use sealane_types::MessageId;
use serde_json::json;
use std::{
    io::Write as _,
    path::{Path, PathBuf},
};

#[derive(Subcommand, Debug)]
pub(crate) enum ProofCommand {
    /// Verify a page from `sealane message proof`. Works offline.
    ///
    /// Exit status: 0 if the whole page is as the server signed it; 1 if it was changed or forged; 2
    /// if its key is not in KEYS; 3 if --timestamp-ca does not confirm the time of every outcome; 4 if
    /// only the statement in it is signed, as in pages of earlier releases; 5 if --message is not the
    /// message; 64 if a file cannot be read or is not a proof page.
    ///
    /// Example: sealane proof verify proof.html --keys KEYS
    Verify(verify::VerifyArgs),
}

#[derive(Args, Debug)]
pub(crate) struct ProofArgs {
    /// The queue id or the Message-ID, as for `message show`.
    id: String,
    /// Include only this recipient, or the members of this alias. By default the page names all
    /// recipients, including Bcc.
    #[arg(long, default_value = "", hide_default_value = true)]
    recipient: String,
    /// The HTML file to write. An existing file is not overwritten.
    #[arg(long, alias = "to", value_name = "FILE", required_unless_present = "message")]
    out: Option<PathBuf>,
    /// Check that this copy (.eml), from a Sent folder or from a recipient, is the message. If it is not, the
    /// exit status is 1.
    #[arg(long, value_name = "FILE")]
    message: Option<PathBuf>,
    /// Also state whether the relay decrypted the message, and what hooks and operators made of it. Do not
    /// give such a page to the sender, who could use many of them to decrypt captured mail.
    #[arg(long)]
    decryption: bool,
}

/// Runs a subcommand of `sealane proof`, and returns the process's exit status.
pub(crate) fn check(command: &ProofCommand, output: Output) -> u8 {
    let ProofCommand::Verify(args) = command;
    verify::run(args, output)
}

/// Writes the proof page of a message, compares a copy with it, or does both.
pub(crate) async fn run(args: ProofArgs, connection: &Connection, output: Output) -> anyhow::Result<()> {
    let fetched = fetch(connection, &args.id, args.recipient.trim(), args.decryption).await?;
    let statement = &fetched.verified.statement;
    let compared = args.message.as_deref().map(|path| copy::compare(statement, path));
    let compared = compared.transpose()?;
    let mut lines = Vec::new();
    if let Some(to) = &args.out {
        save(&fetched, to)?;
        let warnings = warnings(to, &args.recipient, statement.recipients.len());
        for warning in &warnings {
            eprintln!("warning: {warning}");
        }
        let advice = if warnings.is_empty() {
            "open it in a browser, print it, or send it on"
        } else {
            "open it in a browser, and check whom it names"
        };
        lines.push(format!("{}: {advice}", to.display()));
    }
    let Some(compared) = compared else {
        say!("{}", lines.concat());
        return Ok(());
    };
    let value = json!({
        "id": statement.message.get("id"),
        "recipients": statement.recipients.iter().map(verify::recipient_json).collect::<Vec<_>>(),
        "message": copy::to_json(&compared),
        "page": args.out.as_ref().map(|to| to.display().to_string()),
    });
    lines.push(copy::describe(&compared));
    lines.extend(statement.recipients.iter().map(verify::describe_recipient));
    print(output, &value, || lines.join("\n"));
    ensure!(compared.is_same(), "--message: it is not this message");
    Ok(())
}

/// Returns what somebody has to know before handing over the page `to`, which names `named` recipients.
fn warnings(to: &Path, recipient: &str, named: usize) -> Vec<String> {
    let name = to.file_name().unwrap_or_default().to_string_lossy();
    let extension = to.extension().unwrap_or_default().to_ascii_lowercase();
    let is_address = name.contains('@') && extension != "html" && extension != "htm";
    let mut warnings = Vec::new();
    if is_address {
        warnings.push(format!(
            "{name} is the file to write, and nothing was sent. For a page about only that address, use \
             --recipient {name} --out proof.html"
        ));
    }
    if recipient.trim().is_empty() && (is_address || named > 1) {
        let text = "the page names all recipients, including blind copies: --recipient limits it to one";
        warnings.push(text.to_owned());
    }
    warnings
}

async fn fetch(connection: &Connection, id: &str, recipient: &str, decryption: bool) -> anyhow::Result<Fetched> {
    let id = match id.trim().parse::<MessageId>() {
        Ok(id) => id,
        Err(_) => by_message_id(connection, id).await?,
    };
    let cluster = connection.cluster().await?;
    let fetched = match sealane_proof::fetch(&cluster, id, recipient, decryption).await {
        Err(e @ FetchError::NotARecipient(_)) => {
            bail!("--recipient: {e}: sealane message show names its recipients")
        }
        other => other?,
    };
    report_unreached(&fetched.unreached);
    Ok(fetched)
}

async fn by_message_id(connection: &Connection, id: &str) -> anyhow::Result<MessageId> {
    let found = message::find(connection, id).await?;
    match found.messages.as_slice() {
        [one] => Ok(MessageId::from_slice(&one.id)?),
        [] => bail!("{id} is not known: it was never accepted, or its history has expired"),
        _ => bail!("several messages have this Message-ID: sealane message show lists their ids"),
    }
}

/// Writes the page to a new file, and says on standard error what a later page would prove beyond it.
fn save(fetched: &Fetched, to: &Path) -> anyhow::Result<()> {
    let name = || format!("--out {}", to.display());
    let file = std::fs::File::options().write(true).create_new(true).open(to);
    let mut file = file.with_context(name)?;
    file.write_all(fetched.html.as_bytes()).with_context(name)?;
    if !fetched.verified.is_whole {
        eprintln!("only the statement in the page is signed: upgrade the control plane to sign all of it");
    }
    if !fetched.verified.statement.has_hashes() {
        eprintln!(
            "the page has no hashes of the message. A helpdesk or a role with limits gets no hashes, \
             time stamps or receipts: an admin or a viewer without limits does"
        );
    }
    if fetched.is_timestamp_pending {
        eprintln!(
            "an outcome has no time stamp yet: write the page again after trace.timestampInterval, \
             or see sealane doctor"
        );
    }
    Ok(())
}

/// Replaces control characters, so that a file cannot send escape sequences to the terminal.
fn sanitize(text: &str) -> String {
    text.replace(char::is_control, "?")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_as_the_file_and_a_page_with_blind_copies_are_warned_of() {
        for (to, recipient, named, expected) in [
            ("ann@example.org", "", 1, [true, true]),
            ("Ann <ann@example.org>", "", 3, [true, true]),
            ("ann@example.org", "bob@example.org", 1, [true, false]),
            ("ann@example.org.HTML", "", 2, [false, true]),
            ("ann@example.org/proof", "", 1, [false, false]),
        ] {
            let text = warnings(Path::new(to), recipient, named).concat();
            let found = ["nothing was sent", "blind copies"].map(|words| text.contains(words));
            assert_eq!(found, expected, "{to}: {text}");
        }
    }
}
