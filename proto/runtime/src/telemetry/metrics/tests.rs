use super::*;
use opentelemetry_proto::tonic::{
    collector::metrics::v1::ExportMetricsServiceRequest,
    metrics::v1::{metric::Data, number_data_point::Value},
};
use prometheus_client::metrics::{counter::Counter, family::Family, gauge::Gauge, histogram::Histogram};

type Counters = Family<[(&'static str, u64); 1], Counter>;

/// Returns a function that collects `registry`: the number of points, and the metrics as sent.
fn collector(registry: Registry) -> impl FnMut() -> (usize, HashMap<String, Data>) {
    let mut bridge = Bridge::new(Resource::builder_empty().build());
    let registry = Mutex::new(registry);
    move || {
        let (points, metrics) = bridge.collect(&registry);
        let resources = ExportMetricsServiceRequest::from(&metrics).resource_metrics;
        let scopes = resources.into_iter().flat_map(|r| r.scope_metrics);
        let metrics = scopes.flat_map(|scope| scope.metrics);
        (points, metrics.map(|m| (m.name, m.data.unwrap())).collect())
    }
}

#[test]
fn counters_and_gauges_keep_their_names_labels_and_values() {
    let mut registry = Registry::default();
    let messages = Counters::default();
    let depth = <Gauge>::default();
    registry.register("messages", "Messages", messages.clone());
    registry.register("unused", "No series", Counters::default());
    registry.register("depth", "Depth", depth.clone());
    let mut collect = collector(registry);
    let mut starts = HashSet::new();
    // The SDK's own limit is 2,000 series.
    for (series, total) in [(1, 3.0), (3000, 6.0), (2, 9.0)] {
        messages.clear();
        for n in 0..series {
            let labels = [("shard", n as u64)];
            messages.get_or_create(&labels).inc_by(total as u64);
        }
        depth.dec_by(3);
        let (points, metrics) = collect();
        assert_eq!((points, metrics.len()), (series + 1, 2));
        let (Data::Sum(sum), Data::Gauge(gauge)) = (&metrics["messages_total"], &metrics["depth"]) else {
            panic!("{metrics:?}");
        };
        assert_eq!((sum.is_monotonic, sum.data_points.len()), (true, series));
        let point = &sum.data_points[0];
        assert_eq!(point.value, Some(Value::AsDouble(total)));
        assert_eq!(point.attributes[0].key, "shard");
        assert_eq!(gauge.data_points[0].value, Some(Value::AsDouble(-total)));
        starts.insert(point.start_time_unix_nano);
    }
    assert_eq!(starts.len(), 1);
}

#[test]
fn a_histogram_keeps_its_buckets_and_its_sum() {
    let mut registry = Registry::default();
    let seconds = Histogram::new([1.0, 2.0]);
    registry.register("seconds", "Time", seconds.clone());
    let mut collect = collector(registry);
    assert_eq!(collect(), (0, HashMap::new()));
    let mut sum = 0.0;
    for (samples, counts) in [
        (&[0.5, 1.0, 1.5, 7.0][..], [2, 1, 1]),
        (&[], [2, 1, 1]),
        (&[2.0, 2.0, 1.0], [3, 3, 1]),
        (&[0.0, 1.001, 2.001], [4, 4, 2]),
        (&[-40.0, 1.7], [5, 5, 2]),
    ] {
        samples.iter().for_each(|sample| seconds.observe(*sample));
        sum += samples.iter().sum::<f64>();
        let (_, metrics) = collect();
        let Data::Histogram(histogram) = &metrics["seconds"] else {
            panic!("{metrics:?}");
        };
        let point = &histogram.data_points[0];
        assert_eq!(point.explicit_bounds, [1.0, 2.0]);
        assert_eq!(point.bucket_counts, counts);
        assert!((point.sum.unwrap() - sum).abs() < 1e-9, "{point:?}");
        assert_eq!((point.min, point.max), (None, None));
    }
}
