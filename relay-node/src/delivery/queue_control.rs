//! The implementation of delivery's `ControlPlane` trait on top of the queue's gRPC client.
use crate::{
    memory::{
        body_cache::BodyCache,
        budget::{BodyBudget, Reservation},
    },
    queue::lease::{Body, BodyError, ControlPlane, DeliveryResult, Lease, LeaseKey, Renewal},
};
use futures_util::{StreamExt, TryStreamExt, stream};
use prometheus_client::metrics::gauge::Gauge;
use sealane_client::{DeliverClient, TransportClient};
use sealane_types::{DomainName, TraceContext};
use sealane_wire::v1;
use std::{
    collections::HashMap,
    sync::{Arc, Mutex, PoisonError, Weak},
    time::Duration,
};
use tokio::time::timeout;

/// The most memory that one streaming body uses, in bytes: the gRPC stream's window, a piece being
/// decoded and a piece being sent.
const MAX_IN_FLIGHT_BYTES: u64 = 4 << 20;
/// How long to wait for memory. The server has already replied 354, and is waiting for the content
/// meanwhile.
const MEMORY_TIMEOUT: Duration = Duration::from_secs(60);

/// One destination may use at most the budget divided by this, so that slow receivers of large
/// messages leave memory for others.
const DESTINATION_DIVISOR: u64 = 4;

/// The memory budget for outbound bodies, with a limit per destination.
#[derive(Debug, Clone)]
pub(crate) struct Memory {
    bytes: u64,
    all: BodyBudget,
    /// The sub-budget of each destination that holds memory or waits for it.
    parts: Arc<Mutex<HashMap<DomainName, Weak<BodyBudget>>>>,
}

impl Memory {
    pub(crate) fn new(bytes: u64, in_use: Gauge) -> Self {
        Self { bytes, all: BodyBudget::new(bytes, in_use), parts: Arc::default() }
    }

    fn part(&self, destination: &DomainName) -> Arc<BodyBudget> {
        let mut parts = self.parts.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(part) = parts.get(destination).and_then(Weak::upgrade) {
            return part;
        }
        parts.retain(|_, part| part.strong_count() > 0);
        let part = Arc::new(BodyBudget::new(self.bytes / DESTINATION_DIVISOR, Gauge::default()));
        parts.insert(destination.clone(), Arc::downgrade(&part));
        part
    }

    /// Reserves memory from the destination's sub-budget and from the overall budget, or returns
    /// `None` on timeout. Dropping the result releases both.
    async fn reserve(&self, destination: &DomainName, bytes: usize) -> Option<([Reservation; 2], Arc<BodyBudget>)> {
        let part = self.part(destination);
        let reservation = timeout(MEMORY_TIMEOUT, async {
            let of_part = part.reserve(bytes, MEMORY_TIMEOUT).await?;
            Some([of_part, self.all.reserve(bytes, MEMORY_TIMEOUT).await?])
        });
        let reservation = reservation.await.ok().flatten()?;
        Some((reservation, part))
    }
}

/// The real control plane, reached over streams to all its nodes.
#[derive(Debug, Clone)]
pub struct QueueControl {
    client: DeliverClient,
    transport: TransportClient,
    memory: Memory,
    kept: BodyCache,
}

impl QueueControl {
    /// Creates the adapter. Bodies that are not cached in `kept` are fetched from the queue and
    /// charged to `memory`.
    pub(crate) fn new(client: DeliverClient, transport: TransportClient, memory: Memory, kept: BodyCache) -> Self {
        Self { client, transport, memory, kept }
    }
    /// Returns the underlying delivery client.
    pub(crate) fn client(&self) -> &DeliverClient {
        &self.client
    }
}

impl ControlPlane for QueueControl {
    async fn fetch_body(&self, lease: &Lease, trace: TraceContext) -> Result<Body, BodyError> {
        let key = lease.key;
        if let Some((pieces, reservation)) = self.kept.get(key.id) {
            let whole = stream::iter(pieces.to_vec()).map(Ok);
            // The closure owns the memory reservation, so that it is released when the stream is
            // dropped.
            return Ok(whole
                .inspect(move |_| {
                    let _ = &reservation;
                })
                .boxed());
        }
        let needed = usize::try_from(lease.content.size.min(MAX_IN_FLIGHT_BYTES)).unwrap_or(usize::MAX);
        let reservation = self.memory.reserve(&lease.envelope.destination, needed).await;
        let reservation = reservation.ok_or(BodyError::NoMemory)?;
        let pieces = self.client.fetch_body(key.id, key.epoch, trace).await.map_err(|e| BodyError::Unavailable(e.0))?;
        // The closure owns the memory reservation, so that it is released when the stream is
        // dropped.
        Ok(pieces
            .map_err(move |e| {
                let _ = &reservation;
                BodyError::Unavailable(e.0)
            })
            .boxed())
    }
    async fn renew(&self, key: LeaseKey) -> Renewal {
        match self.client.renew(key.id, key.epoch).await {
            sealane_client::Renewal::Renewed(length) => Renewal::Renewed(length),
            sealane_client::Renewal::Lost => Renewal::Lost,
            sealane_client::Renewal::Unknown => Renewal::Unknown,
        }
    }
    fn stalled(&self, key: LeaseKey, stall: v1::Stall) {
        self.client.stalled(key.id, key.epoch, stall);
    }
    async fn report(&self, report: DeliveryResult) {
        self.kept.forget(report.key.id);
        self.client.report(report.into());
    }
    async fn until_recorded(&self, key: LeaseKey, max: usize) {
        self.client.until_recorded(key.id, key.epoch, max).await;
    }
    async fn give_back(&self, key: LeaseKey, spent: Option<v1::SpentAddress>) {
        let lease = v1::LeaseRef { id: key.id.as_bytes().to_vec().into(), epoch: key.epoch, until_ms: 0 };
        match spent {
            Some(spent) => self.client.pass_on(lease, spent),
            None => self.client.give_back(vec![lease]),
        }
    }
    fn correct_provider(&self, key: LeaseKey, provider: String) {
        let lease = v1::LeaseRef { id: key.id.as_bytes().to_vec().into(), epoch: key.epoch, until_ms: 0 };
        self.client.correct_provider(lease, provider);
    }
    async fn count_warm_up(&self, asked: v1::CountWarmUpRequest) -> Option<bool> {
        let counted = self.transport.count_warm_up(&asked).await;
        let unknown = |error: &anyhow::Error| {
            let error = format!("{error:#}");
            tracing::debug!(error, address = asked.address, "message not counted");
        };
        counted.inspect_err(unknown).ok()
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn one_destination_takes_a_quarter_of_the_memory_and_leaves_the_rest() {
        let memory = Memory::new(64 << 10, Gauge::default());
        let slow = DomainName::parse("slow.example").unwrap();
        let held = memory.reserve(&slow, 16 << 10).await.unwrap();
        assert!(memory.reserve(&slow, 1).await.is_none());
        let mut others = Vec::new();
        for name in ["a.example", "b.example", "c.example"] {
            let other = DomainName::parse(name).unwrap();
            others.push(memory.reserve(&other, 16 << 10).await.unwrap());
        }
        drop(held);
        assert!(memory.reserve(&slow, 16 << 10).await.is_some());
    }
}
