//! The delivery client: receives leases from the queue and reports delivery results to it.
mod link;
mod table;

use crate::{members::Members, submit::SubmitClient};
use bytes::Bytes;
use futures_util::{StreamExt, stream::BoxStream};
use sealane_types::{MessageId, NodeId, TraceContext};
use sealane_wire::v1;
use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};
use table::LeaseTable;
use tokio::{
    sync::{Mutex, mpsc, watch},
    time::Instant,
};
use tokio_util::{sync::CancellationToken, task::TaskTracker};

/// Number of nodes for whose full credits the lease channel has room. When the channel is full, a
/// stream's reader blocks, which also delays the acknowledgements on that stream.
const MAX_BUFFERED_NODES: u32 = 16;
/// Timeout for the reply to a lease renewal.
const RENEW_TIMEOUT: Duration = Duration::from_secs(5);
/// Timeout for the start of the response to a `FetchBody` call.
const FETCH_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum size of a `FetchBody` response message, in bytes. A body chunk is at most 1 MiB.
const MAX_FETCH_MESSAGE_BYTES: usize = 4 << 20;

/// The chunks of a message body, in order.
pub type BodyStream = BoxStream<'static, Result<Bytes, FetchError>>;

/// A message body cannot be fetched at the moment. The text is for the log.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("body not available: {0}")]
pub struct FetchError(pub String);

/// A lease received from the control plane, with its start time.
#[derive(Debug, Clone)]
pub struct LeasedWork {
    /// The lease as it was received.
    pub lease: v1::Lease,
    /// Start of the lease on this process's monotonic clock. It is no later than the moment at
    /// which the leader proposed the lease.
    pub received: Instant,
}

/// The result of a request to renew a lease.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Renewal {
    /// The lease is valid for this duration, counted from just before the request was sent.
    Renewed(Duration),
    /// This relay no longer holds the lease.
    Lost,
    /// No reply arrived. The lease keeps its old expiry unless a later renewal succeeds.
    Unknown,
}

/// A client that keeps a Deliver stream open to every control-plane node. Cheap to clone.
#[derive(Debug, Clone)]
pub struct DeliverClient {
    table: Arc<LeaseTable>,
    leases: Arc<Mutex<mpsc::Receiver<LeasedWork>>>,
    /// Sender into `leases`, for leases that arrive with an enqueue reply.
    own: mpsc::Sender<LeasedWork>,
    /// See [`Self::take_retried`].
    retried: Arc<AtomicBool>,
}

impl DeliverClient {
    /// Keeps a stream open to every control-plane node until `stop` is cancelled. Nothing is sent
    /// after that, so cancel it only after the last delivery result is acknowledged.
    ///
    /// `credits` is the number of leases that each node may have outstanding with this relay. A
    /// credit is returned when the lease's result is acknowledged, or the lease is given back or
    /// expires. A renewed lease returns its credit early; each node may have up to four times
    /// `credits` of these in addition.
    pub fn start(
        relay: &str,
        members: Members,
        submit: SubmitClient,
        credits: u32,
        tasks: &TaskTracker,
        stop: CancellationToken,
    ) -> Self {
        let capacity =
            usize::try_from(credits.max(1).saturating_mul(MAX_BUFFERED_NODES)).unwrap_or(usize::MAX).min(65_536);
        let (tx, rx) = mpsc::channel(capacity);
        let table = Arc::new(LeaseTable::new(submit));
        let retried = Arc::new(AtomicBool::new(false));
        let supervisor = link::Supervisor {
            relay: relay.to_owned(),
            members,
            table: table.clone(),
            credits,
            leases: tx.clone(),
            retried: retried.clone(),
        };
        let keeper = table.clone();
        tasks.spawn(async move {
            let work = async { tokio::join!(supervisor.run(), keeper.run_scans()) };
            stop.run_until_cancelled(work).await;
        });
        Self { table, leases: Arc::new(Mutex::new(rx)), own: tx, retried }
    }

    /// Waits for the next lease from any node. It keeps waiting after the client has stopped.
    ///
    /// # Cancel safety
    /// Cancel safe.
    pub async fn lease(&self) -> Option<LeasedWork> {
        self.leases.lock().await.recv().await
    }

    /// Whether an operator has asked for an immediate retry since the last call. It is true before
    /// [`Self::lease`] returns the first lease that follows from that request.
    pub fn take_retried(&self) -> bool {
        self.retried.swap(false, Ordering::AcqRel)
    }

    /// Adds a lease that was granted in an enqueue reply, so that [`Self::lease`] returns it like
    /// any other. It is given back if the client is paused, the policy is outdated, or the lease channel is full.
    pub fn granted(&self, lease: v1::Lease, node: NodeId, since: Instant) {
        if self.table.granted(&lease, node, since).is_none() {
            return;
        }
        let reference = v1::LeaseRef { id: lease.id.clone(), epoch: lease.epoch, until_ms: 0 };
        let work = LeasedWork { lease, received: since };
        if self.table.is_paused() || self.table.is_outdated() || self.own.try_send(work).is_err() {
            self.table.give_back(vec![reference], None);
        }
    }

