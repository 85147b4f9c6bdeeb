//! Converts the data that a volume already has, while the node runs: it is encrypted once the volume
//! has a key, and gets the erasable layout once the cluster is upgraded.
use super::erasure::{RETRY_INTERVAL, Volume, obstacle};
use sealane_runtime::blocking;
use sealane_store::Conversion;
use sealane_wire::gates;
use std::time::Duration;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

const PROGRESS_INTERVAL: Duration = Duration::from_secs(30);
/// Interval between checks of the cluster version. It is short, so that a new node has written
/// nothing to convert by the time it learns the version.
const VERSION_POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Encrypts the volume at no more than `rate` bytes per second, until that is done or until `stop`.
pub(crate) async fn encrypt(volume: Volume, rate: u64, stop: CancellationToken) {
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

/// Waits until all nodes are upgraded, and then gives the volume the erasable layout at no more than
/// `rate` bytes per second, until that is done or until `stop`.
pub(crate) async fn make_erasable(volume: Volume, rate: u64, stop: CancellationToken) {
    let groups = &volume.groups;
    let store = &volume.store;
    let converted = async {
        while blocking::in_place(|| groups.recorded_version()) < gates::ERASABLE_LAYOUT {
            groups.metronome().sleep(VERSION_POLL_INTERVAL).await;
        }
        blocking::in_place(|| store.begin_erasable_layout())?;
        if let Some(conversion) = blocking::in_place(|| store.layout_conversion())? {
            tracing::info!("converting the volume, so that erasure rewrites only what was deleted");
            convert(&volume, conversion, rate).await?;
        }
        anyhow::Ok(())
    };
    if !store.is_erasable() {
        match stop.run_until_cancelled(converted).await {
            Some(Ok(())) => tracing::info!("the volume is converted"),
            Some(Err(e)) => tracing::error!(error = %e, "the volume is only partly converted"),
            None => {}
        }
    }
    volume.metrics.erasable(store.is_erasable());
}

async fn convert(volume: &Volume, mut conversion: Conversion, rate: u64) -> anyhow::Result<()> {
    let mut total = 0u64;
    let mut next_report = Instant::now() + PROGRESS_INTERVAL;
    loop {
        // Every step needs space until the old copies are collected.
        while volume.groups.is_full() {
            tracing::warn!("the conversion of the existing data waits for free space");
            sleep(RETRY_INTERVAL).await;
        }
        let step;
        (step, conversion) = blocking::run(move || (conversion.next_step(), conversion)).await?;
        let Some(bytes) = step? else { break };
        total += bytes;
        volume.metrics.converted(bytes);
        if Instant::now() >= next_report {
            next_report = Instant::now() + PROGRESS_INTERVAL;
            tracing::info!(bytes = total, "still converting the existing data");
        }
        sleep(Duration::from_millis(bytes * 1000 / rate.max(1))).await;
    }
    loop {
        let room = blocking::in_place(|| volume.room())?;
        let outcome;
        (outcome, conversion) = blocking::run(move || (conversion.finish(room), conversion)).await?;
        let Some(cause) = obstacle(outcome) else {
            return Ok(());
        };
        tracing::warn!(cause, "the unconverted copies are not erased yet, will retry");
        sleep(RETRY_INTERVAL).await;
    }
}
