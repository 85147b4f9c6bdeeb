//! The `Queue.Deliver` stream, which carries leases to a relay and delivery results back.
mod braked_expiry;
mod delays;
mod dsn;
mod early_bounce;
mod failure_log;
mod leases;
mod letter_results;
mod recorder;
mod replan;

pub(crate) use recorder::ResultRecorder;

use super::{
    dispatch::{Dispatch, Events, StreamEnd},
    hello,
};
use crate::raft::Groups;
use leases::ShardPermits;
use sealane_wire::{
    message_id,
    v1::{self, deliver_event::Frame as Event, deliver_request::Frame},
};
use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};
use tokio::sync::{Semaphore, mpsc};
use tokio_util::task::TaskTracker;
use tonic::{Status, Streaming};

/// Capacity of the channel of leases and acknowledgements to one relay. Senders wait when it is
/// full.
const EVENTS: usize = 1024;
/// Maximum number of one relay's delivery reports being committed at once. At the limit, its stream
/// is not read.
const MAX_PENDING_RESULTS: usize = 1024;

/// The Deliver streams of all relays; one per node.
#[derive(Debug)]
pub(crate) struct DeliverStreams {
    groups: Arc<Groups>,
    dispatch: Dispatch,
    lease: Duration,
    recorder: Arc<ResultRecorder>,
    /// The session number for the next stream.
    sessions: AtomicU64,
}

/// The state of one relay's Deliver stream.
struct Session {
    streams: Arc<DeliverStreams>,
    relay: String,
    /// The relay's cluster version.
    version: u32,
    number: u64,
    events: Events,
    /// Whether the relay is registered with the dispatcher, which happens at its first credit. A
    /// relay that reaches this node under two addresses drops one stream before giving credit on
    /// it.
    joined: bool,
    reports: Arc<Semaphore>,
    renewals: ShardPermits,
    returns: ShardPermits,
    /// The tasks that commit what the relay sent. They are joined when the stream ends.
    tasks: TaskTracker,
}

impl DeliverStreams {
    pub(crate) fn new(
        groups: Arc<Groups>,
        dispatch: Dispatch,
        lease: Duration,
        recorder: Arc<ResultRecorder>,
    ) -> Arc<Self> {
        Arc::new(Self { groups, dispatch, lease, recorder, sessions: AtomicU64::new(1) })
    }

    /// Serves one stream until the relay ends it.
    pub(crate) fn serve(
        self: Arc<Self>,
        relay: String,
        version: u32,
        frames: Streaming<v1::DeliverRequest>,
    ) -> mpsc::Receiver<Result<v1::DeliverEvent, Status>> {
        let (events, rx) = mpsc::channel(EVENTS);
        let first = hello(&self.groups);
        tokio::spawn(async move {
            if !send_event(&events, Event::Hello(first)).await {
                return;
            }
            let session = Session {
                number: self.sessions.fetch_add(1, Ordering::Relaxed),
                streams: self,
                relay,
                version,
                events,
                joined: false,
                reports: Arc::new(Semaphore::new(MAX_PENDING_RESULTS)),
                renewals: ShardPermits::default(),
                returns: ShardPermits::default(),
                tasks: TaskTracker::new(),
            };
            let tasks = session.tasks.clone();
            session.run(frames).await;
            // Let the commits finish. Aborting one would discard a delivery result.
            tasks.close();
            tasks.wait().await;
        });
        rx
    }
}

/// Sends an event to the relay. Returns `false` if its stream has closed.
async fn send_event(events: &Events, frame: Event) -> bool {
    let event = v1::DeliverEvent { frame: Some(frame) };
    events.send(Ok(event)).await.is_ok()
}

