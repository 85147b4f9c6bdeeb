//! What relays share about clients: how much mail came, who is unknown, and who guesses passwords.
use crate::cache;
use bytes::Bytes;
use moka::sync::Cache;
use sealane_client::ThrottleClient;
use sealane_policy::{Newcomer, Tally};
use sealane_types::LONGEST_LOGIN_WAIT_MS;
use sealane_wire::v1::{self, login_step::Step, throttle_question::About};
use sha2::{Digest, Sha256};
use std::{
    net::{IpAddr, Ipv6Addr},
    time::Duration,
};
use tokio::time::{Instant, sleep, timeout};

/// For an answer: a new leader is elected meanwhile.
const PATIENCE: Duration = Duration::from_secs(10);
/// The same while somebody logs in, who waits for it.
const LOGIN_PATIENCE: Duration = Duration::from_secs(2);
/// A login waits for so long if nobody counts it.
const UNCOUNTED: Duration = Duration::from_secs(4);
/// Who logged in here is not asked about for so long.
const TRUSTED: Duration = Duration::from_secs(24 * 3600);
/// Of those.
const MOST: u64 = 16_384;

/// Names and addresses are stored as short hashes: somebody may have typed a password for a name.
fn key(kind: &str, text: &str) -> Bytes {
    let digest = Sha256::new().chain_update(kind).chain_update([0]);
    let digest = digest.chain_update(text).finalize();
    Bytes::copy_from_slice(&digest[..16])
}

/// What is counted as one address. A host may use all of its /64 (RFC 4291 section 2.5.4).
pub(crate) fn host(address: IpAddr) -> IpAddr {
    match address.to_canonical() {
        IpAddr::V6(a) if !a.is_loopback() => {
            let network = u128::from(a) & !u128::from(u64::MAX);
            IpAddr::V6(Ipv6Addr::from(network))
        }
        address => address,
    }
}

/// A name, and the network that it comes from.
type Pair = (IpAddr, Bytes);

/// Asks the cluster, if there is need to.
#[derive(Debug)]
pub(crate) struct Throttle {
    cluster: Option<ThrottleClient>,
    /// The last login here was right. An owner costs the cluster nothing.
    trusted: Cache<Pair, Instant>,
}

impl Default for Throttle {
    fn default() -> Self {
        Self {
            cluster: None,
            trusted: cache::lru(MOST),
        }
    }
}

impl Throttle {
    pub(crate) fn new(cluster: ThrottleClient) -> Self {
        Self {
            cluster: Some(cluster),
            ..Self::default()
        }
    }

    async fn ask(&self, about: About) -> Option<u64> {
        let about = Some(about);
        let asked = self.cluster.as_ref()?.ask(v1::ThrottleQuestion { about });
        timeout(PATIENCE, asked).await.ok().flatten()
    }

    /// Milliseconds until this mail may come; `None`: nobody can tell.
    pub(crate) async fn tally(&self, tally: &Tally) -> Option<u64> {
        let rate = v1::MailRate {
            key: key("rate", &tally.together),
            most: tally.most,
            per_ms: tally.per_ms,
        };
        self.ask(About::Rate(rate)).await
    }

    /// The same for mail of somebody who may be unknown.
    pub(crate) async fn newcomer(&self, mail: &Newcomer) -> Option<u64> {
        let mail = v1::GreylistedMail {
            sender: key("sender", &mail.sender),
            message: key("message", &mail.message),
            delay_ms: mail.delay_ms,
        };
        self.ask(About::Greylisted(mail)).await
    }

    /// Waits until this name may be tried from there. False: too many wait there already.
    ///
    /// # Cancel safety
    /// The turn is lost.
    pub(crate) async fn turn(&self, from: IpAddr, name: &str) -> bool {
        let pair = (host(from), key("name", name));
        let since = self.trusted.get(&pair);
        if since.is_some_and(|since| since.elapsed() < TRUSTED) {
            return true;
        }
        let asked = timeout(LOGIN_PATIENCE, self.ask(step(pair, Step::Begins))).await;
        let wait = match asked.ok().flatten() {
            Some(wait) if wait > LONGEST_LOGIN_WAIT_MS => return false,
            Some(wait) => Duration::from_millis(wait),
            None => UNCOUNTED,
        };
        if !wait.is_zero() {
            sleep(wait).await;
        }
        true
    }

    /// Remembers whether the password was right.
    pub(crate) fn judged(&self, from: IpAddr, name: &str, right: bool) {
        let pair = (host(from), key("name", name));
        let told = if right {
            let since = self.trusted.get(&pair);
            if since.is_some_and(|since| since.elapsed() < TRUSTED) {
                return;
            }
            self.trusted.insert(pair.clone(), Instant::now());
            Step::Succeeded
        } else {
            self.trusted.invalidate(&pair);
            Step::Failed
        };
        if let Some(cluster) = &self.cluster {
            let about = Some(step(pair, told));
            cluster.tell(v1::ThrottleQuestion { about });
        }
    }
}

fn step((network, name): Pair, step: Step) -> About {
    About::Login(v1::LoginStep {
        network: key("network", &network.to_string()),
        name,
        step: step.into(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_login_that_nobody_counts_waits_a_little_unless_its_owner_is_known() {
        let throttle = Throttle::default();
        let home = IpAddr::from([192, 0, 2, 1]);
        let wait = async || {
            let began = Instant::now();
            assert!(throttle.turn(home, "alice").await);
            began.elapsed()
        };
        assert_eq!(wait().await, UNCOUNTED);
        throttle.judged(home, "alice", true);
        assert_eq!(wait().await, Duration::ZERO);
        throttle.judged(home, "alice", false);
        assert_eq!(wait().await, UNCOUNTED);
    }
}
