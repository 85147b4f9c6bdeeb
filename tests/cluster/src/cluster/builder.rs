//! Configures and starts a test cluster.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::time::Instant;

use anyhow::{Result, ensure};

use super::{Cluster, Namespaces};
use crate::layout::{ControlPlane, Layout, Relay, Settings};
use crate::links::Links;
use crate::powerloss::Disk;
use crate::sink::{Sink, SinkConfig};
use crate::{ports, tools};

/// The environment variable that turns the encryption of volumes on (1) or off (0). Without it,
/// only the clusters of the benchmark and those with [`Builder::disks`] are encrypted.
const ENCRYPTION: &str = "SEALANE_TEST_ENCRYPTION";

/// Returns whether the benchmark and the chaos tests encrypt their volumes. They do so, like
/// `sealane setup`, unless the environment opts out.
#[must_use]
pub fn encryption_wanted() -> bool {
    !std::env::var(ENCRYPTION).is_ok_and(|value| value == "0")
}

/// The configuration of a test cluster.
#[derive(Debug)]
pub struct Builder {
    control_planes: usize,
    /// The number of control-plane nodes that are started with the cluster. `None`: all.
    initial_nodes: Option<usize>,
    relays: usize,
    settings: Settings,
    /// The folder of the product's programs. `None`: those of this build.
    binaries: Option<PathBuf>,
    pub(super) delays: String,
    pub(super) next_hop: Option<SocketAddr>,
    cluster: String,
    pub(super) bare: bool,
    disks: bool,
    links: bool,
    pickup: bool,
    pub(super) api: bool,
    namespaces: bool,
    alone: bool,
}

impl Builder {
    #[must_use]
    pub fn control_planes(mut self, count: usize) -> Self {
        self.control_planes = count;
        self
    }

    /// Starts only the first `count` control-plane nodes, and configures only those on the relay
    /// nodes. [`Cluster::start`] starts the others later.
    #[must_use]
    pub fn initial_nodes(mut self, count: usize) -> Self {
        self.initial_nodes = Some(count);
        self
    }

    #[must_use]
    pub fn relays(mut self, count: usize) -> Self {
        self.relays = count;
        self
    }

    #[must_use]
    pub fn settings(mut self, change: impl FnOnce(&mut Settings)) -> Self {
        change(&mut self.settings);
        self
    }

    /// Gives the cluster the product's default number of shards, for long runs of faults, for
    /// placement, and for measurements.
    #[must_use]
    pub fn default_shards(mut self) -> Self {
        self.settings.shards = Settings::default().shards;
        self
    }

    /// Runs the programs in `folder` instead of those of this build.
    #[must_use]
    pub fn binaries(mut self, folder: PathBuf) -> Self {
        self.binaries = Some(folder);
        self
    }

    /// Requires that nextest runs no other test concurrently, for tests that measure time or
    /// memory. The test must be in the group `alone` of `.config/nextest.toml`.
    #[must_use]
    pub fn alone(mut self) -> Self {
        self.alone = true;
        self
    }

    /// Retry delays of the destination `*`, as a YAML list.
    #[must_use]
    pub fn delays(mut self, delays: &str) -> Self {
        delays.clone_into(&mut self.delays);
        self
    }

    /// Route all mail here instead of to the sink.
    #[must_use]
    pub fn next_hop(mut self, address: SocketAddr) -> Self {
        self.next_hop = Some(address);
        self
    }

    /// Skips applying a policy, so the relay nodes run but are not ready.
    #[must_use]
    pub fn bare(mut self) -> Self {
        self.bare = true;
        self
    }

    /// Each control-plane node keeps an encrypted volume on a [`Disk`] of its own.
    #[must_use]
    pub fn disks(mut self) -> Self {
        self.disks = true;
        self.settings.encryption = encryption_wanted();
        self
    }

    /// Keeps so few log entries that a node needs snapshots after a short absence.
    #[must_use]
    pub fn short_logs(mut self) -> Self {
        self.settings.keep_entries = Some(100);
        self
    }

    /// Control-plane nodes are reached through [`Links`].
    #[must_use]
    pub fn links(mut self) -> Self {
        self.links = true;
        self
    }

    /// Opens the HTTPS port of each relay node, and switches pick-up on. Links lead to
    /// [`Layout::pickup_url`], whose certificate is from [`Layout::ca`].
    #[must_use]
    pub fn pickup(mut self) -> Self {
        self.pickup = true;
        self
    }

    /// Opens the HTTPS port of each relay node as [`Self::pickup`] does, and gives the demo submitter
    /// the key [`crate::policy::API_KEY_ID`]. The API is then at [`Layout::api_url`].
    #[must_use]
    pub fn api(mut self) -> Self {
        self.api = true;
        self
    }

    /// Each process of the product has a network namespace of its own.
    #[must_use]
    pub fn namespaces(mut self) -> Self {
        self.namespaces = true;
        self
    }

    /// Name of the cluster in its certificates.
    #[must_use]
    pub fn name(mut self, name: &str) -> Self {
        name.clone_into(&mut self.cluster);
        self
    }

    /// Returns the cluster's layout under `root`, with free ports. Writes no files.
    ///
    /// # Errors
    /// When binaries or ports are missing.
    pub fn layout(&self, root: &Path) -> Result<Layout> {
        self.layout_in(root, None)
    }

