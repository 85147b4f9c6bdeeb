//! Co-signing of the evidence log: each node verifies that the log is append-only, and signs its
//! checkpoints (C2SP tlog-cosignature). The leader of group 0 publishes the checkpoints. There is
//! one per log size, and it is replicated before anyone signs it.
//!
//! A node stores the last checkpoint that it signed on its own volume before it releases the
//! signature. It therefore detects a rewritten log even if all other nodes agree on it.
use super::{batches, signer};
use crate::{members::proposer::Proposer, raft::Groups};
use anyhow::Context;
use prost::Message;
use sealane_evidence::{
    SigningKey,
    checkpoint::{Head, Refusal, VerifiedHead, check, cosign, named},
    merkle::Tree,
};
use sealane_runtime::blocking;
use sealane_state_machine::{
    backup::restore,
    evidence::{self, checkpoints},
};
use sealane_store::Store;
use sealane_types::GroupId;
use sealane_wire::v1::{self, command::Op};
use std::{sync::Arc, time::Duration};
use tokio_util::sync::CancellationToken;

const POLL_INTERVAL: Duration = Duration::from_secs(2);
/// Time that the shards get to hand over their batches before a checkpoint joins them, in
/// milliseconds. A batch that takes longer waits for the next checkpoint.
const HANDOVER_MS: u64 = 1000;

/// The task that publishes and co-signs checkpoints. Each node runs one.
pub(crate) struct Cosigner {
    pub(crate) groups: Arc<Groups>,
    pub(crate) proposer: Proposer,
    pub(crate) store: Arc<Store>,
    /// The name of this node's co-signing key, as it appears in signatures.
    pub(crate) name: String,
}

impl Cosigner {
    /// Publishes and co-signs checkpoints until `stop`. Nothing is written while the log does not
    /// grow.
    pub(crate) async fn run(self, stop: CancellationToken) {
        let mut published = None;
        let mut refused = None;
        loop {
            tokio::select! {
                () = tokio::time::sleep(POLL_INTERVAL) => {}
                () = stop.cancelled() => return,
            }
            // There is at most one checkpoint for each round of batches.
            let now_ms = self.groups.clock().wall_ms();
            let round = now_ms.saturating_sub(HANDOVER_MS) / batches::INTERVAL_MS;
            if published != Some(round) {
                match stop.run_until_cancelled(self.publish()).await {
                    Some(Ok(true)) => published = Some(round),
                    Some(Ok(false)) | None => {}
                    Some(Err(e)) => {
                        tracing::debug!(error = %format!("{e:#}"), "the log has no new head yet")
                    }
                }
            }
            match stop.run_until_cancelled(self.cosign()).await {
                Some(Ok(Some((size, why)))) if refused != Some(size) => {
                    refused = Some(size);
                    tracing::error!(size, "the head of the log is not signed by this node: {why}");
                }
                Some(Ok(_)) | None => {}
                Some(Err(e)) => {
                    tracing::debug!(error = %format!("{e:#}"), "the head of the log is not signed yet")
                }
            }
        }
    }

    /// Publishes a checkpoint if this node leads group 0 and the log has grown or batches are
    /// pending. Returns whether it did.
    async fn publish(&self) -> anyhow::Result<bool> {
        let meta = self.groups.meta();
        if !meta.is_leader() {
            return Ok(false);
        }
        let origin = blocking::in_place(|| {
            let state = meta.store().reader();
            let last = checkpoints::newest(&state)?.and_then(|head| Head::parse(&head.text));
            let grown = evidence::size(&state)? > last.map_or(0, |head| head.size);
            let is_due = grown || evidence::has_pending(&state)?;
            let key = signer::newest(&state)?.filter(|_| is_due);
            anyhow::Ok(key.map(|key| key.public().name().to_owned()))
        });
        let Some(origin) = origin? else {
            return Ok(false);
        };
        let op = Op::PublishCheckpoint(v1::PublishCheckpointOp { origin });
        self.proposer.propose(GroupId::META, op).await?;
        Ok(true)
    }

    /// Co-signs the newest checkpoint, unless this node already has. If verification fails, returns
    /// the checkpoint's size and the reason.
    async fn cosign(&self) -> anyhow::Result<Option<(u64, Refusal)>> {
        let signed = blocking::in_place(|| self.sign())?;
        let op = match signed {
            Ok(Some(op)) => op,
            Ok(None) | Err((_, Refusal::Older)) => return Ok(None),
            Err(refused) => return Ok(Some(refused)),
        };
        self.proposer.propose(GroupId::META, Op::Cosign(op)).await?;
        Ok(None)
    }

    fn sign(&self) -> anyhow::Result<Result<Option<v1::CosignOp>, (u64, Refusal)>> {
        let state = self.groups.meta().store().reader();
        let is_complete = !restore::awaits_rows(&state)?;
        let Some(published) = checkpoints::newest(&state)?.filter(|_| is_complete) else {
            return Ok(Ok(None));
        };
        let mut own = match self.store.cosigner()? {
            Some(record) => v1::CosignerRecord::decode(record)?,
            None => v1::CosignerRecord { seed: rand::random::<[u8; 32]>().to_vec().into(), ..Default::default() },
        };
        let key = SigningKey::cosigner(&self.name, &own.seed)?;
        let id = Some(key.public().id());
        let is_full = published.signatures.len() >= checkpoints::MAX_COSIGNATURES;
        if is_full || published.signatures.iter().any(|line| named(line) == id) {
            return Ok(Ok(None));
        }
        let seconds = self.groups.clock().confirmed_ms()? / 1000;
        let head = Head::parse(&published.text).context("the head of the log cannot be read")?;
        let seen = <[u8; 32]>::try_from(&own.root[..]).ok();
        let seen = seen.map(|root| VerifiedHead { size: own.size, root });
        let mut tree = Tree::new(|level, n| evidence::node(&state, level, n));
        let seen = match check(&head, seen, &mut tree)? {
            Ok(seen) => seen,
            Err(why) => return Ok(Err((head.size, why))),
        };
        own.size = seen.size;
        own.root = seen.root.to_vec().into();
        self.store.set_cosigner(&own.encode_to_vec())?;
        Ok(Ok(Some(v1::CosignOp {
            size: head.size,
            signature: cosign(&published.text, &key, seconds),
            node_key: key.public().line(),
        })))
    }
}
