//! `sealane content`: checks a saved message as a relay would, and imports keys. It needs no cluster.
pub(super) mod import;

use crate::{
    Output, input,
    output::{self, now_ms, table},
};
use anyhow::{Context, bail};
use clap::{Subcommand, ValueEnum};
use sealane_content::{Encrypted, Finding, MAX_MESSAGE_BYTES, Signed, SignerRule, Trust};
use serde_json::json;
use std::path::{Path, PathBuf};

/// The exit status when nothing passes and nothing fails.
const EXIT_INCONCLUSIVE: u8 = 2;

#[derive(Subcommand, Debug)]
pub(crate) enum ContentCommand {
    /// Check the signatures and encryption of a saved message: S/MIME, OpenPGP or PEM.
    ///
    /// Nothing is sent or looked up. The result for a signature is pass, fail, policy (not
    /// acceptable), unknown (the signer is not in --roots or --keys) or none.
    ///
    /// Exit status: 0 if a signature passes or the message is encrypted, and nothing fails; 1 for
    /// fail, policy or weak encryption; 2 for unknown or none; 64 if a file cannot be read.
    ///
    /// Example: sealane content check letter.eml --roots issuers.pem --keys friends.asc
    Check {
        /// The message, as a mail program saves it (.eml); "-" is standard input.
        file: PathBuf,
        /// Certificates of issuers that are trusted, in PEM.
        #[arg(long)]
        roots: Option<PathBuf>,
        /// Lists of revoked certificates, in PEM.
        #[arg(long)]
        revocations: Option<PathBuf>,
        /// OpenPGP keys that are trusted, as gpg --export writes them.
        #[arg(long)]
        keys: Option<PathBuf>,
        /// Whose signature counts: that of the address in From, or that of anybody in its domain.
        #[arg(long, value_enum, default_value = "address")]
        signer: SignerArg,
    },
    /// Print a Protection document with the S/MIME keys of PKCS #12 files (.p12, .pfx).
    ///
    /// Each key signs for the addresses in its certificate. The output has the private keys in
    /// clear. When it is applied, it replaces the whole Protection document of the domain,
    /// including its rules for encryption. To add a user's key, run `sealane keys add` instead.
    ///
    /// If a file has a password, it is asked for on the terminal, or read from --password-file or
    /// the first line of standard input.
    ///
    /// Example: sealane content import --default example.p12 >protection.yaml
    Import(import::ImportArgs),
}

#[derive(ValueEnum, Debug, Clone, Copy)]
pub(crate) enum SignerArg {
    Address,
    Domain,
}

/// Returns the exit status. `asked` is the format that `-o` names, and `output` the one to use.
pub(crate) fn run(command: &ContentCommand, asked: Option<Output>, output: Output) -> u8 {
    let outcome = match command {
        ContentCommand::Import(args) => import::run(args, asked).map(|()| 0),
        ContentCommand::Check { file, roots, revocations, keys, signer } => {
            let trusted = [roots, revocations, keys].map(Option::as_deref);
            check(file, trusted, *signer).map(|findings| {
                let shown: Vec<_> = findings.iter().map(json_of).collect();
                let value = json!({ "file": file.display().to_string(), "protections": shown });
                output::print(output, &value, || table_of(&findings));
                status(&findings)
            })
        }
    };
    outcome.unwrap_or_else(|e| {
        eprintln!("sealane: {e:#}");
        sealane_runtime::exit_code::CONFIG
    })
}

fn check(
    file: &Path,
    [roots, revocations, keys]: [Option<&Path>; 3],
    signer: SignerArg,
) -> anyhow::Result<Vec<Finding>> {
    let mut trust = Trust::new(match signer {
        SignerArg::Address => SignerRule::Address,
        SignerArg::Domain => SignerRule::Domain,
    });
    let named = |path: &Path| path.display().to_string();
    if let Some(path) = roots {
        trust = trust.with_roots(&read(path)?).with_context(|| named(path))?;
    }
    if let Some(path) = revocations {
        trust = trust.with_revocations(&read(path)?).with_context(|| named(path))?;
    }
    if let Some(path) = keys {
        trust = trust.with_keys(&read(path)?).with_context(|| named(path))?;
    }
    let message = read(file)?;
    let message = sealane_content::as_sent(&message);
    let is_text = message.iter().take(1000).all(|b| *b != 0);
    if message.trim_ascii().is_empty() || !is_text {
        bail!("{}: is no message: save it as .eml, with all header fields", file.display());
    }
    Ok(sealane_content::check(&message, &trust, now_ms() / 1000))
}

