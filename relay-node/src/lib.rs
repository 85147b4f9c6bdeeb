//! The relay node. It accepts mail over TLS, submits it to the replicated queue, and delivers it
//! over TLS. It has no persistent state.
//!
//! ```text
//!  SMTP client ─▶ ingress ─▶ accept ─▶ control plane ─▶ delivery ─▶ next hop
//!                    │          ▲            │             ▲  │
//!                    ▼          └── policy ──┴── policy ───┘  ▼
//!                   auth                                 resolve, tls
//! ```
//!
//! [`node`] is the composition root, and [`config`] defines the configuration file. `README.md` beside
//! `Cargo.toml` has a map of the modules, and the order in which they may import each other.
#![forbid(unsafe_code)]

pub mod accept;
mod auth;
pub mod config;
pub mod delivery;
mod health;
pub mod ingress;
mod letters;
mod memory;
pub mod metrics;
pub mod node;
mod protection;
pub mod queue;
mod reports;
#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests;
pub mod tls;

pub use sealane_next_hop as resolve;
