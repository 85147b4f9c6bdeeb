//! Builds the desired Kubernetes objects of a RelayCluster. Secrets are not included, because this
//! pure crate does not handle keys.
//!
//! The output is deterministic, so applying it twice changes nothing. The control plane's pod
//! template must not depend on the number of nodes, their ordinals, or whether the cluster is
//! bootstrapped. Otherwise adding one node would restart all of them.
mod backup;
mod backup_job;
mod config;
mod console;
mod control;
mod disruption;
mod files;
mod issuing;
mod monitoring;
mod network;
mod pod;
mod relay;
mod restore;
mod s3;
mod scaling;
mod services;
mod telemetry;
mod template;
#[cfg(test)]
mod tests;

pub use relay::selector as relay_selector;
pub use restore::job as restore_job;

pub(crate) use config::yaml;

use crate::{
    ValidCluster,
    names::{self, Names},
    plan::Plan,
};
use k8s_openapi::{
    api::{
        apps::v1::{Deployment, StatefulSet},
        autoscaling::v2::HorizontalPodAutoscaler,
        batch::v1::CronJob,
        core::v1::{ConfigMap, Service, ServiceAccount},
        networking::v1::NetworkPolicy,
        policy::v1::PodDisruptionBudget,
    },
    apimachinery::pkg::apis::meta::v1::{LabelSelector, ObjectMeta, OwnerReference},
};
use kube::{
    Resource,
    core::{ApiResource, DynamicObject, GroupVersionKind, TypeMeta},
};
use sealane_crd::{GROUP, VERSION};
use serde::Serialize;
use std::collections::BTreeMap;

/// Which optional APIs the server has.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Apis {
    /// `monitoring.coreos.com/v1` PodMonitor.
    pub pod_monitor: bool,
    /// `cert-manager.io/v1` Certificate.
    pub cert_manager: bool,
}

/// The inputs from which the objects are built.
#[derive(Debug, Clone)]
pub struct BuildInput<'a> {
    /// The validated RelayCluster.
    pub cluster: &'a ValidCluster,
    /// `spec.replicas` of the StatefulSet.
    pub control_replicas: u32,
    /// The number of control-plane ordinals that get a configuration file.
    pub ordinals: u32,
    /// Size in the StatefulSet's volume template.
    pub storage: &'a str,
    /// The image of the relay nodes, which may lag behind during an upgrade. The control plane
    /// always uses the spec's image.
    pub relay_image: &'a str,
    /// Whether the Raft cluster has been bootstrapped.
    pub bootstrapped: bool,
    /// Whether the Secret [`Names::volume_key`] exists, so that the volumes are encrypted.
    pub encrypted: bool,
    /// The optional APIs that the server has.
    pub apis: Apis,
    /// The API server's issuer, if `relay.serviceAccountLogin` is set.
    pub token_issuer: Option<&'a TokenIssuer>,
}

/// The issuer of the tokens of ServiceAccounts.
#[derive(Debug, Clone)]
pub struct TokenIssuer {
    /// The claim `iss` of its tokens.
    pub name: String,
    /// Its public keys, as a JSON Web Key Set.
    pub keys: String,
}

impl Plan {
    /// Returns the input for [`build`] that carries out this plan.
    pub fn build_input<'a>(&'a self, cluster: &'a ValidCluster, apis: Apis, encrypted: bool) -> BuildInput<'a> {
        BuildInput {
            cluster,
            control_replicas: self.control_replicas,
            ordinals: self.ordinals,
            storage: &self.storage,
            relay_image: &self.relay_image,
            bootstrapped: self.bootstrapped,
            encrypted,
            apis,
            token_issuer: None,
        }
    }
}

