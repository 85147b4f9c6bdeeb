//! Hands the content of one request to the exporter of its signal.
use super::transport::Transport;
use crate::telemetry::{SCOPE, conventions};
use opentelemetry::InstrumentationScope;
use opentelemetry_otlp::{LogExporter, MetricExporter, RetryPolicy, SpanExporter};
use opentelemetry_sdk::{
    Resource,
    error::{OTelSdkError, OTelSdkResult},
    logs::{LogBatch, LogExporter as _, SdkLogRecord},
    metrics::{data::ResourceMetrics, exporter::PushMetricExporter as _},
    trace::{SpanData, SpanExporter as _},
};

#[derive(Debug)]
pub(super) enum Batch {
    Spans(Vec<SpanData>),
    Logs(Vec<SdkLogRecord>),
    Metrics { points: usize, metrics: ResourceMetrics },
}

impl Batch {
    pub(super) fn spans(mut spans: Vec<SpanData>) -> Self {
        spans.iter_mut().for_each(conventions::apply);
        Self::Spans(spans)
    }

    /// Returns the number of spans, log records or data points.
    pub(super) fn items(&self) -> u64 {
        match self {
            Self::Spans(spans) => spans.len() as u64,
            Self::Logs(records) => records.len() as u64,
            Self::Metrics { points, .. } => *points as u64,
        }
    }

    /// Exports the batch. An exporter is cheap to build, because `transport` has the connection.
    pub(super) async fn export(
        &self,
        transport: &Transport,
        resource: &Resource,
        retries: RetryPolicy,
    ) -> OTelSdkResult {
        // The three builders have these methods, but no trait for them.
        macro_rules! build {
            ($builder:expr) => {
                match transport {
                    Transport::Grpc(grpc) => grpc.configure($builder.with_tonic(), retries).build(),
                    Transport::Http(http) => http.configure($builder.with_http(), retries).build(),
                }
                .map_err(|e| OTelSdkError::InternalFailure(e.to_string()))
            };
        }
        match self {
            Self::Spans(spans) => {
                let mut exporter = build!(SpanExporter::builder())?;
                exporter.set_resource(resource);
                exporter.export(spans.clone()).await
            }
            Self::Logs(records) => {
                let mut exporter = build!(LogExporter::builder())?;
                exporter.set_resource(resource);
                let scope = InstrumentationScope::builder(SCOPE).build();
                let records: Vec<_> = records.iter().map(|record| (record, &scope)).collect();
                exporter.export(LogBatch::new(&records)).await
            }
            Self::Metrics { metrics, .. } => {
                let exporter = build!(MetricExporter::builder())?;
                exporter.export(metrics).await
            }
        }
    }
}
