//! Sends the batches of one signal: retries them, counts the result, and logs failures.
use super::{
    counters::Counters,
    credentials::Credentials,
    transport::{Failure, Request, Transport},
};
use crate::telemetry::settings::Target;
use std::time::Duration;
use tokio::time::{Instant, timeout};
use tokio_util::sync::CancellationToken;

/// The longest pause before each retry of a batch. Jitter shortens it by up to half.
const BACKOFF: [Duration; 4] = [
    Duration::from_secs(1),
    Duration::from_secs(2),
    Duration::from_secs(4),
    Duration::from_secs(8),
];
/// The longest pause that a collector can ask for.
const MAX_RETRY_AFTER: Duration = Duration::from_secs(60);
/// The shortest time between two warnings about one signal.
const WARNING_INTERVAL: Duration = Duration::from_secs(60);

/// Encoded spans, log records or data points.
#[derive(Debug)]
pub(super) struct Batch {
    items: u64,
    request: Request,
}

impl Batch {
    /// `resource` is a `ResourceSpans`, `ResourceLogs` or `ResourceMetrics`.
    pub(super) fn new(items: usize, resource: &impl prost::Message) -> Self {
        let resource = resource.encode_to_vec().into();
        Self {
            items: items as u64,
            request: Request { resource },
        }
    }
}

#[derive(Debug)]
pub(super) struct Sender {
    target: Target,
    /// The transport, and the files from which it was made.
    open: Option<(Transport, Credentials)>,
    pub(super) backoff: [Duration; 4],
    counters: Counters,
    warned_at: Option<Instant>,
    /// Whether the last line that was logged is a warning.
    is_reported_failing: bool,
    stop: CancellationToken,
}

impl Sender {
    pub(super) fn new(target: Target, counters: Counters, stop: CancellationToken) -> Self {
        Self {
            target,
            open: None,
            backoff: BACKOFF,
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

    /// Sends `batch`, or drops it after the last attempt. After `stop`, nothing is retried.
    pub(super) async fn send(&mut self, batch: Batch) {
        let mut backoff = self.backoff.into_iter();
        loop {
            let (reason, pause) = match self.attempt(batch.request.clone()).await {
                Ok(rejected) => return self.count_success(batch.items, rejected),
                Err(Failure::Permanent { reason }) => (reason, None),
                Err(Failure::Temporary {
                    reason,
                    retry_after,
                }) => {
                    let pause = backoff.next().map(|longest| {
                        let jittered = longest.mul_f64(rand::random_range(0.5..=1.0));
                        jittered.max(retry_after.min(MAX_RETRY_AFTER))
                    });
                    (reason, pause)
                }
            };
            self.warn(&reason);
            match pause.filter(|_| !self.stop.is_cancelled()) {
                Some(pause) => drop(timeout(pause, self.stop.cancelled()).await),
                None => break,
            }
        }
        self.counters.failed.inc_by(batch.items);
    }

    /// Keeps the transport only after a success, because its connection may be dead otherwise.
    pub(super) async fn attempt(&mut self, request: Request) -> Result<u64, Failure> {
        let opened = self
            .open()
            .map_err(|e| Failure::temporary(format!("{e:#}")));
        let (mut transport, credentials) = opened?;
        let limit = self.target.timeout;
        let sent = timeout(limit, transport.send(&self.target, request)).await;
        let late = |_| Failure::temporary(format!("no response within {limit:?}"));
        let rejected = sent.map_err(late)??;
        self.open = Some((transport, credentials));
        Ok(rejected)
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
            self.warn(&format!(
                "the collector rejected {rejected} of {items} items"
            ));
        } else if std::mem::take(&mut self.is_reported_failing) {
            let signal = self.target.signal.as_str();
            tracing::info!(signal, "telemetry export works again");
        }
    }

    fn warn(&mut self, error: &str) {
        if self
            .warned_at
            .is_some_and(|at| at.elapsed() < WARNING_INTERVAL)
        {
            return;
        }
        self.warned_at = Some(Instant::now());
        self.is_reported_failing = true;
        let (signal, collector) = (self.target.signal.as_str(), &self.target.endpoint);
        tracing::warn!(signal, %collector, error, "telemetry export failed");
    }
}
