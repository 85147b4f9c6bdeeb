//! The libFuzzer program behind `make fuzz`. The environment variable `FUZZER` names the group of
//! targets, and the first byte of each input selects one of them.
#![no_main]

use sealane_fuzz::Fuzzer;
use std::{env, fs, path::PathBuf, sync::LazyLock};

static FUZZER: LazyLock<&Fuzzer> = LazyLock::new(|| {
    let name = env::var("FUZZER").expect("`make fuzz` sets FUZZER");
    Fuzzer::named(&name).unwrap_or_else(|| panic!("no fuzzer is named {name:?}"))
});

/// Writes the samples to the folder `CORPUS`, before libFuzzer reads it.
fn seed_corpus() {
    let corpus = PathBuf::from(env::var_os("CORPUS").expect("`make fuzz` sets CORPUS"));
    for (number, input) in FUZZER.seeds().enumerate() {
        fs::write(corpus.join(format!("sample-{number}")), input).expect("the corpus is writable");
    }
}

libfuzzer_sys::fuzz_target!(init: seed_corpus(), |input: &[u8]| FUZZER.run(input));
