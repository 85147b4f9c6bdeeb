//! Checks that a relay never acts on a policy that it would misread. The relay here is a gRPC client
//! that announces an old cluster version.

use std::fs;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use prost::Message;
use sealane_tests::cluster::Cluster;
use sealane_tests::load::{self, ListenerKind};
use sealane_tests::policy::{PASSWORD, SERVED, SUBMITTER};
use sealane_tests::wait;
use serde_json::Value;
use tokio::sync::mpsc;
use tokio_stream::StreamExt;
use tokio_stream::wrappers::ReceiverStream;
use tonic::client::Grpc;
use tonic::metadata::MetadataValue;
use tonic::transport::{Certificate, Channel, ClientTlsConfig, Identity};
use tonic::{Request, Streaming};
use tonic_prost::ProstCodec;

const TIMEOUT: Duration = Duration::from_secs(60);
const RELAY: &str = "relay-node-1";
const OLD_VERSION: u32 = 5;
const OBJECTION: &str = "Domain/alias.example: aliasOf needs cluster version 6, and the relay has 5";
/// A document of cluster version 5, which the old relay understands.
const HOLD_ALL: &str = "kind: Flow\nname: office\nrules: [{ name: look, listener: [submission], hold: look }]\n";

#[derive(Clone, PartialEq, Message)]
struct Credit {
    #[prost(uint32, tag = "1")]
    leases: u32,
}

/// A `DeliverRequest` with credit, or a `SubmitRequest` with an empty message.
#[derive(Clone, PartialEq, Message)]
struct RequestFrame {
    #[prost(message, optional, tag = "2")]
    credit: Option<Credit>,
    #[prost(message, optional, tag = "3")]
    enqueue: Option<()>,
}

#[derive(Clone, PartialEq, Message)]
struct Outcome {
    #[prost(string, tag = "3")]
    detail: String,
}

/// A `SubmitReply`. The same field of a `DeliverEvent` is never set here.
#[derive(Clone, PartialEq, Message)]
struct ReplyFrame {
    #[prost(message, optional, tag = "3")]
    outcome: Option<Outcome>,
}

/// Both directions of a stream. It ends when they are dropped.
type Stream = (mpsc::Sender<RequestFrame>, Streaming<ReplyFrame>);

/// Opens a stream of the `Queue` service as an old relay, and sends one frame on it.
async fn open(cluster: &Cluster, method: &str, frame: RequestFrame) -> Result<Stream> {
    let layout = &cluster.layout;
    let certificate = fs::read(layout.certificate(RELAY))?;
    let tls = ClientTlsConfig::new()
        .domain_name("control.sealane.internal")
        .ca_certificate(Certificate::from_pem(fs::read(layout.ca())?))
        .identity(Identity::from_pem(certificate, fs::read(layout.key(RELAY))?));
    let endpoint = Channel::from_shared(format!("https://{}", layout.control_planes[0].listen))?;
    let mut grpc = Grpc::new(endpoint.tls_config(tls)?.connect().await?);
    grpc.ready().await?;
    let (frames, queued) = mpsc::channel(1);
    frames.send(frame).await?;
    let mut request = Request::new(ReceiverStream::new(queued));
    let metadata = request.metadata_mut();
    metadata.insert("sealane-instance", MetadataValue::from_static("left-behind"));
    metadata.insert("sealane-relay-version", OLD_VERSION.into());
    let path = format!("/sealane.v1.Queue/{method}").parse()?;
    let response = grpc.streaming(request, path, ProstCodec::default()).await?;
    Ok((frames, response.into_inner()))
}

/// Connects the old relay, and gives credit for many leases.
async fn connect(cluster: &Cluster) -> Result<Stream> {
    let credit = Some(Credit { leases: 100 });
    let stream = open(cluster, "Deliver", RequestFrame { credit, enqueue: None }).await?;
    until_listed(cluster, true).await?;
    Ok(stream)
}

async fn until_listed(cluster: &Cluster, expected: bool) -> Result<()> {
    wait::until("the old relay to come or go", TIMEOUT, || async {
        let list = cluster.admin_json(&["node", "list"]).await?;
        let nodes = list["nodes"].as_array().context("no nodes")?;
        let is_old = |node: &Value| node["clusterVersion"] == OLD_VERSION;
        ensure!(nodes.iter().any(is_old) == expected, "{list}");
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn an_old_relay_blocks_a_new_field_and_handles_no_mail_once_the_policy_has_it() -> Result<()> {
    let mut cluster = Cluster::builder().control_planes(1).relays(1).start().await?;
    let alias = format!("kind: Domain\nname: alias.example\naliasOf: {SERVED}\n");
    let old = connect(&cluster).await?;
    let refused = cluster.apply_policy(&alias).await.err();
    let why = format!("{:#}", refused.context("the field was accepted")?);
    ensure!(why.contains("left-behind") && why.contains(OBJECTION), "{why}");
    cluster.apply_policy(HOLD_ALL).await?;

    drop(old);
    until_listed(&cluster, false).await?;
    cluster.apply_policy(&alias).await?;
    let file = cluster.layout.root.join("config/policy.yaml");
    let wait = ["policy", "apply", "--wait", "-f", file.to_str().context("a path")?];
    cluster.admin_json(&wait).await?;
    let _old = connect(&cluster).await?;
    // What is in force already does not keep the file from being applied again.
    cluster.apply_policy(&alias).await?;
    let doctor = tokio::task::block_in_place(|| cluster.layout.admin().arg("doctor").output())?;
    let findings = String::from_utf8(doctor.stdout)?;
    ensure!(!doctor.status.success() && findings.contains(OBJECTION), "{findings}");

    let enqueue = RequestFrame { credit: None, enqueue: Some(()) };
    let (_frames, replies) = open(&cluster, "Submit", enqueue).await?;
    let mut outcomes = replies.filter_map(|reply| reply.ok()?.outcome);
    let outcome = tokio::time::timeout(TIMEOUT, outcomes.next()).await?;
    ensure!(outcome.context("no outcome")?.detail == OBJECTION);

    // A message becomes due while the old relay is the only one.
    let target = cluster.targets(ListenerKind::Submission)[0];
    let mut client = load::connect(target, SUBMITTER, PASSWORD).await?;
    let from = format!("{SUBMITTER}@{SERVED}");
    let to = ["you@remote.example".to_owned()];
    let reply = client.transaction(&from, &to, b"Subject: x\r\n\r\n").await?;
    ensure!(reply.code == 250, "{reply}");
    client.quit().await;
    cluster.terminate(RELAY, TIMEOUT).await?;
    let release = ["queue", "release", "--all"];
    cluster.admin_json(&release).await?;
    wait::until("the reason", TIMEOUT, || async {
        let list = cluster.admin_json(&["queue", "list"]).await?.to_string();
        ensure!(list.contains("too old for the policy"), "{list}");
        Ok(())
    })
    .await?;
    cluster.start(RELAY)?;
    cluster.drained(TIMEOUT).await?;
    cluster.pass()
}
