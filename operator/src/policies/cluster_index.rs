//! Maps a change of a RelayPolicy to the clusters that must be reconciled.
use crate::controller::ClusterMeta;
use kube::{Resource, ResourceExt, runtime::reflector::ObjectRef};
use sealane_crd::RelayPolicy;
use std::{
    collections::HashMap,
    sync::{Mutex, PoisonError},
};

/// The cluster that each policy last referred to. When a policy moves to another cluster, the old
/// one must be reconciled too.
#[derive(Debug, Default)]
pub(crate) struct ClusterIndex(Mutex<HashMap<(String, String), String>>);

impl ClusterIndex {
    /// Returns the cluster that the policy refers to, and the previous one if that differs.
    pub(crate) fn clusters(&self, policy: &RelayPolicy) -> Vec<ObjectRef<ClusterMeta>> {
        let namespace = policy.namespace().unwrap_or_default();
        let key = (namespace.clone(), policy.name_any());
        let now = policy.spec.cluster_ref.name.clone();
        let mut known = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let before = if policy.meta().deletion_timestamp.is_some() {
            known.remove(&key)
        } else {
            known.insert(key, now.clone())
        };
        drop(known);
        let before = before.filter(|b| *b != now);
        [Some(now), before].into_iter().flatten().map(|name| ObjectRef::new(&name).within(&namespace)).collect()
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;
    use serde_json::json;

    fn policy(cluster: &str) -> RelayPolicy {
        serde_json::from_value(json!({
            "apiVersion": "sealane.io/v1alpha1", "kind": "RelayPolicy",
            "metadata": {"name": "p", "namespace": "ns"},
            "spec": {"clusterRef": {"name": cluster}}
        }))
        .unwrap()
    }

    #[test]
    fn the_cluster_that_a_policy_left_is_looked_at_too() {
        let routes = ClusterIndex::default();
        let names = |cluster: &str| -> Vec<String> {
            let all = routes.clusters(&policy(cluster));
            all.into_iter().map(|r| r.name).collect()
        };
        assert_eq!(names("a"), ["a"]);
        assert_eq!(names("a"), ["a"]);
        assert_eq!(names("b"), ["b", "a"]);
        assert_eq!(names("b"), ["b"]);
    }
}
