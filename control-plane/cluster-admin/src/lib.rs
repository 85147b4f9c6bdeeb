//! Administration of a whole cluster through any of its nodes.
//!
//! Each control-plane node answers the methods of `Admin`, `History` and `Evidence` from its own
//! replicas. This crate reaches the other nodes, and merges their replies. It stores nothing, and
//! formats no output but the CSV that `sealane` and the console share.
//!
//! ```text
//! sealane ── Cluster ──┐ "sealane-node: 2"
//!                      ▼
//! grpcurl ──────► Gateway of node 1 ──┬── its own services
//!  ClusterAdmin        └── Cluster ───┴── in the caller's name ──► node 2, node 3
//! ```
//!
//! - [`NodeChannel`] is the way to one node: direct, through another node, or within the process.
//! - [`Cluster`] has the operations on all nodes. `sealane` runs them itself, so that it also works
//!   with older nodes, and each node runs them for the service `ClusterAdmin`.
//! - [`Gateway`] adds that service and forwarding to a node's services.
//! - [`access`] has the table of who may call what, and tells a user interface what to offer.
//!
//! These rules hold throughout:
//!
//! - A call runs with its caller's role and limits, never with those of a node that forwards it.
//! - A forwarded call is not forwarded again, and `ClusterAdmin` calls only methods that are
//!   answered locally. There can be no loop.
//! - A merged reply names the shards that it does not cover.
#![forbid(unsafe_code)]

pub mod access;
mod audit;
mod brakes;
mod caller;
mod channel;
mod cluster;
mod discovery;
mod events;
mod failing_routes;
mod gateway;
mod history;
mod learnt_keys;
mod members;
mod observations;
mod preflight;
mod queue;
mod reachability;
mod search;
mod service;
pub mod states;
mod status;
mod suppression;
#[cfg(test)]
mod testing;
mod traffic;
mod webhooks;

pub use channel::{NODE_KEY, NodeChannel};
pub use cluster::{Answers, CallError, Cluster, NODE_TIMEOUT, cause, first_within};
pub use events::EventStream;
pub use failing_routes::merge_failing_routes;
pub use gateway::{Gateway, OtherNodes};
pub use history::received_ms;
pub use preflight::{Preflight, TWO_CLUSTERS_ADVICE};
pub use queue::{Batch, Change, Selection};
pub use reachability::{PeerReports, Reachability};
pub use search::{MAX_MESSAGES_PER_PAGE, messages_csv};
pub use status::Survey;
