//! A combined kubelet, scheduler and volume provisioner, which runs Sealane's binaries as the
//! containers of pods.
//!
//! Every pass reads all pods, claims and Services, and reconciles the local processes with them.
//! Like a real kubelet, it sends SIGTERM to a deleted pod after its `preStop` sleep, and SIGKILL at
//! the end of the grace period. It removes the pod object only after the processes have exited.

mod claims;
mod container;
mod pod;
mod status;
mod volumes;

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result};
use serde_json::{Value, json};
use tokio::sync::Mutex;
use tokio::task::JoinHandle;
use tokio::time::sleep;

use super::addresses::{Directory, Name, ReadyPod, Service};
use super::api::Api;
use super::cluster::{Cluster, NODE_NAME};
use super::manifests::{items, text};
use pod::LocalPod;
use sealane_tests::tools;

/// The delay between passes.
const PAUSE: Duration = Duration::from_millis(150);

/// Which pods are run. The others stay pending.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Scope {
    /// All pods.
    Everything,
    /// Only the operator's pods.
    Operator,
}

/// The configuration and services shared by all parts of the kubelet.
#[derive(Debug)]
pub(super) struct KubeletContext {
    pub(super) api: Api,
    /// Folder of the test's Kubernetes.
    pub(super) root: PathBuf,
    /// Folder of our binaries.
    pub(super) binaries: PathBuf,
    pub(super) directory: Directory,
    /// URL of the API server.
    pub(super) server: String,
    /// The API server's CA.
    pub(super) ca: PathBuf,
}

#[derive(Debug, Default)]
struct State {
    /// The pods that run here, by uid.
    pods: BTreeMap<String, LocalPod>,
    /// Folders of volumes, by the uid of their claim.
    volumes: BTreeMap<String, PathBuf>,
    /// The last failure of a pass, so that it is printed once.
    failure: String,
}

/// A running kubelet. Dropping it kills every process that it started.
#[derive(Debug)]
pub struct Kubelet {
    context: Arc<KubeletContext>,
    state: Arc<Mutex<State>>,
    task: JoinHandle<()>,
}

impl Kubelet {
    /// Starts the kubelet, which runs the pods in `scope`.
    ///
    /// # Errors
    /// When our binaries are not built.
    pub fn start(cluster: &Cluster, scope: Scope) -> Result<Self> {
        let context = Arc::new(KubeletContext {
            api: cluster.api.clone(),
            root: cluster.root.clone(),
            binaries: tools::folder()?,
            directory: Directory::default(),
            server: cluster.server.clone(),
            ca: cluster.pki.ca(),
        });
        let state = Arc::new(Mutex::new(State::default()));
        let task = tokio::spawn(run(Arc::clone(&context), Arc::clone(&state), scope));
        Ok(Self { context, state, task })
    }

    /// Returns the loopback addresses of pods and Services.
    #[must_use]
    pub fn directory(&self) -> &Directory {
        &self.context.directory
    }

    /// Sends SIGKILL to a pod's processes, which are then restarted as after any crash. Returns
    /// false if none was running.
    pub async fn kill(&self, namespace: &str, pod: &str) -> bool {
        let mut state = self.state.lock().await;
        let named = |p: &&mut LocalPod| p.name.0 == namespace && p.name.1 == pod;
        state.pods.values_mut().find(named).is_some_and(LocalPod::kill)
    }

    /// Names of the pods of a namespace that have a process here.
    pub async fn running(&self, namespace: &str) -> Vec<String> {
        let state = self.state.lock().await;
        let here = state.pods.values().filter(|p| p.name.0 == namespace && p.runs());
        here.map(|p| p.name.1.clone()).collect()
    }

    /// Stops the kubelet, and kills all its processes.
    pub async fn stop(&self) {
        self.task.abort();
        self.state.lock().await.pods.clear();
    }

    /// Returns the output of all pods that have had this name, across restarts.
    #[must_use]
    pub fn log(&self, namespace: &str, pod: &str) -> String {
        let folder = log_folder(&self.context.root);
        let prefix = format!("{namespace}.{pod}.");
        let files = std::fs::read_dir(folder).into_iter().flatten().flatten();
        files
            .filter(|f| f.file_name().to_string_lossy().starts_with(&prefix))
            .filter_map(|f| std::fs::read_to_string(f.path()).ok())
            .collect()
    }
}

impl Drop for Kubelet {
    fn drop(&mut self) {
        // Aborting the task drops the last reference to the processes, which kills them.
        self.task.abort();
    }
}

pub(super) fn log_folder(root: &Path) -> PathBuf {
    root.join("log")
}

async fn run(context: Arc<KubeletContext>, state: Arc<Mutex<State>>, scope: Scope) {
    loop {
        {
            let mut state = state.lock().await;
            let failure = match pass(&context, &mut state, scope).await {
                Ok(()) => String::new(),
                Err(error) => format!("{error:#}"),
            };
            if !failure.is_empty() && failure != state.failure {
                println!("kubelet: {failure}");
            }
            state.failure = failure;
        }
        sleep(PAUSE).await;
    }
}

