//! The services shared by all reconciliation passes. Except for the revoked nodes, which a
//! restart learns again, no decision depends on state kept here.
use crate::{backoff::Backoff, events::Events, failure::Failure, metrics::Metrics};
use kube::Client;
use sealane_plan::build::Apis;
use sealane_runtime::revocations::Revocations;
use std::{
    collections::BTreeMap,
    fmt,
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};
use tokio::time::Instant;

/// How long the list of optional APIs is cached. They may be installed at any time.
const API_CACHE_TTL: Duration = Duration::from_secs(60);

/// The process-wide context of the reconcilers.
pub(crate) struct Context {
    pub(crate) client: Client,
    pub(crate) events: Events,
    pub(crate) metrics: Metrics,
    pub(crate) backoff: Backoff,
    /// Whether the annotation [`crate::observe::ENDPOINTS`] is honoured.
    pub(crate) endpoint_override: bool,
    /// The time until a changed Secret has been mounted and reloaded in all pods.
    pub(crate) propagation: Duration,
    known_apis: Mutex<Option<(Instant, Apis)>>,
    /// The revoked control-plane nodes, by the uid of each RelayCluster that has any.
    revocations: Mutex<BTreeMap<String, Arc<Revocations>>>,
}

impl Context {
    pub(crate) fn new(
        client: Client,
        events: Events,
        metrics: Metrics,
        endpoint_override: bool,
        propagation: Duration,
    ) -> Self {
        Self {
            client,
            events,
            metrics,
            backoff: Backoff::default(),
            endpoint_override,
            propagation,
            known_apis: Mutex::default(),
            revocations: Mutex::default(),
        }
    }

    /// Returns the revoked nodes of a cluster, which stay known from one pass to the next.
    pub(crate) fn revocations(&self, uid: String) -> Arc<Revocations> {
        let mut all = self.revocations.lock().unwrap_or_else(PoisonError::into_inner);
        all.retain(|_, known| Arc::strong_count(known) > 1 || !known.current().revocations.is_empty());
        all.entry(uid).or_default().clone()
    }

    /// Returns the optional APIs that the server has, from a cache that is at most a minute old.
    pub(crate) async fn apis(&self) -> Result<Apis, Failure> {
        let known = *self.known_apis.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some((_, apis)) = known.filter(|(at, _)| at.elapsed() < API_CACHE_TTL) {
            return Ok(apis);
        }
        let apis = Apis {
            pod_monitor: self.has("monitoring.coreos.com/v1", "PodMonitor").await?,
            cert_manager: self.has("cert-manager.io/v1", "Certificate").await?,
        };
        *self.known_apis.lock().unwrap_or_else(PoisonError::into_inner) = Some((Instant::now(), apis));
        Ok(apis)
    }

    async fn has(&self, group: &str, kind: &str) -> Result<bool, Failure> {
        match self.client.list_api_group_resources(group).await {
            Ok(list) => Ok(list.resources.iter().any(|r| r.kind == kind)),
            // `is_not_found` does not work here: for an unknown API group, the server answers in
            // plain text without a reason.
            Err(kube::Error::Api(s)) if s.code == 404 => Ok(false),
            Err(e) => Err(Failure::api(format!("ask for the API {group}"))(e)),
        }
    }
}

impl fmt::Debug for Context {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Context").field("endpoint_override", &self.endpoint_override).finish_non_exhaustive()
    }
}
