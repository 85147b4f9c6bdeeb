//! Checks what a copy of an encrypted volume reveals, with its key and without.

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use sealane_tests::api::{self, Credentials};
use sealane_tests::cluster::{Cluster, number};
use sealane_tests::load::{self, ListenerKind};
use sealane_tests::policy::{PASSWORD, SERVED};
use sealane_tests::sink::{Action, Rule, Stage};
use sealane_tests::smtp::Client;
use sealane_tests::volume::VolumeCopy;
use sealane_tests::wait;
use serde_json::json;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpSocket;

use super::{NODES, TIMEOUT};

const NODE: &str = NODES[0];
const RELAY: &str = "relay-node-1";

const SENDER: &str = "marked-sender";
const DELIVERED: &str = "marked-delivered";
const DEFERRED: &str = "marked-deferred";
const BOUNCED: &str = "marked-bounced";
const REFUSED: &str = "marked-refused";
const SUPPRESSED: &str = "marked-suppressed";
const SUBJECT: &str = "marked-subject";
const BODY: &str = "marked-body";
const MESSAGE_ID: &str = "marked-message-id";
const LABEL: &str = "marked-label";
const LOGIN: &str = "marked-login";
const CLIENT: &str = "127.77.88.99";
const CLIENT_WITHOUT_TLS: &str = "127.66.55.44";
const MARKERS: [&str; 13] = [
    SENDER,
    DELIVERED,
    DEFERRED,
    BOUNCED,
    REFUSED,
    SUPPRESSED,
    SUBJECT,
    BODY,
    MESSAGE_ID,
    LABEL,
    LOGIN,
    CLIENT,
    CLIENT_WITHOUT_TLS,
];

/// Starts encrypted nodes that erase `within` this time. The next hop defers [`DEFERRED`], and
/// rejects [`BOUNCED`].
async fn start(nodes: &[&str], within: Duration, history: &str) -> Result<Cluster> {
    let builder = Cluster::builder().control_planes(nodes.len()).relays(1);
    let builder = builder.api().delays("[4h]").settings(|s| {
        s.shards = 1;
        s.encryption = true;
        s.history = Some(history.to_owned());
        let line = format!("eraseWithin: {}s\n", within.as_secs());
        let lines = nodes.iter().map(|node| ((*node).to_owned(), line.clone()));
        s.control_lines.extend(lines);
    });
    let cluster = builder.start().await?;
    for node in nodes {
        cluster.wait_converted(node, TIMEOUT).await?;
    }
    for (containing, reply) in [(DEFERRED, "450 4.2.1 mailbox busy"), (BOUNCED, "550 5.1.1 User unknown")] {
        cluster.sink.script().add(Rule {
            stage: Stage::Rcpt,
            containing: containing.to_owned(),
            act: Action::Reply(reply.to_owned()),
            times: None,
        });
    }
    Ok(cluster)
}

/// Restarts a node in an orderly way, which moves its WAL into table and blob files.
async fn checkpoint(cluster: &mut Cluster, node: &str) -> Result<()> {
    cluster.terminate(node, TIMEOUT).await?;
    cluster.start(node)?;
    cluster.ready(node, TIMEOUT).await?;
    cluster.wait_in_sync(TIMEOUT).await?;
    cluster.ready(RELAY, TIMEOUT).await
}

/// Waits until the holder of the volume key can read all `markers` in a node's files.
async fn until_readable(cluster: &Cluster, node: &str, markers: &[&str]) -> Result<()> {
    wait::until("the markers on the volume", TIMEOUT, || async {
        let copy = VolumeCopy::with_key(&cluster.layout, node).await?;
        let found = copy.reveals(markers);
        ensure!(found == markers, "{node} has only {found:?}");
        Ok(())
    })
    .await
}

