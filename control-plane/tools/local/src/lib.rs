//! What `sealane-dev` and `sealane-probe` are made of. The tests in `tests/cluster` use the same parts.
//!
//! ```text
//!  smtp ── SMTP, TLS ──▶ relay-node-N ── gRPC ──▶ control-plane-N      layout, process, status
//!                             └───── SMTP, TLS ──────▶ sink ──▶ one file per message
//! ```
//!
//! Nothing here links the product, so that the [`sink`] and the [`smtp`] client can judge it.
#![forbid(unsafe_code)]

pub mod api;
pub mod dev;
pub mod layout;
pub mod policy;
pub mod process;
pub mod sink;
pub mod smtp;
pub mod status;
pub mod tls;
pub mod tools;
