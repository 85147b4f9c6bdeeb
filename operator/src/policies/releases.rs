//! Reads the inventories of Helm releases, and deletes the RelayPolicies that have left them.
//! `sealane_plan::policy::release` explains the scheme, and decides.
use crate::{apply::ignore_missing, context::Context, events, failure::Failure};
use k8s_openapi::api::core::v1::ConfigMap;
use kube::{
    Api, ResourceExt,
    api::{DeleteParams, ListParams, Patch, Preconditions},
};
use sealane_crd::{RelayCluster, RelayPolicy};
use sealane_plan::policy::release::{COMPLETED_ANNOTATION, INVENTORY_LABEL, Inventory};
use serde_json::json;

/// A cluster's RelayPolicies, sorted by what their releases say about them.
#[derive(Debug)]
pub(super) struct Selection {
    /// The RelayPolicies that make up the policy.
    pub(super) current: Vec<RelayPolicy>,
    /// The RelayPolicies that have left their release.
    pub(super) retired: Vec<RelayPolicy>,
    /// The releases that have dropped all entries. They are complete once that is applied.
    pub(super) emptied: Vec<Inventory>,
    /// Why nothing may be applied yet, if a release is only partly written.
    pub(super) incomplete: Option<String>,
    /// Whether a release names the cluster, even one without entries.
    pub(super) has_release: bool,
}

/// Reads a cluster's RelayPolicies, and records which releases are complete.
pub(super) async fn select(context: &Context, cluster: &RelayCluster) -> Result<Selection, Failure> {
    let namespace = cluster.namespace().unwrap_or_default();
    // Read in the opposite order of Helm's writes, or a new entry could be taken for a retired one.
    let policies = super::of_cluster(context, &namespace, &cluster.name_any()).await?;
    let inventories = inventories(context, cluster).await?;
    let mut emptied = Vec::new();
    for inventory in &inventories {
        if inventory.is_newly_emptied() {
            emptied.push(inventory.clone());
        } else if inventory.is_newly_complete(&policies) {
            mark_complete(context, &namespace, inventory).await?;
        }
    }
    let incomplete = inventories.iter().find_map(|i| i.incomplete(&policies));
    let is_retired = |policy: &RelayPolicy| inventories.iter().any(|i| i.retires(policy));
    let (retired, current) = policies.into_iter().partition(is_retired);
    Ok(Selection {
        current,
        retired,
        emptied,
        incomplete,
        has_release: inventories.iter().any(Inventory::manages_policy),
    })
}

/// Records in an inventory that its current digest is complete.
pub(super) async fn mark_complete(context: &Context, namespace: &str, inventory: &Inventory) -> Result<(), Failure> {
    let api: Api<ConfigMap> = Api::namespaced(context.client.clone(), namespace);
    let Inventory { name, digest, .. } = inventory;
    let patch = json!({ "metadata": { "annotations": { COMPLETED_ANNOTATION: digest } } });
    let patched = api.patch(name, &events::as_operator(), &Patch::Merge(patch)).await;
    ignore_missing(patched).map_err(Failure::api(format!("annotate ConfigMap {name}")))
}

async fn inventories(context: &Context, cluster: &RelayCluster) -> Result<Vec<Inventory>, Failure> {
    let namespace = cluster.namespace().unwrap_or_default();
    let api: Api<ConfigMap> = Api::namespaced(context.client.clone(), &namespace);
    let maps = api.list(&ListParams::default().labels(INVENTORY_LABEL)).await;
    let maps = maps.map_err(Failure::api("list the policy inventories"))?;
    let all = maps.iter().filter_map(Inventory::parse);
    Ok(all.filter(|i| i.applies_to(&cluster.name_any())).collect())
}

