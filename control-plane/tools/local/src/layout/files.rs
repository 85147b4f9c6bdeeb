//! Writes a cluster's folders, certificates and configuration files.

use super::{ControlPlane, Layout, Relay, new_volume_key, public};
use crate::tools;
use anyhow::Result;
use std::fmt::Write;
use std::fs;
use std::os::unix::fs::DirBuilderExt;
use std::path::Path;
use std::process::Command;

impl Layout {
    /// Makes folders, PKI and configuration files.
    ///
    /// # Errors
    /// When a file cannot be written or `sealane pki` fails.
    pub fn write(&self) -> Result<()> {
        for folder in ["config", "data", "log"] {
            fs::create_dir_all(self.root.join(folder))?;
        }
        self.write_pki()?;
        for node in &self.control_planes {
            self.write_control_plane(node)?;
        }
        for node in &self.relays {
            fs::write(self.config(&node.name), self.relay_yaml(node))?;
        }
        Ok(())
    }

    /// Writes the configuration of a control-plane node, and its volume key if it needs one and has
    /// none yet.
    ///
    /// # Errors
    /// When a file cannot be written.
    pub fn write_control_plane(&self, node: &ControlPlane) -> Result<()> {
        let key = self.volume_key(&node.name);
        if self.settings.encryption && !key.exists() {
            let keys = self.root.join("keys");
            fs::DirBuilder::new().recursive(true).mode(0o700).create(keys)?;
            fs::write(key, new_volume_key())?;
        }
        Ok(fs::write(self.config(&node.name), self.control_plane_yaml(node))?)
    }

    fn encryption_yaml(&self, name: &str) -> String {
        if !self.settings.encryption {
            return String::new();
        }
        format!("encryption:\n  keyFile: {}\n", quoted(&self.volume_key(name)))
    }

    fn write_pki(&self) -> Result<()> {
        let dir = self.root.join("pki");
        tools::run(Command::new(self.sealane()).args(["pki", "init", "--cluster", &self.cluster, "--dir"]).arg(&dir))?;
        for node in &self.control_planes {
            self.issue("control", &node.name)?;
        }
        if let Some(group) = &self.settings.relay_group {
            self.issue("relay", group)?;
        }
        for node in &self.relays {
            if self.settings.relay_group.is_none() {
                self.issue("relay", &node.name)?;
            }
            let name = public(&node.name);
            let smtp = format!("{}.{}.example", node.name, self.cluster);
            tools::run(
                Command::new(self.sealane())
                    .args(["pki", "issue", "--public", "--name", &name, "--dns", &smtp, "--dns", "localhost"])
                    .args(["--ip", "127.0.0.1", "--dir"])
                    .arg(&dir),
            )?;
        }
        self.issue("admin", "admin")
    }

    /// Issues a certificate with this role and name from the cluster's CA.
    ///
    /// # Errors
    /// When `sealane pki issue` fails.
    pub fn issue(&self, role: &str, name: &str) -> Result<()> {
        let dir = self.root.join("pki");
        let mut command = Command::new(self.sealane());
        command.args(["pki", "issue", "--role", role, "--name", name, "--dir"]).arg(&dir);
        tools::run(&mut command).map(|_| ())
    }

    fn identity_yaml(&self, name: &str) -> String {
        format!(
            "identity:\n  certificate: {}\n  key: {}\n  ca: {}\n",
            quoted(&self.certificate(name)),
            quoted(&self.key(name)),
            quoted(&self.ca())
        )
    }

    fn telemetry_yaml(&self) -> String {
        let mut text = format!("telemetry:\n  logFormat: text\n  logFilter: {:?}\n", self.settings.log_filter);
        if let Some(endpoint) = &self.settings.otlp {
            let _infallible = writeln!(text, "  otlpEndpoint: {endpoint:?}");
        }
        text + &self.settings.telemetry_lines
    }

