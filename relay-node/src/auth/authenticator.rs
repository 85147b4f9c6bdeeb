//! The authentication state that all connections share. Password verification is deliberately
//! expensive, so its concurrency is limited and successes are cached.
use super::{
    client_certificates::{ClientCaVerifier, Role},
    throttle::Throttle,
    tokens::Tokens,
};
use crate::{config::LoginConfig, memory::cache};
use moka::sync::Cache;
use rand::Rng;
use rustls::pki_types::CertificateDer;
use sealane_directory::Directories;
use sealane_policy::{PolicySnapshot, PresentedCertificate, hash_password, verify_password};
use sealane_runtime::{
    identity,
    panics::{Panicked, Scope, contain_sync},
};
use sealane_smtp::server::{AuthOutcome, Secret};
use sha2::{Digest, Sha256};
use std::{net::IpAddr, sync::Arc, time::Duration};
use tokio::{sync::Semaphore, time::timeout};

/// How long a login waits for a password verification permit before it gets 454.
const PERMIT_TIMEOUT: Duration = Duration::from_secs(20);
/// The capacity of the cache of verified credentials.
const MAX_CACHED_CREDENTIALS: u64 = 4096;

/// The verifier of submitters' passwords, client certificates and tokens.
#[derive(Debug)]
pub(crate) struct Authenticator {
    permits: Arc<Semaphore>,
    /// A password hash that is verified when the user is unknown, so that timing does not reveal
    /// which users exist.
    dummy: Arc<str>,
    /// Fingerprints of credentials that were verified. Each covers the password hash from the
    /// current policy, so a policy change needs no cache invalidation.
    verified: Cache<[u8; 32], ()>,
    key: [u8; 32],
    /// The throttle that delays logins increasingly after failures.
    pub(crate) throttle: Arc<Throttle>,
    pub(crate) directories: Arc<Directories>,
    client_ca: Option<ClientCaVerifier>,
    pub(crate) tokens: Arc<Tokens>,
}

impl Authenticator {
    pub(crate) fn new(
        config: &LoginConfig,
        throttle: Arc<Throttle>,
        directories: Arc<Directories>,
        tokens: Arc<Tokens>,
    ) -> anyhow::Result<Self> {
        let issuers = config.client_ca.as_deref().map(identity::certificates);
        let issuers = issuers.transpose()?;
        let mut rng = rand::rng();
        let mut salt = [0; 16];
        let mut key = [0; 32];
        let mut password = [0u8; 16];
        rng.fill(&mut salt);
        rng.fill(&mut key);
        rng.fill(&mut password);
        let password = data_encoding::HEXLOWER.encode(&password);
        let dummy = hash_password(&password, &salt).map_err(|e| anyhow::anyhow!("argon2: {e}"))?;
        Ok(Self {
            // A verification takes about 50 ms of CPU and 19 MiB. Leave half of the processors for
            // mail.
            permits: Arc::new(Semaphore::new(std::thread::available_parallelism().map_or(1, |n| (n.get() / 2).max(1)))),
            dummy: dummy.into(),
            verified: cache::lru(MAX_CACHED_CREDENTIALS),
            key,
            throttle,
            directories,
            client_ca: issuers.map(|i| ClientCaVerifier::new(&i)).transpose()?,
            tokens,
        })
    }

    /// Returns whether the TLS handshake requests a client certificate.
    pub(crate) fn asks_for_certificates(&self) -> bool {
        self.client_ca.is_some()
    }

