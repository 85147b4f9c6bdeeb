//! What the admin CLI says about the replicas and leaders of a cluster.

use anyhow::{Context, Result, ensure};
use sealane_local::status::{groups, number};
use serde_json::Value;

use crate::layout::Layout;

/// Checks that `sealane cluster status` shows every voter of every group as in sync.
pub(super) fn in_sync(status: &Value) -> Result<()> {
    for group in groups(status)? {
        let list = |key| group[key].as_array().into_iter().flatten();
        ensure!(group["quorum"] == true, "no quorum: {group}");
        for voter in list("voters") {
            let replica = list("replicas").find(|replica| replica["node"] == *voter);
            let is_in_sync = replica.is_some_and(|replica| replica["state"] == "in-sync");
            ensure!(is_in_sync, "node {voter} is not in sync: {group}");
        }
    }
    Ok(())
}

pub(super) fn leader_and_follower(layout: &Layout, group: u64) -> Result<(String, String)> {
    let status = layout.admin_json(&["cluster", "status"])?;
    let entry = groups(&status)?
        .iter()
        .find(|one| number(one, "group") == group)
        .with_context(|| format!("group {group} in {status}"))?;
    let leader = number(entry, "leader");
    ensure!(leader != 0, "group {group} has no leader");
    let nodes = layout.admin_json(&["node", "list"])?;
    let list = nodes.as_array().or_else(|| nodes.get("nodes").and_then(Value::as_array)).context("nodes")?;
    let mut found = (None, None);
    for node in list {
        let id = ["nodeId", "node_id", "id"].iter().map(|key| number(node, key)).max().unwrap_or(0);
        let name = node.get("name").and_then(Value::as_str).unwrap_or_default().to_owned();
        if id == leader {
            found.0 = Some(name);
        } else if id != 0 {
            found.1 = Some(name);
        }
    }
    Ok((found.0.context("leader's name")?, found.1.context("a follower's name")?))
}
