//! Checks that the benchmark still works, by running every kind of case with very little mail,
//! including the comparison with Postfix.
#![forbid(unsafe_code)]

use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use serde_json::Value;

const BENCH: &str = env!("CARGO_BIN_EXE_sealane-bench");

/// Runs the benchmark with `--smoke`, and returns its report as JSON and as Markdown.
fn smoke(command: &mut Command) -> Result<(Value, String)> {
    let folder = tempfile::tempdir()?;
    let report = folder.path().join("report.json");
    let output = command.args(["--smoke", "--report"]).arg(&report).output()?;
    let stderr = String::from_utf8_lossy(&output.stderr).into_owned();
    ensure!(output.status.success(), "{stderr}");
    let markdown = std::fs::read_to_string(report.with_extension("md"))?;
    Ok((serde_json::from_slice(&std::fs::read(&report)?)?, markdown))
}

#[test]
fn every_kind_of_case_runs_and_reports_what_it_did() -> Result<()> {
    let (report, markdown) = smoke(
        Command::new(BENCH)
            .args(["base", "64k-waits"])
            .args(["16k-signed", "16k-judged", "mx", "api"])
            .args(["failover", "idle", "idle-and-slow", "waiting"])
            .args(["--peer", "postfix"]),
    )?;
    ensure!(report["smoke"] == Value::Bool(true), "a smoke run does not say so");
    let rows = report["rows"].as_array().context("rows")?;
    ensure!(rows.len() == 6, "{} rows", rows.len());
    for row in rows {
        let name = &row["case"]["name"];
        for figures in [Some(&row["sealane"]), row.get("peer")].into_iter().flatten() {
            ensure!(figures["messages"] == row["case"]["messages"], "{name}: {figures}");
            ensure!(figures["duplicates"] == 0, "{name}: duplicates without a fault: {figures}");
            for key in ["accepted_per_second", "delivered_per_second", "cpu_per_1000_total"] {
                let value = figures[key].as_f64().unwrap_or(0.0);
                ensure!(value > 0.0, "{name}: {key} is {value}");
            }
        }
        ensure!(row["sealane"]["messages_per_sync"].as_f64().unwrap_or(0.0) > 0.0, "{name}: nothing was synced: {row}");
    }
    let row = |name: &str| {
        let found = rows.iter().find(|row| row["case"]["name"] == name);
        found.with_context(|| format!("no row for {name}"))
    };
    for name in ["base", "16k-signed", "mx"] {
        let ratio = row(name)?["delivered_ratio"].as_f64().unwrap_or(0.0);
        let start = format!("| `{name}`");
        let line = markdown.lines().find(|line| line.starts_with(&start));
        ensure!(
            ratio > 0.0 && line.is_some_and(|line| line.ends_with(&format!(" / {ratio:.2} |"))),
            "{name}: no ratio to the peer: {markdown}"
        );
    }
    let limit = &row("16k-signed")?["sealane"]["rsa_limit"];
    ensure!(limit["share"].as_f64() > Some(0.0), "RSA limit: {limit}");
    let idle = &report["idle"]["cores"];
    ensure!(idle.as_object().is_some_and(|cores| cores.len() == 5), "not all idle processes were measured: {idle}");
    ensure!(
        report["failover"]["gaps_ms"].as_array().is_some_and(|gaps| gaps.len() == 1),
        "no leader was killed: {}",
        report["failover"]
    );
    let connections = &report["connections"];
    ensure!(
        connections["slow"] == 50 && connections["p99_ms_beside"].as_f64() > Some(0.0),
        "no mail beside slow clients: {connections}"
    );
    let waiting = &report["waiting"];
    ensure!(waiting["waiting"] == 10_000, "nothing waited: {waiting}");
    ensure!(waiting["restart_to_first_250"].as_f64().unwrap_or(0.0) > 0.0, "no restart: {waiting}");
    ensure!(waiting["searches"]["oldest delivered"].as_f64() > Some(0.0), "no search: {waiting}");
    Ok(())
}

#[test]
fn a_case_is_compared_with_another_build() -> Result<()> {
    let build = Path::new(BENCH).parent().context("folder")?;
    let args = ["1-node", "--percent", "25", "--against"];
    let (report, markdown) = smoke(Command::new(BENCH).args(args).arg(build))?;
    let row = &report["rows"][0];
    for figures in [&row["sealane"], &row["against"]] {
        ensure!(figures["messages"] == 50, "{figures}");
        ensure!(figures["duplicates"] == 0, "{figures}");
        let per_sync = figures["messages_per_sync"].as_f64();
        ensure!(per_sync > Some(0.0), "nothing was synced: {figures}");
    }
    let ratio = row["against_ratio"]["delivered"].as_f64();
    ensure!(ratio > Some(0.0), "no ratio: {row}");
    ensure!(markdown.contains("`1-node`, other build"), "{markdown}");
    Ok(())
}

#[test]
#[ignore = "needs writable CPU cgroups, and starts four clusters"]
fn scale_out_reports_gains_and_the_use_of_each_quota() -> Result<()> {
    let (report, markdown) = smoke(Command::new(BENCH).args(["scale-out", "--percent", "25"]))?;
    for (row, processes) in [(&report["rows"][1], 6), (&report["rows"][3], 2)] {
        let used = row["sealane"]["quota_used"].as_object();
        ensure!(used.is_some_and(|used| used.len() == processes), "{row}");
        let gain = row["scale_out"]["sealane"]["delivered"].as_f64();
        ensure!(gain > Some(0.0), "no ratio: {row}");
    }
    ensure!(markdown.contains("quota used"), "{markdown}");
    Ok(())
}

#[test]
fn the_case_erasure_measures_rounds_and_both_rates() -> Result<()> {
    let (report, _) = smoke(Command::new(BENCH).arg("erasure"))?;
    let erasure = &report["erasure"];
    let backlog = &erasure["backlogs"][0];
    ensure!(backlog["after_deletion"][0]["written"].as_u64() > Some(0), "a deletion wrote nothing: {erasure}");
    for windows in ["after_none", "without_erasure"] {
        let seconds = backlog[windows][0]["seconds"].as_f64();
        ensure!(seconds > Some(0.0), "{windows}: {erasure}");
    }
    ensure!(erasure["delivered_ratio"].as_f64() > Some(0.0), "no rates: {erasure}");
    Ok(())
}