/// Queues a message of about `size` bytes with `marker` in its subject and its text, and returns its
/// id.
async fn queue(cluster: &Cluster, marker: &str, size: usize) -> Result<String> {
    let to = [format!("{DEFERRED}-{}@{SERVED}", load::token())];
    let line = format!("{marker}\r\n");
    let content = format!("Subject: {line}\r\n{}", line.repeat(size / line.len()));
    let mx = cluster.targets(ListenerKind::Mx)[0].address;
    wait::until("the acceptance", TIMEOUT, || async {
        let (mut client, _) = Client::starttls(mx).await?;
        let sent = client.transaction("ann@client.example", &to, content.as_bytes());
        let reply = sent.await?;
        ensure!(reply.code == 250, "{reply}");
        Ok(())
    })
    .await?;
    let list = ["queue", "list", "--reason", "deferred", "--to", &to[0]];
    wait::until("the deferral", TIMEOUT, || async {
        let list = cluster.admin_json(&list).await?;
        Ok(list["messages"][0]["id"].as_str().context("id")?.to_owned())
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn the_volume_key_opens_queued_mail_but_none_that_was_deleted_erase_within_ago() -> Result<()> {
    const WITHIN: Duration = Duration::from_secs(30);
    const TEXTS: [&str; 4] = ["still-queued", "from-a-blob", "from-a-table", "from-the-wal"];
    let [kept, large, small, recent] = TEXTS;
    let mut cluster = start(&NODES, WITHIN, "{ subjects: false }").await?;
    // The queued body keeps its blob file alive, and so the ciphertext of its neighbour.
    queue(&cluster, kept, 500_000).await?;
    let large = queue(&cluster, large, 20_000).await?;
    let small = queue(&cluster, small, 100).await?;
    checkpoint(&mut cluster, NODE).await?;
    let recent = queue(&cluster, recent, 20_000).await?;
    for node in NODES {
        until_readable(&cluster, node, &TEXTS).await?;
    }

    let delete = ["queue", "delete", &large, &small, &recent, "--yes"];
    cluster.admin_json(&delete).await?;
    cluster.wait_erased(&NODES, WITHIN).await?;
    for node in NODES {
        let copy = VolumeCopy::with_key(&cluster.layout, node).await?;
        let found = copy.reveals(&TEXTS);
        ensure!(found == [kept], "{node} reveals {:?}", copy.places(&TEXTS));
    }
    cluster.pass()
}

/// Offers mail without TLS from [`CLIENT_WITHOUT_TLS`].
async fn offer_in_plaintext(mx: SocketAddr) -> Result<()> {
    let socket = TcpSocket::new_v4()?;
    socket.bind(SocketAddr::new(CLIENT_WITHOUT_TLS.parse()?, 0))?;
    let mut stream = socket.connect(mx).await?;
    let mut reply = [0; 512];
    for (command, code) in [(String::new(), b"220"), (format!("MAIL FROM:<{SENDER}@client.example>\r\n"), b"530")] {
        stream.write_all(command.as_bytes()).await?;
        let length = tokio::time::timeout(TIMEOUT, stream.read(&mut reply)).await??;
        ensure!(reply[..length].starts_with(code), "no {code:?}");
    }
    Ok(())
}

/// Leaves each of the [`MARKERS`] in the cluster's records.
async fn leave_markers(cluster: &mut Cluster) -> Result<()> {
    let submitter = format!("kind: Submitter\nname: {LOGIN}\npassword: {PASSWORD}\nsenders: '*'\nsuppress: true\n");
    cluster.apply_policy_and_wait(&submitter).await?;
    let add = ["suppression", "add", LOGIN, &far(SUPPRESSED)];
    cluster.admin_json(&add).await?;

    let relay = cluster.layout.relays[0].clone();
    let source: IpAddr = CLIENT.parse()?;
    let from = format!("{SENDER}@client.example");
    let content =
        format!("From: {from}\r\nSubject: {SUBJECT}\r\nMessage-ID: <{MESSAGE_ID}@{SERVED}>\r\n\r\n{BODY}\r\n");
    for (to, listener, is_accepted) in [
        (DELIVERED, relay.submission, true),
        (DEFERRED, relay.submission, true),
        (BOUNCED, relay.submission, true),
        (SUPPRESSED, relay.submission, false),
        (REFUSED, relay.mx, false),
    ] {
        let (mut client, _) = Client::starttls_from(source, listener).await?;
        if listener == relay.submission {
            ensure!(client.auth_plain(LOGIN, PASSWORD).await?.code == 235);
        }
        let reply = client.transaction(&from, &[far(to)], content.as_bytes()).await?;
        ensure!((reply.code == 250) == is_accepted, "{to}: {reply}");
        client.quit().await;
    }
    let mut labelled = api::message(SUBJECT);
    labelled["EmailTags"] = json!([{ "Name": "customer", "Value": LABEL }]);
    wait::until("the labelled message", TIMEOUT, || async {
        let (status, body) = api::post(&cluster.layout, Credentials::DEMO, &labelled).await?;
        ensure!(status == 200, "{status}: {body}");
        Ok(())
    })
    .await?;
    offer_in_plaintext(relay.mx).await?;
    wait::until("the end of all mail but one", TIMEOUT, || async {
        let list = cluster.admin_json(&["suppression", "list"]).await?;
        ensure!(list.to_string().contains(BOUNCED), "{list}");
        let list = cluster.admin_json(&["queue", "list"]).await?;
        ensure!(number(&list, "totalWaiting") == 1, "{list}");
        Ok(())
    })
    .await?;
    // Refusals are uploaded in batches, for which a shutdown does not wait.
    until_readable(cluster, NODE, &[REFUSED]).await?;
    // A relay reports its clients without TLS once a minute, and when it shuts down.
    cluster.terminate(RELAY, TIMEOUT).await?;
    cluster.start(RELAY)
}

fn far(local_part: &str) -> String {
    format!("{local_part}@far.example")
}

async fn nothing_is_readable_without_the_key(cluster: &Cluster) -> Result<()> {
    let copy = VolumeCopy::without_key(&cluster.layout, NODE).await?;
    let places = copy.places(&MARKERS);
    ensure!(places.is_empty(), "{places:?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn no_file_of_an_encrypted_volume_shows_personal_data() -> Result<()> {
    let mut cluster = start(&[NODE], Duration::from_secs(20), "{ subjects: true }").await?;
    leave_markers(&mut cluster).await?;
    until_readable(&cluster, NODE, &MARKERS).await?;
    nothing_is_readable_without_the_key(&cluster).await?;
    checkpoint(&mut cluster, NODE).await?;
    nothing_is_readable_without_the_key(&cluster).await?;

    // Deletions put row keys into tombstones, and compactions put them into MANIFEST and LOG.
    let forgotten = [DELIVERED, SUPPRESSED, REFUSED];
    for local_part in forgotten {
        let forget = ["message", "forget", "--address", &far(local_part)];
        cluster.admin_json(&forget).await?;
    }
    cluster.wait_erased(&[NODE], TIMEOUT).await?;
    nothing_is_readable_without_the_key(&cluster).await?;
    let copy = VolumeCopy::with_key(&cluster.layout, NODE).await?;
    let places = copy.places(&forgotten);
    ensure!(places.is_empty(), "the key still opens {places:?}");
    cluster.pass()
}
