//! `sealane sendmail` with the files of `sealane setup --sendmail`: through its spool, and without one.

mod programs;

use std::fs::{self, File};
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixListener;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use sealane_tests::cluster::Cluster;
use sealane_tests::process::Running;
use sealane_tests::{tools, wait};

const TIMEOUT: Duration = Duration::from_secs(60);
const RELAY: &str = "relay-node-1";
/// The arguments of Debian's cron.
const CRON: [&str; 5] = ["-FCronDaemon", "-i", "-B8BITMIME", "-oem", "root"];
/// A sender that sendmail allows, and the relay does not.
const FOREIGN: [&str; 3] = ["-f", "ceo@bank.example", "you@remote.example"];

/// A machine with a cluster of one node, on which the mail of root goes to it@remote.example.
struct Machine {
    cluster: Cluster,
    folder: PathBuf,
}

impl Machine {
    /// Starts a machine that refuses other senders, as one from before `rewriteSenders` does.
    async fn start() -> Result<Self> {
        let machine = Self::set_up(&[]).await?;
        machine.configure("rewriteSenders: true", "rewriteSenders: false")?;
        Ok(machine)
    }

    async fn set_up(options: &[&str]) -> Result<Self> {
        let cluster = Cluster::builder().control_planes(1).relays(1).start().await?;
        let layout = &cluster.layout;
        let folder = cluster.layout.root.join("image");
        let mut setup = Command::new(layout.sealane());
        setup.args(["setup", "--hostname=mx.clinic.example", "--domain=clinic.example"]);
        fs::create_dir_all(folder.join("etc"))?;
        fs::write(folder.join("etc/mailname"), "Old.clinic.example\n")?;
        tools::run(setup.args(options).args(["--sendmail", "--root"]).arg(&folder))?;
        let read = |name: &str| fs::read_to_string(folder.join("etc/sealane").join(name));
        cluster.apply_policy_and_wait(&read("sendmail-submitter.yaml")?).await?;

        let account = String::from_utf8(tools::run(Command::new("id").arg("-un"))?.stdout)?;
        let aliases = folder.join("aliases");
        fs::write(&aliases, "root: it@remote.example\n")?;
        fs::set_permissions(&aliases, std::os::unix::fs::PermissionsExt::from_mode(0o644))?;
        let config = read("sendmail.yaml")?
            .replace("127.0.0.1:587", &layout.relays[0].submission.to_string())
            .replace("/etc/sealane/ca.crt", &layout.ca().display().to_string());
        let senders = format!("senders: {{ {}: [{}] }}", account.trim(), FOREIGN[1]);
        let config = format!("{config}{senders}\naliases: {}\n", aliases.display());
        fs::write(folder.join("sendmail.yaml"), config)?;
        Ok(Self { cluster, folder })
    }

    /// Replaces a text in the configuration.
    fn configure(&self, old: &str, new: &str) -> Result<()> {
        let path = self.folder.join("sendmail.yaml");
        let config = fs::read_to_string(&path)?;
        ensure!(config.contains(old), "{config}");
        Ok(fs::write(path, config.replace(old, new))?)
    }

    fn command(&self) -> Command {
        self.sendmail(Command::new(self.cluster.layout.sealane()))
    }

    /// Completes a command line that ends with the program `sealane`.
    fn sendmail(&self, mut command: Command) -> Command {
        command.env("SEALANE_SENDMAIL_CONFIG", self.folder.join("sendmail.yaml"));
        command.env("SEALANE_SENDMAIL_SOCKET", self.folder.join("socket"));
        command.arg("sendmail");
        command
    }

    /// Starts the spool service as systemd does.
    fn serve(&self, socket: &UnixListener) -> Result<Running> {
        self.serve_with(self.command(), socket)
    }

    /// Starts the service in a user namespace in which this account is `account`.
    fn serve_as(&self, account: &str, socket: &UnixListener) -> Result<Running> {
        let mut unshare = Command::new("unshare");
        unshare.arg(format!("--map-user={account}")).arg(self.cluster.layout.sealane());
        self.serve_with(self.sendmail(unshare), socket)
    }

