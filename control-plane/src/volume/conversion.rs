//! Encrypts the data that a volume had before it got a key, while the node runs.
use super::erasure::{RETRY_INTERVAL, Volume, obstacle};
use sealane_runtime::blocking;
use sealane_store::Conversion;
use std::time::Duration;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

const PROGRESS_INTERVAL: Duration = Duration::from_secs(30);

/// Converts the volume at no more than `rate` bytes per second, until that is done or until `stop`.
pub(crate) async fn run(volume: Volume, rate: u64, stop: CancellationToken) {
    if let Some(conversion) = volume.store.conversion() {
        tracing::info!("encrypting the data that is already on the volume");
        let converted = stop.run_until_cancelled(convert(&volume, conversion, rate));
        match converted.await {
            Some(Ok(())) => tracing::info!("the volume is encrypted"),
            Some(Err(e)) => tracing::error!(error = %e, "the volume is only partly encrypted"),
            None => {}
        }
    }
    let complete = volume.store.encryption().is_some_and(|e| e.complete);
    volume.metrics.encrypted(complete);
}

async fn convert(volume: &Volume, mut conversion: Conversion, rate: u64) -> anyhow::Result<()> {
    let (mut total, mut next_report) = (0u64, Instant::now() + PROGRESS_INTERVAL);
    loop {
        // Every step needs space until the plain copies are collected.
        while volume.groups.is_full() {
            tracing::warn!("encryption of the existing data waits for free space");
            sleep(RETRY_INTERVAL).await;
        }
        let step;
        (step, conversion) = blocking::run(move || (conversion.next_step(), conversion)).await?;
        let Some(bytes) = step? else { break };
        total += bytes;
        volume.metrics.converted(bytes);
        if Instant::now() >= next_report {
            next_report = Instant::now() + PROGRESS_INTERVAL;
            tracing::info!(bytes = total, "still encrypting the existing data");
        }
        sleep(Duration::from_millis(bytes * 1000 / rate.max(1))).await;
    }
    loop {
        let room = blocking::in_place(|| volume.room())?;
        let outcome;
        (outcome, conversion) =
            blocking::run(move || (conversion.finish(room), conversion)).await?;
        let Some(cause) = obstacle(outcome) else {
            return Ok(());
        };
        tracing::warn!(
            cause,
            "the unencrypted copies are not erased yet, will retry"
        );
        sleep(RETRY_INTERVAL).await;
    }
}
