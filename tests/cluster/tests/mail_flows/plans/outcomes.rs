//! Commands, events and proofs say what was done to a message, and only to those who may know.
use super::*;

impl Site {
    /// Runs `sealane` in the site's folder with the certificate `name`, and returns what it printed.
    fn run_as(&self, name: &str, line: &str) -> Result<String> {
        let mut command = match name {
            "admin" => self.cluster.layout.admin(),
            _ => self.cluster.layout.cli_as(name),
        };
        let output = tools::run(command.current_dir(&self.folder).args(line.split(' ')))?;
        Ok(String::from_utf8(output.stdout)?)
    }

    /// Returns the text of a proof page, followed by its statement.
    pub(super) fn proof(&self, name: &str, arguments: &str) -> Result<String> {
        let _ = fs::remove_file(self.folder.join("proof.html"));
        self.run_as(name, &format!("message proof {arguments} --out proof.html"))?;
        let page = fs::read_to_string(self.folder.join("proof.html"))?;
        let file = page.split("download=\"statement.txt\"").nth(1);
        let base64 = file.and_then(|rest| rest.split([',', '"']).nth(2));
        let statement = BASE64.decode(base64.context("no statement")?.as_bytes())?;
        let text: Vec<_> = page.lines().filter(|line| !line.starts_with("<a download")).collect();
        Ok(text.join("\n") + &String::from_utf8(statement)?)
    }

    fn signing(&self) -> Result<String> {
        let certificate = self.pem(&["shop.pem"])?;
        let key = self.pem(&["shop.key"])?;
        Ok(format!("sign: {{ smime: {{ certificate: {certificate}, key: {key} }} }}"))
    }
}

