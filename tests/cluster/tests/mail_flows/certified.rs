//! A certified message, from its submission to a receipt that a third party verifies.
pub(super) mod dead_ends;
pub(super) mod people;
mod signed_replies;

use super::*;
use serde_json::Value;

const PARTNER: &str = "partner.example";
const VERIFIER_SCRIPT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../proto/mail/evidence/tests/certified.py");

#[tokio::test(flavor = "multi_thread")]
async fn a_domain_accepts_certified_mail_and_a_third_party_verifies_the_receipt() -> Result<()> {
    let cluster = Cluster::builder().control_planes(1).relays(1).delays("[1s]").start().await?;
    cluster
        .apply_policy(&format!(
            "kind: Domain\nname: {PARTNER}\nrecipients: any\ncertified: accept\n---\n\
             kind: DkimKey\nname: {PARTNER}\nkeys: [{{ selector: s1 }}]\n"
        ))
        .await?;
    let token = load::token();
    let from = format!("alice@{SERVED}");
    let to = format!("bob@{PARTNER}");
    let content = format!(
        "{}From: {from}\r\nSubject: Contract\r\nCertified-Delivery: request\r\nX-Ledger: {token}\r\n\r\nI agree.\r\n",
        complete(&token)
    );
    let target = cluster.targets(ListenerKind::Submission)[0];
    let mut client = load::connect(target, SUBMITTER, PASSWORD).await?;
    let reply = client.transaction(&from, std::slice::from_ref(&to), content.as_bytes()).await?;
    ensure!(reply.code == 250, "{reply}");
    client.quit().await;

    let letter = arrived(&cluster, &token).await?.bytes()?;
    let receipt = wait::until("the receipt", TIMEOUT, || async {
        let mut mails = cluster
            .sink
            .store()
            .list()?
            .into_iter()
            .filter_map(|mail| String::from_utf8(mail.bytes().ok()?.to_vec()).ok());
        mails.find(|mail| mail.contains("\r\nSubject: Receipt: ")).context("not there")
    })
    .await?;
    ensure!(receipt.contains(&format!("\r\nTo: {from}\r\n")), "{receipt}");
    let plain = cluster.sink.store().list()?.into_iter().filter(|mail| {
        let text = mail.bytes().map(|o| String::from_utf8_lossy(&o).into_owned());
        text.is_ok_and(|text| text.contains("I agree."))
    });
    ensure!(plain.count() == 1, "the offer shows the message");

    let list = cluster.admin_json(&["certified", "list"]).await?;
    let delivery = &list["deliveries"][0];
    ensure!(delivery["state"] == "accepted" && delivery["to"] == to, "{list}");
    let folder = tempfile::tempdir()?;
    let file = |name: &str| folder.path().join(name);
    std::fs::write(file("letter.eml"), &letter)?;
    let keys = tools::run(cluster.layout.admin().args(["trace", "keys"]))?;
    std::fs::write(file("KEYS"), keys.stdout)?;
    let tx = delivery["tx"].as_str().context("tx")?;
    let mut evidence = cluster.layout.admin();
    evidence.args(["certified", "evidence", tx, "--out"]);
    tools::run(evidence.arg(file("receipt.json")))?;

    let mut alone = Command::new("unshare");
    alone.args(["--map-root-user", "--net"]);
    alone.arg(cluster.layout.sealane());
    alone.args(["certified", "verify", "-o", "json", "--keys"]);
    alone.arg(file("KEYS")).arg("--message").arg(file("letter.eml"));
    let verified = tools::run(alone.arg(file("receipt.json")))?;
    let verified: Value = serde_json::from_slice(&verified.stdout)?;
    ensure!(verified["outcome"] == "received" && verified["messageMatches"] == true, "{verified}");
    let mut verifier = Command::new("python3");
    verifier.arg(VERIFIER_SCRIPT);
    tools::run(verifier.args(["receipt.json", "KEYS", "letter.eml"].map(file)))?;
    cluster.pass()
}
