//! Replaces every certificate of a cluster, including its CA, while mail flows. As in Kubernetes,
//! the files are symbolic links into a folder that is swapped atomically. No process may be
//! restarted, and no session or call may fail.

use std::fs;
use std::net::SocketAddr;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result, ensure};
use rustls::pki_types::{CertificateDer, ServerName, pem::PemObject};
use sealane_tests::cluster::{Cluster, http_get};
use sealane_tests::layout::{Layout, public};
use sealane_tests::ledger::Ledger;
use sealane_tests::load::{self, Load};
use sealane_tests::{tls, tools, wait};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

const TIMEOUT: Duration = Duration::from_secs(60);
/// Enough time for every process to check its certificate files twice.
const TWO_RELOAD_INTERVALS: Duration = Duration::from_secs(11);

/// The log messages about a refused or lost connection within the cluster.
const CONNECTION_ERRORS: [&str; 6] = [
    "gRPC connection refused",
    "gRPC handshake too slow",
    "gRPC peer",
    "stream lost",
    "stream ended",
    "no policy stream",
];

/// The folder of the certificates, laid out like a Kubernetes volume: every file is a link through
/// `..data`.
struct Volume {
    root: PathBuf,
    version: u32,
}

impl Volume {
    /// Converts a folder of regular files to this layout.
    fn of(root: &Path) -> Result<Self> {
        let mut volume = Self { root: root.to_owned(), version: 0 };
        let mut files = Vec::new();
        for entry in fs::read_dir(root)? {
            let entry = entry?;
            let name = entry.file_name().into_string().ok().context("name")?;
            files.push((name, fs::read(entry.path())?));
        }
        volume.swap(&files)?;
        for (name, _) in &files {
            let link = root.join("link");
            symlink(Path::new("..data").join(name), &link)?;
            fs::rename(link, root.join(name))?;
        }
        Ok(volume)
    }

    /// Replaces these files atomically, and keeps all others.
    fn swap(&mut self, files: &[(String, Vec<u8>)]) -> Result<()> {
        self.version += 1;
        let name = format!("..{}", self.version);
        let folder = self.root.join(&name);
        fs::create_dir(&folder)?;
        let data = self.root.join("..data");
        if data.exists() {
            for entry in fs::read_dir(&data)? {
                let entry = entry?;
                fs::copy(entry.path(), folder.join(entry.file_name()))?;
            }
        }
        for (file, bytes) in files {
            fs::write(folder.join(file), bytes)?;
        }
        let link = self.root.join("..data_tmp");
        symlink(name, &link)?;
        fs::rename(link, data)?;
        Ok(())
    }

    fn read(&self, name: &str) -> Result<Vec<u8>> {
        fs::read(self.root.join(name)).with_context(|| name.to_owned())
    }
}

/// A second CA for the same cluster, with a new certificate for every identity.
struct NewCa {
    folder: PathBuf,
    /// The file stems of all certificates.
    names: Vec<String>,
}

impl NewCa {
    fn of(layout: &Layout) -> Result<Self> {
        let folder = layout.root.join("successor");
        let pki = |args: &[&str]| {
            let mut command = Command::new(layout.sealane());
            command.arg("pki").args(args).arg("--dir").arg(&folder);
            tools::run(&mut command)
        };
        pki(&["init", "--cluster", &layout.cluster])?;
        let mut names = vec!["admin".to_owned()];
        pki(&["issue", "--role", "admin", "--name", "admin"])?;
        for node in &layout.control_planes {
            pki(&["issue", "--role", "control", "--days", "30", "--name", &node.name])?;
            names.push(node.name.clone());
        }
        for relay in &layout.relays {
            pki(&["issue", "--role", "relay", "--days", "30", "--name", &relay.name])?;
            names.push(relay.name.clone());
            let name = public(&relay.name);
            let host = format!("{}.{}.example", relay.name, layout.cluster);
            pki(&["issue", "--public", "--days", "30", "--name", &name, "--dns", &host])?;
            names.push(name);
        }
        Ok(Self { folder, names })
    }

