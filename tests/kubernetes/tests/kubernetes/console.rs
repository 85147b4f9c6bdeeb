//! Tests that the operator runs the web console, and removes it again.

use std::time::Duration;

use anyhow::{Result, ensure};
use sealane_kubernetes_tests::mail::{self, CERTIFICATE, HOSTNAME, PATH, secret_value};
use sealane_kubernetes_tests::{Cluster, Kubelet, Scope};
use sealane_tests::{ports, wait};
use serde_json::json;

const TIMEOUT: Duration = Duration::from_secs(240);
const DEPLOYMENT: &str = "/apis/apps/v1/namespaces/mail/deployments/mail-console";
const OBJECTS: [&str; 5] = [
    DEPLOYMENT,
    "/api/v1/namespaces/mail/services/mail-console",
    "/api/v1/namespaces/mail/serviceaccounts/mail-console",
    "/api/v1/namespaces/mail/configmaps/mail-console-config",
    "/apis/networking.k8s.io/v1/namespaces/mail/networkpolicies/mail-console",
];

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Kubernetes: make test-k8s"]
async fn the_console_runs_while_the_spec_has_it() -> Result<()> {
    let cluster = Cluster::start().await?;
    let kubelet = Kubelet::start(&cluster, Scope::Everything)?;
    mail::prepare(&cluster).await?;
    let secret = mail::secret("oidc", "Opaque", &[("secret", "hunter2\n")]);
    cluster.apply(&[secret]).await?;
    let mut values = mail::values(&kubelet, None)?;
    let spec = &mut values["cluster"]["spec"];
    spec["relay"]["replicas"] = json!(0);
    spec["controlPlane"] = json!({ "replicas": 1, "copies": 1, "shards": 1 });
    spec["console"] = json!({
        "url": format!("https://{HOSTNAME}"),
        "certificate": { "secretName": CERTIFICATE },
        "oidc": {
            "issuer": format!("https://{}", ports::free()?),
            "clientId": "sealane",
            "clientSecretRef": { "name": "oidc", "key": "secret" },
        },
        "roles": [{ "group": "shop", "role": "helpdesk", "domains": ["shop.example"] }],
        "config": { "sessions": { "lifetime": "4h" }, "connections": 50 },
    });
    mail::install(&cluster, &values).await?;

    // The console starts only with a valid configuration, its Secrets, and the role `console`.
    wait::until("the console is ready", TIMEOUT, || async {
        let deployment = cluster.api.get(DEPLOYMENT).await?;
        ensure!(deployment["status"]["readyReplicas"] == 1, "{deployment}");
        Ok(())
    })
    .await?;
    for path in OBJECTS {
        cluster.api.get(path).await?;
    }

    let off = json!({ "spec": { "console": null } });
    cluster.api.merge(PATH, &off).await?;
    wait::until("the console is removed", TIMEOUT, || async {
        for path in OBJECTS {
            ensure!(cluster.api.find(path).await?.is_none(), "{path}");
        }
        let key = secret_value(&cluster, "mail-console-identity", "tls.key").await?;
        ensure!(key.is_empty(), "the console's key is still there");
        Ok(())
    })
    .await?;
    kubelet.stop().await;
    cluster.pass()
}
