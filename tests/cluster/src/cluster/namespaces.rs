//! A network namespace for each process of the product, with packet loss injected by iptables.
//!
//! All namespaces attach to one bridge in the harness's namespace, where the sink and
//! [`crate::links`] also run. Packets are really dropped: the peer sees no reset or end of stream,
//! and TCP retransmits.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context, Result, ensure};

use crate::tools;

/// The interface inside a namespace.
const INSIDE: &str = "eth0";

/// A network fault that affects the packets of one process.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Loss {
    /// All incoming packets are dropped.
    In,
    /// All outgoing packets are dropped.
    Out,
    Both,
    /// This percentage of packets is dropped in each direction.
    Percent(u8),
    /// Every connection to the process is reset.
    Reset,
}

#[derive(Debug)]
struct Namespace {
    namespace: String,
    address: Ipv4Addr,
}

/// Namespaces of one cluster. Dropping it deletes them and the bridge.
#[derive(Debug)]
pub struct Namespaces {
    bridge: String,
    host: Ipv4Addr,
    by_process: BTreeMap<String, Namespace>,
}

fn ip(line: &str) -> Result<()> {
    let program = tools::find("ip").context("ip is missing (make chaos installs iproute2)")?;
    tools::run(Command::new(program).args(line.split(' '))).map(|_| ())
}

impl Namespaces {
    /// Makes a bridge, and a namespace with an address for each name.
    ///
    /// # Errors
    /// When this process may not (it needs root), or `ip` or `iptables` is missing.
    pub fn create(names: &[String]) -> Result<Self> {
        tools::find("iptables").context("iptables is missing (make chaos installs it)")?;
        let number = std::process::id();
        let bridge = format!("sl{number}");
        let mut made = Self { host: Ipv4Addr::UNSPECIFIED, by_process: BTreeMap::new(), bridge: bridge.clone() };
        ip(&format!("link add {bridge} type bridge"))?;
        // Pick a random subnet that has no route on this machine yet.
        let host = (0..50).find_map(|_| {
            let [a, b] = rand::random::<[u8; 2]>();
            let host = Ipv4Addr::new(10, a, b, 1);
            let free = !routes().ok()?.contains(&format!("10.{a}.{b}."));
            (free && ip(&format!("addr add {host}/24 dev {bridge}")).is_ok()).then_some(host)
        });
        made.host = host.context("no free network")?;
        ip(&format!("link set {bridge} up"))?;
        for (at, name) in (2..).zip(names) {
            made.add(name, at)?;
        }
        Ok(made)
    }

    fn add(&mut self, name: &str, at: u8) -> Result<()> {
        let bridge = self.bridge.clone();
        let namespace = format!("{}-{at}", self.bridge);
        let [a, b, c, _] = self.host.octets();
        let address = Ipv4Addr::new(a, b, c, at);
        ip(&format!("netns add {namespace}"))?;
        let entry = Namespace { namespace: namespace.clone(), address };
        self.by_process.insert(name.to_owned(), entry);
        let veth = format!("{bridge}v{at}");
        ip(&format!("link add {veth} type veth peer name {INSIDE} netns {namespace}"))?;
        ip(&format!("link set {veth} master {bridge}"))?;
        ip(&format!("link set {veth} up"))?;
        ip(&format!("-n {namespace} addr add {address}/24 dev {INSIDE}"))?;
        ip(&format!("-n {namespace} link set {INSIDE} up"))?;
        ip(&format!("-n {namespace} link set lo up"))
    }

    fn entry(&self, name: &str) -> Result<&Namespace> {
        self.by_process.get(name).with_context(|| format!("{name} has no namespace"))
    }

    /// Returns the address at which the namespaces reach the harness.
    #[must_use]
    pub fn host(&self) -> Ipv4Addr {
        self.host
    }

    /// Returns the bridge interface, on which all traffic between the namespaces can be captured.
    #[must_use]
    pub fn bridge(&self) -> &str {
        &self.bridge
    }

    /// # Errors
    /// When it has no namespace.
    pub fn address(&self, name: &str) -> Result<Ipv4Addr> {
        self.entry(name).map(|entry| entry.address)
    }

