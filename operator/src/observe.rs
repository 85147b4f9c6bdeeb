//! Reads the current state for a reconciliation pass. It queries the API server directly and uses
//! no cache, so that a pod that was just deleted is never seen as running.
mod facts;

use crate::{
    certificates::{self, Secrets},
    context::Context,
    control_client::{self, ClusterReplies, ControlPlane},
    failure::Failure,
};
use jiff::Timestamp;
use k8s_openapi::api::{
    apps::v1::{Deployment, StatefulSet},
    core::v1::{PersistentVolumeClaim, Pod},
    events::v1::Event,
};
use kube::{
    Api, Resource, ResourceExt,
    api::{DynamicObject, ListParams},
};
use sealane_crd::RelayCluster;
use sealane_plan::{
    Names, Observed, ValidCluster,
    jobs::JobRuns,
    names,
    observed::{DesiredState, PodFacts, RelayFacts, StatefulSetFacts},
};
use serde::de::DeserializeOwned;

/// Annotation of a RelayCluster: addresses of its control plane, host:port, comma-separated.
/// Followed only with `--allow-endpoint-override`.
pub(crate) const ENDPOINTS: &str = "sealane.io/control-endpoints";

/// Everything that a pass has read from Kubernetes and from the control plane.
#[derive(Debug)]
pub(crate) struct Observation {
    /// The input of the planner.
    pub(crate) observed: Observed,
    /// The control plane's StatefulSet, whose uid is the precondition for deleting it.
    pub(crate) stateful_set: Option<StatefulSet>,
    pub(crate) secrets: Secrets,
    /// A client for the control-plane nodes that answered. `None` if none did, or if the operator
    /// has no identity or addresses yet.
    pub(crate) control: Option<ControlPlane>,
    /// The nodes' merged answers.
    pub(crate) replies: Option<ClusterReplies>,
    /// The relay nodes' pods. They are read only while the cluster has never had a policy.
    pub(crate) relay_pods: Option<Vec<Pod>>,
}

/// Reads the cluster's Kubernetes objects and Secrets, and queries its control plane.
pub(crate) async fn observe(
    context: &Context,
    cluster: &RelayCluster,
    valid: &ValidCluster,
) -> Result<Observation, Failure> {
    let names = valid.names();
    let sets: Api<StatefulSet> = Api::namespaced(context.client.clone(), names.namespace());
    let deployments: Api<Deployment> = Api::namespaced(context.client.clone(), names.namespace());
    let stateful_set =
        sets.get_opt(&names.control()).await.map_err(Failure::api("read the StatefulSet of the control plane"))?;
    let deployment =
        deployments.get_opt(&names.relay()).await.map_err(Failure::api("read the Deployment of relay nodes"))?;
    let pods: Vec<Pod> = list(context, names, names::CONTROL, "list pods of the control plane").await?;
    let volumes: Vec<PersistentVolumeClaim> =
        list(context, names, names::CONTROL, "list volumes of the control plane").await?;
    let secrets = certificates::secrets(context, valid).await?;
    let now = Timestamp::now();
    let pods: Vec<_> = pods.iter().filter_map(|p| facts::pod(names, p, now)).collect();
    let mut set = stateful_set.as_ref().map(facts::stateful_set);
    if let (Some(object), Some(set)) = (&stateful_set, &mut set) {
        set.problem = creation_failure(context, names, object, set.replicas, &pods).await;
    }

    let ordinals = pods.iter().map(|p| p.ordinal);
    let addresses = addresses(context, cluster, names, ordinals);
    let (control, replies) = query_control_plane(context, cluster, names, &secrets, addresses).await;
    let relay_pods = match replies.as_ref().map(|r| r.policy_revision) {
        Some(0) => Some(list(context, names, names::RELAY, "list the relay pods").await?),
        _ => None,
    };
    let status = cluster.status.clone().unwrap_or_default();
    let observed = Observed {
        names: names.clone(),
        wanted: wanted(valid),
        bootstrapped: status.founded,
        cluster_id: status.cluster_id,
        stateful_set: set,
        pods,
        volumes: volumes.iter().filter_map(|v| facts::volume(names, v)).collect(),
        cluster: replies.as_ref().map(facts::cluster),
        relays: deployment.as_ref().map(facts::relays),
    };
    Ok(Observation { observed, stateful_set, secrets, control, replies, relay_pods })
}

/// Returns why a control-plane pod was not created, from the StatefulSet's Events. A StatefulSet
/// has no condition for this.
async fn creation_failure(
    context: &Context,
    names: &Names,
    set: &StatefulSet,
    replicas: u32,
    pods: &[PodFacts],
) -> Option<String> {
    let missing = (0..replicas).filter(|n| !pods.iter().any(|p| p.ordinal == *n));
    let missing: Vec<String> = missing.map(|n| names.control_pod(n)).collect();
    if missing.is_empty() {
        return None;
    }
    let api: Api<Event> = Api::namespaced(context.client.clone(), names.namespace());
    let about = format!("regarding.uid={}", set.uid().unwrap_or_default());
    match api.list(&ListParams::default().fields(&about)).await {
        Ok(events) => missing.iter().find_map(|pod| facts::creation_failure(pod, &events.items)),
        Err(error) => {
            // The Events only improve a status message, so the pass can continue without them.
            tracing::warn!(%error, "cannot read the control plane's Events");
            None
        }
    }
}