impl Session {
    async fn run(mut self, mut frames: Streaming<v1::DeliverRequest>) {
        tracing::info!(relay = %self.relay, "delivery stream opened");
        let groups = self.streams.groups.clone();
        let removed = groups.until_removed();
        tokio::pin!(removed);
        let end = loop {
            let next = tokio::select! {
                () = &mut removed => break StreamEnd::Closed,
                next = frames.message() => next,
            };
            match next {
                Ok(Some(v1::DeliverRequest { frame: Some(frame), sent_ms })) => self.take(frame, sent_ms).await,
                // After a keepalive timeout the server closes the connection with NO_ERROR, so a
                // network cut ends here and not in the next arm.
                Ok(_) => break StreamEnd::Closed,
                Err(_) => break StreamEnd::Broken,
            }
        };
        tracing::info!(relay = %self.relay, ?end, "delivery stream closed");
        self.streams.dispatch.stream_ended(&self.relay, self.number, end);
        self.streams.dispatch.left(&self.relay, self.number);
    }

    /// Handles one frame from the relay. Work that needs a commit is spawned, so that the next
    /// frame does not wait for it.
    async fn take(&mut self, frame: Frame, sent_ms: u64) {
        let dispatch = &self.streams.dispatch;
        match frame {
            Frame::Hello(hello) => {
                dispatch.learn_incarnation(&self.relay, self.number, &hello);
                if let Some(v1::EgressAddresses { addresses }) = hello.egress {
                    dispatch.learn_addresses(&self.relay, self.number, addresses);
                }
            }
            Frame::Credit(c) => {
                if !std::mem::replace(&mut self.joined, true) {
                    dispatch.joined(&self.relay, self.number, self.version, self.events.clone());
                }
                dispatch.clock_sample(&self.relay, self.number, sent_ms);
                dispatch.credit(&self.relay, self.number, c.leases);
            }
            Frame::Report(report) => self.spawn_recording(report).await,
            Frame::Renew(renew) => {
                dispatch.clock_sample(&self.relay, self.number, sent_ms);
                if let Some(stall) = &renew.stall {
                    dispatch.stalled(stall);
                }
                self.spawn_renewal(renew, sent_ms);
            }
            Frame::GiveBack(leases) => {
                if let Some(spent) = &leases.spent {
                    dispatch.learn_spent(&self.relay, spent);
                }
                if let Some(found) = &leases.provider {
                    dispatch.learn_provider(found);
                }
                self.spawn_release(leases);
            }
        }
    }

    /// Spawns the task that commits and acknowledges a delivery result. Waits while
    /// [`MAX_PENDING_RESULTS`] of them are running.
    async fn spawn_recording(&self, report: v1::Report) {
        let permit = self.reports.clone().acquire_owned().await;
        let recorder = self.streams.recorder.clone();
        let events = self.events.clone();
        let relay = self.relay.clone();
        self.tasks.spawn(async move {
            // Send no acknowledgement if the commit failed, so that the relay reports again.
            if let Some(ack) = recorder.report(&relay, report).await {
                send_event(&events, Event::Ack(ack)).await;
            }
            drop(permit);
        });
    }

    /// Spawns a task for each shard that renews its leases and acknowledges them.
    fn spawn_renewal(&mut self, renew: v1::Renew, sent_ms: u64) {
        for (shard, leases) in self.streams.by_shard(renew.leases) {
            let Some(permit) = self.renewals.take(shard.id()) else {
                continue;
            };
            let streams = self.streams.clone();
            let events = self.events.clone();
            let relay = self.relay.clone();
            self.tasks.spawn(async move {
                for ack in streams.renew(&shard, &relay, leases, sent_ms).await {
                    send_event(&events, Event::Renewed(ack)).await;
                }
                drop(permit);
            });
        }
    }

    /// Spawns a task for each shard that releases the leases which the relay has returned.
    fn spawn_release(&mut self, returned: v1::Return) {
        if returned.spent.is_none() && returned.provider.is_none() {
            let key = |l: &v1::LeaseRef| Some((message_id("return.id", &l.id).ok()?, l.epoch));
            let all: Vec<_> = returned.leases.iter().filter_map(key).collect();
            self.streams.dispatch.no_connection_slot(&all);
        }
        for (shard, leases) in self.streams.by_shard(returned.leases) {
            let Some(permit) = self.returns.take(shard.id()) else {
                continue;
            };
            self.tasks.spawn(async move {
                leases::release(&shard, leases).await;
                drop(permit);
            });
        }
    }
}
