//! Forwarding with SRS, from the secret that the control plane generates to the returning bounce.
use super::*;

const EVE: &str = "eve@client.example";

/// Waits until the queue is empty, and returns the sender of each delivery to `recipient`.
async fn senders(cluster: &Cluster, recipient: &str) -> Result<Vec<String>> {
    cluster.drained(TIMEOUT).await?;
    let envelopes = cluster.sink.store().list()?.into_iter().map(|m| m.envelope);
    let matching = envelopes.filter(|envelope| envelope.recipients == [recipient]);
    Ok(matching.map(|envelope| envelope.reverse_path).collect())
}

#[tokio::test(flavor = "multi_thread")]
async fn bounces_of_forwarded_mail_reach_the_original_sender() -> Result<()> {
    let builder = Cluster::builder().control_planes(1).relays(2);
    let cluster = builder.start().await?;
    let ann = format!("ann@{SERVED}");
    let domain = format!(
        "kind: Domain\nname: {SERVED}\nsrs: true\n\
         aliases: {{ team: [{ann}, bob@far.example, gone@far.example] }}\n"
    );
    let file = cluster.layout.root.join("srs.yaml");
    std::fs::write(&file, domain)?;
    let file = file.to_str().context("a path")?;
    let apply = ["policy", "apply", "--wait", "-f", file];
    let first = cluster.admin_json(&apply).await?;
    cluster.sink.script().add(Rule {
        stage: Stage::Rcpt,
        containing: "gone@".to_owned(),
        act: Action::Reply("550 5.1.1 no such user".to_owned()),
        times: None,
    });
    let send = async |relay: usize, from: &str, to: String| {
        let mut client = load::connect(cluster.targets(ListenerKind::Mx)[relay], "", "").await?;
        let content = b"Subject: x\r\n\r\nx\r\n";
        anyhow::Ok(client.transaction(from, &[to], content).await?.code)
    };

    ensure!(send(0, EVE, format!("team@{SERVED}")).await? == 250);
    ensure!(senders(&cluster, &ann).await? == [EVE]);
    ensure!(senders(&cluster, EVE).await? == [""], "our own DSN");
    let srs = senders(&cluster, "bob@far.example").await?.concat();
    let end = format!("=client.example=eve@{SERVED}");
    ensure!(srs.starts_with("SRS0=") && srs.ends_with(&end), "{srs}");

    // The secret survives another apply, and both relays have it.
    let second = cluster.admin_json(&apply).await?;
    ensure!(second["revision"] == first["revision"], "{second}");
    for relay in 0..2 {
        ensure!(send(relay, "", srs.to_lowercase()).await? == 250);
        ensure!(send(relay, "", srs.replace("=eve@", "=victim@")).await? == 550);
    }
    ensure!(senders(&cluster, EVE).await? == ["", "", ""]);
    cluster.pass()
}