    fn read(&self, name: &str) -> Result<Vec<u8>> {
        fs::read(self.folder.join(name)).with_context(|| name.to_owned())
    }

    fn leaves(&self) -> Result<Vec<(String, Vec<u8>)>> {
        let files = self.names.iter().flat_map(|name| [format!("{name}.crt"), format!("{name}.key")]);
        files.map(|file| Ok((file.clone(), self.read(&file)?))).collect()
    }
}

/// Returns a process's metric `sealane_certificate_<what>` for one kind of certificate.
async fn certificate_metric(layout: &Layout, name: &str, what: &str, kind: &str) -> Result<f64> {
    let address = layout.metrics(name).context("metrics")?;
    let text = http_get(address, "/metrics").await?;
    let begin = format!("sealane_certificate_{what}{{certificate=\"{kind}\"}} ");
    let mut values = text.lines().filter_map(|line| line.strip_prefix(&begin));
    let value = values.next().with_context(|| format!("{name}: {begin}"))?;
    Ok(value.trim().parse()?)
}

/// Waits until the metric has reached `min` in every process with this kind of certificate.
async fn wait_for_metric(layout: &Layout, what: &str, kind: &str, min: f64) -> Result<()> {
    for name in layout.names() {
        if kind == "public" && !layout.relays.iter().any(|relay| relay.name == name) {
            continue;
        }
        wait::until(&format!("{name}: {kind} {what}"), TIMEOUT, || async {
            let now = certificate_metric(layout, &name, what, kind).await?;
            ensure!(now >= min, "{now} of {min}");
            Ok(())
        })
        .await?;
    }
    Ok(())
}

/// Returns the certificate that an implicit TLS listener currently presents.
async fn presented_certificate(address: SocketAddr) -> Result<CertificateDer<'static>> {
    let tcp = TcpStream::connect(address).await?;
    let name = ServerName::try_from("relay.example")?;
    let connecting = TlsConnector::from(tls::unverified_client()?).connect(name, tcp);
    let stream = tokio::time::timeout(TIMEOUT, connecting).await??;
    let chain = stream.get_ref().1.peer_certificates();
    let first = chain.and_then(<[_]>::first).context("no certificate")?;
    Ok(first.clone().into_owned())
}

fn certificate(pem: &[u8]) -> Result<CertificateDer<'static>> {
    CertificateDer::from_pem_slice(pem).map_err(|e| anyhow::anyhow!("{e}"))
}

fn half(bytes: Vec<u8>) -> Vec<u8> {
    bytes.get(..bytes.len() / 2).unwrap_or_default().to_vec()
}

