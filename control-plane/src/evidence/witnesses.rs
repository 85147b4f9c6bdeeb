//! Asks external witnesses to co-sign the checkpoints of the evidence log (C2SP tlog-witness). Only
//! the leader of group 0 does so. Each witness has its own task, so an unresponsive one delays no
//! other.
mod client;

use super::signer;
use crate::{members::proposer::Proposer, raft::Groups};
use anyhow::{Context, bail};
use client::Client;
use sealane_evidence::{
    checkpoint::{Head, named},
    merkle::Tree,
    witness::{Answer, Witness, answer, request},
};
use sealane_runtime::blocking;
use sealane_state_machine::evidence::{self, checkpoints};
use sealane_types::GroupId;
use sealane_wire::v1::{self, command::Op};
use std::{sync::Arc, time::Duration};
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

const POLL_INTERVAL: Duration = Duration::from_secs(2);
/// Back-off after a failure. It doubles with each further failure, up to `MAX_PAUSE`.
const PAUSE: Duration = Duration::from_secs(5);
const MAX_PAUSE: Duration = Duration::from_secs(300);

/// Runs one task per witness, until `stop`.
pub(crate) async fn run(witnesses: Vec<Witness>, groups: Arc<Groups>, proposer: Proposer, stop: CancellationToken) {
    let mut tasks = JoinSet::new();
    for witness in witnesses {
        match Client::new(&witness.url) {
            Ok(client) => {
                let asked =
                    WitnessFollower { witness, client, groups: groups.clone(), proposer: proposer.clone(), knows: 0 };
                tasks.spawn(stop.clone().run_until_cancelled_owned(asked.follow()));
            }
            // This should not happen, because the URL was validated with the configuration.
            Err(why) => tracing::error!(url = witness.url, why, "this witness is not asked"),
        }
    }
    while tasks.join_next().await.is_some() {}
}

struct WitnessFollower {
    witness: Witness,
    client: Client,
    groups: Arc<Groups>,
    proposer: Proposer,
    /// The log size of the last checkpoint that the witness is known to have signed.
    knows: u64,
}

/// An add-checkpoint request for a checkpoint that the witness has not signed yet.
struct CheckpointRequest {
    head: Head,
    text: String,
    body: String,
}

impl WitnessFollower {
    async fn follow(mut self) {
        let mut pause = PAUSE;
        loop {
            tokio::time::sleep(POLL_INTERVAL).await;
            match self.ask().await {
                Ok(()) => pause = PAUSE,
                Err(e) => {
                    let witness = self.witness.key.id();
                    let error = format!("{e:#}");
                    tracing::warn!(witness, error, "a witness did not sign the head of the log");
                    tokio::time::sleep(pause).await;
                    pause = (pause * 2).min(MAX_PAUSE);
                }
            }
        }
    }

    async fn ask(&mut self) -> anyhow::Result<()> {
        // If the witness reports a different last size, try once more with a consistency proof from
        // that size.
        for _ in 0..2 {
            let Some(question) = blocking::in_place(|| self.question())? else {
                return Ok(());
            };
            let (status, body) = self.client.post("/add-checkpoint", question.body).await?;
            match answer(status, &body, &question.text, &self.witness.key) {
                Answer::Signed(signature) => {
                    self.knows = question.head.size;
                    let op = Op::Cosign(v1::CosignOp { size: question.head.size, signature, node_key: String::new() });
                    self.proposer.propose(GroupId::META, op).await?;
                    return Ok(());
                }
                Answer::SizeConflict(size) if size != self.knows => self.knows = size,
                Answer::SizeConflict(size) => {
                    bail!("it knows {size} entries, and refuses what follows")
                }
                Answer::Refused(why) => bail!("{why}"),
            }
        }
        bail!("others ask it about the same log")
    }

    /// Builds the next request. Returns `None` if this node is not the leader, or the newest
    /// checkpoint needs no signature from this witness.
    fn question(&self) -> anyhow::Result<Option<CheckpointRequest>> {
        let meta = self.groups.meta();
        if !meta.is_leader() {
            return Ok(None);
        }
        let state = meta.store().reader();
        // A checkpoint from a backup belongs to a log that has ended.
        let newest = checkpoints::newest(&state)?.filter(|head| head.log_signature.is_empty());
        let Some(published) = newest else {
            return Ok(None);
        };
        let key = Some(self.witness.key.id());
        let is_full = published.signatures.len() >= checkpoints::MAX_COSIGNATURES;
        if is_full || published.signatures.iter().any(|line| named(line) == key) {
            return Ok(None);
        }
        let head = Head::parse(&published.text).context("the head of the log cannot be read")?;
        if self.knows > head.size {
            // The witness has signed a later checkpoint than this node knows of.
            return Ok(None);
        }
        let mut tree = Tree::new(|level, n| evidence::node(&state, level, n));
        let path = tree.consistency(self.knows, head.size)?;
        let signed = signer::published(&state, &published)?;
        Ok(Some(CheckpointRequest { body: request(self.knows, &path, &signed), text: published.text, head }))
    }
}
