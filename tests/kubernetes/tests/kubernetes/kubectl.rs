//! Tests `kubectl sealane` on a cluster installed by helm: roles, the audit, and the owners of policy
//! documents. Only the forwarding of the port is simulated, by `kubectl-without-kubelet`.

use std::fs::{self, File};
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use sealane_kubernetes_tests::mail::{self, NAMESPACE, PATH, POLICIES};
use sealane_kubernetes_tests::manifests::{condition, items, text};
use sealane_kubernetes_tests::{Cluster, Kubelet, Scope, assets};
use sealane_tests::{tools, wait};
use serde_json::{Value, json};

const START_TIMEOUT: Duration = Duration::from_secs(240);
const WAIT_TIMEOUT: Duration = Duration::from_secs(120);
const ANN: &str = "--as=ann@example.com";
const ROBOT: &str = "--as=system:serviceaccount:mail:robot";

/// A user's machine, with kubectl and the plugin.
struct Laptop<'a> {
    cluster: &'a Cluster,
    folder: PathBuf,
    pod: String,
}

impl<'a> Laptop<'a> {
    fn new(cluster: &'a Cluster, kubelet: &Kubelet) -> Result<Self> {
        let folder = cluster.root.join("laptop");
        fs::create_dir(&folder)?;
        let stand_in = assets::clone()?.join("tests/kubernetes/kubectl-without-kubelet");
        symlink(stand_in, folder.join("kubectl"))?;
        symlink(tools::binary("sealane")?, folder.join("kubectl-sealane"))?;
        let pod = kubelet.directory().pod(NAMESPACE, "mail-control-0", 7000)?;
        Ok(Self { cluster, folder, pod: pod.to_string() })
    }

    fn command(&self, line: &str) -> Result<Command> {
        let mut command = Command::new(assets::folder()?.join("kubectl"));
        command
            .args(["sealane", "-n", NAMESPACE])
            .args(line.split(' '))
            .current_dir(&self.folder)
            .env("PATH", format!("{}:/usr/bin:/bin", self.folder.display()))
            .env("HOME", &self.folder)
            .env("KUBECONFIG", self.cluster.kubeconfig())
            .env("FORWARD_TO", &self.pod)
            .env("FORWARD_LOG", self.folder.join("forwards"));
        Ok(command)
    }

    async fn json(&self, line: &str) -> Result<Value> {
        let mut command = self.command(line)?;
        let output = tokio::task::spawn_blocking(move || tools::run(&mut command)).await??;
        Ok(serde_json::from_slice(&output.stdout)?)
    }

    async fn refused(&self, line: &str, why: &str) -> Result<()> {
        let error = self.json(line).await.err();
        let error = error.with_context(|| format!("{line}: it was done"))?;
        ensure!(error.to_string().contains(why), "{line}: {error}");
        Ok(())
    }

    /// Waits until the operator has recorded this protection for these documents of the RelayPolicy.
    async fn until_owned(&self, protected: &str, documents: &[&str]) -> Result<()> {
        wait::until("the owners", WAIT_TIMEOUT, || async {
            let found = self.json("policy owners").await?;
            let owned: Vec<_> = items(&found, "/owners/0/documents").collect();
            ensure!(found["protected"] == protected && owned == documents, "{found}");
            Ok(())
        })
        .await
    }
}

async fn kubectl(cluster: &Cluster, line: &str) -> Result<String> {
    let args: Vec<&str> = line.split(' ').chain(["-n", NAMESPACE]).collect();
    cluster.kubectl(&args).await
}

/// Binds one of the chart's ClusterRoles to a user, as docs/kubectl.md shows.
async fn grant(cluster: &Cluster, binding: &str, role: &str, user: &str) -> Result<()> {
    let user = user.replace("--as=", "--user=");
    let line = format!("create {binding} --clusterrole=mail-mail-sealane-{role} {user}");
    kubectl(cluster, &line).await.map(drop)
}