/// All objects that a RelayCluster owns, except Secrets.
#[derive(Debug, Clone, PartialEq)]
pub struct Children {
    /// One account per component. None has access to the Kubernetes API.
    pub service_accounts: Vec<ServiceAccount>,
    /// The configuration files of the components.
    pub config_maps: Vec<ConfigMap>,
    /// The control plane's headless and client Services, the SMTP Service, and those of the trace
    /// log and the console if the spec asks for them.
    pub services: Vec<Service>,
    /// A default-deny policy, and one allowing policy per component.
    pub network_policies: Vec<NetworkPolicy>,
    /// One budget per component.
    pub disruption_budgets: Vec<PodDisruptionBudget>,
    /// The control plane's StatefulSet.
    pub stateful_set: StatefulSet,
    /// The relay nodes' Deployment.
    pub deployment: Deployment,
    /// The relay nodes' autoscaler, if the spec asks for one.
    pub autoscaler: Option<HorizontalPodAutoscaler>,
    /// The backups' CronJob, if the spec asks for one.
    pub cron_job: Option<CronJob>,
    /// The console's Deployment, if the spec asks for one.
    pub console: Option<Deployment>,
    /// PodMonitors and cert-manager's Certificates.
    pub others: Vec<DynamicObject>,
}

/// Builds all objects of a RelayCluster.
pub fn build(i: &BuildInput<'_>) -> Children {
    let backup = i.cluster.spec().backup.as_ref();
    let console = i.cluster.spec().console.as_ref();
    Children {
        service_accounts: [names::CONTROL, names::RELAY]
            .into_iter()
            .chain(backup.map(|_| names::BACKUP))
            .chain(i.cluster.active_restore().map(|_| names::RESTORE))
            .chain(console.map(|_| names::CONSOLE))
            .map(|part| pod::service_account(i.cluster, part))
            .collect(),
        config_maps: [config::control_map(i), config::relay_map(i)]
            .into_iter()
            .chain(config::token_keys_map(i))
            .chain(console.map(|c| console::config_map(i, c)))
            .collect(),
        services: services::all(i.cluster),
        network_policies: network::all(i.cluster),
        disruption_budgets: disruption::all(i.cluster),
        stateful_set: control::stateful_set(i),
        deployment: relay::deployment(i),
        autoscaler: scaling::autoscaler(i.cluster),
        cron_job: backup.map(|b| backup::cron_job(i, b)),
        console: console.map(|c| console::deployment(i, c)),
        others: issuing::certificates(i).into_iter().chain(monitoring::pod_monitor(i)).collect(),
    }
}

impl Children {
    /// Returns all objects, in the order in which they are applied.
    pub fn objects(&self) -> Vec<DynamicObject> {
        let mut all = Vec::new();
        let Self {
            service_accounts,
            config_maps,
            services,
            network_policies,
            disruption_budgets,
            stateful_set,
            deployment,
            autoscaler,
            cron_job,
            console,
            others,
        } = self;
        all.extend(service_accounts.iter().map(dynamic));
        all.extend(config_maps.iter().map(dynamic));
        all.extend(services.iter().map(dynamic));
        all.extend(network_policies.iter().map(dynamic));
        all.extend(disruption_budgets.iter().map(dynamic));
        all.extend(others.iter().cloned());
        all.push(dynamic(stateful_set));
        all.push(dynamic(deployment));
        all.extend(autoscaler.iter().map(dynamic));
        all.extend(cron_job.iter().map(dynamic));
        all.extend(console.iter().map(dynamic));
        all
    }

    /// Returns [`Self::objects`] without the relay nodes, the console and the scheduled backups,
    /// which must not use the control plane before a restore has ended.
    pub fn objects_during_restore(&self) -> Vec<DynamicObject> {
        const CLIENTS: [&str; 3] = ["Deployment", "HorizontalPodAutoscaler", "CronJob"];
        let mut all = self.objects();
        all.retain(|o| !o.types.iter().any(|t| CLIENTS.contains(&t.kind.as_str())));
        all
    }
}

/// Returns the kinds that a RelayCluster may own, with the optional APIs last. Owned objects of
/// these kinds that [`Children::objects`] no longer lists must be deleted.
pub fn kinds(apis: Apis) -> Vec<ApiResource> {
    let mut all = vec![
        ApiResource::erase::<ServiceAccount>(&()),
        ApiResource::erase::<ConfigMap>(&()),
        ApiResource::erase::<Service>(&()),
        ApiResource::erase::<NetworkPolicy>(&()),
        ApiResource::erase::<PodDisruptionBudget>(&()),
        ApiResource::erase::<StatefulSet>(&()),
        ApiResource::erase::<Deployment>(&()),
        ApiResource::erase::<HorizontalPodAutoscaler>(&()),
    ];
    if apis.cert_manager {
        all.push(certificate_api());
    }
    if apis.pod_monitor {
        all.push(pod_monitor_api());
    }
    all
}

