//! Turns the spans of `tracing` into those of OTLP.
use super::{conventions, export::Queue};
use opentelemetry::{Context, trace::TracerProvider};
use opentelemetry_proto::tonic::{
    common::v1::InstrumentationScope,
    resource::v1::Resource,
    trace::v1::{ResourceSpans, ScopeSpans},
};
use opentelemetry_sdk::{
    error::OTelSdkResult,
    trace::{Sampler, SdkTracerProvider, Span, SpanData, SpanProcessor},
};
use std::time::Duration;
use tracing::{Level, Subscriber};
use tracing_subscriber::{Layer, filter::FilterFn, registry::LookupSpan};

/// The name of the instrumentation scope of spans and metrics.
const SCOPE: &str = "sealane";

pub(super) fn scope() -> InstrumentationScope {
    InstrumentationScope {
        name: SCOPE.to_owned(),
        ..InstrumentationScope::default()
    }
}

/// Returns a layer that puts our own spans, and no library's, into `queue`.
pub(super) fn layer<S>(queue: Queue<SpanData>, sampler: Sampler) -> impl Layer<S>
where
    S: Subscriber + for<'a> LookupSpan<'a>,
{
    let provider = SdkTracerProvider::builder()
        .with_span_processor(Processor(queue))
        .with_sampler(sampler)
        .build();
    let ours = FilterFn::new(|m| {
        m.is_span()
            && *m.level() <= Level::INFO
            && ["sealane", "control_plane", "relay_node"]
                .iter()
                .any(|t| m.target().starts_with(t))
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

pub(super) fn encode(resource: Resource, spans: Vec<SpanData>) -> ResourceSpans {
    let spans = spans.into_iter().map(|mut span| {
        conventions::apply(&mut span);
        span.into()
    });
    ResourceSpans {
        resource: Some(resource),
        scope_spans: vec![ScopeSpans {
            scope: Some(scope()),
            spans: spans.collect(),
            ..ScopeSpans::default()
        }],
        ..ResourceSpans::default()
    }
}