/// Extracts the StatefulSet's and the Deployment's facts from the objects that were just applied.
pub(crate) fn workloads(applied: &[DynamicObject]) -> Result<(Option<StatefulSetFacts>, Option<RelayFacts>), Failure> {
    let set = one::<StatefulSet>(applied, names::CONTROL)?;
    let relays = one::<Deployment>(applied, names::RELAY)?;
    Ok((set.as_ref().map(facts::stateful_set), relays.as_ref().map(facts::relays)))
}

/// Finds and parses the only object of kind `K` in the component `part`.
fn one<K>(applied: &[DynamicObject], part: &str) -> Result<Option<K>, Failure>
where
    K: Resource<DynamicType = ()> + DeserializeOwned,
{
    let is = |o: &&DynamicObject| o.types.as_ref().is_some_and(|t| t.kind == K::kind(&()));
    let in_part = |o: &&DynamicObject| o.labels().get(names::LABEL_COMPONENT).is_some_and(|c| c == part);
    let found = applied.iter().filter(in_part).find(is).cloned();
    let parsed = found.map(DynamicObject::try_parse).transpose();
    parsed.map_err(|cause| Failure::Answer { kind: K::kind(&()).into_owned(), cause })
}

/// Lists a component's objects by label, which includes those that the StatefulSet no longer
/// manages.
pub(crate) async fn list<K>(context: &Context, names: &Names, part: &str, doing: &str) -> Result<Vec<K>, Failure>
where
    K: Resource<DynamicType = (), Scope = k8s_openapi::NamespaceResourceScope>
        + Clone
        + std::fmt::Debug
        + DeserializeOwned,
{
    let api: Api<K> = Api::namespaced(context.client.clone(), names.namespace());
    let cluster = names::CLUSTER_LABEL;
    let component = names::LABEL_COMPONENT;
    let chosen = ListParams::default().labels(&format!("{cluster}={},{component}={part}", names.cluster()));
    let found = api.list(&chosen).await.map_err(Failure::api(doing))?;
    Ok(found.items)
}

/// Lists a component's Jobs and their pods.
pub(crate) async fn jobs(context: &Context, names: &Names, part: &str) -> Result<JobRuns, Failure> {
    Ok(JobRuns {
        jobs: list(context, names, part, &format!("list the {part} Jobs")).await?,
        pods: list(context, names, part, &format!("list the {part} pods")).await?,
    })
}

fn wanted(valid: &ValidCluster) -> DesiredState {
    let spec = valid.spec();
    let c = &spec.control_plane;
    DesiredState {
        replicas: c.replicas,
        replication_factor: c.copies,
        shards: c.shards,
        image: spec.image.clone(),
        storage: c.storage.size.clone(),
        on_scale_down: c.on_scale_down,
        paused: spec.paused,
    }
}

/// Returns the control-plane addresses to try: each pod's DNS name, which works even if it is not
/// ready, and the client Service.
fn addresses(
    context: &Context,
    cluster: &RelayCluster,
    names: &Names,
    ordinals: impl Iterator<Item = u32>,
) -> Vec<String> {
    let overridden = cluster.annotations().get(ENDPOINTS);
    if let Some(overridden) = overridden.filter(|_| context.endpoint_override) {
        let each = overridden.split(',').map(str::trim).filter(|a| !a.is_empty());
        return each.map(str::to_owned).collect();
    }
    let mut all: Vec<String> = ordinals.map(|n| names.control_address(n)).collect();
    if !all.is_empty() {
        all.push(names.control_client_address());
    }
    all
}

async fn query_control_plane(
    context: &Context,
    cluster: &RelayCluster,
    names: &Names,
    secrets: &Secrets,
    addresses: Vec<String>,
) -> (Option<ControlPlane>, Option<ClusterReplies>) {
    let Some((certificate, key, ca)) = secrets.operator(names) else {
        return (None, None);
    };
    if addresses.is_empty() {
        return (None, None);
    }
    let identity = match control_client::identity(certificate, key, ca) {
        Ok(i) => i,
        Err(e) => {
            let secret = names.operator_identity();
            tracing::warn!(%secret, error = format!("{e:#}"), "the operator's identity in a cluster cannot be used");
            return (None, None);
        }
    };
    let identity = identity.with_revocations(context.revocations(cluster.uid().unwrap_or_default()));
    let mut control = ControlPlane::new(identity, addresses);
    let (replies, unreachable) = control.query_control_plane().await;
    for (address, why) in &unreachable {
        context.metrics.control_plane_error("Admin");
        tracing::debug!(%address, %why, "a control-plane node did not answer");
    }
    if replies.is_none() && !unreachable.is_empty() {
        let all: Vec<String> = unreachable.iter().map(|(a, why)| format!("{a}: {why}")).collect();
        tracing::info!(
            cluster = names.cluster(),
            namespace = names.namespace(),
            causes = all.join("; "),
            "no control-plane node answers"
        );
    }
    (replies.is_some().then_some(control), replies)
}