fn domains(names: &[&str]) -> Value {
    let domain = |name| json!({ "kind": "Domain", "name": name });
    mail::policy("base", &names.iter().map(domain).collect())
}

async fn roles(laptop: &Laptop<'_>) -> Result<()> {
    let cluster = laptop.cluster;
    let list = "queue list";
    let apply = "policy apply -f cli.yaml";
    let robot = |line: &str| format!("{ROBOT} {line}");
    laptop.refused(&robot(list), "a RoleBinding to").await?;
    grant(cluster, "rolebinding robot", "viewer", ROBOT).await?;
    laptop.refused(&robot(list), "a ClusterRoleBinding").await?;
    grant(cluster, "clusterrolebinding robot", "requester", ROBOT).await?;
    laptop.json(&robot(list)).await?;
    let viewer = "role viewer may not call";
    laptop.refused(&robot(apply), viewer).await?;

    // Permission to read everything is no role, nor is a role in another namespace.
    let reader = "create role reader --verb=get,list --resource=*.*,*.sealane.io";
    kubectl(cluster, reader).await?;
    let reader = "create rolebinding reader --role=reader --user=ann@example.com";
    kubectl(cluster, reader).await?;
    let elsewhere = "create rolebinding ann --clusterrole=mail-mail-sealane-admin --user=ann@example.com";
    let elsewhere: Vec<&str> = elsewhere.split(' ').collect();
    cluster.kubectl(&elsewhere).await?;
    grant(cluster, "clusterrolebinding ann", "requester", ANN).await?;
    let apply = format!("{apply} {ANN}");
    let no_role = "\"ann@example.com\" has no role on the RelayCluster mail";
    laptop.refused(&apply, no_role).await?;

    grant(cluster, "rolebinding ann-helpdesk", "helpdesk", ANN).await?;
    laptop.refused(&apply, "role helpdesk may not call").await?;

    grant(cluster, "rolebinding ann", "admin", ANN).await?;
    laptop.json(&apply).await?;
    let audit = laptop.json("audit").await?;
    let change = items(&audit, "/records").find(|r| r["action"] == "policy.apply");
    let actor = text(change.context("no record")?, "/actor");
    let ann = "spiffe://mail.mail/admin/kubernetes:ann@example.com";
    ensure!(actor == ann, "{audit}");
    Ok(())
}

async fn owners(laptop: &Laptop<'_>) -> Result<()> {
    const A: &str = "Domain/a.example";
    const B: &str = "Domain/b.example";
    let cluster = laptop.cluster;
    let set = async |spec: Value| cluster.api.merge(PATH, &json!({ "spec": spec })).await;
    let create = "policy apply -f cli.yaml";
    let remove = "policy apply --remove Domain/a.example";
    let owned = "Domain/a.example belongs to the RelayPolicy base";

    cluster.apply(&[domains(&["a.example", "b.example"])]).await?;
    laptop.until_owned("wholePolicy", &[A, B]).await?;
    laptop.refused(create, "RelayPolicies (base)").await?;
    laptop.refused("policy rollback 1", owned).await?;

    set(json!({ "policyOwnership": "Shared" })).await?;
    laptop.until_owned("listed", &[A, B]).await?;
    let created = laptop.json(create).await?;
    ensure!(created["created"][0] == "Domain/cli.example", "{created}");
    laptop.refused(remove, owned).await?;
    cluster.apply(&[domains(&["a.example"])]).await?;
    laptop.until_owned("listed", &[A]).await?;
    let live = laptop.json("policy get -o json").await?;
    let names: Vec<&str> = items(&live, "/documents").map(|d| text(d, "/name")).collect();
    ensure!(names == ["a.example", "cli.example"], "{live}");
    // Documents that stay as they are do not count as changes.
    let unchanged = "kind: Domain\nname: a.example\n";
    fs::write(laptop.folder.join("same.yaml"), unchanged)?;
    laptop.json("policy apply -f same.yaml").await?;

    set(json!({ "paused": true })).await?;
    laptop.until_owned("nothing", &[A]).await?;
    set(json!({ "paused": false })).await?;
    no_secret_is_shown(cluster).await?;
    laptop.until_owned("listed", &[A]).await?;
    kubectl(cluster, "delete relaypolicy base").await?;
    laptop.until_owned("nothing", &[]).await?;
    let removed = laptop.json(remove).await?;
    ensure!(removed["removed"][0] == A, "{removed}");
    Ok(())
}

