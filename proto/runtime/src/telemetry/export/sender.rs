//! Sends the batches of one signal: reloads the credentials, counts the result, and logs failures.
use super::{
    batch::Batch,
    counters::Counters,
    credentials::Credentials,
    outcome,
    transport::{RETRY_DEADLINE, Transport},
};
use crate::telemetry::settings::Target;
use opentelemetry_otlp::RetryPolicy;
use opentelemetry_sdk::{Resource, error::OTelSdkError};
use std::{sync::Arc, time::Duration};
use tokio::time::{Instant, timeout};
use tokio_util::sync::CancellationToken;

const MAX_RETRIES: usize = 4;
/// The pause before the first retry of a batch. Each further pause is twice as long.
const FIRST_PAUSE: Duration = Duration::from_secs(1);
/// The shortest time between two warnings about one signal.
const WARNING_INTERVAL: Duration = Duration::from_secs(60);

/// Why an export failed. The reason never quotes the collector, which may echo our credentials.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Failure {
    /// A file is unusable, or a gRPC connection broke. The library retries neither.
    Temporary(String),
    /// The library has given the batch up.
    Final(String),
}

impl Failure {
    fn new(error: OTelSdkError) -> Self {
        let OTelSdkError::InternalFailure(reason) = error else {
            return Self::Final(error.to_string());
        };
        // tonic gives a broken connection one of these codes, which OTLP defines as permanent.
        // Unlike a collector's status, it is followed by a cause.
        if reason.contains("code: Unknown: ") || reason.contains("code: Internal: ") {
            Self::Temporary(reason)
        } else {
            Self::Final(reason)
        }
    }
}

#[derive(Debug)]
pub(super) struct Sender {
    target: Arc<Target>,
    resource: Resource,
    /// The transport, and the files from which it was made.
    open: Option<(Transport, Credentials)>,
    pub(super) first_pause: Duration,
    counters: Counters,
    warned_at: Option<Instant>,
    /// Whether the last line that was logged is a warning.
    is_reported_failing: bool,
    stop: CancellationToken,
}

impl Sender {
    pub(super) fn new(target: Target, resource: Resource, counters: Counters, stop: CancellationToken) -> Self {
        Self {
            target: Arc::new(target),
            resource,
            open: None,
            first_pause: FIRST_PAUSE,
            counters,
            warned_at: None,
            is_reported_failing: false,
            stop,
        }
    }

    /// Warns of an unusable file now, since the first batch may be a long time away.
    pub(super) fn check_files(&mut self) {
        if let Err(e) = self.open() {
            self.warn(&format!("{e:#}"));
        }
    }

    /// Sends `batch`, or drops it after the last attempt. After `stop`, a new batch is not retried.
    pub(super) async fn send(&mut self, batch: Batch) {
        for retry in 0..=MAX_RETRIES {
            match self.export(&batch).await {
                Ok(rejected) => return self.count_success(batch.items(), rejected),
                Err(Failure::Temporary(reason)) if retry < MAX_RETRIES && !self.stop.is_cancelled() => {
                    self.warn(&reason);
                    let _stopped_or_due = timeout(self.pause(retry), self.stop.cancelled()).await;
                }
                Err(Failure::Temporary(reason) | Failure::Final(reason)) => {
                    self.warn(&reason);
                    break;
                }
            }
        }
        self.counters.failed.inc_by(batch.items());
    }

    /// Lets the library send `batch`, and returns how many items the collector rejected. Keeps the
    /// transport only after a success, because its connection may be dead otherwise.
    pub(super) async fn export(&mut self, batch: &Batch) -> Result<u64, Failure> {
        let opened = self.open();
        let (transport, credentials) = opened.map_err(|e| Failure::Temporary(format!("{e:#}")))?;
        let export = Box::pin(batch.export(&transport, &self.resource, self.retries()));
        // The timeout of a gRPC request ends with the header of the response.
        let limit = RETRY_DEADLINE + self.target.timeout;
        let (result, outcome) = outcome::observe(timeout(limit, export)).await;
        if let Some(cause) = outcome.network_error {
            return Err(Failure::Final(cause));
        }
        let result = result.unwrap_or(Err(OTelSdkError::Timeout(limit)));
        result.map_err(Failure::new)?;
        self.open = Some((transport, credentials));
        Ok(outcome.rejected)
    }

    fn retries(&self) -> RetryPolicy {
        if self.stop.is_cancelled() {
            return RetryPolicy::disabled();
        }
        RetryPolicy::recommended()
            .with_max_retries(MAX_RETRIES)
            .with_initial_delay(self.first_pause)
            .with_max_delay(self.pause(MAX_RETRIES))
            .with_max_jitter(self.first_pause / 2)
    }

    fn pause(&self, retry: usize) -> Duration {
        self.first_pause * (1_u32 << retry)
    }

    /// Reads the files again, so that a renewed certificate or token needs no restart.
    fn open(&mut self) -> anyhow::Result<(Transport, Credentials)> {
        let credentials = Credentials::read(&self.target)?;
        match self.open.take() {
            Some((transport, known)) if known.is_same(&credentials) => Ok((transport, known)),
            _ => Ok((Transport::new(&self.target, &credentials)?, credentials)),
        }
    }

    fn count_success(&mut self, items: u64, rejected: u64) {
        let rejected = rejected.min(items);
        self.counters.exported.inc_by(items - rejected);
        self.counters.rejected.inc_by(rejected);
        if rejected > 0 {
            self.warn(&format!("the collector rejected {rejected} of {items} items"));
        } else if std::mem::take(&mut self.is_reported_failing) {
            let signal = self.target.signal.as_str();
            tracing::info!(signal, "telemetry export works again");
        }
    }

    fn warn(&mut self, error: &str) {
        if self.warned_at.is_some_and(|at| at.elapsed() < WARNING_INTERVAL) {
            return;
        }
        self.warned_at = Some(Instant::now());
        self.is_reported_failing = true;
        let signal = self.target.signal.as_str();
        let collector = &self.target.endpoint;
        tracing::warn!(signal, %collector, error, "telemetry export failed");
    }
}
