//! The tasks that keep the evidence log of signed traces, and have it signed and stamped.
//!
//! ```text
//!  batches    a shard's leader closes batches of trace records and adds them to the log
//!  files      the log as static files (C2SP tlog-tiles)
//!  cosigner   each node verifies that the log is append-only, and co-signs its checkpoints
//!  witnesses  external witnesses are asked to do the same
//!  timestamps an outside authority stamps the checkpoints (RFC 3161)
//!  outcomes   while it does, the shards log the outcomes of deliveries too
//! ```
pub(crate) mod batches;
mod cosigner;
pub(crate) mod files;
pub(crate) mod outcomes;
mod timestamps;
pub(crate) mod witnesses;

use sealane_state_machine::evidence::signer;

pub(crate) use cosigner::Cosigner;
pub(crate) use files::Files;
pub(crate) use signer::newest as newest_key;
pub(crate) use timestamps::{Authority, Timestamper};
