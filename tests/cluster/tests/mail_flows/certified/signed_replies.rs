//! Signed answers that do not lead straight to a delivery.
use super::people::{KeyFolder, field, mail, policy, send};
use super::*;
use crate::mail_flows::pickup::{SENDER, expect, gets, mails, proof, submit};
use sealane_tests::links::LinkFault;

const ANN: &str = "ann@people.example";

fn count(cluster: &Cluster, to: &str, subject: &str) -> Result<usize> {
    let all = mails(cluster, to)?;
    Ok(all.iter().filter(|(s, _)| s.starts_with(subject)).count())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_signed_answer_needs_in_reply_to_and_waits_during_a_hold() -> Result<()> {
    let folder = KeyFolder::new()?;
    let builder = Cluster::builder().control_planes(1).relays(1).pickup();
    let cluster = builder.delays("[1s]").start().await?;
    policy(&cluster, &folder).await?;
    let content = "Certified-Delivery: signature\r\n\r\nI agree.\r\n";
    submit(&cluster, &[ANN], content).await?;
    let offer = mail(&cluster, ANN, "\r\nCertified-Offer: ").await?;
    let answer = async |subject: &str, fields: &str, signer: &str, quoted: &str| {
        let signed = folder.smime(signer, quoted)?;
        let reply = format!("From: {ANN}\r\nSubject: {subject}\r\n{fields}{signed}");
        send(&cluster, ANN, SENDER, &reply).await?;
        gets(&cluster, SENDER, subject, "").await
    };

    // Only the last two show that their author is the recipient, or has seen the offer.
    let nothing = "charset=utf-8\r\n\r\n";
    answer("Forged", "", "ben", nothing).await?;
    answer("New mail", "", "ann", nothing).await?;
    answer("Forward", "", "ann", &offer).await?;
    gets(&cluster, ANN, "Your answer does not count", "In-Reply-To").await?;
    let id = wait::until("the delivery of the explanations", TIMEOUT, || async {
        let list = cluster.admin_json(&["queue", "list"]).await?;
        ensure!(list["totalWaiting"] == 1, "{list}");
        Ok(list["messages"][0]["id"].as_str().context("id")?.to_owned())
    })
    .await?;
    ensure!(count(&cluster, ANN, "Your answer does not count")? == 2);

    let hold = ["queue", "hold", "--reason", "review", &id];
    cluster.admin_json(&hold).await?;
    let offer_id = field(&offer, "Message-ID").context("Message-ID")?;
    let threaded = format!("In-Reply-To: {offer_id}\r\n");
    answer("Reply", &threaded, "ann", &offer).await?;
    let list = cluster.admin_json(&["certified", "list"]).await?;
    ensure!(list["deliveries"][0]["state"] == "offered", "{list}");

    // This offer has no link at which the refused message could be read.
    cluster.sink.script().add(Rule {
        stage: Stage::Dot,
        containing: ANN.to_owned(),
        act: Action::Reply("550 5.6.0 content refused".to_owned()),
        times: None,
    });
    cluster.admin_json(&["queue", "release", &id]).await?;
    gets(&cluster, SENDER, "Receipt: ", "--roots roots.pem").await?;
    gets(&cluster, SENDER, "Certified message accepted, but not", ANN).await?;
    cluster.drained(TIMEOUT).await?;
    ensure!(count(&cluster, SENDER, "Receipt: ")? == 1);
    expect(&proof(&cluster, &id)?, ": accepted, not delivered</h1>")?;
    cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn an_answer_counts_although_the_first_node_has_missed_its_offer() -> Result<()> {
    let folder = KeyFolder::new()?;
    let builder = Cluster::builder().relays(1).links();
    let mut cluster = builder.delays("[1s]").start().await?;
    policy(&cluster, &folder).await?;
    let links = cluster.links.as_ref().context("links")?;
    for other in ["control-plane-2", "control-plane-3"] {
        links.set("control-plane-1", other, LinkFault::Cut);
        links.set(other, "control-plane-1", LinkFault::Cut);
    }
    let content = "Certified-Delivery: request\r\n\r\nI agree.\r\n";
    wait::until("a 250", TIMEOUT, || submit(&cluster, &[ANN], content)).await?;
    let offer = mail(&cluster, ANN, "\r\nCertified-Offer: ").await?;

    // A new relay asks the first node first.
    cluster.kill("relay-node-1")?;
    cluster.start("relay-node-1")?;
    cluster.ready("relay-node-1", TIMEOUT).await?;
    let offer_id = field(&offer, "Message-ID").context("Message-ID")?;
    let signed = folder.smime("ann", &offer)?;
    let reply = format!("From: {ANN}\r\nSubject: Reply\r\nIn-Reply-To: {offer_id}\r\n{signed}");
    wait::until("a 250", TIMEOUT, || send(&cluster, ANN, SENDER, &reply)).await?;
    gets(&cluster, SENDER, "Receipt: ", "").await?;
    cluster.pass()
}
