//! Prometheus metrics of the ACME certificate.
use prometheus_client::metrics::gauge::Gauge;

sealane_runtime::metric_set! {
    /// The metrics, which only relays that use ACME export.
    #[derive(Debug, Clone)]
    pub(crate) struct AcmeMetrics {
        /// Consecutive certificate orders of the cluster that failed
        "sealane_relay_acme_failed_orders" => failed_orders: Gauge,
        /// Names that this relay needs, and for which it has no certificate from the CA
        "sealane_relay_acme_missing_names" => missing_names: Gauge,
    }
}

impl AcmeMetrics {
    pub(super) fn failed_orders(&self, count: u32) {
        self.failed_orders.set(count.into());
    }

    pub(super) fn missing_names(&self, count: usize) {
        self.missing_names.set(i64::try_from(count).unwrap_or(i64::MAX));
    }
}
