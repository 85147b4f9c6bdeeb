//! Decides which RelayPolicies belong to the current revision of a Helm release.
//!
//! An uninstall keeps the chart's RelayPolicies, so that it leaves the whole policy in
//! force. The chart lists them in a ConfigMap, the *inventory*, which is written before
//! them. The operator waits until all listed RelayPolicies are written, applies them in one step,
//! and deletes the *retired* ones, which the release created and no longer lists. An uninstall
//! deletes the inventory, and the RelayPolicies then count as hand-made.
//!
//! A rollback to an *older chart*, which has no inventory, also deletes the ConfigMap. Helm writes
//! that chart's RelayPolicies first, and the outdated inventory must not retire them meanwhile.
#[cfg(test)]
mod tests;

use k8s_openapi::{api::core::v1::ConfigMap, apimachinery::pkg::apis::meta::v1::Time};
use kube::ResourceExt;
use sealane_crd::{RelayPolicy, ReleaseRef};

/// The label that marks a ConfigMap as an inventory.
pub const INVENTORY_LABEL: &str = "sealane.io/policy-inventory";
/// The annotation of an inventory in which the operator records the last digest whose
/// RelayPolicies were all written. If one of those is missing later, a user has deleted it.
pub const COMPLETED_ANNOTATION: &str = "sealane.io/completed-digest";
/// The annotation of a RelayPolicy that has `spec.release` as JSON, if its CRD may lack that field.
const RELEASE_ANNOTATION: &str = "sealane.io/release";

/// The list of a release's RelayPolicies, as `templates/policies.yaml` of the chart writes it.
#[derive(Debug, Clone)]
pub struct Inventory {
    /// The ConfigMap's name.
    pub name: String,
    /// The digest of all entries.
    pub digest: String,
    release: String,
    chart: String,
    /// The RelayCluster's name, or `None` if the release has neither a cluster nor entries.
    cluster: Option<String>,
    entries: Vec<String>,
    completed: Option<String>,
    created: Option<Time>,
    /// The second in which the ConfigMap last changed, according to its `managedFields`.
    modified: Option<Time>,
}

impl Inventory {
    /// Reads an inventory. Returns `None` if a key is missing.
    pub fn parse(map: &ConfigMap) -> Option<Self> {
        let data = map.data.as_ref()?;
        let entries = data.get("entries")?.split_whitespace();
        let writes = map.managed_fields().iter().map(|write| write.time.clone());
        Some(Self {
            name: map.name_any(),
            digest: data.get("digest")?.clone(),
            release: data.get("release")?.clone(),
            chart: data.get("chart")?.clone(),
            cluster: data.get("cluster").cloned(),
            entries: entries.map(str::to_owned).collect(),
            completed: map.annotations().get(COMPLETED_ANNOTATION).cloned(),
            created: map.creation_timestamp(),
            modified: writes.fold(map.creation_timestamp(), Ord::max),
        })
    }

    /// Whether the release may have RelayPolicies of the RelayCluster `cluster`.
    pub fn applies_to(&self, cluster: &str) -> bool {
        self.cluster.as_ref().is_none_or(|name| name == cluster)
    }

    /// Returns why the policy has to wait for the release, or `None` if all entries are written.
    pub fn incomplete(&self, policies: &[RelayPolicy]) -> Option<String> {
        let entry = self.entries.iter().find(|entry| {
            let policy = policies.iter().find(|p| p.name_any() == **entry);
            match policy.and_then(|p| self.reference_in(p)) {
                Some(reference) => reference.digest != self.digest,
                // Helm is upgrading from an older chart, or rolling back to one.
                None if policy.is_some_and(|p| self.is_from_older_chart(p)) => true,
                None => !self.was_completed(),
            }
        })?;
        Some(format!(
            "the Helm release {} has not written the RelayPolicy {entry} yet, so the current policy stays in force. \
             If Helm has failed, upgrade again or roll back. \
             If the release's chart has no ConfigMap {}, delete that ConfigMap",
            self.release, self.name
        ))
    }

    /// Whether [`COMPLETED_ANNOTATION`] has to be set to the digest now.
    pub fn is_newly_complete(&self, policies: &[RelayPolicy]) -> bool {
        self.manages_policy() && !self.was_completed() && self.incomplete(policies).is_none()
    }

    /// Whether the release has dropped all its entries, and their documents may still be in force.
    /// No retired RelayPolicy need be left to show that, because Helm deletes all but the first.
    pub fn is_newly_emptied(&self) -> bool {
        self.entries.is_empty() && self.completed.is_some() && !self.was_completed()
    }

    /// Whether the release created `policy` and no longer lists it.
    pub fn retires(&self, policy: &RelayPolicy) -> bool {
        // Installing only the operator must not remove the policy that an uninstall has left.
        let is_adopted = self.manages_policy() || policy.creation_timestamp() >= self.created;
        // Only a rollback creates a RelayPolicy of an older chart after the inventory's last change.
        let is_rolled_back = policy.creation_timestamp() > self.modified;
        let is_ours = self.reference_in(policy).is_some() || (self.is_from_older_chart(policy) && !is_rolled_back);
        is_adopted && is_ours && !self.entries.contains(&policy.name_any())
    }

    /// Whether the release has had a cluster or entries since the inventory was created.
    pub fn manages_policy(&self) -> bool {
        self.cluster.is_some() || self.completed.is_some()
    }

    fn was_completed(&self) -> bool {
        self.completed.as_ref() == Some(&self.digest)
    }

    fn reference_in(&self, policy: &RelayPolicy) -> Option<ReleaseRef> {
        let reference = reference_of(policy);
        reference.filter(|r| r.inventory == self.name && r.entry == policy.name_any())
    }

    /// Whether the release created `policy` with a chart that had no inventory. The RelayPolicies
    /// of a parent chart and of `helm test` are no entries.
    fn is_from_older_chart(&self, policy: &RelayPolicy) -> bool {
        let annotations = policy.annotations();
        let chart = policy.labels().get("helm.sh/chart");
        let version = chart.and_then(|c| c.strip_prefix(&self.chart)?.strip_prefix('-'));
        reference_of(policy).is_none()
            && version.is_some_and(|v| v.starts_with("0."))
            && annotations.get("meta.helm.sh/release-name") == Some(&self.release)
            && !annotations.contains_key("helm.sh/hook")
    }
}

fn reference_of(policy: &RelayPolicy) -> Option<ReleaseRef> {
    let annotated = || serde_json::from_str(policy.annotations().get(RELEASE_ANNOTATION)?).ok();
    policy.spec.release.clone().or_else(annotated)
}
