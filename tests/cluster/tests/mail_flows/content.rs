//! Mail that has to be signed or encrypted, from a client to the next hop.
use std::fs;
use std::net::SocketAddr;

use anyhow::{Context, Result, ensure};
use sealane_tests::cluster::Cluster;
use sealane_tests::policy::SERVED;
use sealane_tests::smtp::{Client, Reply};
use sealane_tests::{ledger, load, wait};
use serde_json::Value;

use super::protected::{certify_clerk, openssl};
use super::{TIMEOUT, arrived};

const KEYS: &str = include_str!("../../../../proto/mail/content/src/tests/openpgp/keys.asc");
const SIGNED: &str = include_str!("../../../../proto/mail/content/src/tests/openpgp/cleartext.asc");

#[tokio::test(flavor = "multi_thread")]
async fn a_domain_gets_signed_mail_only_and_byte_for_byte() -> Result<()> {
    let cluster = Cluster::builder().control_planes(1).relays(1).start().await?;
    let keys = KEYS.replace('\n', "\n    ");
    cluster
        .apply_policy(&format!(
            "kind: Content\nname: court\nto: '@{SERVED}'\nsigned: openpgp\ntrust:\n  openpgpKeys: |\n    {keys}\n"
        ))
        .await?;
    let relay = cluster.layout.relays[0].mx;
    let damaged = SIGNED.replace("Dear", "dear");
    // The policy takes a moment to reach the relay.
    wait::until("the rule at the relay", TIMEOUT, || async {
        let (_, reply) = offer(relay, "Dear court\n").await?;
        ensure!(reply.is(550, "5.7.1"), "{reply}");
        Ok(())
    })
    .await?;
    let (damaged, reply) = offer(relay, &damaged).await?;
    ensure!(reply.is(550, "5.7.7"), "{reply}");
    let (message, reply) = offer(relay, SIGNED).await?;
    ensure!(reply.code == 250, "{reply}");
    let token = ledger::token(&message).context("no token")?;
    let bytes = arrived(&cluster, &token).await?.bytes()?;
    ensure!(bytes.ends_with(&message), "it was changed");

    // The command line reaches the same results as the relay.
    let folder = tempfile::tempdir()?;
    let folder = folder.path();
    fs::write(folder.join("keys"), KEYS)?;
    for (mail, status, signed) in [(&bytes, 0, "pass"), (&damaged, 1, "fail")] {
        fs::write(folder.join("mail"), mail)?;
        let mut check = cluster.layout.admin();
        check.args(["content", "check", "mail", "--keys", "keys", "-o", "json"]);
        let output = check.current_dir(folder).output()?;
        ensure!(output.status.code() == Some(status), "{output:?}");
        let found: Value = serde_json::from_slice(&output.stdout)?;
        ensure!(found["protections"][0]["signed"] == signed, "{found}");
    }

    // Repeat the check with a rule that requires encryption.
    cluster.apply_policy(&format!("kind: Content\nname: court\nto: '@{SERVED}'\nencrypted: smime\n")).await?;
    wait::until("the new rule at the relay", TIMEOUT, || async {
        let (_, reply) = offer(relay, "Dear court\n").await?;
        let is_named = reply.text().contains("has to be encrypted with S/MIME");
        ensure!(reply.is(550, "5.7.1") && is_named, "{reply}");
        Ok(())
    })
    .await?;
    certify_clerk(folder)?;
    fs::write(folder.join("text"), "\nDear court\n")?;
    openssl(folder, "cms -encrypt -aes256 -in text -out mail certificate")?;
    let (message, reply) = offer_entity(relay, &fs::read_to_string(folder.join("mail"))?).await?;
    ensure!(reply.code == 250, "{reply}");
    let token = ledger::token(&message).context("no token")?;
    let bytes = arrived(&cluster, &token).await?.bytes()?;
    ensure!(bytes.ends_with(&message), "it was changed");
    cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn unsigned_mail_is_held_with_its_reason_until_an_operator_releases_it() -> Result<()> {
    let cluster = Cluster::builder().control_planes(1).relays(1).start().await?;
    let keys = KEYS.replace('\n', "\n    ");
    let rule = format!(
        "kind: Content\nname: court\nto: '@{SERVED}'\nsigned: openpgp\notherwise: hold\n\
         trust:\n  openpgpKeys: |\n    {keys}\n"
    );
    let file = cluster.layout.root.join("held.yaml");
    fs::write(&file, rule)?;
    let file = file.to_str().context("a name in UTF-8")?;
    cluster.admin_json(&["policy", "apply", "--wait", "-f", file]).await?;
    let (message, reply) = offer(cluster.layout.relays[0].mx, "Dear court\n").await?;
    ensure!(reply.code == 250, "{reply}");
    let list = cluster.admin_json(&["queue", "list"]).await?;
    let at = |place: &str| list.pointer(place).and_then(Value::as_str);
    ensure!(at("/messages/0/recipients/0/state") == Some("held"), "{list}");
    let reason = at("/messages/0/recipients/0/reason");
    let expected = "held by rule court: not signed with OpenPGP";
    ensure!(reason == Some(expected), "{list}");
    let id = at("/messages/0/id").context("an id")?;
    let shown = cluster.admin_json(&["message", "show", id]).await?;
    let found = &shown["messages"][0]["entry"]["content"][0];
    ensure!(found["rule"] == "court" && found["signed"] == "none", "{shown}");
    cluster.admin_json(&["queue", "release", id]).await?;
    let token = ledger::token(&message).context("no token")?;
    let bytes = arrived(&cluster, &token).await?.bytes()?;
    ensure!(bytes.ends_with(&message), "it was changed");
    cluster.pass()
}

/// Sends `text` from an address that [`KEYS`] covers. Returns the message sent and the last reply.
async fn offer(relay: SocketAddr, text: &str) -> Result<(Vec<u8>, Reply)> {
    offer_entity(relay, &format!("\n{text}")).await
}

/// Like [`offer`], but for a MIME entity with its own header fields. Its lines end in LF.
pub(super) async fn offer_entity(relay: SocketAddr, entity: &str) -> Result<(Vec<u8>, Reply)> {
    let (mut client, _) = Client::starttls(relay).await?;
    client.command("EHLO client.example").await?;
    let token = load::token();
    let fields = format!("From: <ed25519@law.example>\nX-Ledger: {token}\n");
    let message = format!("{fields}{entity}").replace('\n', "\r\n").into_bytes();
    let to = [format!("clerk@{SERVED}")];
    let reply = client.transaction("x@law.example", &to, &message).await?;
    client.quit().await;
    Ok((message, reply))
}
