//! Checks that a helpdesk that is limited to one domain sees and changes nothing of another, with
//! its own certificate and through a console.

use std::fs;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use prost::Message;
use sealane_tests::cluster::Cluster;
use sealane_tests::load::{self, ListenerKind};
use sealane_tests::policy::{PASSWORD, SUBMITTER};
use sealane_tests::{tools, wait};
use serde_json::{Value, json};
use tonic::client::Grpc;
use tonic::metadata::MetadataValue;
use tonic::transport::{Certificate, Channel, ClientTlsConfig, Identity};
use tonic::{Code, Request, Status};
use tonic_prost::ProstCodec;

const TIMEOUT: Duration = Duration::from_secs(60);
const POLICY: &str = "\
kind: Domain
name: a.example
recipients: any
---
kind: Domain
name: b.example
recipients: any
---
kind: Flow
name: office
rules:
  - { name: archive, listener: [mx, submission], copyTo: [archive@vault.example] }
  - { name: look, listener: [mx, submission], hold: look first }
";
const ANN: &str = "ann@a.example";
const BOB: &str = "bob@b.example";
const ARCHIVE: &str = "archive@vault.example";

#[derive(Clone, PartialEq, Message)]
struct QueuedMessage {
    #[prost(string, tag = "1")]
    id: String,
}

#[derive(Clone, PartialEq, Message)]
struct QueuePage {
    #[prost(message, repeated, tag = "1")]
    messages: Vec<QueuedMessage>,
}

#[derive(Clone, PartialEq, Message)]
struct ChangeQueueRequest {
    #[prost(int32, tag = "1")]
    action: i32,
    #[prost(bool, tag = "5")]
    all: bool,
}

const RELEASE_ALL: ChangeQueueRequest = ChangeQueueRequest { action: 2, all: true };

/// Sends a message as an unauthenticated client, and returns its queue id.
async fn receive(cluster: &Cluster, name: &str, from: &str, to: &[&str]) -> Result<String> {
    let target = cluster.targets(ListenerKind::Mx)[0];
    let mut client = load::connect(target, SUBMITTER, PASSWORD).await?;
    let to: Vec<String> = to.iter().map(|to| (*to).to_owned()).collect();
    let message_id = format!("{name}@client.example");
    let content = format!("Message-ID: <{message_id}>\r\n\r\ntext\r\n");
    let reply = client.transaction(from, &to, content.as_bytes()).await?;
    ensure!(reply.code == 250, "{reply}");
    client.quit().await;
    let list = ["queue", "list", "--message-id", &message_id];
    let list = cluster.admin_json(&list).await?;
    let id = list["messages"][0]["id"].as_str().context("not queued")?;
    Ok(id.to_owned())
}

/// Runs `sealane` as the helpdesk, and returns its exit code and all that it printed. It knows only
/// one node, so that calls to the others are forwarded.
fn desk(cluster: &Cluster, line: &str) -> Result<(Option<i32>, String)> {
    let mut command = cluster.layout.cli_as("desk");
    let node = cluster.layout.control_planes[0].listen.to_string();
    command.env("SEALANE_CONTROL", node).args(line.split(' '));
    let output = tokio::task::block_in_place(|| command.output())?;
    let text = String::from_utf8([output.stdout, output.stderr].concat())?;
    Ok((output.status.code(), text))
}

/// Like [`desk`], for a command that must succeed and show nothing of team B or of the archive.
fn desk_json(cluster: &Cluster, line: &str) -> Result<Value> {
    let (code, text) = desk(cluster, line)?;
    let leaks = text.contains("b.example") || text.contains("archive");
    ensure!(code == Some(0) && !leaks, "{line}: {text}");
    let mut values = serde_json::Deserializer::from_str(&text).into_iter::<Value>();
    Ok(values.next().context("no output")??)
}

fn count(list: &Value) -> usize {
    list.as_array().map_or(0, Vec::len)
}

