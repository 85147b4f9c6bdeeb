//! The relay node: accepts mail over TLS, hands it to the replicated queue, delivers it over TLS.
//! Keeps nothing.
//!
//! ```text
//!  SMTP client ─▶ ingress ─▶ accept ─▶ control plane ─▶ delivery ─▶ next hop
//!                    │          ▲            │             ▲  │
//!                    ▼          └── policy ──┴── policy ───┘  ▼
//!                   auth                                 resolve, tls
//! ```
//!
//! [`node`] is the composition root; [`config`] is the file that it is given.
#![forbid(unsafe_code)]

pub mod accept;
mod auth;
mod budget;
mod cache;
mod certified;
pub mod config;
mod crl_answers;
pub mod delivery;
pub mod ingress;
mod kept;
pub mod metrics;
pub mod node;
mod protection;
mod sts;
pub mod tls;
mod tls_reports;

pub use sealane_next_hop as resolve;
