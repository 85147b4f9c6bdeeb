//! Logs to standard error, and exports spans to an OTLP collector. Spans never block: they go
//! through a bounded queue, and are dropped when it is full.
mod text;

use crate::config::ConfigError;
use opentelemetry::{
    Context, KeyValue,
    propagation::{Extractor, Injector, TextMapPropagator},
    trace::{TraceContextExt, TracerProvider},
};
use opentelemetry_otlp::{SpanExporter, WithExportConfig};
use opentelemetry_sdk::{Resource, propagation::TraceContextPropagator, trace::SdkTracerProvider};
use sealane_types::TraceContext;
use serde::Deserialize;
use std::time::Duration;
use tracing::Span;
use tracing_opentelemetry::OpenTelemetrySpanExt;
use tracing_subscriber::{
    EnvFilter, Layer,
    filter::{FilterFn, ParseError},
    layer::SubscriberExt,
    util::SubscriberInitExt,
};

const EXPORT_TIMEOUT: Duration = Duration::from_secs(2);

/// The logging and tracing settings of a process.
#[derive(Debug, Clone, Default, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
pub struct TelemetryConfig {
    /// OTLP/gRPC collector, "http://host:4317"; absent: no spans are exported.
    pub otlp_endpoint: Option<String>,
    /// The format of the log.
    pub log_format: LogFormat,
    /// The log filter, in the syntax of `RUST_LOG`. The default level is "info".
    pub log_filter: Option<String>,
}

impl TelemetryConfig {
    /// Checks the log filter and the endpoint, so that [`init`] does not fail on them.
    pub fn validate(&self) -> Result<(), ConfigError> {
        self.filter()
            .map(drop)
            .map_err(|e| ConfigError::field("telemetry.logFilter", e))?;
        let plain = |endpoint: &String| {
            let uri = endpoint.parse::<http::Uri>();
            uri.is_ok_and(|uri| uri.scheme_str() == Some("http"))
        };
        if !self.otlp_endpoint.iter().all(plain) {
            let reason = "write it as http://host:4317: spans are sent without TLS";
            return Err(ConfigError::field("telemetry.otlpEndpoint", reason));
        }
        Ok(())
    }

    fn filter(&self) -> Result<EnvFilter, ParseError> {
        let filter = self.log_filter.as_deref();
        EnvFilter::try_new(filter.unwrap_or("info,openraft=error,opentelemetry=off"))
    }
}

/// The format of the log.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum LogFormat {
    /// Human-readable text.
    #[default]
    Text,
    /// One JSON object per line.
    Json,
}

/// A handle for flushing the queued spans at shutdown.
#[derive(Debug)]
pub struct TelemetryGuard(Option<SdkTracerProvider>);

impl TelemetryGuard {
    /// Exports what is queued, for at most two seconds.
    pub fn shutdown(self) {
        if let Some(p) = self.0 {
            let _ = p.shutdown_with_timeout(EXPORT_TIMEOUT);
        }
    }
}

