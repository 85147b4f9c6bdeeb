//! Runs an operation on the leader of a Raft group, following redirects and retrying across
//! elections.
use crate::{Connection, connect::cause};
use anyhow::{Context, bail};
use sealane_cluster_admin::NodeChannel;
use sealane_runtime::grpc;
use sealane_wire::v1;
use std::time::Duration;
use tokio::time::Instant;
use tonic::{Code, Status};

/// How long to keep retrying an operation that makes no progress.
const PROGRESS_TIMEOUT: Duration = Duration::from_secs(60);
/// The time without progress after which the user is told what the command waits for.
const NOTICE_DELAY: Duration = Duration::from_secs(5);
const RETRY_DELAY: Duration = Duration::from_millis(300);
/// Timeout for fetching the list of nodes.
const NODE_LIST_TIMEOUT: Duration = Duration::from_secs(10);

/// Why an attempt did not complete the operation.
#[derive(Debug)]
pub(crate) enum AttemptError {
    /// A permanent error, which a retry would not fix.
    Permanent(anyhow::Error),
    /// A transient error. Retry at the leader, whose address is `hint` if that is known.
    Retry {
        why: String,
        hint: Option<String>,
        /// Whether the attempt made lasting progress, which restarts the retry timeout.
        progress: bool,
    },
}

impl AttemptError {
    pub(crate) fn retry(why: impl Into<String>) -> Self {
        Self::Retry { why: why.into(), hint: None, progress: false }
    }

    pub(crate) fn redirect(e: v1::AskElsewhere) -> Self {
        Self::Retry {
            why: "no node reports being the leader".into(),
            hint: Some(e.address).filter(|a| !a.is_empty()),
            progress: false,
        }
    }

    pub(crate) fn progressed(self) -> Self {
        match self {
            Self::Retry { why, hint, .. } => Self::Retry { why, hint, progress: true },
            other => other,
        }
    }
}

impl From<Status> for AttemptError {
    fn from(s: Status) -> Self {
        match s.code() {
            Code::Unavailable | Code::Unknown | Code::Internal | Code::Cancelled | Code::DeadlineExceeded => {
                Self::retry(cause(&s))
            }
            _ => Self::Permanent(anyhow::anyhow!("{}", s.message())),
        }
    }
}

impl From<anyhow::Error> for AttemptError {
    fn from(e: anyhow::Error) -> Self {
        Self::Permanent(e)
    }
}

/// The addresses of all control-plane nodes, and the settings with which to connect to them.
#[derive(Debug)]
pub(crate) struct Nodes {
    connection: Connection,
    members: Vec<v1::NodeInfo>,
    addresses: Vec<String>,
}

impl Nodes {
    /// Adds the cluster's node list to the configured addresses, because any node may lead a group.
    pub(crate) async fn find(connection: &Connection) -> anyhow::Result<Self> {
        let members = tokio::time::timeout(NODE_LIST_TIMEOUT, connection.members()).await.context("node list")??;
        let mut addresses = connection.control.clone();
        for node in &members {
            if !node.address.is_empty() && !addresses.contains(&node.address) {
                addresses.push(node.address.clone());
            }
        }
        Ok(Self { connection: connection.clone(), members, addresses })
    }

    pub(crate) fn member_addresses(&self) -> Vec<String> {
        self.members.iter().map(|node| node.address.clone()).collect()
    }

    /// Returns a new channel, so that each attempt looks for the way to its node afresh.
    fn channel(&self, address: &str) -> anyhow::Result<NodeChannel> {
        if let Some(node) = self.members.iter().find(|node| node.address == address) {
            return self.connection.member(node);
        }
        Ok(grpc::channel(address, &self.connection.identity()?)?.into())
    }

    /// Calls `attempt` on one node after another, following leader hints, until it succeeds, fails
    /// permanently, or stops making progress.
    pub(crate) async fn at_leader<T>(
        &self,
        what: &str,
        mut attempt: impl AsyncFnMut(NodeChannel) -> Result<T, AttemptError>,
    ) -> anyhow::Result<T> {
        let mut since = Instant::now();
        let mut turn = self.addresses.iter().cycle();
        let mut leader_hint = None;
        let mut is_announced = false;
        loop {
            let hinted = leader_hint.is_some();
            let address = leader_hint.take().or_else(|| turn.next().cloned()).context("--control is missing")?;
            let channel = self.channel(&address)?;
            match attempt(channel).await {
                Ok(done) => return Ok(done),
                Err(AttemptError::Permanent(e)) => return Err(e.context(what.to_owned())),
                Err(AttemptError::Retry { why, hint, progress }) => {
                    if progress {
                        since = Instant::now();
                    }
                    if since.elapsed() >= PROGRESS_TIMEOUT {
                        bail!("{what}: no progress for {PROGRESS_TIMEOUT:?}; last error: {address}: {why}");
                    }
                    if since.elapsed() >= NOTICE_DELAY && !is_announced {
                        is_announced = true;
                        eprintln!("{what}: waiting up to {PROGRESS_TIMEOUT:?} for a leader: {why}");
                    }
                    // Pause when no leader is known, and between two consecutive hints, so that an
                    // election or a redirect cycle does not cause a busy loop.
                    if hint.is_none() || hinted {
                        tokio::time::sleep(RETRY_DELAY).await;
                    }
                    leader_hint = hint;
                }
            }
        }
    }
}
