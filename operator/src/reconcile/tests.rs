use super::*;
use crate::fake_api::FakeApi;
use http::StatusCode;
use sealane_plan::PlanStep;
use serde_json::{Value, json};

const CLUSTER: &str = "/apis/sealane.io/v1alpha1/namespaces/ns/relayclusters/mail";

fn put(api: &FakeApi, spec: &Value) {
    let object = json!({
        "apiVersion": "sealane.io/v1alpha1", "kind": "RelayCluster",
        "metadata": {"name": "mail", "namespace": "ns", "uid": "u-1", "generation": 1},
        "spec": spec,
    });
    api.put(CLUSTER, object);
}

fn spec() -> Value {
    json!({
        "image": "sealane:1",
        "relay": {"hostname": "mx.example.org", "certificate": {"secretName": "public"}},
    })
}

async fn attempt(api: &FakeApi, context: &Arc<Context>) -> Result<Action, Failure> {
    let cluster = serde_json::from_value(api.get(CLUSTER).unwrap()).unwrap();
    pass(Arc::new(cluster), context.clone()).await
}

async fn once(api: &FakeApi, context: &Arc<Context>) -> Action {
    attempt(api, context).await.unwrap()
}

fn condition_of(object: &Value, name: &str) -> (String, String) {
    let all = object["status"]["conditions"].as_array().unwrap();
    let found = all.iter().find(|c| c["type"] == name).unwrap();
    let text = |key: &str| found[key].as_str().unwrap().to_owned();
    (text("status"), text("reason"))
}

#[tokio::test]
async fn the_first_pass_makes_everything_and_the_next_one_writes_nothing_new() {
    let api = FakeApi::new();
    let spec = spec();
    put(&api, &spec);
    let context = api.context();
    once(&api, &context).await;

    let there = |path: &str| api.get(path).unwrap_or_else(|| panic!("{path} is missing"));
    let set = there("/apis/apps/v1/namespaces/ns/statefulsets/mail-control");
    assert_eq!(set["spec"]["replicas"], 3);
    let relays = there("/apis/apps/v1/namespaces/ns/deployments/mail-relay");
    assert_eq!(relays["metadata"]["ownerReferences"][0]["uid"], "u-1");
    let ca = there("/api/v1/namespaces/ns/secrets/mail-ca");
    assert!(ca["metadata"]["ownerReferences"].is_null(), "the CA stays");
    let control = there("/api/v1/namespaces/ns/secrets/mail-control-identity");
    let keys: Vec<&String> = control["data"].as_object().unwrap().keys().collect();
    assert_eq!(keys.len(), 7, "{keys:?}");
    there("/api/v1/namespaces/ns/secrets/mail-relay-identity");
    there("/api/v1/namespaces/ns/secrets/mail-operator-identity");

    let cluster = there(CLUSTER);
    assert!(cluster["metadata"]["finalizers"].is_null());
    assert_eq!(condition_of(&cluster, "Progressing").0, "True");
    assert_eq!(condition_of(&cluster, "CertificatesReady"), ("False".to_owned(), "Missing".to_owned()));
    assert_eq!(cluster["status"]["founded"], false);

    // Once the step is done, one more pass updates the status. Later passes write nothing but the
    // routine applies.
    once(&api, &context).await;
    api.writes();
    once(&api, &context).await;
    let written = api.writes();
    let others: Vec<&String> =
        written.iter().filter(|w| !w.starts_with("PATCH") || w.contains("relayclusters")).collect();
    assert!(others.is_empty(), "{others:?}");
    let again = there("/api/v1/namespaces/ns/secrets/mail-ca");
    assert_eq!(again["data"], ca["data"]);
}

