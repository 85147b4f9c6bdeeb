//! Prometheus metrics of the ACME certificate.
use prometheus_client::{metrics::gauge::Gauge, registry::Registry};

/// The metrics, which only relays that use ACME export.
#[derive(Debug, Default)]
pub(crate) struct AcmeMetrics {
    failed_orders: Gauge,
    missing_names: Gauge,
}

impl AcmeMetrics {
    pub(crate) fn register(registry: &mut Registry) -> Self {
        let m = Self::default();
        let r = registry.sub_registry_with_prefix("sealane_relay");
        r.register(
            "acme_failed_orders",
            "Consecutive certificate orders of the cluster that failed",
            m.failed_orders.clone(),
        );
        r.register(
            "acme_missing_names",
            "Names that this relay needs, and for which it has no certificate from the CA",
            m.missing_names.clone(),
        );
        m
    }

    pub(super) fn failed_orders(&self, count: u32) {
        self.failed_orders.set(count.into());
    }

    pub(super) fn missing_names(&self, count: usize) {
        self.missing_names
            .set(i64::try_from(count).unwrap_or(i64::MAX));
    }
}
