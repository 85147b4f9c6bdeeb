//! Which policy holds for a domain now.
use super::{FetchError, Mode, StsPolicy, WebClient, record};
use crate::{
    dns::{self, Missing},
    dnssec::{Dns, Validate},
};
use futures_util::future::BoxFuture;
use moka::{policy::EvictionPolicy, sync::Cache};
use sealane_runtime::world;
use std::{fmt::Debug, sync::Arc, time::Duration};
use tokio::{
    sync::Mutex as Turn,
    time::{Instant, timeout},
};

/// Domains in each of the two caches. The least recently used ones go first.
const DOMAINS: u64 = 20_000;
/// A policy whose fetch failed is fetched again after this (RFC 8461 section 3.3), and who keeps
/// policies is asked again.
const AGAIN: Duration = Duration::from_secs(300);
/// A policy is fetched again before it is over: once a day, and when half of its time is gone.
const DAY_MS: u64 = 86_400_000;
/// Whoever keeps policies answers within this, also where several of its nodes are silent.
const KEPT: Duration = Duration::from_secs(5);

/// Remembers policies that are enforced for longer than this process lives.
pub trait Keeps: Debug + Send + Sync {
    /// What is kept for a domain. An error: not known now.
    fn kept<'a>(&'a self, domain: &'a str) -> BoxFuture<'a, Result<Option<StsPolicy>, String>>;
    /// A policy was fetched. If it is not enforced, none is kept any more.
    fn keep<'a>(&'a self, domain: &'a str, policy: &'a StsPolicy) -> BoxFuture<'a, ()>;
}

/// Remembers nothing.
#[derive(Debug, Clone, Copy)]
pub struct NobodyKeeps;

impl Keeps for NobodyKeeps {
    fn kept<'a>(&'a self, _: &'a str) -> BoxFuture<'a, Result<Option<StsPolicy>, String>> {
        Box::pin(async { Ok(None) })
    }
    fn keep<'a>(&'a self, _: &'a str, _: &'a StsPolicy) -> BoxFuture<'a, ()> {
        Box::pin(async {})
    }
}

/// What is amiss in the search for a domain's policy.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct StsTrouble {
    /// No policy is at hand, and whoever keeps policies did not answer. The domain may enforce one.
    pub unknown: bool,
    /// This search tried a fetch, which failed.
    pub fetch: Option<FetchFailure>,
}

/// Why a fetch failed, as TLS reports tell it (RFC 8460 section 4.3.2.2).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FetchFailure {
    /// The web server gave no file.
    NoFile,
    /// The web server did not prove its name.
    Certificate,
    /// The file is no policy.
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

/// What is known of one domain.
#[derive(Debug, Default)]
struct Known {
    policy: Option<Arc<StsPolicy>>,
    /// When whoever keeps policies is to be asked.
    ask: Option<Instant>,
    /// It did not answer the last time, and no policy was fetched since.
    unanswered: bool,
    /// When a fetch may be tried again.
    retry: Option<Instant>,
    /// The policy did not fit the hosts: there may be a newer one (RFC 8461 section 5.1).
    doubted: bool,
}

/// The policies of domains that mail goes to.
#[derive(Debug)]
pub struct StsPolicies {
    web: WebClient,
    keeps: Arc<dyn Keeps>,
    domains: Cache<String, Arc<Turn<Known>>>,
    /// Those that enforce a policy, once more, so that mail to many other domains does not displace
    /// them.
    enforcing: Cache<String, Arc<Turn<Known>>>,
}

impl StsPolicies {
    /// Fetched with `web`, and kept by `keeps`.
    pub fn new(web: WebClient, keeps: Arc<dyn Keeps>) -> Self {
        let cache = || {
            let builder = Cache::builder().max_capacity(DOMAINS);
            builder.eviction_policy(EvictionPolicy::lru()).build()
        };
        Self {
            web,
            keeps,
            domains: cache(),
            enforcing: cache(),
        }
    }

    fn known(&self, domain: &str) -> Arc<Turn<Known>> {
        let enforcing = self.enforcing.get(domain);
        enforcing.unwrap_or_else(|| self.domains.get_with_by_ref(domain, Arc::default))
    }