/// Makes the RelayPolicy invalid by the value of a Secret.
async fn no_secret_is_shown(cluster: &Cluster) -> Result<()> {
    const VALUE: &str = "not-for-your-eyes";
    let secret = mail::secret("vault", "Opaque", &[("entry", VALUE)]);
    let reference = json!({ "name": "vault", "key": "entry" });
    let wrong = json!([{ "kind": "Domain", "name": "a.example", "dmarcSecretRef": reference }]);
    cluster.apply(&[secret, mail::policy("base", &wrong)]).await?;
    wait::until("the RelayPolicy is invalid", WAIT_TIMEOUT, || async {
        let policy = cluster.api.get(&format!("{POLICIES}/base")).await?;
        let (_, _, message) = condition(&policy, "Valid").context("no status")?;
        ensure!(message.contains("dmarc: is not valid"), "{message}");
        Ok(())
    })
    .await?;
    mail::until(cluster, "PolicySynced", "False", WAIT_TIMEOUT).await?;
    let shown = kubectl(cluster, "get relayclusters,relaypolicies,events -o json").await?;
    ensure!(!shown.contains(VALUE), "{shown}");
    Ok(())
}

/// Checks that no `kubectl port-forward` is left, even by a command that exits without unwinding.
async fn no_forwarding_is_left(laptop: &Laptop<'_>) -> Result<()> {
    let mut unprintable = laptop.command("cluster status")?;
    unprintable.stdout(File::create("/dev/full")?);
    let output = tokio::task::spawn_blocking(move || unprintable.output()).await??;
    let messages = String::from_utf8_lossy(&output.stderr);
    ensure!(messages.contains("standard output"), "{messages}");
    wait::until("all forwarding has ended", WAIT_TIMEOUT, || async {
        for pid in fs::read_to_string(laptop.folder.join("forwards"))?.lines() {
            ensure!(!Path::new("/proc").join(pid).exists(), "{pid} runs");
        }
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Kubernetes: make test-k8s"]
async fn the_plugin_works_after_helm_install_with_the_role_that_rbac_gives() -> Result<()> {
    let cluster = Cluster::start().await?;
    let kubelet = Kubelet::start(&cluster, Scope::Everything)?;
    let laptop = Laptop::new(&cluster, &kubelet)?;
    let document = "kind: Domain\nname: cli.example\n";
    fs::write(laptop.folder.join("cli.yaml"), document)?;
    mail::prepare(&cluster).await?;
    let mut values = mail::values(&kubelet, None)?;
    let spec = &mut values["cluster"]["spec"];
    spec["relay"]["replicas"] = json!(0);
    spec["controlPlane"]["replicas"] = json!(1);
    spec["controlPlane"]["copies"] = json!(1);
    mail::install(&cluster, &values).await?;
    mail::until(&cluster, "QuorumHealthy", "True", START_TIMEOUT).await?;
    laptop.json("queue list").await?;
    laptop.json("backup create --to mail.backup").await?;

    // All that follows is answered by an operator that may sign for one namespace only.
    values["operator"]["namespaces"] = json!([NAMESPACE]);
    mail::install(&cluster, &values).await?;
    let rolled_out = "rollout status deployment/mail-sealane-operator --timeout=120s";
    kubectl(&cluster, rolled_out).await?;
    mail::until(&cluster, "QuorumHealthy", "True", WAIT_TIMEOUT).await?;
    roles(&laptop).await?;
    owners(&laptop).await?;
    no_forwarding_is_left(&laptop).await?;
    kubelet.stop().await;
    cluster.pass()
}