/// Calls a method of `ClusterAdmin` on the first node with the certificate `name`, and returns all
/// its replies. A refusal is an error of the type [`Status`].
async fn call<T, U>(cluster: &Cluster, name: &str, method: &str, request: Request<T>) -> Result<Vec<U>>
where
    T: Message + 'static,
    U: Message + Default + 'static,
{
    let layout = &cluster.layout;
    let certificate = fs::read(layout.certificate(name))?;
    let tls = ClientTlsConfig::new()
        .domain_name("control.sealane.internal")
        .ca_certificate(Certificate::from_pem(fs::read(layout.ca())?))
        .identity(Identity::from_pem(certificate, fs::read(layout.key(name))?));
    let endpoint = Channel::from_shared(format!("https://{}", layout.control_planes[0].listen))?;
    let mut grpc = Grpc::new(endpoint.tls_config(tls)?.connect().await?);
    grpc.ready().await?;
    let path = format!("/sealane.v1.ClusterAdmin/{method}").parse()?;
    let response = grpc.server_streaming(request, path, ProstCodec::default());
    let mut stream = response.await?.into_inner();
    let mut replies = Vec::new();
    while let Some(reply) = stream.message().await? {
        replies.push(reply);
    }
    Ok(replies)
}

/// Returns the code with which a method refuses an empty request.
async fn refusal(cluster: &Cluster, name: &str, method: &str, request: Request<()>) -> Result<Code> {
    let error = call::<(), ()>(cluster, name, method, request).await.err();
    let error = error.with_context(|| format!("{method} was not refused"))?;
    Ok(error.downcast::<Status>()?.code())
}

fn naming<T>(person: &'static str, message: T) -> Request<T> {
    let mut request = Request::new(message);
    let person = MetadataValue::from_static(person);
    request.metadata_mut().insert("sealane-person", person);
    request
}

fn sees_only_its_own(cluster: &Cluster, shared: &str, foreign: &str) -> Result<()> {
    let me = desk_json(cluster, "whoami")?;
    ensure!(me["role"] == "helpdesk" && me["domains"] == json!(["a.example"]));
    let list = desk_json(cluster, "queue list")?;
    ensure!(count(&list["messages"]) == 2, "{list}");
    ensure!(list["totalWaiting"].is_null(), "{list}");
    let probe = desk_json(cluster, "queue list --to bob")?;
    ensure!(count(&probe["messages"]) == 0, "{probe}");
    for (filter, matches) in [("", 2), (" --to bob", 0), (" archive", 0)] {
        let found = desk_json(cluster, &format!("message list{filter}"))?;
        ensure!(count(&found["messages"]) == matches, "{found}");
    }
    ensure!(desk(cluster, &format!("message forget --address {ANN}"))?.0 == Some(1));
    let event = desk_json(cluster, "events")?;
    ensure!(event["type"] == "accepted", "{event}");
    ensure!(desk(cluster, "events --to bob")? == (Some(0), String::new()));
    let summary = desk_json(cluster, "queue summary")?;
    ensure!(summary["waiting"] == 2, "{summary}");
    let status = desk_json(cluster, "cluster status")?;
    ensure!(status["groups"][1]["waiting"].is_null(), "{status}");
    desk_json(cluster, "node list")?;
    let queued = desk_json(cluster, &format!("queue show {shared}"))?;
    ensure!(queued["sha256"] == "", "{queued}");
    let history = desk_json(cluster, &format!("message show {shared}"))?;
    let recipients = &history["messages"][0]["recipients"];
    ensure!(count(recipients) == 1 && recipients[0]["mailbox"] == ANN);

    let page = cluster.layout.root.join("proof.html");
    let proof = format!("message proof --to {}", page.display());
    let (code, text) = desk(cluster, &format!("{proof} {shared}"))?;
    ensure!(code == Some(0) && !text.contains("only the statement"), "{text}");
    let page = fs::read_to_string(&page)?;
    let leaks = [BOB, ARCHIVE, "relay-trace"].map(|text| page.contains(text));
    ensure!(page.contains(ANN) && leaks == [false; 3], "{page}");

    let other = if &foreign[20..21] == "0" { "1" } else { "0" };
    let unknown = format!("{}{other}{}", &foreign[..20], &foreign[21..]);
    for command in ["queue show", "message show", "queue release", &proof] {
        let (code, text) = desk(cluster, &format!("{command} {foreign}"))?;
        let answer = (code, text.replace(foreign, &unknown));
        let expected = desk(cluster, &format!("{command} {unknown}"))?;
        ensure!(answer == expected, "{command}: {answer:?} {expected:?}");
    }
    for command in [
        format!("queue body {shared}"),
        format!("queue delete --yes {shared}"),
        format!("queue hold --reason x {shared}"),
        "policy get".to_owned(),
        "audit".to_owned(),
        "doctor --no-dns".to_owned(),
    ] {
        let (code, text) = desk(cluster, &command)?;
        let is_clear = text.contains("role helpdesk may") && text.contains("use an identity");
        ensure!(code == Some(1) && is_clear, "{command}: {text}");
    }
    Ok(())
}

