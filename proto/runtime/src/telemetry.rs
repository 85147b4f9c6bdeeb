//! The log on standard error, and the export of traces, metrics and logs by OTLP.
//!
//! ```text
//! spans, log records ──► bounded queues ──► thread "telemetry" ──► collector
//!                                             ▲ reads the Prometheus registry
//! ```
//!
//! The threads that serve mail never wait for a collector: what does not fit into a queue is
//! dropped and counted. No fault of the export stops a process.
//!
//! opentelemetry-otlp encodes, compresses, sends and retries the requests of all three signals, and
//! pauses when a collector asks for it. The rest is ours, because the library and its SDK:
//!
//! - do not return what their queues drop or a collector rejects (`export::queue`, `export::outcome`);
//! - do not reload certificates and tokens, or retry when a gRPC connection breaks (`export::sender`);
//! - cannot read a Prometheus registry (`metrics`), or limit the size of a log record (`logs`);
//! - ignore the variables for certificates and for the choice of signals, and have other defaults
//!   (`settings`).
mod context;
mod conventions;
mod export;
mod logs;
mod metrics;
mod pairs;
mod settings;
mod spans;
mod text;
mod trace_ids;

pub use context::{attach, child, current_context, link, set_parent};
pub use sealane_config::telemetry::{
    Compression, Endpoint, InvalidEndpoint, LogFormat, Protocol, Signal, TelemetryConfig,
};

use crate::config::ConfigError;
use export::{Exporter, Pipelines, Publisher};
use prometheus_client::registry::Registry;
use settings::Settings;
use std::sync::{Arc, Mutex, OnceLock};
use trace_ids::WithTraceIds;
use tracing::{Level, Metadata};
use tracing_subscriber::{
    EnvFilter, Layer,
    filter::{DynFilterFn, FilterExt, FilterFn},
    layer::SubscriberExt,
    util::SubscriberInitExt,
};

/// The name of the instrumentation scope of spans and metrics.
const SCOPE: &str = "sealane";

/// The exporter's link to the metrics of the process. It is global, like the subscriber.
static PUBLISHER: OnceLock<Publisher> = OnceLock::new();

/// A handle for flushing the queued telemetry at shutdown.
#[derive(Debug)]
pub struct TelemetryGuard(Option<Exporter>);

impl TelemetryGuard {
    /// Exports what is queued, for at most two seconds.
    pub fn shutdown(self) {
        if let Some(exporter) = self.0 {
            exporter.shutdown();
        }
    }
}

/// Starts the log, and the export that `config` and the `OTEL_*` variables ask for.
pub fn init(service: &str, instance: &str, config: &TelemetryConfig) -> anyhow::Result<TelemetryGuard> {
    let variables = |name: &str| std::env::var(name).ok();
    let settings = Settings::resolve(service, instance, config, &variables);
    let exporter = install(config, &settings)?;
    for warning in &settings.warnings {
        tracing::warn!(warning, "check the telemetry settings");
    }
    Ok(TelemetryGuard(exporter))
}

/// Parses `logFilter`.
pub fn filter(config: &TelemetryConfig) -> Result<EnvFilter, ConfigError> {
    /// The targets under which openraft logs an error for each request to a group that has stopped, as
    /// all do at a shutdown. The caller gets that error too, and a group that fails logs its own.
    const STOPPED_GROUP: [&str; 3] =
        ["openraft::raft::raft_inner", "openraft::raft::stream_append", "openraft::core::heartbeat::worker"];
    let text = config.log_filter.as_deref();
    let text = text.unwrap_or("info,openraft=error,opentelemetry=off");
    let silenced: String =
        STOPPED_GROUP.iter().filter(|target| !text.contains(*target)).flat_map(|target| [target, "=off,"]).collect();
    let filter = EnvFilter::try_new(silenced + text);
    sealane_config::blame("telemetry.logFilter", filter)
}

fn install(config: &TelemetryConfig, settings: &Settings) -> anyhow::Result<Option<Exporter>> {
    let filter = filter(config)?;
    let log = tracing_subscriber::fmt::layer().with_writer(std::io::stderr);
    let log = match config.log_format {
        LogFormat::Text => {
            let log = log.with_ansi(false).fmt_fields(text::Fields);
            log.map_event_format(WithTraceIds::text).boxed()
        }
        LogFormat::Json => log.json().map_event_format(WithTraceIds::json).boxed(),
    };
    // Without a collector for them, disable spans. Only a global filter stops them from being
    // created; a per-layer filter just hides them ("Per-Layer Filtering" in tracing-subscriber).
    let no_spans = FilterFn::new(|m| !m.is_span());
    let registry = tracing_subscriber::registry();
    if settings.targets.is_empty() {
        registry.with(log).with(filter).with(no_spans).try_init()?;
        return Ok(None);
    }

    let (pipelines, inputs) = Pipelines::new(settings);
    let _first = PUBLISHER.set(inputs.publisher);
    // On the exporter's thread the libraries are silenced, because their debug output may show
    // header fields.
    let without_exporter =
        DynFilterFn::new(|m: &Metadata<'_>, _| !export::is_exporter_thread() || m.target().starts_with(module_path!()));
    let filter = filter.and(without_exporter.with_max_level_hint(Level::TRACE));
    let log = log.and_then(inputs.logs.map(logs::LogLayer::new));
    let registry = registry.with(log.with_filter(filter)).with(export::rejections());
    match inputs.spans {
        Some(queue) => {
            let spans = spans::layer(queue, settings.sampler.clone());
            registry.with(spans).try_init()?;
        }
        None => registry.with(no_spans).try_init()?,
    }
    Ok(Some(pipelines.start()?))
}

/// Completes the metrics of the process with those of the export, and offers them to the exporter.
/// Returns them for the Prometheus endpoint.
pub fn publish(registry: Registry) -> Arc<Mutex<Registry>> {
    match PUBLISHER.get() {
        Some(publisher) => publisher.publish(registry),
        None => Arc::new(Mutex::new(registry)),
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    #[test]
    fn an_invalid_log_filter_names_its_field() {
        for wrong in ["sealane=loud", "info,=debug"] {
            let config = TelemetryConfig { log_filter: Some(wrong.to_owned()), ..TelemetryConfig::default() };
            let field = filter(&config).err().map(|e| e.field);
            assert_eq!(field.as_deref(), Some("telemetry.logFilter"), "{wrong}");
        }
    }

    #[test]
    fn without_a_collector_no_span_is_made_and_events_are_logged() {
        let config = TelemetryConfig::default();
        let settings = Settings::resolve("test", "1", &config, &|_| None);
        assert!(install(&config, &settings).unwrap().is_none());
        assert!(tracing::info_span!("message").is_disabled());
        assert!(tracing::event_enabled!(tracing::Level::INFO));
        assert!(!tracing::event_enabled!(tracing::Level::DEBUG));
    }
}
