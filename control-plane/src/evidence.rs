//! Evidence for others: the keys, the log of signed traces, and statements about deliveries.
//!
//! ```text
//!  batches  the leader of a shard makes batches, and brings them into the log
//!  rpc      keys for relays, and records for people
//!  certified  certified deliveries, and their proofs
//!  files    the log as static files (C2SP tlog-tiles)
//!  signer   the key in force, and the signed head of the log
//!  cosigner  each node makes sure that the log only grew, and signs that too
//!  witnesses  others are asked to do the same
//! ```
pub(crate) mod batches;
mod certified;
mod cosigner;
mod files;
mod rpc;
mod signer;
pub(crate) mod witnesses;

pub(crate) use certified::{CertifiedRpc, withdraw};
pub(crate) use cosigner::Cosigner;
pub(crate) use files::Files;
pub(crate) use rpc::EvidenceRpc;
