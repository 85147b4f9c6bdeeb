#![forbid(unsafe_code)]
//! The harness for black-box tests of Sealane.
//!
//! Nothing here links the product. A [`cluster::Cluster`] starts the real binaries, the [`load`]
//! generator sends mail with its own small SMTP client, the [`sink`] stores the raw bytes of
//! delivered mail, and the [`ledger`] compares what was sent with what arrived. [`volume`] reads a
//! node's files. The parts that `sealane-dev` needs too come from `sealane-local`.
//!
//! ```text
//!  load ── SMTP+TLS ──▶ relay-node-N ── gRPC ──▶ control-plane-N
//!   │                        └───── SMTP+TLS ──────▶ sink ──▶ one file per message
//!   └── offers, 250s ──▶ ledger ◀── tokens, SHA-256 ─────────┘
//! ```
//!
//! Entry points: [`cluster::Cluster::builder`], [`sink::Sink::start`], [`load::run`],
//! [`ledger::Ledger::judge`].

pub mod alerts;
pub mod api;
pub mod awake;
pub mod capture;
pub mod chaos;
pub mod clocks;
pub mod cluster;
pub mod collector;
pub mod doctor;
pub mod exim;
pub mod ledger;
pub mod links;
pub mod load;
pub mod machine;
pub mod membership;
pub mod mutants;
pub mod nsd;
pub mod opensmtpd;
pub mod pebble;
pub mod ports;
pub mod postfix;
pub mod powerloss;
pub mod s3;
pub mod volume;
pub mod wait;
pub mod webhook;

pub use sealane_local::{layout, policy, process, sink, smtp, tls, tools};
