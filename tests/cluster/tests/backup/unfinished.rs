//! A restore that stops half-way, beside a relay that has outlived the lost cluster.

use super::*;

const TIMEOUT: Duration = Duration::from_secs(30);
const NODE: &str = "control-plane-1";
const RELAY: &str = "relay-node-1";

/// Checks that a command exits with 1, and prints `expected`.
fn fails(command: &mut Command, expected: &str) -> Result<()> {
    let output = command.output()?;
    let printed = String::from_utf8([output.stdout, output.stderr].concat())?;
    let is_expected = output.status.code() == Some(1) && printed.contains(expected);
    ensure!(is_expected, "{command:?}: {}: {printed}", output.status);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_takes_no_mail_and_makes_no_backup_before_its_restore() -> Result<()> {
    let builder = Cluster::builder().control_planes(1).relays(1);
    let mut cluster = builder.settings(|s| s.shards = 1).start().await?;
    let layout = cluster.layout.clone();
    let ledger = Ledger::default();
    let [backup, second, passphrase] = ["backup", "second", "passphrase"].map(|name| layout.root.join(name));
    fs::write(&passphrase, "correct horse battery staple\n")?;
    let passphrase = format!("--passphrase-file={}", text(&passphrase));
    cluster.admin_json(&["pki", "revoke", "admin/job", "--force"]).await?;
    let file = text(&backup);
    let create = ["backup", "create", "--encrypt", &passphrase, "--to", file];
    cluster.admin_json(&create).await?;
    // The relay must later go back to the lower revision of the backup.
    cluster.apply_policy_and_wait("kind: Domain\nname: later.example\n").await?;

    cluster.kill(NODE)?;
    let since = cluster.log_length(RELAY);
    fs::remove_dir_all(layout.data(NODE))?;
    fs::create_dir(layout.data(NODE))?;
    cluster.start(NODE)?;
    cluster.control_plane_ready(TIMEOUT).await?;
    cluster.ready(RELAY, TIMEOUT).await?;
    let early = offer(&cluster, &ledger, &["early"], 1000).await;
    ensure!(format!("{early:?}").contains("451 4.3.0"), "{early:?}");

    // A new certificate is dated before the revocation, which stops the restore after its beginning.
    layout.issue("admin", "job")?;
    let mut restore = layout.cli_as("job");
    restore.args(["restore", file, "--yes", &passphrase, "-o", "json"]);
    fails(&mut restore, "restore --except")?;
    for args in [
        &["doctor", "--no-dns"][..],
        &["message", "forget", "--address", FROM],
        &["backup", "create", "--to", text(&second)],
    ] {
        fails(layout.admin().args(args), "run it again with the same backup")?;
    }
    fails(layout.admin().args(["restore", "--abandon", "--yes"]), "empty volumes")?;

    restore.arg("--except").arg(layout.certificate("job"));
    let done: Value = serde_json::from_slice(&tools::run(&mut restore)?.stdout)?;
    let new_log = done["traceLog"].as_str().context("traceLog")?;
    // The timeout is shorter than the interval at which a relay asks for the key.
    wait::until("the restored policy and the new key", TIMEOUT, || async {
        let log = cluster.log_since(RELAY, since);
        ensure!(log.contains("policy in force") && log.contains(new_log), "{log}");
        Ok(())
    })
    .await?;
    offer(&cluster, &ledger, &["late"], 1000).await?;
    cluster.admin_json(&["backup", "create", "--to", text(&second)]).await?;
    cluster.pass()
}