#[tokio::test(flavor = "multi_thread")]
async fn every_certificate_is_replaced_while_mail_flows() -> Result<()> {
    let mut cluster = Cluster::builder().start().await?;
    let layout = cluster.layout.clone();
    let mut volume = Volume::of(&layout.root.join("pki"))?;
    let successor = NewCa::of(&layout)?;
    let old_ca = volume.read("ca.crt")?;
    let new_ca = successor.read("ca.crt")?;
    let old_admin = layout.root.join("old-admin");
    fs::create_dir(&old_admin)?;
    for file in ["admin.crt", "admin.key"] {
        fs::write(old_admin.join(file), volume.read(file)?)?;
    }
    let both = [old_ca.clone(), new_ca.clone()].concat();
    let relay = layout.relays.first().context("a relay")?.clone();
    let public_file = format!("{}.crt", public(&relay.name));
    let before = presented_certificate(relay.submissions).await?;
    ensure!(before == certificate(&volume.read(&public_file)?)?, "shown");

    // Ignore the logs so far, because connections fail briefly while the processes start.
    let names = layout.names();
    let starts: Vec<u64> = names.iter().map(|name| cluster.log_length(name)).collect();
    let ledger = Arc::new(Ledger::default());
    let mut load = Load::new(cluster.all_targets(), 6).pause(Duration::from_millis(50));
    // Reconnect often, so that TLS handshakes happen throughout the rotation.
    load.per_connection = 3;
    let load = load::start(load, &ledger);

    // Rotate in three steps: trust both CAs, present the new certificates, stop trusting the old
    // CA.
    volume.swap(&[("ca.crt".to_owned(), both)])?;
    wait_for_metric(&layout, "reloads_total", "identity", 1.0).await?;
    volume.swap(&successor.leaves()?)?;
    wait_for_metric(&layout, "reloads_total", "identity", 2.0).await?;
    wait_for_metric(&layout, "reloads_total", "public", 1.0).await?;
    volume.swap(&[("ca.crt".to_owned(), new_ca.clone())])?;
    wait_for_metric(&layout, "reloads_total", "identity", 3.0).await?;
    let after = presented_certificate(relay.submissions).await?;
    ensure!(after == certificate(&successor.read(&public_file)?)?, "not the new one");

    // With invalid files, every process keeps its current certificates and logs the problem.
    let good: Vec<(String, Vec<u8>)> = ["ca.crt".to_owned(), public_file.clone()]
        .into_iter()
        .map(|file| Ok((file.clone(), volume.read(&file)?)))
        .collect::<Result<_>>()?;
    let bad: Vec<(String, Vec<u8>)> = good.iter().map(|(file, bytes)| (file.clone(), half(bytes.clone()))).collect();
    volume.swap(&bad)?;
    wait_for_metric(&layout, "reload_failures_total", "identity", 2.0).await?;
    ensure!(certificate_metric(&layout, &relay.name, "reload_failures_total", "public").await? >= 1.0);
    ensure!(presented_certificate(relay.submissions).await? == after, "a bad file is shown");
    volume.swap(&good)?;
    tokio::time::sleep(TWO_RELOAD_INTERVALS).await;

    load.stop().await;
    let verdict = ledger.settle(cluster.sink.store(), TIMEOUT).await?;
    println!("{verdict}");
    verdict.holds()?;
    let failed = verdict.temporary + verdict.permanent + verdict.unknown + verdict.broken;
    ensure!(failed == 0, "sessions failed: {verdict}");
    ensure!(verdict.duplicates == 0, "{verdict}");
    for (name, start) in names.iter().zip(starts) {
        let log = cluster.log_since(name, start);
        let trouble = log.lines().find(|l| CONNECTION_ERRORS.iter().any(|t| l.contains(t)));
        ensure!(trouble.is_none(), "{name}: {trouble:?}");
        let complaints = log.matches("cannot be used: the old ones stay").count();
        let files = if *name == relay.name { 2 } else { 1 };
        ensure!(complaints == files, "{name} complained {complaints} times, not {files}");
        let now = SystemTime::now().duration_since(UNIX_EPOCH)?.as_secs_f64();
        for kind in ["identity", "ca"] {
            let days = (certificate_metric(&layout, name, "not_after_seconds", kind).await? - now) / 86_400.0;
            let expected = if kind == "ca" { 3650.0 } else { 30.0 };
            ensure!((days - expected).abs() < 2.0, "{name}: {kind} {days}");
        }
    }

    // A certificate of the old CA is now refused, and a restarted process still reaches its peers.
    let status = ["cluster", "status"];
    cluster.admin_json(&status).await?;
    let old_client = Command::new(layout.sealane())
        .args(status)
        .env("SEALANE_CONTROL", layout.control_addresses())
        .env("SEALANE_CERT", old_admin.join("admin.crt"))
        .env("SEALANE_KEY", old_admin.join("admin.key"))
        .env("SEALANE_CA", layout.ca())
        .output()?;
    ensure!(!old_client.status.success(), "the old authority still counts");
    let control = layout.control_planes.first().context("a node")?.name.clone();
    for name in [control, relay.name.clone()] {
        cluster.terminate(&name, Duration::from_secs(30)).await?;
        cluster.start(&name)?;
        cluster.ready(&name, Duration::from_secs(30)).await?;
    }
    cluster.pass()
}
