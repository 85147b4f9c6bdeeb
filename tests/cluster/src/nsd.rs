//! An NSD name server that serves a single root zone.

use std::fs;
use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result};
use nix::sys::signal::Signal;
use tokio::net::TcpStream;

use crate::process::Running;
use crate::{ports, tools, wait};

const START_TIMEOUT: Duration = Duration::from_secs(60);

/// The SOA and NS records with which the root zone begins.
pub const APEX: &str = ". 60 IN SOA ns. admin. 1 3600 600 86400 60\n. 60 IN NS ns.\nns. 60 IN A 127.0.0.1\n";

/// A running NSD. Dropping it stops the server.
#[derive(Debug)]
pub struct Nsd {
    pub address: SocketAddr,
    process: Running,
}

impl Nsd {
    /// Serves the file `zone` of `folder` on a free port of loopback.
    ///
    /// # Errors
    /// When nsd is not installed, or does not listen in time.
    pub async fn start(folder: &Path, zone: &str) -> Result<Self> {
        Self::start_at(ports::free()?, folder, zone).await
    }

    /// Like [`Self::start`], at a given address.
    pub async fn start_at(address: SocketAddr, folder: &Path, zone: &str) -> Result<Self> {
        let ip = address.ip();
        let port = address.port();
        let here = folder.display();
        let config = format!(
            "server:\n  ip-address: {ip}\n  port: {port}\n  username: \"\"\n  zonesdir: \"{here}\"\n  \
             database: \"\"\n  pidfile: \"{here}/pid\"\n  zonelistfile: \"{here}/list\"\n  \
             xfrdfile: \"{here}/xfrd\"\n  xfrdir: \"{here}\"\n  logfile: \"{here}/log\"\n  server-count: 1\n\
             remote-control:\n  control-enable: no\nzone:\n  name: \".\"\n  zonefile: \"{zone}\"\n"
        );
        fs::write(folder.join("nsd.conf"), config)?;
        let mut nsd = Command::new(tools::find("nsd").context("nsd: `make packages-test` installs it")?);
        nsd.args(["-d", "-c", "nsd.conf"]).current_dir(folder);
        let process = Running::new(nsd.spawn()?);
        wait::until("an answer of nsd", START_TIMEOUT, || async { Ok(TcpStream::connect(address).await.map(drop)?) })
            .await?;
        Ok(Self { address, process })
    }

    /// Makes it read the file of its zone again. It serves the old zone until it is done.
    pub fn reload(&self) {
        self.process.signal(Signal::SIGHUP);
    }
}
