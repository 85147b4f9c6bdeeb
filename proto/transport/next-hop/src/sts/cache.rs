//! Caches and refreshes MTA-STS policies.
use super::{FetchError, Mode, StsPolicy, WebClient, record};
use crate::{
    dns::{self, Missing},
    dnssec::{Dns, Validate},
};
use futures_util::future::BoxFuture;
use moka::{policy::EvictionPolicy, sync::Cache};
use sealane_runtime::world;
use sealane_types::DAY_MS;
use std::{fmt::Debug, sync::Arc, time::Duration};
use tokio::{
    sync::Mutex as AsyncMutex,
    time::{Instant, timeout},
};

/// Capacity of each of the two LRU caches, in domains.
const MAX_DOMAINS: u64 = 20_000;
/// The delay before a failed fetch is retried (RFC 8461 section 3.3), and before the persistent
/// store is asked again about a domain.
const RETRY_DELAY: Duration = Duration::from_secs(300);
/// A policy is refreshed after this, or after half its `max_age` if sooner.
const REFRESH_AFTER_MS: u64 = DAY_MS;
/// Timeout for reading from the persistent store. It allows for several unreachable nodes.
const STORE_TIMEOUT: Duration = Duration::from_secs(5);

/// A persistent store of enforced policies, which outlives this process.
pub trait StsPolicyStore: Debug + Send + Sync {
    /// Returns the stored policy of a domain. An error means that the store is unavailable.
    fn stored_policy<'a>(&'a self, domain: &'a str) -> BoxFuture<'a, Result<Option<StsPolicy>, String>>;
    /// Stores a fetched policy. A policy that is not enforced removes the stored one.
    fn save_policy<'a>(&'a self, domain: &'a str, policy: &'a StsPolicy) -> BoxFuture<'a, ()>;
}

/// A policy store that stores nothing.
#[derive(Debug, Clone, Copy)]
pub struct NoPolicyStore;

impl StsPolicyStore for NoPolicyStore {
    fn stored_policy<'a>(&'a self, _: &'a str) -> BoxFuture<'a, Result<Option<StsPolicy>, String>> {
        Box::pin(async { Ok(None) })
    }
    fn save_policy<'a>(&'a self, _: &'a str, _: &'a StsPolicy) -> BoxFuture<'a, ()> {
        Box::pin(async {})
    }
}

/// Problems that occurred while looking for a domain's policy.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct StsProblems {
    /// Whether no policy is cached and the store is unavailable, so that one may be enforced
    /// unknown to us.
    pub unknown: bool,
    /// The failure, if this lookup tried to fetch the policy and failed.
    pub fetch: Option<FetchFailure>,
}

/// Why a fetch failed, in the categories of TLS reports (RFC 8460 section 4.3.2.2).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FetchFailure {
    /// No file could be retrieved.
    NoFile,
    /// The web server's certificate was not valid.
    Certificate,
    /// The file is not a valid policy.
    Invalid,
}

impl From<&FetchError> for FetchFailure {
    fn from(error: &FetchError) -> Self {
        match error {
            FetchError::Certificate(_) => Self::Certificate,
            FetchError::Policy(_) => Self::Invalid,
            _ => Self::NoFile,
        }
    }
}

/// The cache entry of one domain.
#[derive(Debug, Default)]
struct DomainEntry {
    policy: Option<Arc<StsPolicy>>,
    /// The earliest time at which the persistent store is asked again.
    next_load: Option<Instant>,
    /// Whether the last query to the store failed, and no policy has been fetched since.
    store_unavailable: bool,
    /// When a fetch may be tried again.
    next_fetch: Option<Instant>,
    /// Whether no host met the policy, so that a newer one may exist (RFC 8461 section 5.1).
    may_be_stale: bool,
}

/// The cache of the MTA-STS policies of destination domains.
#[derive(Debug)]
pub struct StsPolicies {
    web: WebClient,
    store: Arc<dyn StsPolicyStore>,
    domains: Cache<String, Arc<AsyncMutex<DomainEntry>>>,
    /// A second cache for the domains with an enforced policy, so that mail to many other domains
    /// cannot evict them.
    enforcing: Cache<String, Arc<AsyncMutex<DomainEntry>>>,
}

impl StsPolicies {
    /// Creates a cache that fetches with `web` and persists enforced policies in `store`.
    pub fn new(web: WebClient, store: Arc<dyn StsPolicyStore>) -> Self {
        let cache = || {
            let builder = Cache::builder().max_capacity(MAX_DOMAINS);
            builder.eviction_policy(EvictionPolicy::lru()).build()
        };
        Self { web, store, domains: cache(), enforcing: cache() }
    }

