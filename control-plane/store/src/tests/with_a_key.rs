//! The tests of crashes, damage and snapshots once more, on encrypted volumes.
#![expect(clippy::duplicate_mod, reason = "the same tests run with another `KEY`")]
use super::*;

#[path = "failures.rs"]
mod failures;
#[path = "kept_bodies.rs"]
mod kept_bodies;
#[path = "opening.rs"]
mod opening;
#[path = "snapshots.rs"]
mod snapshots;
#[path = "syncs.rs"]
mod syncs;
#[path = "volumes.rs"]
mod volumes;

use opening::{filled, open, open_again, open_with};

const KEY: Option<&str> = Some("q83vq83vq83vq83vq83vq83vq83vq83vq83vq83vq80=");
