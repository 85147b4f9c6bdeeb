//! Turns a Prometheus registry into the metrics of OTLP, as "Prometheus and OpenMetrics
//! Compatibility" in the specification describes. Names and labels stay as they are, so that the
//! same queries work whichever way the metrics travel.
use super::spans;
use opentelemetry_proto::tonic::{
    common::v1::{AnyValue, KeyValue, any_value},
    metrics::v1::{
        AggregationTemporality, Gauge, Histogram, HistogramDataPoint, Metric, NumberDataPoint,
        ResourceMetrics, ScopeMetrics, Sum, metric::Data, number_data_point::Value,
    },
    resource::v1::Resource,
};
use prometheus_client::{
    encoding::prometheus_protobuf::{self, prometheus_data_model as prometheus},
    registry::Registry,
};

/// Returns the number of data points, and the metrics. The values are cumulative from `start` to
/// `now`, which are nanoseconds since 1970.
pub(super) fn encode(
    resource: Resource,
    registry: &Registry,
    start: u64,
    now: u64,
) -> (usize, ResourceMetrics) {
    // Only a label's own encoder can fail, and then the Prometheus endpoint reports it.
    let mut families = prometheus_protobuf::encode(registry).unwrap_or_default();
    families.retain(|family| !family.metric.is_empty());
    let points = families.iter().map(|family| family.metric.len()).sum();
    let metrics = families.into_iter().map(|f| metric(f, start, now));
    let message = ResourceMetrics {
        resource: Some(resource),
        scope_metrics: vec![ScopeMetrics {
            scope: Some(spans::scope()),
            metrics: metrics.collect(),
            ..ScopeMetrics::default()
        }],
        ..ResourceMetrics::default()
    };
    (points, message)
}

fn metric(family: prometheus::MetricFamily, start: u64, now: u64) -> Metric {
    let aggregation_temporality = AggregationTemporality::Cumulative.into();
    let kind = family.r#type();
    let series = family.metric.into_iter();
    let data = match kind {
        prometheus::MetricType::Counter => Data::Sum(Sum {
            data_points: series.map(|s| number(s, start, now)).collect(),
            aggregation_temporality,
            is_monotonic: true,
        }),
        prometheus::MetricType::Histogram => Data::Histogram(Histogram {
            data_points: series.map(|s| histogram(s, start, now)).collect(),
            aggregation_temporality,
        }),
        _ => Data::Gauge(Gauge {
            data_points: series.map(|s| number(s, start, now)).collect(),
        }),
    };
    Metric {
        name: family.name,
        description: family.help,
        data: Some(data),
        ..Metric::default()
    }
}

fn number(series: prometheus::Metric, start: u64, now: u64) -> NumberDataPoint {
    let value = series.counter.map(|counter| counter.value);
    let value = value.or(series.gauge.map(|gauge| gauge.value));
    NumberDataPoint {
        attributes: attributes(series.label),
        start_time_unix_nano: start,
        time_unix_nano: now,
        value: value.map(Value::AsDouble),
        ..NumberDataPoint::default()
    }
}

/// Prometheus counts each bucket together with all lower ones. OTLP counts it alone, and has no
/// bound for the last.
fn histogram(series: prometheus::Metric, start: u64, now: u64) -> HistogramDataPoint {
    let histogram = series.histogram.unwrap_or_default();
    let bounded = histogram.bucket.iter().filter(|b| b.upper_bound < f64::MAX);
    let cumulative = bounded.clone().map(|b| b.cumulative_count);
    let mut below = 0;
    let counts = cumulative
        .chain([histogram.sample_count])
        .map(|count| count.saturating_sub(std::mem::replace(&mut below, count)));
    HistogramDataPoint {
        attributes: attributes(series.label),
        start_time_unix_nano: start,
        time_unix_nano: now,
        count: histogram.sample_count,
        sum: Some(histogram.sample_sum),
        bucket_counts: counts.collect(),
        explicit_bounds: bounded.map(|b| b.upper_bound).collect(),
        ..HistogramDataPoint::default()
    }
}

fn attributes(labels: Vec<prometheus::LabelPair>) -> Vec<KeyValue> {
    let attribute = |label: prometheus::LabelPair| KeyValue {
        key: label.name,
        value: Some(AnyValue {
            value: Some(any_value::Value::StringValue(label.value)),
        }),
        ..KeyValue::default()
    };
    labels.into_iter().map(attribute).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use prometheus_client::metrics::{counter::Counter, family::Family, gauge, histogram};

    #[test]
    fn each_metric_keeps_its_name_labels_and_value() {
        type Counters = Family<[(&'static str, &'static str); 1], Counter>;
        let mut registry = Registry::default();
        let (messages, depth) = (Counters::default(), <gauge::Gauge>::default());
        let seconds = histogram::Histogram::new([1.0, 2.0]);
        registry.register("messages", "Messages", messages.clone());
        registry.register("unused", "No series", Counters::default());
        registry.register("depth", "Depth", depth.clone());
        registry.register("seconds", "Time", seconds.clone());
        messages.get_or_create(&[("listener", "mx")]).inc_by(3);
        depth.set(-2);
        [0.5, 1.0, 1.5, 7.0]
            .into_iter()
            .for_each(|s| seconds.observe(s));

        let (points, message) = encode(Resource::default(), &registry, 10, 20);
        let metrics = &message.scope_metrics[0].metrics;
        let names: Vec<&str> = metrics.iter().map(|m| m.name.as_str()).collect();
        assert_eq!(
            (points, names),
            (3, vec!["messages_total", "depth", "seconds"])
        );
        let data: Vec<&Data> = metrics.iter().flat_map(|m| &m.data).collect();
        let [
            Data::Sum(sum),
            Data::Gauge(gauge),
            Data::Histogram(histogram),
        ] = data[..]
        else {
            panic!("{data:?}");
        };
        let point = &sum.data_points[0];
        assert!(sum.is_monotonic);
        assert_eq!(point.value, Some(Value::AsDouble(3.0)));
        assert_eq!(point.attributes[0].key, "listener");
        assert_eq!((point.start_time_unix_nano, point.time_unix_nano), (10, 20));
        assert_eq!(gauge.data_points[0].value, Some(Value::AsDouble(-2.0)));
        let point = &histogram.data_points[0];
        assert_eq!(point.explicit_bounds, [1.0, 2.0]);
        assert_eq!(point.bucket_counts, [2, 1, 1]);
        assert_eq!((point.count, point.sum), (4, Some(10.0)));
    }
}