    fn serve_with(&self, mut command: Command, socket: &UnixListener) -> Result<Running> {
        command.arg("--serve").arg(self.folder.join("spool"));
        command.stdin(OwnedFd::from(socket.try_clone()?));
        Ok(Running::new(command.spawn()?))
    }

    /// Calls sendmail, and checks its exit code.
    fn send(&self, arguments: &[&str], message: &str, exit_code: i32) -> Result<()> {
        let input = self.folder.join("input");
        fs::write(&input, message)?;
        let output = self.command().args(arguments).stdin(File::open(input)?).output()?;
        ensure!(output.status.code() == Some(exit_code), "{arguments:?}: {output:?}");
        Ok(())
    }

    fn mailq(&self) -> Result<String> {
        Ok(String::from_utf8(tools::run(self.command().arg("-bp"))?.stdout)?)
    }

    async fn mailq_shows(&self, text: &str) -> Result<()> {
        wait::until(text, TIMEOUT, || async {
            let listing = self.mailq()?;
            ensure!(listing.contains(text), "{listing}");
            Ok(())
        })
        .await
    }

    /// Returns the messages that have left the cluster, once its queue is empty. All must be for root's alias.
    async fn delivered(&self) -> Result<Vec<String>> {
        self.cluster.drained(TIMEOUT).await?;
        let mut texts = Vec::new();
        for received in self.cluster.sink.store().list()? {
            let envelope = &received.envelope;
            ensure!(envelope.recipients == ["it@remote.example"], "{envelope:?}");
            texts.push(String::from_utf8(received.bytes()?)?);
        }
        Ok(texts)
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn sendmail_keeps_mail_while_the_relay_is_down_and_submits_it_once() -> Result<()> {
    let mut machine = Machine::start().await?;
    let socket = UnixListener::bind(machine.folder.join("socket"))?;
    let mut service = machine.serve(&socket)?;
    machine.cluster.kill(RELAY)?;
    let long_line = "x".repeat(5000);
    let output = format!("Subject: Cron für alle\n\n0%\r100%\n.\n{long_line}\nDone");
    machine.send(&CRON, &output, 0)?;
    machine.mailq_shows("(deferred: ").await?;
    service.kill_and_reap();
    let file = fs::read_dir(machine.folder.join("spool"))?.next();
    let file = file.context("the spool is empty")??.path();
    let spooled = fs::read(&file)?;

    machine.cluster.start(RELAY)?;
    machine.cluster.ready(RELAY, TIMEOUT).await?;
    // The second round is that of a service that died before it could record the relay's 250.
    for _ in 0..2 {
        fs::write(&file, &spooled)?;
        let mut service = machine.serve(&socket)?;
        machine.mailq_shows("Mail queue is empty").await?;
        service.kill_and_reap();
    }
    let delivered = machine.delivered().await?;
    ensure!(
        matches!(&delivered[..], [one] if one.contains("\r\n0% 100%\r\n.\r\nxxx") && one.ends_with("Done\r\n")),
        "{delivered:?}"
    );

    let _service = machine.serve(&socket)?;
    machine.send(&["-t"], "From: director@clinic.example\nTo: root\n", 77)?;
    machine.send(&FOREIGN, "Subject: secret\n", 0)?;
    machine.mailq_shows("(refused: 5").await?;
    wait::until("the notice to root", TIMEOUT, || async {
        let delivered = machine.delivered().await?;
        let is_notice = |text: &String| text.contains("Refused mail is kept") && !text.contains("secret");
        ensure!(delivered.len() == 2 && delivered.iter().any(is_notice), "{delivered:?}");
        Ok(())
    })
    .await?;
    for (flags, exit_code) in [(&[][..], 0), (&["--strict"], 1)] {
        let mut doctor = machine.cluster.layout.admin();
        doctor.env("SEALANE_SENDMAIL_SOCKET", machine.folder.join("socket"));
        let output = doctor.args(["doctor", "--no-dns"]).args(flags).output()?;
        let is_named = String::from_utf8_lossy(&output.stdout).contains("2 messages are kept as refused");
        ensure!(is_named && output.status.code() == Some(exit_code), "{output:?}");
    }
    machine.send(&["--delete", "refused"], "", 0)?;
    machine.mailq_shows("Mail queue is empty").await?;
    machine.cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn sendmail_keeps_mail_as_refused_whose_repair_would_lose_a_hold_or_reveal_bcc() -> Result<()> {
    let machine = Machine::start().await?;
    let submitter = fs::read_to_string(machine.folder.join("etc/sealane/sendmail-submitter.yaml"))?;
    let rule =
        "kind: Flow\nname: f\nrules: [{ name: r, listener: submission, if: \"subject == 'secret'\", hold: Look }]";
    machine.cluster.apply_policy_and_wait(&format!("{submitter}\n---\n{rule}\n")).await?;
    let socket = UnixListener::bind(machine.folder.join("socket"))?;
    let _service = machine.serve(&socket)?;
    machine.send(&["-t"], "To: root\nX-List: a,\nb\nSubject: secret\n\nHello\n", 0)?;
    machine.mailq_shows("(refused: 550 5.6.0 The header breaks off at line 3,").await?;
    machine.send(&CRON, "X-List: a,\nb\nBcc: secret@remote.example\n\nHello\n", 0)?;
    machine.mailq_shows("(refused: The header breaks off at line 2,").await?;
    machine.send(&CRON, "Subject: Cron\nDisk full: sda\n", 0)?;
    wait::until("one notice and the repaired message", TIMEOUT, || async {
        let delivered = machine.delivered().await?;
        let is_repaired = |text: &String| text.ends_with("\r\n\r\nDisk full: sda\r\n") && !text.contains("Broken-Line");
        ensure!(delivered.len() == 2 && delivered.iter().any(is_repaired), "{delivered:?}");
        ensure!(!delivered.concat().contains("secret"), "{delivered:?}");
        Ok(())
    })
    .await?;
    machine.cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn without_a_spool_the_exit_code_of_sendmail_is_the_relays_answer() -> Result<()> {
    let mut machine = Machine::start().await?;
    machine.send(&["-t", "-i"], "To: root@mx.clinic.example, root@old.clinic.example\nCc: bob@\n\nDirect\n", 0)?;
    machine.send(&FOREIGN, "", 69)?;
    let delivered = machine.delivered().await?;
    ensure!(matches!(&delivered[..], [one] if one.ends_with("Direct\r\n")), "{delivered:?}");

    // The relay is not believed under the CA of another cluster, nor without one.
    let path = machine.folder.join("sendmail.yaml");
    let config = fs::read_to_string(&path)?;
    let with_tls = |lines: &str| fs::write(&path, config.replace("  clusterCa:", lines));
    let other = machine.folder.join("etc/sealane/ca.crt");
    for lines in [&format!("  clusterCa: {}\n#", other.display()), "  names: [localhost]\n#"] {
        with_tls(lines)?;
        machine.send(&CRON, "", 75)?;
    }
    // The public certificate can be verified instead. Beside the cluster's CA, the settings for it play no part.
    for lines in ["  names: [localhost]\n  trustedCas:", "  names: [a.example]\n  trustedCas: /none\n  clusterCa:"] {
        with_tls(lines)?;
        machine.send(&CRON, "", 0)?;
    }
    machine.cluster.kill(RELAY)?;
    machine.send(&CRON, "", 75)?;
    machine.cluster.start(RELAY)?;
    machine.cluster.ready(RELAY, TIMEOUT).await?;
    machine.cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_message_that_sendmail_has_read_is_kept_and_a_retry_checks_its_sender() -> Result<()> {
    let machine = Machine::start().await?;
    machine.configure("aliases:", "limits: { messageSize: 2KiB }\naliases:")?;
    let socket = UnixListener::bind(machine.folder.join("socket"))?;
    let mut service = machine.serve_as("www-data", &socket)?;
    machine.send(&["-t"], "From: WordPress <wordpress@site.example>\nTo: root\n\nfirst\n", 77)?;
    machine.send(&["-t"], "From: a@site.example\nFrom: b@site.example\nTo: root\n\nsecond\n", 65)?;
    machine.send(&CRON, &format!("{}third\n", "long\n".repeat(500)), 65)?;
    machine.send(&["-t"], "To: root\nCc: bob@\n\nfourth\n", 0)?;
    machine.mailq_shows(" in 4 Requests.").await?;
    service.kill_and_reap();

    // Root's retry lends the account none of root's rights.
    let mut service = machine.serve_as("root", &socket)?;
    let retried = machine.command().args(["--retry", "refused"]).output()?;
    let errors = String::from_utf8(retried.stderr)?;
    ensure!(errors.lines().count() == 4 && errors.contains("www-data may not send as wordpress@"), "{errors}");
    service.kill_and_reap();

    // A typing error in the configuration loses no mail either.
    machine.configure("rewriteSenders: false", "rewriteSender: true")?;
    machine.configure("2KiB", "1MiB")?;
    std::thread::scope(|scope| {
        let cron = scope.spawn(|| machine.send(&CRON, "fifth\n", 0));
        while !cron.is_finished() {
            let mut service = machine.command();
            service.arg("--serve").arg(machine.folder.join("spool")).stdin(OwnedFd::from(socket.try_clone()?));
            ensure!(service.status()?.code() == Some(78));
        }
        cron.join().expect("the call does not panic")
    })?;
    machine.configure("rewriteSender:", "rewriteSenders:")?;
    let _service = machine.serve(&socket)?;
    let _ = machine.command().args(["--retry", "refused"]).output()?;
    wait::until("all five, and one notice", TIMEOUT, || async {
        let delivered = machine.delivered().await?.concat();
        let counts = ["first\r", "second\r", "third\r", "fourth\r", "fifth\r", "Subject: Refused mail"];
        ensure!(counts.map(|text| delivered.matches(text).count()) == [1; 6], "{delivered}");
        let authors =
            "From: \"WordPress\" <www-data@clinic.example>\r\nReply-To: \"WordPress\" <wordpress@site.example>";
        ensure!(delivered.contains(authors), "{delivered}");
        Ok(())
    })
    .await?;
    machine.mailq_shows("\"bob@\"\n\n\t\tTotal requests: 1\n").await?;
    machine.cluster.pass()
}

/// Release 0.4.0 wrote this spool for root: a message that the relay refused, and one of cron while the relay was down.
/// `mailq.txt` has what it listed, without the reason for the deferral, which the spool does not store.
#[tokio::test(flavor = "multi_thread")]
async fn a_spool_of_cluster_version_18_is_listed_as_before_and_only_its_waiting_mail_is_submitted() -> Result<()> {
    let fixture = Path::new(env!("CARGO_MANIFEST_DIR")).join("../fixtures/version-18");
    let mut machine = Machine::start().await?;
    tools::run(Command::new("cp").arg("-r").arg(fixture.join("spool")).arg(&machine.folder))?;
    machine.cluster.kill(RELAY)?;
    let socket = UnixListener::bind(machine.folder.join("socket"))?;
    let _service = machine.serve_as("root", &socket)?;
    let listing = machine.mailq()?;
    let is_old = |line: &&str| !line.contains("(deferred: ") && *line != "\t\tTotal requests: 2\n";
    let stored: String = listing.split_inclusive('\n').filter(is_old).collect();
    ensure!(stored == fs::read_to_string(fixture.join("mailq.txt"))?, "{listing}");

    machine.cluster.start(RELAY)?;
    machine.cluster.ready(RELAY, TIMEOUT).await?;
    machine.send(&["-q"], "", 0)?;
    machine.mailq_shows(" in 1 Request.").await?;
    let delivered = machine.delivered().await?;
    let waiting = fs::read_to_string(fixture.join("spool/30582c72b1342053"))?;
    let content = waiting.splitn(3, '\n').last().context("no content")?;
    ensure!(matches!(&delivered[..], [one] if one.ends_with(content)), "{delivered:?}");
    let refused = "spool/0cc8e7453e103dc5";
    ensure!(fs::read(machine.folder.join(refused))? == fs::read(fixture.join(refused))?);
    machine.cluster.pass()
}