#[tokio::test]
async fn a_spec_that_is_refused_changes_nothing() {
    let api = FakeApi::new();
    let mut spec = spec();
    spec["relay"]["hostname"] = "mx".into();
    put(&api, &spec);
    let context = api.context();
    once(&api, &context).await;
    let cluster = api.get(CLUSTER).unwrap();
    assert_eq!(condition_of(&cluster, "Degraded"), ("True".to_owned(), "Invalid".to_owned()));
    let made = api.writes();
    let children: Vec<&String> =
        made.iter().filter(|w| !w.contains("relayclusters") && !w.contains("events")).collect();
    assert!(children.is_empty(), "{children:?}");
}

#[tokio::test]
async fn certificates_and_status_are_maintained_while_the_spec_is_invalid() {
    let api = FakeApi::new();
    let spec = spec();
    put(&api, &spec);
    let context = api.context();
    once(&api, &context).await;
    let secret = "/api/v1/namespaces/ns/secrets/mail-relay-identity";
    let set = "/apis/apps/v1/namespaces/ns/statefulsets/mail-control";
    let before = api.get(set).unwrap();
    api.remove(secret);
    let mut cluster = api.get(CLUSTER).unwrap();
    cluster["spec"]["relay"]["hostname"] = "mx".into();
    cluster["spec"]["image"] = "sealane:2".into();
    cluster["status"]["founded"] = true.into();
    api.put(CLUSTER, cluster);

    once(&api, &context).await;
    assert!(api.get(secret).is_some(), "an identity that is missing");
    assert_eq!(api.get(set).unwrap(), before, "nothing is changed");
    let cluster = api.get(CLUSTER).unwrap();
    let is = |status: &str, reason: &str| (status.to_owned(), reason.to_owned());
    assert_eq!(condition_of(&cluster, "Degraded"), is("True", "Invalid"));
    assert_eq!(condition_of(&cluster, "Progressing"), is("False", "Invalid"));
    let available = condition_of(&cluster, "Available");
    assert_eq!(available, is("False", "Unreachable"), "it is looked at");
}

/// Covers a validation error, a denying webhook, an unavailable webhook, and a Secret that cannot
/// be written.
#[tokio::test]
async fn a_rejected_object_stops_neither_the_policy_nor_the_status() {
    const POLICY: &str = "/apis/sealane.io/v1alpha1/namespaces/ns/relaypolicies/base";
    const SMTP: &str = "/services/mail-smtp";
    const DOWN: StatusCode = StatusCode::INTERNAL_SERVER_ERROR;
    for (end, code, degraded, certificates) in [
        (SMTP, StatusCode::FORBIDDEN, "Invalid", "Missing"),
        (SMTP, StatusCode::BAD_REQUEST, "Invalid", "Missing"),
        (SMTP, DOWN, "Missing", "Missing"),
        ("/secrets", DOWN, "Missing", "Issuing"),
    ] {
        let api = FakeApi::new();
        let spec = spec();
        put(&api, &spec);
        let policy = json!({
            "apiVersion": "sealane.io/v1alpha1", "kind": "RelayPolicy",
            "metadata": {"name": "base", "namespace": "ns", "uid": "u-2", "generation": 1},
            "spec": {
                "clusterRef": {"name": "mail"},
                "documents": [{"kind": "Domain", "name": "a.example", "recipients": "any"}],
            },
        });
        api.put(POLICY, policy);
        api.refuse(end, code);
        let context = api.context();
        let failure = attempt(&api, &context).await.unwrap_err();
        let is = |status: &str, reason: &str| (status.to_owned(), reason.to_owned());
        let policy = api.get(POLICY).unwrap();
        assert_eq!(condition_of(&policy, "Valid"), is("True", "Valid"));
        let cluster = api.get(CLUSTER).unwrap();
        for (condition, expected) in [
            ("PolicySynced", is("False", "Pending")),
            ("Degraded", is("True", degraded)),
            ("CertificatesReady", is("False", certificates)),
            ("Progressing", is("True", "Waiting")),
        ] {
            let found = condition_of(&cluster, condition);
            assert_eq!(found, expected, "{condition}: {failure}");
        }

        // The failure is reported once, and later passes do not clear and set it again.
        attempt(&api, &context).await.unwrap_err();
        api.writes();
        attempt(&api, &context).await.unwrap_err();
        let written = api.writes();
        assert!(!written.iter().any(|w| w.ends_with("/mail/status")), "{written:?}");
    }
}

