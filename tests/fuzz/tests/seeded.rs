//! Runs every fuzz target on a fixed number of mutated inputs.
#![allow(clippy::unwrap_used, reason = "tests")]

use sealane_fuzz::{FUZZERS, Mutator};
use std::{fs, panic::catch_unwind, path::Path};

#[test]
fn no_bytes_break_a_rule_or_panic() {
    let rounds: u64 = std::env::var("ROUNDS").map_or(1500, |n| n.parse().unwrap());
    let mut broken = Vec::new();
    for target in FUZZERS.iter().flat_map(|fuzzer| fuzzer.targets) {
        for sample in target.samples {
            (target.run)(sample);
        }
        for seed in 0..rounds {
            let bytes = Mutator::new(seed).mutate(target.samples);
            if catch_unwind(|| (target.run)(&bytes)).is_err() {
                let input = String::from_utf8_lossy(&bytes);
                broken.push(format!("{} with seed {seed}: {input:?}", target.name));
                break;
            }
        }
    }
    assert!(broken.is_empty(), "{}", broken.join("\n"));
}

#[test]
fn inputs_that_libfuzzer_found_are_handled() {
    let findings = Path::new(&std::env::var_os("CARGO_MANIFEST_DIR").unwrap()).join("findings");
    for fuzzer in FUZZERS {
        for file in fs::read_dir(findings.join(fuzzer.name)).into_iter().flatten() {
            let path = file.unwrap().path();
            let input = fs::read(&path).unwrap();
            assert!(catch_unwind(|| fuzzer.run(&input)).is_ok(), "{path:?}");
        }
    }
}
