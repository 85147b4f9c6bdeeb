//! Finds the RelayCluster, and the control-plane pod to connect to.
use super::{
    CLUSTER_LABEL, Unavailable,
    kubectl::{Call, Kubectl},
};
use anyhow::bail;
use serde_json::Value;

/// What a user needs in the RelayCluster's namespace.
pub(super) const NEEDS_ROLE: &str = "a RoleBinding to Sealane's ClusterRole admin, viewer or helpdesk";

/// A RelayCluster.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Cluster {
    pub(super) namespace: String,
    pub(super) name: String,
    /// What the operator finds wrong with the Secret of the volume key.
    pub(super) volume_key_problem: Option<String>,
}

/// Returns the string at a JSON pointer, or an empty one.
pub(super) fn text<'a>(object: &'a Value, pointer: &str) -> &'a str {
    let value = object.pointer(pointer).and_then(Value::as_str);
    value.unwrap_or_default()
}

/// Returns the array at a JSON pointer, or an empty one.
pub(super) fn items<'a>(object: &'a Value, pointer: &str) -> &'a [Value] {
    let array = object.pointer(pointer).and_then(Value::as_array);
    array.map_or(&[], Vec::as_slice)
}

/// Returns the RelayCluster named `wanted`, or else the only one of the namespace.
pub(super) fn cluster(kubectl: &Kubectl, wanted: Option<&str>) -> anyhow::Result<Cluster> {
    let list = kubectl.call(&Call {
        purpose: "list the RelayClusters",
        needs: NEEDS_ROLE,
        args: &["get", "relayclusters.sealane.io"],
        input: None,
    })?;
    choose_cluster(items(&list, "/items"), wanted)
}

fn choose_cluster(all: &[Value], wanted: Option<&str>) -> anyhow::Result<Cluster> {
    let names: Vec<&str> = all.iter().map(|c| text(c, "/metadata/name")).collect();
    let Some(namespace) = all.first().map(|c| text(c, "/metadata/namespace")) else {
        bail!("this namespace has no RelayCluster: name another with -n. `kubectl get relayclusters -A` lists all");
    };
    let name = match (wanted, &names[..]) {
        (None, [only]) => only,
        (Some(name), _) if names.contains(&name) => name,
        (Some(name), _) => {
            bail!("--relaycluster: the namespace {namespace} has no RelayCluster {name:?}, but {}", names.join(", "))
        }
        (None, _) => bail!(
            "the namespace {namespace} has the RelayClusters {}: choose one with --relaycluster",
            names.join(", ")
        ),
    };
    let chosen = all.iter().filter(|c| text(c, "/metadata/name") == name);
    let lost_key = chosen
        .flat_map(|cluster| items(cluster, "/status/conditions"))
        .find(|c| text(c, "/type") == "VolumeKeyReady" && text(c, "/status") == "False");
    Ok(Cluster {
        namespace: namespace.to_owned(),
        name: name.to_owned(),
        volume_key_problem: lost_key.map(|c| text(c, "/message").to_owned()),
    })
}

/// Returns the name of the control-plane pod to connect to.
pub(super) fn pod(kubectl: &Kubectl, cluster: &Cluster) -> anyhow::Result<String> {
    let Cluster { namespace, name, .. } = cluster;
    let selector = format!("--selector={CLUSTER_LABEL}={name},app.kubernetes.io/component=control-plane");
    let list = kubectl.call(&Call {
        purpose: "list the control plane's pods",
        needs: NEEDS_ROLE,
        args: &["get", "pods", &selector],
        input: None,
    })?;
    let pod = choose_pod(items(&list, "/items")).ok_or_else(|| {
        Unavailable(format!(
            "no control-plane pod of the RelayCluster {name} is running. \
             `kubectl -n {namespace} describe relaycluster {name}` says why"
        ))
    })?;
    Ok(pod.to_owned())
}

/// Prefers a ready pod. Without a quorum none is ready, and a running one can still tell why.
fn choose_pod(pods: &[Value]) -> Option<&str> {
    let is_ready = |pod: &Value| {
        items(pod, "/status/conditions").iter().any(|c| text(c, "/type") == "Ready" && text(c, "/status") == "True")
    };
    let runs = |pod: &&Value| {
        let mut containers = items(pod, "/status/containerStatuses").iter();
        containers.any(|c| c.pointer("/state/running").is_some())
            && pod.pointer("/metadata/deletionTimestamp").is_none()
    };
    let best = pods.iter().filter(runs).min_by_key(|pod| !is_ready(pod));
    best.map(|pod| text(pod, "/metadata/name"))
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn the_only_or_the_named_cluster_is_chosen() {
        let choose = |names: &[&str], wanted| {
            let object = |name| json!({ "metadata": { "name": name, "namespace": "ns" } });
            let all: Vec<Value> = names.iter().map(object).collect();
            choose_cluster(&all, wanted).map_or_else(|e| e.to_string(), |c| c.name)
        };
        assert_eq!(choose(&["a"], None), "a");
        assert_eq!(choose(&["a", "b"], Some("b")), "b");
        assert!(choose(&[], None).contains("name another with -n"));
        assert!(choose(&["a", "b"], None).ends_with("a, b: choose one with --relaycluster"));
        assert!(choose(&["a"], Some("b")).ends_with("no RelayCluster \"b\", but a"));
    }

    #[test]
    fn a_lost_volume_key_is_read_from_the_condition_of_the_chosen_cluster() {
        let all = [("a", "False"), ("b", "True")].map(|(name, status)| {
            let condition = json!({ "type": "VolumeKeyReady", "status": status, "message": "why" });
            json!({ "metadata": { "name": name }, "status": { "conditions": [condition] } })
        });
        let problem = |name| choose_cluster(&all, Some(name)).unwrap().volume_key_problem;
        assert_eq!(["a", "b"].map(problem), [Some("why".to_owned()), None]);
    }

    #[test]
    fn a_ready_pod_is_preferred_to_a_running_one_and_others_are_never_chosen() {
        let pod = |name: &str, state: &str, ready: &str| {
            json!({ "metadata": { "name": name }, "status": {
                "conditions": [{ "type": "Ready", "status": ready }],
                "containerStatuses": [{ "state": { state: {} } }],
            } })
        };
        let mut leaving = pod("leaving", "running", "True");
        leaving["metadata"]["deletionTimestamp"] = json!("2030-01-01T00:00:00Z");
        let all = [
            leaving,
            pod("crashing", "waiting", "False"),
            pod("running", "running", "False"),
            pod("ready", "running", "True"),
        ];
        assert_eq!(choose_pod(&all), Some("ready"));
        assert_eq!(choose_pod(&all[..3]), Some("running"));
        assert_eq!(choose_pod(&all[..2]), None);
    }
}
