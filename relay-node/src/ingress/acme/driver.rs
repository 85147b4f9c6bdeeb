//! The task that follows the cluster's certificate, and runs the orders that are leased to this
//! relay.
use super::{
    AcmeMetrics, keys,
    order::{Ca, RETRY_PAUSE},
};
use crate::{
    config::{AcmeConfig, RelayNodeConfig},
    ingress::PublicTls,
};
use anyhow::Context;
use bytes::Bytes;
use sealane_client::AcmeClient;
use sealane_policy::PolicySnapshot;
use sealane_runtime::{
    blocking,
    reload::{CertificateMetrics, Live, POLL_INTERVAL},
};
use sealane_wire::v1;
use std::{sync::Arc, time::Duration};
use tokio::{
    sync::watch,
    time::{sleep, timeout},
};
use tonic::{Code, Status};

/// How long a relay tries to store the result of an order. After that, the order counts as failed.
const FINISH_TIMEOUT: Duration = Duration::from_secs(600);
/// Maximum number of MTA-STS policy hosts in an announcement. It exceeds what fits a certificate,
/// so that failing names do not use up the list.
const MAX_POLICY_NAMES: usize = 300;

/// Returns the listeners' TLS configuration for the time until the control plane answers. Its
/// certificate is self-signed, with a key that is used for nothing else.
pub(crate) fn initial_tls(hostname: &str, figures: CertificateMetrics) -> anyhow::Result<Arc<Live<PublicTls>>> {
    let pair = keys::self_signed(&canonical(hostname), &rcgen::KeyPair::generate()?)?;
    PublicTls::replaceable(Arc::new(pair), figures)
}

fn canonical(name: &str) -> String {
    name.trim_end_matches('.').to_ascii_lowercase()
}

/// Returns the number under which the relay of this name holds a lease. It survives a restart, so that
/// the relay continues its order instead of waiting for the lease to expire. It is never 0.
fn holder(name: &str) -> u64 {
    let [a, b, c, d, e, f, g, h, ..] = sealane_evidence::sha256(name.as_bytes());
    u64::from_be_bytes([a, b, c, d, e, f, g, h]).max(1)
}

/// The certificate that the listeners present.
#[derive(Debug)]
enum Installed {
    /// The one from [`initial_tls`].
    Initial,
    /// A self-signed one for this public key of the cluster, which matches its TLSA records.
    SelfSigned(Bytes),
    Issued(v1::AcmeCertificate),
}

/// The state of the task.
#[derive(Debug)]
pub(crate) struct Driver {
    cluster: AcmeClient,
    ca: Ca,
    tls: Arc<Live<PublicTls>>,
    metrics: AcmeMetrics,
    announcement: v1::AcmeSync,
    installed: Installed,
    /// The last order that this relay ran. A lagging node may still report it as pending.
    last_epoch: u64,
}

impl Driver {
    pub(crate) fn new(
        config: &RelayNodeConfig,
        acme: &AcmeConfig,
        cluster: AcmeClient,
        tls: Arc<Live<PublicTls>>,
        metrics: AcmeMetrics,
    ) -> anyhow::Result<Self> {
        let other_names = config.resolver.exchange_names.iter().chain(&acme.names);
        Ok(Self {
            cluster,
            ca: Ca::new(acme, crate::config::acme_roots(acme, config)?),
            tls,
            metrics,
            announcement: v1::AcmeSync {
                holder: holder(&config.name),
                directory: acme.directory.clone(),
                hostname: canonical(&config.hostname),
                other_names: other_names.map(|name| canonical(name)).collect(),
                is_starting: true,
                ..Default::default()
            },
            installed: Installed::Initial,
            last_epoch: 0,
        })
    }

    /// Runs until it is dropped. Sets `is_fetched` once the control plane has answered.
    ///
    /// # Cancel safety
    /// An order in progress is abandoned. Its lease expires, unless this relay starts again.
    pub(crate) async fn run(
        mut self,
        mut policy: watch::Receiver<Option<Arc<PolicySnapshot>>>,
        is_fetched: watch::Sender<bool>,
    ) {
        let mut last_error = String::new();
        loop {
            let current = policy.borrow_and_update().clone();
            // The first call only reads, so that it succeeds without a quorum. A cluster without a
            // policy orders nothing, because a backup may yet be restored into it.
            let was_fetched = *is_fetched.borrow();
            let announced = current.as_deref().filter(|_| was_fetched);
            let pause = match self.step(announced).await {
                Ok(_) if !was_fetched => {
                    is_fetched.send_replace(true);
                    Duration::ZERO
                }
                Ok(pause) => {
                    last_error.clear();
                    pause
                }
                Err(e) => {
                    // Neither an older control plane nor a bad certificate may keep a relay unready.
                    if matches!(e, StepError::Unsupported | StepError::Unusable(_)) {
                        is_fetched.send_replace(true);
                    }
                    let error = format!("{e:#}");
                    if error != last_error {
                        tracing::warn!(error, "ACME: the certificate in use stays for now");
                    }
                    last_error = error;
                    if was_fetched { POLL_INTERVAL } else { RETRY_PAUSE }
                }
            };
            self.metrics.missing_names(self.missing_names());
            tokio::select! {
                () = sleep(pause) => {}
                Ok(()) = policy.changed() => {}
            }
        }
    }

