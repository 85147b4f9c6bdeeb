//! Checks that `backup create --encrypt` hides everything, and that Sealane and the program `age`
//! read each other's files.

use std::fs;
use std::io::Write;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use sealane_tests::cluster::{Cluster, number};
use sealane_tests::ledger::Ledger;
use sealane_tests::policy::SERVED;
use sealane_tests::tools;
use serde_json::{Value, json};

use super::{FROM, MIB, change, listing, offer, refused, sink, text, untouched};

const PASSPHRASE: &str = "correct hörse";
/// Text that the bodies of generated messages repeat.
const BODY_TEXT: &str = "the quick brown fox";
const ROUTE_PASSWORD: &str = "password-of-the-smart-host";

/// Runs the program `age` in `folder`. It reads a passphrase only from a terminal, which `script`
/// provides.
fn age(folder: &Path, arguments: &str) -> Result<()> {
    tools::find("age").context("age is missing (make packages-test installs it)")?;
    let mut child = Command::new("script")
        .args(["--quiet", "--return", "--command"])
        .args([&format!("age {arguments}"), "/dev/null"])
        .current_dir(folder)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()?;
    // The second line confirms the passphrase for encryption.
    let mut terminal = child.stdin.take().context("standard input")?;
    write!(terminal, "{PASSPHRASE}\n{PASSPHRASE}\n")?;
    let output = child.wait_with_output()?;
    let printed = String::from_utf8_lossy(&output.stdout);
    ensure!(output.status.success(), "age {arguments}: {printed}");
    Ok(())
}

fn contains(file: &Path, part: &str) -> Result<bool> {
    Ok(String::from_utf8_lossy(&fs::read(file)?).contains(part))
}

/// Queues two messages that stay deferred, and applies a policy with a password and a private key.
async fn fill(cluster: &Cluster, ledger: &Ledger) -> Result<()> {
    offer(cluster, ledger, &["deferred-small"], 2000).await?;
    offer(cluster, ledger, &["deferred-large"], MIB / 4).await?;
    let secrets = format!(
        "kind: DkimKey\nname: {SERVED}\nkeys:\n- selector: a\n---\n\
         kind: Destination\nname: unused.example\ntls: {{ level: secure }}\n\
         route: {{ host: localhost, port: 1, login: {{ username: app, password: {ROUTE_PASSWORD} }} }}\n"
    );
    cluster.apply_policy(&secrets).await
}

#[tokio::test(flavor = "multi_thread")]
async fn an_encrypted_backup_reveals_nothing_and_is_restored_with_its_passphrase() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let file = |name: &str| folder.path().join(name);
    let sink = sink(folder.path()).await?;
    let ledger = Ledger::default();
    let backup = file("backup");
    let good = file("good");
    let bad = file("bad");
    fs::write(&good, format!("{PASSPHRASE}\n"))?;
    fs::write(&bad, "battery staple\n")?;
    let small = || {
        let builder = Cluster::builder().control_planes(1).relays(1);
        builder.settings(|s| s.shards = 2)
    };

    let source = small().next_hop(sink.address()).start().await?;
    fill(&source, &ledger).await?;
    let create = ["backup", "create", "--to", text(&backup), "--encrypt"];
    refused(&source.layout, &create, "--passphrase-file").await?;
    let with_passphrase = ["--passphrase-file", text(&good)];
    let create = [&create[..], &with_passphrase].concat();
    let made = source.admin_json(&create).await?;
    ensure!(made["encrypted"] == true, "{made}");
    ensure!(made["octets"] == fs::metadata(&backup)?.len(), "{made}");
    source.pass()?;

    // The decrypted file shows that the search would find these. The private keys in it are still
    // sealed.
    age(folder.path(), "--decrypt --output decrypted backup")?;
    let decrypted = file("decrypted");
    for secret in [BODY_TEXT, FROM, ROUTE_PASSWORD] {
        ensure!(contains(&decrypted, secret)?, "{secret} is not backed up");
        ensure!(!contains(&backup, secret)?, "{secret} is readable");
    }
    ensure!(!contains(&backup, "PRIVATE KEY")? && !contains(&decrypted, "PRIVATE KEY")?);

    // A backup has the same digest whether it is encrypted by us, by `age`, or not at all.
    let mut target = small().bare().start().await?;
    age(folder.path(), "--passphrase --output by-age decrypted")?;
    let by_age = file("by-age");
    for (path, passphrase) in [(&backup, &with_passphrase[..]), (&by_age, &with_passphrase), (&decrypted, &[])] {
        let inspect = [&["backup", "inspect", text(path)], passphrase].concat();
        let found = target.admin_json(&inspect).await?;
        ensure!(found["sha256"] == made["sha256"], "{found}");
        ensure!(found["octets"] == fs::metadata(path)?.len(), "{found}");
        ensure!(found["encrypted"] == (path != &decrypted), "{found}");
        ensure!(found["sealedKeys"] == json!([format!("DkimKey/{SERVED}")]));
    }

    let restore = ["restore", text(&backup), "--hold", "look first", "--yes"];
    refused(&target.layout, &restore, "is encrypted").await?;
    let wrong = [&restore[..], &["--passphrase-file", text(&bad)]].concat();
    refused(&target.layout, &wrong, "the passphrase is not the one").await?;
    let cut = file("cut");
    fs::write(&cut, &fs::read(&backup)?[..MIB / 8])?;
    let damaged = [&["restore", text(&cut), "--yes"][..], &with_passphrase].concat();
    refused(&target.layout, &damaged, "cut off").await?;
    untouched(&target).await?;

    // The passphrase may come from a pipe, although both the file and its keys need it.
    sink.script().clear();
    let mut command = target.layout.admin();
    command.args(restore).args(["--passphrase-file", "-"]);
    let done = tools::run(command.stdin(fs::File::open(&good)?))?;
    let done: Value = serde_json::from_slice(&done.stdout)?;
    ensure!(number(&done, "messages") == 2, "{done}");
    ensure!(done["withoutKeys"] == json!([]), "{done}");
    let timeout = Duration::from_secs(30);
    target.ready("relay-node-1", timeout).await?;
    let restored = listing(&target).await?;
    let ids: Vec<&str> = restored.keys().map(String::as_str).collect();
    change(&target, &["release"], &ids).await?;
    let verdict = ledger.settle(sink.store(), timeout).await?;
    verdict.holds()?;
    ensure!(verdict.delivered == 2, "{verdict}");
    target.pass()
}

#[test]
fn age_files_that_sealane_cannot_open_are_refused_with_advice() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let run = |program: &Path, arguments: &[&str]| {
        let mut command = Command::new(program);
        command.args(arguments).current_dir(folder.path()).output()
    };
    fs::write(folder.path().join("plain"), "content")?;
    run(Path::new("age-keygen"), &["--output", "key"])?;
    for (options, advice) in [("", "`age --decrypt --identity KEY`"), ("--armor", "ASCII-armored")] {
        let arguments = format!("--encrypt --identity key {options} --output backup plain");
        age(folder.path(), &arguments)?;
        let output = run(&tools::binary("sealane")?, &["backup", "inspect", "backup"])?;
        let stderr = String::from_utf8_lossy(&output.stderr);
        ensure!(output.status.code() == Some(1), "{stderr}");
        ensure!(stderr.contains(advice), "{stderr}");
    }
    Ok(())
}
