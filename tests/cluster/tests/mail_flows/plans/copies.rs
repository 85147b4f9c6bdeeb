//! A copy is delivered or held, because nobody gets its bounce.
use super::*;
use sealane_tests::sink::{Action, Rule, Sink, SinkConfig, Stage};

#[tokio::test(flavor = "multi_thread")]
async fn a_copy_without_a_key_is_held_until_there_is_one() -> Result<()> {
    let site = Site::start().await?;
    let archive = "kind: Flow\nname: archive\nrules: [{ name: all, listener: submission, copyTo: vault@b.example }]";
    site.apply(&[archive, &site.protection("require: '*'", &["ann.pem"])?]).await?;
    let id = site.send(SENDER, &["<ann@b.example>"], "ann@b.example").await?;
    let copy = site.waits(&id, "this copy cannot be delivered").await?;
    ensure!(copy["state"] == "held" && copy["mailbox"] == "vault@b.example", "{copy}");
    let doctor = site.cluster.layout.admin().arg("doctor").output()?.stdout;
    let doctor = String::from_utf8_lossy(&doctor);
    ensure!(doctor.contains(&format!("sealane queue release {id}")), "{doctor}");

    site.apply(&[&site.protection("require: '*'", &["ann.pem", "vault.pem"])?]).await?;
    site.admin(&["queue", "release", &id]).await?;
    let found = site.deliveries(&id).await?;
    ensure!(found == ["ann: ann", "vault: vault"], "{found:?}");
    site.cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_copy_that_its_archive_cannot_take_is_held() -> Result<()> {
    let site = Site::start().await?;
    let archive = Sink::start(SinkConfig::at("127.0.0.1:0".parse()?, site.folder.join("archive"))).await?;
    archive.script().add(Rule {
        stage: Stage::Dot,
        containing: String::new(),
        act: Action::Reply("552 5.2.2 The archive is full".into()),
        times: None,
    });
    let policy = format!(
        "kind: Flow\nname: archive\nrules: [{{ name: all, listener: submission, copyTo: vault@c.example }}]\n---\n\
         kind: Destination\nname: c.example\nroute: '{}'",
        archive.address()
    );
    site.apply(&[&policy]).await?;
    let target = site.cluster.targets(ListenerKind::Submission)[0];
    let mut client = load::connect(target, SUBMITTER, PASSWORD).await?;
    let mut ids = Vec::new();
    for (parameter, author, cause) in [
        ("RET=FULL", "Order", "The archive is full"),
        ("SMTPUTF8", "Gr\u{fc}\u{df}e", "SMTPUTF8"),
        ("REQUIRETLS", "Order", "certificate"),
    ] {
        client.command_expecting(&format!("MAIL FROM:<{SENDER}> {parameter}"), 250).await?;
        client.command_expecting("RCPT TO:<ann@b.example>", 250).await?;
        client.command_expecting("DATA", 354).await?;
        let content = format!("From: {author}@shop.example\r\n\r\n{TEXT}.\r\n");
        client.send(content.as_bytes()).await?;
        let reply = client.reply().await?.to_string();
        let id = reply.split_whitespace().last().context("an id")?;
        let copy = site.waits(id, "this copy cannot be delivered").await?;
        ensure!(copy["reason"].to_string().contains(cause), "{copy}");
        let route = format!("{} (Destination/c.example: route)", archive.address());
        let plan = &copy["plan"];
        ensure!(plan["copy"] == true && plan["route"] == route && plan["bounceTo"] == "", "{plan}");
        ids.push(id.to_owned());
    }
    let doctor = site.cluster.layout.admin().arg("doctor").output()?.stdout;
    let doctor = String::from_utf8_lossy(&doctor);
    ensure!(ids.iter().all(|id| doctor.contains(&format!("queue release {id}"))), "{doctor}");

    archive.script().clear();
    site.admin(&["queue", "release", &ids[0]]).await?;
    wait::until("the copy", TIMEOUT, || async {
        ensure!(archive.store().list()?.len() == 1);
        Ok(())
    })
    .await?;
    site.cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_copy_that_nobody_picks_up_is_held_and_sent_once_it_has_a_key() -> Result<()> {
    let site = Site::start_with(Cluster::builder().pickup()).await?;
    let archive =
        "kind: Flow\nname: archive\nrules: [{ name: all, listener: submission, copyTo: vault@b.example, hold: later }]";
    let protection = |keys| site.protection("require: '*', otherwise: pickup", keys);
    let lifetime = |time| format!("kind: Destination\nname: b.example\nretry: {{ delays: [1s], lifetime: {time} }}");
    site.apply(&[archive, &protection(&["ann.pem"])?, &lifetime("1h")]).await?;
    let id = site.send(SENDER, &["<ann@b.example>"], "ann@b.example").await?;

    // The short lifetime is in force only while the link gets its deadline.
    site.apply(&[&lifetime("25s")]).await?;
    site.admin(&["queue", "release", &id]).await?;
    site.waits(&id, "can open it until").await?;
    site.apply(&[&protection(&["ann.pem", "vault.pem"])?, &lifetime("1h")]).await?;
    site.waits(&id, "this copy cannot be delivered").await?;

    site.admin(&["queue", "release", &id]).await?;
    let found = site.deliveries(&id).await?;
    ensure!(found.iter().any(|one| one == "vault: vault"), "{found:?}");
    site.cluster.pass()
}
