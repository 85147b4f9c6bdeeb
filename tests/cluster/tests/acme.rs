//! The life of a certificate from Pebble: order, renewal, DNS records, backup and restore.
use anyhow::{Context, Result, ensure};
use data_encoding::{BASE64, HEXLOWER};
use nix::sys::signal::Signal;
use sealane_tests::cluster::{Cluster, http_get};
use sealane_tests::nsd::{APEX, Nsd};
use sealane_tests::pebble::{BLOCKED, Pebble, curl};
use sealane_tests::{layout, ports, tools, wait};
use serde_json::{Value, json};
use std::{fs, path::Path, time::Duration};

const TIMEOUT: Duration = Duration::from_secs(120);
const POLICY_HOST: &str = "mta-sts.served.example";
const RELAYS: [&str; 2] = ["relay-node-1.test.example", "relay-node-2.test.example"];
/// Each relay has an address of its own, so the one that does not order must answer a challenge too.
const HOSTS: &str = "relay-node-1.test.example. A 127.0.0.1\nrelay-node-2.test.example. A 127.0.0.2\n";

/// Starts a cluster whose relays use `pebble`, and serve HTTPS on `port`.
async fn start(pebble: &Pebble, port: u16) -> Result<Cluster> {
    let builder = Cluster::builder().control_planes(1);
    let mut cluster = builder.settings(|s| s.shards = 1).prepare().await?;
    for (relay, n) in cluster.layout.relays.iter().zip(1..) {
        let stem = layout::public(&relay.name);
        let files = format!(
            "certificate:\n  certificate: {}\n  key: {}\n",
            json!(cluster.layout.certificate(&stem)),
            json!(cluster.layout.key(&stem))
        );
        let acme = json!({
            "directory": pebble.directory, "ca": pebble.server_ca, "email": "it@served.example",
        });
        let acme = format!("  https: 127.0.0.{n}:{port}\ncertificate:\n  acme: {acme}\n");
        let config = cluster.layout.relay_yaml(relay);
        ensure!(config.contains(&files), "{config}");
        let path = cluster.layout.config(&relay.name);
        fs::write(path, config.replace(&files, &acme))?;
    }
    for name in cluster.layout.names() {
        cluster.start(&name)?;
    }
    cluster.control_plane_ready(TIMEOUT).await?;
    let mta_sts = "mtaSts: { mode: enforce, mx: '*.test.example', maxAge: 1d }";
    let domains = ["served.example", "not-in-dns.example", BLOCKED]
        .map(|name| format!("kind: Domain\nname: {name}\n{mta_sts}\n---\n"));
    let dkim = "kind: DkimKey\nname: served.example\nkeys:\n- selector: a\n";
    cluster.apply_policy(&(domains.concat() + dkim)).await?;
    Ok(cluster)
}

/// Waits until the certificate has exactly `names` and no order is running. Returns the state.
async fn issued(cluster: &Cluster, names: &[&str]) -> Result<Value> {
    wait::until("the certificate", TIMEOUT, || async {
        let state = cluster.admin_json(&["certificate", "show"]).await?;
        let found = state["certificate"]["names"].as_array();
        let is_complete = found
            .is_some_and(|found| found.len() == names.len() && names.iter().all(|name| found.contains(&json!(name))));
        ensure!(is_complete && state["order"].is_null(), "{state}");
        Ok(state)
    })
    .await
}

/// Waits until curl gets the policy from relay `n`, over the certificate and the key in `state`.
async fn serves(pebble: &Pebble, n: u8, port: u16, state: &Value) -> Result<()> {
    let key = HEXLOWER.decode(state["keySha256"].as_str().context("key")?.as_bytes())?;
    let chain = state["certificate"]["chain"].as_str().context("chain")?;
    let (leaf, _) = chain.split_once("-----END").context("PEM")?;
    let url = format!("https://{POLICY_HOST}:{port}/.well-known/mta-sts.txt");
    wait::until("the policy", TIMEOUT, || async {
        let output = tools::run(
            curl(&pebble.root)
                .args(["--resolve", &format!("{POLICY_HOST}:{port}:127.0.0.{n}")])
                .args(["--pinnedpubkey", &format!("sha256//{}", BASE64.encode(&key))])
                .args(["--write-out", "%{certs}", &url]),
        )?;
        let text = String::from_utf8(output.stdout)?;
        let policy = "version: STSv1\r\nmode: enforce\r\nmx: *.test.example\r\nmax_age: 86400\r\n";
        ensure!(text.starts_with(policy) && text.contains(leaf), "{text}");
        Ok(())
    })
    .await
}

/// Waits until the first relay has logged `text` more than `count` times.
async fn logged(cluster: &Cluster, text: &str, count: usize) -> Result<()> {
    wait::until(text, TIMEOUT, || async {
        ensure!(cluster.log("relay-node-1").matches(text).count() > count);
        Ok(())
    })
    .await
}

