//! Life-cycle tests. One scales from 3 to 5 to 3 nodes and upgrades under mail load, while the
//! operator is killed repeatedly. The other uninstalls everything, and reinstalls over the retained
//! volumes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use sealane_kubernetes_tests::mail::{self, Admin, NAME, NAMESPACE, PATH};
use sealane_kubernetes_tests::manifests::{items, text};
use sealane_kubernetes_tests::membership::Watch;
use sealane_kubernetes_tests::{Api, Cluster, Kubelet, Scope};
use sealane_tests::chaos::suite_seed;
use sealane_tests::ledger::Ledger;
use sealane_tests::load::{self, ListenerKind, Load};
use sealane_tests::sink::{Sink, SinkConfig};
use sealane_tests::wait;
use serde_json::{Value, json};
use tokio::task::JoinHandle;
use tokio::time::sleep;

const START_TIMEOUT: Duration = Duration::from_secs(240);
/// The timeout for adding or removing two members, or for restarting all pods, while the operator
/// is being killed.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(600);

/// All steps that the operator takes, by the reasons of their Events.
const STEPS: [&str; 8] = [
    "CreateControlPlane",
    "RecreateStatefulSet",
    "RaiseReplicas",
    "AddMember",
    "RemoveMember",
    "LowerReplicas",
    "DeleteVolume",
    "RestartPod",
];
/// How long the first operator process may live. The first step happens only once, so no random
/// kill may come between that step and its Event.
const FIRST: Duration = Duration::from_secs(30);
/// The interval at which the operator's Events are polled.
const POLL_INTERVAL: Duration = Duration::from_millis(150);

/// Kills the operator at random moments, and right after each kind of step that it has not been
/// killed at yet. Stops when dropped.
struct Killer {
    task: JoinHandle<()>,
    killed: Arc<Mutex<Killed>>,
}

#[derive(Debug, Default)]
struct Killed {
    times: usize,
    /// The kinds of step after which the operator was killed.
    at: BTreeSet<String>,
}

impl Killer {
    fn start(cluster: &Cluster, kubelet: &Arc<Kubelet>, seed: u64) -> Self {
        let mut rng = StdRng::seed_from_u64(seed);
        let killed = Arc::new(Mutex::new(Killed::default()));
        let api = cluster.api.clone();
        let kubelet = Arc::clone(kubelet);
        let shared = Arc::clone(&killed);
        let task = tokio::spawn(async move {
            let mut known = BTreeSet::new();
            let mut taken = BTreeSet::new();
            let mut life = FIRST;
            let mut due = None;
            loop {
                sleep(POLL_INTERVAL).await;
                for (event, step) in steps(&api).await {
                    if known.insert(event) {
                        taken.insert(step);
                    }
                }
                let running = kubelet.running(NAMESPACE).await;
                if !running.iter().any(|name| name.contains("operator")) {
                    // Measure its lifetime from its next start. If it were always killed at
                    // startup, it would make no progress.
                    due = None;
                    continue;
                }
                let over = *due.get_or_insert_with(|| Instant::now() + life);
                let new = !taken.is_subset(&lock(&shared).at);
                if (new || Instant::now() >= over) && kill(&api, &kubelet).await {
                    let mut killed = lock(&shared);
                    killed.times += 1;
                    killed.at.append(&mut taken);
                    life = pause(&mut rng);
                    due = None;
                }
            }
        });
        Self { task, killed }
    }

    fn was_at(&self, step: &str) -> bool {
        lock(&self.killed).at.contains(step)
    }

    /// Returns the number of kills. Fails unless the operator was killed after every kind of step.
    fn judge(&self) -> Result<usize> {
        let killed = lock(&self.killed);
        println!("operator killed at {:?}", killed.at);
        for step in STEPS {
            ensure!(killed.at.contains(step), "never killed at {step}");
        }
        Ok(killed.times)
    }
}

impl Drop for Killer {
    fn drop(&mut self) {
        self.task.abort();
    }
}

fn lock(killed: &Mutex<Killed>) -> MutexGuard<'_, Killed> {
    killed.lock().expect("no panic while held")
}

