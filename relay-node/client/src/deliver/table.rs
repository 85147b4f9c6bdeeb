//! The lease table: the leases that this relay holds, their unacknowledged delivery results, and
//! the stream and credits of each node.
mod credits;
mod frames;
mod unacknowledged;

use crate::{members::NodeChannel, submit::SubmitClient};
use bytes::Bytes;
use sealane_types::{MessageId, NodeId};
use sealane_wire::{
    message_id,
    v1::{self, deliver_request::Frame, queue_client::QueueClient},
};
use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    sync::{Mutex, MutexGuard, PoisonError},
    time::Duration,
};
use tokio::{
    sync::{Notify, mpsc, oneshot},
    time::{Instant, sleep},
};

/// Timeout after which an unacknowledged report is resent.
const ACK_TIMEOUT: Duration = Duration::from_secs(3);
/// Interval between scans of the table by `scan`.
const SCAN_INTERVAL: Duration = Duration::from_millis(250);
/// Idle time after which an empty frame is sent. Every frame carries our clock reading, which nodes
/// use to tell us when a lease began.
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(60);
/// Number of returned credits that are sent at once, without waiting for the next scan.
const CREDIT_BATCH: u32 = 16;
/// Interval at which each node's credit count is reset to the true number of free credits.
const CREDIT_RESET_INTERVAL: Duration = Duration::from_secs(30);
/// Maximum recipients per report, so that a report fits in a frame even with the longest replies.
const MAX_RECIPIENTS_PER_FRAME: usize = 2_000;
/// How long an expired lease stays in the table, because the leader may not have revoked it yet.
const GRACE: Duration = Duration::from_secs(30);
/// How long an expired lease with unacknowledged results stays in the table. A shard without a
/// quorum cannot revoke the lease, and dropping the results would cause a duplicate delivery.
const UNACKNOWLEDGED_GRACE: Duration = Duration::from_secs(3_600);
/// Maximum long-running leases per credit. Such a lease returns its credit before it ends.
const LONG_RUNNING_PER_CREDIT: u32 = 4;

/// The identity of a lease: message id and epoch.
type Key = (MessageId, u64);

/// An open Deliver stream to one node.
#[derive(Debug)]
pub(super) struct Link {
    pub(super) node: NodeId,
    pub(super) generation: u64,
    pub(super) frames: mpsc::Sender<v1::DeliverRequest>,
    pub(super) client: QueueClient<NodeChannel>,
    /// Maximum number of leases that the node may have outstanding with this relay.
    pub(super) credits: u32,
    /// When the node's credit count was last reset.
    pub(super) counted: Instant,
    /// Credits that have become free but are not yet sent to the node.
    pub(super) credit: u32,
    /// When the last frame was sent.
    pub(super) last_sent: Instant,
    /// Whether the node has been told our current source addresses and whether we are stopping.
    pub(super) hello_sent: bool,
}

#[derive(Debug)]
struct Tables {
    /// The origin of the clock readings in [`v1::DeliverRequest::sent_ms`].
    zero: Instant,
    links: BTreeMap<NodeId, Link>,
    generations: u64,
    held: HashMap<Key, HeldLease>,
    renewals: HashMap<Key, Renewing>,
    /// A random non-zero number that distinguishes this process from earlier ones of the same name.
    incarnation: u64,
    paused: bool,
    /// Whether the nodes get no credit for now, because the relay cannot get connection slots.
    suspended: bool,
    /// Whether they get none because the relay's policy is outdated.
    outdated: bool,
    /// The policy's source IP addresses that this relay can send from. `None` until they are known.
    addresses: Option<Vec<String>>,
}

/// A renewal request that is waiting for its reply.
#[derive(Debug)]
struct Renewing {
    asked: Instant,
    answer: oneshot::Sender<u64>,
}

/// A lease that this relay holds, or whose results are not yet acknowledged.
#[derive(Debug)]
struct HeldLease {
    from: NodeId,
    generation: u64,
    until: Instant,
    destination: String,
    trace: Option<v1::TraceContext>,
    /// Whether no letter depends on the results.
    is_ordinary: bool,
    /// Indexes of the recipients that have no delivery result yet.
    open: BTreeSet<u32>,
    /// Delivery results that are not yet sent. Only one report per lease is in flight at a time,
    /// because an acknowledgement identifies the lease and not the report.
    queued: Vec<v1::RecipientReport>,
    sent: Option<Sent>,
    /// The return of the other recipients, which waits until the results are acknowledged. The node
    /// could otherwise release the lease before it records them, and they would be delivered again.
    pending_return: Option<Box<v1::Return>>,
    /// Whether this is a long-running lease, whose credit has already been returned.
    is_long_running: bool,
}

