//! Checks that the policy's private keys are restored from a backup only with its passphrase.
use anyhow::{Context, Result, ensure};
use sealane_tests::cluster::Cluster;
use sealane_tests::policy::SERVED;
use serde_json::{Value, json};

#[tokio::test(flavor = "multi_thread")]
async fn private_keys_come_back_from_a_backup_with_its_passphrase_only() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let file = |name: &str| -> Result<String> {
        let path = folder.path().join(name);
        Ok(path.to_str().context("a name in UTF-8")?.to_owned())
    };
    let good = file("good")?;
    let bad = file("bad")?;
    std::fs::write(&good, "correct horse\n")?;
    std::fs::write(&bad, "battery staple\n")?;
    let source = Cluster::builder().control_planes(1).relays(0).start().await?;
    let key = format!("kind: DkimKey\nname: {SERVED}\nkeys:\n- selector: a\n");
    source.apply_policy(&key).await?;
    let named = json!([format!("DkimKey/{SERVED}")]);
    let without = |answer: &Value| answer.get("withoutKeys").cloned().unwrap_or_default();
    let sealed = file("sealed")?;
    let plain = file("plain")?;
    let made = source.admin_json(&["backup", "create", "--to", &plain]).await?;
    ensure!(without(&made) == named, "{made}");
    let create = ["backup", "create", "--to", &sealed, "--passphrase-file"];
    let made = source.admin_json(&[&create[..], &[&good]].concat()).await?;
    ensure!(without(&made) == json!([]), "{made}");
    for backup in [&plain, &sealed] {
        let bytes = std::fs::read(backup)?;
        let has_key = bytes.windows(11).any(|part| part == b"PRIVATE KEY");
        ensure!(!has_key, "{backup} has a private key in clear");
    }
    source.pass()?;

    let target = Cluster::builder().control_planes(1).relays(0).bare().start().await?;
    let restore = ["restore", &sealed, "--yes"];
    for wrong in [&[][..], &["--passphrase-file", &bad]] {
        let refused = target.admin_json(&[&restore[..], wrong].concat()).await;
        ensure!(refused.is_err(), "{wrong:?}: {refused:?}");
    }
    let restore = [&restore[..], &["--passphrase-file", &good]].concat();
    let done = target.admin_json(&restore).await?;
    ensure!(without(&done) == json!([]), "{done}");
    // The key is back in the cluster, so a backup without a passphrase reports that it omits it.
    let again = file("again")?;
    let made = target.admin_json(&["backup", "create", "--to", &again]).await?;
    ensure!(without(&made) == named, "{made}");
    target.pass()
}
