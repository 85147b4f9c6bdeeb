//! Prometheus metrics. The label `directory` is a name from the policy.
use crate::failure::Failure;
use prometheus_client::{
    encoding::EncodeLabelSet,
    metrics::{counter::Counter, family::Family},
    registry::Registry,
};

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct LookupLabels {
    directory: String,
    kind: &'static str,
    result: &'static str,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct FailureLabels {
    directory: String,
    cause: &'static str,
}

/// The metrics of all directories. Clones share the same values.
#[derive(Debug, Clone, Default)]
pub struct DirectoryMetrics {
    lookups: Family<LookupLabels, Counter>,
    failures: Family<FailureLabels, Counter>,
}

impl DirectoryMetrics {
    /// Creates the metrics, and registers them under the prefix `sealane_relay`.
    pub fn register(registry: &mut Registry) -> Self {
        let metrics = Self::default();
        let registry = registry.sub_registry_with_prefix("sealane_relay");
        registry.register(
            "directory_lookups",
            "Recipients and logins that were looked up in directories, by result",
            metrics.lookups.clone(),
        );
        registry.register(
            "directory_failures",
            "Failures of directories and their servers, by cause",
            metrics.failures.clone(),
        );
        metrics
    }

    pub(crate) fn looked_up(&self, directory: &str, kind: &'static str, result: &'static str) {
        let labels = LookupLabels {
            directory: directory.to_owned(),
            kind,
            result,
        };
        self.lookups.get_or_create(&labels).inc();
    }

    pub(crate) fn failed(&self, directory: &str, failure: &Failure) {
        let labels = FailureLabels {
            directory: directory.to_owned(),
            cause: failure.cause(),
        };
        self.failures.get_or_create(&labels).inc();
    }
}
