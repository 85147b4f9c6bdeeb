//! Unary calls that any control-plane node can answer, with failover between nodes.
use crate::{
    backoff::Backoff,
    members::{Members, NodeChannel},
};
use anyhow::Context;
use std::{
    collections::HashMap,
    sync::{
        Arc, Mutex, PoisonError,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};
use tokio::time::{Instant, sleep, timeout};
use tonic::{Response, Status};

/// Timeout for a call that has to be committed through the Raft log.
pub(crate) const COMMIT_TIMEOUT: Duration = Duration::from_secs(5);

/// A client that tries the control-plane nodes in turn. It connects on first use, and keeps its
/// connections, because a TLS handshake costs a node far more than a call.
#[derive(Debug, Clone)]
pub struct AnyNode {
    members: Members,
    /// Index of the node that answered the last successful call.
    turn: Arc<AtomicUsize>,
    lines: Arc<Mutex<HashMap<String, NodeChannel>>>,
}

impl AnyNode {
    /// Creates a client with connections of its own, which its clones share.
    pub fn new(members: Members) -> Self {
        Self { members, turn: Arc::default(), lines: Arc::default() }
    }

    /// Makes `call` on each node in turn until one succeeds, starting with the node that answered
    /// last. Lagging nodes come after all others, because they answer reads from an old replica
    /// (INV-20). The timeout applies to each node separately.
    pub async fn ask<T, F>(&self, limit: Duration, call: impl Fn(NodeChannel) -> F) -> anyhow::Result<T>
    where
        F: Future<Output = Result<Response<T>, Status>>,
    {
        let all = self.members.addresses();
        let first = self.turn.load(Ordering::Relaxed);
        let mut last = anyhow::anyhow!("no control-plane node is known");
        let mut order: Vec<_> = all.iter().enumerate().cycle().skip(first).take(all.len()).collect();
        order.sort_by_cached_key(|(_, address)| self.members.is_lagging(address));
        for (n, address) in order {
            let answer = timeout(limit, call(self.line(address)?)).await;
            match answer.context("no answer") {
                Ok(Ok(reply)) => {
                    self.turn.store(n, Ordering::Relaxed);
                    return Ok(reply.into_inner());
                }
                Ok(Err(status)) => last = anyhow::Error::new(status).context(address.clone()),
                Err(e) => last = e.context(address.clone()),
            }
        }
        Err(last)
    }

    /// Like [`Self::ask`], but also stops at a refusal that `is_final`, which no other node would change. If
    /// no node gives a final answer, the status is `Unavailable` and describes the last failure.
    pub(crate) async fn ask_once<T, F>(
        &self,
        limit: Duration,
        is_final: fn(&Status) -> bool,
        call: impl Fn(NodeChannel) -> F,
    ) -> Result<T, Status>
    where
        F: Future<Output = Result<Response<T>, Status>>,
    {
        let settle = |channel: NodeChannel| {
            let answer = Box::pin(call(channel));
            async move {
                match answer.await {
                    Err(status) if !is_final(&status) => Err(Status::unavailable(status.message())),
                    settled => Ok(Response::new(settled.map(Response::into_inner))),
                }
            }
        };
        self.ask(limit, &settle).await.map_err(|e| Status::unavailable(format!("{e:#}")))?
    }

    /// Repeats [`Self::ask_once`] for up to `retry_for`, so that a call for a leader outlasts an election.
    /// `Unavailable` must not be final.
    pub(crate) async fn ask_leader<T, F>(
        &self,
        retry_for: Duration,
        is_final: fn(&Status) -> bool,
        call: impl Fn(NodeChannel) -> F,
    ) -> Result<T, Status>
    where
        F: Future<Output = Result<Response<T>, Status>>,
    {
        let deadline = Instant::now() + retry_for;
        let mut backoff = Backoff::resend();
        loop {
            match self.ask_once(COMMIT_TIMEOUT, is_final, &call).await {
                Err(status) if !is_final(&status) && Instant::now() < deadline => {}
                settled => return settled,
            }
            sleep(backoff.pause()).await;
        }
    }

    /// Returns a channel to every node, for a question that each can answer only in part.
    pub(crate) fn channels(&self) -> Vec<NodeChannel> {
        let all = self.members.addresses();
        all.iter().filter_map(|node| self.line(node).ok()).collect()
    }

    /// Returns the channel to one node.
    pub(crate) fn line(&self, address: &str) -> anyhow::Result<NodeChannel> {
        let mut lines = self.lines.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(line) = lines.get(address) {
            return Ok(line.clone());
        }
        let line = self.members.dial(address)?;
        lines.insert(address.to_owned(), line.clone());
        Ok(line)
    }
}