/// Deletes retired RelayPolicies whose documents are no longer in effect.
///
/// A rollback may bring an entry back at any moment, with a write that changes nothing and so
/// passes every precondition. One of Helm's annotations is therefore removed first. An earlier
/// rollback then shows in a new selection, and a later one in the resource version.
pub(super) async fn delete(context: &Context, cluster: &RelayCluster, retired: &[RelayPolicy]) -> Result<(), Failure> {
    if retired.is_empty() {
        return Ok(());
    }
    let namespace = cluster.namespace().unwrap_or_default();
    let failure = |name: &str| Failure::api(format!("delete RelayPolicy {name}"));
    let api: Api<RelayPolicy> = Api::namespaced(context.client.clone(), &namespace);
    let mut patched = Vec::new();
    for policy in retired {
        let name = policy.name_any();
        let patch = Patch::Merge(json!({ "metadata": {
            "resourceVersion": policy.resource_version(),
            "annotations": { "helm.sh/resource-policy": null },
        } }));
        match api.patch(&name, &events::as_operator(), &patch).await {
            Ok(policy) => patched.push(policy),
            failed => ignore_missing(failed).map_err(failure(&name))?,
        }
    }
    let latest = select(context, cluster).await?;
    if latest.incomplete.is_some() {
        return Ok(());
    }
    patched.retain(|policy| latest.retired.iter().any(|p| p.uid() == policy.uid()));
    for policy in patched {
        let name = policy.name_any();
        let unchanged = DeleteParams::default()
            .preconditions(Preconditions { uid: policy.uid(), resource_version: policy.resource_version() });
        tracing::info!(%namespace, %name, "deleting a RelayPolicy that has left its Helm release");
        ignore_missing(api.delete(&name, &unchanged).await).map_err(failure(&name))?;
    }
    Ok(())
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;
    use crate::fake_api::FakeApi;
    use serde_json::Value;

    const INVENTORY: &str = "/api/v1/namespaces/ns/configmaps/list";
    const POLICIES: &str = "/apis/sealane.io/v1alpha1/namespaces/ns/relaypolicies";

    fn put_inventory(api: &FakeApi, entries: &str) {
        let map = json!({
            "metadata": { "name": "list", "labels": { INVENTORY_LABEL: "true" } },
            "data": {
                "release": "r", "chart": "sealane", "cluster": "mail", "digest": "new",
                "entries": entries,
            },
        });
        api.put(INVENTORY, map);
    }

    fn put_entry(api: &FakeApi, name: &str, release: Value) {
        let policy = json!({
            "metadata": {
                "name": name,
                "labels": { "helm.sh/chart": "sealane-0.3.0" },
                "annotations": { "meta.helm.sh/release-name": "r" },
            },
            "spec": { "clusterRef": { "name": "mail" }, "release": release },
        });
        api.put(&format!("{POLICIES}/{name}"), policy);
    }

    /// Whether a pass that has found the older chart's entry `b` retired deletes it, if Helm does
    /// `meanwhile` while the pass applies the policy.
    async fn is_deleted_despite(meanwhile: impl FnOnce(&FakeApi)) -> bool {
        let api = FakeApi::new();
        let context = api.context();
        let cluster = json!({
            "metadata": { "name": "mail", "namespace": "ns" },
            "spec": {
                "image": "sealane:1",
                "relay": { "hostname": "mx.example.org", "certificate": { "secretName": "tls" } },
            },
        });
        let cluster = serde_json::from_value(cluster).unwrap();
        put_inventory(&api, "a");
        let release = json!({ "inventory": "list", "entry": "a", "digest": "new" });
        put_entry(&api, "a", release);
        put_entry(&api, "b", Value::Null);

        let retired = select(&context, &cluster).await.unwrap().retired;
        meanwhile(&api);
        delete(&context, &cluster, &retired).await.unwrap();
        api.get(&format!("{POLICIES}/b")).is_none()
    }

    #[tokio::test]
    async fn a_rollback_during_a_pass_keeps_the_retired_entry() {
        assert!(is_deleted_despite(|_| {}).await);
        assert!(!is_deleted_despite(|api| put_inventory(api, "a b")).await);
        // A rollback to an older chart rewrites the entries, and then deletes the inventory.
        assert!(!is_deleted_despite(|api| put_entry(api, "a", Value::Null)).await);
        assert!(!is_deleted_despite(|api| api.remove(INVENTORY)).await);
    }
}
