//! Backups in a real S3 server: they are restored whole, replace nothing, and leave no parts behind.

use std::fs;
use std::net::SocketAddr;
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use nix::sys::signal::Signal;
use sealane_tests::cluster::{Builder, Cluster, number};
use sealane_tests::ledger::{Ledger, Offer, Outcome};
use sealane_tests::load::{self, ListenerKind};
use sealane_tests::policy::SERVED;
use sealane_tests::s3::{BUCKET, Fault, Proxy, S3Server, WRITE_ONLY_KEY};
use sealane_tests::sink::{Action, Rule, Sink, SinkConfig, Stage};
use sealane_tests::{process, tools};
use serde_json::Value;
use tempfile::TempDir;
use tokio::process::Child;

const FROM: &str = "backup@client.example";
const MESSAGE_BYTES: usize = 3 << 20;
const TIMEOUT: Duration = Duration::from_secs(120);

fn small(shards: u32) -> Builder {
    let builder = Cluster::builder().control_planes(1).relays(1);
    builder.settings(|s| s.shards = shards)
}

fn url(key: &str) -> String {
    format!("s3://{BUCKET}/{key}")
}

/// An S3 server behind a proxy, and a next hop that defers all mail.
struct Site {
    server: S3Server,
    proxy: Proxy,
    sink: Sink,
    ledger: Ledger,
    passphrase_option: String,
    folder: TempDir,
}

impl Site {
    async fn start() -> Result<Option<Self>> {
        let Some(server) = S3Server::start().await? else {
            return Ok(None);
        };
        let folder = tempfile::tempdir()?;
        let passphrase = folder.path().join("passphrase");
        fs::write(&passphrase, "correct horse\n")?;
        let anywhere = SocketAddr::from(([127, 0, 0, 1], 0));
        let sink = Sink::start(SinkConfig::at(anywhere, folder.path().join("sink"))).await?;
        sink.script().add(Rule {
            stage: Stage::Rcpt,
            containing: "deferred".to_owned(),
            act: Action::Reply("450 4.2.1 mailbox busy".to_owned()),
            times: None,
        });
        Ok(Some(Self {
            proxy: Proxy::start(server.address).await?,
            server,
            sink,
            ledger: Ledger::default(),
            passphrase_option: format!("--passphrase-file={}", passphrase.display()),
            folder,
        }))
    }

    /// Starts a cluster in which `messages` large messages stay queued.
    async fn cluster(&self, shards: u32, messages: usize) -> Result<Cluster> {
        let cluster = small(shards).next_hop(self.sink.address()).start().await?;
        for n in 0..messages {
            let token = load::token();
            let to = [format!("deferred{n}@{SERVED}")];
            let content = load::content(&token, FROM, &to, MESSAGE_BYTES);
            self.ledger.offer(Offer::of(&token, FROM, &to, &content));
            let target = cluster.targets(ListenerKind::Mx)[0];
            let mut client = load::connect(target, "", "").await?.timeout(TIMEOUT);
            let reply = client.transaction(FROM, &to, &content).await?;
            ensure!(reply.code == 250, "{reply}");
            self.ledger.outcome(&token, Outcome::Accepted);
            client.quit().await;
        }
        Ok(cluster)
    }

    /// Returns a `sealane` command that reaches S3 through the proxy.
    fn sealane(&self, cluster: &Cluster, args: &[&str]) -> Command {
        let mut command = cluster.layout.admin();
        self.server.configure(&mut command, self.proxy.address);
        command.args(args);
        command
    }

    /// Returns the command for an encrypted backup.
    fn create(&self, cluster: &Cluster, key: &str) -> Command {
        let mut command = self.sealane(cluster, &["backup", "create", "--out", &url(key)]);
        command.args(["--encrypt", &self.passphrase_option]);
        command
    }

    /// Starts a backup, and returns when its first part is stuck.
    async fn stalled(&self, create: Command) -> Result<Child> {
        self.proxy.set(Fault::Stall);
        let child = spawn(create)?;
        match self.proxy.hit().await {
            Ok(()) => Ok(child),
            Err(error) => Err(error.context(format!("{:?}", succeeds(child).await))),
        }
    }

    fn holds_only(&self, keys: &[&str]) -> Result<()> {
        let objects = self.server.objects()?;
        let uploads = self.server.uploads()?;
        ensure!(objects == keys, "the bucket has {objects:?}");
        ensure!(uploads.is_empty(), "{uploads:?} were not aborted");
        Ok(())
    }
}

