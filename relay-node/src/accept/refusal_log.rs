//! Collects the mail that this relay refuses, and hands it to the control plane in batches, so that
//! it can be searched for.
//!
//! This is best effort. No session ever waits for it, one batch is under way at a time, and whatever
//! exceeds the limits is only counted.
mod batch;
mod record;

pub(crate) use record::RefusedMail;

use batch::Pending;
use sealane_client::{RefusalClient, SubmitClient};
use sealane_types::MessageId;
use sealane_wire::v1;
use std::{
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};
use tokio::time::{Instant, sleep};

/// The pause between two batches. Each batch is a Raft log entry.
const UPLOAD_INTERVAL: Duration = Duration::from_secs(1);
/// The pauses after the failed attempts to upload one batch, in seconds. Then it counts as dropped.
const RETRY_PAUSES: [u64; 4] = [1, 3, 10, 30];

/// The refusals that have not been uploaded yet. Cheap to clone.
#[derive(Debug, Clone, Default)]
pub(crate) struct RefusalLog(Arc<Mutex<Pending>>);

impl RefusalLog {
    fn pending(&self) -> MutexGuard<'_, Pending> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Records a refusal, or counts it as dropped.
    pub(crate) fn note(&self, mail: &RefusedMail<'_>) {
        // A client that has logged in, or comes from a trusted network, has no quota.
        let client = mail.client;
        let anonymous = client.submitter.is_none().then_some(client.address.ip());
        self.pending().add(anonymous, Instant::now(), || mail.to_record());
    }

    /// Takes the pending refusals, and gives them ids on a shard that has a leader. Returns `None` if
    /// there is nothing to report, or no such shard.
    pub(super) fn take(&self, queue: &SubmitClient) -> Option<v1::RecordRefusalsRequest> {
        if self.pending().is_empty() {
            return None;
        }
        let shard = queue.choose_shard()?;
        let (records, dropped) = self.pending().take();
        // The time in a new id is that of the cluster, even if our own clock is wrong.
        let now_ms = queue.new_id(shard).time_ms();
        let refusals = records.into_iter().map(|(at, record)| {
            let age_ms = u64::try_from(at.elapsed().as_millis()).unwrap_or(u64::MAX);
            let id = MessageId::new(shard, now_ms.saturating_sub(age_ms), rand::random());
            v1::RefusalRecord { id: id.as_bytes().to_vec().into(), ..record }
        });
        Some(v1::RecordRefusalsRequest { shard: shard.get(), refusals: refusals.collect(), dropped })
    }

    /// Uploads the refusals for as long as it is polled.
    ///
    /// # Cancel safety
    /// The batch that is under way may be lost.
    pub(crate) async fn upload(self, queue: SubmitClient, cluster: RefusalClient) {
        loop {
            sleep(UPLOAD_INTERVAL).await;
            let Some(batch) = self.take(&queue) else {
                continue;
            };
            if let Err(error) = send(&cluster, &batch).await {
                let lost = batch.dropped.saturating_add(batch.refusals.len() as u64);
                self.pending().count_dropped(lost);
                tracing::warn!(error = %format!("{error:#}"), lost, "refusals not recorded");
            }
        }
    }
}

async fn send(cluster: &RefusalClient, batch: &v1::RecordRefusalsRequest) -> anyhow::Result<()> {
    for seconds in RETRY_PAUSES {
        if cluster.record(batch).await.is_ok() {
            return Ok(());
        }
        sleep(Duration::from_secs(seconds)).await;
    }
    cluster.record(batch).await
}
