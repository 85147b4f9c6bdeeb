//! Tests of the objects for scheduled backups.
use super::{features::built, full, objects, raw, yaml};
use serde_json::{Value, json};

fn with_backups() -> Value {
    let mut spec = full();
    spec["backup"] = json!({
        "schedule": "0 3 * * *",
        "claimName": "backups",
        "passphraseSecretRef": {"name": "backup", "key": "passphrase"},
    });
    spec
}

#[test]
fn the_objects_of_backups() {
    let mut all = objects(&raw(&with_backups()), true);
    all.retain(|o| o.metadata.name.as_ref().unwrap().contains("-backup"));
    insta::assert_snapshot!("backups", yaml(&all));
}

#[test]
fn backups_may_reach_the_control_plane_and_restart_no_pod() {
    let policy = built(&with_backups(), "NetworkPolicy/mail-control");
    let caller = &policy["spec"]["ingress"][0]["from"][3]["podSelector"]["matchLabels"];
    assert_eq!(caller["app.kubernetes.io/component"], "backup");
    for workload in ["Deployment/mail-relay", "StatefulSet/mail-control"] {
        assert_eq!(built(&with_backups(), workload), built(&full(), workload));
    }
}
