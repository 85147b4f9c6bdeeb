//! Recipients answer a certified offer with the `sealane` command, with S/MIME from openssl, with
//! GnuPG, or not at all.
use super::*;
use data_encoding::BASE64_MIME;
use sealane_tests::sink::Received;
use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;
use std::process::Output;

const PEOPLE: &str = "people.example";
const SILENT: &str = "silent.example";
const TEXT: &str = "I agree to all of it.";

/// A folder with the keys of all recipients, in which their programs run.
pub(super) struct KeyFolder(tempfile::TempDir);

impl KeyFolder {
    pub(super) fn new() -> Result<Self> {
        let folder = Self(tempfile::tempdir()?);
        folder
            .run("openssl req -x509 -newkey rsa:2048 -nodes -keyout root.key -out root.pem -days 9 -subj /CN=Issuer")?;
        for name in ["ann", "ben", "cid"] {
            folder.run(&format!(
                "openssl req -x509 -CA root.pem -CAkey root.key -newkey rsa:2048 -nodes -keyout {name}.key -out \
                 {name}.crt -days 9 -subj /CN={name} -addext subjectAltName=email:{name}@{PEOPLE} -addext \
                 basicConstraints=CA:FALSE"
            ))?;
            let both = [folder.read(&format!("{name}.key"))?, folder.read(&format!("{name}.crt"))?];
            folder.write(&format!("{name}.pem"), &both.concat())?;
        }
        folder.gpg(&format!("--quick-generate-key dora@{PEOPLE} ed25519 sign 0"))?;
        let keys = folder.gpg("--armor --export")?;
        folder.write("dora.asc", &keys)?;
        Ok(folder)
    }

    fn path(&self, file: &str) -> PathBuf {
        self.0.path().join(file)
    }

    fn read(&self, file: &str) -> Result<Vec<u8>> {
        fs::read(self.path(file)).with_context(|| file.to_owned())
    }

    fn write(&self, file: &str, bytes: &[u8]) -> Result<()> {
        fs::write(self.path(file), bytes).with_context(|| file.to_owned())
    }

    fn command(&self, line: &str) -> Command {
        let mut words = line.split_whitespace();
        let mut command = Command::new(words.next().unwrap_or_default());
        command.args(words).current_dir(self.0.path());
        command.env("GNUPGHOME", self.0.path());
        command
    }

    /// Runs a command line in the folder, and returns its standard output.
    fn run(&self, line: &str) -> Result<Vec<u8>> {
        Ok(tools::run(&mut self.command(line))?.stdout)
    }

    fn gpg(&self, arguments: &str) -> Result<Vec<u8>> {
        let mut gpg = self.command("gpg --batch --yes --pinentry-mode loopback --passphrase");
        Ok(tools::run(gpg.arg("").args(arguments.split(' ')))?.stdout)
    }

    /// Runs `sealane certified` without access to the cluster or the network.
    fn sealane(&self, cluster: &Cluster, arguments: &str) -> Result<Output> {
        let mut alone = self.command("unshare --net");
        alone.arg(cluster.layout.sealane()).arg("certified");
        Ok(alone.args(arguments.split(' ')).output()?)
    }

    /// Verifies a receipt without any Sealane program. The script prints the recipient's signed
    /// answer, which openssl or GnuPG then checks.
    fn verify_independently(&self, openpgp: bool, receipt: &str) -> Result<()> {
        let answer = self.run(&format!("python3 {VERIFIER_SCRIPT} {receipt} KEYS letter.eml"))?;
        self.write("answer.eml", &answer)?;
        if !openpgp {
            return self.run("openssl cms -verify -in answer.eml -CAfile root.pem").map(drop);
        }
        let answer = String::from_utf8(answer)?;
        let mut parts = answer.split("--b\r\n").skip(1);
        let mut save = |file: &str| {
            let part = parts.next().context("a part")?;
            self.write(file, part.strip_suffix("\r\n").unwrap_or(part).as_bytes())
        };
        save("signed")?;
        save("signature")?;
        self.gpg("--verify signature signed").map(drop)
    }

