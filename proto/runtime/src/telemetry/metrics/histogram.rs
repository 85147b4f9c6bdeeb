//! Expresses the growth of a Prometheus histogram as samples, which is all that the SDK accepts.
use prometheus_client::encoding::prometheus_protobuf::prometheus_data_model::Histogram;

/// Returns the upper bounds of all buckets but the last.
pub(super) fn bounds(histogram: &Histogram) -> impl Iterator<Item = f64> {
    let bounds = histogram.bucket.iter().map(|bucket| bucket.upper_bound);
    bounds.filter(|bound| *bound < f64::MAX)
}

/// Returns values, and how often to record each, that turn the counts and the sum of `before` into
/// those of `now`.
pub(super) fn samples(before: &Histogram, now: &Histogram) -> Vec<(f64, u64)> {
    // Prometheus counts each bucket together with all lower ones.
    let mut low = f64::MIN;
    let mut below = 0;
    let mut buckets = Vec::new();
    for (i, bucket) in now.bucket.iter().enumerate() {
        let known = before.bucket.get(i).map_or(0, |b| b.cumulative_count);
        let added = bucket.cumulative_count.saturating_sub(known);
        if added > below {
            buckets.push((low, bucket.upper_bound, added - below));
        }
        low = bucket.upper_bound.next_up();
        below = added;
    }
    // Each value begins as near to zero as its bucket allows, and then takes up as much of the
    // rest of the sum as it can.
    let base = |low: f64, high: f64| low.max(0.0).min(high);
    let bases = buckets.iter().map(|&(l, h, n)| base(l, h) * n as f64);
    let mut rest = now.sample_sum - before.sample_sum - bases.sum::<f64>();
    let sample = |(low, high, count): (f64, f64, u64)| {
        let value = (base(low, high) + rest / count as f64).max(low).min(high);
        rest -= (value - base(low, high)) * count as f64;
        (value, count)
    };
    buckets.into_iter().map(sample).collect()
}
