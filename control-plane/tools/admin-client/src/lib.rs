//! The client side of administration: the calls that the command line and the web console both
//! make, and what their replies mean.
//!
//! ```text
//! sealane ──┬──► sealane-admin-client ──► sealane-cluster-admin (`Cluster`) ──► control-plane nodes
//! console ──┘
//! ```
//!
//! `sealane-cluster-admin` merges the replies of several nodes, and is linked into the nodes too. This crate
//! has what only a client needs. Its functions take a [`sealane_cluster_admin::Cluster`] or a reply, and
//! return values. They do not connect, read arguments, print or exit.
//!
//! All text is plain text. It may contain words of senders and of next hops, so the caller has to
//! escape it for its medium.
#![forbid(unsafe_code)]

pub mod acme;
pub mod api_keys;
pub mod brakes;
mod count;
pub mod dmarc;
pub mod dns;
pub mod events;
pub mod message;
pub mod nodes;
pub mod policy;
pub mod queue;
pub mod replicas;
pub mod statement;
pub mod status;
pub mod suppression;
pub mod text;
pub mod tls;
pub mod unreached;
pub mod webhooks;

pub use count::Count;
