//! Places one order with the CA (RFC 8555 section 7.4).
use super::{
    http::CaConnection,
    keys,
    problem::{blamed_names, describe, rejection, remaining_names, safe_text},
};
use crate::config::AcmeConfig;
use anyhow::Context;
use bytes::Bytes;
use instant_acme::{
    Account, AuthorizationStatus, ChallengeType, Error, Identifier, Key, NewOrder, Order,
    RetryPolicy,
};
use rustls::pki_types::PrivatePkcs8KeyDer;
use sealane_client::AcmeClient;
use sealane_runtime::server_trust::Roots;
use sealane_runtime::{
    https,
    panics::{Scope, contain},
    world,
};
use sealane_wire::v1;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};

/// Timeout for a whole order. It ends before the lease of five minutes does.
const ORDER_TIMEOUT: Duration = Duration::from_secs(240);
/// How long the CA gets to validate all names. Those that are still pending then count as failed.
const VALIDATION_TIMEOUT: Duration = Duration::from_secs(90);
/// The first pause between polls. It doubles up to `MAX_POLL_PAUSE`.
const FIRST_POLL_PAUSE: Duration = Duration::from_millis(250);
const MAX_POLL_PAUSE: Duration = Duration::from_secs(4);
const POLLING: RetryPolicy = RetryPolicy::new().timeout(Duration::from_secs(90));
/// How often an order is placed under one lease, each time without the names that failed.
const MAX_ROUNDS: usize = 4;

/// The configured CA.
#[derive(Debug)]
pub(super) struct Ca {
    directory: String,
    contact: Option<String>,
    https: https::Client,
}

/// Why a round ended without a certificate.
#[derive(Debug)]
enum RoundError {
    /// These names failed. The others may still get a certificate.
    Names(Vec<v1::AcmeRejection>),
    Other(anyhow::Error),
}

impl From<anyhow::Error> for RoundError {
    fn from(error: anyhow::Error) -> Self {
        Self::Other(error)
    }
}

impl From<Error> for RoundError {
    fn from(error: Error) -> Self {
        Self::Other(error.into())
    }
}

impl RoundError {
    /// Classifies the error of a request that concerns all `names`.
    fn blaming(names: &[String]) -> impl Fn(Error) -> Self {
        move |error| match &error {
            Error::Api(problem) => match blamed_names(problem, names) {
                blamed if blamed.is_empty() => error.into(),
                blamed => Self::Names(blamed),
            },
            _ => error.into(),
        }
    }
}

impl Ca {
    pub(super) fn new(config: &AcmeConfig, roots: Roots) -> Self {
        Self {
            directory: config.directory.clone(),
            contact: config.email.as_ref().map(|email| format!("mailto:{email}")),
            https: https::Client::with_roots(roots),
        }
    }

    /// Runs the order that `lease` describes.
    pub(super) async fn order(
        &self,
        lease: &v1::AcmeOrder,
        keys: &v1::AcmeKeys,
        cluster: &AcmeClient,
    ) -> v1::AcmeOrderResult {
        let (names, directory) = (lease.names.join(","), &self.directory);
        tracing::info!(names, directory, "ACME: ordering a certificate");
        let connection = CaConnection::new(self.https.clone());
        let mut result = v1::AcmeOrderResult {
            epoch: lease.epoch,
            ..Default::default()
        };
        let rounds = Box::pin(async {
            let session = Session {
                account: self.account(keys, connection.clone()).await?,
                lease,
                keys,
                cluster,
            };
            session.rounds(&mut result.rejected).await
        });
        let outcome = match timeout(ORDER_TIMEOUT, contain(Scope::Connection, rounds)).await {
            Ok(Ok(outcome)) => outcome.map_err(|e| format!("{e:#}")),
            Ok(Err(_)) => Err("the ACME client panicked".to_owned()),
            Err(_) => Err(format!("no certificate within {ORDER_TIMEOUT:?}")),
        };
        for v1::AcmeRejection { name, error } in &result.rejected {
            tracing::warn!(name, error, "ACME: the CA did not validate a name");
        }
        match outcome {
            Ok(certificate) => result.certificate = certificate,
            Err(error) => {
                result.error = safe_text(&error);
                result.retry_after_ms = connection.retry_after_ms();
                tracing::warn!(error = result.error, "ACME: the order failed");
            }
        }
        result
    }

    /// Returns the account of the cluster's key, which the CA creates if it has none (RFC 8555
    /// section 7.3.1). This agrees to the CA's terms of service.
    async fn account(&self, keys: &v1::AcmeKeys, http: CaConnection) -> anyhow::Result<Account> {
        let der = PrivatePkcs8KeyDer::from(keys.account.to_vec());
        let key = (Key::from_pkcs8_der(der.clone_key())?, der.into());
        let builder = Account::builder_with_http(Box::new(http));
        let (account, _) = builder.create_from_key(key, self.directory.clone()).await?;
        if let Some(contact) = &self.contact {
            let contacts = [contact.as_str()];
            let updated = account.update_contacts(&contacts).await;
            updated.context("certificate.acme.email")?;
        }
        Ok(account)
    }
}

/// What the rounds under one lease share.
struct Session<'a> {
    account: Account,
    lease: &'a v1::AcmeOrder,
    keys: &'a v1::AcmeKeys,
    cluster: &'a AcmeClient,
}

