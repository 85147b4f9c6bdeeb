//! User-space TCP proxies in front of the control-plane nodes, which inject network faults.
//!
//! Each node advertises the address of a proxy in this process, which forwards to the node's
//! listener. The proxy identifies the connecting process by its namespace's address, or else
//! through `/proc/net/tcp` and the sockets of its pid. Each direction between two processes can
//! therefore be cut or delayed separately. A cut holds data back, as TCP does when packets are
//! dropped: the data arrives after the cut is healed, if the connection is still open.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::net::{IpAddr, SocketAddr};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use anyhow::Result;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;

/// How often a connection that is cut checks whether it may continue.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// A fault in one direction between two processes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LinkFault {
    /// Nothing passes.
    Cut,
    /// All data is delayed by this duration.
    Late(Duration),
    /// Each connection is limited to this many bytes per second.
    Narrow(u32),
}

#[derive(Debug, Default)]
struct Shared {
    /// The active faults, by the names of the sending and the receiving process.
    link_fault: Mutex<BTreeMap<(String, String), LinkFault>>,
    /// The pairs of a calling and a called process whose connections pass nothing.
    blocked_calls: Mutex<BTreeSet<(String, String)>>,
    pids: Mutex<BTreeMap<u32, String>>,
    /// Process names by IP address, for addresses that only one process uses.
    names_by_address: Mutex<BTreeMap<IpAddr, String>>,
    /// The number of reads whose data a fault has held back or delayed.
    affected_reads: AtomicU64,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The proxies of a cluster. Dropping this value closes them and all their connections.
#[derive(Debug)]
pub struct Links {
    shared: Arc<Shared>,
    tasks: JoinSet<()>,
}

impl Links {
    #[must_use]
    pub fn new() -> Self {
        Self { shared: Arc::default(), tasks: JoinSet::new() }
    }

    /// Starts the proxy for a node. It listens on `at`, which the node advertises, and forwards to
    /// `to`.
    ///
    /// # Errors
    /// When the address is taken.
    pub async fn open(&mut self, name: &str, at: SocketAddr, to: SocketAddr) -> Result<()> {
        let listener = TcpListener::bind(at).await?;
        let shared = Arc::clone(&self.shared);
        let name = name.to_owned();
        self.tasks.spawn(async move {
            let mut connections = JoinSet::new();
            loop {
                tokio::select! {
                    accepted = listener.accept() => {
                        let Ok((stream, peer)) = accepted else { continue };
                        connections.spawn(pass(Arc::clone(&shared), name.clone(), stream, peer, to));
                    }
                    Some(_) = connections.join_next() => {}
                }
            }
        });
        Ok(())
    }

    /// Attributes connections from `address` to the process `name`.
    pub fn register_address(&self, name: &str, address: IpAddr) {
        lock(&self.shared.names_by_address).insert(address, name.to_owned());
    }

    /// Records the current pid of the process `name`.
    pub fn register_pid(&self, name: &str, pid: u32) {
        let mut pids = lock(&self.shared.pids);
        pids.retain(|_, known| known != name);
        pids.insert(pid, name.to_owned());
    }

    /// Sets the fault for data sent from one process to another.
    pub fn set(&self, from: &str, to: &str, link_fault: LinkFault) {
        lock(&self.shared.link_fault).insert((from.to_owned(), to.to_owned()), link_fault);
    }

    /// Cuts the connections that `caller` opens to `called`, as a firewall does. Those in the other
    /// direction go on.
    pub fn block_calls(&self, caller: &str, called: &str) {
        lock(&self.shared.blocked_calls).insert((caller.to_owned(), called.to_owned()));
    }

    /// Removes all faults.
    pub fn heal(&self) {
        lock(&self.shared.blocked_calls).clear();
        lock(&self.shared.link_fault).clear();
    }

