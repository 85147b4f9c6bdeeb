//! The signed trace across two clusters, and the detection of tampering by a host between them.

use std::process::Command;

use anyhow::{Context, Result, ensure};
use sealane_tests::cluster::Cluster;
use sealane_tests::load::{self, ListenerKind, token};
use sealane_tests::policy::{PASSWORD, SERVED, SUBMITTER};
use sealane_tests::{ledger, tools, wait};
use serde_json::Value;

use super::TIMEOUT;

/// A domain that the cluster `there` serves. The cluster `here` reaches it through an untrusted
/// host, which is played by its sink.
const BETWEEN: &str = "between.example";

async fn submit(here: &Cluster, to: &str) -> Result<String> {
    let token = token();
    let target = here.targets(ListenerKind::Submission)[0];
    let mut client = load::connect(target, SUBMITTER, PASSWORD).await?;
    let content = format!("From: bob@client.example\r\nX-Ledger: {token}\r\n\r\nHello\r\n");
    let to = [to.to_owned()];
    let reply = client.transaction("bob@client.example", &to, content.as_bytes()).await?;
    client.quit().await;
    ensure!(reply.code == 250, "{reply}");
    Ok(token)
}

/// Waits until a message has arrived at the cluster's sink, and returns it.
async fn arrived(cluster: &Cluster, token: &str) -> Result<Vec<u8>> {
    wait::until(&format!("{token} in the sink"), TIMEOUT, || async {
        let mut all = cluster.sink.store().list()?.into_iter().filter_map(|one| one.bytes().ok());
        let found = all.find(|bytes| ledger::token(bytes).as_deref() == Some(token));
        found.context("not there")
    })
    .await
}

/// Verifies a message as a third party with the keys of both clusters would. Returns the exit
/// status, and the status of each signed hop.
fn verified(clusters: [&Cluster; 2], message: &[u8]) -> Result<(Option<i32>, Vec<String>)> {
    let folder = tempfile::tempdir()?;
    let file = folder.path().join("letter.eml");
    let keys = folder.path().join("KEYS");
    std::fs::write(&file, message)?;
    let mut lines = Vec::new();
    for cluster in clusters {
        lines.extend(tools::run(cluster.layout.admin().args(["trace", "keys"]))?.stdout);
    }
    std::fs::write(&keys, lines)?;
    let mut verify = Command::new(clusters[0].layout.sealane());
    verify.args(["trace", "verify", "-o", "json", "--keys"]);
    let output = verify.arg(keys).arg(file).output()?;
    let found: Value = serde_json::from_slice(&output.stdout)?;
    let signed = found["hops"].as_array().context("hops")?.iter().filter(|hop| hop["signer"] != "");
    let describe = |hop: &Value| {
        let signer = hop["signer"].as_str()?.split('/').next()?;
        Some(format!("{signer}: {}", hop["status"].as_str()?))
    };
    Ok((output.status.code(), signed.filter_map(describe).collect()))
}

/// Extracts the statement from the page of `sealane message proof`, and verifies it with openssl as
/// the page instructs.
fn signed_statement(cluster: &Cluster, id: &str) -> Result<String> {
    let folder = tempfile::tempdir()?;
    let file = |name: &str| folder.path().join(name);
    let mut proof = cluster.layout.admin();
    proof.args(["message", "proof", id, "--to"]);
    tools::run(proof.arg(file("proof.html")))?;
    let page = std::fs::read_to_string(file("proof.html"))?;
    for link in page.split("<a download=\"").skip(1) {
        let (name, rest) = link.split_once('"').context("name of a file")?;
        let bytes = rest.split([',', '"']).nth(2).context("content of a file")?;
        std::fs::write(file(name), data_encoding::BASE64.decode(bytes.as_bytes())?)?;
    }
    let how = "pkeyutl -verify -pubin -inkey key.pem -rawin -in statement.txt -sigfile signature.bin";
    let mut openssl = Command::new("openssl");
    tools::run(openssl.args(how.split(' ')).current_dir(folder.path()))?;
    Ok(std::fs::read_to_string(file("statement.txt"))?)
}

