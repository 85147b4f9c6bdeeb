//! The commands that messages suggest: targets of `make` in a clone, and this program itself where
//! it was started directly, as from the release archive.

use std::path::Path;

use super::DEFAULT_DIR;
use super::env_file::quoted;

/// Returns the command that runs `verb` on the cluster in `dir`, or on its process `name`.
pub(super) fn command(dir: &Path, verb: &str, name: Option<&str>) -> String {
    let default = Path::new(DEFAULT_DIR);
    let is_default = dir == default || default.canonicalize().is_ok_and(|path| path == dir);
    // The targets of `make` know only the default folder.
    let (command, prefix) = if !is_default {
        let dir = quoted(&dir.display().to_string());
        (format!("{} --dir {dir} {verb}", program()), "")
    } else if started_by_make() {
        (format!("make {verb}"), "NAME=")
    } else {
        (format!("{} {verb}", program()), "")
    };
    match name {
        Some(name) => format!("{command} {prefix}{name}"),
        None => command,
    }
}

/// Returns the command that starts a cluster with these options.
pub(super) fn run_with(options: &str) -> String {
    if started_by_make() { format!("make run ARGS=\"{options}\"") } else { format!("{} run {options}", program()) }
}

fn started_by_make() -> bool {
    std::env::var_os("SEALANE_DEV_MAKE").is_some()
}

/// Returns this program's path as the user typed it.
fn program() -> String {
    let typed = std::env::args_os().next().unwrap_or_default();
    quoted(&typed.to_string_lossy())
}