    /// Writes and returns the MIME part that a mail client would sign: a reply above the quoted
    /// offer. Cid's client writes only HTML.
    fn reply(&self, name: &str, offer: &str) -> Result<String> {
        let (_, text) = offer.split_once("charset=utf-8\r\n\r\n").context("no text")?;
        let text = text.split("\r\n--").next().unwrap_or_default();
        let quoted = text.replace("\r\n", "\r\n> ");
        let part = if name == "cid" {
            format!(
                "Content-Type: text/html; charset=utf-8\r\n\r\n<div>I accept.</div><br>\r\n\
                 <blockquote type=cite><pre>{text}</pre></blockquote>\r\n"
            )
        } else {
            format!(
                "Content-Type: text/plain; charset=utf-8; format=flowed\r\nContent-Transfer-Encoding: 8bit\r\n\r\n\
                 Accept\r\n\r\nOn Monday Alice wrote:\r\n> {quoted}\r\n-- \r\nJos\u{e9}\r\n"
            )
        };
        self.write(&format!("{name}.part"), part.as_bytes())?;
        Ok(part)
    }

    /// Signs a reply with S/MIME, as Thunderbird or Outlook would.
    pub(super) fn smime(&self, name: &str, offer: &str) -> Result<String> {
        self.reply(name, offer)?;
        let signed =
            self.run(&format!("openssl cms -sign -binary -in {name}.part -signer {name}.crt -inkey {name}.key"))?;
        Ok(String::from_utf8(signed)?.replace("\r\n", "\n").replace('\n', "\r\n"))
    }

    /// Signs a reply with PGP/MIME (RFC 3156 section 5).
    fn openpgp(&self, name: &str, offer: &str) -> Result<String> {
        let part = self.reply(name, offer)?;
        let signature = self.gpg(&format!("--armor --digest-algo SHA512 --detach-sign --output - {name}.part"))?;
        let signature = String::from_utf8(signature)?.replace('\n', "\r\n");
        Ok(format!(
            "MIME-Version: 1.0\r\nContent-Type: multipart/signed; micalg=pgp-sha512;\r\n\
             \tprotocol=\"application/pgp-signature\"; boundary=b\r\n\r\n--b\r\n{part}\r\n--b\r\n\
             Content-Type: application/pgp-signature\r\n\r\n{signature}\r\n--b--\r\n"
        ))
    }
}

impl Drop for KeyFolder {
    fn drop(&mut self) {
        let _ = self.command("gpgconf --kill all").output();
    }
}

pub(super) fn field<'a>(mail: &'a str, name: &str) -> Option<&'a str> {
    let named = mail.split("\r\n\r\n").next()?.split("\r\n");
    named.filter_map(|line| line.split_once(": ")).find(|(n, _)| *n == name).map(|(_, value)| value)
}

/// Waits for a message to `to` that contains `words`, and returns the newest one.
pub(crate) async fn mail(cluster: &Cluster, to: &str, words: &str) -> Result<String> {
    let found = |one: Received| {
        let text = String::from_utf8_lossy(&one.bytes().ok()?).into_owned();
        let is_for = one.envelope.recipients.iter().any(|r| r == to);
        (is_for && text.contains(words)).then_some(text)
    };
    wait::until(&format!("{words:?} for {to}"), TIMEOUT, || async {
        cluster.sink.store().list()?.into_iter().rev().find_map(found).context("not there")
    })
    .await
}

pub(crate) async fn send(cluster: &Cluster, from: &str, to: &str, mail: &str) -> Result<()> {
    let mut client = load::connect(cluster.targets(ListenerKind::Mx)[0], "", "").await?;
    let reply = client.transaction(from, &[to.to_owned()], mail.as_bytes()).await?;
    client.quit().await;
    ensure!(reply.code == 250, "{reply}");
    Ok(())
}

pub(super) async fn policy(cluster: &Cluster, folder: &KeyFolder) -> Result<()> {
    let indented =
        |file: &str| -> Result<String> { Ok(String::from_utf8(folder.read(file)?)?.replace('\n', "\n    ")) };
    let sink = cluster.sink.address();
    let text = format!(
        "kind: Content\nname: people\nfrom: '@{PEOPLE}'\nto: '@{SERVED}'\nsigned: [smime, openpgp]\notherwise: tag\n\
         trust:\n  rootsPem: |\n    {}\n  openpgpKeys: |\n    {}\n---\nkind: Destination\nname: {SILENT}\n\
         route: {{ host: {}, port: {} }}\nretry: {{ delays: [1s], lifetime: 12s }}\n",
        indented("root.pem")?,
        indented("dora.asc")?,
        sink.ip(),
        sink.port(),
    );
    folder.write("policy.yaml", text.as_bytes())?;
    let file = folder.path("policy.yaml");
    let apply = ["policy", "apply", "--wait", "-f", &file.to_string_lossy()];
    cluster.admin_json(&apply).await.map(drop)
}

