//! Generates shell completion scripts and manual pages.
use crate::Cli;
use anyhow::Context;
use clap::CommandFactory;
use clap_complete::Shell;
use std::path::Path;

pub(crate) fn completion(shell: Shell) -> anyhow::Result<()> {
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut Cli::command(), "sealane", &mut script);
    say!("{}", String::from_utf8(script)?.trim_end());
    Ok(())
}

/// Writes one manual page per command into `folder`.
pub(crate) fn manual(folder: &Path) -> anyhow::Result<()> {
    let name = || folder.display().to_string();
    std::fs::create_dir_all(folder).with_context(name)?;
    // Do not generate pages for the `help` subcommands.
    let command = Cli::command().disable_help_subcommand(true);
    clap_mangen::generate_to(command, folder).with_context(name)?;
    say!("{}", folder.join("sealane.1").display());
    Ok(())
}
