//! The nodes of a cluster, and the two ways to ask them: all at once, or one after another.
use crate::NodeChannel;
use futures_util::future::join_all;
use sealane_wire::v1;
use std::time::Duration;
use tonic::{Code, Response, Status};

/// Timeout for one node's answer.
pub const NODE_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum size of one node's reply, in bytes. A single message may have 10,000 recipients.
pub(crate) const MAX_RESPONSE_BYTES: usize = 16 << 20;

/// The address of each control-plane node, and the way to it. A node may appear under several
/// addresses.
#[derive(Debug, Clone, Default)]
pub struct Cluster {
    pub(crate) nodes: Vec<(String, NodeChannel)>,
}

/// Why an operation has no result.
#[derive(Debug, thiserror::Error)]
pub enum CallError {
    /// The request was refused, and would be refused again.
    #[error("{}", .0.message())]
    Refused(Status),
    /// No node that could answer did so. A retry may succeed.
    #[error("no node that could answer was reached{}", lines(.0))]
    Unreachable(Vec<v1::UnreachedNode>),
}

fn lines(nodes: &[v1::UnreachedNode]) -> String {
    let line = |node: &v1::UnreachedNode| format!("\n  {}: {}", node.address, node.cause);
    nodes.iter().map(line).collect()
}

impl From<CallError> for Status {
    fn from(error: CallError) -> Self {
        match error {
            CallError::Refused(status) => Self::new(status.code(), status.message()),
            CallError::Unreachable(_) => Self::unavailable(error.to_string()),
        }
    }
}

/// The outcome of asking all nodes.
#[derive(Debug)]
pub struct Answers<T> {
    /// The replies, in the order of the nodes.
    pub replies: Vec<T>,
    pub unreached: Vec<v1::UnreachedNode>,
}

impl Cluster {
    pub fn new(nodes: Vec<(String, NodeChannel)>) -> Self {
        Self { nodes }
    }

    /// Makes `call` on all nodes at once, and waits up to `timeout` for them.
    pub async fn ask_all<T, F>(&self, timeout: Duration, call: impl Fn(NodeChannel) -> F) -> Answers<T>
    where
        F: Future<Output = Result<Response<T>, Status>>,
    {
        let mut calls = Vec::new();
        for (_, channel) in &self.nodes {
            calls.push(within(timeout, call(channel.clone())));
        }
        let outcomes = join_all(calls).await;
        let mut replies = Vec::new();
        let mut unreached = Vec::new();
        for ((address, _), outcome) in self.nodes.iter().zip(outcomes) {
            match outcome {
                Ok(reply) => replies.push(reply),
                Err(status) => unreached.push(unreached_node(address, &status)),
            }
        }
        Answers { replies, unreached }
    }

    /// Makes `call` on one node after another, as [`first_within`] does.
    pub async fn ask_first<T, F>(&self, call: impl Fn(NodeChannel) -> F) -> Result<T, CallError>
    where
        F: Future<Output = Result<Response<T>, Status>>,
    {
        first_within(NODE_TIMEOUT, self.nodes.clone(), call).await
    }

    /// Like [`Self::ask_first`], with another timeout for each node.
    pub async fn ask_first_within<T, F>(
        &self,
        timeout: Duration,
        call: impl Fn(NodeChannel) -> F,
    ) -> Result<T, CallError>
    where
        F: Future<Output = Result<Response<T>, Status>>,
    {
        first_within(timeout, self.nodes.clone(), call).await
    }
}

/// Tries `call` on each of the `nodes` until one succeeds. Moves on after `timeout` or a transient
/// error, but not after a refusal.
pub async fn first_within<C, T, F>(
    timeout: Duration,
    nodes: Vec<(String, C)>,
    call: impl Fn(C) -> F,
) -> Result<T, CallError>
where
    F: Future<Output = Result<Response<T>, Status>>,
{
    let mut unreached = Vec::new();
    for (address, channel) in nodes {
        match within(timeout, call(channel)).await {
            Ok(reply) => return Ok(reply),
            Err(status) if is_transient(&status) => {
                unreached.push(unreached_node(&address, &status));
            }
            Err(refusal) => return Err(CallError::Refused(refusal)),
        }
    }
    Err(CallError::Unreachable(unreached))
}

pub(crate) fn is_transient(status: &Status) -> bool {
    matches!(status.code(), Code::Unavailable | Code::Unknown | Code::Internal | Code::Cancelled)
}

pub(crate) async fn within<T>(
    timeout: Duration,
    call: impl Future<Output = Result<Response<T>, Status>>,
) -> Result<T, Status> {
    match tokio::time::timeout(timeout, call).await {
        Ok(reply) => reply.map(Response::into_inner),
        Err(_) => Err(Status::unavailable(format!("no answer within {timeout:?}"))),
    }
}

pub(crate) fn unreached_node(address: &str, status: &Status) -> v1::UnreachedNode {
    v1::UnreachedNode { address: address.to_owned(), cause: cause(status) }
}

/// Returns the text of the innermost error, which tonic wraps in several layers.
pub fn cause(status: &Status) -> String {
    let mut text = status.message().to_owned();
    let mut source = std::error::Error::source(status);
    while let Some(error) = source {
        text = error.to_string();
        source = error.source();
    }
    text
}
