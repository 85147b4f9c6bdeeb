//! Tests of `podTemplate` and `runAs`.
use super::{
    features::{built, named},
    full, minimal,
};
use serde_json::{Value, json};

const WORKLOADS: [(&str, &str); 2] = [("relay", "Deployment/mail-relay"), ("controlPlane", "StatefulSet/mail-control")];

fn pod(spec: &Value, workload: &str) -> Value {
    built(spec, workload)["spec"]["template"]["spec"].take()
}

#[test]
fn an_empty_template_and_the_default_user_restart_nothing() {
    for (part, workload) in WORKLOADS {
        let mut spec = full();
        spec["runAs"] = json!("Fixed");
        spec["ipFamilies"] = json!(["IPv4"]);
        spec[part]["podTemplate"] = json!({"env": [], "affinity": {}, "securityContext": {}});
        assert_eq!(built(&spec, workload), built(&full(), workload));
    }
}

#[test]
fn a_template_adds_to_the_pod_and_removes_nothing() {
    let term = json!({"topologyKey": "rack", "labelSelector": {"matchLabels": {"app": "db"}}});
    let required = "requiredDuringSchedulingIgnoredDuringExecution";
    let mut spec = full();
    spec["controlPlane"]["podTemplate"] = json!({
        "env": [{"name": "VAULT_ADDR", "value": "https://vault:8200", "valueFrom": null}],
        "volumes": [{"name": "tools", "emptyDir": {}}],
        "volumeMounts": [{"name": "tools", "mountPath": "/tools"}],
        "affinity": {"podAntiAffinity": {required: [term]}},
        "securityContext": {"runAsUser": 1000},
    });
    let mut expected = pod(&full(), "StatefulSet/mail-control");
    let mut insert = |path: &str, at: usize, item: Value| {
        let list = expected.pointer_mut(path).unwrap().as_array_mut().unwrap();
        list.insert(at.min(list.len()), item);
    };
    let variable = json!({"name": "VAULT_ADDR", "value": "https://vault:8200"});
    insert("/containers/0/env", usize::MAX, variable);
    insert("/containers/0/volumeMounts", usize::MAX, json!({"name": "tools", "mountPath": "/tools"}));
    insert("/volumes", usize::MAX, json!({"name": "tools", "emptyDir": {}}));
    insert(&format!("/affinity/podAntiAffinity/{required}"), 0, term);
    expected["securityContext"]["runAsUser"] = json!(1000);
    assert_eq!(pod(&spec, "StatefulSet/mail-control"), expected);
}

#[test]
fn a_sidecar_outlives_the_relay_and_may_run_in_a_restricted_namespace() {
    let mut spec = minimal();
    spec["relay"]["podTemplate"] = json!({
        "sidecars": [{"name": "rspamd", "image": "rspamd:3", "resources": {"limits": {"cpu": 1}}}],
        "initContainers": [{"name": "fetch", "image": "fetch:1", "securityContext": {"runAsUser": 7}}],
    });
    let pod = pod(&spec, "Deployment/mail-relay");
    assert_eq!(pod["containers"].as_array().unwrap().len(), 1);
    let [fetch, rspamd] = [0, 1].map(|n| &pod["initContainers"][n]);
    assert_eq!(*fetch, spec["relay"]["podTemplate"]["initContainers"][0]);
    assert_eq!(rspamd["restartPolicy"], "Always");
    assert_eq!(rspamd["resources"]["limits"]["cpu"], "1");
    assert_eq!(rspamd["securityContext"]["capabilities"]["drop"][0], "ALL");
}

#[test]
fn a_user_that_the_platform_chooses_can_read_every_file() {
    let mut spec = full();
    spec["runAs"] = json!("Platform");
    spec["relay"]["additionalCertificates"] = json!([{"secretName": "other"}]);
    for (_, workload) in WORKLOADS {
        let pod = pod(&spec, workload);
        assert!(!pod.to_string().contains("65532"), "{pod}");
        assert_eq!(pod["securityContext"]["runAsNonRoot"], true);
        assert!(named(&pod["volumes"], "identity")["secret"].is_object());
        for volume in pod["volumes"].as_array().unwrap() {
            if let Some(secret) = volume.get("secret") {
                assert_eq!(secret["defaultMode"], 0o444, "{volume}");
            }
        }
    }
}
