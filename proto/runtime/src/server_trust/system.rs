//! The CAs of the operating system, which the setting `systemRoots` adds to the public roots.
//!
//! The store belongs to the machine and the setting to the process, so there is one copy for all TLS clients.
use crate::blocking;
use rustls::{RootCertStore, pki_types::CertificateDer};
use std::{
    sync::{Arc, Mutex, OnceLock, PoisonError},
    time::Duration,
};
use tokio::time::Instant;
use x509_parser::prelude::{FromDer, X509Certificate, X509Version};

/// The age at which the store is read again, the next time that a certificate needs it.
const MAX_AGE: Duration = Duration::from_secs(5);

static ENABLED: OnceLock<SystemStore> = OnceLock::new();

/// Adds the operating system's CAs to all [public roots](super::Roots::public) of this process, if `is_enabled`.
/// `SSL_CERT_FILE` and `SSL_CERT_DIR` name another store.
pub fn use_system_roots(is_enabled: bool) {
    if is_enabled {
        ENABLED.get_or_init(|| SystemStore::new(rustls_native_certs::load_native_certs));
    }
}

/// Returns the present CAs of the system, or `None` if this process does not use them.
pub(super) fn roots() -> Option<Arc<RootCertStore>> {
    ENABLED.get().map(SystemStore::current)
}

pub(super) struct SystemStore {
    load: Box<dyn Fn() -> rustls_native_certs::CertificateResult + Send + Sync>,
    /// The time of the latest reading, and its result.
    latest: Mutex<Option<(Instant, Arc<RootCertStore>)>>,
}

impl SystemStore {
    pub(super) fn new(load: impl Fn() -> rustls_native_certs::CertificateResult + Send + Sync + 'static) -> Self {
        Self { load: Box::new(load), latest: Mutex::default() }
    }

    pub(super) fn current(&self) -> Arc<RootCertStore> {
        let mut latest = self.latest.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some((_, roots)) = latest.as_ref().filter(|(read_at, _)| read_at.elapsed() < MAX_AGE) {
            return roots.clone();
        }
        let loaded = blocking::in_place(&self.load);
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(loaded.certs.into_iter().filter(is_ca));
        if latest.as_ref().is_none_or(|(_, old)| old.roots != roots.roots) {
            if roots.is_empty() {
                tracing::warn!(errors = ?loaded.errors, "systemRoots: the system has no CAs: install ca-certificates");
            } else {
                tracing::info!(count = roots.len(), "the system's CAs were read");
            }
        }
        latest.insert((Instant::now(), Arc::new(roots))).1.clone()
    }
}

/// Servers' own certificates often lie beside the CAs, as Debian's "snakeoil" does, and their keys must not vouch for
/// other hosts. Roots of version 1 have no CA flag.
fn is_ca(certificate: &CertificateDer<'_>) -> bool {
    X509Certificate::from_der(certificate)
        .is_ok_and(|(_, parsed)| parsed.is_ca() || parsed.version() == X509Version::V1)
}
