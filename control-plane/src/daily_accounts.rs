//! What the nodes make of the daily accounts of the shards ([`sealane_state::history::daily_accounts`]).
//!
//! ```text
//!  rpc        the Books service: statements for people, and the use of quotas for relays
//!  statement  adding up the shards' accounts of a day
//!  metrics    the task that publishes the accounts as metrics
//! ```
//!
//! It may import `raft`, `members`, `evidence` and `policy_view`.
pub(crate) mod metrics;
mod rpc;
mod statement;

pub(crate) use rpc::BooksRpc;

use crate::raft::{Group, Groups};
use sealane_types::GroupId;

/// Returns the shards that this node leads.
fn led_shards(groups: &Groups) -> Vec<Group> {
    let is_led = |group: &Group| group.id() != GroupId::META && group.leads().is_some();
    groups.iter().filter(is_led).collect()
}
