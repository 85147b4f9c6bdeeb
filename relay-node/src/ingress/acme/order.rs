//! Places one order with the CA (RFC 8555 section 7.4).
use super::{
    http::CaConnection,
    keys,
    problem::{blamed_names, describe, error_type, rejection, remaining_names, safe_text},
};
use crate::config::AcmeConfig;
use anyhow::Context;
use bytes::Bytes;
use instant_acme::{
    Account, AuthorizationStatus, ChallengeStatus, ChallengeType, Error, Identifier, Key, NewOrder, Order, OrderStatus,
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
use tonic::{Code, Status};

/// Timeout for a whole order. It ends before the lease of five minutes does.
const ORDER_TIMEOUT: Duration = Duration::from_secs(240);
/// How long after the start of an order its requests are retried. A last attempt still ends within
/// `ORDER_TIMEOUT`, so its error is the one that is reported.
const RETRY_PERIOD: Duration = Duration::from_secs(200);
/// How long the CA gets to validate all names. Those that are still pending then count as failed.
const VALIDATION_TIMEOUT: Duration = Duration::from_secs(90);
/// The first pause between polls. It doubles up to `MAX_POLL_PAUSE`.
const FIRST_POLL_PAUSE: Duration = Duration::from_millis(250);
const MAX_POLL_PAUSE: Duration = Duration::from_secs(4);
const POLLING: RetryPolicy = RetryPolicy::new().timeout(RETRY_PERIOD);
/// How often an order is placed under one lease, each time without the names that failed.
const MAX_ROUNDS: usize = 4;
/// The pause before a failed call to the control plane is repeated.
pub(super) const RETRY_PAUSE: Duration = Duration::from_secs(1);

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
        let names = lease.names.join(",");
        let directory = &self.directory;
        tracing::info!(names, directory, "ACME: ordering a certificate");
        let connection = CaConnection::new(self.https.clone(), Instant::now() + RETRY_PERIOD);
        let mut result = v1::AcmeOrderResult { epoch: lease.epoch, ..Default::default() };
        let rounds = Box::pin(async {
            let session = Session {
                account: self.account(keys, connection.clone()).await?,
                connection: &connection,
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
        for v1::AcmeRejection { name, error, .. } in &result.rejected {
            tracing::warn!(name, error, "ACME: the CA did not validate a name");
        }
        match outcome {
            Ok(certificate) => result.certificate = certificate,
            Err(error) => {
                result.error = safe_text(&error);
                result.retry_after_ms = connection.take_retry_after_ms();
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
    connection: &'a CaConnection,
    lease: &'a v1::AcmeOrder,
    keys: &'a v1::AcmeKeys,
    cluster: &'a AcmeClient,
}

impl Session<'_> {
    /// Orders until a certificate is issued or none is worthwhile, and adds failed names to
    /// `rejected`. A CA invalidates a whole order if one name fails, so each round is a new one.
    async fn rounds(&self, rejected: &mut Vec<v1::AcmeRejection>) -> anyhow::Result<Option<v1::AcmeCertificate>> {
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
        let mut order = created.map_err(|error| self.blame(error, names))?;
        if order.state().authorizations.len() > names.len() {
            return Err(anyhow::anyhow!("the order has more authorizations than names").into());
        }
        let mut rejected = Vec::new();
        let challenges = v1::AcmeChallenges {
            epoch: self.lease.epoch,
            challenges: pending_challenges(&mut order, &mut rejected).await?,
        };
        if !challenges.challenges.is_empty() {
            let published = self.publish(&challenges).await;
            published.context("storing the challenges")?;
        }
        request_validation(&mut order, &mut rejected).await?;
        await_validation(&mut order, &mut rejected).await?;
        rejected.retain(|r| names.contains(&r.name));
        if !rejected.is_empty() {
            return Err(RoundError::Names(rejected));
        }
        order.poll_ready(&POLLING).await?;
        let request = keys::signing_request(self.keys, names)?;
        let chain = Box::pin(issue(&mut order, &request)).await;
        let chain = chain.map_err(|error| self.blame(error, names))?;
        let verified = keys::verify_issued(self.keys, chain, names, world::now_ms());
        Ok(verified.context("the CA's certificate is refused")?)
    }

    /// Stores the challenges for all relays. It insists until the order times out, because a restart
    /// of the control plane is over much sooner than the back-off after a failed order.
    async fn publish(&self, challenges: &v1::AcmeChallenges) -> anyhow::Result<()> {
        let mut is_logged = false;
        while let Err(e) = self.cluster.publish(challenges).await {
            // The lease has ended.
            if e.downcast_ref().map(Status::code) == Some(Code::FailedPrecondition) {
                return Err(e);
            }
            if !std::mem::replace(&mut is_logged, true) {
                let error = format!("{e:#}");
                tracing::warn!(error, "ACME: the order waits for the control plane");
            }
            sleep(RETRY_PAUSE).await;
        }
        Ok(())
    }

    /// Classifies the error of a request that concerns all `names`.
    fn blame(&self, error: Error, names: &[String]) -> RoundError {
        let mut blamed = match &error {
            Error::Api(problem) => blamed_names(problem, names, &self.lease.required_names),
            _ => Vec::new(),
        };
        if blamed.is_empty() {
            return error.into();
        }
        let retry_after_ms = self.connection.take_retry_after_ms();
        for rejection in &mut blamed {
            rejection.retry_after_ms = retry_after_ms;
        }
        RoundError::Names(blamed)
    }
}

/// Finalizes an order with a signing request, and downloads the chain. It insists until the order
/// times out, because an issued certificate counts against the CA's rate limits.
async fn issue(order: &mut Order, request: &[u8]) -> Result<String, Error> {
    if let Err(error) = order.finalize_csr(request).await {
        // If only the response to a first attempt was lost, the CA has refused the second.
        let status = order.refresh().await.map(|state| state.status);
        if !matches!(status, Ok(OrderStatus::Processing | OrderStatus::Valid)) {
            return Err(error);
        }
    }
    loop {
        // Each call begins with a pause.
        match order.poll_certificate(&POLLING).await {
            // The library gives up once failed attempts have used up three nonces.
            Err(Error::Api(problem)) if error_type(&problem) == "badNonce" => {}
            result => return result,
        }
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
async fn request_validation(order: &mut Order, rejected: &mut Vec<v1::AcmeRejection>) -> Result<(), Error> {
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
    // refusal of the request, and the error's type need not tell which of the two it is. A CA may
    // also refuse a retry because the first attempt has arrived.
    for (name, problem) in problems {
        match challenge_status(order, &name).await? {
            ChallengeStatus::Pending => return Err(Error::Api(problem)),
            ChallengeStatus::Invalid => rejected.push(rejection(&name, describe(&problem))),
            ChallengeStatus::Processing | ChallengeStatus::Valid => {}
        }
    }
    Ok(())
}

/// Asks the CA how far it is with the challenge for `name`. One that has failed counts as invalid,
/// even if the CA would try it again.
async fn challenge_status(order: &mut Order, name: &str) -> Result<ChallengeStatus, Error> {
    let mut authorizations = order.authorizations();
    while let Some(mut authorization) = authorizations.next().await.transpose()? {
        if authorization.identifier().to_string() != name {
            continue;
        }
        for challenge in &authorization.refresh().await?.challenges {
            if challenge.error.is_some() {
                return Ok(ChallengeStatus::Invalid);
            }
            if challenge.r#type == ChallengeType::TlsAlpn01 {
                return Ok(challenge.status);
            }
        }
    }
    Ok(ChallengeStatus::Pending)
}

/// Polls each authorization until it is decided. The order itself would not tell which name failed.
async fn await_validation(order: &mut Order, rejected: &mut Vec<v1::AcmeRejection>) -> Result<(), Error> {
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
            let problem = authorization.challenges.iter().find_map(|challenge| challenge.error.as_ref());
            let error = problem.map_or("the CA did not finish the validation", describe);
            rejected.push(rejection(&name, error));
        }
    }
    Ok(())
}