impl HeldLease {
    /// Creates an entry for results that arrive after their lease was dropped. It holds no credit.
    fn over() -> Self {
        Self {
            from: NodeId(0),
            generation: 0,
            until: Instant::now(),
            destination: String::new(),
            trace: None,
            is_ordinary: false,
            open: BTreeSet::new(),
            queued: Vec::new(),
            sent: None,
            pending_return: None,
            is_long_running: true,
        }
    }

    fn is_over(&self, now: Instant) -> bool {
        now > self.until + if self.is_unacknowledged() { UNACKNOWLEDGED_GRACE } else { GRACE }
    }
}

#[derive(Debug)]
struct Sent {
    report: Vec<v1::RecipientReport>,
    at: Instant,
    over: (NodeId, u64),
}

#[derive(Debug)]
pub(super) struct LeaseTable {
    tables: Mutex<Tables>,
    submit: SubmitClient,
    settled: Notify,
}

impl LeaseTable {
    pub(super) fn new(submit: SubmitClient) -> Self {
        Self {
            tables: Mutex::new(Tables {
                zero: Instant::now(),
                links: BTreeMap::new(),
                generations: 0,
                held: HashMap::new(),
                renewals: HashMap::new(),
                incarnation: rand::random::<u64>().max(1),
                paused: false,
                suspended: false,
                outdated: false,
                addresses: None,
            }),
            submit,
            settled: Notify::new(),
        }
    }

    fn lock(&self) -> MutexGuard<'_, Tables> {
        self.tables.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn pause(&self) {
        let mut t = self.lock();
        t.paused = true;
        // Leases that still arrive are given back.
        t.reset_all_credits();
        t.resend_hellos();
    }

    pub(super) fn set_suspended(&self, suspended: bool) {
        let mut t = self.lock();
        if std::mem::replace(&mut t.suspended, suspended) != suspended {
            t.reset_all_credits();
        }
    }

    pub(super) fn set_outdated(&self, outdated: bool) {
        let mut t = self.lock();
        if std::mem::replace(&mut t.outdated, outdated) != outdated {
            t.reset_all_credits();
        }
    }

    pub(super) fn is_outdated(&self) -> bool {
        self.lock().outdated
    }

    pub(super) fn is_suspended(&self) -> bool {
        self.lock().suspended
    }

    pub(super) fn incarnation(&self) -> u64 {
        self.lock().incarnation
    }

    /// Registers a stream and returns its generation, or `None` if the node already has a stream.
    pub(super) fn join(&self, mut link: Link) -> Option<u64> {
        let mut t = self.lock();
        if t.links.contains_key(&link.node) {
            return None;
        }
        t.generations += 1;
        link.generation = t.generations;
        let generation = link.generation;
        t.links.insert(link.node, link);
        Some(generation)
    }

    pub(super) fn leave(&self, node: NodeId, generation: u64) {
        let mut t = self.lock();
        if t.links.get(&node).is_some_and(|l| l.generation == generation) {
            t.links.remove(&node);
        }
    }

    /// Sends a new stream its full number of credits.
    pub(super) fn grant(&self, node: NodeId, generation: u64) {
        let mut t = self.lock();
        let credits = t.links.get(&node).map_or(0, |l| l.credits);
        // The node must know our source addresses before it grants the first lease.
        t.send_hello(node);
        if t.suspended || t.outdated {
            // The first credit makes the relay known to the node, even if it is 0.
            t.send(node, Frame::Credit(v1::Credit { leases: 0 }));
        }
        t.credit(node, generation, credits);
        t.send_credit(node);
    }

    /// Records this relay's source addresses and sends them to all nodes.
    pub(super) fn set_source_addresses(&self, addresses: Vec<String>) {
        let mut t = self.lock();
        t.addresses = Some(addresses);
        t.resend_hellos();
    }

    /// Records a new lease and returns its start time. Returns `None` for a duplicate, or for a
    /// lease without a valid message id.
    pub(super) fn leased(
        &self,
        lease: &v1::Lease,
        from: NodeId,
        generation: u64,
        received: Instant,
    ) -> Option<Instant> {
        let Ok(id) = message_id("lease.id", &lease.id) else {
            tracing::error!(node = %from, "lease without message id ignored");
            return None;
        };
        let mut t = self.lock();
        let since = t.when(lease.since_ms).map_or(received, |at| at.min(received));
        let held = HeldLease {
            from,
            generation,
            until: since + Duration::from_millis(lease.lease_ms),
            destination: lease.destination.clone(),
            trace: lease.trace.clone().filter(|t| !t.traceparent.is_empty()),
            is_ordinary: !lease.is_letter_mail && lease.certified() != v1::CertifiedMail::Request,
            open: lease.recipients.iter().map(|r| r.recipient).collect(),
            queued: Vec::new(),
            sent: None,
            pending_return: None,
            is_long_running: false,
        };
        if t.held.contains_key(&(id, lease.epoch)) {
            return None;
        }
        t.held.insert((id, lease.epoch), held);
        Some(since)
    }

