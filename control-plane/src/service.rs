//! The gRPC services of a control-plane node. Each translates between requests and the rest of the
//! node; none keeps state of its own.
//!
//! ```text
//!  cluster/    joining and forwarding; identities, volumes, clocks, and what the relays share
//!  policy/     the policy, its history and its keys; learnt keys; suppression lists
//!  queue/      submitting and delivering mail; listing, reading and changing what is queued
//!  history/    what became of mail: look-ups, search, events, webhooks and statements
//!  evidence/   signed traces and proofs
//!  letters/    certified delivery and pick-up
//!  backup/     exporting and restoring
//!  admin       the service `Admin`, whose methods on messages are in queue/
//! ```
//!
//! The state machine has the same rooms. This layer may import all other folders, and only `node`
//! imports it.
pub(crate) mod admin;
pub(crate) mod backup;
mod caller;
pub(crate) mod cluster;
pub(crate) mod evidence;
pub(crate) mod history;
pub(crate) mod large_request;
pub(crate) mod letters;
pub(crate) mod policy;
pub(crate) mod queue;
mod refusal;

use std::time::Duration;

/// The time that a quorum has to confirm that this node leads a group, before a read of it.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(2);