async fn a_console_acts_for_a_person_until_it_is_revoked(cluster: &Cluster) -> Result<()> {
    const ZOE: &str = "helpdesk/zo%C3%AB%40b.example/domain/b.example";
    cluster.layout.issue("console", "web")?;
    for (name, method, request) in [
        ("web", "ListQueue", Request::new(())),
        ("web", "ListAudit", naming("admin/x/domain/b.example", ())),
        ("desk", "ListQueue", naming("admin/x", ())),
    ] {
        let code = refusal(cluster, name, method, request).await?;
        ensure!(code == Code::PermissionDenied, "{name} {method}: {code}");
    }
    let nodes = cluster.admin_json(&["node", "list"]).await?;
    let nodes = nodes["nodes"].as_array().context("nodes")?.iter();
    for id in nodes.filter_map(|n| n["id"].as_u64()).filter(|id| *id > 0) {
        for (person, expected) in [(ZOE, 2), ("viewer/x/domain/c.example", 0)] {
            let mut request = naming(person, ());
            request.metadata_mut().insert("sealane-node", id.into());
            let pages: Vec<QueuePage> = call(cluster, "web", "ListQueue", request).await?;
            ensure!(pages[0].messages.len() == expected, "{person}: {pages:?}");
        }
    }
    let release = naming(ZOE, RELEASE_ALL);
    call::<_, ()>(cluster, "web", "ChangeQueue", release).await?;
    cluster.drained(TIMEOUT).await?;
    let audit = cluster.admin_json(&["audit"]).await?.to_string();
    for actor in ["/helpdesk/desk", "/helpdesk/zoë@b.example via console/web"] {
        ensure!(audit.contains(actor), "{audit}");
    }

    let revoke = ["pki", "revoke", "console/web"];
    cluster.admin_json(&revoke).await?;
    wait::until("the console is refused", TIMEOUT, || async {
        let code = refusal(cluster, "web", "ListQueue", naming(ZOE, ())).await?;
        ensure!(code == Code::Unauthenticated, "{code}");
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_helpdesk_of_one_domain_sees_and_changes_nothing_of_another() -> Result<()> {
    let cluster = Cluster::builder().relays(1).start().await?;
    let policy = cluster.layout.root.join("teams.yaml");
    fs::write(&policy, POLICY)?;
    let apply = ["policy", "apply", "--wait", "-f"];
    tools::run(cluster.layout.admin().args(apply).arg(policy))?;
    let issue = "pki issue --role helpdesk --name desk --domain A.Example. --dir";
    let mut command = cluster.layout.admin();
    let pki = cluster.layout.root.join("pki");
    tools::run(command.args(issue.split(' ')).arg(pki))?;
    receive(&cluster, "own", "eve@client.example", &[ANN]).await?;
    let shared = receive(&cluster, "shared", "eve@client.example", &[BOB, ANN]).await?;
    let foreign = receive(&cluster, "forged", "boss@a.example", &[BOB]).await?;
    sees_only_its_own(&cluster, &shared, &foreign)?;

    let released = desk_json(&cluster, "queue release --all")?;
    ensure!(count(&released["changed"]) == 2, "{released}");
    wait::until("the mail of team A, and its copies", TIMEOUT, || async {
        let arrived = cluster.sink.store().list()?;
        let mut arrived: Vec<&str> = arrived.iter().flat_map(|m| &m.envelope.recipients).map(String::as_str).collect();
        arrived.sort_unstable();
        ensure!(arrived == [ANN, ANN, ARCHIVE, ARCHIVE], "{arrived:?}");
        Ok(())
    })
    .await?;
    for id in [shared.as_str(), foreign.as_str()] {
        let left = cluster.admin_json(&["queue", "show", id]).await?;
        let bob = &left["message"]["recipients"][0];
        ensure!(bob["state"] == "held" && left["hold"] != "", "{left}");
    }

    Box::pin(a_console_acts_for_a_person_until_it_is_revoked(&cluster)).await?;
    cluster.pass()
}
