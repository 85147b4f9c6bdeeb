//! Which cluster and which incarnation of it a relay follows, and which nodes belong to that. No I/O.
//!
//! A relay follows the first cluster that greets it, and then any later incarnation. It changes to an
//! unrelated cluster only if an administrator has recovered that one since, or if it has taken the place
//! of every known node. Rebuilt machines that bootstrap a cluster by mistake thus get none of its mail.
use sealane_types::ClusterIncarnation;
use sealane_wire::v1;
use std::collections::BTreeMap;
use tokio::time::Instant;

/// What the latest contact with an address showed.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Contact {
    /// Its hello named the cluster with this id.
    Greeted(String),
    /// No stream to it has worked since this time. Another node may have the address by now.
    Lost {
        since: Instant,
        /// Why the latest attempt failed.
        cause: String,
    },
}

#[derive(Debug, Default)]
pub(crate) struct Followed {
    pub(crate) cluster_id: String,
    /// When the relay began to follow it, by the cluster's wall clock in milliseconds.
    since_ms: u64,
    /// The addresses of the followed cluster's nodes, as they last reported them.
    pub(crate) nodes: Vec<String>,
    contacts: BTreeMap<String, Contact>,
    /// How often the relay has changed over to another cluster or incarnation. Whatever it has learnt
    /// before such a change is void.
    pub(crate) generation: u16,
}

impl Followed {
    /// Records a hello from `address`. Returns whether that address has not sent this cluster id before.
    pub(crate) fn note(&mut self, address: &str, hello: &v1::ServerHello) -> bool {
        let id = &hello.cluster_id;
        let contact = Contact::Greeted(hello.cluster_id.clone());
        let is_news = self.contacts.insert(address.to_owned(), contact.clone()) != Some(contact);
        if *id != self.cluster_id && self.is_outranked_by(hello) {
            if !(self.cluster_id.is_empty() && ClusterIncarnation::of(id).is_first()) {
                self.generation = self.generation.wrapping_add(1);
            }
            id.clone_into(&mut self.cluster_id);
            self.nodes.clear();
            self.since_ms = hello.now_ms.max(hello.recovered_at_ms);
        }
        is_news
    }

    fn is_outranked_by(&self, hello: &v1::ServerHello) -> bool {
        let other = ClusterIncarnation::of(&hello.cluster_id);
        if other.is_related_to(&self.cluster_id) {
            return other.supersedes(&self.cluster_id);
        }
        let is_replaced = |node: &String| self.cluster_at(node) == Some(&hello.cluster_id);
        self.cluster_id.is_empty()
            || hello.recovered_at_ms > self.since_ms
            || (!self.nodes.is_empty() && self.nodes.iter().all(is_replaced))
    }

    fn cluster_at(&self, address: &str) -> Option<&String> {
        match self.contacts.get(address)? {
            Contact::Greeted(id) => Some(id),
            Contact::Lost { .. } => None,
        }
    }

    /// Records that the stream to `address` has broken, or could not be opened.
    pub(crate) fn lose(&mut self, address: &str, cause: String, now: Instant) {
        let since = self.lost_since(address).unwrap_or(now);
        self.contacts.insert(address.to_owned(), Contact::Lost { since, cause });
    }

    fn lost_since(&self, address: &str) -> Option<Instant> {
        match self.contacts.get(address)? {
            Contact::Greeted(_) => None,
            Contact::Lost { since, .. } => Some(*since),
        }
    }

    /// Forgets the addresses that are not among `known`.
    pub(crate) fn retain(&mut self, known: &[String]) {
        self.contacts.retain(|address, _| known.contains(address));
    }

    /// Returns whether the node at `address` may be used. One that has not been tried yet may, unless
    /// there can be superseded nodes.
    pub(crate) fn admits(&self, address: &str) -> bool {
        match self.contacts.get(address) {
            Some(Contact::Greeted(id)) => *id == self.cluster_id,
            Some(Contact::Lost { .. }) => false,
            None => self.generation == 0,
        }
    }

    /// Like [`Self::admits`], and returns the reason if the node may not be used.
    pub(crate) fn check(&self, address: &str) -> Result<(), String> {
        match self.contacts.get(address) {
            _ if self.admits(address) => Ok(()),
            Some(Contact::Greeted(_)) => {
                Err("the node does not belong to the cluster that this relay follows".to_owned())
            }
            Some(Contact::Lost { cause, .. }) => Err(format!("the node is not connected: {cause}")),
            None => Err("the node is not connected yet".to_owned()),
        }
    }

    /// Returns whether the last hello from `address` named another cluster or incarnation.
    pub(crate) fn is_foreign(&self, address: &str) -> bool {
        self.cluster_at(address).is_some_and(|id| *id != self.cluster_id)
    }

    /// Returns the followed cluster's nodes that have not been reached since `before`.
    pub(crate) fn unreached(&self, before: Instant) -> Vec<String> {
        let is_lost = |node: &&String| self.lost_since(node).is_some_and(|at| at <= before);
        self.nodes.iter().filter(is_lost).cloned().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn greet(followed: &mut Followed, address: &str, cluster_id: &str, recovered_at_ms: u64) {
        let hello = v1::ServerHello { cluster_id: cluster_id.to_owned(), recovered_at_ms, ..Default::default() };
        followed.note(address, &hello);
    }

    #[test]
    fn only_nodes_of_the_newest_incarnation_or_restore_are_admitted() {
        let mut followed = Followed::default();
        for (address, cluster_id, recovered_at_ms, admitted, generation) in [
            ("a", "c", 0, [true, true, true], 0),
            ("b", "c~2.5", 5, [false, true, false], 1),
            ("a", "c", 0, [false, true, false], 1),
            ("a", "c~2.5", 5, [true, true, false], 1),
            ("a", "c", 0, [false, true, false], 1),
            ("a", "awaits-its-restore", 0, [false, true, false], 1),
            ("a", "restored", 7, [true, false, false], 2),
            ("b", "c~2.5", 5, [true, false, false], 2),
            ("a", "restored-again", 9, [true, false, false], 3),
        ] {
            greet(&mut followed, address, cluster_id, recovered_at_ms);
            assert_eq!(["a", "b", "new"].map(|a| followed.admits(a)), admitted, "{cluster_id}");
            assert_eq!(followed.generation, generation);
        }
    }

    #[test]
    fn a_cluster_of_rebuilt_machines_is_followed_only_once_it_has_replaced_every_node() {
        let mut followed = Followed::default();
        let now = Instant::now();
        greet(&mut followed, "a", "c", 0);
        followed.nodes = ["a", "b", "survivor"].map(String::from).into();
        for address in ["a", "b", "survivor"] {
            followed.lose(address, "refused".into(), now);
            let refusal = followed.check(address);
            assert_eq!(refusal, Err("the node is not connected: refused".into()));
        }
        greet(&mut followed, "a", "second", 0);
        greet(&mut followed, "b", "second", 0);
        assert_eq!((followed.cluster_id.as_str(), followed.admits("a")), ("c", false));
        assert_eq!(followed.unreached(now), ["survivor"]);
        greet(&mut followed, "survivor", "second", 0);
        assert!(followed.admits("a"));
    }
}
