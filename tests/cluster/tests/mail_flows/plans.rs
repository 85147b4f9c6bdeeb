//! What a recipient is owed holds through aliases, copies and changes of the policy. Recipients open
//! their mail with openssl.
mod copies;
mod outcomes;
mod own_mail;
mod redirect;
mod sealed;

use super::{protected::openssl, *};
use sealane_tests::cluster::Builder;
use serde_json::Value;
use std::{fs, path::PathBuf};

const TEXT: &str = "Your order 4711 is on its way.\r\n";
const SENDER: &str = "shop@shop.example";

/// A cluster for shop.example, whose correspondents ann, bob and vault at b.example have keys.
struct Site {
    cluster: Cluster,
    folder: PathBuf,
}

impl Site {
    async fn start() -> Result<Self> {
        Self::start_with(Cluster::builder()).await
    }

    async fn start_with(builder: Builder) -> Result<Self> {
        let cluster = builder.control_planes(1).relays(1).start().await?;
        let folder = cluster.layout.root.clone();
        for address in ["ann@b.example", "bob@b.example", "vault@b.example", SENDER] {
            let name = address.split('@').next().context("a local part")?;
            let request = format!(
                "req -x509 -newkey rsa:2048 -nodes -keyout {name}.key -out {name}.pem -subj /CN={name} \
                 -addext basicConstraints=CA:FALSE -addext subjectAltName=email:{address}"
            );
            openssl(&folder, &request)?;
        }
        Ok(Self { cluster, folder })
    }

    /// Returns the content of these files as a YAML string.
    fn pem(&self, files: &[&str]) -> Result<Value> {
        let texts = files.iter().map(|name| fs::read_to_string(self.folder.join(name)));
        Ok(texts.collect::<Result<String, _>>()?.into())
    }

    /// Returns a Protection document with these fields in `encrypt`, and with certificates.
    fn protection(&self, fields: &str, certificates: &[&str]) -> Result<String> {
        Ok(format!(
            "kind: Protection\nname: shop.example\nencrypt: {{ {fields}, lookUp: false, certificates: {} }}\n",
            self.pem(certificates)?
        ))
    }

    /// Applies documents, and returns the new revision once the relay has it.
    async fn apply(&self, documents: &[&str]) -> Result<String> {
        let file = self.folder.join("plans.yaml");
        fs::write(&file, documents.join("\n---\n"))?;
        let file = file.to_str().context("a path")?;
        let applied = self.admin(&["policy", "apply", "--wait", "-f", file]).await?;
        Ok(applied["revision"].to_string())
    }

    async fn admin(&self, arguments: &[&str]) -> Result<Value> {
        self.cluster.admin_json(arguments).await
    }

    /// Submits a message from the shop that shows `shown` as its recipient. Returns the final reply.
    async fn submit(&self, sender: &str, recipients: &[&str], shown: &str) -> Result<String> {
        let target = self.cluster.targets(ListenerKind::Submission)[0];
        let mut client = load::connect(target, SUBMITTER, PASSWORD).await?;
        client.command_expecting(&format!("MAIL FROM:<{sender}> RET=FULL"), 250).await?;
        for recipient in recipients {
            client.command_expecting(&format!("RCPT TO:{recipient}"), 250).await?;
        }
        client.command_expecting("DATA", 354).await?;
        let content = format!("From: {SENDER}\r\nTo: {shown}\r\nSubject: Order\r\n\r\n{TEXT}.\r\n");
        client.send(content.as_bytes()).await?;
        Ok(client.reply().await?.to_string())
    }

    /// Like [`Self::submit`], but returns the id of the message, which must be accepted.
    async fn send(&self, sender: &str, recipients: &[&str], shown: &str) -> Result<String> {
        let reply = self.submit(sender, recipients, shown).await?;
        ensure!(reply.starts_with("250"), "{reply}");
        Ok(reply.split_whitespace().last().context("an id")?.to_owned())
    }

    /// Waits for the queue to drain, and describes each delivery of the message `id` by its
    /// recipients, and by who can read its text.
    async fn deliveries(&self, id: &str) -> Result<Vec<String>> {
        self.cluster.drained(TIMEOUT).await?;
        let mut all = Vec::new();
        for received in self.cluster.sink.store().list()? {
            let text = String::from_utf8(received.bytes()?)?;
            if !text.contains(id) {
                continue;
            }
            fs::write(self.folder.join("mail"), &text)?;
            let can_read = |name: &&str| {
                let command = format!("cms -decrypt -in mail -recip {name}.pem -inkey {name}.key -out open");
                openssl(&self.folder, &command).is_ok()
            };
            let readers = if text.contains(TEXT) {
                vec!["anybody"]
            } else {
                ["ann", "bob", "vault"].into_iter().filter(can_read).collect()
            };
            let recipients = received.envelope.recipients.join(" ").replace("@b.example", "");
            all.push(format!("{recipients}: {}", readers.join(" ")));
        }
        all.sort();
        Ok(all)
    }

    /// Waits until the queue gives a reason with these words for a recipient, and returns that one.
    async fn waits(&self, id: &str, words: &str) -> Result<Value> {
        wait::until(words, TIMEOUT, || async {
            let shown = self.admin(&["queue", "show", id]).await?;
            let mut recipients = shown["message"]["recipients"].as_array().into_iter().flatten();
            let found = recipients.find(|r| r["reason"].as_str().is_some_and(|text| text.contains(words)));
            found.cloned().with_context(|| shown.to_string())
        })
        .await
    }
}

