//! Debian's Dovecot with Sieve, Symfony's mailer and `check_mailq`, with their default arguments for `sendmail`.

use std::os::unix::fs::PermissionsExt;

use super::*;

const ANN: &str = "ann@clinic.example";

impl Machine {
    /// Writes a program `name` that runs `sealane sendmail` with these first arguments. Dovecot passes on no environment.
    fn wrapper(&self, name: &str, arguments: &str) -> Result<PathBuf> {
        let (path, folder) = (self.folder.join(name), self.folder.display());
        let sealane = self.cluster.layout.sealane();
        let script = format!(
            "#!/bin/sh\nSEALANE_SENDMAIL_SOCKET={folder}/socket exec {} sendmail {arguments} \"$@\"\n",
            sealane.display()
        );
        fs::write(&path, script)?;
        fs::set_permissions(&path, fs::Permissions::from_mode(0o755))?;
        Ok(path)
    }

    /// Lets Dovecot deliver a message from `sender` to Ann, who has this Sieve `script`.
    fn deliver(&self, script: &str, sender: &str, message: &str) -> Result<()> {
        let home = tempfile::tempdir_in(&self.folder)?;
        let [config, input] = ["dovecot.conf", "input"].map(|name| home.path().join(name));
        let settings = format!(
            "sendmail_path = {}\npostmaster_address = postmaster@clinic.example\nmail_location = maildir:~/Maildir\n\
             log_path = /dev/stderr\nssl = no\nstats_writer_socket_path =\nprotocol lda {{\n  mail_plugins = sieve\n}}\n",
            self.wrapper("sendmail", "")?.display()
        );
        fs::write(&config, settings)?;
        fs::write(&input, message)?;
        fs::write(home.path().join(".dovecot.sieve"), format!("require [\"vacation\", \"reject\"];\n{script}"))?;
        let mut agent = Command::new("unshare");
        agent.args([
            "--map-user=nobody",
            "--map-group=nogroup",
            "/usr/lib/dovecot/dovecot-lda",
            "-f",
            sender,
            "-a",
            ANN,
            "-c",
        ]);
        tools::run(agent.arg(config).arg("-p").arg(input).env("HOME", home.path()).env("USER", "ann")).map(drop)
    }

