//! The mails that the cluster writes follow the `letters` of the sender's Domain.

use super::pickup::{SENDER, gets, submit};
use super::*;

#[tokio::test(flavor = "multi_thread")]
async fn a_bounce_has_the_name_and_the_text_of_the_senders_organisation() -> Result<()> {
    let builder = Cluster::builder().control_planes(1).relays(1);
    let cluster = builder.start().await?;
    let domain = format!(
        "kind: Domain\nname: {SERVED}\nrecipients: any\n\
         letters: {{ organisation: Beispielbank, texts: {{ bounce: Durchwahl-100 }} }}\n"
    );
    cluster.apply_policy_and_wait(&domain).await?;
    let unknown = "gone@far.example";
    cluster.sink.script().add(Rule {
        stage: Stage::Rcpt,
        containing: unknown.to_owned(),
        act: Action::Reply("550 5.1.1 User unknown".to_owned()),
        times: None,
    });
    submit(&cluster, &[unknown], "\r\nText\r\n").await?;
    gets(&cluster, SENDER, "Undelivered Mail", "Durchwahl-100").await?;
    let bounce = cluster.sink.store().list()?.pop().context("no bounce")?;
    let bounce = String::from_utf8(bounce.bytes()?)?;
    ensure!(bounce.contains("Beispielbank"), "{bounce}");
    cluster.pass()
}
