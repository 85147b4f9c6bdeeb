//! A TCP proxy in front of the S3 server, which disturbs the transfer of parts and blocks.

use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{ReadHalf, WriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::JoinSet;

/// Bytes that pass in each direction of a connection before a fault applies. Requests without
/// content are therefore never affected.
const SPARED_BYTES: usize = 256 << 10;
const HIT_TIMEOUT: Duration = Duration::from_secs(60);

/// What happens to a transfer.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Fault {
    #[default]
    None,
    /// Data is held back until another fault is set.
    Stall,
    /// One connection is closed.
    BreakOnce,
}

#[derive(Debug, Default)]
struct State {
    fault: Fault,
    has_hit: bool,
}

/// A running proxy. Dropping it closes its connections.
#[derive(Debug)]
pub struct Proxy {
    /// Its listener.
    pub address: SocketAddr,
    state: watch::Sender<State>,
    _task: JoinSet<()>,
}

impl Proxy {
    pub async fn start(to: SocketAddr) -> Result<Self> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
        let address = listener.local_addr()?;
        let state = watch::Sender::default();
        let shared = state.clone();
        let mut task = JoinSet::new();
        task.spawn(async move {
            let mut connections = JoinSet::new();
            while let Ok((client, _)) = listener.accept().await {
                connections.spawn(serve(client, to, shared.clone()));
            }
        });
        Ok(Self { address, state, _task: task })
    }

    pub fn set(&self, fault: Fault) {
        let has_hit = false;
        self.state.send_replace(State { fault, has_hit });
    }

    /// Waits until the fault that was set last has affected a transfer.
    pub async fn hit(&self) -> Result<()> {
        let mut state = self.state.subscribe();
        let hit = tokio::time::timeout(HIT_TIMEOUT, state.wait_for(|state| state.has_hit));
        hit.await.context("no transfer met the fault")??;
        Ok(())
    }
}

async fn serve(mut client: TcpStream, to: SocketAddr, state: watch::Sender<State>) -> Result<()> {
    let mut server = TcpStream::connect(to).await?;
    let (from_client, to_client) = client.split();
    let (from_server, to_server) = server.split();
    tokio::select! {
        ended = forward(from_client, to_server, &state) => ended,
        ended = forward(from_server, to_client, &state) => ended,
    }
}

async fn forward(mut from: ReadHalf<'_>, mut to: WriteHalf<'_>, state: &watch::Sender<State>) -> Result<()> {
    let mut buffer = vec![0; 64 << 10];
    let mut passed = 0;
    loop {
        let length = from.read(&mut buffer).await?;
        if length == 0 {
            return Ok(());
        }
        passed += length;
        if passed > SPARED_BYTES {
            let mut is_broken = false;
            state.send_modify(|state| {
                is_broken = state.fault == Fault::BreakOnce && !state.has_hit;
                state.has_hit = true;
            });
            ensure!(!is_broken, "broken on purpose");
            let mut changes = state.subscribe();
            changes.wait_for(|s| s.fault != Fault::Stall).await?;
        }
        to.write_all(&buffer[..length]).await?;
    }
}
