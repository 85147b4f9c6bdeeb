//! Polls the control plane's membership while it changes, and records violations of its invariants.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use anyhow::{Result, ensure};
use serde_json::Value;
use tokio::task::JoinHandle;
use tokio::time::sleep;

use super::mail::Admin;
use super::manifests::{items, text};
use sealane_tests::cluster::number;

/// The delay between two samples.
const POLL_INTERVAL: Duration = Duration::from_millis(700);

/// The membership observed so far.
#[derive(Debug, Default)]
struct MembershipHistory {
    /// The name of every node id ever observed.
    ids: BTreeMap<u64, String>,
    /// The ids of removed nodes.
    removed: BTreeSet<u64>,
    /// (name, state) in the order in which they were seen first.
    transitions: Vec<(String, String)>,
    violations: BTreeSet<String>,
    samples: usize,
}

impl MembershipHistory {
    fn record(&mut self, list: &Value, replication_factor: usize) {
        self.samples += 1;
        let mut active = 0;
        let mut leaving = Vec::new();
        for node in items(list, "/nodes").filter(|n| text(n, "/kind") == "control-plane") {
            let id = number(node, "id");
            let name = text(node, "/name").to_owned();
            let state = text(node, "/state").split(' ').next().unwrap_or_default().to_owned();
            let known = self.ids.entry(id).or_insert_with(|| name.clone());
            if *known != name {
                self.violations.insert(format!("the id {id} was {known}, and is {name}"));
            }
            match state.as_str() {
                "active" => active += 1,
                "leaving" => leaving.push(name.clone()),
                "removed" => {
                    self.removed.insert(id);
                }
                "lost" => {
                    self.violations.insert(format!("{name} ({id}) was declared lost"));
                }
                _ => {}
            }
            if state != "removed" && self.removed.contains(&id) {
                self.violations.insert(format!("{name} ({id}) was removed, and is {state} again"));
            }
            let transition = (name, state);
            if !self.transitions.contains(&transition) {
                self.transitions.push(transition);
            }
        }
        if leaving.len() > 1 {
            self.violations.insert(format!("{leaving:?} are leaving at the same time"));
        }
        if active + leaving.len() < replication_factor {
            self.violations.insert(format!("{active} active members for {replication_factor} copies"));
        }
    }
}

/// A background task that polls the membership until it is dropped.
#[derive(Debug)]
pub struct Watch {
    history: Arc<Mutex<MembershipHistory>>,
    task: JoinHandle<()>,
}

fn lock(history: &Mutex<MembershipHistory>) -> MutexGuard<'_, MembershipHistory> {
    history.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Watch {
    /// Starts polling a cluster with the given replication factor.
    #[must_use]
    pub fn start(admin: Admin, replication_factor: usize) -> Self {
        let history = Arc::new(Mutex::new(MembershipHistory::default()));
        let shared = Arc::clone(&history);
        let task = tokio::spawn(async move {
            loop {
                // Ignore failures, which are expected during leader elections.
                if let Ok(list) = admin.json(&["node", "list"]).await {
                    lock(&shared).record(&list, replication_factor);
                }
                sleep(POLL_INTERVAL).await;
            }
        });
        Self { history, task }
    }

    /// Checks that no invariant was violated, and that the transitions in `expected` occurred in
    /// that order.
    ///
    /// # Errors
    /// When either check fails. The error lists the observed transitions.
    pub fn judge(&self, expected: &[(&str, &str)]) -> Result<()> {
        let history = lock(&self.history);
        ensure!(history.samples > 10, "vacuous: looked {} times", history.samples);
        ensure!(history.violations.is_empty(), "{:?}\nstory: {:?}", history.violations, history.transitions);
        let mut rest = history.transitions.iter();
        for (name, state) in expected {
            ensure!(
                rest.any(|(n, s)| n == name && s == state),
                "{name} was never {state}, or not in this order: {:?}",
                history.transitions
            );
        }
        println!("{} looks, {} ids, story: {:?}", history.samples, history.ids.len(), history.transitions);
        Ok(())
    }

    /// Every id that was ever seen, by name, oldest first.
    #[must_use]
    pub fn ids(&self) -> BTreeMap<String, Vec<u64>> {
        let mut all: BTreeMap<String, Vec<u64>> = BTreeMap::new();
        for (id, name) in &lock(&self.history).ids {
            all.entry(name.clone()).or_default().push(*id);
        }
        all
    }
}

impl Drop for Watch {
    fn drop(&mut self) {
        self.task.abort();
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;
    use serde_json::json;

    fn list(nodes: &[(&str, u64, &str)]) -> Value {
        let nodes: Vec<Value> = nodes
            .iter()
            .map(|(name, id, state)| json!({ "kind": "control-plane", "name": name, "id": id, "state": state }))
            .collect();
        json!({ "nodes": nodes })
    }

    #[test]
    fn reused_ids_and_concurrent_removals_are_violations() {
        let mut history = MembershipHistory::default();
        let three = [("a", 1, "active"), ("b", 2, "active"), ("c", 3, "active")];
        history.record(&list(&three), 3);
        history.record(&list(&[("a", 1, "active"), ("b", 2, "leaving (2 replicas left)"), ("c", 3, "active")]), 3);
        assert!(history.violations.is_empty(), "{:?}", history.violations);
        history.record(&list(&[("a", 1, "leaving (1)"), ("b", 2, "leaving (2)"), ("c", 3, "active")]), 3);
        assert_eq!(history.violations.len(), 1, "{:?}", history.violations);
        history.record(&list(&[("x", 1, "active"), ("b", 2, "removed"), ("c", 3, "active")]), 3);
        assert_eq!(history.violations.len(), 3, "{:?}", history.violations);
        history.record(&list(&[("b", 2, "active"), ("c", 3, "active"), ("d", 4, "active")]), 3);
        assert_eq!(history.violations.len(), 4, "{:?}", history.violations);
        assert!(history.transitions.contains(&("b".to_owned(), "leaving".to_owned())));
    }
}
