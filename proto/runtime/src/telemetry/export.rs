//! The thread that sends telemetry. It has a runtime of its own, so that encoding, TLS and reading
//! files take no time from the threads that serve mail.
mod batch;
mod counters;
mod credentials;
mod outcome;
mod queue;
mod sender;
#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests;
mod transport;

pub(super) use outcome::rejections;
pub(super) use queue::Queue;

use super::{Signal, metrics::Bridge, settings::Settings};
use batch::Batch;
use counters::ExportMetrics;
use futures_util::future::{BoxFuture, join_all};
use opentelemetry_sdk::{Resource, logs::SdkLogRecord, trace::SpanData};
use prometheus_client::registry::Registry;
use sender::Sender;
use std::{
    cell::Cell,
    io,
    sync::{Arc, Mutex, OnceLock, mpsc},
    time::Duration,
};
use tokio_util::sync::CancellationToken;

/// How long a process that ends waits for its last telemetry to be sent.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(2);

thread_local! {
    static IS_EXPORTER: Cell<bool> = const { Cell::new(false) };
}

pub(super) fn is_exporter_thread() -> bool {
    IS_EXPORTER.get()
}

/// The ends at which the process hands telemetry to the exporter.
#[derive(Debug)]
pub(super) struct Inputs {
    pub(super) spans: Option<Queue<SpanData>>,
    pub(super) logs: Option<Queue<SdkLogRecord>>,
    pub(super) publisher: Publisher,
}

/// Connects the exporter with the registry of the process, which is created later than the log.
#[derive(Debug, Clone, Default)]
pub(super) struct Publisher {
    metrics: ExportMetrics,
    registry: Arc<OnceLock<Arc<Mutex<Registry>>>>,
}

impl Publisher {
    pub(super) fn publish(&self, mut registry: Registry) -> Arc<Mutex<Registry>> {
        self.metrics.register(&mut registry);
        let registry = Arc::new(Mutex::new(registry));
        let _first = self.registry.set(registry.clone());
        registry
    }
}

/// The work of the exporter's thread, before it starts.
pub(super) struct Pipelines {
    /// One task for each signal.
    tasks: Vec<BoxFuture<'static, ()>>,
    stop: CancellationToken,
}

impl Pipelines {
    pub(super) fn new(settings: &Settings) -> (Self, Inputs) {
        let stop = CancellationToken::new();
        let mut inputs = Inputs { spans: None, logs: None, publisher: Publisher::default() };
        let mut tasks: Vec<BoxFuture<'static, ()>> = Vec::new();
        for target in &settings.targets {
            let counters = inputs.publisher.metrics.of(target.signal);
            let overflows = counters.queue_full.clone();
            let resource = settings.resource.clone();
            let stop = stop.clone();
            let sender = Sender::new(target.clone(), resource.clone(), counters, stop.clone());
            tasks.push(match target.signal {
                Signal::Traces => {
                    let (queue, batches) = queue::new(target.batching, overflows, stop);
                    inputs.spans = Some(queue);
                    Box::pin(send_batches(batches, sender, Batch::spans))
                }
                Signal::Logs => {
                    let (queue, batches) = queue::new(target.batching, overflows, stop);
                    inputs.logs = Some(queue);
                    Box::pin(send_batches(batches, sender, Batch::Logs))
                }
                Signal::Metrics => {
                    let publisher = inputs.publisher.clone();
                    let every = target.batching.interval;
                    Box::pin(send_metrics(publisher, every, sender, resource, stop))
                }
            });
        }
        (Self { tasks, stop }, inputs)
    }

    /// Starts the thread. Call it once the log is installed, because the thread may log at once.
    pub(super) fn start(self) -> io::Result<Exporter> {
        let mut runtime = tokio::runtime::Builder::new_current_thread();
        let runtime = runtime.enable_all().build()?;
        let Self { tasks, stop } = self;
        let (running, done) = mpsc::channel();
        let thread = std::thread::Builder::new().name("telemetry".to_owned());
        thread.spawn(move || {
            IS_EXPORTER.set(true);
            runtime.block_on(join_all(tasks));
            drop(running);
        })?;
        Ok(Exporter { stop, done })
    }
}

/// The running thread.
#[derive(Debug)]
pub(super) struct Exporter {
    stop: CancellationToken,
    /// Disconnects when the thread has sent everything.
    done: mpsc::Receiver<()>,
}

impl Exporter {
    /// Sends what is queued. A thread that a collector keeps waiting ends with the process.
    pub(super) fn shutdown(self) {
        self.stop.cancel();
        let _disconnected_or_late = self.done.recv_timeout(SHUTDOWN_TIMEOUT);
    }
}

async fn send_batches<T>(mut batches: queue::Batches<T>, mut sender: Sender, batch: fn(Vec<T>) -> Batch) {
    sender.check_files();
    while let Some(items) = batches.next().await {
        sender.send(batch(items)).await;
    }
}

async fn send_metrics(
    publisher: Publisher,
    interval: Duration,
    mut sender: Sender,
    resource: Resource,
    stop: CancellationToken,
) {
    sender.check_files();
    let mut bridge = Bridge::new(resource);
    loop {
        let is_last = tokio::time::timeout(interval, stop.cancelled()).await.is_ok();
        if let Some(registry) = publisher.registry.get() {
            let (points, metrics) = bridge.collect(registry);
            sender.send(Batch::Metrics { points, metrics }).await;
        }
        if is_last {
            return;
        }
    }
}
