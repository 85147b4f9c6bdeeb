//! Follows the conversion and the erasure of a node's volume by its metrics.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::{Result, ensure};

use super::Cluster;
use crate::wait;

const ERASABLE: &str = "sealane_volume_erasable";
const ERASED_UNTIL: &str = "sealane_volume_erased_until_seconds";

impl Cluster {
    /// Waits until a node's whole volume has the erasable layout.
    ///
    /// # Errors
    /// When that takes longer than `limit`.
    pub async fn wait_converted(&self, name: &str, limit: Duration) -> Result<()> {
        wait::until(&format!("the conversion of {name}"), limit, || async {
            ensure!(self.metric(name, ERASABLE).await? == 1, "{ERASABLE} is 0");
            Ok(())
        })
        .await
    }

    /// Returns the Unix time, in seconds, before which a node has erased all deletions. It is 0
    /// until the first round has ended.
    ///
    /// # Errors
    /// When the node does not answer.
    pub async fn erased_until(&self, name: &str) -> Result<u64> {
        self.metric(name, ERASED_UNTIL).await
    }

    /// Waits until these nodes report that they have erased everything that was deleted before the
    /// call.
    ///
    /// # Errors
    /// When one of them takes longer than `limit`.
    pub async fn wait_erased(&self, names: &[&str], limit: Duration) -> Result<()> {
        // Allow a second for followers to apply the last deletion.
        let now = SystemTime::now().duration_since(UNIX_EPOCH)?.as_secs() + 1;
        for name in names {
            wait::until(&format!("an erasure on {name}"), limit, || async {
                let until = self.erased_until(name).await?;
                ensure!(until > now, "erased until {until}, and not beyond {now}");
                Ok(())
            })
            .await?;
        }
        Ok(())
    }
}
