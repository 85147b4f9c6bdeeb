//! The static description of a cluster: names, addresses, folders, configuration files and command
//! lines.
//!
//! Shared by the tests and by `make run`. A folder holds everything of one cluster:
//!
//! ```text
//! pki/          the cluster CA and one identity per process
//! keys/         the key of each encrypted volume
//! config/       one YAML file per process, and policy.yaml
//! data/NAME/    a process's data (empty for a relay node)
//! log/NAME.log  a process's output
//! ```

mod files;

use std::collections::BTreeMap;
use std::fs;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::{Command, Output};

use anyhow::{Context, Result};
use serde::{Deserialize, Serialize};

use crate::process::Spec;
use crate::tools;

/// One control-plane node.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct ControlPlane {
    pub name: String,
    pub listen: SocketAddr,
    /// The address that the node advertises, if it differs from `listen`.
    #[serde(default)]
    pub advertise: Option<SocketAddr>,
    pub metrics: SocketAddr,
    /// The path of its network namespace, if it has its own.
    #[serde(default)]
    pub namespace: Option<PathBuf>,
}

impl ControlPlane {
    /// Returns the address at which other processes reach the node.
    #[must_use]
    pub fn reached_at(&self) -> SocketAddr {
        self.advertise.unwrap_or(self.listen)
    }
}

/// One relay node.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Relay {
    pub name: String,
    pub mx: SocketAddr,
    pub submission: SocketAddr,
    pub submissions: SocketAddr,
    /// The HTTPS listener, which is open only in a cluster with pick-up or the HTTP API.
    #[serde(default)]
    pub https: Option<SocketAddr>,
    pub metrics: SocketAddr,
    /// The path of its network namespace, if it has its own.
    #[serde(default)]
    pub namespace: Option<PathBuf>,
}

/// The nodes, paths and settings of one cluster.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Layout {
    /// The folder of the cluster, absolute.
    pub root: PathBuf,
    /// The folder of the binaries.
    pub binaries: PathBuf,
    /// Name of the cluster in its certificates.
    pub cluster: String,
    pub control_planes: Vec<ControlPlane>,
    /// The number of control-plane nodes that start with the cluster. Relay nodes learn of the
    /// others from the cluster.
    #[serde(rename = "founders")]
    pub initial_nodes: usize,
    pub relays: Vec<Relay>,
    pub settings: Settings,
}

/// The settings that differ between clusters.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(default)]
pub struct Settings {
    pub shards: u32,
    /// The replication factor. 1 is used if there are fewer control-plane nodes than this.
    pub replicas: usize,
    /// The lease duration: how long a relay may be unresponsive before its mail goes to another.
    pub lease: String,
    pub drain: String,
    pub body_budget: String,
    pub max_message: String,
    pub connections: u32,
    /// The timeout from the final dot to the reply. `None`: the default.
    pub enqueue_timeout: Option<String>,
    /// OTLP collector, `http://host:port`.
    pub otlp: Option<String>,
    /// Extra YAML lines for the section `telemetry` of all nodes.
    pub telemetry_lines: String,
    pub log_filter: String,
    /// Whether each process gets its own wall clock, which tests can skew.
    pub clocks: bool,
    /// If set, all relay nodes share the certificate of this name, and get their own names from the
    /// command line.
    pub relay_group: Option<String>,
    /// Extra YAML lines for the listeners of relay nodes.
    pub listener_lines: String,
    /// Extra YAML lines for the configuration of control-plane nodes, by node name.
    pub control_lines: BTreeMap<String, String>,
    /// Extra YAML lines for the configuration of relay nodes. The default disables the DNS checks
    /// of senders.
    pub relay_lines: String,
    /// Whether relay nodes look up the sender domains of unauthenticated clients in DNS. Most tests
    /// have no name server.
    pub sender_domains: bool,
    /// Whether each control-plane node encrypts its volume, with a key of its own.
    pub encryption: bool,
    /// The section `history` of control-plane nodes, as a YAML mapping. `None`: the defaults.
    pub history: Option<String>,
    /// `raft.keepEntries` of control-plane nodes. `None`: the default.
    pub keep_entries: Option<u64>,
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            shards: 8,
            replicas: 3,
            lease: "10s".to_owned(),
            drain: "10s".to_owned(),
            body_budget: "256MiB".to_owned(),
            max_message: "64MiB".to_owned(),
            connections: 1000,
            enqueue_timeout: None,
            otlp: None,
            telemetry_lines: String::new(),
            log_filter: "info,openraft=error".to_owned(),
            clocks: false,
            relay_group: None,
            listener_lines: String::new(),
            control_lines: BTreeMap::new(),
            relay_lines: "checks: { senders: false }\n".to_owned(),
            sender_domains: false,
            encryption: false,
            history: None,
            keep_entries: None,
        }
    }
}