    /// Synchronises with the cluster, and returns the pause until the next call. Without `policy`
    /// it only reads.
    async fn step(&mut self, policy: Option<&PolicySnapshot>) -> Result<Duration, StepError> {
        let record = match policy {
            None => self.cluster.sync(&v1::AcmeSync::default()).await,
            Some(policy) => self.announce(policy).await,
        };
        let v1::AcmeRecord { state, keys } = record.map_err(StepError::of_call)?;
        let state = state.unwrap_or_default();
        let failures = state.backoff.as_ref().map_or(0, |b| b.failures);
        self.metrics.failed_orders(failures);
        let Some(keys) = keys else {
            if policy.is_none() {
                return Ok(POLL_INTERVAL);
            }
            let generated = blocking::in_place(keys::generate).context("new keys");
            let (keys, public_key) = generated.map_err(StepError::Unusable)?;
            self.announcement.keys = Some(keys);
            self.announcement.public_key = public_key;
            return Ok(Duration::ZERO);
        };
        let installed = self.install(&state, &keys);
        let holder = self.announcement.holder;
        let own = state.order.filter(|order| order.holder == holder && policy.is_some());
        if let Some(order) = own.filter(|order| order.epoch != self.last_epoch) {
            self.last_epoch = order.epoch;
            let result = Box::pin(self.ca.order(&order, &keys, &self.cluster)).await;
            self.finish(&result).await;
            return Ok(Duration::ZERO);
        }
        installed.map_err(StepError::Unusable)?;
        Ok(POLL_INTERVAL)
    }

    async fn announce(&mut self, policy: &PolicySnapshot) -> anyhow::Result<v1::AcmeRecord> {
        self.announcement.policy_names = policy.domains().mta_sts_hosts().take(MAX_POLICY_NAMES).collect();
        let record = self.cluster.sync(&self.announcement).await?;
        self.announcement.is_starting = false;
        self.announcement.keys = None;
        Ok(record)
    }

    /// Presents the cluster's certificate from now on. An issued one is never replaced by a
    /// self-signed one, so clients can still verify it while the cluster changes its keys.
    fn install(&mut self, state: &v1::AcmeState, keys: &v1::AcmeKeys) -> anyhow::Result<()> {
        match (&self.installed, &state.certificate) {
            (Installed::Issued(old), Some(new)) if new.chain_pem == old.chain_pem => {}
            // A lagging node reports an earlier certificate. The CA's clock must agree, so that a
            // wrong clock in the cluster cannot keep a renewed certificate out.
            (Installed::Issued(old), Some(new))
                if new.issued_at_ms < old.issued_at_ms && new.not_before_ms <= old.not_before_ms => {}
            (Installed::Issued(_), None) => {}
            (Installed::SelfSigned(key), None) if *key == state.public_key => {}
            (_, Some(new)) => {
                let pair = keys::with_chain(keys, &new.chain_pem)?;
                let not_after = i64::try_from(new.not_after_ms / 1000)?;
                self.tls.replace(PublicTls::single(pair.into(), not_after)?);
                let names = new.names.join(",");
                tracing::info!(names, not_after, "ACME certificate in use");
                self.installed = Installed::Issued(new.clone());
            }
            (_, None) => {
                let key = keys::certificate_key(keys)?;
                let pair = keys::self_signed(&self.announcement.hostname, &key)?;
                self.tls.replace(PublicTls::single(pair.into(), 0)?);
                self.installed = Installed::SelfSigned(state.public_key.clone());
            }
        }
        Ok(())
    }

    /// Stores a result. It insists, because the CA limits how often it issues a certificate.
    async fn finish(&self, result: &v1::AcmeOrderResult) {
        let storing = async {
            while self.cluster.finish(result).await.is_err() {
                sleep(RETRY_PAUSE).await;
            }
        };
        if timeout(FINISH_TIMEOUT, storing).await.is_err() {
            tracing::warn!("ACME: the control plane did not store the result of an order");
        }
    }

    /// Returns how many of this relay's names the certificate in use lacks.
    fn missing_names(&self) -> usize {
        let covered = match &self.installed {
            Installed::Issued(certificate) => certificate.names.as_slice(),
            Installed::Initial | Installed::SelfSigned(_) => &[],
        };
        let own = &self.announcement;
        let names = std::iter::once(&own.hostname).chain(&own.other_names);
        let names = names.chain(&own.policy_names);
        names.filter(|name| !covered.contains(name)).count()
    }
}

#[derive(Debug, thiserror::Error)]
enum StepError {
    #[error("the control plane is too old for ACME: upgrade it")]
    Unsupported,
    #[error("{0:#}")]
    Unavailable(anyhow::Error),
    /// A key or a certificate could not be made or loaded.
    #[error("{0:#}")]
    Unusable(anyhow::Error),
}

impl StepError {
    fn of_call(error: anyhow::Error) -> Self {
        match error.downcast_ref().map(Status::code) {
            // An older node has no access rule for the call.
            Some(Code::Unimplemented | Code::PermissionDenied) => Self::Unsupported,
            _ => Self::Unavailable(error),
        }
    }
}
