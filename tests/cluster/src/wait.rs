//! Waiting for something that another process will make true.

use std::future::Future;
use std::time::{Duration, Instant};

use anyhow::{Result, bail};
use tokio::time::sleep;

use crate::awake;

/// The limits of the pause between two probes.
const MIN_PAUSE: Duration = Duration::from_millis(50);
const MAX_PAUSE: Duration = Duration::from_millis(400);

/// Polls `probe` until it succeeds. After `limit`, fails with `what` and the probe's last error.
/// Time in which this process was suspended does not count.
pub async fn until<T, F, Fut>(what: &str, limit: Duration, mut probe: F) -> Result<T>
where
    F: FnMut() -> Fut,
    Fut: Future<Output = Result<T>>,
{
    let began = Instant::now();
    loop {
        let probed = Instant::now();
        match probe().await {
            Ok(value) => return Ok(value),
            Err(error) if awake::since(began) >= limit => {
                bail!("{what}: not within {} s: {error:#}", limit.as_secs());
            }
            // A probe that starts `sealane` would otherwise take half a core from the cluster.
            Err(_) => sleep((probed.elapsed() * 4).clamp(MIN_PAUSE, MAX_PAUSE)).await,
        }
    }
}