    /// No host of the domain met the policy: the next attempt looks for a newer one.
    pub async fn doubt(&self, domain: &str) {
        self.known(domain).lock().await.doubted = true;
    }

    /// The policy that holds for a domain, lower case.
    pub(crate) async fn of(&self, dns: &Dns, domain: &str) -> (Option<Arc<StsPolicy>>, StsTrouble) {
        let came = Instant::now();
        let entry = self.known(domain);
        // Of several messages to one domain the first one looks, and the others hear what it found.
        let mut known = entry.lock().await;
        known.policy.take_if(|p| p.ends() <= world::now_ms());
        if known.policy.is_none() && known.ask.is_none_or(|at| at <= came) {
            self.ask(domain, &mut known).await;
        }
        let texts = dns::texts(dns, &format!("_mta-sts.{domain}")).await;
        let id = texts.ok().and_then(|records| record::id(&records));
        let mut fetch = None;
        if let Some(id) = id
            && known.wants(&id)
            && known.retry.is_none_or(|at| at <= Instant::now())
        {
            fetch = self.fetch(dns, domain, &id, &mut known).await.err();
        }
        let enforces = known
            .policy
            .as_ref()
            .is_some_and(|p| p.mode == Mode::Enforce);
        match (enforces, self.enforcing.contains_key(domain)) {
            (true, false) => self.enforcing.insert(domain.to_owned(), entry.clone()),
            (false, true) => self.enforcing.invalidate(domain),
            _ => {}
        }
        let unknown = known.unanswered;
        (known.policy.clone(), StsTrouble { unknown, fetch })
    }

    /// Takes the policy that is kept.
    async fn ask(&self, domain: &str, known: &mut Known) {
        let kept = timeout(KEPT, self.keeps.kept(domain)).await;
        let kept = kept.unwrap_or_else(|_| Err("no answer in time".to_owned()));
        known.unanswered = kept.is_err();
        match kept {
            Ok(policy) => {
                known.policy = policy.filter(|p| world::now_ms() < p.ends()).map(Arc::new);
                known.ask = Some(Instant::now() + AGAIN);
            }
            Err(why) => {
                tracing::warn!(domain, why, "kept MTA-STS policies are not known");
                // The next message asks again. Those that waited for this answer do not.
                known.ask = Some(Instant::now());
            }
        }
    }

    async fn fetch(
        &self,
        dns: &Dns,
        domain: &str,
        id: &str,
        known: &mut Known,
    ) -> Result<(), FetchFailure> {
        let host = format!("mta-sts.{domain}.");
        let fetched = match dns::addresses(dns, &host, Validate::No).await {
            Ok(found) => {
                let fetched = self.web.fetch(domain, &found.value.all, id).await;
                fetched.map_err(|e| (FetchFailure::from(&e), e.to_string()))
            }
            Err(Missing::Temporary(why)) => Err((FetchFailure::NoFile, why)),
            Err(_) => Err((FetchFailure::NoFile, format!("{host} has no address"))),
        };
        known.doubted = false;
        match fetched {
            Ok(policy) => {
                tracing::info!(domain, mode = %policy.mode, id, "MTA-STS policy fetched");
                let is_new = known.policy.as_ref().is_none_or(|old| **old != policy);
                let may_be_kept = known.policy.is_some() || known.unanswered;
                if is_new && (may_be_kept || policy.mode == Mode::Enforce) {
                    self.keeps.keep(domain, &policy).await;
                }
                known.retry = None;
                known.unanswered = false;
                known.policy = Some(Arc::new(policy));
                Ok(())
            }
            Err((failure, why)) => {
                let old = known.policy.is_some();
                tracing::warn!(domain, why, old, "MTA-STS policy not fetched");
                known.retry = Some(Instant::now() + AGAIN);
                Err(failure)
            }
        }
    }
}

impl Known {
    /// Whether the policy that this `id` names is to be fetched.
    fn wants(&self, id: &str) -> bool {
        let Some(policy) = &self.policy else {
            return true;
        };
        let age = world::now_ms().saturating_sub(policy.fetched_at);
        let refresh = DAY_MS.min(policy.max_age * 500);
        let doubted = self.doubted && u128::from(age) >= AGAIN.as_millis();
        doubted || policy.id != id || age >= refresh
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests;
