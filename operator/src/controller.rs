//! Schedules reconciliation passes: sets up the watches, maps each change to its cluster, and
//! retries failed passes.
//!
//! Except for RelayPolicies, only metadata is watched. No Secret is thus kept in memory, and an
//! unparsable object fails only its own pass instead of the whole watch. A change of a
//! RelayCluster's status does not trigger a pass, since this process writes it. Child objects are
//! mapped to their cluster by a label.
mod tombstones;

use crate::{
    context::Context,
    failure::Failure,
    policies::{self, ClusterIndex},
    reconcile,
};
use futures_util::{
    Stream, StreamExt, TryStreamExt,
    future::{BoxFuture, ready},
    stream::{self, BoxStream, select_all},
};
use k8s_openapi::{
    NamespaceResourceScope,
    api::{
        apps::v1::{Deployment, StatefulSet},
        core::v1::{ConfigMap, PersistentVolumeClaim, Pod, Secret, Service},
    },
};
use kube::{
    Api, Client, Resource, ResourceExt,
    core::{DeserializeGuard, PartialObjectMeta},
    runtime::{
        PredicateConfig, WatchStreamExt, applier,
        controller::{Action, Config, ReconcileRequest, trigger_self, trigger_with},
        reflector::{ObjectRef, Store, reflector, store},
        watcher,
    },
};
use sealane_crd::{RelayCluster, RelayPolicy};
use sealane_plan::{names, policy::release::INVENTORY_LABEL};
use serde::de::DeserializeOwned;
use std::{
    collections::hash_map::DefaultHasher,
    fmt::Debug,
    hash::{Hash, Hasher},
    sync::Arc,
    time::Duration,
};
use tokio_util::sync::CancellationToken;
use tombstones::Tombstones;

/// Changes within this interval trigger only one pass.
const DEBOUNCE: Duration = Duration::from_millis(300);
/// Maximum number of clusters that are reconciled concurrently.
const CONCURRENCY: u16 = 8;

/// The scope of a watch: one namespace, or all if `None`.
#[derive(Debug, Clone)]
pub(crate) struct Scope(pub(crate) Option<String>);

impl Scope {
    /// Returns one scope per `--namespace` value, or a single cluster-wide scope if there is none.
    pub(crate) fn of(namespaces: &[String]) -> Vec<Self> {
        if namespaces.is_empty() {
            return vec![Self(None)];
        }
        namespaces.iter().map(|n| Self(Some(n.clone()))).collect()
    }

    pub(crate) fn api<K>(&self, client: &Client) -> Api<K>
    where
        K: Resource<DynamicType = (), Scope = NamespaceResourceScope>,
    {
        match &self.0 {
            Some(namespace) => Api::namespaced(client.clone(), namespace),
            None => Api::all(client.clone()),
        }
    }
}

/// The watched metadata of a RelayCluster. A pass reads the full object itself.
pub(crate) type ClusterMeta = PartialObjectMeta<RelayCluster>;
/// The watched metadata of a RelayPolicy, for the controller that finds orphaned policies.
pub(crate) type PolicyMeta = PartialObjectMeta<RelayPolicy>;

type Requests = BoxStream<'static, Result<ReconcileRequest<ClusterMeta>, watcher::Error>>;

/// Hashes the metadata that changes when a user edits or deletes the object, so that status updates
/// can be filtered out.
fn edit_hash<K: Resource>(object: &K) -> Option<u64> {
    let meta = object.meta();
    let mut hasher = DefaultHasher::new();
    meta.generation.hash(&mut hasher);
    meta.finalizers.hash(&mut hasher);
    meta.annotations.hash(&mut hasher);
    meta.deletion_timestamp.is_some().hash(&mut hasher);
    Some(hasher.finish())
}

/// The cluster that a child belongs to, by its label.
fn cluster_of<K: Resource>(child: &K) -> Option<ObjectRef<ClusterMeta>> {
    let name = child.labels().get(names::CLUSTER_LABEL)?;
    Some(ObjectRef::new(name).within(&child.namespace()?))
}

fn children<K>(scope: &Scope, client: &Client) -> Requests
where
    K: Resource<DynamicType = (), Scope = NamespaceResourceScope> + Clone + Debug + DeserializeOwned + Send + 'static,
{
    let api: Api<PartialObjectMeta<K>> = scope.api(client);
    let config = watcher::Config::default().labels(names::CLUSTER_LABEL);
    let changes = watcher(api, config).default_backoff().touched_objects();
    trigger_with::<_, ClusterMeta, _, _>(changes, |child| cluster_of(&child)).boxed()
}

fn from_policies(scope: &Scope, client: &Client) -> Requests {
    let routes = ClusterIndex::default();
    let api = scope.api::<DeserializeGuard<RelayPolicy>>(client);
    let changes = watcher(api, watcher::Config::default())
        .map_ok(policies::marked)
        .default_backoff()
        .touched_objects()
        .predicate_filter(policies::changed, PredicateConfig::default())
        // The cluster of an unparsable policy is unknown, so nothing is triggered. The cluster's
        // periodic pass will find the policy.
        .try_filter_map(|policy| ready(Ok(policy.0.ok())));
    trigger_with::<_, ClusterMeta, _, _>(changes, move |policy| routes.clusters(&policy)).boxed()
}

