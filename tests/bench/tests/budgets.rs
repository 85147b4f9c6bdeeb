//! Budgets for the passes over a message's body, so that no feature adds one unnoticed. They are
//! counted as in `make cost`. Counts that depend on timers have no budget.
#![forbid(unsafe_code)]

use std::process::Command;

use anyhow::{Context, Result, ensure};
use serde_json::Value;

/// For a message of 1 MiB: a program, one of its counts, and the passes that make it up.
const BUDGETS: [(&str, &str, &[&str]); 4] = [
    ("relay_node", "hashed", &["the trace"]),
    ("relay_node", "ciphered", &["SMTP in", "to the leader", "SMTP out"]),
    ("control_plane", "hashed", &[]),
    (
        "control_plane",
        "ciphered",
        &[
            "from the relay",
            "to a follower",
            "to the other follower",
            "into a follower",
            "into the other follower",
            "the leader's volume",
            "a follower's volume",
            "the other follower's volume",
        ],
    ),
];
/// The part of a pass that envelopes, handshakes, heartbeats and a repeated entry may add.
const OVERHEAD: f64 = 0.75;

#[test]
fn a_body_is_hashed_once_and_encrypted_only_for_each_wire_and_volume() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let report = folder.path().join("report.json");
    let mut bench = Command::new(env!("CARGO_BIN_EXE_sealane-bench"));
    bench.args(["--cost", "1m", "--bytes-only", "--percent", "60", "--report"]);
    sealane_tests::tools::run(bench.arg(&report))?;
    let report: Value = serde_json::from_slice(&std::fs::read(report)?)?;
    let row = &report["rows"][0];
    let size = row["size"].as_f64().context("size")?;
    for (program, count, passes) in BUDGETS {
        let found = row[program][count].as_f64().context(count)? / size;
        // Too few passes mean that a library has renamed a function of counters.c.
        let budget = passes.len() as f64;
        ensure!(
            (budget..budget + OVERHEAD).contains(&found),
            "{program} has {count} a body {found:.2} times, and not only for {passes:?}"
        );
    }
    Ok(())
}
