//! Tests the custom resources on a real API server: their documentation, their validation messages,
//! and scaling.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use sealane_kubernetes_tests::mail::{self, NAME, NAMESPACE, PATH};
use sealane_kubernetes_tests::manifests::text;
use sealane_kubernetes_tests::{Cluster, assets};
use sealane_tests::wait;
use serde_json::{Value, json};

/// Returns a minimal RelayCluster with a merge patch (RFC 7386) applied to its spec.
fn cluster_with(change: &Value) -> Value {
    let mut spec = json!({
        "image": "sealane:one",
        "relay": { "hostname": "mx.example.org", "certificate": { "secretName": "mx-tls" } },
    });
    merge(&mut spec, change);
    json!({
        "apiVersion": "sealane.io/v1alpha1",
        "kind": "RelayCluster",
        "metadata": { "name": NAME, "namespace": NAMESPACE },
        "spec": spec,
    })
}

fn merge(into: &mut Value, patch: &Value) {
    let (Some(fields), Some(changes)) = (into.as_object_mut(), patch.as_object()) else {
        *into = patch.clone();
        return;
    };
    for (key, value) in changes {
        if value.is_null() {
            fields.remove(key);
        } else {
            merge(fields.entry(key).or_insert(json!({})), value);
        }
    }
}

/// Returns invalid specs, each with the words that its error must contain.
fn wrong_clusters() -> Vec<(Value, &'static [&'static str])> {
    vec![
        (json!({ "relay": { "hostname": "localhost" } }), &["relay.hostname", "fully qualified"]),
        (json!({ "relay": { "hostname": "mx.example.org." } }), &["relay.hostname", "without a dot at the end"]),
        (json!({ "relay": { "hostname": null } }), &["spec.relay", "required field \"hostname\""]),
        (json!({ "restore": { "backup": "a.sealane" } }), &["restore", "either claimName or s3"]),
        (json!({ "image": "" }), &["spec.image"]),
        (json!({ "imagePullPolicy": "Sometimes" }), &["imagePullPolicy", "Unsupported value"]),
        (json!({ "relay": { "replicas": -1 } }), &["relay.replicas"]),
        (json!({ "relay": { "replicas": 501 } }), &["relay.replicas"]),
        (
            json!({ "relay": { "listeners": { "mx": false, "submission": false, "submissions": false } } }),
            &["listeners", "at least one"],
        ),
        (
            json!({ "relay": { "expose": { "clientAddress": "Lost" } } }),
            &["clientAddress", "SPF", "open relay", "turn listeners.mx off"],
        ),
        (
            json!({ "relay": { "expose": { "clientAddress": "ProxyProtocol" } } }),
            &["proxyProtocolFrom", "addresses of the load balancer"],
        ),
        (
            json!({ "relay": { "expose": { "proxyProtocolFrom": ["10.0.0.0/8"] } } }),
            &["proxyProtocolFrom", "only used with clientAddress ProxyProtocol"],
        ),
        (
            json!({
                "relay": { "expose": { "clientAddress": "ProxyProtocol", "proxyProtocolFrom": ["10.0.0.300/8"] } },
            }),
            &["proxyProtocolFrom", "10.0.0.0/8"],
        ),
        (
            json!({ "relay": { "expose": { "clientAddress": "ProxyProtocol", "proxyProtocolFrom": ["10.0.0.1/8"] } } }),
            &["proxyProtocolFrom", "host bits are zero"],
        ),
        (
            json!({ "relay": { "expose": { "loadBalancerSourceRanges": ["192.0.2.1/24"] } } }),
            &["loadBalancerSourceRanges", "host bits are zero"],
        ),
        (
            json!({ "relay": { "expose": { "type": "NodePort", "loadBalancerClass": "a" } } }),
            &["loadBalancerClass", "only used with type LoadBalancer"],
        ),
        (
            json!({ "relay": { "expose": { "type": "HostPort", "nodePorts": { "mx": 30025 } } } }),
            &["nodePorts", "NodePort or LoadBalancer"],
        ),
        (
            json!({ "relay": { "autoscaling": { "minReplicas": 5, "maxReplicas": 4 } } }),
            &["autoscaling", "minReplicas must not be above maxReplicas"],
        ),
        (
            json!({ "relay": { "replicas": 0, "autoscaling": { "minReplicas": 1, "maxReplicas": 4 } } }),
            &["relay.replicas", "HorizontalPodAutoscaler"],
        ),
        (
            json!({ "relay": { "expose": { "type": "HostPort" }, "autoscaling": { "maxReplicas": 4 } } }),
            &["autoscaling", "HostPort"],
        ),
        (json!({ "relay": { "bodyBudget": "plenty" } }), &["bodyBudget", "256MiB"]),
        (json!({ "relay": { "drainSeconds": 4 } }), &["drainSeconds"]),
        (json!({ "controlPlane": { "replicas": 2, "copies": 1 } }), &["controlPlane.replicas", "1, or 3 to 7"]),
        (json!({ "controlPlane": { "copies": 2 } }), &["controlPlane.copies", "1, 3 or 5"]),
        (json!({ "controlPlane": { "replicas": 1, "copies": 3 } }), &["copies", "a node of its own"]),
        (json!({ "controlPlane": { "shards": 65 } }), &["controlPlane.shards"]),
        (json!({ "controlPlane": { "storage": { "size": "much" } } }), &["storage.size", "10Gi"]),
        (json!({ "certificates": { "issuer": "CertManager" } }), &["certManager", "issuerRef"]),
        (
            json!({ "certificates": { "certManager": { "issuerRef": { "name": "a" } } } }),
            &["certManager", "only used with issuer CertManager"],
        ),
        (
            json!({ "certificates": { "validityHours": 8760, "caValidityHours": 8760 } }),
            &["caValidityHours", "three times"],
        ),
        (json!({ "telemetry": { "otlpEndpoint": "collector" } }), &["otlpEndpoint", "http://host:4317"]),
        (json!({ "telemetry": { "sampleRatio": 10 } }), &["sampleRatio", "less than or equal to 1"]),
        (json!({ "controlPlane": { "storage": { "size": "500M" } } }), &["storage.size", "at least 1Gi"]),
        (json!({ "telemetry": { "logFormat": "xml" } }), &["logFormat", "Unsupported value"]),
        (json!({ "relays": 3 }), &["unknown field", "relays"]),
    ]
}

