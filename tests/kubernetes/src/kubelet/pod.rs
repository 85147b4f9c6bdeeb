//! A pod that is bound to this machine.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use nix::sys::signal::Signal;
use serde_json::Value;

use super::container::{Container, Probe, now};
use super::{KubeletContext, log_folder, path, status};
use crate::addresses::{Directory, Name};
use crate::manifests::{items, text};
use sealane_tests::process::Spec;

/// The mount path for temporary files. It is passed as `TMPDIR` instead of being rewritten, because
/// local paths may begin with it too.
const SCRATCH: &str = "/tmp";

/// The progress of a deleted pod's shutdown.
#[derive(Debug)]
struct Stopping {
    since: Instant,
    sigterm_sent: bool,
}

/// A pod and its processes.
#[derive(Debug)]
pub(super) struct LocalPod {
    pub(super) name: Name,
    folder: PathBuf,
    /// Each mount path in the containers, with its local folder.
    mounts: Vec<(String, PathBuf)>,
    /// Container ports.
    ports: Vec<u16>,
    pub(super) containers: Vec<Container>,
    /// The uid and resource version of the Secret or ConfigMap behind each volume.
    versions: BTreeMap<String, String>,
    pub(super) mounted_at: Option<Instant>,
    again: bool,
    stopping: Option<Stopping>,
    pub(super) began: String,
    pub(super) ready_since: String,
    /// The status that was written last.
    last_status: Value,
}

impl LocalPod {
    pub(super) fn new(context: &KubeletContext, pod: &Value) -> Result<Self> {
        ensure!(items(pod, "/spec/initContainers").next().is_none(), "init containers are not known here");
        let name = super::name(pod);
        let folder = context.root.join("pods").join(text(pod, "/metadata/uid"));
        fs::create_dir_all(&folder)?;
        fs::create_dir_all(log_folder(&context.root))?;
        let mut mounts = Vec::new();
        let mut ports = Vec::new();
        for container in items(pod, "/spec/containers") {
            for mount in items(container, "/volumeMounts") {
                ensure!(mount.get("subPath").is_none(), "subPath is not known here: {mount}");
                let host_path = folder.join("volumes").join(text(mount, "/name"));
                mounts.push((text(mount, "/mountPath").to_owned(), host_path));
            }
            ports.extend(items(container, "/ports").filter_map(|p| super::number(p, "/containerPort")));
        }
        let mut local = Self {
            name,
            folder,
            mounts,
            ports,
            containers: Vec::new(),
            versions: BTreeMap::new(),
            mounted_at: None,
            again: !matches!(text(pod, "/spec/restartPolicy"), "Never" | "OnFailure"),
            stopping: None,
            began: now(),
            ready_since: now(),
            last_status: Value::Null,
        };
        for container in items(pod, "/spec/containers") {
            let made = local.container(context, pod, container)?;
            local.containers.push(made);
        }
        Ok(local)
    }

    fn container(&self, context: &KubeletContext, pod: &Value, container: &Value) -> Result<Container> {
        let name = text(container, "/name");
        let command = container.pointer("/command/0").and_then(Value::as_str);
        let command = command.context("no command: what an image would start is not known here")?;
        let program = Path::new(command).file_name().context("command")?;
        let program = context.binaries.join(program);
        ensure!(program.is_file(), "{} is not built", program.display());
        let mut environment: Vec<(String, String)> = Vec::new();
        for variable in items(container, "/env") {
            let key = text(variable, "/name").to_owned();
            let value = match variable.pointer("/valueFrom") {
                None => self.expand(context, text(variable, "/value"), &environment)?,
                Some(from) => match text(from, "/fieldRef/fieldPath") {
                    "metadata.name" => self.name.1.clone(),
                    "metadata.namespace" => self.name.0.clone(),
                    "metadata.uid" => text(pod, "/metadata/uid").to_owned(),
                    "metadata.labels['topology.kubernetes.io/zone']" => {
                        text(pod, "/metadata/labels/topology.kubernetes.io~1zone").to_owned()
                    }
                    "spec.nodeName" => text(pod, "/spec/nodeName").to_owned(),
                    _ => bail!("a variable from where it is not known here: {variable}"),
                },
            };
            environment.push((key, value));
        }
        let args = items(container, "/args").filter_map(Value::as_str);
        let args = args.map(|arg| self.expand(context, arg, &environment)).collect::<Result<Vec<_>>>()?;
        if let Some((_, host_path)) = self.mounts.iter().find(|(path, _)| path == SCRATCH) {
            environment.push(("TMPDIR".to_owned(), host_path.display().to_string()));
        }
        environment.push(("KUBECONFIG".to_owned(), self.kubeconfig().display().to_string()));
        let spec = Spec {
            name: format!("{}/{name}", self.name.1),
            program,
            args,
            namespace: None,
            environment,
            folder: self.folder.clone(),
            log: log_folder(&context.root).join(format!("{}.{}.{name}.log", self.name.0, self.name.1)),
        };
        let probe = self.probe_of(context, container)?;
        Ok(Container::new(name.to_owned(), text(container, "/image").to_owned(), spec, probe))
    }

