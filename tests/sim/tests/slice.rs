//! A short slice of the simulation for the test suite. `make sim SEEDS=200` is the long one.
use std::process::{Command, Output};

fn simulate(arguments: &[&str]) -> Output {
    Command::new(env!("CARGO_BIN_EXE_sealane-sim")).args(arguments).output().expect("the simulator starts")
}

fn text(out: &Output) -> String {
    format!("{}{}", String::from_utf8_lossy(&out.stdout), String::from_utf8_lossy(&out.stderr))
}

/// Runs the seeds that once failed, and then four fixed ones, each twice to compare hashes.
/// `make sim` draws new seeds.
#[test]
fn a_cluster_keeps_what_it_accepted_whatever_happens() {
    let regressions = concat!(env!("CARGO_MANIFEST_DIR"), "/regressions.seeds");
    let out = simulate(&["--first=1", "--seeds=4", "--regressions", regressions]);
    assert!(out.status.success(), "{}", text(&out));
    println!("{}", text(&out));
}

/// Runs one seed once, for the quick tier.
#[test]
fn one_seed_keeps_what_it_accepted() {
    let out = simulate(&["--first=1", "--seeds=1", "--once"]);
    assert!(out.status.success(), "{}", text(&out));
    assert!(text(&out).contains("faults in effect"), "{}", text(&out));
}

/// The checks must detect disks that ignore syncs. A run of a single seed must report that too, and
/// print its hash.
#[test]
fn a_lying_sync_is_noticed() {
    let out = simulate(&["--seed", "3", "--lies"]);
    let stdout = String::from_utf8_lossy(&out.stdout);
    assert!(!out.status.success(), "{stdout}");
    let seen = ["have it on disk", "have that vote on disk"];
    assert!(seen.iter().any(|s| stdout.contains(s)), "{stdout}");
    assert!(stdout.contains(", hash "), "{stdout}");
    assert!(!stdout.contains("two runs differ"), "{stdout}");
}