#[tokio::test]
async fn a_blocked_eviction_makes_the_plan_wait() {
    let api = FakeApi::new();
    let spec = spec();
    put(&api, &spec);
    let context = api.context();
    once(&api, &context).await;
    let cluster: RelayCluster = serde_json::from_value(api.get(CLUSTER).unwrap()).unwrap();
    let valid = validate(&cluster).unwrap();
    let seen = observe::observe(&context, &cluster, &valid).await.unwrap();
    // 429 means an exhausted disruption budget, and 500 means two budgets that select one pod.
    for code in [StatusCode::TOO_MANY_REQUESTS, StatusCode::INTERNAL_SERVER_ERROR] {
        api.refuse("/pods/mail-control-0/eviction", code);
        let mut plan = plan(&seen.observed);
        plan.step =
            Some(PlanStep::RestartPod { name: "mail-control-0".to_owned(), uid: "u-3".to_owned(), works: true });
        act::act(&context, &cluster, &seen, &mut plan).await.unwrap();
        assert_eq!(plan.step, None);
        let message = plan.waiting.unwrap().message;
        assert!(message.starts_with("restarting mail-control-0"), "{message}");
    }
}

#[tokio::test]
async fn a_refused_volume_expansion_sets_degraded() {
    let api = FakeApi::new();
    let spec = spec();
    put(&api, &spec);
    let context = api.context();
    once(&api, &context).await;
    let labels = json!({"sealane.io/cluster": "mail", "app.kubernetes.io/component": "control-plane"});
    let small = json!({
        "metadata": {"name": "data-mail-control-0", "namespace": "ns", "labels": labels},
        "spec": {"resources": {"requests": {"storage": "1Gi"}}},
    });
    let path = "/api/v1/namespaces/ns/persistentvolumeclaims/data-mail-control-0";
    api.put(path, small);
    api.refuse("/data-mail-control-0", StatusCode::FORBIDDEN);
    once(&api, &context).await;
    let cluster = api.get(CLUSTER).unwrap();
    assert_eq!(condition_of(&cluster, "Degraded"), ("True".to_owned(), "Invalid".to_owned()));
    assert!(cluster.to_string().contains("allowVolumeExpansion: true"), "{cluster}");
}

#[tokio::test]
async fn foreign_objects_are_not_adopted() {
    let taken = |api: &FakeApi| {
        let cluster = api.get(CLUSTER).unwrap();
        condition_of(&cluster, "Degraded")
    };
    for path in ["/api/v1/namespaces/ns/services/mail-smtp", "/api/v1/namespaces/ns/secrets/mail-ca"] {
        let api = FakeApi::new();
        let spec = spec();
        put(&api, &spec);
        let name = path.rsplit('/').next().unwrap();
        let theirs = json!({"metadata": {"name": name, "namespace": "ns"}, "spec": {}});
        api.put(path, theirs);
        let before = api.get(path);
        let context = api.context();
        let failure = attempt(&api, &context).await.unwrap_err();
        assert!(failure.to_string().contains(name), "{failure}");
        assert_eq!(api.get(path), before);
        assert_eq!(taken(&api), ("True".to_owned(), "Invalid".to_owned()));
    }
}

#[tokio::test]
async fn an_unparsable_policy_changes_nothing_and_is_reported() {
    let api = FakeApi::new();
    let spec = spec();
    put(&api, &spec);
    let old = json!({
        "apiVersion": "sealane.io/v1alpha1", "kind": "RelayPolicy",
        "metadata": {"name": "old", "namespace": "ns"},
        "spec": {"clusterRef": "mail"},
    });
    api.put("/apis/sealane.io/v1alpha1/namespaces/ns/relaypolicies/old", old);
    let context = api.context();
    let failure = attempt(&api, &context).await.unwrap_err();
    let message = failure.to_string();
    assert!(message.contains("RelayPolicy old cannot be read"), "{message}");
    let cluster = api.get(CLUSTER).unwrap();
    let is = |status: &str, reason: &str| (status.to_owned(), reason.to_owned());
    assert_eq!(condition_of(&cluster, "PolicySynced"), is("False", "Pending"));
    assert_eq!(condition_of(&cluster, "Degraded"), is("True", "Invalid"));
    assert_eq!(condition_of(&cluster, "Available").0, "False");
}

