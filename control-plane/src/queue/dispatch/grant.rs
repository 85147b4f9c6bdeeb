//! Granting one batch of leases: committing it to the log, then sending the leases to the relay.
use super::{
    Dispatch,
    index::{Batch, TimeContext},
    routing,
};
use crate::raft::Group;
use bytes::Bytes;
use sealane_mutants::mutant;
use sealane_scheduler::{WorkItem, destination_domain};
use sealane_state_machine::queries::{self, StoredMessage};
use sealane_types::MessageId;
use sealane_wire::v1::{self, command::Op, command_reply::Result as Answer, recipient_record::State};

/// Pause after a proposal that was refused.
const REFUSAL_PAUSE: std::time::Duration = std::time::Duration::from_millis(50);

/// Pause before giving up a batch while the shard's quorum is not answering.
const NO_QUORUM_PAUSE: std::time::Duration = std::time::Duration::from_millis(200);

/// Sleeps before a failed batch is returned, because the dispatcher would assign it again
/// immediately.
async fn pause(long: std::time::Duration) {
    if !mutant!(SpinsOnRefusedLease) {
        tokio::time::sleep(long).await;
    }
}

pub(super) struct Grant {
    pub(super) dispatch: Dispatch,
    pub(super) group: Group,
    pub(super) batch: Batch,
}

/// A message and its due recipients, as read from the state for a lease.
struct Offer {
    item: WorkItem,
    message: StoredMessage,
    recipients: Vec<u32>,
}

/// The period for which a relay may use a lease.
#[derive(Clone, Copy)]
struct Validity {
    /// The start, in milliseconds on the relay's clock. 0 means on receipt.
    since_ms: u64,
    /// The duration, in milliseconds.
    lease_ms: u64,
}

impl Grant {
    pub(super) async fn run(self) {
        let relay = self.batch.relay.clone();
        let offered = self.batch.items.len();
        let ids: Vec<MessageId> = self.batch.items.iter().map(|i| i.id).collect();
        let dispatch = self.dispatch.clone();
        let group = self.group.id();
        let granted = self.propose().await;
        let left: Vec<MessageId> = ids.into_iter().filter(|id| !granted.contains(id)).collect();
        let unused = u32::try_from(offered.saturating_sub(granted.len())).unwrap_or(0);
        dispatch.settled(group, left, &relay, unused);
    }

    /// Reads the batch's messages, and selects the recipients that are due.
    fn offers(&self) -> Vec<Offer> {
        self.dispatch.at(|at| self.offers_at(at))
    }

    fn offers_at(&self, at: &TimeContext<'_>) -> Vec<Offer> {
        let reader = self.group.store().reader();
        let brakes = self.dispatch.brakes();
        let mut out = Vec::with_capacity(self.batch.items.len());
        for item in &self.batch.items {
            let message = match queries::message(&reader, item.id) {
                Ok(Some(m)) if brakes.holding(m.record.entry.as_ref()).is_none() => m,
                Ok(_) => continue,
                Err(e) => {
                    tracing::error!(message_id = %item.id, error = %e, "message unreadable");
                    continue;
                }
            };
            let release = message.record.release_at_ms();
            let domain = destination_domain(&item.destination);
            let envelope = message.record.envelope.as_ref();
            let is_there = |n| envelope.is_some_and(|e| routing::destination(e, n) == item.destination);
            let recipients: Vec<u32> = message
                .recipients
                .iter()
                .enumerate()
                .filter(|(n, r)| {
                    (r.state() == State::Waiting || (r.state() == State::Leased && mutant!(OffersLeased)))
                        && is_there(*n)
                        && at.is_attemptable(domain, r, release)
                })
                .filter_map(|(n, _)| u32::try_from(n).ok())
                .collect();
            if !recipients.is_empty() {
                out.push(Offer { item: item.clone(), message, recipients });
            }
        }
        out
    }

    /// Commits and sends the leases. Returns the messages whose leases were sent to the relay.
    async fn propose(self) -> Vec<MessageId> {
        if self.group.leads().is_none() {
            // The quorum is not answering. Give up this batch, so that the relay's credits can
            // serve other shards.
            pause(NO_QUORUM_PAUSE).await;
            return Vec::new();
        }
        let lease_ms = self.dispatch.lease_ms();
        let until_ms = self.dispatch.now().wall_ms.saturating_add(lease_ms);
        let offers = self.offers();
        if offers.is_empty() {
            return Vec::new();
        }
        let started = self.dispatch.steady_ms();
        let Some(leased) = self.lease(&offers, until_ms).await else {
            return Vec::new();
        };
        let granted: Vec<(Offer, Vec<u32>)> = offers
            .into_iter()
            .filter_map(|o| {
                let raw = o.item.id.as_bytes();
                let g = leased.granted.iter().find(|g| g.id.as_ref() == raw)?;
                let recipients = g.recipients.clone();
                Some((o, recipients))
            })
            .collect();
        let items: Vec<WorkItem> = granted.iter().map(|(o, _)| o.item.clone()).collect();
        // Record the granted leases in the index directly. Messages that got none are reloaded
        // later.
        self.dispatch.index().granted(
            self.group.id(),
            &items,
            leased.epoch,
            until_ms,
            started.saturating_add(lease_ms),
        );
        self.dispatch.0.metrics.leased(granted.len() as u64);
        let validity = self.validity(started, lease_ms);
        self.send_leases(granted, leased.epoch, validity).await
    }

