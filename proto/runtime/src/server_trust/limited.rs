//! CAs that count only for some hosts.
use crate::pem;
use rustls::RootCertStore;
use std::sync::Arc;

/// Trust anchors for the hosts of one operator.
///
/// The limit applies to the name that is being verified. X.509 name constraints would apply to every name in a
/// certificate, and a provider adds names to its certificates without notice.
#[derive(Debug, Clone)]
pub struct LimitedRoots {
    hosts: &'static [&'static str],
    store: Arc<RootCertStore>,
}

impl LimitedRoots {
    /// Trusts the certificates in `roots_pem` for `hosts`, which must be in lower case. A host that begins with a dot
    /// stands for all names below it.
    pub fn new(hosts: &'static [&'static str], roots_pem: &str) -> Self {
        let mut store = RootCertStore::empty();
        store.add_parsable_certificates(pem::readable_certificates(roots_pem.as_bytes()).0);
        Self { hosts, store: Arc::new(store) }
    }

    /// Whether the anchors count for this host name.
    pub fn covers(&self, name: &str) -> bool {
        let name = name.to_ascii_lowercase();
        self.hosts.iter().any(|host| name == *host || (host.starts_with('.') && name.ends_with(host)))
    }

    /// Returns the anchors.
    pub fn store(&self) -> &RootCertStore {
        &self.store
    }
}