fn wrong_policies() -> Vec<(Value, &'static [&'static str])> {
    vec![
        (json!([{ "kind": "Domain" }]), &["name", "Required"]),
        (json!([{ "kind": "Route", "name": "a" }]), &["kind", "Unsupported value", "Destination"]),
        (
            json!([{ "kind": "Submitter", "name": "a", "password": "secret", "senders": ["*"] }]),
            &["password", "takes no password", "passwordVerifierSecretRef"],
        ),
        (
            json!([{ "kind": "Submitter", "name": "a", "senders": ["*"], "passwordVerifier": "x",
                "passwordVerifierSecretRef": { "name": "a", "key": "b" } }]),
            &["passwordVerifierSecretRef", "not both"],
        ),
        (
            json!([{ "kind": "Destination", "name": "*", "route":
                { "host": "a.example", "login": { "username": "a", "password": "secret" } } }]),
            &["route.login.password", "Too long"],
        ),
        (
            json!([{ "kind": "Destination", "name": "*", "route": ["mx",
                { "host": "a.example", "login": { "oauth": { "clientSecret": "secret" } } }] }]),
            &["route[1].login.oauth.clientSecret", "Too long"],
        ),
        (
            json!([{ "kind": "Domain", "name": "a.example", "passwordVerifier": "x" }]),
            &["passwordVerifier", "only a Submitter"],
        ),
        (
            json!([{ "kind": "Domain", "name": "a.example" }, { "kind": "Domain", "name": "a.example" }]),
            &["duplicate entries", "a.example"],
        ),
    ]
}

async fn refused(cluster: &Cluster, object: Value, words: &[&str]) -> Result<()> {
    let answer = cluster.apply_with(std::slice::from_ref(&object), &["--validate=strict"]).await;
    let printed_text = answer.err().with_context(|| format!("it was taken: {object}"))?.to_string();
    for word in words {
        ensure!(printed_text.contains(word), "no {word:?} in: {printed_text}\nfor {object}");
    }
    Ok(())
}

