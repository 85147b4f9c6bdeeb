//! Runs the product's programs under Callgrind, and reads what they have done.

use std::fs;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};
use sealane_tests::tools;
use tempfile::TempDir;

use super::{Counts, callgrind};

/// The file name of the library that `counters.c` becomes.
pub(super) const LIBRARY: &str = "counters.so";

/// The script that stands in for a node's program. Callgrind begins to count only when it is told to,
/// because a start under it takes minutes. Without the tunable, the C library would copy with an instruction
/// that Callgrind counts once for each byte.
const SCRIPT: &str = r#"#!/bin/sh
here=$(dirname "$0")
export SEALANE_COUNTERS="$here/$$.counts" LD_PRELOAD="$here/counters.so"
export GLIBC_TUNABLES=glibc.cpu.x86_rep_movsb_threshold=0x7fffffff:glibc.cpu.x86_rep_stosb_threshold=0x7fffffff
exec valgrind --tool=callgrind --instr-atstart=no --collect-systime=yes --compress-strings=no --compress-pos=no \
  --read-inline-info=no --fair-sched=yes --callgrind-out-file="$here/%p.profile" --log-file="$here/%p.log" \
  "$here/build/$(basename "$0")" "$@"
"#;

/// A folder with the programs of a cluster, whose nodes run under Callgrind.
#[derive(Debug)]
pub(super) struct Probe(TempDir);

impl Probe {
    /// Wraps the programs in the folder `build`.
    ///
    /// # Errors
    /// When the C compiler or Valgrind is missing.
    pub(super) fn new(build: &Path) -> Result<Self> {
        let probe = Self(tempfile::tempdir()?);
        let folder = probe.programs();
        let source = folder.join("counters.c");
        fs::write(&source, include_str!("counters.c"))?;
        let mut cc = Command::new("cc");
        cc.args(["-O2", "-Wall", "-Werror", "-shared", "-fPIC", "-o"]);
        tools::run(cc.arg(folder.join(LIBRARY)).arg(source))
            .context("compiling the counters, which needs the Debian package valgrind")?;
        symlink(build, folder.join("build"))?;
        symlink(build.join("sealane"), folder.join("sealane"))?;
        for program in ["control-plane", "relay-node"] {
            fs::write(folder.join(program), SCRIPT)?;
            fs::set_permissions(folder.join(program), fs::Permissions::from_mode(0o755))?;
        }
        Ok(probe)
    }

    pub(super) fn programs(&self) -> &Path {
        self.0.path()
    }

    fn file(&self, pid: u32, extension: &str) -> PathBuf {
        self.programs().join(format!("{pid}.{extension}"))
    }

    /// Lets Callgrind count in a process from now on, which makes it several times slower.
    pub(super) fn instrument(pid: u32) -> Result<()> {
        monitor(pid, &["instrumentation", "on"])
    }

    /// Sets the counts of a process to zero.
    pub(super) fn reset(&self, pid: u32) -> Result<()> {
        monitor(pid, &["zero"])?;
        // The process has mapped the file, so it must not be truncated.
        let mut file = fs::File::options().write(true).open(self.file(pid, "counts"))?;
        Ok(std::io::Write::write_all(&mut file, &[0; 24])?)
    }

    /// Returns the counts of a process since [`Self::reset`], and moves its profile to `profile`.
    pub(super) fn read(&self, pid: u32, profile: &Path) -> Result<Counts> {
        let counters = fs::read(self.file(pid, "counts"))?;
        let (counters, _) = counters.as_chunks();
        let [hashed, ciphered, copied] = <[[u8; 8]; 3]>::try_from(counters)
            .context("the file of the counters")?
            .map(|counter| u64::from_ne_bytes(counter) as f64);
        monitor(pid, &["dump"])?;
        // Callgrind numbers the dumps of a process.
        let prefix = format!("{pid}.profile.");
        let dump = fs::read_dir(self.programs())?
            .flatten()
            .find(|file| file.file_name().to_string_lossy().starts_with(&prefix))
            .context("Callgrind wrote no profile")?;
        let text = fs::read_to_string(dump.path())?;
        fs::remove_file(dump.path())?;
        fs::write(profile, &text)?;
        Ok(Counts { hashed, ciphered, copied, ..callgrind::counts(&text)? })
    }
}

/// Sends a command to the Callgrind of a process, and waits until it is done.
fn monitor(pid: u32, command: &[&str]) -> Result<()> {
    tools::run(Command::new("vgdb").arg(format!("--pid={pid}")).args(command))?;
    Ok(())
}
