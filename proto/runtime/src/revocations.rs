//! The revocations that this process enforces on its connections.
//!
//! A certificate is judged when its connection opens, and again whenever the list changes. If the
//! verdict then differs, the connection is closed, which ends all its streams. A call therefore
//! needs no look-up in the list.
use sealane_records::v1::{CertificateFacts, RevocationList};
use std::{
    collections::VecDeque,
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
}

#[derive(Debug, Default)]
struct Peers {
    connections: Vec<Connection>,
    /// The certificates that were accepted, the most recent one last.
    seen: VecDeque<CertificateFacts>,
}

#[derive(Debug)]
struct Connection {
    certificate: CertificateFacts,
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

    /// Returns the certificates that this process has accepted from its peers since it started.
    pub fn seen(&self) -> Vec<CertificateFacts> {
        self.peers().seen.iter().cloned().collect()
    }

    /// Judges the certificate of a new connection's peer.
    pub(crate) fn judge(&self, certificate: &CertificateFacts) -> Verdict {
        let mut peers = self.peers();
        let is_revoked = self.list.borrow().refuses(certificate);
        if !is_revoked {
            peers.seen.retain(|seen| seen != certificate);
            if peers.seen.len() == MAX_SEEN {
                peers.seen.pop_front();
            }
            peers.seen.push_back(certificate.clone());
        }
        let (keep_open, outdated) = oneshot::channel();
        peers.connections.retain(|c| !c.keep_open.is_closed());
        peers.connections.push(Connection {
            certificate: certificate.clone(),
            is_revoked,
            keep_open,
        });
        Verdict {
            is_revoked,
            outdated,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn closed_connections_and_old_certificates_are_forgotten() {
        let revocations = Revocations::default();
        let certificate = |n: usize| CertificateFacts {
            identity: format!("relay/{n}"),
            ..Default::default()
        };
        for n in (0..MAX_SEEN).chain([0, MAX_SEEN]) {
            revocations.judge(&certificate(n));
        }
        let seen = revocations.seen();
        assert_eq!(seen.len(), MAX_SEEN);
        assert!(seen.contains(&certificate(0)) && !seen.contains(&certificate(1)));
        assert_eq!(revocations.peers().connections.len(), 1);
    }
}