    /// Waits for the message with this `text`, and returns its envelope sender and its content.
    async fn arrived(&self, text: &str) -> Result<(String, String)> {
        wait::until(text, TIMEOUT, || async {
            for received in self.cluster.sink.store().list()? {
                let content = String::from_utf8(received.bytes()?)?;
                if content.contains(text) {
                    return Ok((received.envelope.reverse_path.clone(), content));
                }
            }
            anyhow::bail!("{}", self.mailq()?)
        })
        .await
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn sieve_redirects_and_replies_and_only_its_replies_are_signed() -> Result<()> {
    let machine = Machine::set_up(&["--forwarder=mail"]).await?;
    let forwarder = fs::read_to_string(machine.folder.join("etc/sealane/sendmail-forwarder.yaml"))?;
    let domain = "kind: Domain\nname: clinic.example\nrecipients: [ann]\nsrs: true\nroute: { host: store.example }";
    let key =
        String::from_utf8(tools::run(Command::new("openssl").args(["genpkey", "-algorithm", "ed25519"]))?.stdout)?;
    let dkim = format!("kind: DkimKey\nname: clinic.example\nkeys: [{{ selector: s1, privateKey: {key:?} }}]");
    machine.cluster.apply_policy_and_wait(&format!("{forwarder}---\n{domain}\n---\n{dkim}\n")).await?;
    let socket = UnixListener::bind(machine.folder.join("socket"))?;
    let _service = machine.serve_as("mail", &socket)?;
    let message = |author: &str, subject: &str| {
        format!(
            "Received: by mx.clinic.example\r\nFrom: {author}\r\nTo: {ANN}\r\nSubject: {subject}\r\n\r\n.\r\ntext\r\n"
        )
    };
    let redirect = "redirect \"ann@remote.example\";";
    // The script, the envelope sender and the author, then the sender with which it leaves.
    for (subject, sender, author, expected) in [
        ("ordinary", "pat@remote.example", "pat@remote.example", "SRS0="),
        ("forged author", "pat@remote.example", "ceo@clinic.example", "pat@remote.example"),
        ("forged sender", "ceo@clinic.example", "ceo@clinic.example", ""),
        ("forged reply", "<>", "ceo@clinic.example\r\nAuto-Submitted: auto-replied", ""),
    ] {
        let sent = message(author, subject);
        machine.deliver(redirect, sender, &sent)?;
        let (sender, content) = machine.arrived(&format!("Subject: {subject}")).await?;
        ensure!(sender.starts_with(expected) && sender.is_empty() == expected.is_empty(), "{subject}: {sender}");
        ensure!(content.ends_with(&sent) && !content.contains("DKIM-Signature"), "{content}");
    }
    for (script, text) in [("vacation \"On holiday\";", "On holiday"), ("reject \"Not wanted\";", "Not wanted")] {
        machine.deliver(script, "pat@remote.example", &message("pat@remote.example", "question"))?;
        let (sender, content) = machine.arrived(text).await?;
        ensure!(sender.is_empty() && content.contains("DKIM-Signature"), "{content}");
    }
    machine.cluster.pass()
}

const SYMFONY: &str = r#"
require '/usr/share/php/Symfony/Component/Mailer/autoload.php';
$transport = new Symfony\Component\Mailer\Transport\SendmailTransport("$argv[1] -bs");
foreach (['first', 'second'] as $subject) {
    $email = (new Symfony\Component\Mime\Email())->from('Cloud <cloud@site.example>')->to('root@localhost');
    $transport->send($email->bcc('pat@remote.example')->subject($subject)->text(".\nGrüße"));
}
"#;

#[tokio::test(flavor = "multi_thread")]
async fn symfony_sends_by_smtp_on_standard_input() -> Result<()> {
    let machine = Machine::set_up(&[]).await?;
    let socket = UnixListener::bind(machine.folder.join("socket"))?;
    let _service = machine.serve_as("www-data", &socket)?;
    tools::run(Command::new("php").args(["-r", SYMFONY]).arg(machine.wrapper("sendmail", "")?))?;
    for subject in ["first", "second"] {
        let (sender, content) = machine.arrived(&format!("Subject: {subject}")).await?;
        let is_whole =
            content.contains("Reply-To: \"Cloud\" <cloud@site.example>") && content.contains("\r\n.\r\nGr=C3");
        ensure!(sender == "www-data@clinic.example" && is_whole && !content.contains("Bcc"), "{content}");
    }
    machine.cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn check_mailq_counts_the_mail_of_other_accounts_and_sees_none_of_it() -> Result<()> {
    let machine = Machine::start().await?;
    let socket = UnixListener::bind(machine.folder.join("socket"))?;
    // The plug-in takes the path of mailq from a module beside it.
    let plugins = Path::new("/usr/lib/nagios/plugins");
    let mailq = machine.wrapper("mailq", "-bp")?.display().to_string();
    fs::write(
        machine.folder.join("utils.pm"),
        fs::read_to_string(plugins.join("utils.pm"))?.replace("/usr/bin/mailq", &mailq),
    )?;
    fs::copy(plugins.join("check_mailq"), machine.folder.join("check_mailq"))?;
    for (expected, exit_code) in [("is empty", 0), ("mailq is 1 ", 1)] {
        let mut service = machine.serve_as("nobody", &socket)?;
        for dialect in ["postfix", "sendmail"] {
            let mut check = Command::new("perl");
            check.arg("-I").arg(&machine.folder).arg(machine.folder.join("check_mailq"));
            let output = check.args(["-w", "1", "-c", "5", "-M", dialect]).output()?;
            let is_expected = String::from_utf8_lossy(&output.stdout).contains(expected);
            ensure!(is_expected && output.status.code() == Some(exit_code), "{output:?}");
        }
        ensure!(!machine.mailq()?.contains("remote.example"));
        service.kill_and_reap();
        let _service = machine.serve_as("www-data", &socket)?;
        machine.send(&FOREIGN, "", 77)?;
        wait::until("the notice to leave", TIMEOUT, || async {
            ensure!(!machine.delivered().await?.is_empty() && !machine.mailq()?.contains("it@remote.example"));
            Ok(())
        })
        .await?;
    }
    machine.cluster.pass()
}
