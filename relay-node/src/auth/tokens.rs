//! Verification of bearer tokens from the configured issuers, whose keys are kept current.
use crate::config::{KeySource, TokenIssuer, token_keys};
use futures_util::future::join_all;
use http::{Request, StatusCode, header};
use http_body_util::Full;
use sealane_config::ServiceUrl;
use sealane_runtime::{blocking, https, server_trust::Roots, world};
use sealane_sasl::{Issuer, KeySet, Subject, lacks_key, subject};
use sealane_wire::v1;
use std::{sync::Arc, time::Duration};
use tokio::{
    sync::{Mutex, watch},
    time::{Instant, sleep, timeout},
};

/// The interval at which a key file is read again, and at which a URL is tried while it fails.
const RELOAD_INTERVAL: Duration = Duration::from_secs(60);
/// The interval at which a URL is fetched. It bounds the time for which a withdrawn key is accepted.
const FETCH_INTERVAL: Duration = Duration::from_secs(300);
/// The pause after a reload that a token has caused, because anybody can make up such tokens.
const DEMAND_PAUSE: Duration = Duration::from_secs(10);
const FETCH_TIMEOUT: Duration = Duration::from_secs(10);
const MAX_KEY_SET_BYTES: usize = 256 << 10;

/// The last keys that were usable, and the failure of a later attempt to get new ones.
#[derive(Debug, Clone, Default)]
struct Keys {
    set: Arc<KeySet>,
    failure: Option<String>,
}

#[derive(Debug)]
struct TrustedIssuer {
    issuer: Issuer,
    source: KeySource,
    https: https::Client,
    keys: watch::Sender<Keys>,
    /// When a token may next cause a reload. The lock is held during each reload, so that logins share its result.
    next_demand: Mutex<Instant>,
}

/// Why a token is not accepted.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum TokenRefusal {
    /// The text is the reason, for the log.
    Invalid(&'static str),
    /// It may be signed with a key that cannot be fetched at present.
    NoKeys,
}

/// The verifier of bearer tokens, with one entry per configured issuer.
#[derive(Debug, Default)]
pub(crate) struct Tokens(Vec<TrustedIssuer>);

impl TrustedIssuer {
    async fn reload(&self) {
        let loaded = match &self.source {
            KeySource::File(path) => blocking::in_place(|| token_keys(path)),
            KeySource::Url(url) => {
                let fetched = timeout(FETCH_TIMEOUT, Box::pin(self.fetch(url))).await;
                let fetched = fetched.unwrap_or_else(|_| Err(anyhow::anyhow!("no response in time")));
                fetched.map_err(|error| format!("{}: {error}", url.authority))
            }
        };
        self.keys.send_modify(|keys| match loaded {
            Ok(set) => *keys = Keys { set: Arc::new(set), failure: None },
            Err(error) => {
                tracing::warn!(error, "login.issuers.keys: the old keys stay in use");
                keys.failure = Some(error);
            }
        });
    }

    async fn fetch(&self, url: &ServiceUrl) -> anyhow::Result<KeySet> {
        let request = Request::get(url.target()).header(header::HOST, &url.authority).body(Full::default())?;
        let (head, body) = self.https.send(url.into(), request, MAX_KEY_SET_BYTES).await?.into_parts();
        anyhow::ensure!(head.status == StatusCode::OK, "HTTP status {}", head.status.as_u16());
        let body = body.map_err(anyhow::Error::msg)?;
        KeySet::parse(&body).map_err(|why| anyhow::anyhow!("the response {why}"))
    }

    async fn keep(&self) {
        loop {
            let turn = self.next_demand.lock().await;
            self.reload().await;
            drop(turn);
            let is_fetched = self.source.file().is_none() && self.keys.borrow().failure.is_none();
            sleep(if is_fetched { FETCH_INTERVAL } else { RELOAD_INTERVAL }).await;
        }
    }

    fn lacks_key(&self, token: &str) -> bool {
        let keys = self.keys.borrow().set.clone();
        lacks_key(token, &self.issuer, &keys)
    }

    /// Fetches the keys for a token that none of them has signed. Returns `false` if that is not possible at present.
    async fn fetch_for(&self, token: &str) -> bool {
        if self.source.file().is_some() || !self.lacks_key(token) {
            return true;
        }
        let mut next_demand = self.next_demand.lock().await;
        if *next_demand <= Instant::now() && self.lacks_key(token) {
            // The pause also holds if the client leaves during the reload.
            *next_demand = Instant::now() + DEMAND_PAUSE;
            self.reload().await;
            *next_demand = Instant::now() + DEMAND_PAUSE;
        }
        self.keys.borrow().failure.is_none()
    }
}

impl Tokens {
    /// Reads the key files. URLs are fetched later, so that an issuer that is down does not stop the start.
    pub(crate) fn new(issuers: &[TokenIssuer], roots: &Roots) -> anyhow::Result<Self> {
        let read = |config: &TokenIssuer| {
            let set = config.keys.file().map(|path| token_keys(path)).transpose().map_err(anyhow::Error::msg)?;
            anyhow::Ok(TrustedIssuer {
                issuer: Issuer {
                    issuer: config.issuer.clone(),
                    audience: config.audience.clone(),
                    algorithms: config.algorithms.clone(),
                    claim: config.claim.clone(),
                    service_accounts: config.service_accounts,
                },
                source: config.keys.clone(),
                https: https::Client::with_roots(roots.clone()),
                keys: watch::Sender::new(Keys { set: Arc::new(set.unwrap_or_default()), failure: None }),
                next_demand: Mutex::new(Instant::now()),
            })
        };
        Ok(Self(issuers.iter().map(read).collect::<Result<_, _>>()?))
    }

    /// Keeps the keys of all issuers current, until it is cancelled.
    pub(crate) async fn keep(self: Arc<Self>) {
        join_all(self.0.iter().map(TrustedIssuer::keep)).await;
    }

    pub(crate) fn has_issuers(&self) -> bool {
        !self.0.is_empty()
    }

    /// Returns the issuers whose keys could not be reloaded at the latest attempt.
    pub(crate) fn failures(&self) -> impl Iterator<Item = v1::IssuerFailure> {
        self.0.iter().filter_map(|trusted| {
            let cause = trusted.keys.borrow().failure.clone()?;
            Some(v1::IssuerFailure { issuer: trusted.issuer.issuer.clone(), cause })
        })
    }

    /// Verifies a token and returns its user.
    ///
    /// # Cancel safety
    /// Cancel safe.
    pub(crate) async fn subject(&self, token: &str) -> Result<Subject, TokenRefusal> {
        if let Ok(subject) = self.verify(token) {
            return Ok(subject);
        }
        let are_current = join_all(self.0.iter().map(|trusted| trusted.fetch_for(token))).await;
        let refusal =
            |why| if are_current.contains(&false) { TokenRefusal::NoKeys } else { TokenRefusal::Invalid(why) };
        self.verify(token).map_err(refusal)
    }

    fn verify(&self, token: &str) -> Result<Subject, &'static str> {
        let keys: Vec<_> = self.0.iter().map(|t| (&t.issuer, t.keys.borrow().set.clone())).collect();
        let issuers = keys.iter().map(|(issuer, keys)| (*issuer, &**keys));
        subject(token, issuers, world::now_ms() / 1000)
    }
}