fn pause(rng: &mut StdRng) -> Duration {
    Duration::from_millis(rng.random_range(1500..7000))
}

/// Names of the Events about steps, and which step each is about.
async fn steps(api: &Api) -> BTreeMap<String, String> {
    let path = format!("/apis/events.k8s.io/v1/namespaces/{NAMESPACE}/events");
    let events = api.list(&path).await.unwrap_or_default();
    let about = |e: &Value| {
        let step = text(e, "/reason");
        STEPS.contains(&step).then(|| (text(e, "/metadata/name").to_owned(), step.to_owned()))
    };
    events.iter().filter_map(about).collect()
}

/// Kills the operator. Returns false if it is not running at the moment.
async fn kill(api: &Api, kubelet: &Kubelet) -> bool {
    let path = format!("/api/v1/namespaces/{NAMESPACE}/pods");
    let mut killed = false;
    for pod in api.list(&path).await.unwrap_or_default() {
        let name = text(&pod, "/metadata/name");
        killed |= name.contains("operator") && kubelet.kill(NAMESPACE, name).await;
    }
    killed
}

async fn patch(cluster: &Cluster, spec: &Value) -> Result<()> {
    cluster.api.merge(PATH, &json!({ "spec": spec })).await?;
    Ok(())
}

/// Waits until the cluster is settled, with exactly `count` active members, pods and volumes.
async fn members(cluster: &Cluster, admin: &Admin, count: usize) -> Result<()> {
    let began = Instant::now();
    wait::until(&format!("{count} members"), CHANGE_TIMEOUT, || async {
        let list = admin.json(&["node", "list"]).await?;
        let active =
            items(&list, "/nodes").filter(|n| text(n, "/kind") == "control-plane" && text(n, "/state") == "active");
        let mut names: Vec<&str> = active.map(|n| text(n, "/name")).collect();
        names.sort_unstable();
        let wanted: Vec<String> = (0..count).map(|n| format!("{NAME}-control-{n}")).collect();
        ensure!(names == wanted, "{names:?}");
        ensure!(list.get("settled") == Some(&json!(true)), "copies are moving");
        let path = format!("/api/v1/namespaces/{NAMESPACE}/persistentvolumeclaims");
        let claims = cluster.api.list(&path).await?;
        ensure!(claims.len() == count, "{} volumes", claims.len());
        let object = cluster.api.get(PATH).await?;
        let ready = format!("{count}/{count}");
        ensure!(text(&object, "/status/membersReady") == ready, "{object:#}");
        Ok(())
    })
    .await?;
    mail::settled(cluster, CHANGE_TIMEOUT).await?;
    println!("{count} members after {:.1} s", began.elapsed().as_secs_f32());
    Ok(())
}

async fn accepting(ledger: &Ledger, more: usize) -> Result<()> {
    let now = Instant::now();
    wait::until("mail accepted", CHANGE_TIMEOUT, || async {
        let got = ledger.accepted_since(now);
        ensure!(got >= more, "{got} of {more}");
        Ok(())
    })
    .await
}

/// Expands the volumes, and checks that the StatefulSet is recreated without restarting any pod.
async fn larger_volumes(cluster: &Cluster, wanted: &str) -> Result<()> {
    let before = uids(cluster).await?;
    patch(cluster, &json!({ "controlPlane": { "storage": { "size": wanted } } })).await?;
    wait::until(&format!("{wanted} everywhere"), CHANGE_TIMEOUT, || async {
        let path = format!("/api/v1/namespaces/{NAMESPACE}/persistentvolumeclaims");
        for claim in cluster.api.list(&path).await? {
            let capacity = text(&claim, "/status/capacity/storage");
            ensure!(capacity == wanted, "{}: {capacity}", text(&claim, "/metadata/name"));
        }
        let path = format!("/apis/apps/v1/namespaces/{NAMESPACE}/statefulsets/{NAME}-control");
        let set = cluster.api.get(&path).await?;
        let size = text(&set, "/spec/volumeClaimTemplates/0/spec/resources/requests/storage");
        ensure!(size == wanted, "the template says {size}");
        Ok(())
    })
    .await?;
    mail::settled(cluster, CHANGE_TIMEOUT).await?;
    ensure!(uids(cluster).await? == before, "a pod was restarted");
    Ok(())
}

