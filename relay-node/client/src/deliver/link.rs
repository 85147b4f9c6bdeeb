//! Keeps one Deliver stream open to each control-plane node, and reconnects when it breaks.
use super::{
    LeasedWork,
    table::{LeaseTable, Link},
};
use crate::{backoff::Backoff, members::Members};
use sealane_runtime::grpc::batched_for;
use sealane_types::NodeId;
use sealane_wire::v1::{self, deliver_event, deliver_request, queue_client::QueueClient};
use std::{
    collections::BTreeSet,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};
use tokio::{
    sync::mpsc,
    task::JoinSet,
    time::{Instant, timeout},
};

/// Capacity of the outgoing frame channel to one node. When it is full, delivery results stay in
/// the lease table and are resent later.
const FRAME_CAPACITY: usize = 1024;
/// How long a frame waits to be batched with others. No SMTP client waits for these frames.
const LINGER: Duration = Duration::from_millis(5);
/// Timeout from opening the stream to receiving the node's hello.
const HELLO_TIMEOUT: Duration = Duration::from_secs(5);
/// Delay before retrying an address that leads to a node to which a stream is already open.
const REDUNDANT_RETRY_DELAY: Duration = Duration::from_secs(10);

#[derive(Debug, Clone)]
pub(super) struct Supervisor {
    pub(super) relay: String,
    pub(super) members: Members,
    pub(super) table: Arc<LeaseTable>,
    pub(super) credits: u32,
    pub(super) leases: mpsc::Sender<LeasedWork>,
    pub(super) retried: Arc<AtomicBool>,
}

impl Supervisor {
    pub(super) async fn run(self) {
        let mut members = self.members.subscribe();
        let mut known: BTreeSet<String> = BTreeSet::new();
        let mut links = JoinSet::new();
        loop {
            let now = members.borrow_and_update().clone();
            for address in now.iter() {
                if known.insert(address.clone()) {
                    links.spawn(self.clone().follow(address.clone()));
                }
            }
            tokio::select! {
                changed = members.changed() => if changed.is_err() { return },
                Some(ended) = links.join_next() => {
                    if let Ok(address) = ended {
                        known.remove(&address);
                    }
                }
            }
        }
    }

    /// Keeps a stream open to `address`. Returns the address once it has left the member list.
    async fn follow(self, address: String) -> String {
        let mut backoff = Backoff::connect();
        loop {
            let stream = Box::pin(self.run_stream(&address, &mut backoff));
            let pause = match self.members.while_admitted(&address, stream).await {
                Ok(true) => backoff.pause(),
                Ok(false) => REDUNDANT_RETRY_DELAY,
                Err(e) => {
                    tracing::debug!(%address, error = %format!("{e:#}"), "no delivery stream");
                    backoff.pause()
                }
            };
            if !self.members.addresses().contains(&address) {
                return address;
            }
            tokio::time::sleep(pause).await;
        }
    }

    /// Runs one stream until it ends. Returns `false` if another stream to the node is already
    /// open.
    async fn run_stream(&self, address: &str, backoff: &mut Backoff) -> anyhow::Result<bool> {
        use deliver_event::Frame;
        let mut client = QueueClient::new(self.members.dial_unchecked(address)?);
        let (frames, queued) = mpsc::channel(FRAME_CAPACITY);
        let hello = deliver_request::Frame::Hello(v1::DeliverHello {
            relay: self.relay.clone(),
            incarnation: self.table.incarnation(),
            ..v1::DeliverHello::default()
        });
        frames.send(v1::DeliverRequest { frame: Some(hello), ..v1::DeliverRequest::default() }).await?;
        let opened = client.clone();
        let opening = async {
            let mut events = client.deliver(batched_for(queued, LINGER)).await?.into_inner();
            let first = events.message().await?;
            anyhow::Ok((events, first))
        };
        let (mut events, first) = timeout(HELLO_TIMEOUT, opening).await??;
        let Some(v1::DeliverEvent { frame: Some(Frame::Hello(hello)) }) = first else {
            anyhow::bail!("no hello");
        };
        self.members.learn(address, &hello)?;
        let node = NodeId(hello.node_id);
        let Some(generation) = self.table.join(Link {
            node,
            generation: 0,
            frames,
            client: opened,
            credits: self.credits,
            counted: Instant::now(),
            credit: 0,
            last_sent: Instant::now(),
            hello_sent: false,
        }) else {
            return Ok(false);
        };
        let _left = Joined { table: &self.table, node, generation };
        self.table.grant(node, generation);
        backoff.reset();
        tracing::info!(%address, %node, "delivery stream open");
        loop {
            match events.message().await {
                Ok(Some(v1::DeliverEvent { frame: Some(frame) })) => match frame {
                    Frame::Hello(_) => {}
                    Frame::Lease(lease) => {
                        let arrived = Instant::now();
                        let since = self.table.leased(&lease, node, generation, arrived);
                        if let Some(received) = since
                            && self.leases.send(LeasedWork { lease, received }).await.is_err()
                        {
                            return Ok(true);
                        }
                    }
                    Frame::Ack(ack) => self.table.acknowledged(&ack),
                    Frame::Renewed(ack) => self.table.renewed(&ack),
                    Frame::Retried(_) => self.retried.store(true, Ordering::Release),
                },
                Ok(Some(_)) => {}
                Ok(None) => {
                    tracing::info!(%address, %node, "delivery stream ended");
                    return Ok(true);
                }
                Err(e) => {
                    tracing::info!(%address, %node, error = %e, "delivery stream lost");
                    return Ok(true);
                }
            }
        }
    }
}

/// A guard that removes a stream from the lease table, however the stream ends.
struct Joined<'a> {
    table: &'a LeaseTable,
    node: NodeId,
    generation: u64,
}

impl Drop for Joined<'_> {
    fn drop(&mut self) {
        self.table.leave(self.node, self.generation);
    }
}