    /// Returns the key and the verified names of a client certificate. Returns `None` if it is
    /// unusable, or no client CA is configured.
    pub(crate) fn examine(&self, chain: &[CertificateDer<'_>], role: Role) -> Option<PresentedCertificate> {
        self.client_ca.as_ref()?.examine(chain, role)
    }

    /// Waits for the login throttle, verifies a plaintext password, and reports the result to the
    /// throttle.
    ///
    /// # Cancel safety
    /// As [`Self::verify`].
    pub(crate) async fn log_in(
        &self,
        policy: Option<Arc<PolicySnapshot>>,
        from: IpAddr,
        name: String,
        password: Secret,
    ) -> AuthOutcome {
        let called = policy.as_ref().and_then(|policy| policy.submitters().called(&name));
        let name = called.map_or(name.clone(), str::to_owned);
        if !self.throttle.delay_login(from, &name).await {
            return AuthOutcome::Unavailable;
        }
        let outcome = self.verify(policy, name.clone(), password).await;
        match outcome {
            AuthOutcome::Accepted(_) => self.throttle.record_login(from, &name, true),
            AuthOutcome::Rejected => self.throttle.record_login(from, &name, false),
            _ => {}
        }
        outcome
    }

    /// Verifies a password against the policy, without throttling.
    ///
    /// # Cancel safety
    /// Cancel safe. A verification that has started runs to its end, and its result is discarded.
    pub(crate) async fn verify(
        &self,
        policy: Option<Arc<PolicySnapshot>>,
        name: String,
        password: Secret,
    ) -> AuthOutcome {
        let Some(policy) = policy else {
            return AuthOutcome::Unavailable;
        };
        let mut verifiers: Vec<Arc<str>> = policy.submitters().verifiers(&name).map(Arc::from).collect();
        let known = !verifiers.is_empty();
        verifiers.extend((!known).then(|| self.dummy.clone()));
        let fingerprint = self.fingerprint(&verifiers.join(" "), &name, &password);
        if known && self.verified.get(&fingerprint).is_some() {
            return AuthOutcome::Accepted(name);
        }
        let Ok(Ok(permit)) = timeout(PERMIT_TIMEOUT, self.permits.clone().acquire_owned()).await else {
            return AuthOutcome::Unavailable;
        };
        // Check the cache again: another connection with the same credentials may have verified
        // them while we waited.
        if known && self.verified.get(&fingerprint).is_some() {
            return AuthOutcome::Accepted(name);
        }
        let is_valid = tokio::task::spawn_blocking(move || {
            let is_valid = contain_sync(Scope::Connection, || {
                verifiers.iter().any(|verifier| verify_password(verifier, &password.0))
            });
            drop(permit);
            is_valid
        })
        .await;
        match is_valid {
            Ok(Ok(true)) if known => {
                self.verified.insert(fingerprint, ());
                AuthOutcome::Accepted(name)
            }
            Ok(Ok(_)) => AuthOutcome::Rejected,
            Ok(Err(Panicked)) => AuthOutcome::Unavailable,
            Err(e) => {
                tracing::error!(error = %e, "password verification failed to run");
                AuthOutcome::Unavailable
            }
        }
    }

    /// Returns the cache key for a set of credentials, a hash keyed with a secret of this process.
    /// It covers the stored password hash, so an entry stops matching when the password changes.
    fn fingerprint(&self, verifier: &str, name: &str, password: &Secret) -> [u8; 32] {
        let mut h = Sha256::new();
        h.update(self.key);
        for part in [verifier.as_bytes(), name.as_bytes(), &password.0] {
            h.update((part.len() as u64).to_be_bytes());
            h.update(part);
        }
        let inner = h.finalize();
        Sha256::new().chain_update(self.key).chain_update(inner).finalize().into()
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;
    use crate::tests::fakes;
    use sealane_wire::v1::{self, document::Kind};

    fn policy(revision: u64, password: &str) -> Arc<PolicySnapshot> {
        let submitter = v1::SubmitterDocument {
            name: "alice".into(),
            password_verifier: hash_password(password, &[3; 16]).unwrap(),
            senders: vec!["*".into()],
            ..Default::default()
        };
        let documents = vec![v1::Document { kind: Some(Kind::Submitter(submitter)) }];
        Arc::new(PolicySnapshot::from_wire(&v1::PolicySet { revision, documents }).unwrap())
    }

    #[tokio::test]
    async fn a_changed_password_is_not_remembered() {
        let a = fakes::authenticator();
        let secret = |s: &str| Secret(s.as_bytes().to_vec());
        let accepted = AuthOutcome::Accepted("alice".into());
        assert_eq!(a.verify(None, "alice".into(), secret("one")).await, AuthOutcome::Unavailable);
        let first = policy(1, "one");
        for _ in 0..3 {
            assert_eq!(a.verify(Some(first.clone()), "alice".into(), secret("one")).await, accepted);
        }
        assert_eq!(a.verify(Some(first.clone()), "alice".into(), secret("two")).await, AuthOutcome::Rejected);
        assert_eq!(a.verify(Some(first), "bob".into(), secret("one")).await, AuthOutcome::Rejected);
        let second = policy(2, "two");
        assert_eq!(a.verify(Some(second.clone()), "alice".into(), secret("one")).await, AuthOutcome::Rejected);
        assert_eq!(a.verify(Some(second), "alice".into(), secret("two")).await, accepted);
    }

    #[tokio::test]
    async fn verified_credentials_stay_cached_until_the_submitter_changes() {
        let a = fakes::authenticator();
        let login = |policy| a.verify(Some(policy), "alice".into(), Secret(b"one".to_vec()));
        let accepted = AuthOutcome::Accepted("alice".into());
        assert_eq!(login(policy(1, "one")).await, accepted);
        // Close the semaphore, so that only cached credentials can succeed from here on.
        a.permits.close();
        assert_eq!(login(policy(2, "one")).await, accepted);
        assert_eq!(login(policy(3, "two")).await, AuthOutcome::Unavailable);
        let nobody = PolicySnapshot::from_wire(&v1::PolicySet::default()).unwrap();
        assert_eq!(login(Arc::new(nobody)).await, AuthOutcome::Unavailable);
    }

    #[tokio::test(start_paused = true)]
    async fn a_user_name_is_normalized_and_must_not_be_empty() {
        let a = fakes::authenticator();
        let home = IpAddr::from([192, 0, 2, 1]);
        let login = |name: &str| {
            let secret = Secret(b"one".to_vec());
            a.log_in(Some(policy(1, "one")), home, name.to_owned(), secret)
        };
        let accepted = AuthOutcome::Accepted("alice".into());
        assert_eq!(login("al\u{ad}ice").await, accepted);
        assert_eq!(login("alice").await, accepted);
        assert_eq!(login("\u{ad}").await, AuthOutcome::Rejected);
    }

    #[tokio::test]
    async fn concurrent_logins_with_one_password_share_a_verification() {
        let a = fakes::authenticator();
        let live = policy(1, "one");
        // This password is wrong, so it can be accepted only through the cache entry that is
        // planted below.
        let secret = Secret(b"two".to_vec());
        let fingerprint = a.fingerprint(live.submitters().verifiers("alice").next().unwrap(), "alice", &secret);
        let permits = u32::try_from(a.permits.available_permits()).unwrap();
        let busy = a.permits.acquire_many(permits).await.unwrap();
        let another = async {
            tokio::task::yield_now().await;
            a.verified.insert(fingerprint, ());
            drop(busy);
        };
        let waiting = a.verify(Some(live), "alice".into(), secret);
        let (outcome, ()) = tokio::join!(waiting, another);
        assert_eq!(outcome, AuthOutcome::Accepted("alice".into()));
    }
}
