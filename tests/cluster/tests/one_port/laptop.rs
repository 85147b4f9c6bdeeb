//! An administrator's machine that can talk to only one node, through a forwarded port.
//!
//! The cluster trusts two CAs, as it does while one replaces the other. The laptop trusts only the
//! second, which has issued the certificate of no other node. That cuts it off from them without
//! network namespaces.

use std::fs;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::{Command, Output, Stdio};

use anyhow::{Context, Result, ensure};
use sealane_tests::layout::Layout;
use sealane_tests::{tools, wait};
use serde_json::Value;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::spawn_blocking;

/// The node behind the forwarded port.
pub(super) const ENTRY: &str = "control-plane-3";
/// The folder of the second CA, and of the identities that it has issued.
const PKI: &str = "laptop";

pub(super) struct Laptop {
    layout: Layout,
    pub(super) port: SocketAddr,
}

impl Laptop {
    /// Issues the admin `alice`, the viewer `victor` and a new identity for `ENTRY`, and opens the
    /// port. The cluster must not be running yet.
    pub(super) async fn prepare(layout: &Layout) -> Result<Self> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let laptop = Self { layout: layout.clone(), port: listener.local_addr()? };
        let pki = |args: &[&str]| {
            let mut command = Command::new(layout.sealane());
            tools::run(command.arg("pki").args(args).arg("--dir").arg(layout.root.join(PKI)))
        };
        pki(&["init", "--cluster", &layout.cluster])?;
        for (role, name) in [("admin", "alice"), ("viewer", "victor"), ("control", ENTRY)] {
            pki(&["issue", "--role", role, "--name", name])?;
        }
        let (certificate, key) = laptop.identity(ENTRY);
        fs::copy(certificate, layout.certificate(ENTRY))?;
        fs::copy(key, layout.key(ENTRY))?;
        let both = [fs::read(layout.ca())?, fs::read(laptop.file("ca.crt"))?];
        fs::write(layout.ca(), both.concat())?;
        let entry = layout.control_planes.iter().find(|node| node.name == ENTRY);
        tokio::spawn(forward(listener, entry.context(ENTRY)?.listen));
        Ok(laptop)
    }

    pub(super) fn file(&self, name: &str) -> PathBuf {
        self.layout.root.join(PKI).join(name)
    }

    /// Returns the paths of a certificate and its key.
    pub(super) fn identity(&self, name: &str) -> (PathBuf, PathBuf) {
        let file = |extension| self.file(&format!("{name}.{extension}"));
        (file("crt"), file("key"))
    }

    pub(super) async fn run(&self, identity: &str, line: &str) -> Result<Output> {
        let (certificate, key) = self.identity(identity);
        let mut command = Command::new(self.layout.sealane());
        command
            .env("SEALANE_CONTROL", self.port.to_string())
            .env("SEALANE_CERT", certificate)
            .env("SEALANE_KEY", key)
            .env("SEALANE_CA", self.file("ca.crt"))
            .args(line.split(' '))
            .stdin(Stdio::null());
        Ok(spawn_blocking(move || command.output()).await??)
    }

    /// Runs a command as alice, and returns its output. It must have reached every node.
    pub(super) async fn text(&self, line: &str) -> Result<String> {
        let output = self.run("alice", line).await?;
        let stderr = String::from_utf8_lossy(&output.stderr);
        let is_complete = output.status.success() && !stderr.contains("not reached");
        ensure!(is_complete, "{line}: {}: {stderr}", output.status);
        Ok(String::from_utf8(output.stdout)?)
    }

    pub(super) async fn json(&self, line: &str) -> Result<Value> {
        Ok(serde_json::from_str(&self.text(line).await?)?)
    }

    /// Checks that a command prints the same as it does with the addresses of all nodes.
    pub(super) async fn sees_all(&self, line: &str) -> Result<Value> {
        wait::until(line, super::TIMEOUT, || async {
            let ours = self.json(line).await?;
            let layout = self.layout.clone();
            let line = line.to_owned();
            let full = spawn_blocking(move || layout.admin_json(&Vec::from_iter(line.split(' '))));
            let full = full.await??;
            ensure!(ours == full, "{ours}\nis not\n{full}");
            Ok(ours)
        })
        .await
    }
}

/// Passes all connections on to `node`, until the test ends.
async fn forward(listener: TcpListener, node: SocketAddr) {
    while let Ok((mut client, _)) = listener.accept().await {
        tokio::spawn(async move {
            let mut server = TcpStream::connect(node).await?;
            client.set_nodelay(true)?;
            server.set_nodelay(true)?;
            tokio::io::copy_bidirectional(&mut client, &mut server).await
        });
    }
}
