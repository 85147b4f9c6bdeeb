//! The life of an API key: its creation, its use, the policy around it, and its revocation.
use super::*;
use sealane_tests::api::{self, Credentials};
use sealane_tests::policy::{self, API_KEY_ID, API_SECRET};
use serde_json::json;

async fn status(cluster: &Cluster, credentials: Credentials<'_>) -> Result<u16> {
    let (status, body) = api::send(&cluster.layout, credentials, "a key").await?;
    println!("{status} {body}");
    Ok(status)
}

#[tokio::test(flavor = "multi_thread")]
async fn an_api_key_works_until_it_is_revoked_and_its_secret_is_shown_once() -> Result<()> {
    let builder = Cluster::builder().control_planes(1).relays(1);
    let cluster = builder.api().start().await?;
    let create = ["api-key", "create", SUBMITTER, "--wait"];
    let created = cluster.admin_json(&create).await?;
    let id = created["id"].as_str().context("id")?;
    let secret = created["secret"].as_str().context("secret")?;
    let new = Credentials::Signed { id, secret };
    for credentials in [Credentials::DEMO, new, Credentials::Bearer(secret)] {
        ensure!(status(&cluster, credentials).await? == 200, "{credentials:?}");
    }

    // Neither the printed policy nor a file without `apiKeys` changes the keys.
    let printed = tools::run(cluster.layout.admin().args(["policy", "get", "-o", "table"]))?;
    let printed = String::from_utf8(printed.stdout)?;
    ensure!(printed.contains(id), "{printed}");
    cluster.apply_policy(&printed).await?;
    let without_keys = policy::demo(cluster.sink.address(), "[1s]");
    cluster.apply_policy(&without_keys).await?;

    for key in [json!({ "id": id, "secret": "a".repeat(40) }), json!({ "id": "other", "secret": secret })] {
        let other = format!("kind: Submitter\nname: other\nsenders: ['*']\napiKeys: [{key}]\n");
        let refused = cluster.apply_policy(&other).await.err();
        let why = format!("{:#}", refused.context("two submitters share a key")?);
        ensure!(why.contains("Submitter/other: apiKeys."), "{why}");
    }

    let revoke = ["api-key", "revoke", API_KEY_ID, "--wait"];
    cluster.admin_json(&revoke).await?;
    ensure!(status(&cluster, Credentials::DEMO).await? == 403);
    ensure!(status(&cluster, new).await? == 200);
    let listed = cluster.admin_json(&["api-key", "list"]).await?;
    let expected = json!({ "keys": [{ "submitter": SUBMITTER, "id": id, "revoked": false }] });
    ensure!(listed == expected, "{listed}");

    let audit = cluster.admin_json(&["audit"]).await?.to_string();
    let change = format!("apiKeys: [{API_KEY_ID}, {id}] → [{id}]");
    ensure!(audit.contains(&change), "{audit}");
    let first = cluster.admin_json(&["policy", "show", "1"]).await?;
    let mut texts = vec![printed, audit, first.to_string()];
    for name in cluster.layout.names() {
        texts.push(std::fs::read_to_string(cluster.layout.log(&name))?);
    }
    for text in texts {
        ensure!(!text.contains(secret) && !text.contains(API_SECRET), "{text}");
    }
    cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_revoked_key_stays_revoked_through_a_rollback_an_old_file_and_a_restore() -> Result<()> {
    let builder = || Cluster::builder().control_planes(1).relays(1).api();
    let cluster = builder().start().await?;
    let folder = tempfile::tempdir()?;
    let [file, backup, passphrase] =
        ["policy.yaml", "backup", "passphrase"].map(|name| folder.path().join(name).display().to_string());
    let old = policy::demo_with_api_key(cluster.sink.address(), "[1s]");
    std::fs::write(&file, &old)?;
    std::fs::write(&passphrase, "correct horse")?;
    let apply = ["policy", "apply", "-f", &file, "--wait"];
    let revoke = ["api-key", "revoke", API_KEY_ID, "--wait"];
    let unrevoke = ["api-key", "unrevoke", API_KEY_ID, "--wait"];
    let is_refused = async |cluster: &Cluster| {
        // An unchanged file waits until the relay has the current revision.
        let applied = cluster.admin_json(&apply).await?;
        let warnings = applied["warnings"].to_string();
        ensure!(warnings.contains("stays out of force"), "{applied}");
        ensure!(status(cluster, Credentials::DEMO).await? == 403);
        Ok(())
    };

    cluster.admin_json(&revoke).await?;
    let rollback = ["policy", "rollback", "1", "--yes"];
    let warnings = cluster.admin_json(&rollback).await?["warnings"].to_string();
    ensure!(warnings.contains(API_KEY_ID), "{warnings}");
    is_refused(&cluster).await?;
    let listed = cluster.admin_json(&["api-key", "list"]).await?;
    ensure!(listed["keys"][0]["revoked"] == true, "{listed}");

    // The old file also brings back a password, although it has no verifier to recognise.
    let replaced = old.replace(&format!("password: {PASSWORD}"), "password: replacement");
    ensure!(replaced != old, "{old}");
    cluster.apply_policy(&replaced).await?;
    let warnings = cluster.admin_json(&apply).await?["warnings"].to_string();
    ensure!(warnings.contains("password: this is the one"), "{warnings}");

    let sealed = ["--passphrase-file", &passphrase];
    let create = [&["backup", "create", "--to", &backup][..], &sealed].concat();
    cluster.admin_json(&create).await?;
    cluster.pass()?;
    let mut restored = builder().bare().start().await?;
    let restore = [&["restore", &backup, "--yes"][..], &sealed].concat();
    restored.admin_json(&restore).await?;
    restored.ready("relay-node-1", TIMEOUT).await?;
    is_refused(&restored).await?;
    restored.admin_json(&unrevoke).await?;
    ensure!(status(&restored, Credentials::DEMO).await? == 200);
    restored.pass()
}
