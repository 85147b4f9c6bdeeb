//! Copies a Prometheus registry into the instruments of the SDK, because opentelemetry-otlp exports
//! only metrics that the SDK has collected. Names and labels stay as they are, so that the same
//! queries work whichever way the metrics travel.
mod histogram;
#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests;

use super::SCOPE;
use opentelemetry::{
    KeyValue,
    metrics::{AsyncInstrument, MeterProvider},
};
use opentelemetry_sdk::{
    Resource,
    error::OTelSdkResult,
    metrics::{
        Aggregation, Instrument, InstrumentKind, ManualReader, Pipeline, SdkMeterProvider, Stream, Temporality,
        data::ResourceMetrics, reader::MetricReader,
    },
};
use prometheus_client::{
    encoding::prometheus_protobuf::{
        self,
        prometheus_data_model::{LabelPair, Metric, MetricFamily, MetricType},
    },
    registry::Registry,
};
use std::{
    collections::{HashMap, HashSet},
    sync::{Arc, Mutex, PoisonError, Weak},
    time::Duration,
};
use tokio::sync::watch;

/// The number of series of one metric beyond which the SDK merges them. It allocates room for all
/// of them, so there has to be a limit.
const MAX_SERIES: usize = 25_000;

/// The metrics of a registry at one moment, by name.
type Snapshot = HashMap<String, MetricFamily>;

#[derive(Debug)]
pub(super) struct Bridge {
    provider: SdkMeterProvider,
    reader: SharedReader,
    /// The latest snapshot, which the SDK's callbacks read.
    snapshot: watch::Sender<Arc<Snapshot>>,
    /// The names of the counters and gauges that have a callback.
    observed: HashSet<String>,
}

impl Bridge {
    pub(super) fn new(resource: Resource) -> Self {
        let (snapshot, latest) = watch::channel(Arc::<Snapshot>::default());
        let reader = SharedReader::default();
        let provider = SdkMeterProvider::builder()
            .with_resource(resource)
            .with_reader(reader.clone())
            .with_view(move |i: &Instrument| stream(latest.borrow().get(i.name())?))
            .build();
        Self { provider, reader, snapshot, observed: HashSet::new() }
    }

    /// Returns the number of data points, and the cumulative metrics.
    pub(super) fn collect(&mut self, registry: &Mutex<Registry>) -> (usize, ResourceMetrics) {
        let now = Arc::new(snapshot(registry));
        let before = self.snapshot.send_replace(now.clone());
        for (name, family) in now.iter() {
            if family.r#type() == MetricType::Histogram {
                self.record(before.get(name), family);
            } else if self.observed.insert(name.clone()) {
                self.observe(family);
                // The first reading frees the room for `MAX_SERIES`, so the next metric reuses it.
                self.read();
            }
        }
        (now.values().map(|f| f.metric.len()).sum(), self.read())
    }

    fn read(&self) -> ResourceMetrics {
        let mut metrics = ResourceMetrics::default();
        let _fails_only_after_shutdown = self.reader.collect(&mut metrics);
        metrics
    }

    /// Registers a counter or a gauge, whose values the SDK then takes from the latest snapshot.
    fn observe(&self, family: &MetricFamily) {
        let latest = self.snapshot.subscribe();
        let name = family.name.clone();
        let callback = move |instrument: &dyn AsyncInstrument<f64>| {
            let latest = latest.borrow();
            for series in latest.get(&name).into_iter().flat_map(|f| &f.metric) {
                let counter = series.counter.as_ref().map(|counter| counter.value);
                if let Some(value) = counter.or(series.gauge.as_ref().map(|gauge| gauge.value)) {
                    instrument.observe(value, &attributes(series));
                }
            }
        };
        let meter = self.provider.meter(SCOPE);
        let name = family.name.clone();
        if family.r#type() == MetricType::Counter {
            let counter = meter.f64_observable_counter(name);
            counter.with_callback(callback).build();
        } else {
            let gauge = meter.f64_observable_gauge(name);
            gauge.with_callback(callback).build();
        }
    }

    /// Records what a histogram has gained since `before`.
    fn record(&self, before: Option<&MetricFamily>, family: &MetricFamily) {
        let meter = self.provider.meter(SCOPE);
        let instrument = meter.f64_histogram(family.name.clone()).build();
        for series in &family.metric {
            let before = before.and_then(|f| f.metric.iter().find(|s| s.label == series.label));
            let before = before.and_then(|s| s.histogram.clone()).unwrap_or_default();
            let now = series.histogram.iter();
            let attributes = attributes(series);
            for (value, count) in now.flat_map(|now| histogram::samples(&before, now)) {
                (0..count).for_each(|_| instrument.record(value, &attributes));
            }
        }
    }
}

fn snapshot(registry: &Mutex<Registry>) -> Snapshot {
    let registry = registry.lock().unwrap_or_else(PoisonError::into_inner);
    // Only a label's own encoder can fail, and then the Prometheus endpoint reports it.
    let mut families = prometheus_protobuf::encode(&registry).unwrap_or_default();
    // The SDK has no data point for a histogram without samples.
    let has_value = |s: &Metric| s.histogram.as_ref().is_none_or(|h| h.sample_count > 0);
    families.retain_mut(|family| {
        family.metric.retain(has_value);
        !family.metric.is_empty()
    });
    families.into_iter().map(|f| (f.name.clone(), f)).collect()
}

/// Tells the SDK how to aggregate `family`.
fn stream(family: &MetricFamily) -> Option<Stream> {
    let first = family.metric.first()?;
    let has_labels = !first.label.is_empty();
    let mut stream = Stream::builder().with_description(family.help.clone()).with_cardinality_limit(if has_labels {
        MAX_SERIES
    } else {
        1
    });
    if let Some(histogram) = &first.histogram {
        stream = stream.with_aggregation(Aggregation::ExplicitBucketHistogram {
            boundaries: histogram::bounds(histogram).collect(),
            // Prometheus does not keep the extremes.
            record_min_max: false,
        });
    }
    stream.build().ok()
}

fn attributes(series: &Metric) -> Vec<KeyValue> {
    let attribute = |label: &LabelPair| KeyValue::new(label.name.clone(), label.value.clone());
    series.label.iter().map(attribute).collect()
}

/// A reader that we can still use after the provider has taken it.
#[derive(Debug, Clone, Default)]
struct SharedReader(Arc<ManualReader>);

impl MetricReader for SharedReader {
    fn register_pipeline(&self, pipeline: Weak<Pipeline>) {
        self.0.register_pipeline(pipeline);
    }

    fn collect(&self, metrics: &mut ResourceMetrics) -> OTelSdkResult {
        self.0.collect(metrics)
    }

    fn force_flush(&self) -> OTelSdkResult {
        self.0.force_flush()
    }

    fn shutdown_with_timeout(&self, timeout: Duration) -> OTelSdkResult {
        self.0.shutdown_with_timeout(timeout)
    }

    fn temporality(&self, _: InstrumentKind) -> Temporality {
        Temporality::Cumulative
    }
}