    /// Returns the address and name of each process.
    pub fn addresses(&self) -> impl Iterator<Item = (Ipv4Addr, String)> {
        self.by_process.iter().map(|(name, entry)| (entry.address, name.clone()))
    }

    /// Returns the path of a process's namespace under `/run/netns`.
    ///
    /// # Errors
    /// When the process has no namespace.
    pub fn path(&self, name: &str) -> Result<PathBuf> {
        Ok(PathBuf::from("/run/netns").join(&self.entry(name)?.namespace))
    }

    fn iptables(&self, name: &str, line: &str) -> Result<String> {
        let program = tools::find("iptables").context("iptables is missing")?;
        let inside = format!("--net={}", self.path(name)?.display());
        let mut command = Command::new("nsenter");
        command.arg(inside).arg("--").arg(program).arg("-w").args(line.split(' '));
        let output = tools::run(&mut command)?;
        Ok(String::from_utf8_lossy(&output.stdout).into_owned())
    }

    /// Starts dropping packets of this process, in addition to any loss that is already in force.
    ///
    /// # Errors
    /// When iptables refuses.
    pub fn lose(&self, name: &str, loss: Loss) -> Result<()> {
        let random = |percent: u8| {
            ensure!(percent <= 100, "{percent} %");
            anyhow::Ok(format!("-m statistic --mode random --probability {:.2}", f32::from(percent) / 100.0))
        };
        let rules = match loss {
            Loss::In => vec![format!("-A INPUT -i {INSIDE} -j DROP")],
            Loss::Out => vec![format!("-A OUTPUT -o {INSIDE} -j DROP")],
            Loss::Both => vec![format!("-A INPUT -i {INSIDE} -j DROP"), format!("-A OUTPUT -o {INSIDE} -j DROP")],
            Loss::Percent(percent) => vec![
                format!("-A INPUT -i {INSIDE} {} -j DROP", random(percent)?),
                format!("-A OUTPUT -o {INSIDE} {} -j DROP", random(percent)?),
            ],
            Loss::Reset => vec![format!("-A INPUT -i {INSIDE} -p tcp -j REJECT --reject-with tcp-reset")],
        };
        for rule in rules {
            self.iptables(name, &rule)?;
        }
        Ok(())
    }

    /// Drops the packets between this process and `other`, until this one is healed.
    ///
    /// # Errors
    /// When iptables refuses.
    pub fn cut(&self, name: &str, other: &str) -> Result<()> {
        let address = self.address(other)?;
        self.iptables(name, &format!("-A INPUT -s {address} -j DROP"))?;
        self.iptables(name, &format!("-A OUTPUT -d {address} -j DROP")).map(drop)
    }

    /// Packets that were lost since the last [`Self::heal`].
    ///
    /// # Errors
    /// When iptables fails, or its counters cannot be read.
    pub fn lost(&self, name: &str) -> Result<u64> {
        let listing = self.iptables(name, "-L -v -x -n")?;
        let rules = listing.lines().filter(|line| line.contains("DROP ") || line.contains("REJECT "));
        let counted = rules.filter(|line| !line.starts_with("Chain"));
        let packets = counted.map(|line| line.split_whitespace().next().unwrap_or("0").parse::<u64>());
        let sum = packets.sum::<Result<u64, _>>();
        sum.with_context(|| format!("iptables said {listing}"))
    }

    /// Removes all packet loss of this process, and returns how many packets were dropped.
    ///
    /// # Errors
    /// When iptables refuses.
    pub fn heal(&self, name: &str) -> Result<u64> {
        let lost = self.lost(name)?;
        self.iptables(name, "-F")?;
        Ok(lost)
    }
}

fn routes() -> Result<String> {
    let program = tools::find("ip").context("ip is missing")?;
    let output = tools::run(Command::new(program).args(["-4", "route"]))?;
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

impl Drop for Namespaces {
    fn drop(&mut self) {
        for entry in self.by_process.values() {
            let _gone = ip(&format!("netns del {}", entry.namespace));
        }
        let _gone = ip(&format!("link del {}", self.bridge));
    }
}
