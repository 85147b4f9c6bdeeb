//! Acts as the operator in tests that kill relay nodes at random. The cluster holds a message if
//! two relays die while delivering it, and this module releases such messages.

use std::time::Duration;

use anyhow::{Context, Result};
use serde_json::Value;

use super::Cluster;

/// The text that identifies such a hold. Mail that is held for another reason stays held.
const REASON: &str = "died while delivering it";
/// The interval at which the queue is polled.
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
        let held = messages.context("messages")?.iter().filter(|message| message.to_string().contains(REASON));
        let ids: Vec<&str> = held.filter_map(|m| m.get("id")?.as_str()).collect();
        if !ids.is_empty() {
            let release = [&["queue", "release"][..], &ids].concat();
            self.admin_json(&release).await?;
            println!("released {} messages held after relay deaths", ids.len());
        }
        Ok(())
    }
}
