//! Periodically reads the whole volume at a limited rate. Otherwise damage in rarely read data
//! might be noticed only when the other replicas are gone too. Damage ends the process, as with any
//! other read.
use crate::{config::ScrubConfig, metrics::Metrics};
use sealane_runtime::blocking;
use sealane_store::Store;
use std::{sync::Arc, time::Duration};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

/// Delay before the first pass, so that it does not compete with startup.
const STARTUP_DELAY: Duration = Duration::from_secs(60);

/// Scrubs the volume at the configured interval, until `stop`.
pub(crate) async fn run(store: Arc<Store>, config: ScrubConfig, metrics: Arc<Metrics>, stop: CancellationToken) {
    let mut next = Instant::now() + STARTUP_DELAY.min(config.every.0);
    loop {
        tokio::select! {
            () = tokio::time::sleep_until(next) => {}
            () = stop.cancelled() => return,
        }
        next = Instant::now() + config.every.0;
        let mut pass = store.scrub();
        let mut read = 0u64;
        loop {
            let (again, bytes) = match blocking::run(move || {
                let bytes = pass.next_step();
                (pass, bytes)
            })
            .await
            {
                Ok(done) => done,
                Err(e) => {
                    tracing::error!(error = %e, "scrubbing ended");
                    return;
                }
            };
            pass = again;
            let bytes = match bytes {
                Ok(Some(bytes)) => bytes,
                Ok(None) => break,
                // The store has already triggered the exit of the process.
                Err(e) => {
                    tracing::error!(error = %e, "scrubbing found damage");
                    return;
                }
            };
            read = read.saturating_add(bytes);
            metrics.scrubbed(bytes);
            // Pause in proportion to the bytes read. Lost time is not made up, so the rate is never
            // exceeded.
            let pause = bytes.saturating_mul(1_000) / config.rate.0.max(1);
            tokio::select! {
                () = tokio::time::sleep(Duration::from_millis(pause)) => {}
                () = stop.cancelled() => return,
            }
        }
        metrics.scrub_passed();
        tracing::info!(octets = read, "the volume was scrubbed: no damage");
    }
}
