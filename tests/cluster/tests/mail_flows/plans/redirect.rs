//! `redirectTo` keeps mail from its recipients, and keeps the protection that they are owed.
use super::*;

#[tokio::test(flavor = "multi_thread")]
async fn redirected_mail_reaches_only_its_target_and_keeps_its_protection() -> Result<()> {
    let site = Site::start().await?;
    let rules = "kind: Flow\nname: staging\nrules:\n  - { name: all, redirectTo: bob@b.example }\n  \
                 - { name: archive, listener: submission, to: kim@c.example, copyTo: vault@b.example }";
    let protection =
        site.protection("require: [ann@b.example, vault@b.example]", &["ann.pem", "bob.pem", "vault.pem"])?;
    site.apply(&[rules, &protection]).await?;
    for (recipients, expected) in [
        (&["<eve@c.example> NOTIFY=SUCCESS ORCPT=rfc822;eve@c.example", "<blind@c.example>"][..], "bob: anybody"),
        (&["<eve@c.example>", "<ann@b.example>"], "bob: bob"),
        (&["<kim@c.example>"], "bob: bob"),
    ] {
        let id = site.send(SENDER, recipients, "eve@c.example").await?;
        let found = site.deliveries(&id).await?;
        ensure!(found == [expected], "{recipients:?}: {found:?}");
        let shown = site.admin(&["message", "show", &id]).await?["messages"][0]["recipients"].to_string();
        ensure!(shown.contains("bob@b.example") && !shown.contains("@c.example"), "{shown}");
        let proof = site.proof("admin", &id)?;
        ensure!(proof.contains("\nredirected-by: staging/all\n"), "{proof}");
        ensure!(proof.contains("bob@b.example") && !proof.contains("@c.example") && !proof.contains("ann@"), "{proof}");
    }
    let all = site.cluster.sink.store().list()?;
    let has_field = |text: &str| text.contains("X-Original-Recipients: eve@c.example,\r\n blind@c.example\r\n");
    ensure!(
        all.len() == 3 && all.iter().flat_map(|mail| mail.bytes()).any(|b| has_field(&String::from_utf8_lossy(&b)))
    );
    site.cluster.pass()
}
