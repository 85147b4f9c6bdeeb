//! This node's view of the node registry, and of its own membership in the cluster.
use super::Groups;
use crate::registry::Registry;
use sealane_types::GroupId;
use std::sync::Arc;
use tokio::sync::watch;

impl Groups {
    /// Returns the local copy of the node registry: nodes, placement and reported memberships.
    pub(crate) fn registry(&self) -> Arc<Registry> {
        self.registry.borrow().clone()
    }
    /// Subscribes to changes of the registry.
    pub(crate) fn follow_registry(&self) -> watch::Receiver<Arc<Registry>> {
        self.registry.subscribe()
    }
    /// Reloads the registry from the metadata group's state, and notifies the subscribers.
    pub(crate) fn refresh_registry(&self) {
        match Registry::read(self.meta().store()) {
            Ok(new) => drop(self.registry.send_replace(Arc::new(new))),
            Err(e) => {
                tracing::error!(error = %e, "node registry unreadable: the previous one stays")
            }
        }
    }

    /// Reloads the revocations from the metadata group's state, and enforces them.
    pub(crate) fn refresh_revocations(&self) {
        if let Err(e) = crate::revocations::enforce(self.meta().store(), &self.config.identity) {
            tracing::error!(error = %e, "revocations unreadable: the previous ones stay in force");
        }
    }

    /// Records that a peer reported this node as removed from the cluster. This cannot be undone.
    pub(crate) fn expel(&self) {
        self.expelled.send_replace(true);
    }
    /// Returns whether this node has been removed from the cluster, according to its own registry
    /// or to a peer.
    pub(crate) fn removed(&self) -> bool {
        *self.expelled.borrow() || self.registry.borrow().refused(self.config.node_id)
    }
    /// Completes when [`Self::removed`] becomes true.
    pub(crate) async fn until_removed(&self) {
        let mut expelled = self.expelled.subscribe();
        let mut registry = self.follow_registry();
        while !self.removed() {
            let changed = tokio::select! {
                c = expelled.changed() => c,
                c = registry.changed() => c,
            };
            if changed.is_err() {
                return std::future::pending().await;
            }
        }
    }

    /// Returns whether queries may be answered from this node's replica of a group. The node must
    /// be a voter according to both its own log and the leader's last report, because a replica
    /// that was moved away leaves stale state behind.
    pub(crate) fn holds(&self, id: GroupId) -> bool {
        let Some(group) = self.group(id) else {
            return false;
        };
        let me = self.config.node_id;
        let registry = self.registry();
        let reported = registry.reports.get(&id);
        group.view().voters.contains(&me) && (group.is_leader() || reported.is_none_or(|r| r.voters.contains(&me)))
    }
}
