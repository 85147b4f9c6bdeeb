//! Runs a site of one machine under a limit on the memory of all its processes, with very large mail and backups.

use std::fmt;
use std::fs::File;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, anyhow};
use nix::fcntl::{PosixFadviseAdvice, posix_fadvise};
use sealane_tests::tools;

use crate::cases::{Case, Rules};
use crate::cgroup::Cgroup;
use crate::run::{self, Testbed};
use crate::sender::Sender;
use crate::{load, measure};

/// The sink defers all mail until the last message is accepted, so that the backups have it to read.
fn case() -> Case {
    Case {
        size: 25_000_000,
        connections: 10,
        messages: 100,
        nodes: 1,
        relays: 1,
        submitted: true,
        rules: Rules::Dkim,
        hold: true,
        ..Case::base()
    }
}

/// The results of a run in which no process was killed, and all mail arrived.
#[derive(Debug, Clone)]
pub(crate) struct Figures {
    limit_mib: u64,
    backups: usize,
    node_peak_mib: u64,
    relay_peak_mib: u64,
}

impl fmt::Display for Figures {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { limit_mib, backups, node_peak_mib, relay_peak_mib } = self;
        write!(
            f,
            "under a limit of {limit_mib} MiB all mail arrived, beside {backups} backups; \
             the node had up to {node_peak_mib} MiB, and the relay {relay_peak_mib}"
        )
    }
}

/// Runs the programs in the folder `build` under a limit of `limit_mib`.
///
/// # Errors
/// When a process is killed, a backup fails, or mail is lost.
pub(crate) fn run(build: &Path, limit_mib: u64) -> Result<Figures> {
    let case = case();
    let sender = Sender::new(&case)?;
    let cgroup = Cgroup::with_memory_limit(limit_mib << 20)?;
    // A page counts for the cgroup that reads it first.
    for program in ["control-plane", "relay-node", "sealane"] {
        posix_fadvise(File::open(build.join(program))?, 0, 0, PosixFadviseAdvice::POSIX_FADV_DONTNEED)?;
    }
    let bed = cgroup.visit(|| run::start(&case, build, &sender, ""))??;
    bed.install(&case, &sender)?;
    let backups = std::thread::scope(|scope| {
        let mail = scope.spawn(|| bed.send(&case, vec![load::message(case.size)]));
        let mut backups = 0;
        while !mail.is_finished() {
            back_up(&bed, &cgroup).context("a backup failed")?;
            backups += 1;
        }
        mail.join().map_err(|_| anyhow!("the load generator panicked"))?.map(|()| backups)
    })?;
    let peak_mib = |name| anyhow::Ok(measure::usage(bed.cluster.pid(name)?)?.peak_memory >> 20);
    let node_peak_mib = peak_mib("control-plane-1")?;
    let relay_peak_mib = peak_mib("relay-node-1")?;
    bed.cluster.pass()?;
    Ok(Figures { limit_mib, backups, node_peak_mib, relay_peak_mib })
}

/// Makes an encrypted backup inside the cgroup, as the daily timer does.
fn back_up(bed: &Testbed, cgroup: &Cgroup) -> Result<()> {
    let layout = &bed.cluster.layout;
    let passphrase = layout.root.join("passphrase");
    std::fs::write(&passphrase, "a passphrase for the benchmark")?;
    let folder = layout.root.join("backups");
    std::fs::create_dir_all(&folder)?;
    let admin = layout.admin();
    let mut command = Command::new("sh");
    command.args(["-c", r#"echo $$ >"$0" && exec "$@""#]).arg(cgroup.processes()).arg(admin.get_program());
    command.envs(admin.get_envs().filter_map(|(name, value)| Some((name, value?))));
    command.args(["backup", "rotate", "--keep", "1", "--dir"]).arg(folder).arg("--passphrase-file").arg(passphrase);
    tools::run(&mut command).map(drop)
}
