//! Prometheus metrics. The label `directory` is a name from the policy.
use crate::failure::Failure;
use prometheus_client::{
    encoding::EncodeLabelSet,
    metrics::{counter::Counter, family::Family},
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

sealane_runtime::metric_set! {
    /// The metrics of all directories. Clones share the same values.
    #[derive(Debug, Clone)]
    pub struct DirectoryMetrics {
        /// Recipients and logins that were looked up in directories, by result
        "sealane_relay_directory_lookups" => lookups: Family<LookupLabels, Counter>,
        /// Failures of directories and their servers, by cause
        "sealane_relay_directory_failures" => failures: Family<FailureLabels, Counter>,
    }
}

impl DirectoryMetrics {
    pub(crate) fn looked_up(&self, directory: &str, kind: &'static str, result: &'static str) {
        let labels = LookupLabels { directory: directory.to_owned(), kind, result };
        self.lookups.get_or_create(&labels).inc();
    }

    pub(crate) fn failed(&self, directory: &str, failure: &Failure) {
        let labels = FailureLabels { directory: directory.to_owned(), cause: failure.cause() };
        self.failures.get_or_create(&labels).inc();
    }
}