impl Layout {
    /// `host:port` of every control-plane node, separated by commas.
    #[must_use]
    pub fn control_addresses(&self) -> String {
        joined(self.control_planes.iter().map(|node| node.listen))
    }

    /// Returns the base URL of pick-up links, which is that of the first relay node's HTTPS port.
    #[must_use]
    pub fn pickup_url(&self) -> Option<String> {
        let address = self.relays.first()?.https?;
        Some(if address.ip().is_unspecified() {
            format!("https://localhost:{}", address.port())
        } else {
            format!("https://{address}")
        })
    }

    /// Returns the base URL of the HTTP API at the first relay node, whose certificate is from
    /// [`Self::ca`].
    #[must_use]
    pub fn api_url(&self) -> Option<String> {
        self.pickup_url()
    }

    /// Returns the effective replication factor.
    #[must_use]
    pub fn replicas(&self) -> usize {
        let wanted = self.settings.replicas;
        if self.control_planes.len() >= wanted { wanted } else { 1 }
    }

    /// Control-plane nodes that join later.
    pub fn later(&self) -> impl Iterator<Item = &ControlPlane> {
        self.control_planes.iter().skip(self.initial_nodes)
    }

    #[must_use]
    pub fn ca(&self) -> PathBuf {
        self.root.join("pki").join("ca.crt")
    }

    #[must_use]
    pub fn certificate(&self, name: &str) -> PathBuf {
        self.root.join("pki").join(format!("{name}.crt"))
    }

    #[must_use]
    pub fn key(&self, name: &str) -> PathBuf {
        self.root.join("pki").join(format!("{name}.key"))
    }

    #[must_use]
    pub fn config(&self, name: &str) -> PathBuf {
        self.root.join("config").join(format!("{name}.yaml"))
    }

    #[must_use]
    pub fn volume_key(&self, name: &str) -> PathBuf {
        self.root.join("keys").join(format!("{name}.key"))
    }

    #[must_use]
    pub fn data(&self, name: &str) -> PathBuf {
        self.root.join("data").join(name)
    }

    #[must_use]
    pub fn log(&self, name: &str) -> PathBuf {
        self.root.join("log").join(format!("{name}.log"))
    }

    /// Returns the path of the file that holds a process's clock offset.
    #[must_use]
    pub fn clock(&self, name: &str) -> PathBuf {
        self.root.join("clock").join(name)
    }

    /// Returns the path of the library that applies these offsets. Tests compile it.
    #[must_use]
    pub fn clock_library(&self) -> PathBuf {
        self.clock("clock.so")
    }

    /// Returns the environment variables that make a process follow the clock of `name`.
    #[must_use]
    pub fn clock_environment(&self, name: &str) -> Vec<(String, String)> {
        let pair = |name: &str, path: PathBuf| (name.to_owned(), path.display().to_string());
        vec![pair("LD_PRELOAD", self.clock_library()), pair("TEST_CLOCK", self.clock(name))]
    }