    /// Returns the configuration of a control-plane node. The first node bootstraps the cluster.
    #[must_use]
    pub fn control_plane_yaml(&self, node: &ControlPlane) -> String {
        let peers: Vec<String> = self
            .control_planes
            .iter()
            .filter(|other| other.name != node.name)
            .map(|other| format!("\"{}\"", other.reached_at()))
            .collect();
        let bootstrap = self.control_planes.first().is_some_and(|first| first.name == node.name);
        format!(
            "name: {name}\nlisten: \"{listen}\"\nadvertise: \"{advertise}\"\ndataDir: {data}\n\
             hostname: {cluster}.example\nlease: {lease}\nmetricsListen: \"{metrics}\"\n\
             cluster:\n  bootstrap: {bootstrap}\n  peers: [{peers}]\n  shards: {shards}\n  replicas: {replicas}\n\
             {identity}{encryption}{history}{raft}{telemetry}{more}",
            raft = self
                .settings
                .keep_entries
                .map(|entries| format!("raft: {{ keepEntries: {entries} }}\n"))
                .unwrap_or_default(),
            history = self.settings.history.as_ref().map(|section| format!("history: {section}\n")).unwrap_or_default(),
            encryption = self.encryption_yaml(&node.name),
            more = self.settings.control_lines.get(&node.name).map_or("", String::as_str),
            name = node.name,
            listen = node.listen,
            advertise = node.reached_at(),
            data = quoted(&self.data(&node.name)),
            cluster = self.cluster,
            lease = self.settings.lease,
            metrics = node.metrics,
            peers = peers.join(", "),
            shards = self.settings.shards,
            replicas = self.replicas(),
            identity = self.identity_yaml(&node.name),
            telemetry = self.telemetry_yaml(),
        )
    }

    /// Configuration of a relay node.
    #[must_use]
    pub fn relay_yaml(&self, node: &Relay) -> String {
        let control: Vec<String> = self
            .control_planes
            .iter()
            .take(self.initial_nodes)
            .map(|node| format!("\"{}\"", node.reached_at()))
            .collect();
        let group = self.settings.relay_group.as_ref();
        let named = match group {
            Some(_) => String::new(),
            None => format!("name: {}\n", node.name),
        };
        let https = node.https.map(|address| format!("  https: \"{address}\"\n"));
        let pickup = self.pickup_url().map(|url| format!("pickup:\n  url: {url:?}\n"));
        format!(
            "{named}hostname: {name}.{cluster}.example\n\
             listeners:\n  mx: \"{mx}\"\n  submission: \"{submission}\"\n  submissions: \"{submissions}\"\n\
             {listeners}certificate:\n  certificate: {certificate}\n  key: {key}\n{identity}controlPlane: [{control}]\n\
             bodyBudget: {budget}\nmaxMessageSize: {max}\nconnections: {connections}\nmetricsListen: \"{metrics}\"\n\
             drainTimeout: {drain}\nsessions:\n  senderDomains: {domains}\n{sessions}{telemetry}{more}",
            name = node.name,
            cluster = self.cluster,
            more = pickup.unwrap_or_default() + &self.settings.relay_lines,
            listeners = https.unwrap_or_default() + &self.settings.listener_lines,
            domains = self.settings.sender_domains,
            mx = node.mx,
            submission = node.submission,
            submissions = node.submissions,
            certificate = quoted(&self.certificate(&public(&node.name))),
            key = quoted(&self.key(&public(&node.name))),
            identity = self.identity_yaml(group.unwrap_or(&node.name)),
            control = control.join(", "),
            budget = self.settings.body_budget,
            max = self.settings.max_message,
            connections = self.settings.connections,
            metrics = node.metrics,
            drain = self.settings.drain,
            sessions = self
                .settings
                .enqueue_timeout
                .as_ref()
                .map_or(String::new(), |limit| format!("  enqueueTimeout: {limit}\n")),
            telemetry = self.telemetry_yaml(),
        )
    }
}

/// Quotes a path for YAML. A JSON string is a valid YAML scalar.
fn quoted(path: &Path) -> String {
    serde_json::Value::from(path.display().to_string()).to_string()
}