/// Checks that the API server stores the policy documents of the manual unchanged, unless they hold a
/// password or a client secret.
async fn takes_the_manual(cluster: &Cluster) -> Result<()> {
    let mut policies = Vec::new();
    for page in std::fs::read_dir(assets::clone()?.join("docs"))? {
        let page = std::fs::read_to_string(page?.path()).unwrap_or_default();
        let blocks = page.split("```").filter_map(|b| b.strip_prefix("yaml\n"));
        for text in blocks.flat_map(|block| block.split("---\n")) {
            let has_secret = text.contains("password:") || text.contains("clientSecret:");
            if text.starts_with("kind: ") && !has_secret {
                let document: Value = serde_saphyr::from_str(text)?;
                policies.push(json!({
                    "apiVersion": "sealane.io/v1alpha1",
                    "kind": "RelayPolicy",
                    "metadata": { "name": format!("manual-{}", policies.len()), "namespace": NAMESPACE },
                    "spec": { "clusterRef": { "name": "none" }, "documents": [document] },
                }));
            }
        }
    }
    ensure!(policies.len() > 35, "vacuous: {}", policies.len());
    cluster.apply(&policies).await?;
    let all = format!("/apis/sealane.io/v1alpha1/namespaces/{NAMESPACE}/relaypolicies");
    for policy in &policies {
        let path = format!("{all}/{}", text(policy, "/metadata/name"));
        let stored = cluster.api.get(&path).await?;
        ensure!(stored["spec"]["documents"] == policy["spec"]["documents"], "{stored}");
        cluster.api.delete_now(&path, text(&stored, "/metadata/uid")).await?;
    }
    Ok(())
}

async fn explained(cluster: &Cluster) -> Result<()> {
    for (path, words) in [
        ("relaycluster", &["KIND:", "RelayCluster", "A mail relay", "one disruptive step at a time"][..]),
        ("relaycluster.spec", &["image", "-required-", "controlPlane", "The control plane, which stores the queue"]),
        ("relaycluster.spec.relay.expose.clientAddress", &["ENUM:", "ProxyProtocol", "externalTrafficPolicy: Local"]),
        ("relaycluster.spec.controlPlane.copies", &["With 3, the cluster keeps working when one node is lost"]),
        ("relaycluster.status.conditions", &["QuorumHealthy"]),
        ("slc.status.members", &["Raft node id"]),
        ("relaypolicy.spec.documents", &["passwordVerifierSecretRef", "retry {delays, lifetime, tlsLifetime}"]),
        ("slp.spec.order", &["no policy overrides another"]),
    ] {
        // kubectl wraps its output, so normalize the white space.
        let printed_text = cluster.kubectl(&["explain", path]).await?;
        let printed_text = printed_text.split_whitespace().collect::<Vec<_>>().join(" ");
        for word in words {
            ensure!(printed_text.contains(word), "kubectl explain {path}: no {word:?} in: {printed_text}");
        }
    }
    Ok(())
}

/// Checks that immutable fields cannot be changed.
async fn immutable(cluster: &Cluster) -> Result<()> {
    for (change, words) in [
        (json!({ "controlPlane": { "shards": 16 } }), &["shards", "restore a backup"][..]),
        (json!({ "controlPlane": { "copies": 1 } }), &["copies", "not lowered", "restore a backup"]),
        (
            json!({ "controlPlane": { "storage": { "storageClassName": "fast" } } }),
            &["storageClassName", "cannot change their class"],
        ),
    ] {
        refused(cluster, cluster_with(&change), words).await?;
    }
    // These changes are allowed.
    for change in [
        json!({ "controlPlane": { "storage": { "size": "20Gi" } } }),
        json!({ "controlPlane": { "replicas": 5, "storage": { "size": "20Gi" } } }),
        json!({ "image": "sealane:two", "controlPlane": { "replicas": 3, "storage": { "size": "20480Mi" } } }),
        // The size may go down again, to withdraw an expansion that the StorageClass refused.
        json!({ "controlPlane": { "storage": { "size": "10Gi" } } }),
    ] {
        cluster.apply(&[cluster_with(&change)]).await?;
    }
    Ok(())
}