    #[must_use]
    pub fn sealane(&self) -> PathBuf {
        self.binaries.join("sealane")
    }

    /// Names of all processes of the product, control plane first.
    #[must_use]
    pub fn names(&self) -> Vec<String> {
        self.control_planes
            .iter()
            .map(|node| node.name.clone())
            .chain(self.relays.iter().map(|node| node.name.clone()))
            .collect()
    }

    /// How a process of the product is started.
    ///
    /// # Errors
    /// When the name is not one of this cluster.
    pub fn spec(&self, name: &str) -> Result<Spec> {
        let control = self.control_planes.iter().find(|node| node.name == name);
        let relay = self.relays.iter().find(|node| node.name == name);
        let (binary, namespace) = if let Some(node) = control {
            ("control-plane", &node.namespace)
        } else if let Some(node) = relay {
            ("relay-node", &node.namespace)
        } else {
            anyhow::bail!("no process is called {name}; there are {}", self.names().join(", "));
        };
        let mut args = vec!["--config".to_owned(), self.config(name).display().to_string()];
        if relay.is_some() && self.settings.relay_group.is_some() {
            args.extend(["--name".to_owned(), name.to_owned()]);
        }
        Ok(Spec {
            name: name.to_owned(),
            namespace: namespace.clone(),
            environment: if self.settings.clocks { self.clock_environment(name) } else { Vec::new() },
            program: self.binaries.join(binary),
            args,
            folder: self.data(name),
            log: self.log(name),
        })
    }

    /// Address of a process's `/readyz`.
    #[must_use]
    pub fn metrics(&self, name: &str) -> Option<SocketAddr> {
        let control = self.control_planes.iter().map(|node| (&node.name, node.metrics));
        let relays = self.relays.iter().map(|node| (&node.name, node.metrics));
        control.chain(relays).find(|(one, _)| *one == name).map(|(_, address)| address)
    }

    /// The admin CLI with this cluster's addresses and the admin identity.
    #[must_use]
    pub fn admin(&self) -> Command {
        self.cli_as("admin")
    }

    /// The admin CLI with another identity of `pki/`.
    #[must_use]
    pub fn cli_as(&self, identity: &str) -> Command {
        let mut command = Command::new(self.sealane());
        command
            .env("SEALANE_CONTROL", self.control_addresses())
            .env("SEALANE_CERT", self.certificate(identity))
            .env("SEALANE_KEY", self.key(identity))
            .env("SEALANE_CA", self.ca())
            .env("XDG_STATE_HOME", self.root.join("state").join(identity));
        command
    }

    /// Runs the admin CLI and returns its JSON output.
    ///
    /// # Errors
    /// When it fails or does not print JSON.
    pub fn admin_json(&self, args: &[&str]) -> Result<serde_json::Value> {
        let output = tools::run(self.admin().args(args).args(["-o", "json"]))?;
        serde_json::from_slice(&output.stdout)
            .with_context(|| format!("{args:?} printed no JSON: {}", String::from_utf8_lossy(&output.stdout)))
    }

    /// Writes `text` to `config/policy.yaml` and applies it.
    ///
    /// # Errors
    /// When the cluster refuses it.
    pub fn apply_policy(&self, text: &str) -> Result<Output> {
        let file = self.root.join("config").join("policy.yaml");
        fs::write(&file, text)?;
        tools::run(self.admin().args(["policy", "apply", "-f"]).arg(&file))
    }
}

/// Returns a random key, as a line of a key file.
#[must_use]
pub fn new_volume_key() -> String {
    data_encoding::HEXLOWER.encode(&rand::random::<[u8; 32]>()) + "\n"
}

/// File stem of a relay's certificate for SMTP clients.
#[must_use]
pub fn public(name: &str) -> String {
    format!("{name}-smtp")
}

fn joined(addresses: impl Iterator<Item = SocketAddr>) -> String {
    addresses.map(|address| address.to_string()).collect::<Vec<_>>().join(",")
}
