//! The mail path: submission by the accepting relay, dispatch to delivering relays, and recording
//! of the results.
//!
//! ```text
//!  relay ── submit ──► log ──► dispatch ── leases ──► relay ── deliver ──► results, reports ──► log
//! ```
//!
//! It may import `letters`, `members`, `destinations`, `volume` and `raft`; none of them imports it.
pub(crate) mod body;
pub(crate) mod brakes;
pub(crate) mod deliver;
pub(crate) mod dispatch;
mod hello;
pub(crate) mod results;
pub(crate) mod submit;

use hello::hello;