/// Returns the uid of every pod except the operator's, by name.
async fn uids(cluster: &Cluster) -> Result<BTreeMap<String, String>> {
    let pods = cluster.api.list(&format!("/api/v1/namespaces/{NAMESPACE}/pods")).await?;
    let of = |p: &Value| (text(p, "/metadata/name").to_owned(), text(p, "/metadata/uid").to_owned());
    Ok(pods.iter().map(of).filter(|(name, _)| !name.contains("operator")).collect())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Kubernetes: make test-k8s"]
async fn three_five_three_and_an_upgrade_under_load_with_a_dying_operator() -> Result<()> {
    let cluster = Cluster::start().await?;
    let kubelet = Arc::new(Kubelet::start(&cluster, Scope::Everything)?);
    let sink = mail::next_hop(&cluster).await?;
    mail::prepare(&cluster).await?;
    let mut values = mail::values(&kubelet, Some(sink.address()))?;
    // Without leader election, a restarted operator need not wait for the old Lease, so the kills
    // hit it while it is working.
    values["operator"]["leaderElection"] = json!(false);
    mail::install(&cluster, &values).await?;
    // The cluster must be bootstrapped only once, however often the operator is killed.
    let killer = Killer::start(&cluster, &kubelet, suite_seed()?);
    mail::settled(&cluster, CHANGE_TIMEOUT).await?;
    let admin = Admin::new(&cluster, &kubelet).await?;

    let ledger = Arc::new(Ledger::default());
    let load = load::start(Load::new(mail::targets(&kubelet)?, 9).pause(Duration::from_millis(100)), &ledger);
    accepting(&ledger, 100).await?;
    let watch = Watch::start(admin.clone(), 3);
    for count in [5, 3] {
        patch(&cluster, &json!({ "controlPlane": { "replicas": count } })).await?;
        members(&cluster, &admin, count).await?;
        accepting(&ledger, 100).await?;
    }
    let of_node = |n: usize| format!("{NAME}-control-{n}");
    watch.judge(&[
        (&of_node(3), "active"),
        (&of_node(4), "active"),
        (&of_node(4), "removed"),
        (&of_node(3), "removed"),
    ])?;

    // Each expansion recreates the StatefulSet once. Repeat until a kill has hit that step.
    for size in ["2Gi", "3Gi", "4Gi", "5Gi", "6Gi"] {
        if size == "2Gi" || !killer.was_at("RecreateStatefulSet") {
            larger_volumes(&cluster, size).await?;
        }
    }

    // Upgrade to another image tag. The binaries are the same, but every pod is replaced, one at a
    // time.
    let before = uids(&cluster).await?;
    patch(&cluster, &json!({ "image": "sealane:two" })).await?;
    wait::until("all pods run sealane:two", CHANGE_TIMEOUT, || async {
        let object = cluster.api.get(PATH).await?;
        ensure!(text(&object, "/status/version") == "sealane:two", "{object:#}");
        Ok(())
    })
    .await?;
    members(&cluster, &admin, 3).await?;
    // An old relay pod may still be draining.
    wait::until("no pod of the old image is left", CHANGE_TIMEOUT, || async {
        for (name, uid) in uids(&cluster).await? {
            ensure!(before.get(&name) != Some(&uid), "{name} was not restarted");
        }
        Ok(())
    })
    .await?;
    accepting(&ledger, 100).await?;

    // Nodes that reuse the names of removed ones must get new ids.
    patch(&cluster, &json!({ "controlPlane": { "replicas": 5 } })).await?;
    members(&cluster, &admin, 5).await?;
    watch.judge(&[])?;
    let ids = watch.ids();
    for n in [3, 4] {
        let known = ids.get(&of_node(n)).context("ids")?;
        ensure!(known.len() == 2, "{n}: {known:?}");
    }
    let kills = killer.judge()?;
    drop((killer, watch));
    ensure!(kills >= 10, "vacuous: the operator was killed {kills} times");

    load.stop().await;
    let verdict = ledger.settle(sink.store(), Duration::from_secs(90)).await?;
    println!("operator killed {kills} times, {verdict}");
    verdict.holds()?;
    ensure!(verdict.permanent == 0, "a 5xx for our own sake: {verdict}");
    ensure!(verdict.unknown == 0, "a connection broke behind the final dot: {verdict}");
    ensure!(verdict.duplicates == 0, "{verdict}");
    kubelet.stop().await;
    cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Kubernetes: make test-k8s"]
async fn the_queue_is_there_after_uninstalling_and_installing_again() -> Result<()> {
    let cluster = Cluster::start().await?;
    let kubelet = Kubelet::start(&cluster, Scope::Everything)?;
    let sink = mail::next_hop(&cluster).await?;
    mail::prepare(&cluster).await?;
    // Nothing listens on this port yet, so mail is deferred.
    let later = sealane_tests::ports::free()?;
    let mut values = mail::values(&kubelet, Some(later))?;
    mail::install(&cluster, &values).await?;
    mail::settled(&cluster, START_TIMEOUT).await?;
    let first = cluster.api.get(PATH).await?;

    let ledger = Arc::new(Ledger::default());
    let mut targets = mail::targets(&kubelet)?;
    targets.retain(|t| t.kind == ListenerKind::Mx);
    load::run(Load::new(targets, 4).messages(50), &ledger).await;
    ensure!(ledger.accepted() == 50, "{}", ledger.judge(sink.store())?);

    // Uninstalling the operator takes nothing else away.
    cluster.helm(&["uninstall", NAME, "--namespace", NAMESPACE, "--wait"]).await?;
    ensure!(cluster.api.find(PATH).await?.is_some(), "the RelayCluster went with the release");
    ensure!(uids(&cluster).await?.len() == 5, "pods went with the release");

    // The operator comes back, and finds everything as it was.
    mail::install(&cluster, &values).await?;
    mail::settled(&cluster, START_TIMEOUT).await?;
    let pods = uids(&cluster).await?;

    // Remove everything.
    let gone = ["delete", "relaycluster", NAME, "--namespace", NAMESPACE, "--timeout=180s"];
    cluster.kubectl(&gone).await?;
    wait::until("all pods are gone", START_TIMEOUT, || async {
        let left = uids(&cluster).await?;
        ensure!(left.is_empty(), "{left:?}");
        Ok(())
    })
    .await?;
    cluster.helm(&["uninstall", NAME, "--namespace", NAMESPACE, "--wait"]).await?;
    let claims = format!("/api/v1/namespaces/{NAMESPACE}/persistentvolumeclaims");
    ensure!(cluster.api.list(&claims).await?.len() == 3, "volumes are kept");
    let ca = format!("/api/v1/namespaces/{NAMESPACE}/secrets/{NAME}-ca");
    ensure!(cluster.api.find(&ca).await?.is_some(), "the CA is kept");

    // A restore that was left in the values must not touch the adopted volumes.
    values["cluster"]["spec"]["restore"] = json!({ "backup": "old.sealane", "claimName": "gone" });
    mail::install(&cluster, &values).await?;
    let second = mail::settled(&cluster, START_TIMEOUT).await?;
    ensure!(text(&second, "/status/restore/phase") == "Skipped");
    let id = |object: &Value| text(object, "/status/clusterId").to_owned();
    ensure!(!id(&first).is_empty() && id(&first) == id(&second), "another cluster was founded: {second:#}");
    for (name, uid) in uids(&cluster).await? {
        ensure!(pods.get(&name) != Some(&uid), "{name} was there all the time");
    }
    let admin = Admin::new(&cluster, &kubelet).await?;
    let queue = admin.json(&["queue", "list"]).await?;
    ensure!(queue.get("totalWaiting") == Some(&json!(50)), "{queue}");

    // Start the next hop, so that the queued mail is delivered.
    let open = Sink::start(SinkConfig::at(later, cluster.root.join("sink"))).await?;
    let verdict = ledger.settle(open.store(), Duration::from_secs(90)).await?;
    println!("{verdict}");
    verdict.holds()?;
    ensure!(verdict.duplicates == 0, "{verdict}");
    kubelet.stop().await;
    cluster.pass()
}