impl Session<'_> {
    /// Orders until a certificate is issued or none is worthwhile, and adds failed names to
    /// `rejected`. A CA invalidates a whole order if one name fails, so each round is a new one.
    async fn rounds(
        &self,
        rejected: &mut Vec<v1::AcmeRejection>,
    ) -> anyhow::Result<Option<v1::AcmeCertificate>> {
        for _ in 0..MAX_ROUNDS {
            let Some(names) = remaining_names(self.lease, rejected) else {
                break;
            };
            match Box::pin(self.round(&names)).await {
                Ok(certificate) => return Ok(Some(certificate)),
                Err(RoundError::Names(more)) => rejected.extend(more),
                Err(RoundError::Other(error)) => return Err(error),
            }
        }
        Ok(None)
    }

    async fn round(&self, names: &[String]) -> Result<v1::AcmeCertificate, RoundError> {
        let identifiers: Vec<_> = names.iter().cloned().map(Identifier::Dns).collect();
        let created = self.account.new_order(&NewOrder::new(&identifiers)).await;
        let mut order = created.map_err(RoundError::blaming(names))?;
        if order.state().authorizations.len() > names.len() {
            return Err(anyhow::anyhow!("the order has more authorizations than names").into());
        }
        let mut rejected = Vec::new();
        let challenges = v1::AcmeChallenges {
            epoch: self.lease.epoch,
            challenges: pending_challenges(&mut order, &mut rejected).await?,
        };
        let published = self.cluster.publish(&challenges).await;
        published.context("storing the challenges")?;
        request_validation(&mut order, &mut rejected).await?;
        await_validation(&mut order, &mut rejected).await?;
        rejected.retain(|r| names.contains(&r.name));
        if !rejected.is_empty() {
            return Err(RoundError::Names(rejected));
        }
        order.poll_ready(&POLLING).await?;
        let request = keys::signing_request(self.keys, names)?;
        let finalized = order.finalize_csr(&request).await;
        finalized.map_err(RoundError::blaming(names))?;
        let chain = order.poll_certificate(&POLLING).await;
        let chain = chain.map_err(RoundError::blaming(names))?;
        let verified = keys::verify_issued(self.keys, chain, names, world::now_ms());
        Ok(verified.context("the CA's certificate is refused")?)
    }
}

/// Returns the challenges of the names that the CA has not validated recently.
async fn pending_challenges(
    order: &mut Order,
    rejected: &mut Vec<v1::AcmeRejection>,
) -> Result<Vec<v1::AcmeChallenge>, Error> {
    let mut challenges = Vec::new();
    let mut authorizations = order.authorizations();
    while let Some(mut authorization) = authorizations.next().await.transpose()? {
        if authorization.status != AuthorizationStatus::Pending {
            continue;
        }
        let name = authorization.identifier().to_string();
        match authorization.challenge(ChallengeType::TlsAlpn01) {
            Some(challenge) => {
                let digest = challenge.key_authorization();
                let digest = Bytes::copy_from_slice(digest.digest().as_ref());
                challenges.push(v1::AcmeChallenge { name, digest });
            }
            None => rejected.push(rejection(&name, "the CA does not offer tls-alpn-01")),
        }
    }
    Ok(challenges)
}

/// Tells the CA that the challenges can be answered (RFC 8555 section 7.5.1).
async fn request_validation(
    order: &mut Order,
    rejected: &mut Vec<v1::AcmeRejection>,
) -> Result<(), Error> {
    let mut problems = Vec::new();
    let mut authorizations = order.authorizations();
    while let Some(mut authorization) = authorizations.next().await.transpose()? {
        let is_pending = authorization.status == AuthorizationStatus::Pending;
        let name = authorization.identifier().to_string();
        let challenge = authorization.challenge(ChallengeType::TlsAlpn01);
        let Some(mut challenge) = challenge.filter(|_| is_pending) else {
            continue;
        };
        match challenge.set_ready().await {
            Err(Error::Api(problem)) => problems.push((name, problem)),
            other => other?,
        }
    }
    // A CA may validate before it responds. The library then returns the challenge's error like a
    // refusal of the request, and the error's type need not tell which of the two it is.
    for (name, problem) in problems {
        if !has_failed_challenge(order, &name).await? {
            return Err(Error::Api(problem));
        }
        rejected.push(rejection(&name, describe(&problem)));
    }
    Ok(())
}

/// Asks the CA whether it has tried a challenge for `name`, and found it wrong.
async fn has_failed_challenge(order: &mut Order, name: &str) -> Result<bool, Error> {
    let mut authorizations = order.authorizations();
    while let Some(mut authorization) = authorizations.next().await.transpose()? {
        if authorization.identifier().to_string() == name {
            let challenges = &authorization.refresh().await?.challenges;
            return Ok(challenges.iter().any(|challenge| challenge.error.is_some()));
        }
    }
    Ok(false)
}

/// Polls each authorization until it is decided. The order itself would not tell which name failed.
async fn await_validation(
    order: &mut Order,
    rejected: &mut Vec<v1::AcmeRejection>,
) -> Result<(), Error> {
    let deadline = Instant::now() + VALIDATION_TIMEOUT;
    let mut authorizations = order.authorizations();
    while let Some(mut authorization) = authorizations.next().await.transpose()? {
        let name = authorization.identifier().to_string();
        if rejected.iter().any(|r| r.name == name) {
            continue;
        }
        let mut pause = FIRST_POLL_PAUSE;
        while authorization.status == AuthorizationStatus::Pending
            && authorization.refresh().await?.status == AuthorizationStatus::Pending
            && Instant::now() < deadline
        {
            sleep(pause).await;
            pause = MAX_POLL_PAUSE.min(pause * 2);
        }
        if authorization.status != AuthorizationStatus::Valid {
            let mut challenges = authorization.challenges.iter();
            let problem = challenges.find_map(|challenge| challenge.error.as_ref());
            let error = problem.map_or("the CA did not finish the validation", describe);
            rejected.push(rejection(&name, error));
        }
    }
    Ok(())
}
