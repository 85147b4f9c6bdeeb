//! What the nodes make of the daily accounts of the shards ([`sealane_state_machine::history::daily_accounts`]).
//!
//! ```text
//!  statement  adding up the shards' accounts of a day
//!  metrics    the task that publishes the accounts as metrics
//! ```
//!
//! It may import `raft`, `metrics` and `policy_view`.
pub(crate) mod metrics;
pub(crate) mod statement;

use crate::raft::{Group, Groups};
use sealane_types::GroupId;

/// Returns the shards that this node leads.
pub(crate) fn led_shards(groups: &Groups) -> Vec<Group> {
    let is_led = |group: &Group| group.id() != GroupId::META && group.leads().is_some();
    groups.iter().filter(is_led).collect()
}
