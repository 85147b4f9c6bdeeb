//! The relay's client for cluster-wide throttling: rate limits, greylisting and delays after failed
//! logins.
use crate::memory::cache;
use bytes::Bytes;
use moka::sync::Cache;
use sealane_client::ThrottleClient;
use sealane_policy::{GreylistKey, RateCounter};
use sealane_runtime::accept::host;
use sealane_types::{DAY_SECONDS, MAX_LOGIN_WAIT_MS};
use sealane_wire::v1::{self, login_step::Step, throttle_question::About};
use sha2::{Digest, Sha256};
use std::{net::IpAddr, time::Duration};
use tokio::time::{Instant, sleep, timeout};

/// The timeout for a throttle query. It is long enough for a leader election.
const QUERY_TIMEOUT: Duration = Duration::from_secs(10);
/// The shorter timeout for a throttle query during a login, while a user is waiting.
const LOGIN_TIMEOUT: Duration = Duration::from_secs(2);
/// The fixed delay of a login when the cluster does not answer.
const FALLBACK_DELAY: Duration = Duration::from_secs(4);
/// How long after a successful login the same user and address skip the throttle query.
const TRUST_TTL: Duration = Duration::from_secs(DAY_SECONDS);
/// The capacity of the cache of successful logins.
const MAX_TRUSTED_LOGINS: u64 = 16_384;
/// How long a failed login is remembered, which is as long as the cluster remembers it.
const FAILURE_TTL: Duration = Duration::from_secs(3600);
/// The capacity of the cache of addresses with failed logins.
const MAX_FAILED_ADDRESSES: u64 = 16_384;

/// Returns a throttle key: a truncated hash of `kind` and `text`. Names are not stored in clear,
/// because a user may have typed a password as the name.
fn key(kind: &str, text: &str) -> Bytes {
    let digest = Sha256::new().chain_update(kind).chain_update([0]);
    let digest = digest.chain_update(text).finalize();
    Bytes::copy_from_slice(&digest[..16])
}

/// A client address, as `host` returns it, and the hash of a user name.
type LoginKey = (IpAddr, Bytes);

/// The throttle, which queries the cluster unless it can decide locally.
#[derive(Debug)]
pub(crate) struct Throttle {
    cluster: ThrottleClient,
    /// The address and user pairs whose latest login on this relay succeeded, and when. Their
    /// logins need no query to the cluster.
    trusted: Cache<LoginKey, Instant>,
    /// The addresses from which a login on this relay has failed, and when the latest did.
    failed: Cache<IpAddr, Instant>,
}

impl Throttle {
    pub(crate) fn new(cluster: ThrottleClient) -> Self {
        Self { cluster, trusted: cache::lru(MAX_TRUSTED_LOGINS), failed: cache::lru(MAX_FAILED_ADDRESSES) }
    }

    async fn ask(&self, about: About) -> Option<u64> {
        let about = Some(about);
        let asked = self.cluster.ask(v1::ThrottleQuestion { about });
        timeout(QUERY_TIMEOUT, asked).await.ok().flatten()
    }

    /// Counts a message against a rate limit. Returns the milliseconds until it would be allowed (0
    /// if it is allowed now), or `None` if the cluster does not answer.
    pub(crate) async fn tally(&self, tally: &RateCounter) -> Option<u64> {
        let rate = v1::MailRate { key: key("rate", &tally.key), most: tally.most, per_ms: tally.per_ms };
        self.ask(About::Rate(rate)).await
    }

    /// Checks a message against the greylist. Returns the milliseconds until it would be allowed,
    /// or `None` if the cluster does not answer.
    pub(crate) async fn check_greylist(&self, mail: &GreylistKey) -> Option<u64> {
        let mail = v1::GreylistedMail {
            sender: key("sender", &mail.sender),
            message: key("message", &mail.message),
            delay_ms: mail.delay_ms,
        };
        self.ask(About::Greylisted(mail)).await
    }

    /// Waits for the delay that applies to a login as `name` from this address. Returns false at
    /// once if the delay would exceed the maximum.
    ///
    /// # Cancel safety
    /// If the call is cancelled, the cluster may still count the attempt.
    pub(crate) async fn delay_login(&self, from: IpAddr, name: &str) -> bool {
        let pair = (host(from), key("name", name));
        let since = self.trusted.get(&pair);
        if since.is_some_and(|since| since.elapsed() < TRUST_TTL) {
            return true;
        }
        let asked = timeout(LOGIN_TIMEOUT, self.ask(step(pair, Step::Begins))).await;
        let wait = match asked.ok().flatten() {
            Some(wait) if wait > MAX_LOGIN_WAIT_MS => return false,
            Some(wait) => Duration::from_millis(wait),
            None => FALLBACK_DELAY,
        };
        if !wait.is_zero() {
            sleep(wait).await;
        }
        true
    }

    /// Whether the latest login as `name` from this address on this relay succeeded, and is recent.
    pub(crate) fn is_trusted(&self, from: IpAddr, name: &str) -> bool {
        let since = self.trusted.get(&(host(from), key("name", name)));
        since.is_some_and(|since| since.elapsed() < TRUST_TTL)
    }

    /// Whether a login from this address has recently failed on this relay, with any name.
    pub(crate) fn has_seen_failure(&self, from: IpAddr) -> bool {
        let since = self.failed.get(&host(from));
        since.is_some_and(|since| since.elapsed() < FAILURE_TTL)
    }

    /// Records whether a login succeeded, locally and in the cluster.
    pub(crate) fn record_login(&self, from: IpAddr, name: &str, is_valid: bool) {
        let pair = (host(from), key("name", name));
        let outcome = if is_valid {
            let since = self.trusted.get(&pair);
            if since.is_some_and(|since| since.elapsed() < TRUST_TTL) {
                return;
            }
            self.trusted.insert(pair.clone(), Instant::now());
            Step::Succeeded
        } else {
            self.trusted.invalidate(&pair);
            self.failed.insert(pair.0, Instant::now());
            Step::Failed
        };
        let about = Some(step(pair, outcome));
        self.cluster.tell(v1::ThrottleQuestion { about });
    }
}

fn step((network, name): LoginKey, step: Step) -> About {
    About::Login(v1::LoginStep { network: key("network", &network.to_string()), name, step: step.into() })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn without_the_cluster_a_login_is_delayed_unless_it_succeeded_before() {
        let throttle = crate::tests::fakes::throttle();
        let home = IpAddr::from([192, 0, 2, 1]);
        let wait = async || {
            let began = Instant::now();
            assert!(throttle.delay_login(home, "alice").await);
            began.elapsed()
        };
        assert_eq!(wait().await, FALLBACK_DELAY);
        throttle.record_login(home, "alice", true);
        assert_eq!(wait().await, Duration::ZERO);
        throttle.record_login(home, "alice", false);
        assert_eq!(wait().await, FALLBACK_DELAY);
    }
}
