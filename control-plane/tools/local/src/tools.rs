//! Locates and runs the product's binaries and system tools.

use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use anyhow::{Context, Result, bail};

/// The binaries that a local cluster needs.
const LOCAL: [&str; 4] = ["control-plane", "relay-node", "sealane", "sealane-dev"];

/// The folder that `cargo build --bins` fills, found beside the running executable.
///
/// # Errors
/// When a binary of the product is missing there.
pub fn folder() -> Result<PathBuf> {
    let me = std::env::current_exe().context("path of this executable")?;
    let mut folder = me.parent().context("folder of this executable")?.to_owned();
    if folder.ends_with("deps") {
        folder.pop();
    }
    for name in LOCAL {
        built(&folder, name)?;
    }
    Ok(folder)
}

/// Returns the path of a binary that only tests use.
///
/// # Errors
/// When it is missing.
pub fn binary(name: &str) -> Result<PathBuf> {
    built(&folder()?, name)
}

fn built(folder: &Path, name: &str) -> Result<PathBuf> {
    let binary = folder.join(name);
    if !binary.is_file() {
        bail!("{} is missing: run `cargo build --bins` first (make test does)", binary.display());
    }
    Ok(binary)
}

/// Runs a command to its end and gives its output.
///
/// # Errors
/// When it cannot be started or ends with a failure; the error carries what it printed.
pub fn run(command: &mut Command) -> Result<Output> {
    let shown = format!("{command:?}");
    let output = command.output().with_context(|| format!("cannot start {shown}"))?;
    if !output.status.success() {
        bail!(
            "{shown} ended with {}: {}{}",
            output.status,
            String::from_utf8_lossy(&output.stderr),
            String::from_utf8_lossy(&output.stdout)
        );
    }
    Ok(output)
}

/// Finds an executable on the PATH or in the system folders.
#[must_use]
pub fn find(name: &str) -> Option<PathBuf> {
    let path = std::env::var_os("PATH").unwrap_or_default();
    std::env::split_paths(&path)
        .chain(["/usr/sbin", "/sbin", "/usr/bin", "/bin"].iter().map(PathBuf::from))
        .map(|folder| folder.join(name))
        .find(|candidate| is_file(candidate))
}

fn is_file(path: &Path) -> bool {
    path.is_file()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn make_run_builds_all_that_a_local_cluster_needs() {
        let built = include_str!("../../../../Makefile").lines().find_map(|line| line.strip_prefix("LOCAL := "));
        let needed = LOCAL.map(|name| format!("--bin {name}")).join(" ");
        assert_eq!(built, Some(needed.as_str()));
    }
}