/// Triggers every cluster in the namespace of a changed inventory, because an empty one names none.
fn from_inventories(scope: &Scope, client: &Client, clusters: Store<ClusterMeta>) -> Requests {
    let api: Api<PartialObjectMeta<ConfigMap>> = scope.api(client);
    let config = watcher::Config::default().labels(INVENTORY_LABEL);
    let changes = watcher(api, config).default_backoff().touched_objects();
    trigger_with::<_, ClusterMeta, _, _>(changes, move |inventory| {
        let mut all = clusters.state();
        all.retain(|cluster| cluster.namespace() == inventory.namespace());
        let all = all.iter().map(|cluster| ObjectRef::from_obj(&**cluster));
        all.collect::<Vec<_>>()
    })
    .boxed()
}

/// Reconciles the clusters of one scope until `stop` is cancelled, and then finishes the running
/// passes.
pub(crate) fn clusters(scope: &Scope, context: Arc<Context>, stop: CancellationToken) -> BoxFuture<'static, ()> {
    let client = &context.client;
    let (reader, writer) = store();
    let mut tombstones = Tombstones::default();
    let stored = reader.clone();
    let own = watcher(scope.api::<ClusterMeta>(client), watcher::Config::default())
        .default_backoff()
        .map_ok(move |event| stream::iter(tombstones.rewrite(event, &stored)).map(Ok::<_, watcher::Error>))
        .try_flatten();
    let own = reflector(writer, own).applied_objects().predicate_filter(edit_hash, PredicateConfig::default());
    let queue = select_all([
        trigger_self::<ClusterMeta, _>(own, ()).boxed(),
        from_policies(scope, client),
        from_inventories(scope, client, reader.clone()),
        children::<StatefulSet>(scope, client),
        children::<Deployment>(scope, client),
        children::<Service>(scope, client),
        children::<ConfigMap>(scope, client),
        children::<Secret>(scope, client),
        children::<Pod>(scope, client),
        children::<PersistentVolumeClaim>(scope, client),
    ]);
    let passes = applier(
        |cluster: Arc<ClusterMeta>, context| Box::pin(reconcile::pass(cluster, context)),
        retry_with_backoff,
        context,
        reader,
        queue.take_until(stop.cancelled_owned()),
        Config::default().debounce(DEBOUNCE).concurrency(CONCURRENCY),
    );
    drain(passes, "RelayCluster")
}

/// Runs the controller that sets the status of RelayPolicies whose cluster does not exist. All
/// other policies get their status from their cluster's pass.
pub(crate) fn orphans(scope: &Scope, context: Arc<Context>, stop: CancellationToken) -> BoxFuture<'static, ()> {
    let (reader, writer) = store();
    let own = watcher(scope.api::<PolicyMeta>(&context.client), watcher::Config::default()).default_backoff();
    let own = reflector(writer, own).applied_objects().predicate_filter(policies::changed, PredicateConfig::default());
    let passes = applier(
        |policy: Arc<PolicyMeta>, context| Box::pin(policies::orphan(policy, context)),
        |policy: Arc<PolicyMeta>, error: &Failure, context: Arc<Context>| {
            tracing::warn!(policy = %policy.name_any(), error = %error, "checking a RelayPolicy failed");
            Action::requeue(context.backoff.failed(&key(&*policy, "RelayPolicy")))
        },
        context,
        reader,
        trigger_self::<PolicyMeta, _>(own, ()).take_until(stop.cancelled_owned()),
        Config::default().debounce(DEBOUNCE).concurrency(CONCURRENCY),
    );
    drain(passes, "RelayPolicy")
}

/// Logs a failed pass, and schedules its retry with backoff.
fn retry_with_backoff(cluster: Arc<ClusterMeta>, error: &Failure, context: Arc<Context>) -> Action {
    let pause = context.backoff.failed(&key(&*cluster, "RelayCluster"));
    let namespace = cluster.namespace().unwrap_or_default();
    tracing::warn!(
        %namespace,
        name = %cluster.name_any(),
        error = %error,
        ?pause,
        "reconciliation failed and will be retried"
    );
    Action::requeue(pause)
}

/// Returns an object's key in [`crate::backoff::Backoff`].
pub(crate) fn key<K: Resource>(object: &K, kind: &str) -> String {
    let namespace = object.namespace().unwrap_or_default();
    format!("{kind}/{namespace}/{}", object.name_any())
}

/// Runs a controller's passes to their end.
pub(crate) fn drain<T, E>(
    passes: impl Stream<Item = Result<T, E>> + Send + 'static,
    kind: &'static str,
) -> BoxFuture<'static, ()>
where
    E: std::error::Error + Send + 'static,
    T: Send + 'static,
{
    Box::pin(passes.for_each(move |pass| async move {
        // The error policy has already logged failed passes. Other errors are routine, such as a
        // deleted object or a restarted watch.
        if let Err(e) = pass {
            tracing::debug!(error = %e, kind, "reconciliation was skipped or failed");
        }
    }))
}