#[tokio::test]
async fn while_it_is_paused_nothing_is_made() {
    let api = FakeApi::new();
    let mut spec = spec();
    spec["paused"] = true.into();
    put(&api, &spec);
    let context = api.context();
    once(&api, &context).await;
    let made = api.writes();
    assert!(made.iter().all(|w| w.contains("relayclusters")), "{made:?}");
    let cluster = api.get(CLUSTER).unwrap();
    assert_eq!(condition_of(&cluster, "Progressing"), ("False".to_owned(), "Paused".to_owned()));
}

#[tokio::test]
async fn deletion_waits_for_the_relay_nodes_and_keeps_the_ca() {
    let api = FakeApi::new();
    let spec = spec();
    put(&api, &spec);
    let context = api.context();
    once(&api, &context).await;
    let pod = "/api/v1/namespaces/ns/pods/mail-relay-1";
    let labels = json!({"sealane.io/cluster": "mail", "app.kubernetes.io/component": "relay-node"});
    api.put(pod, json!({"metadata": {"name": "mail-relay-1", "namespace": "ns", "labels": labels}}));
    let mut cluster = api.get(CLUSTER).unwrap();
    cluster["metadata"]["deletionTimestamp"] = jiff::Timestamp::now().to_string().into();
    api.put(CLUSTER, cluster.clone());

    once(&api, &context).await;
    let anchor = "/api/v1/namespaces/ns/configmaps/mail-shutdown-order";
    let metadata = |path| api.get(path).unwrap()["metadata"].clone();
    let owner = |path| metadata(path)["ownerReferences"][0]["uid"].clone();
    assert_eq!(owner(CONTROL_SET), metadata(anchor)["uid"]);
    assert_eq!(owner(anchor), metadata(pod)["uid"]);

    api.remove(CLUSTER);
    api.remove("/apis/apps/v1/namespaces/ns/deployments/mail-relay");
    let deleted: Arc<ClusterMeta> = Arc::new(serde_json::from_value(cluster).unwrap());
    pass(deleted.clone(), context.clone()).await.unwrap();
    assert!(api.get(anchor).is_some());

    // A pod on a dead machine is not waited for.
    let mut late = api.get(pod).unwrap();
    late["metadata"]["deletionTimestamp"] = json!("2020-01-01T00:00:00Z");
    api.put(pod, late);
    pass(deleted, context).await.unwrap();
    assert!(api.get(anchor).is_none());
    assert!(api.get("/api/v1/namespaces/ns/secrets/mail-ca").is_some());
}

#[tokio::test]
async fn a_finalizer_stays_until_the_relay_nodes_of_the_deleted_cluster_have_stopped() {
    const RELAYS: &str = "/apis/apps/v1/namespaces/ns/deployments/mail-relay";
    const POD: &str = "/api/v1/namespaces/ns/pods/mail-relay-1";
    let api = FakeApi::new();
    put(&api, &spec());
    let context = api.context();
    let finalizers_after_pass = async || {
        once(&api, &context).await;
        api.get(CLUSTER).unwrap()["metadata"]["finalizers"].clone()
    };
    let both = json!(["sealane.io/cleanup", "example.org/other"]);
    let mut cluster = api.get(CLUSTER).unwrap();
    cluster["metadata"]["finalizers"] = both.clone();
    api.put(CLUSTER, cluster.clone());
    assert_eq!(finalizers_after_pass().await, both);
    assert!(api.get(RELAYS).is_some());

    let labels = json!({"sealane.io/cluster": "mail", "app.kubernetes.io/component": "relay-node"});
    api.put(POD, json!({"metadata": {"name": "mail-relay-1", "labels": labels}}));
    cluster["metadata"]["deletionTimestamp"] = jiff::Timestamp::now().to_string().into();
    api.put(CLUSTER, cluster);
    assert_eq!(finalizers_after_pass().await, both);
    assert!(api.get(RELAYS).is_none());

    api.remove(POD);
    assert_eq!(finalizers_after_pass().await, json!(["example.org/other"]));
}

