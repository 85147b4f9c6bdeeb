//! Tests of the objects for scheduled backups.
use super::{
    features::{built, named},
    full, objects, raw, resource, yaml,
};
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

fn with_s3() -> Value {
    let mut spec = with_backups();
    spec["backup"]["claimName"].take();
    spec["backup"]["s3"] = json!({
        "url": "s3://backups/mail", "endpoint": "https://s3.example.net:8333",
        "webIdentity": {"roleArn": "arn:aws:iam::1:role/mail"},
    });
    spec
}

#[test]
fn backups_to_s3_have_their_own_series_a_token_and_open_ports() {
    let cron_job = built(&with_s3(), "CronJob/mail-backup");
    let pod = &cron_job["spec"]["jobTemplate"]["spec"]["template"]["spec"];
    let container = &pod["containers"][0];
    assert_eq!(container["args"][2], "--dir=s3://backups/mail/");
    assert_eq!(container["args"][3], "--name=mail-0b7c9f8e");
    assert!(named(&pod["volumes"], "backups").is_null());

    let volume = named(&pod["volumes"], "sealane-web-identity");
    let token = &volume["projected"]["sources"][0]["serviceAccountToken"];
    assert_eq!(token["audience"], "sts.amazonaws.com");
    let mount = named(&container["volumeMounts"], "sealane-web-identity");
    let path = [&mount["mountPath"], &token["path"]].map(|p| p.as_str().unwrap());
    let file = named(&container["env"], "AWS_WEB_IDENTITY_TOKEN_FILE");
    assert_eq!(file["value"], path.join("/"));

    let policy = built(&with_s3(), "NetworkPolicy/mail-backup");
    let ports = [443, 8333].map(|port| json!({"port": port, "protocol": "TCP"}));
    assert_eq!(policy["spec"]["egress"][2], json!({"ports": ports}));
}

#[test]
fn a_wrong_location_is_refused_with_its_field() {
    for (parent, key, value, field) in [
        ("/backup", "claimName", json!("b"), "backup"),
        ("/backup/s3", "url", json!("backups/mail"), "backup.s3.url"),
        ("/backup/s3", "url", json!("s3:///mail"), "backup.s3.url"),
        ("/backup/s3", "endpoint", json!("http://s3"), "backup.s3.endpoint"),
        ("/backup/s3", "webIdentity", Value::Null, "backup.s3"),
        ("/restore", "claimName", Value::Null, "restore"),
        ("/restore", "backup", json!("s3://b/f"), "restore.backup"),
    ] {
        let mut spec = with_s3();
        spec["restore"] = json!({"claimName": "b", "backup": "f.sealane"});
        spec.pointer_mut(parent).unwrap()[key] = value;
        let errors = crate::validate(&resource(&spec)).unwrap_err();
        let fields: Vec<String> = errors.into_iter().map(|e| e.field).collect();
        assert_eq!(fields, [format!("spec.{field}")]);
    }
}
