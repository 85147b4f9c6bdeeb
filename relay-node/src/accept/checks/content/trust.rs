//! The certificates and keys that Content rules trust.
use sealane_content::{SignerRule, Trust};
use sealane_wire::v1::{ContentDocument, content_document::Signer};
use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, PoisonError},
};
use tokio::sync::{Semaphore, SemaphorePermit};

/// The maximum number of messages that are evaluated concurrently.
const MAX_CONCURRENT: usize = 4;

/// The parsed trust anchors of each Content rule, cached for one revision of the policy.
#[derive(Debug)]
pub(crate) struct TrustCache {
    trusts: Mutex<(u64, BTreeMap<String, Arc<Trust>>)>,
    /// Permits that limit concurrent evaluations. Evaluating a large message takes about a second,
    /// and several times its size in memory.
    permits: Semaphore,
}

impl TrustCache {
    pub(crate) fn new() -> Self {
        Self { trusts: Mutex::default(), permits: Semaphore::new(MAX_CONCURRENT) }
    }

    /// Waits for a permit to evaluate a message.
    pub(in crate::accept::checks) async fn permit(&self) -> Option<SemaphorePermit<'_>> {
        // The semaphore is never closed.
        self.permits.acquire().await.ok()
    }

    pub(super) fn of(&self, revision: u64, rule: &ContentDocument) -> Arc<Trust> {
        let mut cache = self.trusts.lock().unwrap_or_else(PoisonError::into_inner);
        if cache.0 != revision {
            *cache = (revision, BTreeMap::new());
        }
        let entry = cache.1.entry(rule.name.clone());
        entry.or_insert_with(|| Arc::new(trust(rule))).clone()
    }
}

/// Parses the roots, revocation lists and OpenPGP keys of a rule. A field that cannot be parsed is
/// logged and ignored.
pub(crate) fn trust(rule: &ContentDocument) -> Trust {
    let mut trust = Trust::new(match rule.signer() {
        Signer::Address => SignerRule::Address,
        Signer::Domain => SignerRule::Domain,
    });
    let unusable = |field: &str, e: &dyn std::fmt::Display| {
        tracing::error!(rule = rule.name, field, error = %e, "content rule trusts something that cannot be read");
    };
    if !rule.roots_pem.is_empty() {
        match trust.clone().with_roots(rule.roots_pem.as_bytes()) {
            Ok(more) => trust = more,
            Err(e) => unusable("trust.rootsPem", &e),
        }
    }
    if !rule.revocations_pem.is_empty() {
        match trust.clone().with_revocations(rule.revocations_pem.as_bytes()) {
            Ok(more) => trust = more,
            Err(e) => unusable("trust.revocationsPem", &e),
        }
    }
    if !rule.openpgp_keys.is_empty() {
        match trust.clone().with_keys(rule.openpgp_keys.as_bytes()) {
            Ok(more) => trust = more,
            Err(e) => unusable("trust.openpgpKeys", &e),
        }
    }
    trust
}