/// Starts logs and spans. Needs a running tokio runtime if there is a collector.
pub fn init(
    service: &str,
    instance: &str,
    config: &TelemetryConfig,
) -> anyhow::Result<TelemetryGuard> {
    let filter = config.filter()?;
    let log = tracing_subscriber::fmt::layer().with_writer(std::io::stderr);
    let log = match config.log_format {
        LogFormat::Text => log.with_ansi(false).fmt_fields(text::Fields).boxed(),
        LogFormat::Json => log.json().boxed(),
    };
    let Some(endpoint) = &config.otlp_endpoint else {
        // Without a collector, disable spans. Only a global filter stops them from being created; a
        // per-layer filter just hides them ("Per-Layer Filtering" in tracing-subscriber).
        let no_spans = FilterFn::new(|m| !m.is_span());
        let registry = tracing_subscriber::registry();
        registry.with(log).with(filter).with(no_spans).try_init()?;
        return Ok(TelemetryGuard(None));
    };
    let exporter = SpanExporter::builder()
        .with_tonic()
        .with_endpoint(endpoint)
        .with_timeout(EXPORT_TIMEOUT)
        .build()?;
    let resource = Resource::builder()
        .with_service_name(service.to_owned())
        .with_attribute(KeyValue::new("service.instance.id", instance.to_owned()))
        .build();
    let provider = SdkTracerProvider::builder()
        .with_batch_exporter(exporter)
        .with_resource(resource)
        .build();
    // Our own spans only: the exporter's gRPC must not trace itself.
    let ours = FilterFn::new(|m| {
        m.is_span()
            && *m.level() <= tracing::Level::INFO
            && ["sealane", "control_plane", "relay_node"]
                .iter()
                .any(|t| m.target().starts_with(t))
    });
    let spans = tracing_opentelemetry::layer().with_tracer(provider.tracer("sealane"));
    tracing_subscriber::registry()
        .with(log.with_filter(filter))
        .with(spans.with_filter(ours))
        .try_init()?;
    Ok(TelemetryGuard(Some(provider)))
}

struct Carrier(TraceContext);

impl Injector for Carrier {
    fn set(&mut self, key: &str, value: String) {
        match key {
            "traceparent" => self.0.traceparent = value,
            "tracestate" => self.0.tracestate = value,
            _ => {}
        }
    }
}

impl Extractor for Carrier {
    fn get(&self, key: &str) -> Option<&str> {
        match key {
            "traceparent" => Some(&self.0.traceparent),
            "tracestate" => Some(&self.0.tracestate),
            _ => None,
        }
    }
    fn keys(&self) -> Vec<&str> {
        vec!["traceparent", "tracestate"]
    }
}

/// The W3C context of `span`, for another process to continue; empty if it is not traced.
pub fn current_context(span: &Span) -> TraceContext {
    let context = span.context();
    if !context.span().span_context().is_valid() {
        return TraceContext::default();
    }
    let mut carrier = Carrier(TraceContext::default());
    TraceContextPropagator::new().inject_context(&context, &mut carrier);
    carrier.0
}

/// Makes `span` a child of a span of another process. Call it before the span is entered.
pub fn set_parent(span: &Span, parent: &TraceContext) {
    if parent.traceparent.is_empty() {
        return;
    }
    let context = TraceContextPropagator::new()
        .extract_with_context(&Context::new(), &Carrier(parent.clone()));
    let _ = span.set_parent(context);
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    #[test]
    fn without_a_collector_no_span_is_made_and_events_are_logged() {
        init("test", "1", &TelemetryConfig::default()).unwrap();
        assert!(tracing::info_span!("message").is_disabled());
        assert!(tracing::event_enabled!(tracing::Level::INFO));
        assert!(!tracing::event_enabled!(tracing::Level::DEBUG));
    }

    #[test]
    fn an_invalid_setting_names_its_field() {
        let validate = |log_filter: &str, otlp_endpoint: &str| {
            let config = TelemetryConfig {
                otlp_endpoint: Some(otlp_endpoint.to_owned()),
                log_format: LogFormat::Text,
                log_filter: Some(log_filter.to_owned()),
            };
            config.validate().map_err(|e| e.to_string())
        };
        assert_eq!(TelemetryConfig::default().validate(), Ok(()));
        let good = ("info,sealane=debug", "http://collector:4317");
        assert_eq!(validate(good.0, good.1), Ok(()));
        for bad in ["sealane=loud", "info,=debug"] {
            let e = validate(bad, good.1).unwrap_err();
            assert!(e.contains(": telemetry.logFilter: "), "{bad}: {e}");
        }
        for bad in ["https://collector:4317", "collector:4317", ""] {
            let e = validate(good.0, bad).unwrap_err();
            assert!(e.contains(": telemetry.otlpEndpoint: "), "{bad}: {e}");
        }
    }
}
