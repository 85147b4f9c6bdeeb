//! Membership changes while nodes are killed.

use anyhow::{Context, Result, ensure};
use rand::Rng;
use rand::seq::IndexedRandom;
use serde_json::Value;

use super::{RECOVERY_TIMEOUT, Run};
use crate::cluster::{Cluster, number};
use crate::wait;

/// The names of the control-plane nodes, by state.
#[derive(Debug, Default)]
pub(super) struct Members {
    pub(super) active: Vec<String>,
    pub(super) spare: Vec<String>,
}

/// State of the newest node of each name.
async fn states(cluster: &Cluster) -> Result<Vec<(String, u64, String)>> {
    let answer = cluster.admin_json(&["node", "list"]).await?;
    let list = answer.get("nodes").and_then(Value::as_array);
    let text = |node: &Value, key: &str| {
        let text = node.get(key).and_then(Value::as_str);
        text.unwrap_or_default().to_owned()
    };
    let mut newest: Vec<(String, u64, String)> = Vec::new();
    for node in list.context("nodes")? {
        if text(node, "kind") != "control-plane" {
            continue;
        }
        let name = text(node, "name");
        let id = number(node, "id");
        match newest.iter_mut().find(|(known, ..)| *known == name) {
            Some(older) if older.1 < id => *older = (name, id, text(node, "state")),
            Some(_) => {}
            None => newest.push((name, id, text(node, "state"))),
        }
    }
    Ok(newest)
}

impl Run {
    pub(super) async fn members(&self) -> Result<Members> {
        let mut members = Members::default();
        for (name, _, state) in states(&self.cluster).await? {
            match state.as_str() {
                "active" => members.active.push(name),
                "spare" => members.spare.push(name),
                _ => {}
            }
        }
        Ok(members)
    }

    /// Requests a membership change until the nodes have the `wanted` states. Meanwhile the node
    /// `disturbed` is killed and restarted.
    async fn change(&mut self, args: &[&str], disturbed: &str, wanted: &[(&str, &str)]) -> Result<()> {
        let mut asked = self.cluster.layout.admin();
        asked.args(args).args(["--no-wait", "-o", "json"]);
        let first = tokio::task::spawn_blocking(move || asked.output());
        self.pause(0..1500).await;
        let pid = self.cluster.pid(disturbed)?;
        self.cluster.kill(disturbed)?;
        self.pause(0..1500).await;
        self.start(disturbed, pid)?;
        // Ignore the result: the request is idempotent, and is repeated below if necessary.
        let _answered = first.await?;
        let cluster = &self.cluster;
        wait::until(&format!("{args:?}"), RECOVERY_TIMEOUT, || async {
            let states = states(cluster).await?;
            let is = |(name, state): &(&str, &str)| states.iter().any(|(known, _, now)| known == name && now == state);
            if wanted.iter().all(is) {
                return Ok(());
            }
            let again: Vec<&str> = args.iter().copied().chain(["--no-wait"]).collect();
            let result = cluster.admin_json(&again).await;
            anyhow::bail!("{states:?}, wanted {wanted:?}, the last answer: {result:?}")
        })
        .await
    }

    pub(super) async fn replace(&mut self) -> Result<String> {
        let members = self.members().await?;
        let mut spare = members.spare.first().context("a spare")?;
        let count = self.minority() + 1;
        let picked: Vec<String> = members.active.choose_multiple(&mut self.rng, count).cloned().collect();
        let (disturbed, victims) = picked.split_last().context("active nodes")?;
        let dead = self.minority() > 1 || self.rng.random_bool(0.5);
        if dead {
            for victim in victims {
                self.cluster.kill(victim)?;
            }
        }
        let mut replaced = Vec::new();
        for victim in victims {
            let args = ["node", "replace", victim.as_str(), "--with", spare.as_str()];
            let wanted = [(spare.as_str(), "active"), (victim.as_str(), "removed")];
            self.change(&args, disturbed, &wanted).await?;
            self.settled().await?;
            self.rejoin_as_spare(victim, dead).await?;
            replaced.push(format!("{spare} for {victim}"));
            spare = victim;
        }
        Ok(format!("{} ({}), {disturbed} ended meanwhile", replaced.join(", "), if dead { "dead" } else { "alive" }))
    }

    pub(super) async fn grow_and_shrink(&mut self) -> Result<String> {
        let members = self.members().await?;
        let spare = members.spare.first().context("a spare")?.clone();
        let one = members.active.choose(&mut self.rng).context("a node")?.clone();
        let args = ["node", "add", spare.as_str()];
        self.change(&args, &one, &[(spare.as_str(), "active")]).await?;
        self.settled().await?;
        let picked: Vec<String> = {
            let active = self.members().await?.active;
            let all = self.cluster.disk_names().len();
            ensure!(active.len() == all, "{all} active nodes: {active:?}");
            active.choose_multiple(&mut self.rng, 2).cloned().collect()
        };
        let [victim, disturbed] = picked.as_slice() else {
            anyhow::bail!("two nodes of {picked:?}");
        };
        let args = ["node", "remove", victim.as_str()];
        self.change(&args, disturbed, &[(victim.as_str(), "removed")]).await?;
        self.settled().await?;
        self.rejoin_as_spare(victim, false).await?;
        Ok(format!("{spare} added while {one} ended, {victim} removed while {disturbed} ended"))
    }

    /// Empties the volume of a removed node, and lets it rejoin as a new spare.
    async fn rejoin_as_spare(&mut self, name: &str, dead: bool) -> Result<()> {
        if !dead {
            // A removed node that is still running must report that it is not ready.
            self.wait_until_not_ready(name).await?;
            self.cluster.terminate(name, RECOVERY_TIMEOUT).await?;
        }
        self.rejoin_with_empty_volume(name).await?;
        let cluster = &self.cluster;
        wait::until(&format!("{name} is a spare"), RECOVERY_TIMEOUT, || async {
            let states = states(cluster).await?;
            let is = |(known, _, state): &(String, u64, String)| known == name && state == "spare";
            ensure!(states.iter().any(is), "{states:?}");
            Ok(())
        })
        .await
    }
}