async fn scaled(cluster: &Cluster) -> Result<()> {
    let before = cluster.api.get(PATH).await?;
    ensure!(before["status"]["observedGeneration"] == -1, "kstatus would call it ready without an operator: {before}");
    let replicas = |object: &Value| object.pointer("/spec/relay/replicas").cloned();
    ensure!(replicas(&before) == Some(json!(2)), "the default is stored: {before}");
    cluster.kubectl(&["scale", "relaycluster/mail", "--replicas=5", "--namespace", NAMESPACE]).await?;
    let after = cluster.api.get(PATH).await?;
    ensure!(replicas(&after) == Some(json!(5)), "{after}");
    // What an autoscaler reads.
    let status = json!({ "status": { "replicas": 4, "selector": "app.kubernetes.io/instance=mail" } });
    cluster.api.merge(&format!("{PATH}/status"), &status).await?;
    let scale = cluster.api.get(&format!("{PATH}/scale")).await?;
    ensure!(scale.pointer("/spec/replicas") == Some(&json!(5)), "{scale}");
    ensure!(scale.pointer("/status/replicas") == Some(&json!(4)), "{scale}");
    ensure!(text(&scale, "/status/selector") == "app.kubernetes.io/instance=mail", "{scale}");
    cluster
        .kubectl(&["autoscale", "relaycluster/mail", "--min=2", "--max=9", "--cpu=60%", "--namespace", NAMESPACE])
        .await?;
    Ok(())
}

async fn listed(cluster: &Cluster) -> Result<()> {
    let wide = cluster.kubectl(&["get", "slc", "--namespace", NAMESPACE, "-o", "wide"]).await?;
    let heads = ["NAME", "RELAYS", "READY", "MEMBERS", "QUORUM", "WAITING", "POLICY", "AGE", "IMAGE", "STEP"];
    let found: Vec<&str> = wide.lines().next().unwrap_or_default().split_whitespace().collect();
    ensure!(found == heads, "{wide}");
    let all = cluster.kubectl(&["get", "sealane", "--namespace", NAMESPACE]).await?;
    ensure!(all.contains("relaycluster.sealane.io/mail") && all.contains("relaypolicy.sealane.io/base"), "{all}");
    let of_mail = ["get", "slp", "--namespace", NAMESPACE, "--field-selector", "spec.clusterRef.name=mail"];
    let of_mail = cluster.kubectl(&of_mail).await?;
    ensure!(of_mail.contains("base"), "{of_mail}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Kubernetes: make test-k8s"]
async fn resources_explain_refuse_and_scale_as_promised() -> Result<()> {
    let cluster = Cluster::start().await?;
    let crds = assets::chart()?.join("crds").display().to_string();
    let printed_text = cluster.kubectl(&["apply", "--server-side", "-f", &crds]).await?;
    ensure!(!printed_text.contains("Warning"), "{printed_text}");
    cluster.wait_for_crds().await?;
    cluster.namespace(NAMESPACE).await?;
    // A CRD becomes Established before the API server publishes its schema.
    wait::until("the schema is published", Duration::from_secs(60), || cluster.kubectl(&["explain", "relaycluster"]))
        .await?;
    explained(&cluster).await?;
    takes_the_manual(&cluster).await?;

    for (change, words) in wrong_clusters() {
        refused(&cluster, cluster_with(&change), words).await?;
    }
    for name in ["Mail", "9mail", "a-name-that-is-longer-than-forty-characters"] {
        let mut object = cluster_with(&json!({}));
        object["metadata"]["name"] = json!(name);
        refused(&cluster, object, &["name"]).await?;
    }
    for (documents, words) in wrong_policies() {
        refused(&cluster, mail::policy("base", &documents), words).await?;
    }

    let policy = mail::documents(([127, 0, 0, 1], 25).into());
    cluster.apply(&[cluster_with(&json!({})), mail::policy("base", &policy)]).await?;
    scaled(&cluster).await?;
    listed(&cluster).await?;
    immutable(&cluster).await?;
    cluster.pass()
}
