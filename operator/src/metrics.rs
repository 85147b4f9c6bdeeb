//! The operator's Prometheus metrics. Label values come from fixed sets, or are the names of
//! managed clusters.
use prometheus_client::{
    encoding::EncodeLabelSet,
    metrics::{
        counter::Counter,
        family::Family,
        gauge::Gauge,
        histogram::{Histogram, exponential_buckets},
    },
};
use std::time::Duration;

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct OutcomeLabel {
    outcome: &'static str,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct KindLabel {
    kind: &'static str,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct CallLabel {
    call: &'static str,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct ConditionLabel {
    namespace: String,
    name: String,
    condition: String,
}

/// How a pass over a cluster ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Outcome {
    /// The cluster matches its spec.
    Settled,
    /// A step was taken or is in progress.
    Moving,
    /// The resource is invalid, and nothing was changed.
    Refused,
    /// The pass failed and will be retried.
    Failed,
}

impl Outcome {
    fn as_str(self) -> &'static str {
        match self {
            Self::Settled => "settled",
            Self::Moving => "moving",
            Self::Refused => "refused",
            Self::Failed => "failed",
        }
    }
}

sealane_runtime::metric_set! {
    /// All metrics of the operator.
    #[derive(Debug)]
    pub(crate) struct Metrics {
        /// Passes over a RelayCluster by outcome
        "sealane_operator_passes" => passes: Family<OutcomeLabel, Counter>,
        /// Duration of a pass over a RelayCluster
        "sealane_operator_pass_seconds" => pass_seconds: Histogram = Histogram::new(exponential_buckets(0.01, 2.0, 12)),
        /// Disruptive steps that were taken, by kind
        "sealane_operator_steps" => steps: Family<KindLabel, Counter>,
        /// Certificates that were issued, by kind
        "sealane_operator_certificates_issued" => certificates: Family<KindLabel, Counter>,
        /// Policy revisions that were made from RelayPolicies
        "sealane_operator_policies_applied" => policies_applied: Counter,
        /// Calls of control-plane nodes that failed, by call
        "sealane_operator_control_plane_errors" => control_plane_errors: Family<CallLabel, Counter>,
        /// Conditions of each RelayCluster: 1 True, 0 False, -1 Unknown
        "sealane_operator_condition" => conditions: Family<ConditionLabel, Gauge>,
        /// 1 if this process holds the lease
        "sealane_operator_leader" => leads: Gauge,
    }
}

impl Metrics {
    pub(crate) fn pass(&self, outcome: Outcome, length: Duration) {
        let outcome = outcome.as_str();
        self.passes.get_or_create(&OutcomeLabel { outcome }).inc();
        self.pass_seconds.observe(length.as_secs_f64());
    }

    pub(crate) fn step(&self, kind: &'static str) {
        self.steps.get_or_create(&KindLabel { kind }).inc();
    }

    pub(crate) fn certificate(&self, kind: &'static str) {
        self.certificates.get_or_create(&KindLabel { kind }).inc();
    }

    pub(crate) fn policy_applied(&self) {
        self.policies_applied.inc();
    }

    pub(crate) fn control_plane_error(&self, call: &'static str) {
        self.control_plane_errors.get_or_create(&CallLabel { call }).inc();
    }

    /// Exports one condition of a cluster. `status` is "True", "False" or "Unknown".
    pub(crate) fn condition(&self, namespace: &str, name: &str, condition: &str, status: &str) {
        let value = match status {
            "True" => 1,
            "False" => 0,
            _ => -1,
        };
        let label = label(namespace, name, condition);
        self.conditions.get_or_create(&label).set(value);
    }

    /// Removes the condition metrics of a deleted cluster.
    pub(crate) fn forget(&self, namespace: &str, name: &str, conditions: &[&str]) {
        for c in conditions {
            self.conditions.remove(&label(namespace, name, c));
        }
    }

    pub(crate) fn leads(&self, leads: bool) {
        self.leads.set(i64::from(leads));
    }
}

fn label(namespace: &str, name: &str, condition: &str) -> ConditionLabel {
    ConditionLabel { namespace: namespace.to_owned(), name: name.to_owned(), condition: condition.to_owned() }
}
