//! Checks that the power-loss test detects the mail that is lost when disks ignore syncs.
//! `make chaos LIE=1` does the same.

use std::process::Command;

use anyhow::{Result, ensure};
use sealane_tests::tools;

#[test]
fn the_run_reports_losses_and_fails_if_disks_ignore_syncs() -> Result<()> {
    let mut chaos = Command::new(tools::folder()?.join("sealane-chaos"));
    let ended = chaos.args(["--plan", "powerloss", "--rounds", "1", "--lie"]).output()?;
    let stderr = String::from_utf8_lossy(&ended.stderr);
    println!("{}{stderr}", String::from_utf8_lossy(&ended.stdout));
    ensure!(ended.status.code() == Some(1) && stderr.contains("are lost after 250"), "{}: {stderr}", ended.status);
    Ok(())
}