/// Lets the first relay begin a renewal. The control plane is down when that relay stores the
/// challenges. It restarts again while the CA asks the second relay, which may or may not notice.
async fn renew_through_restarts(cluster: &mut Cluster, pebble: &Pebble) -> Result<()> {
    let ordering = "ordering a certificate";
    let answered = "challenge answered";
    let log = cluster.log("relay-node-1");
    cluster.signal("relay-node-2", Signal::SIGSTOP)?;
    pebble.signal(Signal::SIGSTOP);
    cluster.admin_json(&["certificate", "renew"]).await?;
    logged(cluster, ordering, log.matches(ordering).count()).await?;
    cluster.kill("control-plane-1")?;
    pebble.signal(Signal::SIGCONT);
    logged(cluster, "the order waits for the control plane", 0).await?;
    cluster.start("control-plane-1")?;

    logged(cluster, answered, log.matches(answered).count()).await?;
    cluster.kill("control-plane-1")?;
    cluster.signal("relay-node-2", Signal::SIGCONT)?;
    cluster.start("control-plane-1")
}

/// Publishes the output of `dns records`, and checks that `doctor` finds every record.
async fn records_are_found(cluster: &Cluster, nsd: &Nsd, folder: &Path, key: &str) -> Result<()> {
    let none = "--relay-node=/nonexistent";
    let records = ["dns", "records", "Served.Example.", none];
    let records = String::from_utf8(tools::run(cluster.layout.admin().args(records))?.stdout)?;
    ensure!(records.contains(&format!("3 1 1 {key}")), "{records}");
    fs::write(folder.join("zone"), format!("{APEX}{HOSTS}{records}"))?;
    nsd.reload();
    wait::until("the findings of doctor", TIMEOUT, || async {
        let output = cluster
            .layout
            .admin()
            .args(["doctor", none, "--control-plane=/nonexistent", "-o", "json"])
            .args(["--name-server", &nsd.address.to_string()])
            .output()?;
        let text = String::from_utf8(output.stdout)?;
        for kind in ["TLSA", "DKIM", "DMARC", "MTA-STS", "TLS-RPT", "address"] {
            let expected = format!("the {kind} record is published");
            ensure!(text.contains(&expected), "{kind}: {text}");
        }
        let failure = "mta-sts.not-in-dns.example was not validated";
        ensure!(text.contains(failure), "{text}");
        let missing = format!("it lacks {}, the host name of a relay", RELAYS[1]);
        ensure!(text.contains(&missing) && !output.status.success(), "{text}");
        Ok(())
    })
    .await
}

/// Backs up `source`, and returns the state of a cluster that is restored from it.
async fn restored(source: Cluster, folder: &Path) -> Result<Value> {
    let file = |name: &str| folder.join(name).display().to_string();
    let plain = file("plain");
    let sealed = file("sealed");
    let passphrase = file("passphrase");
    fs::write(&passphrase, "correct horse\n")?;
    let create = ["backup", "create", "--to", &plain];
    let made = source.admin_json(&create).await?;
    let omitted = json!(["Certificate/acme", "DkimKey/served.example"]);
    ensure!(made["withoutKeys"] == omitted, "{made}");
    let passphrase = format!("--passphrase-file={passphrase}");
    let create = ["backup", "create", "--to", &sealed, &passphrase];
    source.admin_json(&create).await?;
    source.pass()?;

    let builder = Cluster::builder().control_planes(1).relays(0).bare();
    let target = builder.settings(|s| s.shards = 1).start().await?;
    let restore = ["restore", &sealed, "--yes", &passphrase];
    target.admin_json(&restore).await?;
    let state = target.admin_json(&["certificate", "show"]).await?;
    target.pass()?;
    Ok(state)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_certificate_keeps_its_key_through_renewals_with_nodes_down_and_a_restore() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let folder = folder.path();
    let zone = format!("{APEX}{HOSTS}{POLICY_HOST}. CNAME {}.\n", RELAYS[0]);
    fs::write(folder.join("zone"), zone)?;
    let nsd = Nsd::start(folder, "zone").await?;
    let port = ports::free()?.port();
    let pebble = Pebble::start(folder, nsd.address, port).await?;
    let mut cluster = start(&pebble, port).await?;

    // One policy host is not in DNS, and the CA refuses another.
    let first = issued(&cluster, &[RELAYS[0], RELAYS[1], POLICY_HOST]).await?;
    let failing = first["failingNames"].as_array().map(Vec::len);
    ensure!(failing == Some(2), "{first}");
    serves(&pebble, 1, port, &first).await?;
    serves(&pebble, 2, port, &first).await?;
    let metrics = http_get(cluster.layout.relays[0].metrics, "/metrics").await?;
    let missing = "sealane_relay_acme_missing_names 2";
    ensure!(metrics.contains(missing), "{metrics}");

    renew_through_restarts(&mut cluster, &pebble).await?;
    let renewed = issued(&cluster, &[RELAYS[0], RELAYS[1], POLICY_HOST]).await?;
    ensure!(renewed["certificate"] != first["certificate"], "{renewed}");

    cluster.kill("relay-node-2")?;
    cluster.admin_json(&["certificate", "renew"]).await?;
    let second = issued(&cluster, &[RELAYS[0], POLICY_HOST]).await?;
    let key = first["keySha256"].as_str().context("key")?;
    ensure!(second["keySha256"] == key, "{second}");
    serves(&pebble, 1, port, &second).await?;
    cluster.start("relay-node-2")?;
    serves(&pebble, 2, port, &second).await?;

    records_are_found(&cluster, &nsd, folder, key).await?;
    let third = restored(cluster, folder).await?;
    ensure!(third["keySha256"] == key, "{third}");
    ensure!(third["certificate"] == second["certificate"], "{third}");
    Ok(())
}
