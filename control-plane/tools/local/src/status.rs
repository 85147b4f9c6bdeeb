//! Queries the status of processes, through their HTTP probes and the admin CLI.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::Value;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::layout::Layout;

/// Sends an HTTP GET over plain TCP, and succeeds if the status is 200.
///
/// # Errors
/// When the request fails or the status is not 200.
pub async fn http_ok(address: SocketAddr, path: &str) -> Result<()> {
    http_get(address, path).await.map(|_| ())
}

/// Sends an HTTP GET over plain TCP, and returns the response with its headers.
///
/// # Errors
/// When the request fails or the status is not 200.
pub async fn http_get(address: SocketAddr, path: &str) -> Result<String> {
    let asking = async {
        let mut stream = TcpStream::connect(address).await?;
        let request = format!("GET {path} HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\n\r\n");
        stream.write_all(request.as_bytes()).await?;
        let mut answer = Vec::new();
        stream.read_to_end(&mut answer).await?;
        // Decode lossily, because some responses contain binary length prefixes.
        anyhow::Ok(String::from_utf8_lossy(&answer).into_owned())
    };
    let answer = tokio::time::timeout(Duration::from_secs(2), asking).await??;
    ensure!(answer.starts_with("HTTP/1.1 200"), "{path}: {}", answer.lines().next().unwrap_or("empty answer"));
    Ok(answer)
}

/// Whether every group has a leader and all its voters.
///
/// # Errors
/// Names a group that lacks its leader or a voter.
pub fn settled(layout: &Layout) -> Result<()> {
    let status = layout.admin_json(&["cluster", "status"])?;
    let groups = groups(&status)?;
    ensure!(groups.len() as u64 == u64::from(layout.settings.shards) + 1, "{} groups", groups.len());
    for group in groups {
        ensure!(number(group, "leader") != 0, "no leader: {group}");
        let known = group.get("voters").and_then(Value::as_array).map_or(0, Vec::len);
        ensure!(known >= layout.replicas(), "{known} voters: {group}");
    }
    Ok(())
}

/// Whether `sealane node list` says that every group is where the placement wants it.
pub fn in_place(nodes: &Value) -> Result<()> {
    let settled = nodes.get("settled").and_then(Value::as_bool);
    ensure!(settled == Some(true), "replicas are moving: {nodes}");
    Ok(())
}

/// Returns the groups in the output of `sealane cluster status`.
pub fn groups(status: &Value) -> Result<&Vec<Value>> {
    status.get("groups").and_then(Value::as_array).with_context(|| format!("no groups in {status}"))
}

/// Returns a numeric field of a JSON object, or 0. Protobuf's JSON mapping may encode 64-bit
/// numbers as strings.
#[must_use]
pub fn number(value: &Value, key: &str) -> u64 {
    match value.get(key) {
        Some(Value::String(text)) => text.parse().unwrap_or(0),
        Some(other) => other.as_u64().unwrap_or(0),
        None => 0,
    }
}
