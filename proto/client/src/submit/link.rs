//! One Submit stream per control-plane node, for ever.
use super::Submitter;
use crate::{backoff::Backoff, leaders::Link, members::Members};
use futures_util::stream;
use sealane_runtime::grpc::gathered;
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

/// Frames on their way to one node. When full, submissions wait: the node's flow control reaches
/// the SMTP peers.
const FRAMES: usize = 256;
/// From the call to the hello.
const HELLO: Duration = Duration::from_secs(5);
/// A second way to a node that is reached already is tried again after this.
const REDUNDANT: Duration = Duration::from_secs(10);

/// Starts and ends the streams as members come and go.
#[derive(Debug)]
pub(super) struct Supervisor {
    relay: String,
    members: Members,
    submitter: Arc<Submitter>,
    generations: Arc<AtomicU64>,
}

impl Supervisor {
    pub(super) fn new(relay: String, members: Members, submitter: Arc<Submitter>) -> Self {
        Self {
            relay,
            members,
            submitter,
            generations: Arc::default(),
        }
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
    /// Returns its address when that is no member's any more.
    async fn run(self) -> String {
        let mut backoff = Backoff::connect();
        loop {
            let pause = match self.converse(&mut backoff).await {
                Ok(End::Redundant) => REDUNDANT,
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

    /// What the node's clock shows, sent after `asked`, and what the cluster lacks.
    fn shows(&self, hello: &v1::ServerHello, asked: u64) {
        let clock = &self.submitter.clock;
        if hello.now_ms > 0 {
            clock.heard(hello.node_id, hello.now_ms, (asked, clock.steady_ms()));
        }
        self.submitter.note_shortage(&hello.shortage);
    }

    async fn converse(&self, backoff: &mut Backoff) -> anyhow::Result<End> {
        use submit_reply::Frame;
        let line = self.members.dial(&self.address)?;
        let (frames, queued) = mpsc::channel(FRAMES);
        let mut client = QueueClient::new(carrying(line, gathered(queued)));
        let hello = submit_request::Frame::Hello(v1::SubmitHello {
            relay: self.relay.clone(),
        });
        frames
            .send(v1::SubmitRequest { frame: Some(hello) })
            .await?;
        let asked = self.submitter.clock.steady_ms();
        let opening = async {
            let mut replies = client.submit(stream::empty()).await?.into_inner();
            let first = replies.message().await?;
            anyhow::Ok((replies, first))
        };
        let (mut replies, first) = timeout(HELLO, opening).await??;
        let Some(v1::SubmitReply {
            frame: Some(Frame::Hello(hello)),
        }) = first
        else {
            anyhow::bail!("no hello");
        };
        self.members.learn(&hello);
        self.shows(&hello, asked);
        let link = Link {
            node: NodeId(hello.node_id),
            generation: self.generations.fetch_add(1, Ordering::Relaxed),
            frames,
            broken: CancellationToken::new(),
            takes_last_chunks: hello.takes_last_chunks,
        };
        if !self.submitter.leaders.join(&link) {
            return Ok(End::Redundant);
        }
        let _left = Joined {
            submitter: &self.submitter,
            link: &link,
        };
        backoff.reset();
        tracing::info!(address = %self.address, node = %link.node, "submit stream open");
        loop {
            match replies.message().await {
                Ok(Some(v1::SubmitReply { frame: Some(frame) })) => match frame {
                    Frame::Hello(hello) => {
                        self.members.learn(&hello);
                        self.shows(&hello, self.submitter.clock.steady_ms());
                    }
                    Frame::Leading(leading) => self.submitter.leaders.claim(&link, &leading),
                    Frame::Outcome(outcome) => {
                        self.submitter.answers.deliver(link.generation, outcome)
                    }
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

/// Claims end with the stream, whatever ends it.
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
