//! Writes the statuses of both resources, skipping writes that would change nothing.
mod cluster;

pub(crate) use cluster::{StatusInput, members, of_cluster};

use crate::{context::Context, events::CONTROLLER, failure::Failure};
use k8s_openapi::{NamespaceResourceScope, apimachinery::pkg::apis::meta::v1::Condition, jiff::Timestamp};
use kube::{
    Api, Resource, ResourceExt,
    api::{Patch, PatchParams},
};
use sealane_crd::{RelayCluster, RelayClusterStatus};
use sealane_plan::conditions::{self, DesiredCondition};
use serde::{Serialize, de::DeserializeOwned};
use serde_json::json;
use std::fmt::Debug;

/// Merges `new` into the `old` conditions, using the object's generation and the current time.
pub(crate) fn conditions<K: Resource>(object: &K, old: &[Condition], new: &[DesiredCondition]) -> Vec<Condition> {
    let generation = object.meta().generation.unwrap_or(0);
    conditions::update(old, new, generation, Timestamp::now())
}

/// Sets a condition that only some clusters have. If `wanted` is `None`, removes it and its metric.
pub(crate) fn set(
    context: &Context,
    cluster: &RelayCluster,
    status: &mut RelayClusterStatus,
    type_: &'static str,
    wanted: Option<DesiredCondition>,
) {
    if let Some(wanted) = wanted {
        status.conditions = conditions(cluster, &status.conditions, &[wanted]);
    } else {
        status.conditions.retain(|c| c.type_ != type_);
        let namespace = cluster.namespace().unwrap_or_default();
        context.metrics.forget(&namespace, &cluster.name_any(), &[type_]);
    }
}

/// Writes `new` as the status of `object`, unless it equals `old`. It is not an error if the object
/// has been deleted.
pub(crate) async fn write<K, S>(context: &Context, object: &K, old: &S, new: &S) -> Result<(), Failure>
where
    K: Resource<DynamicType = (), Scope = NamespaceResourceScope> + Clone + Debug + DeserializeOwned,
    S: Serialize + PartialEq,
{
    if old == new {
        return Ok(());
    }
    let name = object.name_any();
    let patch = json!({
        "apiVersion": K::api_version(&()),
        "kind": K::kind(&()),
        "metadata": { "name": name },
        "status": new,
    });
    let api: Api<K> = Api::namespaced(context.client.clone(), &object.namespace().unwrap_or_default());
    let written = api.patch_status(&name, &PatchParams::apply(CONTROLLER).force(), &Patch::Apply(&patch)).await;
    match written {
        Ok(_) => Ok(()),
        Err(kube::Error::Api(s)) if s.is_not_found() => Ok(()),
        Err(e) => Err(Failure::api(format!("write the status of {} {name}", K::kind(&())))(e)),
    }
}