    /// Commits the leases; `None`: none were granted.
    async fn lease(&self, offers: &[Offer], until_ms: u64) -> Option<v1::Leased> {
        let items = offers.iter().map(|o| v1::LeaseItem {
            id: Bytes::copy_from_slice(o.item.id.as_bytes()),
            recipients: o.recipients.clone(),
        });
        let op = Op::Lease(v1::LeaseOp { holder: self.batch.relay.clone(), until_ms, items: items.collect() });
        match self.group.propose(op, Bytes::new()).await {
            Ok(c) => match c.reply.result {
                Some(Answer::Leased(l)) => Some(l),
                _ => None,
            },
            Err(e) => {
                tracing::debug!(shard = %self.group.id(), error = %e, "leases not granted");
                // A refusal returns immediately, so without a pause this would spin until the loss
                // of leadership is noticed.
                pause(REFUSAL_PAUSE).await;
                None
            }
        }
    }

    /// Returns the lease's start on the relay's clock and its duration, both in milliseconds. The
    /// start is no later than the moment at which the lease was proposed. For a relay that reports
    /// no clock, the start is 0, meaning on receipt, and the time spent so far is deducted from the
    /// duration.
    fn validity(&self, started: u64, lease_ms: u64) -> Validity {
        match self.batch.clock_sample {
            Some((sent, received)) => {
                let since = sent.saturating_add(started.saturating_sub(received));
                Validity { since_ms: since, lease_ms }
            }
            None => {
                let spent = self.dispatch.steady_ms().saturating_sub(started);
                Validity { since_ms: 0, lease_ms: lease_ms.saturating_sub(spent) }
            }
        }
    }

    /// Sends the granted leases to the relay, and returns the messages for which that succeeded.
    async fn send_leases(&self, granted: Vec<(Offer, Vec<u32>)>, epoch: u64, validity: Validity) -> Vec<MessageId> {
        let mut reached = Vec::with_capacity(granted.len());
        let mut unsent = Vec::new();
        for (offer, recipients) in granted {
            let id = offer.item.id;
            let lease = event(offer, recipients, epoch, validity);
            let event = v1::DeliverEvent { frame: Some(v1::deliver_event::Frame::Lease(lease)) };
            match self.batch.events.send(Ok(event)).await {
                Ok(()) => reached.push(id),
                Err(_) => unsent.push(v1::LeaseRef { id: Bytes::copy_from_slice(id.as_bytes()), epoch, until_ms: 0 }),
            }
        }
        if !unsent.is_empty() {
            // The stream closed before the relay got these leases, so release them at once.
            let op = Op::Release(v1::ReleaseOp { leases: unsent, expired: false, ..Default::default() });
            let _ = self.group.propose(op, Bytes::new()).await;
        }
        reached
    }
}

fn event(offer: Offer, recipients: Vec<u32>, epoch: u64, validity: Validity) -> v1::Lease {
    let Validity { since_ms, lease_ms } = validity;
    let m = offer.message;
    let check = m.record.body_check().fastest();
    let envelope = m.record.envelope.unwrap_or_default();
    let entry = m.record.entry.unwrap_or_default();
    let own = entry.origin().is_some();
    let recipients = recipients
        .into_iter()
        .filter_map(|n| {
            let i = usize::try_from(n).ok()?;
            let e = envelope.recipients.get(i)?;
            let r = m.recipients.get(i)?;
            Some(v1::LeasedRecipient {
                recipient: n,
                mailbox: e.mailbox.clone(),
                attempts: r.attempts,
                orcpt: e.orcpt.clone(),
                notify: e.notify,
                awaits_pickup: r.awaits_pickup(),
                is_released: r.is_released,
            })
        })
        .collect();
    v1::Lease {
        id: Bytes::copy_from_slice(m.id.as_bytes()),
        epoch,
        lease_ms,
        destination: destination_domain(&offer.item.destination).to_owned(),
        recipients,
        size: m.record.size,
        crc32c: check.crc32c,
        sha256: check.sha256,
        trace: m.record.trace,
        accepted_at_ms: m.record.enqueued_at_ms,
        since_ms,
        arrival: (!own).then(|| entry.arrival()),
        submitter: entry.submitter,
        own,
        relay_trace: entry.relay_trace,
        provider: offer.item.provider.unwrap_or_default(),
        provider_is_settled: offer.item.provider_is_settled,
        ..v1::Lease::of(&envelope)
    }
}