    /// Stops asking for leases: credits are no longer returned, and new streams get none.
    /// [`Self::lease`] may still return leases that were in flight. The nodes are told that this is
    /// an orderly shutdown, so they do not count the end of the process as a crash.
    pub fn pause(&self) {
        self.table.pause();
    }

    /// Withdraws this relay's credits until it is called with `false`, so that other relays get the mail.
    pub fn set_suspended(&self, suspended: bool) {
        self.table.set_suspended(suspended);
    }

    /// Withdraws this relay's credits whenever its policy `is_outdated`, because a newer rule may ask more of
    /// queued mail. It runs until the sender is dropped.
    pub async fn suspend_while(self, mut is_outdated: watch::Receiver<bool>) {
        is_outdated.mark_changed();
        while is_outdated.changed().await.is_ok() {
            self.table.set_outdated(*is_outdated.borrow_and_update());
        }
    }

    /// Whether the credits are withdrawn by [`Self::set_suspended`].
    pub fn is_suspended(&self) -> bool {
        self.table.is_suspended()
    }

    /// Whether [`Self::pause`] was called.
    pub fn is_paused(&self) -> bool {
        self.table.is_paused()
    }

    /// Tells all nodes which of the policy's source IP addresses this relay can send from. Mail
    /// that must leave from another address is not leased to this relay.
    pub fn set_source_addresses(&self, addresses: Vec<String>) {
        self.table.set_source_addresses(addresses);
    }

    /// Queues delivery results for the shard's leader, without blocking. They are resent after a
    /// lost stream, a leader change or a timeout, until they are acknowledged or the lease has been
    /// expired for an hour.
    pub fn report(&self, report: v1::Report) {
        self.table.report(report);
    }

    /// Returns the number of leases with delivery results that are not yet acknowledged.
    pub fn unacknowledged(&self) -> usize {
        self.table.unacknowledged()
    }

    /// Waits until every delivery result has been acknowledged or abandoned.
    ///
    /// # Cancel safety
    /// Cancel safe.
    pub async fn settled(&self) {
        self.table.settled().await;
    }

    /// Waits until the node that granted this lease has fewer than `limit` leases with
    /// unacknowledged delivery results.
    ///
    /// # Cancel safety
    /// Cancel safe.
    pub async fn until_recorded(&self, id: MessageId, epoch: u64, limit: usize) {
        self.table.until_recorded((id, epoch), limit).await;
    }

    /// Gives back leases that this relay will not work on, so that the mail is due again at once.
    /// This is best effort: if the frame is lost, the leases expire.
    pub fn give_back(&self, leases: Vec<v1::LeaseRef>) {
        self.table.give_back(leases, None);
    }

    /// Gives back a lease because the source address in `spent` cannot be used for it now. A relay
    /// with other source addresses may deliver the message.
    pub fn pass_on(&self, lease: v1::LeaseRef, spent: v1::SpentAddress) {
        self.table.give_back(vec![lease], Some(spent));
    }

    /// Gives back a lease because its domain is hosted by `provider`, contrary to what the lease
    /// says. An empty name means that the domain has no provider.
    pub fn correct_provider(&self, lease: v1::LeaseRef, provider: String) {
        self.table.correct_provider(lease, provider);
    }

    /// Tells the shard's leader why a delivery attempt is taking long. Best effort.
    pub fn stalled(&self, id: MessageId, epoch: u64, stall: v1::Stall) {
        self.table.stalled(id, epoch, stall);
    }

    /// Asks the shard's leader to extend a lease.
    ///
    /// # Cancel safety
    /// Cancel safe.
    pub async fn renew(&self, id: MessageId, epoch: u64) -> Renewal {
        let Some(answer) = self.table.renew(id, epoch) else {
            return Renewal::Unknown;
        };
        match tokio::time::timeout(RENEW_TIMEOUT, answer).await {
            Ok(Ok(0)) => Renewal::Lost,
            Ok(Ok(ms)) => Renewal::Renewed(Duration::from_millis(ms)),
            _ => {
                self.table.forget_renewal(id, epoch);
                Renewal::Unknown
            }
        }
    }

    /// Streams the body of a leased message, in chunks of at most 1 MiB that are read on demand.
    ///
    /// # Cancel safety
    /// Cancel safe.
    pub async fn fetch_body(&self, id: MessageId, epoch: u64, trace: TraceContext) -> Result<BodyStream, FetchError> {
        let mut client = self
            .table
            .client(id, epoch)
            .ok_or_else(|| FetchError("no stream to the shard's leader".into()))?
            .max_decoding_message_size(MAX_FETCH_MESSAGE_BYTES);
        let request =
            v1::FetchBodyRequest { id: Bytes::copy_from_slice(id.as_bytes()), epoch, trace: Some(trace.into()) };
        let reply = tokio::time::timeout(FETCH_TIMEOUT, client.fetch_body(request))
            .await
            .map_err(|_| FetchError("no answer".into()))?
            .map_err(|e| FetchError(e.to_string()))?;
        Ok(reply.into_inner().map(|p| p.map(|p| p.data).map_err(|e| FetchError(e.to_string()))).boxed())
    }
}
