//! How long clients have to wait, by what they did at all relays.
use crate::{
    any_node::{AnyNode, DECISION},
    members::Members,
};
use sealane_wire::v1::{self, throttle_client::ThrottleClient as Calls};
use std::time::Duration;
use tokio::{
    sync::{mpsc, oneshot},
    time::sleep,
};
use tokio_util::{sync::CancellationToken, task::TaskTracker};

/// Questions that wait for the next call. When there are more, nobody answers the rest.
const WAITING: usize = 4_096;
/// Of one call.
const AT_ONCE: usize = 1_000;
/// After a call that nobody answered.
const PAUSE: Duration = Duration::from_millis(200);

/// Asks the cluster. Questions that come while a call is under way go together with the next one,
/// so that a busy relay writes few entries into the log.
#[derive(Debug, Clone)]
pub struct ThrottleClient(mpsc::Sender<Asked>);

#[derive(Debug)]
struct Asked {
    question: v1::ThrottleQuestion,
    answer: oneshot::Sender<u64>,
}

impl ThrottleClient {
    /// Answers until `stop`.
    pub fn start(members: Members, tasks: &TaskTracker, stop: CancellationToken) -> Self {
        let (tx, rx) = mpsc::channel(WAITING);
        let nodes = AnyNode::new(members);
        tasks.spawn(async move { stop.run_until_cancelled(serve(nodes, rx)).await });
        Self(tx)
    }

    /// The wait in milliseconds; `None`: nobody can tell now.
    ///
    /// # Cancel safety
    /// The question may be answered all the same.
    pub async fn ask(&self, question: v1::ThrottleQuestion) -> Option<u64> {
        let (answer, answered) = oneshot::channel();
        self.0.try_send(Asked { question, answer }).ok()?;
        answered.await.ok()
    }

    /// Tells what happened, and waits for nothing.
    pub fn tell(&self, question: v1::ThrottleQuestion) {
        let (answer, _) = oneshot::channel();
        // What finds no room is forgotten: a flood of such news says the same.
        let _ = self.0.try_send(Asked { question, answer });
    }
}

async fn serve(nodes: AnyNode, mut rx: mpsc::Receiver<Asked>) {
    let mut asked = Vec::new();
    while rx.recv_many(&mut asked, AT_ONCE).await > 0 {
        let questions = asked.iter().map(|a| a.question.clone()).collect();
        let request = v1::ThrottleRequest { questions };
        let reply = nodes.ask(DECISION, |line| {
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
                sleep(PAUSE).await;
            }
        }
    }
}