    fn entry(&self, domain: &str) -> Arc<AsyncMutex<DomainEntry>> {
        let enforcing = self.enforcing.get(domain);
        enforcing.unwrap_or_else(|| self.domains.get_with_by_ref(domain, Arc::default))
    }

    /// Reports that no host met the domain's policy, so that a later attempt fetches it again.
    pub async fn mark_policy_stale(&self, domain: &str) {
        self.entry(domain).lock().await.may_be_stale = true;
    }

    /// Returns the current policy of a lower-case domain, and fetches it if necessary.
    pub(crate) async fn of(&self, dns: &Dns, domain: &str) -> (Option<Arc<StsPolicy>>, StsProblems) {
        let started = Instant::now();
        let entry = self.entry(domain);
        // The lock lets one delivery per domain do the fetch, while the others wait for its result.
        let mut state = entry.lock().await;
        state.policy.take_if(|p| p.expires_at() <= world::now_ms());
        if state.policy.is_none() && state.next_load.is_none_or(|at| at <= started) {
            self.load(domain, &mut state).await;
        }
        let texts = dns::texts(dns, &format!("_mta-sts.{domain}")).await;
        let id = texts.ok().and_then(|records| record::id(&records));
        let mut fetch = None;
        if let Some(id) = id
            && state.needs_fetch(&id)
            && state.next_fetch.is_none_or(|at| at <= Instant::now())
        {
            fetch = self.fetch(dns, domain, &id, &mut state).await.err();
        }
        let enforces = state.policy.as_ref().is_some_and(|p| p.mode == Mode::Enforce);
        match (enforces, self.enforcing.contains_key(domain)) {
            (true, false) => self.enforcing.insert(domain.to_owned(), entry.clone()),
            (false, true) => self.enforcing.invalidate(domain),
            _ => {}
        }
        let unknown = state.store_unavailable;
        (state.policy.clone(), StsProblems { unknown, fetch })
    }

    /// Loads the domain's policy from the persistent store.
    async fn load(&self, domain: &str, state: &mut DomainEntry) {
        let stored = timeout(STORE_TIMEOUT, self.store.stored_policy(domain)).await;
        let stored = stored.unwrap_or_else(|_| Err("no answer in time".to_owned()));
        state.store_unavailable = stored.is_err();
        match stored {
            Ok(policy) => {
                state.policy = policy.filter(|p| world::now_ms() < p.expires_at()).map(Arc::new);
                state.next_load = Some(Instant::now() + RETRY_DELAY);
            }
            Err(why) => {
                tracing::warn!(domain, why, "the stored MTA-STS policy could not be loaded");
                // Let the next delivery retry at once, but not those that already waited for this
                // query.
                state.next_load = Some(Instant::now());
            }
        }
    }

    async fn fetch(&self, dns: &Dns, domain: &str, id: &str, state: &mut DomainEntry) -> Result<(), FetchFailure> {
        let host = format!("mta-sts.{domain}.");
        let fetched = match dns::addresses(dns, &host, Validate::No).await {
            Ok(found) => {
                let fetched = self.web.fetch(domain, &found.value.all, id).await;
                fetched.map_err(|e| (FetchFailure::from(&e), e.to_string()))
            }
            Err(Missing::Temporary(why)) => Err((FetchFailure::NoFile, why)),
            Err(_) => Err((FetchFailure::NoFile, format!("{host} has no address"))),
        };
        state.may_be_stale = false;
        match fetched {
            Ok(policy) => {
                tracing::info!(domain, mode = %policy.mode, id, "MTA-STS policy fetched");
                let is_new = state.policy.as_ref().is_none_or(|old| **old != policy);
                let may_be_stored = state.policy.is_some() || state.store_unavailable;
                if is_new && (may_be_stored || policy.mode == Mode::Enforce) {
                    self.store.save_policy(domain, &policy).await;
                }
                state.next_fetch = None;
                state.store_unavailable = false;
                state.policy = Some(Arc::new(policy));
                Ok(())
            }
            Err((failure, why)) => {
                let old = state.policy.is_some();
                tracing::warn!(domain, why, old, "MTA-STS policy not fetched");
                state.next_fetch = Some(Instant::now() + RETRY_DELAY);
                Err(failure)
            }
        }
    }
}

impl DomainEntry {
    /// Whether to fetch the policy, given the `id` in the domain's TXT record.
    fn needs_fetch(&self, id: &str) -> bool {
        let Some(policy) = &self.policy else {
            return true;
        };
        let age = world::now_ms().saturating_sub(policy.fetched_at);
        let refresh = REFRESH_AFTER_MS.min(policy.max_age * 500);
        let may_be_stale = self.may_be_stale && u128::from(age) >= RETRY_DELAY.as_millis();
        may_be_stale || policy.id != id || age >= refresh
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests;
