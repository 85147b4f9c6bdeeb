#![allow(clippy::unwrap_used, reason = "tests")]
use super::*;
use serde_json::{Value, json};

fn inventory(entries: &str) -> Inventory {
    let map = json!({
        "metadata": {
            "name": "list",
            "creationTimestamp": "2026-02-01T00:00:00Z",
            "managedFields": [{ "time": "2026-03-01T00:00:00Z" }, { "time": "2026-02-02T00:00:00Z" }],
        },
        "data": {
            "release": "r", "chart": "sealane", "cluster": "mail", "digest": "new",
            "entries": entries,
        },
    });
    Inventory::parse(&serde_json::from_value(map).unwrap()).unwrap()
}

fn policy(metadata: Value, release: Value) -> RelayPolicy {
    let spec = json!({ "clusterRef": { "name": "mail" }, "release": release });
    serde_json::from_value(json!({ "metadata": metadata, "spec": spec })).unwrap()
}

fn entry(name: &str, digest: &str) -> RelayPolicy {
    policy(
        json!({ "name": name, "creationTimestamp": "2026-01-01T00:00:00Z" }),
        json!({ "inventory": "list", "entry": name, "digest": digest }),
    )
}

fn older_entry(chart: &str, release: &str) -> RelayPolicy {
    let metadata = json!({
        "name": "b",
        "creationTimestamp": "2026-01-01T00:00:00Z",
        "labels": { "helm.sh/chart": chart },
        "annotations": { "meta.helm.sh/release-name": release },
    });
    policy(metadata, Value::Null)
}

#[test]
fn a_revision_is_complete_only_when_every_entry_has_its_digest() {
    for (second, is_complete) in [
        (entry("b", "new"), true),
        (entry("b", "old"), false),
        (entry("c", "new"), false),
        (older_entry("sealane-0.3.0", "r"), false),
    ] {
        let policies = [entry("a", "new"), second];
        let found = inventory("a b").is_newly_complete(&policies);
        assert_eq!(found, is_complete, "{policies:?}");
    }
}

#[test]
fn a_completed_revision_does_not_wait_for_a_deleted_entry_but_for_a_rollback() {
    let mut inventory = inventory("a b");
    inventory.completed = Some("new".to_owned());
    assert_eq!(inventory.incomplete(&[entry("a", "new")]), None);
    for rolled_back in [entry("a", "failed"), older_entry("sealane-0.3.0", "r")] {
        assert!(inventory.incomplete(&[rolled_back]).is_some());
    }
}

#[test]
fn an_entry_that_a_rollback_to_an_older_chart_creates_is_not_retired() {
    for (created, is_retired) in
        [("2026-01-01T00:00:00Z", true), ("2026-03-01T00:00:00Z", true), ("2026-03-01T00:00:01Z", false)]
    {
        let mut policy = older_entry("sealane-0.3.0", "r");
        policy.metadata.creation_timestamp = Some(Time(created.parse().unwrap()));
        assert_eq!(inventory("a").retires(&policy), is_retired, "{created}");
    }
}

#[test]
fn only_former_entries_of_the_same_release_are_retired() {
    let mut copy = entry("a", "new");
    copy.metadata.name = Some("copy".to_owned());
    let mut foreign = entry("b", "old");
    foreign.spec.release.as_mut().unwrap().inventory = "other".to_owned();
    let mut hook = older_entry("sealane-0.3.0", "r");
    hook.annotations_mut().insert("helm.sh/hook".to_owned(), "test".to_owned());
    for (policy, is_retired) in [
        (entry("b", "old"), true),
        (older_entry("sealane-0.3.0", "r"), true),
        (entry("a", "old"), false),
        (older_entry("sealane-0.3.0", "other"), false),
        (older_entry("sealane-parent-0.1.0", "r"), false),
        (policy(json!({ "name": "b" }), Value::Null), false),
        (copy, false),
        (foreign, false),
        (hook, false),
    ] {
        assert_eq!(inventory("a").retires(&policy), is_retired, "{policy:?}");
    }
}

#[test]
fn installing_only_the_operator_retires_nothing_but_a_rollback_to_that_does() {
    let mut inventory = inventory("");
    inventory.cluster = None;
    let left_by_uninstall = entry("a", "old");
    assert!(!inventory.retires(&left_by_uninstall) && !inventory.is_newly_complete(&[]));

    let mut added_later = entry("b", "old");
    added_later.metadata.creation_timestamp = inventory.created.clone();
    assert!(inventory.retires(&added_later));
    inventory.completed = Some("old".to_owned());
    assert!(inventory.retires(&left_by_uninstall));
}
