//! Asks the control plane how long an SMTP client must wait, based on its activity at all relays.
use crate::{
    any_node::{AnyNode, COMMIT_TIMEOUT},
    members::Members,
};
use sealane_wire::v1::{self, throttle_client::ThrottleClient as Calls};
use std::time::Duration;
use tokio::{
    sync::{mpsc, oneshot},
    time::sleep,
};
use tokio_util::{sync::CancellationToken, task::TaskTracker};

/// Capacity of the queue of requests for the next call. Requests beyond it get no answer.
const QUEUE_CAPACITY: usize = 4_096;
/// Maximum number of requests in one call.
const MAX_BATCH: usize = 1_000;
/// Delay after a call that failed on all nodes.
const RETRY_DELAY: Duration = Duration::from_millis(200);

/// A client for cluster-wide throttling. Requests that arrive during a call are batched into the
/// next one, so that a busy relay writes few Raft log entries.
#[derive(Debug, Clone)]
pub struct ThrottleClient(mpsc::Sender<PendingRequest>);

#[derive(Debug)]
struct PendingRequest {
    question: v1::ThrottleQuestion,
    answer: oneshot::Sender<u64>,
}

impl ThrottleClient {
    /// Starts the task that sends the requests, until `stop` is cancelled.
    pub fn start(members: Members, tasks: &TaskTracker, stop: CancellationToken) -> Self {
        let (tx, rx) = mpsc::channel(QUEUE_CAPACITY);
        let nodes = AnyNode::new(members);
        tasks.spawn(async move { stop.run_until_cancelled(serve(nodes, rx)).await });
        Self(tx)
    }

    /// Returns the required wait in milliseconds, or `None` if the queue is full or the call fails.
    ///
    /// # Cancel safety
    /// The cluster may still count a cancelled request.
    pub async fn ask(&self, question: v1::ThrottleQuestion) -> Option<u64> {
        let (answer, answered) = oneshot::channel();
        self.0.try_send(PendingRequest { question, answer }).ok()?;
        answered.await.ok()
    }

    /// Reports an event to the cluster without waiting for the reply.
    pub fn tell(&self, question: v1::ThrottleQuestion) {
        let (answer, _) = oneshot::channel();
        // Drop the event if the queue is full: during a flood, one more changes nothing.
        let _ = self.0.try_send(PendingRequest { question, answer });
    }
}

async fn serve(nodes: AnyNode, mut rx: mpsc::Receiver<PendingRequest>) {
    let mut asked = Vec::new();
    while rx.recv_many(&mut asked, MAX_BATCH).await > 0 {
        let questions = asked.iter().map(|a| a.question.clone()).collect();
        let request = v1::ThrottleRequest { questions };
        let reply = nodes.ask(COMMIT_TIMEOUT, |line| {
            let request = request.clone();
            async move { Calls::new(line).ask(request).await }
        });
        match reply.await {
            Ok(reply) => {
                for (asked, wait_ms) in asked.drain(..).zip(reply.wait_ms) {
                    let _ = asked.answer.send(wait_ms);
                }
            }
            Err(error) => {
                tracing::warn!(questions = asked.len(), error = %format!("{error:#}"), "clients not counted");
                asked.clear();
                sleep(RETRY_DELAY).await;
            }
        }
    }
}
