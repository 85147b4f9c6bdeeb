//! Asks an outside authority for time stamps of the evidence log's checkpoints (RFC 3161). Only the
//! leader of group 0 does so, in a task for which nothing waits.
//!
//! A checkpoint covers all earlier entries, so only the newest is stamped, and an outage leaves no
//! backlog.
mod authority;

pub(crate) use authority::Authority;

use super::outcomes;
use crate::{members::proposer::Proposer, raft::Groups};
use anyhow::{Context, bail};
use sealane_evidence::checkpoint::Head;
use sealane_runtime::blocking;
use sealane_state_machine::{
    TableError,
    backup::restore,
    evidence::{checkpoints, timestamps},
};
use sealane_types::GroupId;
use sealane_wire::v1::{self, command::Op, command_reply::Result as Answer};
use std::{sync::Arc, time::Duration};
use tokio::{sync::watch, time::Instant};
use tokio_util::sync::CancellationToken;

const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Back-off after a failure. It doubles with each further failure, up to `MAX_PAUSE`.
const PAUSE: Duration = Duration::from_secs(2);
const MAX_PAUSE: Duration = Duration::from_secs(300);

/// The time stamping of one node.
#[derive(Debug)]
pub(crate) struct Timestamper {
    /// `None` without `trace.timestamps`.
    authority: Option<Authority>,
    /// The minimum time between two time stamps.
    interval: Duration,
    /// Why the last attempt failed. Empty if it did not, or if this node no longer leads group 0.
    error: watch::Sender<String>,
}

impl Timestamper {
    pub(crate) fn new(authority: Option<Authority>, interval: Duration) -> Self {
        Self { authority, interval, error: watch::Sender::new(String::new()) }
    }

    pub(crate) fn is_enabled(&self) -> bool {
        self.authority.is_some()
    }

    pub(crate) fn status(&self, groups: &Groups) -> Result<v1::TimestampStatus, TableError> {
        let Some(authority) = &self.authority else {
            return Ok(v1::TimestampStatus::default());
        };
        let last = timestamps::last(&groups.meta().store().reader())?;
        let unlogged = outcomes::differing(groups, true)?;
        let error = self.error.borrow().clone();
        Ok(v1::TimestampStatus {
            authority: authority.name().to_owned(),
            last_at_ms: last.map_or(0, |(_, record)| record.at_ms),
            error,
            unlogged_shards: unlogged.iter().map(|shard| shard.id().0).collect(),
        })
    }

    /// Has checkpoints stamped until `stop`.
    pub(crate) async fn run(self: Arc<Self>, groups: Arc<Groups>, proposer: Proposer, stop: CancellationToken) {
        if let Some(authority) = &self.authority {
            let following = self.follow(authority, &groups, &proposer);
            stop.run_until_cancelled(Box::pin(following)).await;
        }
    }

    async fn follow(&self, authority: &Authority, groups: &Groups, proposer: &Proposer) {
        let mut due = Instant::now();
        let mut pause = PAUSE;
        loop {
            tokio::time::sleep(POLL_INTERVAL).await;
            if !groups.meta().is_leader() {
                self.error.send_replace(String::new());
                continue;
            }
            if Instant::now() < due {
                continue;
            }
            match stamp_newest(authority, groups, proposer).await {
                Ok(has_asked) => {
                    self.error.send_replace(String::new());
                    pause = PAUSE;
                    if has_asked {
                        due = Instant::now() + self.interval;
                    }
                }
                Err(e) => {
                    let authority = authority.name();
                    let error = format!("{e:#}");
                    tracing::warn!(authority, error, "the head of the log got no time stamp");
                    self.error.send_replace(error);
                    due = Instant::now() + pause;
                    pause = (pause * 2).min(MAX_PAUSE);
                }
            }
        }
    }
}

/// Returns the size and the text of the newest checkpoint, unless it has a time stamp.
fn unstamped(groups: &Groups) -> anyhow::Result<Option<(u64, String)>> {
    let meta = groups.meta().store().reader();
    // The end of a restore may still move the newest checkpoint to another log.
    let is_complete = !restore::awaits_rows(&meta)?;
    let Some(newest) = checkpoints::newest(&meta)?.filter(|_| is_complete) else {
        return Ok(None);
    };
    let head = Head::parse(&newest.text).context("the head of the log cannot be read")?;
    let stamped = timestamps::last(&meta)?.map_or(0, |(size, _)| size);
    Ok((head.size > stamped).then_some((head.size, newest.text)))
}

/// Gets and stores a time stamp of the newest checkpoint. Returns whether it needed one.
async fn stamp_newest(authority: &Authority, groups: &Groups, proposer: &Proposer) -> anyhow::Result<bool> {
    let Some((size, text)) = blocking::in_place(|| unstamped(groups))? else {
        return Ok(false);
    };
    let token = authority.stamp(text.as_bytes()).await?.into();
    let op = Op::AddTimestamp(v1::AddTimestampOp { size, token });
    match proposer.propose(GroupId::META, op).await {
        Ok(committed) => match committed.reply.result {
            Some(Answer::Refused(r)) => bail!("it cannot be stored: {} {}", r.field, r.reason),
            _ => Ok(true),
        },
        Err(status) => bail!("it cannot be stored: {}", status.message()),
    }
}