fn team(member: &str) -> String {
    format!("kind: Domain\nname: shop.example\naliases: {{ team: [{member}@b.example] }}")
}

#[tokio::test(flavor = "multi_thread")]
async fn no_path_to_a_recipient_and_no_sender_evades_encryption() -> Result<()> {
    let site = Site::start().await?;
    let fields = "require: [team@shop.example, eve@b.example], prefer: [bob@b.example, vault@b.example, kim@b.example]";
    let protection = site.protection(fields, &["ann.pem", "bob.pem", "vault.pem"])?;
    let alias = "kind: Domain\nname: laden.example\naliasOf: shop.example";
    site.apply(&[&team("ann"), alias, &protection]).await?;
    let ann = "<ann@b.example>";
    let team = "<team@shop.example>";
    let misnamed = "<team@shop.example> ORCPT=rfc822;x@c.example";
    let blind = ["<bob@b.example>", "<vault@b.example>", "<kim@b.example>"];
    for (sender, recipients, expected) in [
        (SENDER, &[ann][..], &["ann: anybody"][..]),
        (SENDER, &[ann, team], &["ann: ann"]),
        (SENDER, &[team, ann], &["ann: ann"]),
        (SENDER, &[misnamed], &["ann: ann"]),
        ("shop@laden.example", &[team], &["ann: ann"]),
        ("demo@served.example", &[team], &["ann: ann"]),
        (SENDER, &blind, &["bob: bob", "kim: anybody", "vault: vault"]),
    ] {
        let id = site.send(sender, recipients, "kim@b.example").await?;
        let found = site.deliveries(&id).await?;
        ensure!(found == expected, "{sender} {recipients:?}: {found:?}");
    }
    let id = site.send(SENDER, &blind, "bob@b.example").await?;
    let found = site.deliveries(&id).await?;
    ensure!(found == ["bob: bob", "kim: anybody", "vault: vault"], "{found:?}");
    let refused = site.submit("demo@served.example", &["<eve@b.example>"], "eve@b.example").await?;
    ensure!(refused.starts_with("550 5.7.5"), "{refused}");

    site.cluster.sink.script().add(Rule {
        stage: Stage::Rcpt,
        containing: "ann@b.example".into(),
        act: Action::Reply("550 5.1.1 gone".into()),
        times: None,
    });
    for recipients in [&[ann, team][..], &[misnamed]] {
        let id = site.send(SENDER, recipients, "ann@b.example").await?;
        let found = site.deliveries(&id).await?;
        ensure!(found == [format!("{SENDER}: ")], "the bounce has the text: {found:?}");
    }
    site.cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_later_policy_loosens_nothing_until_an_admin_says_so() -> Result<()> {
    let site = Site::start().await?;
    let hold = "kind: Flow\nname: look\nrules: [{ name: all, listener: submission, hold: later }]";
    let rule = "kind: Content\nname: sealed\nto: bob@b.example\nencrypted: smime";
    let both = ["ann.pem", "bob.pem"];
    let strict = site.protection("require: team@shop.example, prefer: bob@b.example", &both)?;
    let certificate = site.pem(&["shop.pem"])?;
    let key = site.pem(&["shop.key"])?;
    let sign = format!("sign: {{ smime: {{ certificate: {certificate}, key: {key} }} }}");
    let unprotected = site.apply(&[&team("ann"), hold]).await?;
    site.apply(&[rule, &strict]).await?;
    let mut ids = Vec::new();
    for to in ["team@shop.example", "bob@b.example", "team@shop.example"] {
        ids.push(site.send(SENDER, &[&format!("<{to}>")], to).await?);
    }
    site.apply(&[&format!("{strict}{sign}")]).await?;
    let signed = site.send(SENDER, &["<kim@c.example>"], "kim@c.example").await?;

    let lax = site.protection("prefer: nobody@b.example", &both)?;
    site.apply(&[&team("kim"), &lax]).await?;
    site.admin(&["queue", "release", &ids[0], &ids[1], &signed]).await?;
    site.waits(&signed, "has to be signed").await?;
    wait::until("two deliveries", TIMEOUT, || async {
        ensure!(site.cluster.sink.store().list()?.len() == 2);
        Ok(())
    })
    .await?;
    site.admin(&["policy", "rollback", &unprotected, "--yes"]).await?;
    site.apply(&[&team("kim")]).await?;
    site.admin(&["queue", "release", &ids[2]]).await?;
    let waiting = site.waits(&ids[2], "has to be encrypted").await?;
    ensure!(waiting["owed"]["encryption"] == "required", "{waiting}");
    let plan = &waiting["plan"];
    ensure!(plan["via"][0] == "team@shop.example" && plan["bounceTo"] == SENDER, "{plan}");

    site.admin(&["queue", "unprotect", "--all", "--yes"]).await?;
    ids.push(signed);
    for (id, expected) in ids.iter().zip(["ann: ann", "bob: bob", "ann: anybody", "kim@c.example: anybody"]) {
        let found = site.deliveries(id).await?;
        ensure!(found == [expected], "{found:?}");
    }
    let audit = site.admin(&["audit"]).await?.to_string();
    ensure!(audit.contains("unprotect") && audit.contains(&ids[2]), "{audit}");
    site.cluster.pass()
}