/// Saves the attachments of a receipt in an empty folder and runs its command there, as printed and
/// with the sender's own copy of the message.
fn run_printed_command(cluster: &Cluster, receipt: &str, own_copy: &str) -> Result<()> {
    let folder = tempfile::tempdir()?;
    for attached in receipt.split("attachment; filename=\"").skip(1) {
        let (name, content) = attached.split_once("\"\r\n\r\n").context("a file name")?;
        let content = content.split("\r\n\r\n--").next().unwrap_or_default();
        fs::write(folder.path().join(name), BASE64_MIME.decode(content.as_bytes())?)?;
    }
    fs::write(folder.path().join("message.eml"), own_copy)?;
    let printed = |start: &str| receipt.lines().find(|line| line.starts_with(start));
    let command = printed("sealane ").context("no command")?;
    for addition in ["", printed("--message ").context("no addition")?] {
        let arguments = command.split_whitespace().skip(1).chain(addition.split_whitespace());
        let mut alone = Command::new("unshare");
        alone.arg("--net").arg(cluster.layout.sealane());
        tools::run(alone.args(arguments).current_dir(folder.path()))?;
    }
    Ok(())
}

/// Checks that an administrator can bounce a certified message while its offer is still open.
async fn bounce_open_offer(cluster: &Cluster, from: &str) -> Result<()> {
    let to = format!("fred@{PEOPLE}");
    let content = format!("From: {from}\r\nSubject: Draft\r\nCertified-Delivery: request\r\n\r\nNot yet.\r\n");
    let mut client = load::connect(cluster.targets(ListenerKind::Submission)[0], SUBMITTER, PASSWORD).await?;
    let reply = client.transaction(from, std::slice::from_ref(&to), content.as_bytes()).await?;
    client.quit().await;
    ensure!(reply.code == 250, "{reply}");
    mail(cluster, &to, "\r\nCertified-Offer: ").await?;
    let waiting = cluster.admin_json(&["queue", "list", "--to", &to]).await?;
    let id = waiting["messages"][0]["id"].as_str().context("an id")?;
    wait::until("the message returned", TIMEOUT, || async {
        let done = cluster.admin_json(&["queue", "return", id]).await?;
        ensure!(done["changed"][0] == id, "{done}");
        Ok(())
    })
    .await?;
    let list = cluster.admin_json(&["certified", "list"]).await?;
    let all = list["deliveries"].as_array().context("deliveries")?;
    let state = all.iter().find(|d| d["to"] == to).map(|d| &d["state"]);
    ensure!(state.is_some_and(|s| s == "withdrawn"), "{list}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn accepted_refused_and_unanswered_offers_each_have_evidence() -> Result<()> {
    let folder = KeyFolder::new()?;
    let cluster = Cluster::builder().control_planes(1).relays(1).delays("[1s]").start().await?;
    policy(&cluster, &folder).await?;
    let alice = format!("alice@{SERVED}");
    let names = ["ann", "ben", "cid", "dora"].map(|name| format!("{name}@{PEOPLE}"));
    let [ann, ben, cid, dora] = &names;
    let eve = format!("eve@{SILENT}");
    let token = load::token();
    let content = format!(
        "{}From: {alice}\r\nSubject: Contract\r\nCertified-Delivery: request\r\nX-Ledger: {token}\r\n\r\n{TEXT}\r\n",
        complete(&token)
    );
    let mut client = load::connect(cluster.targets(ListenerKind::Submission)[0], SUBMITTER, PASSWORD).await?;
    let to = [&names[..], std::slice::from_ref(&eve)].concat();
    let reply = client.transaction(&alice, &to, content.as_bytes()).await?;
    ensure!(reply.code == 250, "{reply}");
    client.quit().await;

    // Two recipients answer with the `sealane` command, and two as mail clients would.
    for (to, verb) in [(ann, "accept"), (ben, "refuse")] {
        let name = &to[..3];
        let offer = mail(&cluster, to, "\r\nCertified-Offer: ").await?;
        ensure!(!offer.contains(TEXT), "it can be read before it is accepted");
        folder.write(&format!("{name}.eml"), offer.as_bytes())?;
        let signed = folder.sealane(&cluster, &format!("{verb} {name}.eml --key {name}.pem"))?;
        ensure!(signed.status.success(), "{signed:?}");
        send(&cluster, to, &alice, &String::from_utf8(signed.stdout)?).await?;
    }
    for to in [cid, dora] {
        let offer = mail(&cluster, to, "\r\nCertified-Offer: ").await?;
        let name = to.split('@').next().unwrap_or_default();
        let signed = if to == cid { folder.smime(name, &offer)? } else { folder.openpgp(name, &offer)? };
        let answered = field(&offer, "Message-ID").context("Message-ID")?;
        let reply =
            format!("From: <{to}>\r\nTo: {alice}\r\nSubject: Re: Contract\r\nIn-Reply-To: {answered}\r\n{signed}");
        send(&cluster, to, &alice, &reply).await?;
    }

    for to in [ann, cid, dora] {
        let letter = mail(&cluster, to, TEXT).await?;
        folder.write("letter.eml", letter.as_bytes())?;
    }
    mail(&cluster, &alice, &format!("{ben} refuses this certified message")).await?;
    mail(&cluster, &alice, &format!("{eve} did not accept this certified message in time")).await?;
    let all = cluster
        .sink
        .store()
        .list()?
        .into_iter()
        .filter(|one| one.bytes().is_ok_and(|o| String::from_utf8_lossy(&o).contains(TEXT)));
    let mut readers: Vec<String> =
        all.filter(|one| !one.envelope.reverse_path.is_empty()).flat_map(|one| one.envelope.recipients).collect();
    readers.sort();
    ensure!(readers == [ann, cid, dora].map(Clone::clone), "{readers:?}");

    let keys = tools::run(cluster.layout.admin().args(["trace", "keys"]))?;
    folder.write("KEYS", &keys.stdout)?;
    let list = cluster.admin_json(&["certified", "list"]).await?;
    let deliveries = list["deliveries"].as_array().context("deliveries")?;
    let named = |d: &Value| Some((d["to"].as_str()?.to_owned(), d["tx"].as_str()?.to_owned()));
    let txs: BTreeMap<String, String> = deliveries.iter().filter_map(named).collect();
    for (to, status, outcome) in [
        (ann, 0, "received"),
        (cid, 0, "received"),
        (dora, 0, "received"),
        (ben, 2, "refused"),
        (&eve, 2, "not answered"),
    ] {
        let tx = txs.get(to).with_context(|| format!("{to}: {list}"))?;
        let mut evidence = cluster.layout.admin();
        evidence.args(["certified", "evidence", tx, "--to"]);
        let file = format!("{tx}.json");
        tools::run(evidence.arg(folder.path(&file)))?;
        let verify = "verify -o json --keys KEYS --roots root.pem --openpgp-keys dora.asc --assurance person";
        let letter = if status == 0 { " --message letter.eml" } else { "" };
        let verified = folder.sealane(&cluster, &format!("{verify}{letter} {file}"))?;
        let found: Value = serde_json::from_slice(&verified.stdout)?;
        ensure!(verified.status.code() == Some(status) && found["outcome"] == outcome, "{to}: {found}");
        if status == 0 {
            folder.verify_independently(to == dora, &file)?;
            ensure!(found["assurance"] == "person" && found["messageMatches"] == true, "{found}");
            // The sender received the same receipt by mail.
            let receipt = mail(&cluster, &alice, &format!("\r\nSubject: Receipt: {to} ")).await?;
            ensure!(
                receipt.contains("Subject:    Contract\r\n") && receipt.contains(&format!("Message-ID: <{token}@")),
                "{receipt}"
            );
            run_printed_command(&cluster, &receipt, &content)?;
            let (_, attached) = receipt.split_once("filename=\"receipt.json\"\r\n\r\n").context("attachment")?;
            let attached = attached.split("\r\n\r\n--").next().unwrap_or_default();
            ensure!(BASE64_MIME.decode(attached.as_bytes())? == folder.read(&file)?, "{receipt}");
        }
    }
    // A recipient who accepted can open the offer with the receipt, in case the message never
    // arrives.
    let opened = folder.sealane(&cluster, &format!("open ann.eml --proof {}.json", txs[ann]))?;
    ensure!(opened.stdout.ends_with(format!("\r\n\r\n{TEXT}\r\n").as_bytes()), "{opened:?}");
    let refused = folder.sealane(&cluster, &format!("open ben.eml --proof {}.json", txs[ben]))?;
    let stderr = String::from_utf8(refused.stderr)?;
    ensure!(refused.stdout.is_empty() && stderr.contains("refused"), "{stderr}");
    bounce_open_offer(&cluster, &alice).await?;
    cluster.pass()
}
