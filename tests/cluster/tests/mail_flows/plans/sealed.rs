//! Encryption hides nothing from rules, and the offer of a certified message nothing from encryption.
use super::*;

impl Site {
    /// Returns the texts that the next hop has received.
    pub(super) fn received(&self) -> Result<Vec<String>> {
        self.cluster.sink.store().list()?.into_iter().map(|mail| Ok(String::from_utf8(mail.bytes()?)?)).collect()
    }

    /// Sends the shop an encrypted message from outside, and returns its id.
    pub(super) async fn send_encrypted(&self, inner_subject: &str) -> Result<String> {
        let inner = format!("Subject: {inner_subject}\r\nContent-Type: text/plain\r\n\r\n{TEXT}");
        fs::write(self.folder.join("inner"), inner)?;
        let command = "cms -encrypt -aes256 -in inner -out outer -from eve@c.example -subject Hello shop.pem";
        openssl(&self.folder, command)?;
        let content = fs::read_to_string(self.folder.join("outer"))?.replace('\n', "\r\n");
        let target = self.cluster.targets(ListenerKind::Mx)[0];
        let mut client = load::connect(target, "", "").await?;
        let to = [SENDER.to_owned()];
        let reply = client.transaction("eve@c.example", &to, content.as_bytes()).await?.to_string();
        ensure!(reply.starts_with("250"), "{reply}");
        Ok(reply.split_whitespace().last().context("an id")?.to_owned())
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn mail_that_a_rule_holds_after_decryption_causes_no_bounce() -> Result<()> {
    let site = Site::start().await?;
    let certificate = site.pem(&["shop.pem"])?;
    let key = site.pem(&["shop.key"])?;
    let protection = format!(
        "kind: Protection\nname: shop.example\ndecrypt: true\n\
         sign: {{ smime: {{ certificate: {certificate}, key: {key} }} }}"
    );
    let rules = "kind: Flow\nname: office\nrules:\n\
                 - { name: external, client: 127.0.0.0/8, subjectPrefix: '[EXTERN] ' }\n\
                 - { name: look, if: \"subject.contains('wire transfer')\", hold: look first }";
    site.apply(&[&team("ann"), &protection, rules]).await?;
    let id = site.send_encrypted("Wire transfer").await?;
    let held = site.waits(&id, "held after decryption").await?;
    ensure!(held["reason"].as_str().is_some_and(|r| r.ends_with("look first")), "{held}");
    let doctor = site.cluster.layout.admin().arg("doctor").output()?.stdout;
    let doctor = String::from_utf8_lossy(&doctor);
    ensure!(doctor.contains(&format!("queue release {id}")), "{doctor}");
    site.admin(&["queue", "release", "--all"]).await?;
    wait::until("a second verdict", TIMEOUT, || async {
        let held = site.waits(&id, "held after decryption").await?;
        ensure!(held["attempts"] == 2 && held["plan"]["bounceTo"] == "", "{held}");
        Ok(())
    })
    .await?;
    site.admin(&["queue", "release", &id]).await?;
    site.cluster.drained(TIMEOUT).await?;

    let sink = site.cluster.sink.address();
    let short =
        format!("kind: Destination\nname: shop.example\nroute: '{sink}'\nretry: {{ delays: [1s], lifetime: 5s }}");
    site.apply(&[&short]).await?;
    let id = site.send_encrypted("Another wire transfer").await?;
    site.cluster.drained(TIMEOUT).await?;
    let history = site.admin(&["message", "show", &id]).await?.to_string();
    ensure!(history.contains("look first"), "{history}");
    let received = site.received()?;
    let is_released = |mail: &String| mail.contains("Subject: [EXTERN] Wire transfer\r\n") && mail.contains(TEXT);
    ensure!(matches!(&received[..], [mail] if is_released(mail)), "{received:?}");
    site.cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn the_copy_in_a_certified_offer_is_encrypted_for_its_recipient() -> Result<()> {
    let site = Site::start().await?;
    let partner = "kind: Domain\nname: b.example\ncertified: accept\n---\n\
                   kind: DkimKey\nname: b.example\nkeys: [{ selector: s1 }]\n---\n\
                   kind: Flow\nname: certified\nrules: [{ name: all, certified: true }]";
    let protection = site.protection("require: '*'", &["ann.pem", "bob.pem"])?;
    site.apply(&[&team("ann"), partner, &protection]).await?;
    let both = ["<ann@b.example>", "<bob@b.example>"];
    site.send(SENDER, &both, "ann@b.example").await?;
    site.cluster.drained(TIMEOUT).await?;
    let received = site.received()?;
    ensure!(!received.iter().any(|mail| mail.contains(TEXT)));

    let list = site.admin(&["certified", "list"]).await?;
    let deliveries = list["deliveries"].as_array().context("deliveries")?;
    ensure!(deliveries.len() == 2, "{list}");
    for delivery in deliveries {
        let tx = delivery["tx"].as_str().context("tx")?;
        let is_offer = |mail: &&String| mail.contains(tx) && mail.contains("Certified-Offer-Token");
        let offer = received.iter().find(is_offer).context("no offer")?;
        fs::write(site.folder.join("offer"), offer)?;
        let sealane = |arguments: &[&str]| {
            let mut command = site.cluster.layout.admin();
            tools::run(command.current_dir(&site.folder).arg("certified").args(arguments))
        };
        sealane(&["evidence", tx, "--to", tx])?;
        fs::write(site.folder.join("copy"), sealane(&["open", "offer", "--proof", tx])?.stdout)?;
        for name in ["ann", "bob"] {
            let command = format!("cms -decrypt -in copy -recip {name}.pem -inkey {name}.key -out open");
            let can_read =
                openssl(&site.folder, &command).is_ok() && fs::read_to_string(site.folder.join("open"))?.contains(TEXT);
            ensure!(can_read == (delivery["to"] == format!("{name}@b.example")), "{name}: {delivery}");
        }
    }
    site.cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_refused_letter_is_not_shown_to_a_recipient_who_is_owed_encryption() -> Result<()> {
    use crate::mail_flows::pickup::{Visitor, expect, gets};
    let site = Site::start_with(Cluster::builder().pickup()).await?;
    let certify = "kind: Flow\nname: certified\nrules: [{ name: all, certified: true }]";
    let fields = "require: ann@b.example, prefer: [bob@b.example, kim@b.example]";
    let protection = site.protection(fields, &["ann.pem", "bob.pem"])?;
    site.apply(&[&team("ann"), certify, &protection]).await?;
    let cluster = &site.cluster;
    for (to, has_key) in [("ann@b.example", true), ("bob@b.example", true), ("kim@b.example", false)] {
        site.send(SENDER, &[&format!("<{to}>")], to).await?;
        let visitor = Visitor::new(cluster, to).await?;
        let code = visitor.code(cluster).await?;
        cluster.sink.script().add(Rule {
            stage: Stage::Dot,
            containing: to.into(),
            act: Action::Reply("550 5.6.0 content refused".into()),
            times: Some(1),
        });
        visitor.press(cluster, "accept", &code)?;
        if has_key {
            gets(cluster, SENDER, "Certified message accepted, but not", to).await?;
            expect(&visitor.press(cluster, "open", &code)?, "is accepted")?;
        } else {
            gets(cluster, to, "Protected message", "You have accepted").await?;
            expect(&visitor.press(cluster, "open", &code)?, TEXT.trim())?;
        }
    }
    site.cluster.pass()
}