fn read(path: &Path) -> anyhow::Result<Vec<u8>> {
    input::read(path, MAX_MESSAGE_BYTES)
}

fn json_of(finding: &Finding) -> serde_json::Value {
    json!({
        "kind": finding.kind.as_str(),
        "signed": finding.signed.word(),
        "signer": finding.signer,
        "encrypted": finding.encrypted == Encrypted::Yes,
        "reason": finding.reason,
        "revocations": finding.revocations,
    })
}

fn table_of(findings: &[Finding]) -> String {
    if findings.is_empty() {
        return "Neither signed nor encrypted".to_owned();
    }
    let mut t = table(&["KIND", "SIGNED", "SIGNER", "ENCRYPTED", "REASON"]);
    for f in findings {
        let encrypted = match f.encrypted {
            Encrypted::No => "no",
            Encrypted::Yes => "yes",
            Encrypted::Weak => "weakly",
        };
        t.add_row([
            f.kind.as_str(),
            f.signed.word(),
            f.signer.as_deref().unwrap_or("-"),
            encrypted,
            &match &f.revocations {
                Some(list) => format!("{}; not revoked: {list}", f.reason),
                None => f.reason.clone(),
            },
        ]);
    }
    t.to_string()
}

fn status(findings: &[Finding]) -> u8 {
    let fails = |f: &Finding| {
        let refused = matches!(f.signed, Signed::Fail | Signed::Permerror | Signed::Policy);
        refused || f.encrypted == Encrypted::Weak
    };
    let holds = |f: &Finding| f.signed == Signed::Pass || f.encrypted == Encrypted::Yes;
    if findings.iter().any(fails) {
        1
    } else if findings.iter().any(holds) {
        0
    } else {
        EXIT_INCONCLUSIVE
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use sealane_content::ContentFormat;

    #[test]
    fn the_manual_has_a_row_for_each_result_in_the_words_of_the_command() {
        let manual = include_str!("../../../../../../docs/content.md");
        for result in [Signed::None, Signed::Pass, Signed::Fail, Signed::Neutral, Signed::Policy, Signed::Permerror] {
            let row = format!("\n| `{}` | `{}` |", result.word(), result.as_str());
            assert!(manual.contains(&row), "{row}");
        }
    }

    #[test]
    fn the_exit_status_distinguishes_pass_failure_and_no_result() {
        let finding = |signed, encrypted| Finding {
            kind: ContentFormat::Smime,
            signed,
            signer: None,
            encrypted,
            reason: String::new(),
            revocations: None,
            inline: false,
        };
        for (signed, encrypted, expected) in [
            (Signed::Pass, Encrypted::No, 0),
            (Signed::None, Encrypted::Yes, 0),
            (Signed::Fail, Encrypted::Yes, 1),
            (Signed::Policy, Encrypted::No, 1),
            (Signed::Permerror, Encrypted::No, 1),
            (Signed::None, Encrypted::Weak, 1),
            (Signed::Neutral, Encrypted::No, 2),
            (Signed::None, Encrypted::No, 2),
        ] {
            assert_eq!(status(&[finding(signed, encrypted)]), expected, "{signed} {encrypted:?}");
        }
        assert_eq!(status(&[]), 2);
        let shown = json_of(&finding(Signed::Neutral, Encrypted::Weak));
        let expected = json!({
            "kind": "smime",
            "signed": "unknown",
            "signer": null,
            "encrypted": false,
            "reason": "",
            "revocations": null,
        });
        assert_eq!(shown, expected);
    }
}
