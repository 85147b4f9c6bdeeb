//! The revocations that this process enforces on its connections.
//!
//! A certificate is judged when its connection opens, and again whenever the list changes. If the
//! verdict then differs, the connection is closed, which ends all its streams. A call therefore
//! needs no look-up in the list.
use sealane_records::v1::{CertificateFacts, ListRevokedNodesReply, RevocationList, Validity};
use std::{
    collections::{BTreeMap, VecDeque},
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};
use tokio::sync::{oneshot, watch};

/// Maximum number of certificates that are remembered as seen. The one that has not been used for
/// the longest time is forgotten first.
const MAX_SEEN: usize = 4096;

/// The revocation list of a process, and the connections that it applies to.
#[derive(Debug, Default)]
pub struct Revocations {
    /// It is replaced only while `peers` is locked, so that no connection misses a change.
    list: watch::Sender<Arc<RevocationList>>,
    peers: Mutex<Peers>,
    /// The cluster from which a client has adopted the list.
    cluster_id: Mutex<String>,
}

#[derive(Debug, Default)]
struct Peers {
    connections: Vec<Connection>,
    /// The certificates that were accepted, the most recent one last.
    seen: VecDeque<CertificateFacts>,
    /// The newest certificate of each identity that has connected since [`Revocations::take_used`].
    used: BTreeMap<String, Validity>,
}

impl Peers {
    fn note_use(&mut self, identity: &str, validity: Validity) {
        let is_newer = self.used.get(identity).is_none_or(|known| known.not_after_ms < validity.not_after_ms);
        if is_newer && self.used.len() < MAX_SEEN {
            self.used.insert(identity.to_owned(), validity);
        }
    }
}

#[derive(Debug)]
struct Connection {
    certificate: CertificateFacts,
    validity: Validity,
    is_revoked: bool,
    /// Dropping it closes the connection.
    keep_open: oneshot::Sender<()>,
}

/// The verdict on the certificate of a connection's peer.
#[derive(Debug)]
pub(crate) struct Verdict {
    pub(crate) is_revoked: bool,
    /// Completes when the verdict no longer holds.
    pub(crate) outdated: oneshot::Receiver<()>,
}

impl Revocations {
    fn peers(&self) -> MutexGuard<'_, Peers> {
        self.peers.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the list in force.
    pub fn current(&self) -> Arc<RevocationList> {
        self.list.borrow().clone()
    }

    /// Subscribes to changes of the list.
    pub fn subscribe(&self) -> watch::Receiver<Arc<RevocationList>> {
        self.list.subscribe()
    }

    /// Puts `list` in force, and closes the connections whose peers it revokes or reinstates.
    pub fn replace(&self, list: RevocationList) {
        let mut peers = self.peers();
        peers.connections.retain(|connection| {
            let holds = list.refuses(&connection.certificate) == connection.is_revoked;
            if !holds && !connection.is_revoked && !connection.keep_open.is_closed() {
                let peer = &connection.certificate.identity;
                tracing::info!(%peer, "closing a connection: the peer's certificate is revoked");
            }
            holds
        });
        self.list.send_replace(Arc::new(list));
    }

    /// Puts the list that most of the nodes' `replies` give in force, unless it is older than the one
    /// in force. Among equals the newest counts, because a revoked node does not learn of its own
    /// revocation. Revisions begin anew in a cluster that was restored from a backup.
    pub fn adopt(&self, replies: &[ListRevokedNodesReply]) {
        let votes = |reply| replies.iter().filter(|other| *other == reply).count();
        let lists = replies.iter().filter_map(|reply| Some((reply, reply.list.as_ref()?)));
        let Some((reply, list)) = lists.max_by_key(|(reply, list)| (votes(*reply), list.revision)) else {
            return;
        };
        let mut cluster_id = self.cluster_id.lock().unwrap_or_else(PoisonError::into_inner);
        if reply.cluster_id != *cluster_id || list.revision > self.current().revision {
            cluster_id.clone_from(&reply.cluster_id);
            self.replace(list.clone());
        }
    }

    /// Puts a list in force that [`Self::adopted`] has returned in an earlier process.
    pub fn restore(&self, stored: ListRevokedNodesReply) {
        *self.cluster_id.lock().unwrap_or_else(PoisonError::into_inner) = stored.cluster_id;
        self.replace(stored.list.unwrap_or_default());
    }

    /// Returns the list in force, and the cluster that it is from.
    pub fn adopted(&self) -> ListRevokedNodesReply {
        let cluster_id = self.cluster_id.lock().unwrap_or_else(PoisonError::into_inner);
        ListRevokedNodesReply { cluster_id: cluster_id.clone(), list: Some((*self.current()).clone()) }
    }

    /// Returns the certificates that this process has accepted from its peers since it started.
    pub fn seen(&self) -> Vec<CertificateFacts> {
        self.peers().seen.iter().cloned().collect()
    }

    /// Returns the newest accepted certificate of each identity that has been connected since the last call.
    pub fn take_used(&self) -> BTreeMap<String, Validity> {
        let mut peers = self.peers();
        let used = std::mem::take(&mut peers.used);
        let open = peers.connections.iter().filter(|c| !c.is_revoked && !c.keep_open.is_closed());
        for (identity, validity) in Vec::from_iter(open.map(|c| (c.certificate.identity.clone(), c.validity))) {
            peers.note_use(&identity, validity);
        }
        used
    }

    /// Judges the certificate of a new connection's peer.
    pub(crate) fn judge(&self, certificate: &CertificateFacts, validity: Validity) -> Verdict {
        let mut peers = self.peers();
        let is_revoked = self.list.borrow().refuses(certificate);
        if !is_revoked {
            peers.seen.retain(|seen| seen != certificate);
            if peers.seen.len() == MAX_SEEN {
                peers.seen.pop_front();
            }
            peers.seen.push_back(certificate.clone());
            peers.note_use(&certificate.identity, validity);
        }
        let (keep_open, outdated) = oneshot::channel();
        peers.connections.retain(|c| !c.keep_open.is_closed());
        peers.connections.push(Connection { certificate: certificate.clone(), validity, is_revoked, keep_open });
        Verdict { is_revoked, outdated }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lagging_or_outvoted_node_is_ignored_and_a_restored_cluster_is_not() {
        let revocations = Revocations::default();
        for (replies, in_force) in [
            (&[("a", 5)][..], 5),
            (&[("a", 0)], 5),
            (&[("a", 5), ("a", 6)], 6),
            (&[("a", 7), ("a", u64::MAX), ("a", 7)], 7),
            (&[], 7),
            (&[("b", 2)], 2),
        ] {
            let reply = |(cluster, revision): &(&str, u64)| ListRevokedNodesReply {
                cluster_id: (*cluster).to_owned(),
                list: Some(RevocationList { revision: *revision, revocations: Vec::new() }),
            };
            revocations.adopt(&replies.iter().map(reply).collect::<Vec<_>>());
            assert_eq!(revocations.current().revision, in_force, "{replies:?}");
        }
    }

    #[test]
    fn closed_connections_and_old_certificates_are_forgotten() {
        let revocations = Revocations::default();
        let certificate = |n: usize| CertificateFacts { identity: format!("relay/{n}"), ..Default::default() };
        for n in (0..MAX_SEEN).chain([0, MAX_SEEN]) {
            revocations.judge(&certificate(n), Validity::default());
        }
        let seen = revocations.seen();
        assert_eq!(seen.len(), MAX_SEEN);
        assert!(seen.contains(&certificate(0)) && !seen.contains(&certificate(1)));
        assert_eq!(revocations.peers().connections.len(), 1);
    }
}
