//! The client of one directory: its caches, and the limits on concurrent look-ups.
use crate::{
    failure::{DirectoryFailure, Failure},
    login::{LoginAnswer, LoginName, LoginQuery},
    metrics::DirectoryMetrics,
    pool::{Pool, Query},
    recipient::RecipientQuery,
};
use aws_lc_rs::hmac;
use moka::{policy::EvictionPolicy, sync::Cache};
use sealane_policy::{Directory, DirectoryAnswer, DirectoryProtocol, DirectoryQuestion, DirectoryUser};
use std::{
    hash::Hash,
    net::IpAddr,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};
use tokio::{
    sync::Semaphore,
    time::{Instant, timeout},
};
use tokio_rustls::TlsConnector;

/// The time for a look-up, including the wait for a connection, failover and the members of groups.
const DEADLINE: Duration = Duration::from_secs(45);
/// Maximum number of look-ups of one kind that run at once, each on its own connection.
pub(crate) const MAX_RUNNING: usize = 8;
/// The same for logins with Dovecot, where each wrong password occupies a connection for seconds.
const MAX_RUNNING_DOVECOT: usize = 64;
/// Maximum number of look-ups of one kind that run or wait. Each keeps an SMTP session busy.
pub(crate) const MAX_ADMITTED: usize = 256;
/// How long an unknown address is cached at most. It is short, because the user may be added soon.
pub(crate) const NEGATIVE_TTL: Duration = Duration::from_secs(60);
// The capacities of the caches, in addresses.
const MAX_LISTED: u64 = 200_000;
const MAX_UNKNOWN: u64 = 10_000;
const MAX_USERS: u64 = 50_000;

/// An answer, and where it came from.
#[derive(Debug)]
pub(crate) enum Answered<T> {
    FromCache(T),
    ByServer(T),
}

/// A cache that drops its least recently used entries. moka does not follow tokio's clock, so each
/// entry carries its own time.
struct ExpiringCache<K, V> {
    entries: Cache<K, (V, Instant)>,
    ttl: Duration,
}

impl<K, V> ExpiringCache<K, V>
where
    K: Eq + Hash + Send + Sync + 'static,
    V: Clone + Send + Sync + 'static,
{
    fn new(capacity: u64, ttl: Duration, weight: fn(&V) -> usize) -> Self {
        let weigher = move |_: &K, (value, _): &(V, Instant)| u32::try_from(weight(value).max(1)).unwrap_or(u32::MAX);
        let builder = Cache::builder().max_capacity(capacity).weigher(weigher);
        let entries = builder.eviction_policy(EvictionPolicy::lru()).build();
        Self { entries, ttl }
    }

    fn get(&self, key: &K) -> Option<V> {
        let (value, since) = self.entries.get(key)?;
        (since.elapsed() < self.ttl).then_some(value)
    }

    fn insert(&self, key: K, value: V) {
        self.entries.insert(key, (value, Instant::now()));
    }
}

/// The waiting line for one kind of look-up.
struct Line {
    admitted: Semaphore,
    running: Semaphore,
    /// Why the latest look-up that was not answered from a cache failed, unless the pool knows it.
    failure: Mutex<Option<String>>,
}

impl Line {
    fn new(max_running: usize) -> Self {
        Self { admitted: Semaphore::new(MAX_ADMITTED), running: Semaphore::new(max_running), failure: Mutex::default() }
    }

    fn failure(&self) -> MutexGuard<'_, Option<String>> {
        self.failure.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn note<T>(&self, answered: &Result<Answered<T>, Failure>) {
        *self.failure() = match answered {
            Ok(Answered::FromCache(_)) => return,
            Ok(Answered::ByServer(_)) | Err(Failure::Down) => None,
            Err(failure) => Some(failure.to_string()),
        };
    }
}

pub(crate) struct Client {
    protocol: DirectoryProtocol,
    pool: Pool,
    /// Recipients and logins wait separately, so that a flood of one does not stop the other.
    recipient_line: Line,
    login_line: Line,
    listed: ExpiringCache<String, DirectoryAnswer>,
    /// Unknown addresses have their own cache, because any client can fill it by guessing.
    unknown: ExpiringCache<String, DirectoryAnswer>,
    /// The users who have logged in, by the HMAC of their name and password.
    users: ExpiringCache<Vec<u8>, Arc<DirectoryUser>>,
    /// A random key that never leaves this process.
    key: hmac::Key,
}