pub(super) async fn a_message_through_two_clusters_verifies_with_two_keys(
    here: &Cluster,
    there: &Cluster,
) -> Result<()> {
    // Retry, because a relay accepts mail before it has its signing key.
    wait::until("two signatures", TIMEOUT, || async {
        let token = submit(here, &format!("ann@{SERVED}")).await?;
        let found = verified([here, there], &arrived(there, &token).await?)?;
        let both = ["there: verified", "here: verified"].map(str::to_owned);
        ensure!(found == (Some(0), both.to_vec()), "{found:?}");
        Ok(())
    })
    .await
}

/// The intermediate host first offers no TLS, so the mail is deferred and the record gives the
/// reason. Then the host accepts the message over TLS, alters its trace, and passes it on.
pub(super) async fn tampering_by_an_intermediate_host_is_detected(here: &Cluster, there: &Cluster) -> Result<()> {
    let domain = format!(
        "kind: Domain\nname: {BETWEEN}\nrecipients: any\n---\n\
         kind: Access\nname: hosts\nrules: [{{ name: between, to: \"@{BETWEEN}\", then: accept }}]\n"
    );
    there.apply_policy(&domain).await?;
    here.sink.script().offer_starttls(false);
    let to = format!("ann@{BETWEEN}");
    let token = submit(here, &to).await?;
    let refused = |shown: &Value| {
        let attempt = &shown["notDelivered"][0];
        let text = attempt["reply"]["text"].as_str().unwrap_or_default();
        text.contains("STARTTLS") && attempt["reply"]["tlsRow"] != ""
    };
    let id = wait::until("an attempt without STARTTLS", TIMEOUT, || async {
        let list = here.admin_json(&["queue", "list"]).await?;
        let id = list["messages"][0]["id"].as_str().context("id")?;
        let shown = here.admin_json(&["trace", "show", id]).await?;
        ensure!(refused(&shown), "{shown}");
        Ok(id.to_owned())
    })
    .await?;
    here.sink.script().clear();
    let taken = String::from_utf8(arrived(here, &token).await?)?;
    // The failed attempt stays visible after the delivery.
    let shown = wait::until("the delivery", TIMEOUT, || async {
        let shown = here.admin_json(&["trace", "show", &id]).await?;
        ensure!(shown["recipients"][0]["state"] == "delivered", "{shown}");
        Ok(shown)
    });
    let shown = shown.await?;
    ensure!(refused(&shown), "{shown}");
    let signed = signed_statement(here, &id)?;
    let downgrade = |line: &str| line.starts_with("attempt-reply: ") && line.contains("STARTTLS");
    ensure!(signed.lines().any(downgrade), "{signed}");
    for line in ["\nstate: delivered\n", "\nattempt-tls-decision: "] {
        ensure!(signed.contains(line), "{signed}");
    }

    let changed = taken.replacen("in=submission", "in=submissions", 1);
    ensure!(changed != taken, "{taken}");
    let mut client = load::connect(there.targets(ListenerKind::Mx)[0], "", "").await?;
    let reply = client.transaction("bob@client.example", &[to], changed.as_bytes()).await?;
    client.quit().await;
    ensure!(reply.code == 250, "{reply}");
    let passed_on = String::from_utf8(arrived(there, &token).await?)?;
    let found = verified([here, there], passed_on.as_bytes())?;
    let expected = ["there: verified", "here: broken"].map(str::to_owned);
    ensure!(found == (Some(1), expected.to_vec()), "{found:?}");
    let (_, field) = passed_on.split_once("Relay-Trace:").context("field")?;
    let mut tags = field.split(';').map(str::trim);
    let id = tags.find_map(|tag| tag.strip_prefix("id=")).context("id")?;
    let signed = signed_statement(there, id)?;
    ensure!(signed.contains("\naccess-rule: hosts/between\n"), "{signed}");
    Ok(())
}