/// Returns the API resource of CronJob. [`kinds`] leaves it out, so that the operator needs no
/// permission for it unless a cluster has backups.
pub fn cron_job_api() -> ApiResource {
    ApiResource::erase::<CronJob>(&())
}

/// Returns the API resource of cert-manager's Certificate.
pub fn certificate_api() -> ApiResource {
    ApiResource::from_gvk_with_plural(&GroupVersionKind::gvk("cert-manager.io", "v1", "Certificate"), "certificates")
}

/// Returns the API resource of the Prometheus operator's PodMonitor.
pub fn pod_monitor_api() -> ApiResource {
    ApiResource::from_gvk_with_plural(
        &GroupVersionKind::gvk("monitoring.coreos.com", "v1", "PodMonitor"),
        "podmonitors",
    )
}

fn dynamic<K: Resource<DynamicType = ()> + Serialize>(object: &K) -> DynamicObject {
    let value = serde_json::to_value(object).expect("objects of the API are JSON");
    let mut read: DynamicObject = serde_json::from_value(value).expect("every object has metadata");
    read.types = Some(TypeMeta { api_version: K::api_version(&()).into_owned(), kind: K::kind(&()).into_owned() });
    if let Some(fields) = read.data.as_object_mut() {
        fields.remove("apiVersion");
        fields.remove("kind");
    }
    read
}

/// Returns the labels for all objects of the component `part`.
fn labels(n: &Names, part: &str) -> BTreeMap<String, String> {
    let mut all = selector_labels(n, part);
    for (key, value) in [names::MANAGED_BY, (names::CLUSTER_LABEL, n.cluster())] {
        all.insert(key.to_owned(), value.to_owned());
    }
    all
}

/// Returns the labels that select a component's pods. They must never change, because selectors are
/// immutable.
fn selector_labels(n: &Names, part: &str) -> BTreeMap<String, String> {
    [(names::LABEL_NAME, names::PRODUCT), (names::LABEL_INSTANCE, n.cluster()), (names::LABEL_COMPONENT, part)]
        .map(|(key, value)| (key.to_owned(), value.to_owned()))
        .into()
}

fn selector(n: &Names, part: &str) -> LabelSelector {
    LabelSelector { match_labels: Some(selector_labels(n, part)), match_expressions: None }
}

fn owner(c: &ValidCluster) -> OwnerReference {
    OwnerReference {
        api_version: format!("{GROUP}/{VERSION}"),
        kind: "RelayCluster".to_owned(),
        name: c.names().cluster().to_owned(),
        uid: c.uid().to_owned(),
        controller: Some(true),
        block_owner_deletion: Some(true),
    }
}

/// Returns the metadata of an object that is owned by the RelayCluster and deleted with it.
fn meta(c: &ValidCluster, name: String, part: &str) -> ObjectMeta {
    ObjectMeta {
        name: Some(name),
        namespace: Some(c.names().namespace().to_owned()),
        labels: Some(labels(c.names(), part)),
        owner_references: Some(vec![owner(c)]),
        ..ObjectMeta::default()
    }
}

/// Returns the metadata of a certificate Secret. A `kept` Secret has no owner and outlives the
/// RelayCluster, so that a new RelayCluster of the same name can reuse the CA with the retained
/// volumes.
pub fn secret_meta(c: &ValidCluster, name: String, kept: bool) -> ObjectMeta {
    let mut m = meta(c, name, names::CERTIFICATES);
    if kept {
        m.owner_references = None;
        if let Some(labels) = &mut m.labels {
            labels.insert(names::LABEL_KEEP.to_owned(), "true".to_owned());
        }
        let (key, value) = names::NOT_PRUNED;
        m.annotations = Some(BTreeMap::from([(key.to_owned(), value.to_owned())]));
    }
    m
}
