//! PodDisruptionBudgets, which limit how many pods a drain or an eviction may take down at once.
use super::{meta, selector};
use crate::{
    ValidCluster,
    names::{CONTROL, RELAY},
};
use k8s_openapi::{
    api::policy::v1::{PodDisruptionBudget, PodDisruptionBudgetSpec},
    apimachinery::pkg::util::intstr::IntOrString,
};

pub(super) fn all(c: &ValidCluster) -> Vec<PodDisruptionBudget> {
    let n = c.names();
    vec![
        // Allow one member at a time, and only while all others are ready. Even an unready member
        // may hold a replica that a group needs.
        budget(c, n.control(), CONTROL, IntOrString::Int(1), "IfHealthyBudget"),
        // Relay nodes are stateless, so an unhealthy one may always be evicted.
        budget(c, n.relay(), RELAY, IntOrString::String("25%".to_owned()), "AlwaysAllow"),
    ]
}

fn budget(
    c: &ValidCluster,
    name: String,
    part: &str,
    max_unavailable: IntOrString,
    unhealthy: &str,
) -> PodDisruptionBudget {
    PodDisruptionBudget {
        metadata: meta(c, name, part),
        spec: Some(PodDisruptionBudgetSpec {
            max_unavailable: Some(max_unavailable),
            selector: Some(selector(c.names(), part)),
            unhealthy_pod_eviction_policy: Some(unhealthy.to_owned()),
            min_available: None,
        }),
        status: None,
    }
}
