//! `sealane import`: translates the configuration of another mail server into a policy.
mod files;
mod report;

pub(super) use report::obstacles;

use crate::{Output, output::now_ms};
use anyhow::{Context, ensure};
use clap::{Args, Subcommand};
use files::PostfixFiles;
use sealane_postfix_import::{Finding, Import, MailLog, Outcome, Passwords};
use std::{
    fs::File,
    io::{BufRead, BufReader, Read, Write},
    path::{Path, PathBuf},
};

/// A longer line of a log is read in parts. Postfix cuts its own at 2 KiB.
const MAX_LINE_BYTES: u64 = 8 << 10;

#[derive(Subcommand, Debug)]
pub(crate) enum ImportCommand {
    /// Translate main.cf, master.cf and the tables that they name. Works offline, and changes
    /// nothing.
    ///
    /// Prints the policy on standard output. The report on standard error says whether the site can
    /// switch, has the fields for the relay configuration, and lists each setting as translated, not
    /// needed, differs or not possible.
    ///
    ///   sealane import postfix /etc/postfix > policy.yaml 2> report.txt
    ///   sealane import postfix old/etc/postfix --root old
    #[command(verbatim_doc_comment)]
    Postfix(PostfixArgs),
}

#[derive(Args, Debug)]
pub(crate) struct PostfixArgs {
    /// The directory with main.cf. Outside /etc and /usr/local/etc, it counts as a copy of another
    /// machine's /etc/postfix, and no other files of this machine are read.
    dir: PathBuf,
    /// Read the absolute paths in the configuration below this directory, such as /etc/aliases
    /// from DIR/etc/aliases.
    #[arg(long, value_name = "DIR")]
    root: Option<PathBuf>,
    /// Include the passwords for smart hosts and directories in the policy, in clear text.
    #[arg(long)]
    with_passwords: bool,
    /// Also read this mail log, and name the clients and next hops that have used no TLS. May be given several times,
    /// the oldest first. `-` is standard input.
    #[arg(long, value_name = "FILE")]
    log: Vec<PathBuf>,
}

/// Prints YAML unless JSON was requested, even into a pipe, so that the output can be applied.
pub(crate) fn run(command: ImportCommand, requested_output: Option<Output>) -> anyhow::Result<()> {
    let ImportCommand::Postfix(args) = command;
    let passwords = if args.with_passwords { Passwords::Include } else { Passwords::Omit };
    let mut log = None;
    let mut logs_read = Vec::new();
    for path in &args.log {
        let log: &mut MailLog = log.get_or_insert_default();
        let read = read_log(path, log);
        log.end_file(&path.display().to_string(), read.as_ref().err().map(ToString::to_string));
        logs_read.push(read.with_context(|| format!("--log {}", path.display())));
    }
    let import = postfix(&args.dir, args.root, passwords, log.as_ref())?;
    if requested_output == Some(Output::Json) {
        say!("{}", report::json(&import));
    } else {
        say!("{}", import.policy.trim_end());
        std::io::stderr().write_all(report::text(&import).as_bytes())?;
    }
    crate::input::all(logs_read).map(drop)
}

/// Translates the configuration in `folder`, whose absolute paths are below `root`.
pub(super) fn postfix(
    folder: &Path,
    root: Option<PathBuf>,
    passwords: Passwords,
    log: Option<&MailLog>,
) -> anyhow::Result<Import> {
    let files = PostfixFiles::new(folder, root)?;
    let mut import = sealane_postfix_import::import(&files.directory(), &|path| files.read(path), passwords, log)?;
    import.findings.extend(lint(&import.policy)?);
    Ok(import)
}

fn read_log(path: &Path, log: &mut MailLog) -> anyhow::Result<()> {
    let mut input: Box<dyn BufRead> = if path.as_os_str() == "-" {
        Box::new(std::io::stdin().lock())
    } else {
        Box::new(BufReader::new(File::open(path)?))
    };
    ensure!(!input.fill_buf()?.starts_with(b"\x1f\x8b"), "it is compressed: pipe it through zcat, and write --log -");
    let mut line = Vec::new();
    while input.by_ref().take(MAX_LINE_BYTES).read_until(b'\n', &mut line)? > 0 {
        log.add_line(&String::from_utf8_lossy(&line));
        line.clear();
    }
    Ok(())
}

/// Returns a finding for each document that `policy lint` and `policy apply` would refuse.
fn lint(policy: &str) -> anyhow::Result<Vec<Finding>> {
    let (documents, _) = sealane_policy::parse_with_passwords(policy, "policy")?;
    let refused = documents.iter().filter_map(|document| {
        let error = sealane_policy_check::check(document, &[], now_ms() / 1000).err()?;
        let note = format!("The policy cannot be applied until you correct this: {error}");
        Some(Finding {
            file: "policy".to_owned(),
            line: 0,
            item: sealane_policy::document_key(document),
            outcome: Outcome::NotPossible,
            note: note.replace(char::is_control, " "),
            features: Vec::new(),
        })
    });
    Ok(refused.collect())
}
