//! Asks this machine's programs whether they would start with their configurations as they are now.
use super::{Finding, warn};
use crate::commands::start::setup::machine;
use sealane_runtime::exit_code;
use std::{
    os::unix::fs::MetadataExt,
    path::Path,
    process::{Command, Stdio},
};

/// A program, and the account under which its service runs.
pub(crate) type Program = (&'static str, &'static str);
pub(crate) const CONTROL_PLANE: Program = ("control-plane", "sealane-control");
pub(crate) const RELAY_NODE: Program = ("relay-node", "sealane-relay");

/// Returns the command that runs a program with `config`, under the account of its service if that is possible.
pub(crate) fn command((name, account): Program, config: &Path) -> Command {
    let beside = std::env::current_exe().ok().map(|me| me.with_file_name(name));
    let program = beside.filter(|path| path.is_file()).unwrap_or_else(|| name.into());
    let mut command = Command::new(&program);
    // Root can read a key that the service cannot.
    if machine::is_root() && runs_as(account, config) {
        command = Command::new("runuser");
        command.args(["-u", account, "--"]).arg(&program);
    }
    command.arg("--config").arg(config);
    command
}

/// Returns a finding if the program refuses `config`. One that is missing or too old for `--check` gives none.
pub(super) fn check(program: Program, config: &Path) -> Option<Finding> {
    let (name, _) = program;
    let output = command(program, config).arg("--check").stdin(Stdio::null()).output().ok()?;
    (output.status.code() == Some(exit_code::CONFIG.into())).then(|| {
        let error = String::from_utf8_lossy(&output.stderr);
        let text = format!("its next start would fail: {}", error.trim());
        let help = format!("correct it before a restart. {name} --check --config {} tests it", config.display());
        warn("configuration", text, help).about(name)
    })
}

/// Whether `account` exists, and `config` is in the folder that `sealane setup` writes or belongs to it.
fn runs_as(account: &str, config: &Path) -> bool {
    machine::account(Path::new("/"), account).is_some_and(|(uid, _)| {
        config.starts_with("/etc/sealane") || config.metadata().is_ok_and(|file| file.uid() == uid)
    })
}
