//! The metrics of the export itself. They count spans, log records and data points.
use crate::telemetry::Signal;
use prometheus_client::{
    metrics::{counter::Counter, family::Family},
    registry::Registry,
};

type Label = (&'static str, &'static str);

#[derive(Debug, Clone, Default)]
pub(super) struct ExportMetrics {
    exported: Family<[Label; 1], Counter>,
    dropped: Family<[Label; 2], Counter>,
}

/// The counters of one signal.
#[derive(Debug, Clone, Default)]
pub(super) struct Counters {
    pub(super) exported: Counter,
    pub(super) queue_full: Counter,
    pub(super) failed: Counter,
    pub(super) rejected: Counter,
}

impl ExportMetrics {
    pub(super) fn register(&self, registry: &mut Registry) {
        let help = "Spans, log records and data points that a collector accepted, by signal";
        registry.register("sealane_telemetry_exported", help, self.exported.clone());
        let help = "Spans, log records and data points that were dropped, by signal and reason";
        registry.register("sealane_telemetry_dropped", help, self.dropped.clone());
    }

    pub(super) fn of(&self, signal: Signal) -> Counters {
        let signal = ("signal", signal.as_str());
        let dropped = |reason| self.dropped.get_or_create_owned(&[signal, ("reason", reason)]);
        Counters {
            exported: self.exported.get_or_create_owned(&[signal]),
            queue_full: dropped("queue_full"),
            failed: dropped("failed"),
            rejected: dropped("rejected"),
        }
    }
}
