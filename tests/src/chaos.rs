//! Faults on real processes under load, judged by the ledger; what `make chaos` runs.
//!
//! A plan does something to a cluster while mail flows, proves that it took effect, heals, drains,
//! and judges. A run in which a fault took no effect fails like one that lost mail.

pub mod certified;
pub mod damage;
pub mod mixed;
pub mod power;
mod quantities;
mod replicas;
pub mod space;
mod traffic;

pub use quantities::{Quantities, terms};

use anyhow::{Result, ensure};

/// Milliseconds that a sync takes while power may go: there is always one under way then.
const UNDER_WAY: u64 = 10;

/// Those of `all` that are named, or all of them if none is.
///
/// # Errors
/// When a name is none, with all that are.
pub fn chosen<T>(
    all: impl IntoIterator<Item = T>,
    name: impl Fn(&T) -> String,
    only: &[String],
) -> Result<Vec<T>> {
    let all: Vec<T> = all.into_iter().collect();
    let names: Vec<String> = all.iter().map(&name).collect();
    let strange: Vec<&String> = only.iter().filter(|one| !names.contains(one)).collect();
    ensure!(
        strange.is_empty(),
        "--only {strange:?}: there are {}",
        names.join(", ")
    );
    let named = |one: &T| only.is_empty() || only.contains(&name(one));
    Ok(all.into_iter().filter(named).collect())
}
