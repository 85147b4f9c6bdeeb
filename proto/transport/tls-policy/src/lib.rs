//! The outbound TLS decision: what a hop must prove before it may see a message.
//!
//! ```text
//!  HopFacts ──decide──▶ HopRequirement ──(connect, STARTTLS)──▶ SessionFacts ──judge──▶ Judgement
//!  (DNS, STS,           row, checks,                            what TLS showed         deliver at a level,
//!   route, tags)        codes on failure                                                or codes of failure
//! ```
//!
//! Pure: no socket, no DNS, no clock. The relay gathers the facts and acts on the answer; this
//! crate says which row of the table applies and why. There is no level below "encrypted": no input
//! leads to a delivery without TLS.
//!
//! Entry points: [`decide`] and [`judge`].
//!
//! Invariants, tested over all 6720 inputs in `tests.rs`:
//!
//! - Every input has exactly one row.
//! - An enforcing published policy (usable TLSA, enforced MTA-STS) is checked on every delivery,
//!   except under a route with its own check (D19) and `TLS-Required: No` (D18). DANE under a
//!   secure MX takes the place of MTA-STS (D5).
//! - REQUIRETLS (RFC 8689) never delivers without at least one certificate check.
#![forbid(unsafe_code)]

mod decide;
mod describe;
mod facts;
mod judge;
mod requirement;
#[cfg(test)]
mod tests;

pub use decide::decide;
pub use describe::UnknownRow;
pub use facts::{HopFacts, HostSecurity, MxSecurity, PinnedRoute, PolicyLevel, StsPolicy, Tlsa};
pub use judge::{Judgement, Level, SessionFacts, TlsSession, judge};
pub use requirement::{Checks, DecidedBy, HopRequirement, OnFailure, Row, Status};
