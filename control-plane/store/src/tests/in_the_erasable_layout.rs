//! The tests of crashes, damage, logs and snapshots once more, as a new cluster has its volumes.
#![expect(clippy::duplicate_mod, reason = "the same tests run with another `KEY` and `ERASABLE`")]
use super::*;

#[path = "failures.rs"]
mod failures;
#[path = "kept_bodies.rs"]
mod kept_bodies;
#[path = "log.rs"]
mod log;
#[path = "opening.rs"]
mod opening;
#[path = "snapshots.rs"]
mod snapshots;
#[path = "syncs.rs"]
mod syncs;

use opening::{filled, open, open_again, open_with};

const KEY: Option<&str> = Some("q83vq83vq83vq83vq83vq83vq83vq83vq83vq83vq80=");
const ERASABLE: bool = true;
