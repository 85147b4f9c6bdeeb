//! Requests from the simulation's driver to its clients.
use std::{collections::BTreeMap, time::Duration};

/// The interval at which a client looks for requests.
pub(crate) const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The open requests. A client retries each one until it succeeds, and then removes it.
#[derive(Debug, Default)]
pub(crate) struct Probes {
    /// For each shard, the number of messages that the first relay has yet to get accepted there.
    pub(crate) messages: BTreeMap<u32, u32>,
    /// The host through which the operator is to commit a change to group 0.
    pub(crate) policy_through: Option<usize>,
    /// The revision of the policy that the last such change has made.
    pub(crate) policy_revision: u64,
    /// The revision that each relay has in force, by its index.
    pub(crate) revisions_in_force: BTreeMap<usize, u64>,
    /// While this is set, the operator asks the leaders whether all replicas are in sync. It holds
    /// the latest objection.
    pub(crate) not_in_sync: Option<String>,
    /// While this is set, every relay sends a steady trickle of mail to this domain.
    pub(crate) trickle_to: Option<&'static str>,
    /// The number of messages of that trickle that were accepted, by domain.
    pub(crate) trickled: BTreeMap<&'static str, u32>,
    /// Whether a delivery needs a connection slot. It does not in the storm, so that the shards' leases go
    /// on while group 0 is down.
    pub(crate) needs_slots: bool,
    /// The change of nodes that the operator is to make.
    pub(crate) turnover: Option<Turnover>,
}

/// The names of a node that is to be added, and of one that is to be removed.
#[derive(Debug, Clone)]
pub(crate) struct Turnover {
    pub(crate) joins: String,
    pub(crate) leaves: String,
}

impl Probes {
    /// Fails with a description of the first open request.
    pub(crate) fn check_done(&self) -> Result<(), String> {
        if let Some((shard, _)) = self.messages.iter().find(|(_, left)| **left > 0) {
            return Err(format!("shard {shard} accepts no mail"));
        }
        if self.policy_through.is_some() {
            return Err("group 0 accepts no policy".into());
        }
        self.not_in_sync.clone().map_or(Ok(()), Err)
    }
}