fn spawn(command: Command) -> Result<Child> {
    let mut command = tokio::process::Command::from(command);
    command.stdin(Stdio::null()).kill_on_drop(true);
    command.stdout(Stdio::piped()).stderr(Stdio::piped());
    Ok(command.spawn()?)
}

/// Returns the JSON and the standard error of a command that has to succeed.
async fn succeeds(child: Child) -> Result<(Value, String)> {
    let output = tokio::time::timeout(TIMEOUT, child.wait_with_output()).await??;
    let stderr = String::from_utf8(output.stderr)?;
    ensure!(output.status.success(), "{stderr}");
    Ok((serde_json::from_slice(&output.stdout)?, stderr))
}

async fn fails(child: Child, expected: &str) -> Result<()> {
    let output = tokio::time::timeout(TIMEOUT, child.wait_with_output()).await??;
    let stderr = String::from_utf8(output.stderr)?;
    ensure!(output.status.code() == Some(1), "{expected}: {stderr}");
    ensure!(stderr.contains(expected), "no {expected:?} in {stderr}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_in_s3_is_restored_whole_although_connections_break() -> Result<()> {
    let Some(site) = Site::start().await? else {
        return Ok(());
    };
    let key = "mail/a b+ü.sealane";
    let passphrase = site.passphrase_option.as_str();
    let source = site.cluster(2, 4).await?;
    site.proxy.set(Fault::BreakOnce);
    let (made, _) = succeeds(spawn(site.create(&source, key))?).await?;
    // If the part was on a pooled connection, the HTTPS client has sent it again without a notice.
    site.proxy.hit().await?;
    ensure!(made["file"] == url(key) && made["encrypted"] == true);
    site.holds_only(&[key])?;
    source.pass()?;

    // Another client downloads an ordinary backup file.
    let mut target = small(2).bare().start().await?;
    let copy = site.folder.path().join("copy");
    fs::write(&copy, site.server.get("mail/a%20b%2B%C3%BC.sealane")?)?;
    ensure!(made["octets"] == fs::metadata(&copy)?.len(), "{made}");
    for name in [url(key), copy.display().to_string()] {
        let inspect = site.sealane(&target, &["backup", "inspect", &name, passphrase]);
        let (found, _) = succeeds(spawn(inspect)?).await?;
        ensure!(found["sha256"] == made["sha256"], "{found}");
        ensure!(found["octets"] == made["octets"], "{found}");
    }

    site.sink.script().clear();
    site.proxy.set(Fault::BreakOnce);
    let restore = ["restore", &url(key), "--hold=look", "--yes", passphrase];
    let (done, stderr) = succeeds(spawn(site.sealane(&target, &restore))?).await?;
    ensure!(stderr.contains("retrying"), "{stderr}");
    ensure!(number(&done, "messages") == 4, "{done}");
    target.ready("relay-node-1", TIMEOUT).await?;
    let queue = target.admin_json(&["queue", "list"]).await?;
    for message in queue["messages"].as_array().context("messages")? {
        let id = message["id"].as_str().context("id")?;
        target.admin_json(&["queue", "release", id]).await?;
    }
    let verdict = site.ledger.settle(site.sink.store(), TIMEOUT).await?;
    verdict.holds()?;
    ensure!(verdict.delivered == 4, "{verdict}");
    target.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_disturbed_upload_replaces_nothing_and_leaves_no_parts() -> Result<()> {
    let Some(site) = Site::start().await? else {
        return Ok(());
    };
    // The shard exceeds three parts and the gRPC window, so a stalled upload stalls its export.
    let mut cluster = site.cluster(1, 12).await?;

    // This key cannot see the other object, so only the condition of the completion protects it.
    let mut create = site.create(&cluster, "taken");
    create.env("AWS_ACCESS_KEY_ID", WRITE_ONLY_KEY);
    let overtaken = site.stalled(create).await?;
    site.server.put("taken", "theirs")?;
    site.proxy.set(Fault::None);
    fails(overtaken, "taken exists").await?;
    fails(spawn(site.create(&cluster, "taken"))?, "taken exists").await?;
    ensure!(site.server.get("taken")? == b"theirs");
    site.holds_only(&["taken"])?;

    let create = site.sealane(&cluster, &["backup", "create", "--out", &url("again")]);
    let interrupted = site.stalled(create).await?;
    cluster.kill("control-plane-1")?;
    cluster.start("control-plane-1")?;
    site.proxy.set(Fault::None);
    let (made, stderr) = succeeds(interrupted).await?;
    ensure!(stderr.contains("beginning the upload again"), "{stderr}");
    site.holds_only(&["again", "taken"])?;
    let inspect = site.sealane(&cluster, &["backup", "inspect", &url("again")]);
    let (found, _) = succeeds(spawn(inspect)?).await?;
    ensure!(found["sha256"] == made["sha256"], "{found}");
    ensure!(number(&found, "messages") == 12, "{found}");

    let stopped = site.stalled(site.create(&cluster, "stopped")).await?;
    ensure!(site.server.uploads()? == ["stopped"]);
    process::send(stopped.id().context("pid")?, Signal::SIGTERM);
    fails(stopped, "stopped by a signal").await?;
    site.holds_only(&["again", "taken"])?;
    cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn rotation_in_s3_deletes_only_earlier_backups_of_its_own_series() -> Result<()> {
    let Some(site) = Site::start().await? else {
        return Ok(());
    };
    let cluster = site.cluster(1, 0).await?;
    let mut kept = vec![
        "backup-20200101T000000Z.sealane",
        "mail-2/backup-20200101T000000Z.sealane",
        "mail/backup-20200101T000000Z.sealane.sig",
        "mail/backup-20200103T000000Z.sealane",
        "mail/backup-29990101T000000Z.sealane",
        "mail/backup-b-20200101T000000Z.sealane",
        "mail/backup-old/backup-20200101T000000Z.sealane",
    ];
    let expired = ["mail/backup-20200101T000000Z.sealane", "mail/backup-20200102T000000Z.sealane"];
    for key in kept.iter().chain(&expired) {
        site.server.put(key, "content")?;
    }
    let rotate = ["backup", "rotate", "--keep=2", "--dir", &url("mail")];
    let mut rotate = site.sealane(&cluster, &rotate);
    rotate.arg(&site.passphrase_option);
    let (made, _) = succeeds(spawn(rotate)?).await?;
    let new = made["file"].as_str().and_then(|f| f.strip_prefix(&url("")));
    kept.push(new.context("file")?);
    kept.sort_unstable();
    site.holds_only(&kept)?;
    let list = site.sealane(&cluster, &["backup", "list", "--dir", &url("mail")]);
    let (listed, _) = succeeds(spawn(list)?).await?;
    ensure!(listed["backups"].as_array().map(Vec::len) == Some(4), "{listed}");
    let restore = site.sealane(&cluster, &["restore", &url("mail/latest")]);
    fails(spawn(restore)?, "include backup-29990101T000000Z.sealane, ").await?;

    // SeaweedFS would create a bucket for an upload.
    let create = site.sealane(&cluster, &["backup", "create", "--out=s3://absent/key"]);
    fails(spawn(create)?, "the bucket does not exist").await?;
    cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn an_error_of_s3_names_its_cause_and_the_remedy() -> Result<()> {
    let Some(server) = S3Server::start().await? else {
        return Ok(());
    };
    server.put("text", "content")?;
    server.put("empty", "")?;
    let inspect = |url: &str| {
        let mut command = Command::new(tools::binary("sealane")?);
        server.configure(&mut command, server.address);
        command.args(["backup", "inspect", url]);
        anyhow::Ok(command)
    };
    for (url, expected) in [
        (url("text"), "this is no Sealane backup"),
        (url("empty"), "is empty"),
        (url("absent"), "the object does not exist"),
        ("s3://absent/key".to_owned(), "the bucket does not exist"),
    ] {
        fails(spawn(inspect(&url)?)?, expected).await?;
    }
    let plain = format!("http://{}", server.address);
    for (variable, value, expected) in [
        ("AWS_ACCESS_KEY_ID", "other", "check AWS_ACCESS_KEY_ID"),
        ("AWS_ACCESS_KEY_ID", WRITE_ONLY_KEY, "access is denied"),
        ("AWS_SECRET_ACCESS_KEY", "other", "the secret key is wrong"),
        ("AWS_CA_BUNDLE", "", "Set AWS_CA_BUNDLE"),
        ("AWS_ENDPOINT_URL", &plain, "never sent without TLS"),
    ] {
        let mut command = inspect(&url("text"))?;
        command.env(variable, value);
        fails(spawn(command)?, expected).await?;
    }
    Ok(())
}