async fn pass(context: &KubeletContext, state: &mut State, scope: Scope) -> Result<()> {
    let api = &context.api;
    let claims = api.list("/api/v1/persistentvolumeclaims").await?;
    claims::reconcile(context, &mut state.volumes, &claims).await?;
    let services = api.list("/api/v1/services").await?;
    let pods = api.list("/api/v1/pods").await?;

    let mut failures = Vec::new();
    let mut there = BTreeSet::new();
    let mut ready = Vec::new();
    for pod in pods.iter().filter(|p| in_scope(p, scope)) {
        let uid = text(pod, "/metadata/uid").to_owned();
        there.insert(uid.clone());
        if let Err(error) = reconcile(context, state, pod, &uid).await {
            failures.push(error.context(title(pod)));
        }
        let here = state.pods.get(&uid).is_some_and(LocalPod::is_ready);
        if here && pod.pointer("/metadata/deletionTimestamp").is_none() {
            ready.push(facts(pod));
        }
    }
    // Kill the pods that were force-deleted, which the API server no longer lists.
    state.pods.retain(|uid, _| there.contains(uid));
    context.directory.update(ready, services.iter().map(service).collect());
    match failures.into_iter().next() {
        None => Ok(()),
        Some(first) => Err(first),
    }
}

fn in_scope(pod: &Value, scope: Scope) -> bool {
    scope == Scope::Everything || text(pod, "/metadata/labels/app.kubernetes.io~1name") == "sealane-operator"
}

fn title(pod: &Value) -> String {
    format!("pod {}", text(pod, "/metadata/name"))
}

pub(super) fn path(pod: &Value) -> String {
    format!("/api/v1/namespaces/{}/pods/{}", text(pod, "/metadata/namespace"), text(pod, "/metadata/name"))
}

/// Advances one pod: binds, starts, probes or stops it.
async fn reconcile(context: &KubeletContext, state: &mut State, pod: &Value, uid: &str) -> Result<()> {
    let phase = text(pod, "/status/phase");
    if matches!(phase, "Succeeded" | "Failed") && !state.pods.contains_key(uid) {
        return Ok(());
    }
    let going = pod.pointer("/metadata/deletionTimestamp").is_some();
    if text(pod, "/spec/nodeName").is_empty() {
        // The API server removes an unscheduled pod at once, so its deletion needs no action.
        return if going || !claims::are_bound(pod, &state.volumes, context).await? {
            Ok(())
        } else {
            bind(context, pod).await
        };
    }
    let local = match state.pods.entry(uid.to_owned()) {
        Entry::Occupied(known) => known.into_mut(),
        Entry::Vacant(_) if going => return context.api.delete_now(&path(pod), uid).await,
        Entry::Vacant(free) => free.insert(LocalPod::new(context, pod).context("cannot be run here")?),
    };
    if going {
        let grace = pod.pointer("/metadata/deletionGracePeriodSeconds").and_then(Value::as_u64);
        if local.stop(pod, Duration::from_secs(grace.unwrap_or(30))) {
            context.api.delete_now(&path(pod), uid).await?;
            state.pods.remove(uid);
            return Ok(());
        }
        local.probe().await;
        return local.update_status(context, pod).await;
    }
    let mounted = volumes::mount_all(context, pod, local, &state.volumes).await;
    if local.mounted_at.is_some() {
        // If a Secret or ConfigMap cannot be read, the pod keeps running with the files it has.
        local.keep_running()?;
    }
    local.probe().await;
    local.update_status(context, pod).await?;
    mounted
}

async fn bind(context: &KubeletContext, pod: &Value) -> Result<()> {
    let binding = json!({
        "apiVersion": "v1",
        "kind": "Binding",
        "metadata": { "name": text(pod, "/metadata/name") },
        "target": { "apiVersion": "v1", "kind": "Node", "name": NODE_NAME },
    });
    let path = format!("{}/binding", path(pod));
    context.api.post(&path, &binding).await.map(|_| ())
}

fn strings(object: Option<&Value>) -> BTreeMap<String, String> {
    let pairs = object.and_then(Value::as_object).into_iter().flatten();
    pairs.filter_map(|(key, value)| Some((key.clone(), value.as_str()?.to_owned()))).collect()
}

fn name(object: &Value) -> Name {
    (text(object, "/metadata/namespace").to_owned(), text(object, "/metadata/name").to_owned())
}

fn number(object: &Value, path: &str) -> Option<u16> {
    object.pointer(path)?.as_u64()?.try_into().ok()
}

fn facts(pod: &Value) -> ReadyPod {
    let ports = items(pod, "/spec/containers").flat_map(|c| items(c, "/ports"));
    ReadyPod {
        name: name(pod),
        labels: strings(pod.pointer("/metadata/labels")),
        ports: ports.filter_map(|p| Some((text(p, "/name").to_owned(), number(p, "/containerPort")?))).collect(),
    }
}

fn service(object: &Value) -> (Name, Service) {
    let ports = items(object, "/spec/ports").filter_map(|port| {
        let number = number(port, "/port")?;
        let target = match port.pointer("/targetPort") {
            Some(Value::String(name)) => name.clone(),
            Some(Value::Number(n)) => n.to_string(),
            _ => number.to_string(),
        };
        Some((number, target))
    });
    let service = Service { selector: strings(object.pointer("/spec/selector")), ports: ports.collect() };
    (name(object), service)
}
