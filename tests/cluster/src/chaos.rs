//! The chaos tests of `make chaos`: fault injection into real processes under load.
//!
//! A plan injects faults while mail flows, verifies that they took effect, heals them, drains the
//! queue, and checks the ledger. A run fails if it loses mail, and also if a fault had no effect.

pub mod certified;
pub mod damage;
pub mod mixed;
pub mod power;
mod redundancy;
pub mod replicas;
pub mod space;
mod stats;
mod traffic;

pub use stats::{RunStats, terms};

use anyhow::{Context, Result, ensure};

/// The delay added to each sync, in milliseconds, so that a power loss always interrupts one.
const SYNC_DELAY_MS: u64 = 10;

/// Returns and prints the seed for a short run in the suite. It is fixed unless `SEED` is set, so
/// that every run of the gate chooses the same faults. `make chaos` draws new seeds.
///
/// # Errors
/// When `SEED` is not a number.
pub fn suite_seed() -> Result<u64> {
    let seed = match std::env::var("SEED") {
        Ok(text) if !text.is_empty() => text.parse().with_context(|| format!("SEED={text}"))?,
        _ => 1,
    };
    println!("SEED={seed}");
    Ok(seed)
}

/// Returns the items of `all` that are named in `only`, or all of them if `only` is empty.
///
/// # Errors
/// When a name is unknown. The error lists the valid names.
pub fn chosen<T>(all: impl IntoIterator<Item = T>, name: impl Fn(&T) -> String, only: &[String]) -> Result<Vec<T>> {
    let all: Vec<T> = all.into_iter().collect();
    let names: Vec<String> = all.iter().map(&name).collect();
    let strange: Vec<&String> = only.iter().filter(|one| !names.contains(one)).collect();
    ensure!(strange.is_empty(), "--only {strange:?}: there are {}", names.join(", "));
    let named = |one: &T| only.is_empty() || only.contains(&name(one));
    Ok(all.into_iter().filter(named).collect())
}