fn has_all(text: &str, words: &[&str]) -> Result<()> {
    let missing = words.iter().find(|word| !text.contains(**word));
    ensure!(missing.is_none(), "{missing:?} is not in {text}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_proof_says_what_was_done_and_who_decided_it() -> Result<()> {
    let site = Site::start().await?;
    let rule = format!(
        "kind: Content\nname: signed\nto: '@b.example'\nsigned: smime\notherwise: tag\ntrust: {{ rootsPem: {} }}",
        site.pem(&["shop.pem"])?
    );
    let flow = format!(
        "kind: Flow\nname: office\nrules: [{{ name: all, listener: submission, rewriteFrom: {SENDER}, hold: later }}]"
    );
    let lax = site.protection("prefer: nobody@b.example", &["ann.pem"])?;
    site.apply(&[&team("ann"), &rule, &flow, &format!("{lax}{}", site.signing()?)]).await?;
    let id = site.send("bob@shop.example", &["<ann@b.example>"], "ann@b.example").await?;
    has_all(&site.proof("admin", &id)?, &["\nplanned: smime signature, for the rule signed\n"])?;

    site.apply(&[&lax]).await?;
    site.admin(&["queue", "unprotect", &id, "--yes"]).await?;
    site.cluster.sink.script().add(Rule {
        stage: Stage::Dot,
        containing: "ann@b.example".into(),
        act: Action::Reply("550 5.7.26 This mail is unauthenticated".into()),
        times: None,
    });
    site.admin(&["queue", "release", &id]).await?;
    site.cluster.drained(TIMEOUT).await?;
    let facts = [
        "not signed by the relay: the policy did not ask for it",
        "not signed by the relay: the domain of the From address has no active key",
        " dropped the signature and encryption that were planned",
        " released it, although a check at acceptance had held it",
        "bob@shop.example",
    ];
    let proof = site.proof("admin", &id)?;
    has_all(&proof, &facts)?;
    has_all(&proof, &["\nfrom: <shop@shop.example>\ngiven-from: <bob@shop.example>\n"])?;
    ensure!(!proof.contains("signed=pass") && !proof.contains("\nplanned:"), "{proof}");
    has_all(&site.run_as("admin", &format!("-o table message show {id}"))?, &facts)?;
    let shown = site.admin(&["message", "show", &id]).await?;
    let recipient = &shown["messages"][0]["recipients"][0];
    ensure!(recipient["reply"]["handling"]["dkim"]["omitted"] == "no-dkim-key", "{recipient}");
    ensure!(recipient["decisions"][0]["action"] == "unprotect", "{recipient}");
    site.cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn only_a_role_without_limits_learns_of_a_decryption_and_a_proof_only_on_request() -> Result<()> {
    let site = Site::start().await?;
    let protection = format!("kind: Protection\nname: shop.example\ndecrypt: true\n{}", site.signing()?);
    let rule = "kind: Flow\nname: office\nrules: [{ name: look, if: \"subject == 'Pay'\", hold: look first }]";
    site.apply(&[&team("ann"), &protection, rule]).await?;
    site.run_as("admin", "pki issue --dir pki --role viewer --name desk --domain shop.example")?;
    let id = site.send_encrypted("Pay").await?;
    let reveals =
        |text: &str| ["decrypt", "look first", "from quarantine", "its checks"].iter().any(|word| text.contains(word));
    let check_secrecy = |lines: &[String]| {
        for (name, text) in [
            ("admin", site.proof("admin", &id)?),
            ("desk", site.proof("desk", &id)?),
            ("events", site.run_as("admin", "-o json events")?),
        ] {
            ensure!(!reveals(&text), "{name}: {text}");
        }
        for line in lines {
            let text = site.run_as("desk", &format!("-o json {line}"))?;
            ensure!(text.contains(&id) && !reveals(&text), "{line}: {text}");
        }
        Ok(())
    };
    site.waits(&id, "held after decryption").await?;
    let lines = ["message list".to_owned(), format!("message show {id}"), format!("queue show {id}")];
    check_secrecy(&lines)?;
    site.admin(&["queue", "release", &id]).await?;
    site.cluster.drained(TIMEOUT).await?;
    check_secrecy(&lines[..2])?;

    let facts = ["smime decrypted", "rule office/look: look first", " released it from quarantine"];
    has_all(&site.run_as("admin", &format!("-o table message show {id}"))?, &facts)?;
    has_all(&site.proof("admin", &format!("{id} --decryption"))?, &facts)?;
    let refused = site.proof("desk", &format!("{id} --decryption")).err().context("no refusal")?;
    has_all(&refused.to_string(), &["only a role without limits"])?;
    site.cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn the_recipients_own_copy_verifies_against_its_proof_and_its_receipt() -> Result<()> {
    let site = Site::start().await?;
    let partner = "kind: Domain\nname: b.example\ncertified: accept\n---\n\
                   kind: DkimKey\nname: b.example\nkeys: [{ selector: s1 }]\n---\n\
                   kind: Flow\nname: certified\nrules: [{ name: all, certified: true }]";
    let protection = site.protection("require: ann@b.example", &["ann.pem"])? + &site.signing()?;
    site.apply(&[&team("ann"), partner, &protection]).await?;
    let mut sent = Vec::new();
    for name in ["ann", "kim"] {
        let to = format!("{name}@b.example");
        let id = site.send(SENDER, &[&format!("<{to}>")], &to).await?;
        site.cluster.drained(TIMEOUT).await?;
        let is_own = |mail: &String| mail.contains(&format!("id={id};")) && mail.contains("Subject: Order\r\n");
        let copy = site.received()?.into_iter().find(is_own).context("no copy")?;
        ensure!(copy.contains("pkcs7"), "{copy}");
        fs::write(site.folder.join(name), copy.replace("\r\n", "\n"))?;
        fs::write(site.folder.join(format!("{name}-changed")), copy.replace("Subject: Order", "Subject: Odor"))?;
        site.run_as("admin", &format!("certified evidence {id}-1 --to {name}.json"))?;
        sent.push((name, id));
    }
    site.run_as("admin", "trace keys rotate")?;
    for ((name, id), other) in sent.iter().zip(["kim", "ann"]) {
        site.proof("admin", id)?;
        for command in ["proof verify proof.html".to_owned(), format!("certified verify {name}.json")] {
            site.run_as("admin", &format!("{command} --message {name}"))?;
            for wrong in [other.to_owned(), format!("{name}-changed")] {
                ensure!(site.run_as("admin", &format!("{command} --message {wrong}")).is_err(), "{command} {wrong}");
            }
        }
    }
    site.cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn an_address_that_refuses_its_notice_for_pickup_is_suppressed() -> Result<()> {
    let site = Site::start_with(Cluster::builder().pickup()).await?;
    let submitter = format!("kind: Submitter\nname: {SUBMITTER}\npassword: {PASSWORD}\nsenders: '*'\nsuppress: true");
    let protection = site.protection("require: '*', otherwise: pickup", &["ann.pem"])?;
    site.apply(&[&submitter, &protection]).await?;
    site.cluster.sink.script().add(Rule {
        stage: Stage::Rcpt,
        containing: "gone@b.example".into(),
        act: Action::Reply("550 5.1.1 User unknown".into()),
        times: None,
    });
    site.send(SENDER, &["<gone@b.example>"], "gone@b.example").await?;
    wait::until("the suppression", TIMEOUT, || async {
        let list = site.admin(&["suppression", "list"]).await?;
        let entry = &list["suppressions"][0];
        ensure!(entry["address"] == "gone@b.example" && entry["submitter"] == SUBMITTER, "{list}");
        Ok(())
    })
    .await?;
    site.cluster.pass()
}
