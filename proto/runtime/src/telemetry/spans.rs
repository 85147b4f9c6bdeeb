//! Turns the spans of `tracing` into those of OpenTelemetry.
use super::{SCOPE, export::Queue};
use opentelemetry::{Context, trace::TracerProvider};
use opentelemetry_sdk::{
    error::OTelSdkResult,
    trace::{Sampler, SdkTracerProvider, Span, SpanData, SpanProcessor},
};
use std::time::Duration;
use tracing::{Level, Subscriber};
use tracing_subscriber::{Layer, filter::FilterFn, registry::LookupSpan};

/// Returns a layer that puts our own spans, and no library's, into `queue`.
pub(super) fn layer<S>(queue: Queue<SpanData>, sampler: Sampler) -> impl Layer<S>
where
    S: Subscriber + for<'a> LookupSpan<'a>,
{
    let provider = SdkTracerProvider::builder().with_span_processor(Processor(queue)).with_sampler(sampler).build();
    let ours = FilterFn::new(|m| {
        m.is_span()
            && *m.level() <= Level::INFO
            && ["sealane", "control_plane", "relay_node"].iter().any(|t| m.target().starts_with(t))
    });
    tracing_opentelemetry::layer()
        .with_tracer(provider.tracer(SCOPE))
        .with_filter(ours.with_max_level_hint(Level::INFO))
}

#[derive(Debug)]
struct Processor(Queue<SpanData>);

impl SpanProcessor for Processor {
    fn on_start(&self, _: &mut Span, _: &Context) {}

    fn on_end(&self, span: SpanData) {
        if span.span_context.is_sampled() {
            self.0.push(|| span);
        }
    }

    // The exporter empties the queue when it stops, so the SDK has nothing to flush.
    fn force_flush(&self) -> OTelSdkResult {
        Ok(())
    }

    fn shutdown_with_timeout(&self, _: Duration) -> OTelSdkResult {
        Ok(())
    }
}