impl Client {
    pub(crate) fn new(directory: Arc<Directory>, tls: TlsConnector, metrics: DirectoryMetrics) -> Self {
        let ttl = directory.cache_ttl;
        let addresses = |answer: &DirectoryAnswer| match answer {
            DirectoryAnswer::Listed(listing) => listing.address_count(),
            DirectoryAnswer::Unknown | DirectoryAnswer::Exists | DirectoryAnswer::TooLarge => 1,
        };
        let max_logins = match directory.protocol {
            DirectoryProtocol::Dovecot => MAX_RUNNING_DOVECOT,
            _ => MAX_RUNNING,
        };
        Self {
            protocol: directory.protocol,
            pool: Pool::new(directory, tls, metrics),
            recipient_line: Line::new(MAX_RUNNING),
            login_line: Line::new(max_logins),
            listed: ExpiringCache::new(MAX_LISTED, ttl, addresses),
            unknown: ExpiringCache::new(MAX_UNKNOWN, ttl.min(NEGATIVE_TTL), addresses),
            users: ExpiringCache::new(MAX_USERS, ttl, |user| user.address_count()),
            key: hmac::Key::new(hmac::HMAC_SHA256, &rand::random::<[u8; 32]>()),
        }
    }

    pub(crate) async fn recipient(&self, question: &DirectoryQuestion) -> Result<Answered<DirectoryAnswer>, Failure> {
        if self.protocol == DirectoryProtocol::Dovecot {
            return Err(Failure::Unsupported("recipients"));
        }
        let address = &question.address;
        let cached = || self.listed.get(address).or_else(|| self.unknown.get(address));
        let remember = |answer: &DirectoryAnswer| self.remember(address, answer);
        let query = RecipientQuery(question);
        self.ask(&self.recipient_line, &query, cached, remember).await
    }

    pub(crate) fn remember(&self, address: &str, answer: &DirectoryAnswer) {
        let cache = match answer {
            DirectoryAnswer::Unknown => &self.unknown,
            _ => &self.listed,
        };
        cache.insert(address.to_owned(), answer.clone());
    }

    pub(crate) async fn log_in(
        &self,
        name: &LoginName,
        password: &[u8],
        client: IpAddr,
    ) -> Result<Answered<LoginAnswer>, Failure> {
        if self.protocol == DirectoryProtocol::Socketmap {
            return Err(Failure::Unsupported("logins"));
        }
        let Some(query) = LoginQuery::new(name, password, client) else {
            let answer = LoginAnswer::Rejected("the password is empty, or contains NUL");
            return Ok(Answered::ByServer(answer));
        };
        let credentials = query.credentials(self.protocol);
        let key = hmac::sign(&self.key, &credentials).as_ref().to_vec();
        let cached = || self.users.get(&key).map(LoginAnswer::Accepted);
        let remember = |answer: &LoginAnswer| {
            if let LoginAnswer::Accepted(user) = answer {
                self.users.insert(key.clone(), user.clone());
            }
        };
        self.ask(&self.login_line, &query, cached, remember).await
    }

    /// Returns the failures of the servers, and of the latest look-up of each kind. `directory` is
    /// the name of the document.
    pub(crate) fn failures(&self, directory: &str) -> Vec<DirectoryFailure> {
        let mut all = self.pool.failures();
        let lines = [&self.recipient_line, &self.login_line];
        let causes = lines.into_iter().filter_map(|line| line.failure().clone());
        all.extend(causes.map(|cause| DirectoryFailure { directory: directory.to_owned(), server: None, cause }));
        all.dedup();
        all
    }

    async fn ask<Q: Query>(
        &self,
        line: &Line,
        query: &Q,
        cached: impl Fn() -> Option<Q::Answer>,
        remember: impl Fn(&Q::Answer),
    ) -> Result<Answered<Q::Answer>, Failure> {
        if let Some(answer) = cached() {
            return Ok(Answered::FromCache(answer));
        }
        let asking = async {
            let _admitted = line.admitted.try_acquire().map_err(|_| Failure::Busy)?;
            let _running = line.running.acquire().await.map_err(|_| Failure::Busy)?;
            // Another session may have asked the same while this one waited.
            if let Some(answer) = cached() {
                return Ok(Answered::FromCache(answer));
            }
            let answer = Box::pin(self.pool.run(query)).await?;
            remember(&answer);
            Ok(Answered::ByServer(answer))
        };
        let answered = timeout(DEADLINE, asking).await;
        let answered = answered.unwrap_or(Err(Failure::Deadline));
        line.note(&answered);
        answered
    }
}
