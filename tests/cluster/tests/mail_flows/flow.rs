//! Flow rules, from the policy file through the queue to the next hops.
use super::*;
use sealane_tests::sink::{Sink, SinkConfig};

#[tokio::test(flavor = "multi_thread")]
async fn a_held_message_keeps_its_edit_its_copy_and_its_route() -> Result<()> {
    let builder = Cluster::builder().control_planes(1).relays(1);
    let cluster = builder.start().await?;
    let folder = cluster.layout.root.join("tenant");
    let tenant = Sink::start(SinkConfig::at("127.0.0.1:0".parse()?, folder)).await?;
    let [ann, bob, archive] = ["ann", "bob", "archive"].map(|name| format!("{name}@{SERVED}"));
    let rules = format!(
        "kind: Flow\nname: office\nrules:\n\
         - {{ name: archive, copyTo: {archive}, subjectPrefix: '[EXTERN] ' }}\n\
         - {{ name: look, if: \"subject.contains('wire transfer')\", hold: look first }}\n\
         - {{ name: moved, to: {ann}, route: '{}' }}\n",
        tenant.address()
    );
    let file = cluster.layout.root.join("flow.yaml");
    std::fs::write(&file, rules)?;
    let apply = ["policy", "apply", "--wait", "-f"];
    let apply = [&apply[..], &[file.to_str().context("a path")?]].concat();
    cluster.admin_json(&apply).await?;

    let question = ["policy", "explain", "--from", "", "--to", &ann];
    let question = [&question[..], &["--subject", "Wire transfer"]].concat();
    let explained = cluster.admin_json(&question).await?;
    ensure!(explained["flow"][1]["rule"] == "office/look", "{explained}");

    let mut client = load::connect(cluster.targets(ListenerKind::Mx)[0], "", "").await?;
    let to = [ann.clone(), bob.clone()];
    let content = b"Subject: Wire transfer\r\n\r\nx\r\n";
    let reply = client.transaction("a@client.example", &to, content).await?;
    ensure!(reply.code == 250, "{reply}");
    let text = reply.to_string();
    let id = text.split_whitespace().last().context("an id")?;
    wait::until("the record of the message", TIMEOUT, || async {
        let shown = cluster.admin_json(&["message", "show", id]).await?;
        let message = &shown["messages"][0];
        ensure!(message["hold"] == "rule office/look: look first", "{shown}");
        ensure!(message["entry"]["flowRules"][2] == "office/moved", "{shown}");
        Ok(())
    })
    .await?;

    cluster.admin_json(&["queue", "release", id]).await?;
    cluster.drained(TIMEOUT).await?;
    for (sink, expected) in [(&tenant, vec![[ann]]), (&cluster.sink, vec![[archive], [bob]])] {
        let mut recipients = Vec::new();
        for received in sink.store().list()? {
            let bytes = received.bytes()?;
            ensure!(bytes.ends_with(b"Subject: [EXTERN] Wire transfer\r\n\r\nx\r\n"));
            recipients.push(received.envelope.recipients);
        }
        recipients.sort();
        ensure!(recipients == expected, "{recipients:?}");
    }
    cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dead_route_pauses_only_its_own_mail_and_its_correction_reaches_that_mail() -> Result<()> {
    let builder = Cluster::builder().control_planes(1).relays(1);
    let cluster = builder.start().await?;
    let ann = format!("ann@{SERVED}");
    let dead = sealane_tests::ports::free()?;
    let file = cluster.layout.root.join("flow.yaml");
    let apply = ["policy", "apply", "--wait", "-f", file.to_str().context("a path")?];
    let policy = |route: &str| {
        format!(
            "kind: Flow\nname: office\nrules: [{{ name: moved, to: {ann}, route: {route} }}]\n---\n\
             kind: Destination\nname: {SERVED}\nretry: {{ delays: [100ms] }}\n"
        )
    };
    std::fs::write(&file, policy(&format!("'{dead}'")))?;
    cluster.admin_json(&apply).await?;

    let mut client = load::connect(cluster.targets(ListenerKind::Mx)[0], "", "").await?;
    let to = [ann.clone()];
    let content = b"Subject: x\r\n\r\nx\r\n";
    let reply = client.transaction("a@client.example", &to, content).await?;
    ensure!(reply.code == 250, "{reply}");
    let other = [format!("bob@{SERVED}")];
    let reply = client.transaction("a@client.example", &other, content).await?;
    ensure!(reply.code == 250, "{reply}");
    wait::until("the pause of the route alone", TIMEOUT, || async {
        let list = cluster.admin_json(&["queue", "list"]).await?.to_string();
        ensure!(list.contains("paused until"), "{list}");
        ensure!(cluster.sink.store().count()? == 1);
        Ok(())
    })
    .await?;

    let list = format!("['{dead}', '{}']", cluster.sink.address());
    std::fs::write(&file, policy(&list))?;
    cluster.admin_json(&apply).await?;
    cluster.drained(TIMEOUT).await?;
    let received = cluster.sink.store().list()?;
    ensure!(received.len() == 2 && received.iter().any(|m| m.envelope.recipients == to));
    cluster.pass()
}