    /// Like `leased`, for a lease that came with an enqueue reply. It counts against the credits of
    /// the current stream to `node`.
    pub(super) fn granted(&self, lease: &v1::Lease, node: NodeId, since: Instant) -> Option<Instant> {
        let generation = self.lock().links.get(&node).map_or(0, |l| l.generation);
        self.leased(lease, node, generation, since)
    }

    pub(super) fn is_paused(&self) -> bool {
        self.lock().paused
    }

    pub(super) fn report(&self, report: v1::Report) {
        let Ok(id) = message_id("report.id", &report.id) else {
            return;
        };
        let key = (id, report.epoch);
        let mut t = self.lock();
        // Report results even if the lease has expired by our clock: a shard without a quorum
        // cannot have revoked it.
        let held = t.held.entry(key).or_insert_with(HeldLease::over);
        for r in &report.recipients {
            held.open.remove(&r.recipient);
        }
        held.queued.extend(report.recipients);
        if held.sent.is_none() {
            t.send_report(key, &self.submit);
        }
    }

    pub(super) fn acknowledged(&self, ack: &v1::ReportAck) {
        let Ok(id) = message_id("ack.id", &ack.id) else {
            return;
        };
        let key = (id, ack.epoch);
        let mut t = self.lock();
        let Some(held) = t.held.get_mut(&key) else {
            return;
        };
        held.sent = None;
        if !ack.accepted {
            tracing::debug!(message_id = %id, epoch = ack.epoch, "report came too late, or twice");
        }
        if !held.queued.is_empty() {
            t.send_report(key, &self.submit);
        } else if held.open.is_empty() || !ack.accepted {
            if let Some(returned) = held.pending_return.take()
                && let Some(node) = t.link_for(key, &self.submit).map(|l| l.node)
            {
                t.send(node, Frame::GiveBack(*returned));
            }
            t.end(key);
        }
        self.settled.notify_waiters();
    }

    /// Gives leases back to their nodes. `spent` may accompany a single lease; its destination is
    /// filled in from that lease, so that it matches the leader's name for the destination.
    pub(super) fn give_back(&self, leases: Vec<v1::LeaseRef>, spent: Option<v1::SpentAddress>) {
        self.send_returns(leases, spent, None);
    }

    /// Gives back a lease whose domain is hosted by `provider`, contrary to what the lease says.
    pub(super) fn correct_provider(&self, lease: v1::LeaseRef, provider: String) {
        self.send_returns(vec![lease], None, Some(provider));
    }

    fn send_returns(&self, leases: Vec<v1::LeaseRef>, mut spent: Option<v1::SpentAddress>, provider: Option<String>) {
        let mut found = provider.map(|provider| v1::DomainProvider { destination: String::new(), provider });
        let mut t = self.lock();
        let mut by_node: BTreeMap<NodeId, Vec<v1::LeaseRef>> = BTreeMap::new();
        for lease in leases {
            let Ok(id) = message_id("return.id", &lease.id) else {
                continue;
            };
            let key = (id, lease.epoch);
            if let (Some(spent), Some(held)) = (&mut spent, t.held.get(&key)) {
                spent.destination.clone_from(&held.destination);
            }
            if let (Some(found), Some(held)) = (&mut found, t.held.get(&key)) {
                found.destination.clone_from(&held.destination);
            }
            if let Some(held) = t.held.get_mut(&key).filter(|h| h.is_unacknowledged()) {
                held.open.clear();
                held.pending_return =
                    Some(Box::new(v1::Return { leases: vec![lease], spent: spent.clone(), provider: found.clone() }));
                continue;
            }
            if let Some(node) = t.link_for(key, &self.submit).map(|l| l.node) {
                by_node.entry(node).or_default().push(lease);
            }
            t.end(key);
        }
        for (node, leases) in by_node {
            let returned = v1::Return { leases, spent: spent.clone(), provider: found.clone() };
            t.send(node, Frame::GiveBack(returned));
        }
        drop(t);
        self.settled.notify_waiters();
    }