const VOLUME_KEY: &str = "/api/v1/namespaces/ns/secrets/mail-volume-key";
const CONTROL_SET: &str = "/apis/apps/v1/namespaces/ns/statefulsets/mail-control";
const CONTROL_CONFIG: &str = "/api/v1/namespaces/ns/configmaps/mail-control-config";

#[tokio::test]
async fn a_new_cluster_gets_a_volume_key_that_is_never_made_again() {
    let api = FakeApi::new();
    put(&api, &spec());
    let context = api.context();
    once(&api, &context).await;
    let key = api.get(VOLUME_KEY).unwrap();
    assert!(key["metadata"]["ownerReferences"].is_null(), "it stays");
    let config = api.get(CONTROL_CONFIG).unwrap().to_string();
    assert!(config.contains("keyFile: /etc/sealane/volume-key/keys"));
    once(&api, &context).await;
    assert_eq!(api.get(VOLUME_KEY).unwrap(), key);

    let set = api.get(CONTROL_SET);
    api.remove(VOLUME_KEY);
    once(&api, &context).await;
    assert_eq!(condition_of(&api.get(CLUSTER).unwrap(), "Degraded").0, "True");
    assert_eq!((api.get(VOLUME_KEY), api.get(CONTROL_SET)), (None, set));

    // Retained volumes may be encrypted, although nothing else is left of their cluster.
    api.remove(CONTROL_SET);
    let labels = json!({"sealane.io/cluster": "mail", "app.kubernetes.io/component": "control-plane"});
    api.put(
        "/api/v1/namespaces/ns/persistentvolumeclaims/data-mail-control-0",
        json!({"metadata": {"name": "data-mail-control-0", "labels": labels}}),
    );
    once(&api, &context).await;
    assert_eq!(api.get(VOLUME_KEY), None);
}

#[tokio::test]
async fn backups_that_are_switched_off_leave_no_cron_job_identity_or_condition() {
    const CRON_JOB: &str = "/apis/batch/v1/namespaces/ns/cronjobs/mail-backup";
    const IDENTITY: &str = "/api/v1/namespaces/ns/secrets/mail-backup-identity";
    let api = FakeApi::new();
    let mut spec = spec();
    let passphrase = json!({"name": "backup", "key": "passphrase"});
    spec["backup"] = json!({"schedule": "@daily", "claimName": "b", "passphraseSecretRef": passphrase});
    put(&api, &spec);
    let context = api.context();
    once(&api, &context).await;
    let mut cluster = api.get(CLUSTER).unwrap();
    assert_eq!(condition_of(&cluster, "BackupSucceeded").1, "NoBackupYet");
    let identity = api.get(IDENTITY).unwrap();
    assert!(identity["data"]["tls.key"].is_string() && api.get(CRON_JOB).is_some());
    once(&api, &context).await;
    assert_eq!(api.get(IDENTITY).unwrap(), identity, "issued only once");

    cluster["spec"]["backup"].take();
    api.put(CLUSTER, cluster);
    once(&api, &context).await;
    assert_eq!(api.get(CRON_JOB), None);
    assert!(api.get(IDENTITY).unwrap()["data"].is_null());
    let conditions = api.get(CLUSTER).unwrap()["status"]["conditions"].to_string();
    assert!(!conditions.contains("BackupSucceeded"), "{conditions}");
}

