//! The operator of a cluster whose relay nodes are killed at random. A message that happens to be
//! on two of them is held, and this operator releases it.

use std::time::Duration;

use anyhow::{Context, Result};
use serde_json::Value;

use super::Cluster;

/// Part of the reason of such a hold. Mail that is held for another reason stays held.
const REASON: &str = "died while delivering it";
/// Between two looks at the queue.
const PAUSE: Duration = Duration::from_secs(3);

impl Cluster {
    /// Runs `work`, and meanwhile releases the messages that are held after relay deaths.
    pub async fn releasing_held<T>(&self, work: impl Future<Output = T>) -> T {
        let operator = async {
            loop {
                if let Err(error) = self.release_held().await {
                    println!("held mail not released, will retry: {error:#}");
                }
                tokio::time::sleep(PAUSE).await;
            }
        };
        tokio::select! {
            result = work => result,
            never = operator => never,
        }
    }

    async fn release_held(&self) -> Result<()> {
        let list = ["queue", "list", "--reason", "held", "--limit", "1000"];
        let list = self.admin_json(&list).await?;
        let messages = list.get("messages").and_then(Value::as_array);
        let held = messages.context("messages")?.iter();
        let held = held.filter(|message| message.to_string().contains(REASON));
        let ids: Vec<&str> = held.filter_map(|m| m.get("id")?.as_str()).collect();
        if !ids.is_empty() {
            let release = [&["queue", "release"][..], &ids].concat();
            self.admin_json(&release).await?;
            println!("released {} messages held after relay deaths", ids.len());
        }
        Ok(())
    }
}
