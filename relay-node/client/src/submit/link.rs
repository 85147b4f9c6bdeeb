//! Keeps one Submit stream open to each control-plane node, and reconnects when it breaks.
use super::Submitter;
use crate::{backoff::Backoff, leaders::Link, members::Members};
use futures_util::stream;
use sealane_runtime::grpc::batched;
use sealane_types::NodeId;
use sealane_wire::{
    spliced::carrying,
    v1::{self, queue_client::QueueClient, submit_reply, submit_request},
};
use std::{
    collections::BTreeSet,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};
use tokio::{sync::mpsc, task::JoinSet, time::timeout};
use tokio_util::sync::CancellationToken;

/// Capacity of the outgoing frame channel to one node. When it is full, submissions wait, which
/// passes the node's backpressure on to the SMTP clients.
const FRAME_CAPACITY: usize = 256;
/// Timeout from opening the stream to receiving the node's hello.
const HELLO_TIMEOUT: Duration = Duration::from_secs(5);
/// Delay before retrying an address that leads to a node to which a stream is already open.
const REDUNDANT_RETRY_DELAY: Duration = Duration::from_secs(10);

/// The task that starts and ends streams as nodes join and leave the control plane.
#[derive(Debug)]
pub(super) struct Supervisor {
    relay: String,
    members: Members,
    submitter: Arc<Submitter>,
    generations: Arc<AtomicU64>,
}

impl Supervisor {
    pub(super) fn new(relay: String, members: Members, submitter: Arc<Submitter>) -> Self {
        Self { relay, members, submitter, generations: Arc::default() }
    }

    pub(super) async fn run(self) {
        let mut members = self.members.subscribe();
        let mut known: BTreeSet<String> = BTreeSet::new();
        let mut links = JoinSet::new();
        loop {
            let now = members.borrow_and_update().clone();
            for address in now.iter() {
                if known.insert(address.clone()) {
                    let link = Runner {
                        relay: self.relay.clone(),
                        address: address.clone(),
                        members: self.members.clone(),
                        submitter: self.submitter.clone(),
                        generations: self.generations.clone(),
                    };
                    links.spawn(link.run());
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
}

struct Runner {
    relay: String,
    address: String,
    members: Members,
    submitter: Arc<Submitter>,
    generations: Arc<AtomicU64>,
}

impl Runner {
    /// Keeps a stream open to the node. Returns its address once that has left the member list.
    async fn run(self) -> String {
        let mut backoff = Backoff::connect();
        loop {
            let stream = Box::pin(self.run_stream(&mut backoff));
            let ended = self.members.while_admitted(&self.address, stream).await;
            if !matches!(ended, Ok(End::Redundant)) && !self.members.is_foreign(&self.address) {
                let cause =
                    ended.as_ref().err().map_or_else(|| "it closed the stream".to_owned(), |e| format!("{e:#}"));
                self.members.lose(&self.address, cause);
            }
            let pause = match ended {
                Ok(End::Redundant) => REDUNDANT_RETRY_DELAY,
                Ok(End::Closed) => backoff.pause(),
                Err(e) => {
                    tracing::debug!(address = %self.address, error = %format!("{e:#}"), "no submit stream");
                    backoff.pause()
                }
            };
            if !self.members.addresses().contains(&self.address) {
                return self.address;
            }
            tokio::time::sleep(pause).await;
        }
    }

    /// Records the clock reading in a node's hello, and its reason for accepting no mail. `asked`
    /// is our monotonic time in milliseconds when the hello was requested.
    fn record_hello(&self, hello: &v1::ServerHello, asked: u64) {
        let clock = &self.submitter.clock;
        if hello.now_ms > 0 {
            clock.record_reading(hello.node_id, hello.now_ms, (asked, clock.steady_ms()));
        }
        self.submitter.shards.fetch_max(hello.shards, Ordering::Relaxed);
        self.submitter.note_shortage(&hello.shortage);
        self.submitter.note_subjects(hello.node_id, hello.keeps_subjects);
    }

    async fn run_stream(&self, backoff: &mut Backoff) -> anyhow::Result<End> {
        use submit_reply::Frame;
        let line = self.members.dial_unchecked(&self.address)?;
        let (frames, queued) = mpsc::channel(FRAME_CAPACITY);
        let mut client = QueueClient::new(carrying(line, batched(queued)));
        let hello = submit_request::Frame::Hello(v1::SubmitHello { relay: self.relay.clone() });
        frames.send(v1::SubmitRequest { frame: Some(hello) }).await?;
        let asked = self.submitter.clock.steady_ms();
        let opening = async {
            let mut replies = client.submit(stream::empty()).await?.into_inner();
            let first = replies.message().await?;
            anyhow::Ok((replies, first))
        };
        let (mut replies, first) = timeout(HELLO_TIMEOUT, opening).await??;
        let Some(v1::SubmitReply { frame: Some(Frame::Hello(hello)) }) = first else {
            anyhow::bail!("no hello");
        };
        self.members.learn(&self.address, &hello)?;
        self.record_hello(&hello, asked);
        let link = Link {
            node: NodeId(hello.node_id),
            generation: self.generations.fetch_add(1, Ordering::Relaxed),
            frames,
            broken: CancellationToken::new(),
            takes_last_chunks: hello.takes_last_chunks,
            takes_idempotency_keys: hello.takes_idempotency_keys,
        };
        if !self.submitter.leaders.join(&link) {
            return Ok(End::Redundant);
        }
        let _left = Joined { submitter: &self.submitter, link: &link };
        backoff.reset();
        tracing::info!(address = %self.address, node = %link.node, "submit stream open");
        loop {
            match replies.message().await {
                Ok(Some(v1::SubmitReply { frame: Some(frame) })) => match frame {
                    Frame::Hello(hello) => {
                        self.members.learn(&self.address, &hello)?;
                        self.record_hello(&hello, self.submitter.clock.steady_ms());
                    }
                    Frame::Leading(leading) => self.submitter.leaders.advertise(&link, &leading),
                    Frame::Outcome(outcome) => self.submitter.answers.deliver(link.generation, outcome),
                },
                Ok(Some(_)) => {}
                Ok(None) => {
                    tracing::info!(address = %self.address, node = %link.node, "submit stream ended");
                    return Ok(End::Closed);
                }
                Err(e) => {
                    tracing::info!(address = %self.address, node = %link.node, error = %e, "submit stream lost");
                    return Ok(End::Closed);
                }
            }
        }
    }
}

/// A guard that removes the node's leader advertisements, however its stream ends.
struct Joined<'a> {
    submitter: &'a Submitter,
    link: &'a Link,
}

impl Drop for Joined<'_> {
    fn drop(&mut self) {
        self.submitter.leaders.leave(self.link);
        self.link.broken.cancel();
    }
}

enum End {
    Closed,
    Redundant,
}