    fn layout_in(&self, root: &Path, namespaces: Option<&Namespaces>) -> Result<Layout> {
        let local = |name: &str| {
            let mut address = ports::free()?;
            if let Some(namespaces) = namespaces {
                address.set_ip(namespaces.address(name)?.into());
            }
            anyhow::Ok(address)
        };
        let namespace = |name: &str| namespaces.map(|all| all.path(name)).transpose();
        let control_planes = (1..=self.control_planes)
            .map(|number| {
                let name = control_plane(number);
                let advertise = if self.links {
                    let mut address = ports::free()?;
                    address.set_ip(host(namespaces));
                    Some(address)
                } else {
                    None
                };
                Ok(ControlPlane {
                    listen: local(&name)?,
                    advertise,
                    metrics: local(&name)?,
                    namespace: namespace(&name)?,
                    name,
                })
            })
            .collect::<Result<_>>()?;
        let relays = (1..=self.relays)
            .map(|number| {
                let name = relay_node(number);
                Ok(Relay {
                    mx: local(&name)?,
                    submission: local(&name)?,
                    submissions: local(&name)?,
                    https: (self.pickup || self.api).then(|| local(&name)).transpose()?,
                    metrics: local(&name)?,
                    namespace: namespace(&name)?,
                    name,
                })
            })
            .collect::<Result<_>>()?;
        Ok(Layout {
            root: root.to_owned(),
            binaries: self.binaries.clone().map_or_else(tools::folder, Ok)?,
            cluster: self.cluster.clone(),
            initial_nodes: self.initial_nodes.unwrap_or(self.control_planes),
            control_planes,
            relays,
            settings: self.settings.clone(),
        })
    }

    /// Starts everything, applies the demo policy and waits until mail is accepted.
    ///
    /// # Errors
    /// When that does not happen in time; the error names the folder with the logs.
    pub async fn start(self) -> Result<Cluster> {
        let began = Instant::now();
        let mut cluster = self.prepare().await?;
        let outcome = cluster.come_up(&self).await;
        if let Err(error) = outcome {
            let kept = cluster.keep_folder();
            return Err(error.context(format!("cluster did not start; see {}", kept.join("log").display())));
        }
        println!("cluster up after {:.1} s in {}", began.elapsed().as_secs_f32(), cluster.layout.root.display());
        Ok(cluster)
    }

    /// Writes configuration and PKI and starts the sink, but no process of the product.
    ///
    /// # Errors
    /// When a file cannot be written, or the test should run alone and does not.
    pub async fn prepare(&self) -> Result<Cluster> {
        if self.alone
            && let Ok(group) = std::env::var("NEXTEST_TEST_GROUP")
        {
            ensure!(group == "alone", "add this test to the group `alone` in .config/nextest.toml");
        }
        let folder = tempfile::Builder::new().prefix("sealane-").tempdir()?;
        let namespaces = if self.namespaces {
            let nodes = (1..=self.control_planes).map(control_plane);
            let names: Vec<String> = nodes.chain((1..=self.relays).map(relay_node)).collect();
            Some(Namespaces::create(&names)?)
        } else {
            None
        };
        let layout = self.layout_in(folder.path(), namespaces.as_ref())?;
        layout.write()?;
        if layout.settings.clocks {
            crate::clocks::prepare(&layout)?;
        }
        let mut disks = BTreeMap::new();
        if self.disks {
            for node in &layout.control_planes {
                disks.insert(node.name.clone(), Disk::mount(&layout.data(&node.name))?);
            }
        }
        let mut links = self.links.then(Links::new);
        if let Some(links) = &mut links {
            for (address, name) in namespaces.iter().flat_map(Namespaces::addresses) {
                links.register_address(&name, address.into());
            }
            for node in &layout.control_planes {
                links.open(&node.name, node.reached_at(), node.listen).await?;
            }
        }
        let anywhere = SocketAddr::from((host(namespaces.as_ref()), 0));
        let sink = Sink::start(SinkConfig::at(anywhere, folder.path().join("sink"))).await?;
        Ok(Cluster {
            layout,
            sink,
            processes: BTreeMap::new(),
            disks,
            links,
            namespaces,
            folder: Some(folder),
            passed: false,
        })
    }
}

fn control_plane(number: usize) -> String {
    format!("control-plane-{number}")
}

fn relay_node(number: usize) -> String {
    format!("relay-node-{number}")
}

/// Returns the address at which the product's processes reach the harness.
fn host(namespaces: Option<&Namespaces>) -> IpAddr {
    namespaces.map_or(Ipv4Addr::LOCALHOST, Namespaces::host).into()
}

impl Cluster {
    /// Returns a builder that defaults to three control-plane nodes, two relay nodes and three shards.
    /// Each node then leads one shard. An idle cluster's CPU time grows with their number.
    #[must_use]
    pub fn builder() -> Builder {
        Builder {
            control_planes: 3,
            initial_nodes: None,
            relays: 2,
            settings: Settings {
                shards: 3,
                encryption: std::env::var(ENCRYPTION).is_ok_and(|value| value == "1"),
                // By default a relay would ask the machine's name server for the root's keys.
                relay_lines: Settings::default().relay_lines + "resolver: { dnssec: ignore }\n",
                ..Settings::default()
            },
            binaries: None,
            delays: "[1s, 1s, 2s, 5s]".to_owned(),
            next_hop: None,
            cluster: "test".to_owned(),
            bare: false,
            disks: false,
            links: false,
            pickup: false,
            api: false,
            namespaces: false,
            alone: false,
        }
    }
}
