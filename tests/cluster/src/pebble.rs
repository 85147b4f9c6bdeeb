//! Pebble, the ACME test server of Let's Encrypt, on loopback.

use std::fs::{self, File};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result};
use nix::sys::signal::Signal;
use serde_json::json;

use crate::process::Running;
use crate::{ports, tls, tools, wait};

const START_TIMEOUT: Duration = Duration::from_secs(60);

/// Pebble refuses to order for names in this domain.
pub const BLOCKED: &str = "blocked.example";

/// A running Pebble that issues certificates for one hour. Dropping it stops the server.
#[derive(Debug)]
pub struct Pebble {
    /// The URL of the directory.
    pub directory: String,
    /// The certificate of the directory's server.
    pub server_ca: PathBuf,
    /// The root of the certificates that it issues.
    pub root: PathBuf,
    process: Running,
}

impl Pebble {
    /// Starts a server that resolves names at `name_server`, and validates them on `tls_port`.
    ///
    /// # Errors
    /// When pebble is not installed, or does not answer in time.
    pub async fn start(folder: &Path, name_server: SocketAddr, tls_port: u16) -> Result<Self> {
        let listen = ports::free()?;
        let management = ports::free()?;
        let server_ca = folder.join("pebble.crt");
        let root = folder.join("pebble-root.crt");
        let (certificate, key) = tls::self_signed_pem(&[listen.ip().to_string()])?;
        fs::write(&server_ca, certificate)?;
        fs::write(folder.join("pebble.key"), key)?;
        let config = json!({ "pebble": {
            "listenAddress": listen, "managementListenAddress": management,
            "certificate": "pebble.crt", "privateKey": "pebble.key", "tlsPort": tls_port,
            "certificateValidityPeriod": 3600, "domainBlocklist": [BLOCKED],
        }});
        fs::write(folder.join("pebble.json"), config.to_string())?;
        let program = tools::find("pebble").context("pebble: `make packages-test` installs it")?;
        let child = Command::new(program)
            .args(["-config", "pebble.json", "-dnsserver"])
            .arg(name_server.to_string())
            // By default it pauses, refuses nonces and reuses validations at random.
            .env("PEBBLE_VA_NOSLEEP", "1")
            .env("PEBBLE_WFE_NONCEREJECT", "0")
            .env("PEBBLE_AUTHZREUSE", "0")
            .current_dir(folder)
            .stdout(File::create(folder.join("pebble.log"))?)
            .spawn()?;
        let process = Running::new(child);
        let directory = format!("https://{listen}/dir");
        let get = |url: &str| tools::run(curl(&server_ca).arg(url));
        let issuer = wait::until("an answer of pebble", START_TIMEOUT, || async {
            get(&directory)?;
            get(&format!("https://{management}/roots/0"))
        })
        .await?;
        fs::write(&root, issuer.stdout)?;
        Ok(Self { directory, server_ca, root, process })
    }

    /// Sends a signal to the server, for example SIGSTOP or SIGCONT.
    pub fn signal(&self, signal: Signal) {
        self.process.signal(signal);
    }
}

/// Returns a curl command that trusts only `ca`, uses no proxy, and fails on an HTTP error.
#[must_use]
pub fn curl(ca: &Path) -> Command {
    let mut curl = Command::new("curl");
    curl.args(["-fsS", "--noproxy", "*", "--max-time", "20", "--cacert"]);
    curl.arg(ca);
    curl
}
