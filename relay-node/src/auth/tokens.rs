//! Verification of bearer tokens from the configured issuers.
use crate::config::{TokenIssuer, token_keys};
use sealane_runtime::{blocking, world};
use sealane_sasl::{Issuer, KeySet, Subject, subject};
use std::{
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};
use tokio::time::Instant;

/// The interval after which an issuer's key file is read again. Issuers publish new keys long
/// before they use them.
const KEY_RELOAD_INTERVAL: Duration = Duration::from_secs(60);

#[derive(Debug)]
struct TrustedIssuer {
    issuer: Issuer,
    config: TokenIssuer,
    /// The time at which the key file was last read, and its keys.
    keys: Mutex<(Instant, Arc<KeySet>)>,
}

/// The verifier of bearer tokens, with one entry per configured issuer.
#[derive(Debug)]
pub(crate) struct Tokens(Vec<TrustedIssuer>);

impl TrustedIssuer {
    fn keys(&self) -> Arc<KeySet> {
        let mut known = self.keys.lock().unwrap_or_else(PoisonError::into_inner);
        if known.0.elapsed() > KEY_RELOAD_INTERVAL {
            known.0 = Instant::now();
            match blocking::in_place(|| token_keys(&self.config)) {
                Ok(keys) => known.1 = Arc::new(keys),
                Err(e) => {
                    tracing::warn!(error = e, "login.issuers.keys: the old keys stay in use");
                }
            }
        }
        known.1.clone()
    }
}

impl Tokens {
    pub(crate) fn new(issuers: &[TokenIssuer]) -> anyhow::Result<Self> {
        let read = |config: &TokenIssuer| {
            let keys = token_keys(config).map_err(anyhow::Error::msg)?;
            anyhow::Ok(TrustedIssuer {
                issuer: Issuer {
                    issuer: config.issuer.clone(),
                    audience: config.audience.clone(),
                    algorithms: config.algorithms.clone(),
                    claim: config.claim.clone(),
                },
                config: config.clone(),
                keys: Mutex::new((Instant::now(), Arc::new(keys))),
            })
        };
        Ok(Self(issuers.iter().map(read).collect::<Result<_, _>>()?))
    }

    pub(crate) fn has_issuers(&self) -> bool {
        !self.0.is_empty()
    }

    /// Verifies a token and returns its user. The error is the reason, for the log.
    pub(crate) fn subject(&self, token: &str) -> Result<Subject, &'static str> {
        let keys: Vec<_> = self.0.iter().map(|t| (&t.issuer, t.keys())).collect();
        let issuers = keys.iter().map(|(issuer, keys)| (*issuer, &**keys));
        subject(token, issuers, world::now_ms() / 1000)
    }
}
