//! Two clusters exchange mail through the `smtpsRelay` listener. Clients that were refused for lack
//! of TLS are recorded.

mod trace;

use std::fs;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use sealane_tests::cluster::{Cluster, http_get};
use sealane_tests::layout::public;
use sealane_tests::load::{self, ListenerKind};
use sealane_tests::policy::{PASSWORD, SERVED, SUBMITTER};
use sealane_tests::smtp::Client;
use sealane_tests::{ports, wait};

const TIMEOUT: Duration = Duration::from_secs(60);
const RELAY: &str = "relay-node-1";

#[tokio::test(flavor = "multi_thread")]
async fn mail_between_clusters_uses_the_smtps_relay_listener() -> Result<()> {
    let port = ports::free()?;
    let there = Cluster::builder().control_planes(1).relays(1).name("there");
    let there = there.settings(|s| s.listener_lines = format!("  smtpsRelay: \"{port}\"\n"));
    let there = there.start().await?;
    let here = Cluster::builder().control_planes(1).relays(1);
    let mut here = here.name("here").start().await?;
    let certificate = fs::read_to_string(there.layout.certificate(&public(RELAY)))?;
    let policy = format!(
        "kind: Destination\nname: {SERVED}\nroute: {{ host: 127.0.0.1, port: {}, smtpsRelay: true }}\n\
         tls: {{ level: peer, rootsPem: {certificate:?} }}\n",
        port.port()
    );
    here.apply_policy(&policy).await?;

    let target = here.targets(ListenerKind::Mx)[0];
    let mut client = load::connect(target, SUBMITTER, PASSWORD).await?;
    let to = [format!("ann@{SERVED}")];
    let content = b"Subject: to a partner\r\n\r\nHello\r\n";
    let reply = client.transaction("bob@client.example", &to, content).await?;
    ensure!(reply.is(250, "2.0.0"), "{reply}");
    client.quit().await;
    let received = wait::until("the message behind both", TIMEOUT, || async {
        there.sink.store().list()?.pop().context("not there")
    });
    let text = String::from_utf8(received.await?.bytes()?)?;
    let hops: Vec<&str> = text.split("Received: ").skip(1).collect();
    ensure!(hops.len() == 2, "{text}");
    ensure!(hops[0].contains("by relay-node-1.there.example"), "{text}");
    ensure!(hops[0].contains("group X25519MLKEM768"), "{text}");
    let metrics = there.layout.metrics(RELAY).context("metrics")?;
    let metrics = http_get(metrics, "/metrics").await?;
    let counted = "sealane_relay_accepted_total{listener=\"smtps-relay\"} 1";
    ensure!(metrics.contains(counted), "{metrics}");

    trace::a_message_through_two_clusters_verifies_with_two_keys(&here, &there).await?;
    trace::tampering_by_an_intermediate_host_is_detected(&here, &there).await?;

    let mut old = Client::connect(target.address).await?;
    old.expect(220).await?;
    old.command_expecting("MAIL FROM:<scan@own.example>", 530).await?;
    drop(old);
    // The relay reports its latest refusals when it shuts down, instead of at the next full minute.
    here.terminate(RELAY, TIMEOUT).await?;
    let log = here.log(RELAY);
    let line = log.lines().rfind(|line| line.contains("command refused"));
    let line = line.with_context(|| format!("no refusal in {log}"))?;
    for part in ["peer=127.0.0.1", "reverse_path=scan@own.example", "reason=plaintext", r#"reply="530 "#] {
        ensure!(line.contains(part), "no {part} in {line}");
    }
    let refused = here.admin_json(&["tls", "refused"]).await?;
    let clients = refused["clients"].as_array().context("clients")?;
    ensure!(clients.len() == 1, "{refused}");
    ensure!(clients[0]["sender"] == "scan@own.example", "{refused}");
    here.pass()?;
    there.pass()
}