    fn probe_of(&self, context: &KubeletContext, container: &Value) -> Result<Probe> {
        let Some(probe) = container.pointer("/readinessProbe") else {
            return Ok(Probe::None);
        };
        let port = probe.pointer("/httpGet/port").or_else(|| probe.pointer("/tcpSocket/port"));
        let port = match port {
            Some(Value::String(name)) => {
                let named = items(container, "/ports").find(|p| text(p, "/name") == name);
                named.and_then(|p| super::number(p, "/containerPort"))
            }
            Some(number) => number.as_u64().and_then(|n| n.try_into().ok()),
            None => None,
        };
        let port = port.with_context(|| format!("a probe that is not known here: {probe}"))?;
        let address = context.directory.pod(&self.name.0, &self.name.1, port)?;
        Ok(match probe.pointer("/httpGet/path").and_then(Value::as_str) {
            Some(path) => Probe::Http(address, path.to_owned()),
            None => Probe::Tcp(address),
        })
    }

    /// Expands `$(VARIABLE)` references in a value, and rewrites its addresses and paths.
    fn expand(&self, context: &KubeletContext, value: &str, environment: &[(String, String)]) -> Result<String> {
        let mut value = value.to_owned();
        for (key, is) in environment {
            value = value.replace(&format!("$({key})"), is);
        }
        self.rewrite(&context.directory, &value)
    }

    /// Replaces the pod's addresses and mount paths in `value` with local ones.
    pub(super) fn rewrite(&self, directory: &Directory, value: &str) -> Result<String> {
        let mut value = directory.rewrite(value, &self.name, &self.ports)?;
        for (path, host_path) in self.mounts.iter().filter(|(path, _)| path != SCRATCH) {
            value = value.replace(&format!("{path}/"), &format!("{}/", host_path.display()));
        }
        Ok(value)
    }

    pub(super) fn volume(&self, name: &str) -> PathBuf {
        self.folder.join("volumes").join(name)
    }

    pub(super) fn kubeconfig(&self) -> PathBuf {
        self.folder.join("kubeconfig")
    }

    /// Records the version of a volume's source object, and returns whether it has changed.
    pub(super) fn has_changed(&mut self, volume: &str, object: &Value) -> bool {
        let version = format!("{} {}", text(object, "/metadata/uid"), text(object, "/metadata/resourceVersion"));
        self.versions.insert(volume.to_owned(), version.clone()) != Some(version)
    }

    pub(super) fn runs(&self) -> bool {
        self.containers.iter().any(|c| c.running.is_some())
    }

    pub(super) fn is_ready(&self) -> bool {
        !self.containers.is_empty() && self.containers.iter().all(|c| c.ready)
    }

    /// Whether a process that exits will be restarted.
    pub(super) fn starts_again(&self) -> bool {
        self.again && self.stopping.is_none()
    }

    pub(super) fn keep_running(&mut self) -> Result<()> {
        let again = self.again;
        self.containers.iter_mut().try_for_each(|c| c.keep_running(again))
    }

    /// Sends SIGKILL to all containers. Returns false if none was running.
    pub(super) fn kill(&mut self) -> bool {
        let runs = self.runs();
        for container in &self.containers {
            container.signal(Signal::SIGKILL);
        }
        runs
    }

    /// Advances the shutdown, and returns true once all processes have exited.
    pub(super) fn stop(&mut self, pod: &Value, grace: Duration) -> bool {
        let now = Instant::now();
        let stopping = self.stopping.get_or_insert(Stopping { since: now, sigterm_sent: false });
        let pause = items(pod, "/spec/containers")
            .filter_map(|c| c.pointer("/lifecycle/preStop/sleep/seconds")?.as_u64())
            .max()
            .unwrap_or(0);
        let passed = now.duration_since(stopping.since);
        if !stopping.sigterm_sent && passed >= Duration::from_secs(pause) {
            stopping.sigterm_sent = true;
            for container in &self.containers {
                container.signal(Signal::SIGTERM);
            }
        }
        for container in &mut self.containers {
            if passed >= grace {
                container.signal(Signal::SIGKILL);
            }
            let _looked = container.reap();
        }
        !self.runs()
    }

    pub(super) async fn probe(&mut self) {
        let before = self.is_ready();
        for container in &mut self.containers {
            container.run_probe().await;
        }
        if self.is_ready() != before {
            self.ready_since = now();
        }
    }

    /// Writes the pod's status if it has changed.
    pub(super) async fn update_status(&mut self, context: &KubeletContext, pod: &Value) -> Result<()> {
        let status = status::of(self);
        if status == self.last_status {
            return Ok(());
        }
        let patch = serde_json::json!({ "metadata": { "uid": text(pod, "/metadata/uid") }, "status": status });
        context.api.merge(&format!("{}/status", path(pod)), &patch).await?;
        self.last_status = status;
        Ok(())
    }
}

impl Drop for LocalPod {
    fn drop(&mut self) {
        // Kill the processes first, so that their files are closed before the folder is removed.
        self.containers.clear();
        let _kept_for_nobody = fs::remove_dir_all(&self.folder);
    }
}