    /// Returns the number of reads whose data a fault has held back or delayed.
    #[must_use]
    pub fn affected_reads(&self) -> u64 {
        self.shared.affected_reads.load(Ordering::SeqCst)
    }
}

impl Default for Links {
    fn default() -> Self {
        Self::new()
    }
}

async fn pass(shared: Arc<Shared>, to_name: String, stream: TcpStream, peer: SocketAddr, to: SocketAddr) {
    let Ok(proxy) = stream.local_addr() else {
        return;
    };
    let from_name = opened_by(&shared, peer, proxy.port()).unwrap_or_default();
    let Ok(onward) = TcpStream::connect(to).await else {
        return;
    };
    let _faster = (stream.set_nodelay(true), onward.set_nodelay(true));
    let (read, write) = stream.into_split();
    let (onward_read, onward_write) = onward.into_split();
    let there = (from_name.clone(), to_name.clone());
    let back = (to_name, from_name);
    tokio::select! {
        _ = copy(&shared, read, onward_write, &there, &there) => {}
        _ = copy(&shared, onward_read, write, &back, &there) => {}
    }
}

async fn copy(
    shared: &Shared,
    mut from: OwnedReadHalf,
    mut to: OwnedWriteHalf,
    link: &(String, String),
    call: &(String, String),
) -> Result<()> {
    let mut buffer = vec![0; 64 << 10];
    loop {
        let length = from.read(&mut buffer).await?;
        if length == 0 {
            return Ok(());
        }
        let mut counted = false;
        loop {
            let link_fault = lock(&shared.link_fault).get(link).copied();
            let is_blocked = lock(&shared.blocked_calls).contains(call);
            let link_fault = is_blocked.then_some(LinkFault::Cut).or(link_fault);
            if link_fault.is_some() && !counted {
                counted = true;
                shared.affected_reads.fetch_add(1, Ordering::SeqCst);
            }
            match link_fault {
                None => break,
                Some(LinkFault::Late(time)) => {
                    tokio::time::sleep(time).await;
                    break;
                }
                Some(LinkFault::Narrow(rate)) => {
                    let time = length as f64 / f64::from(rate.max(1));
                    tokio::time::sleep(Duration::from_secs_f64(time)).await;
                    break;
                }
                Some(LinkFault::Cut) => tokio::time::sleep(POLL_INTERVAL).await,
            }
        }
        to.write_all(buffer.get(..length).unwrap_or_default()).await?;
    }
}

/// Returns the inode of the loopback socket that is connected from one port to the other. Both
/// ports are compared, because connections to different servers may share a source port.
fn inode_of(from_port: u16, to_port: u16) -> Option<String> {
    let from = format!("0100007F:{from_port:04X}");
    let to = format!(":{to_port:04X}");
    let table = fs::read_to_string("/proc/net/tcp").ok()?;
    table.lines().find_map(|line| {
        let mut fields = line.split_whitespace().skip(1);
        let is_match = fields.next()? == from && fields.next()?.ends_with(&to);
        is_match.then(|| fields.nth(6).map(str::to_owned))?
    })
}

/// The name of the process that has the other end of a loopback connection.
fn opened_by(shared: &Shared, peer: SocketAddr, proxy_port: u16) -> Option<String> {
    if let Some(name) = lock(&shared.names_by_address).get(&peer.ip()) {
        return Some(name.clone());
    }
    // The kernel may skip a line of the table if other sockets close while it is read.
    let inode = (0..3).find_map(|_| inode_of(peer.port(), proxy_port))?;
    let socket = format!("socket:[{inode}]");
    let pids = lock(&shared.pids).clone();
    pids.into_iter().find_map(|(pid, name)| {
        let open = fs::read_dir(format!("/proc/{pid}/fd")).ok()?;
        let mut targets = open.flatten().filter_map(|fd| fs::read_link(fd.path()).ok());
        targets.any(|target| target.as_os_str() == socket.as_str()).then_some(name)
    })
}
