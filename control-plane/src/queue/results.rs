//! Batches the delivery results of many messages into one log entry. No SMTP client is waiting for
//! them, so they can afford a short delay.
use crate::raft::{Committed, Group};
use bytes::Bytes;
use prost::Message;
use sealane_wire::v1::{self, command::Op, command_reply::Result as Answer};
use std::{collections::HashSet, time::Duration};
use tokio::sync::{mpsc, oneshot};
use tokio_util::task::TaskTracker;

/// How long the first result of a batch waits for more, unless there are [`FLUSH_THRESHOLD`]
/// sooner.
const LINGER: Duration = Duration::from_millis(15);
/// Batch size that ends the wait. It is far below the number of unrecorded results that a relay may
/// have, so batching never stalls deliveries.
const FLUSH_THRESHOLD: usize = 32;
/// Maximum number of messages whose results share one entry.
const BATCH: usize = 256;
/// Maximum size of the results in one entry, in bytes. Remote hosts control the length of replies,
/// and an entry must fit one replication message.
const MAX_ENTRY_BYTES: usize = 1 << 20;
/// Maximum number of a message's recipients in one entry, which is as many as one DSN can report.
const MAX_RECIPIENTS_PER_ENTRY: usize = sealane_dsn::MAX_RECIPIENTS;
/// Maximum number of a shard's batches that are being committed at once.
const PIPELINE: usize = 4;

struct Item {
    op: v1::ResultsOp,
    done: oneshot::Sender<bool>,
}

/// The batcher for the delivery results of one shard.
#[derive(Debug, Clone)]
pub(crate) struct ResultsBatcher(mpsc::Sender<Item>);

impl ResultsBatcher {
    /// Spawns the batcher's task, which ends when the last handle is dropped.
    pub(crate) fn start(group: Group) -> Self {
        let (tx, rx) = mpsc::channel(BATCH * PIPELINE);
        tokio::spawn(run(group, rx));
        Self(tx)
    }

    /// Commits results that cause no DSN. Returns whether they took effect, or `None` if the
    /// outcome is unknown.
    pub(crate) async fn commit(&self, op: v1::ResultsOp) -> Option<bool> {
        let (done, answer) = oneshot::channel();
        self.0.send(Item { op, done }).await.ok()?;
        answer.await.ok()
    }
}

async fn run(group: Group, mut items: mpsc::Receiver<Item>) {
    let permits = std::sync::Arc::new(tokio::sync::Semaphore::new(PIPELINE));
    let commits = TaskTracker::new();
    let mut batch = Vec::new();
    while items.recv_many(&mut batch, BATCH).await > 0 {
        let gather = async {
            while batch.len() < FLUSH_THRESHOLD {
                let room = BATCH - batch.len();
                if items.recv_many(&mut batch, room).await == 0 {
                    break;
                }
            }
        };
        let _ = tokio::time::timeout(LINGER, gather).await;
        for entry in entries(std::mem::take(&mut batch)) {
            let Ok(permit) = permits.clone().acquire_owned().await else {
                return;
            };
            let group = group.clone();
            commits.spawn(async move {
                settle(&group, entry).await;
                drop(permit);
            });
        }
    }
    commits.close();
    commits.wait().await;
}

/// Splits one message's results into parts of at most [`MAX_RECIPIENTS_PER_ENTRY`] recipients.
pub(super) fn parts(mut results: Vec<v1::RecipientResult>) -> impl Iterator<Item = Vec<v1::RecipientResult>> {
    std::iter::from_fn(move || {
        let later = results.split_off(results.len().min(MAX_RECIPIENTS_PER_ENTRY));
        let part = std::mem::replace(&mut results, later);
        (!part.is_empty()).then_some(part)
    })
}

/// Splits a batch into entries of at most [`MAX_ENTRY_BYTES`] bytes. A larger item gets an entry of
/// its own.
fn entries(batch: Vec<Item>) -> Vec<Vec<Item>> {
    let mut entries: Vec<Vec<Item>> = Vec::new();
    let mut size = 0;
    for item in batch {
        let bytes = item.op.encoded_len();
        size += bytes;
        match entries.last_mut() {
            Some(entry) if size <= MAX_ENTRY_BYTES => entry.push(item),
            _ => {
                size = bytes;
                entries.push(vec![item]);
            }
        }
    }
    entries
}

/// Commits one batch and tells each caller its outcome. On failure the callers get no answer, and
/// the relays report again.
async fn settle(group: &Group, batch: Vec<Item>) {
    let (ops, askers): (Vec<_>, Vec<_>) = batch
        .into_iter()
        .map(|i| {
            let key = (i.op.id.clone(), i.op.epoch);
            (i.op, (key, i.done))
        })
        .unzip();
    let op = Op::ResultsBatch(v1::ResultsBatchOp { items: ops });
    match group.propose(op, Bytes::new()).await {
        Ok(Committed { reply, .. }) => {
            let Some(Answer::Counted(counted)) = reply.result else {
                tracing::error!(group = %group.id(), "unexpected reply of the state machine to a batch of results");
                return;
            };
            let accepted: HashSet<_> = counted.accepted.into_iter().map(|l| (l.id, l.epoch)).collect();
            for (key, done) in askers {
                let _ = done.send(accepted.contains(&key));
            }
        }
        Err(e) => tracing::debug!(group = %group.id(), error = %e, "results not committed"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Builds the largest possible result for one recipient.
    fn longest(recipient: u32) -> v1::RecipientResult {
        let name = "n".repeat(253);
        v1::RecipientResult {
            recipient,
            outcome: v1::Outcome::Delivered.into(),
            reply: Some(v1::Reply {
                code: 250,
                enhanced: "2.999.999".into(),
                text: "t".repeat(512),
                remote: format!("{name} [{}]:65535", "f".repeat(39)),
                origin: v1::reply::Origin::Host.into(),
                ..Default::default()
            }),
            tls: Some(v1::TlsFacts {
                version: "TLSv1.3".into(),
                cipher: "TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256".into(),
                group: "X25519MLKEM768".into(),
                verification: format!("secure:{name}"),
                server_name: name,
                peer_certificate_sha256: Bytes::from_static(&[7; 32]),
            }),
            retry_at_ms: u64::MAX,
            expired: true,
            ..Default::default()
        }
    }

    /// Builds the batch items for a message with this many recipients.
    fn outcomes(recipients: u32) -> impl Iterator<Item = Item> {
        let results = (0..recipients).map(longest).collect();
        parts(results).map(|results| Item {
            op: v1::ResultsOp { results, ..v1::ResultsOp::default() },
            done: oneshot::channel().0,
        })
    }

    #[test]
    fn entries_stay_within_their_size_limit_for_any_number_of_recipients() {
        for (messages, recipients) in [(256, 1), (12, 1_000), (1, 10_000)] {
            let batch: Vec<Item> = (0..messages).flat_map(|_| outcomes(recipients)).collect();
            let all = batch.len();
            let entries = entries(batch);
            assert_eq!(entries.iter().map(Vec::len).sum::<usize>(), all);
            for entry in entries {
                let bytes: usize = entry.iter().map(|i| i.op.encoded_len()).sum();
                assert!(bytes <= MAX_ENTRY_BYTES, "{bytes} for {recipients} recipients");
            }
        }
        // Small results still share one entry.
        let short = (0..256).flat_map(|_| outcomes(1)).collect();
        assert_eq!(entries(short).len(), 1);
    }
}
