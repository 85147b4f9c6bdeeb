//! `sealane statement verify`, which works offline.
use super::{EXIT_UNBALANCED, describe, to_json};
use crate::{Output, input, output::print};
use anyhow::{Context, bail};
use clap::Args;
use sealane_admin_client::statement::MAX_STATEMENT_BYTES;
use sealane_evidence::{
    Keys,
    daily_accounts::{Statement, VerifyError},
};
use serde_json::{Value, json};
use std::{
    ffi::OsString,
    path::{Path, PathBuf},
};

/// Maximum size of a file of keys, in bytes.
const MAX_KEYS_BYTES: usize = 4 << 20;

const EXIT_CHANGED: u8 = 1;
const EXIT_UNTRUSTED_KEY: u8 = 2;

#[derive(Args, Debug)]
pub(crate) struct VerifyArgs {
    /// The statement; "-" is standard input.
    file: PathBuf,
    /// File with the public keys of trusted clusters, as printed by `sealane trace keys`.
    #[arg(long)]
    keys: PathBuf,
}

/// A statement whose signature is valid.
#[derive(Debug)]
struct Verified {
    statement: Statement,
    /// The statement as `sealane statement` prints it.
    json: Value,
    key_id: String,
}

/// Whether a command line, even one that cannot be parsed, calls this command.
pub(crate) fn is_called_by(arguments: &[OsString]) -> bool {
    let mut rest = arguments.iter().skip_while(|word| *word != "statement");
    rest.any(|word| word == "verify")
}

/// Verifies a statement, prints the result and returns the process's exit status.
pub(crate) fn run(args: &VerifyArgs, output: Output) -> u8 {
    match examine(args) {
        Ok(Ok(found)) => {
            let statement = &found.statement;
            let key = &found.key_id;
            let value = json!({ "status": "verified", "key": key, "statement": found.json });
            print(output, &value, || format!("{}\nSigned by {key}.", describe(statement)));
            if statement.is_balanced() { 0 } else { EXIT_UNBALANCED }
        }
        Ok(Err(why)) => {
            let (status, exit_status) = match why {
                VerifyError::UntrustedKey => ("claimed", EXIT_UNTRUSTED_KEY),
                _ => ("broken", EXIT_CHANGED),
            };
            let value = json!({ "status": status, "why": why.to_string() });
            print(output, &value, || format!("The statement proves nothing: {why}."));
            exit_status
        }
        Err(e) => {
            eprintln!("sealane: {e:#}");
            sealane_runtime::exit_code::CONFIG
        }
    }
}

/// Reads a text in any encoding and with any line ends that an editor or a shell may have given it.
fn read_text(path: &Path, max_bytes: usize) -> anyhow::Result<String> {
    let text = sealane_yaml::text(&input::read(path, max_bytes)?);
    text.with_context(|| path.display().to_string())
}

/// The outer error is about a file that cannot be used, and the inner one is a verdict.
fn examine(args: &VerifyArgs) -> anyhow::Result<Result<Verified, VerifyError>> {
    let keys = Keys::parse(&read_text(&args.keys, MAX_KEYS_BYTES)?);
    let keys = keys.with_context(|| format!("--keys {}", args.keys.display()))?;
    // The JSON output has every account twice.
    let file = read_text(&args.file, 3 * MAX_STATEMENT_BYTES)?;
    match verify(&file, &keys) {
        Err(why @ VerifyError::NotAStatement) => bail!("{}: {why}", args.file.display()),
        verdict => Ok(verdict),
    }
}

fn verify(file: &str, keys: &Keys) -> Result<Verified, VerifyError> {
    let shown: Option<Value> = serde_json::from_str(file).ok();
    let note = match &shown {
        Some(shown) => shown["signed"].as_str().ok_or(VerifyError::NotAStatement)?,
        None => file,
    };
    let note = format!("{}\n", note.trim());
    let (statement, key) = Statement::verify(&note, keys)?;
    let json = to_json(&statement, &note);
    // A reader believes the figures beside the signed text, so they must be the signed ones.
    if shown.is_some_and(|shown| shown != json) {
        return Err(VerifyError::Changed);
    }
    Ok(Verified { statement, json, key_id: key.id() })
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;
    use sealane_evidence::SigningKey;
    use sealane_wire::{AccountHolder, v1::BookAccount};

    /// Returns a signed statement in which one recipient was accepted, and the keys that verify it.
    fn signed(delivered: u64) -> (Statement, String, String) {
        let account = BookAccount { accepted: 1, delivered, ..Default::default() };
        let statement = Statement {
            issued_ms: 1000,
            accounts: [(AccountHolder::Submitter("app".into()), account)].into(),
            ..Default::default()
        };
        let key = SigningKey::new("mail/trace", &[1; 32]).unwrap();
        let note = statement.sign(&key);
        (statement, note, key.public().line())
    }

    fn exit_status(file: &str, keys: &str) -> u8 {
        let folder = tempfile::tempdir().unwrap();
        let args = VerifyArgs { file: folder.path().join("statement"), keys: folder.path().join("keys") };
        std::fs::write(&args.file, file).unwrap();
        std::fs::write(&args.keys, keys).unwrap();
        run(&args, Output::Table)
    }

    #[test]
    fn the_exit_status_tells_what_is_wrong_however_the_file_was_saved() {
        let (statement, note, keys) = signed(1);
        let json = to_json(&statement, &note).to_string();
        for (file, expected) in [
            (note.clone(), 0),
            (format!("\u{feff}{}\r\n", note.replace('\n', "\r\n")), 0),
            (json.clone(), 0),
            (note.replace("bounced: 0", "bounced: 1"), 1),
            (json.replace("\"bounced\":0", "\"bounced\":1"), 1),
            (signed(2).1, 3),
            ("{}".to_owned(), 64),
            ("hello".to_owned(), 64),
        ] {
            assert_eq!(exit_status(&file, &keys), expected, "{file}");
        }
        let other = SigningKey::new("mail/trace", &[2; 32]).unwrap();
        assert_eq!(exit_status(&note, &other.public().line()), 2);
    }

    #[test]
    fn no_other_failure_has_the_exit_code_of_a_verdict() {
        let usage = |line: &str| {
            let arguments: Vec<OsString> = line.split(' ').map(OsString::from).collect();
            crate::UsageError::exit_code(&arguments)
        };
        assert_eq!(usage("sealane -o json statement verify file"), 64);
        assert_eq!(usage("sealane statement --day never"), 2);
        let unbalanced = anyhow::Error::new(crate::commands::protect_and_prove::statement::Unbalanced);
        assert_eq!(crate::exit_code(&unbalanced), 3);
        assert_eq!(crate::exit_code(&anyhow::anyhow!("no books")), 1);
    }
}
