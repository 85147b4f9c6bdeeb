//! The files of `sealane setup --msmtp`, with Debian's msmtp.

use std::fs::{self, File};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use sealane_tests::cluster::Cluster;
use sealane_tests::{tools, wait};

const TIMEOUT: Duration = Duration::from_secs(60);

/// Starts a cluster of one node, without the demo policy's domain and submitter.
async fn plain_cluster() -> Result<Cluster> {
    let cluster = Cluster::builder().control_planes(1).relays(1).start().await?;
    let demo = ["Domain/served.example", "Submitter/demo"].map(|key| ["--remove", key]);
    let mut remove = cluster.layout.admin();
    tools::run(remove.args(["policy", "apply", "--wait"]).args(demo.concat()))?;
    Ok(cluster)
}

#[tokio::test(flavor = "multi_thread")]
async fn cron_sends_through_the_msmtp_that_setup_configures() -> Result<()> {
    let cluster = plain_cluster().await?;
    let root = cluster.layout.root.join("image");
    let msmtprc = root.join("etc/msmtprc");
    let setup = || {
        let mut command = Command::new(cluster.layout.sealane());
        command.args(["setup", "--hostname", "mx.clinic.example", "--domain", "clinic.example"]);
        tools::run(command.args(["--msmtp", "--root"]).arg(&root))
    };
    fs::create_dir_all(root.join("etc"))?;
    fs::write(&msmtprc, "# mine\n")?;
    let refusal = format!("{:#}", setup().err().context("setup replaced a file")?);
    ensure!(refusal.contains("msmtprc") && fs::read(&msmtprc)? == b"# mine\n", "{refusal}");
    fs::remove_file(&msmtprc)?;
    setup()?;
    let mut apply = cluster.layout.admin();
    tools::run(apply.args(["policy", "apply", "--wait", "-f"]).arg(root.join("etc/sealane/msmtp.yaml")))?;

    let message = root.join("message");
    fs::write(&message, "From: root (Cron Daemon)\nTo: root\nSubject: Cron\n\nDone\n")?;
    let sendmail = |arguments: &[&str]| {
        let mut msmtp = Command::new(tools::find("msmtp").context("msmtp")?);
        msmtp.arg("-C").arg(&msmtprc).args(["--account=default", "--syslog=off"]);
        msmtp.arg(format!("--port={}", cluster.layout.relays[0].submission.port()));
        tools::run(msmtp.args(arguments).env("USER", "root").stdin(File::open(&message)?))
    };
    // These are the arguments of Debian's cron, and of PHP's `mail()`.
    sendmail(&["-FCronDaemon", "-i", "-B8BITMIME", "-oem", "root"])?;
    sendmail(&["-t", "-i"])?;
    ensure!(sendmail(&["-f", "ceo@bank.example", "you@remote.example"]).is_err());
    ensure!(sendmail(&["--source-ip=127.0.0.1", "you@remote.example"]).is_err());

    let delivered = wait::until("both messages", TIMEOUT, || async {
        let all = cluster.sink.store().list()?;
        ensure!(all.len() == 2, "{} arrived", all.len());
        Ok(all)
    })
    .await?;
    for received in delivered {
        let envelope = &received.envelope;
        let text = String::from_utf8(received.bytes()?)?;
        ensure!(envelope.reverse_path == "root@clinic.example", "{envelope:?}");
        ensure!(envelope.recipients == ["root@clinic.example"], "{envelope:?}");
        ensure!(text.contains("From: root@clinic.example (Cron Daemon)"), "{text}");
    }
    cluster.pass()
}