    /// Sends a renewal request. The receiver yields the lease's length in milliseconds, or 0 if the
    /// lease is lost. Returns `None` if there is no stream to send the request on.
    pub(super) fn renew(&self, id: MessageId, epoch: u64) -> Option<oneshot::Receiver<u64>> {
        let mut t = self.lock();
        let node = t.link_for((id, epoch), &self.submit)?.node;
        let (answer, rx) = oneshot::channel();
        let asked = Instant::now();
        t.renewals.insert((id, epoch), Renewing { asked, answer });
        let lease = v1::LeaseRef { id: Bytes::copy_from_slice(id.as_bytes()), epoch, until_ms: 0 };
        t.send(node, Frame::Renew(v1::Renew { leases: vec![lease], stall: None }));
        Some(rx)
    }

    /// Sends the reason for a slow delivery attempt. It is dropped if there is no stream.
    pub(super) fn stalled(&self, id: MessageId, epoch: u64, stall: v1::Stall) {
        let mut t = self.lock();
        let Some(node) = t.link_for((id, epoch), &self.submit).map(|link| link.node) else {
            return;
        };
        let lease = v1::LeaseRef { id: Bytes::copy_from_slice(id.as_bytes()), epoch, until_ms: 0 };
        let renew = v1::Renew { leases: Vec::new(), stall: Some(v1::Stall { lease: Some(lease), ..stall }) };
        t.send(node, Frame::Renew(renew));
    }

    pub(super) fn forget_renewal(&self, id: MessageId, epoch: u64) {
        self.lock().renewals.remove(&(id, epoch));
    }

    pub(super) fn renewed(&self, ack: &v1::RenewAck) {
        let Ok(id) = message_id("renewed.id", &ack.id) else {
            return;
        };
        let mut t = self.lock();
        // The reply may belong to an earlier request, so count from the send time that it echoes.
        let since = t.when(ack.since_ms);
        let length = Duration::from_millis(ack.lease_ms);
        if let Some(h) = t.held.get_mut(&(id, ack.epoch)) {
            h.until = h.until.max(since.unwrap_or_else(Instant::now) + length);
        }
        if ack.lease_ms > 0 {
            t.mark_long_running((id, ack.epoch));
        }
        if let Some(r) = t.renewals.remove(&(id, ack.epoch)) {
            let left = since.map_or(length, |at| (at + length).duration_since(r.asked).min(length));
            let left = u64::try_from(left.as_millis()).unwrap_or(u64::MAX);
            // 0 means a lost lease, so a lease that was renewed gets at least 1 ms.
            let left = if ack.lease_ms == 0 { 0 } else { left.max(1) };
            let _ = r.answer.send(left);
        }
    }

    pub(super) fn client(&self, id: MessageId, epoch: u64) -> Option<QueueClient<NodeChannel>> {
        self.lock().link_for((id, epoch), &self.submit).map(|l| l.client.clone())
    }

    /// Scans the table periodically and on leader changes. Resends reports that timed out or whose
    /// stream or leader has changed, and drops expired leases.
    pub(super) async fn run_scans(&self) {
        let mut changes = self.submit.changes();
        loop {
            tokio::select! {
                () = sleep(SCAN_INTERVAL) => {}
                alive = changes.changed() => if !alive { return },
            }
            self.scan();
        }
    }

    fn scan(&self) {
        let now = Instant::now();
        let mut t = self.lock();
        let late = t.held.iter().filter(|(_, h)| now > h.until + GRACE).map(|(k, h)| (*k, h.is_over(now)));
        let (over, unacknowledged): (Vec<_>, Vec<_>) = late.partition(|(_, over)| *over);
        let ended = !over.is_empty() || !unacknowledged.is_empty();
        for (key, _) in unacknowledged {
            t.mark_long_running(key);
        }
        for (key, _) in over {
            tracing::info!(message_id = %key.0, epoch = key.1, "lease ran out before its outcome was recorded");
            t.end(key);
        }
        let again: Vec<Key> = t
            .held
            .iter()
            .filter(|(k, h)| match &h.sent {
                None => !h.queued.is_empty(),
                Some(s) => {
                    let best = t.link_for(**k, &self.submit).map(|l| (l.node, l.generation));
                    now.duration_since(s.at) > ACK_TIMEOUT || best.is_some_and(|b| b != s.over)
                }
            })
            .map(|(k, _)| *k)
            .collect();
        for key in again {
            t.send_report(key, &self.submit);
        }
        let nodes: Vec<NodeId> = t.links.keys().copied().collect();
        for node in nodes {
            t.send_hello(node);
            t.reset_credits_if_due(node);
            t.send_credit(node);
            if t.links.get(&node).is_some_and(|l| l.last_sent.elapsed() > HEARTBEAT_INTERVAL) {
                t.send(node, Frame::Renew(v1::Renew::default()));
            }
        }
        drop(t);
        if ended {
            self.settled.notify_waiters();
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests;