#[tokio::test]
async fn a_cluster_with_a_key_command_gets_no_volume_key() {
    let api = FakeApi::new();
    let mut spec = spec();
    spec["controlPlane"] = json!({"config": {"encryption": {"keyCommand": ["/tools/key"]}}});
    put(&api, &spec);
    once(&api, &api.context()).await;
    let secret = api.get("/api/v1/namespaces/ns/secrets/mail-volume-key");
    assert_eq!(secret, None);
    let config = api.get("/api/v1/namespaces/ns/configmaps/mail-control-config");
    let config = config.unwrap().to_string();
    assert!(config.contains("keyCommand") && !config.contains("keyFile"), "{config}");
}

#[tokio::test]
async fn a_cluster_without_a_volume_key_stays_unchanged_until_it_is_given_one() {
    let api = FakeApi::new();
    put(&api, &spec());
    let annotate = |annotations: Value| {
        let mut cluster = api.get(CLUSTER).unwrap();
        cluster["metadata"]["annotations"] = annotations;
        api.put(CLUSTER, cluster);
    };
    let objects = || [VOLUME_KEY, CONTROL_SET, CONTROL_CONFIG].map(|path| api.get(path));
    annotate(json!({"sealane.io/encryption": "off"}));
    let context = api.context();
    once(&api, &context).await;
    let before = objects();
    assert_eq!(before[0], None);
    annotate(json!({}));
    once(&api, &context).await;
    assert_eq!(objects(), before);

    api.put(VOLUME_KEY, json!({"metadata": {"name": "mail-volume-key"}}));
    once(&api, &context).await;
    assert_eq!(objects()[1], before[1], "no pod could start without a key");

    let keys = data_encoding::BASE64.encode("ab".repeat(32).as_bytes());
    api.put(VOLUME_KEY, json!({"metadata": {"name": "mail-volume-key"}, "data": {"keys": keys}}));
    once(&api, &context).await;
    assert!(api.get(CONTROL_SET).unwrap().to_string().contains("mail-volume-key"));
}

#[tokio::test]
async fn the_identity_of_a_console_is_withdrawn_only_if_there_was_one() {
    const SECRET: &str = "/api/v1/namespaces/ns/secrets/mail-console-identity";
    let api = FakeApi::new();
    put(&api, &spec());
    let secret = json!({
        "apiVersion": "v1", "kind": "Secret", "data": {"tls.key": "a2V5"},
        "metadata": {"name": "mail-console-identity", "labels": {(sealane_plan::names::CLUSTER_LABEL): "mail"}},
    });
    api.put(SECRET, secret);
    let context = api.context();
    once(&api, &context).await;
    assert!(api.get(SECRET).unwrap()["data"].is_object());

    let mut cluster = api.get(CLUSTER).unwrap();
    cluster["status"]["consoleIdentity"] = true.into();
    api.put(CLUSTER, cluster);
    once(&api, &context).await;
    assert!(api.get(SECRET).unwrap()["data"].is_null());
}

#[tokio::test]
async fn a_finished_restore_leaves_no_key_in_its_own_secret_or_in_cert_managers() {
    let api = FakeApi::new();
    let mut spec = spec();
    spec["restore"] = json!({"backup": "a.sealane", "claimName": "backups"});
    spec["certificates"] = json!({"issuer": "CertManager", "certManager": {"issuerRef": {"name": "ca"}}});
    put(&api, &spec);
    let mut cluster = api.get(CLUSTER).unwrap();
    cluster["status"] = json!({"restore": {"phase": "Completed"}});
    api.put(CLUSTER, cluster);
    let paths = ["mail-restore-identity", "mail-restore-issued"].map(|name| {
        let path = format!("/api/v1/namespaces/ns/secrets/{name}");
        let metadata = json!({"name": name, "labels": {"sealane.io/cluster": "mail"}});
        api.put(&path, json!({"metadata": metadata, "data": {"tls.key": "a2V5"}}));
        path
    });
    once(&api, &api.context()).await;
    for path in paths {
        assert!(api.get(&path).unwrap()["data"].is_null(), "{path}");
    }
}
