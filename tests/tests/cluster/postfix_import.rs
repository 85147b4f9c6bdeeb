//! The move from Postfix: a hospital's configuration runs in Debian's Postfix and, imported, in a
//! cluster, and both must treat the same envelopes alike.

mod envelopes;
mod msmtp;

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use envelopes::ENVELOPES;
use sealane_tests::cluster::Cluster;
use sealane_tests::postfix::Postfix;
use sealane_tests::sink::{Sink, SinkConfig};
use sealane_tests::smtp::Client;
use sealane_tests::{tools, wait};

/// The hosts that the configuration sends mail to. A sink stands in for each.
const NEXT_HOPS: [&str; 7] = [
    "smarthost.provider.example",
    "bulk.provider.example",
    "tenant.provider.example",
    "exchange.clinic.example",
    "departments.clinic.example",
    "archive.clinic.example",
    "mx.partner.example",
];
/// What keeps Postfix from querying DNS.
const OFFLINE: &str = "smtpd_peername_lookup = no\nsmtp_dns_support_level = disabled\n";
const SLOW_TRANSPORT: &str = "slow unix - - n - - smtp\n";
const TIMEOUT: Duration = Duration::from_secs(60);

type Sinks = BTreeMap<&'static str, Sink>;

/// A message as it arrived for one recipient.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Delivery {
    next_hop: &'static str,
    sender: String,
    recipient: String,
    /// The fields that the configuration may edit, sorted.
    fields: Vec<String>,
}

/// Starts a cluster of one node, without the demo policy's domain and submitter.
async fn plain_cluster() -> Result<Cluster> {
    let cluster = Cluster::builder()
        .control_planes(1)
        .relays(1)
        .start()
        .await?;
    let demo = ["Domain/served.example", "Submitter/demo"].map(|key| ["--remove", key]);
    let mut remove = cluster.layout.admin();
    tools::run(
        remove
            .args(["policy", "apply", "--wait"])
            .args(demo.concat()),
    )?;
    Ok(cluster)
}

/// Moves the hospital's networks to loopback addresses.
fn on_loopback(text: &str) -> String {
    text.replace("10.20.", "127.20.")
        .replace("203.0.113.", "127.0.113.")
}

fn start_postfix(folder: &Path, sinks: &Sinks) -> Result<Postfix> {
    let etc = folder.join("etc");
    fs::create_dir_all(&etc)?;
    let hospital =
        Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/cluster/postfix_import/hospital");
    let mut indexed = Vec::new();
    for file in fs::read_dir(hospital)? {
        let file = file?;
        let text = on_loopback(&fs::read_to_string(file.path())?);
        let mut text = text.replace("/etc/postfix", &etc.display().to_string());
        for (name, sink) in sinks {
            let address = sink.address();
            text = text.replace(
                &format!("[{name}]"),
                &format!("[{}]:{}", address.ip(), address.port()),
            );
        }
        fs::write(etc.join(file.file_name()), text)?;
        indexed.push(file.file_name().to_string_lossy().into_owned());
    }
    let main = fs::read_to_string(etc.join("main.cf"))?;
    indexed.retain(|name| main.contains(&format!("$maps/{name}")));
    let postmap = tools::find("postmap").context("postmap")?;
    let tables = indexed.iter().map(|name| etc.join(name));
    tools::run(Command::new(postmap).arg("-c").arg(&etc).args(tables))?;
    let smarthost = sinks[NEXT_HOPS[0]].address();
    Postfix::with_services(folder, smarthost, &(main + OFFLINE), SLOW_TRANSPORT)
}

/// Sends every envelope to a server, and returns the first digit of each deciding reply.
async fn send_all(server: &str, address: SocketAddr) -> Result<Vec<u16>> {
    let mut classes = Vec::new();
    for (number, (client, from, to, fields)) in ENVELOPES.iter().enumerate() {
        let (mut client, _) = Client::starttls_from(on_loopback(client).parse()?, address).await?;
        let author = if from.is_empty() {
            "daemon@remote.example"
        } else {
            from
        };
        let fields = fields.lines().map(|line| format!("{line}\r\n"));
        let content = format!(
            "From: {author}\r\nDate: Mon, 23 Nov 2026 10:00:00 +0000\r\n\
             Message-ID: <{server}.{number}@test.example>\r\n{}\r\nHello\r\n",
            fields.collect::<String>()
        );
        let to: Vec<String> = to.split(' ').map(str::to_owned).collect();
        classes.push(
            client
                .transaction(from, &to, content.as_bytes())
                .await?
                .code
                / 100,
        );
        client.quit().await;
    }
    Ok(classes)
}

/// Returns what a server has delivered for each envelope.
fn deliveries(server: &str, sinks: &Sinks) -> Result<Vec<Vec<Delivery>>> {
    let mut all: Vec<Vec<Delivery>> = ENVELOPES.iter().map(|_| Vec::new()).collect();
    for (next_hop, sink) in sinks {
        for received in sink.store().list()? {
            let text = String::from_utf8(received.bytes()?)?;
            let Some((_, id)) = text.split_once(&format!("Message-ID: <{server}.")) else {
                continue;
            };
            let number: usize = id.split('@').next().context("Message-ID")?.parse()?;
            let is_compared = |line: &&str| {
                ["From:", "Subject:", "User-Agent:", "X-"]
                    .iter()
                    .any(|n| line.starts_with(n))
            };
            let mut fields: Vec<String> = text
                .lines()
                .filter(is_compared)
                .map(str::to_owned)
                .collect();
            fields.sort();
            all[number].extend(
                received
                    .envelope
                    .recipients
                    .iter()
                    .map(|recipient| Delivery {
                        next_hop,
                        sender: received.envelope.reverse_path.clone(),
                        recipient: recipient.to_lowercase(),
                        fields: fields.clone(),
                    }),
            );
        }
    }
    all.iter_mut().for_each(|deliveries| deliveries.sort());
    Ok(all)
}

/// Waits until Postfix has delivered all that it does not hold, and returns how much it holds.
async fn postfix_settled(folder: &Path) -> Result<usize> {
    let postqueue = tools::find("postqueue").context("postqueue")?;
    wait::until("Postfix's deliveries", TIMEOUT, || async {
        let mut list = Command::new(&postqueue);
        let queue = String::from_utf8(
            tools::run(list.arg("-c").arg(folder.join("etc")).arg("-j"))?.stdout,
        )?;
        ensure!(
            queue.lines().all(|message| message.contains("\"hold\"")),
            "{queue}"
        );
        Ok(queue.lines().count())
    })
    .await
}

fn import(cluster: &Cluster, directory: &Path) -> Result<()> {
    let mut command = cluster.layout.admin();
    let imported = tools::run(command.args(["import", "postfix"]).arg(directory))?;
    let policy = cluster.layout.root.join("imported.yaml");
    fs::write(&policy, imported.stdout)?;
    let report = String::from_utf8(imported.stderr)?;
    // The one thing without a translation is the `sendmail` command, which `pickup` serves.
    ensure!(
        report.contains("pickup/unix") && report.ends_with(", 1 not possible\n"),
        "{report}"
    );
    tools::run(cluster.layout.admin().args(["policy", "lint"]).arg(&policy))?;
    tools::run(
        cluster
            .layout
            .admin()
            .args(["policy", "apply", "--wait", "-f"])
            .arg(&policy),
    )?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn an_imported_policy_gives_the_replies_next_hops_and_edits_of_postfix() -> Result<()> {
    let cluster = plain_cluster().await?;
    let mut sinks = Sinks::new();
    for name in NEXT_HOPS {
        let anywhere = SocketAddr::from(([127, 0, 0, 1], 0));
        let config = SinkConfig::at(anywhere, cluster.layout.root.join(name));
        let sink = Sink::start(config).await?;
        // Without this extension, Sealane sends its copies from `<>`.
        sink.script().offer(&["DSN"]);
        sinks.insert(name, sink);
    }
    let folder = cluster.layout.root.join("postfix");
    let postfix = start_postfix(&folder, &sinks)?;
    import(&cluster, &folder.join("etc"))?;

    let (expected_replies, replies) = tokio::try_join!(
        send_all("postfix", postfix.address),
        send_all("sealane", cluster.layout.relays[0].mx)
    )?;
    let held = postfix_settled(&folder)
        .await
        .with_context(|| postfix.log())?;
    let expected = deliveries("postfix", &sinks)?;
    // The comparison means something only if Postfix itself did a variety of things.
    let used: BTreeSet<&str> = expected.iter().flatten().map(|d| d.next_hop).collect();
    ensure!(
        used == BTreeSet::from(NEXT_HOPS),
        "{used:?}\n{}",
        postfix.log()
    );
    ensure!(
        held > 0
            && [2, 4, 5]
                .iter()
                .all(|class| expected_replies.contains(class))
    );

    wait::until("the cluster's deliveries", TIMEOUT, || async {
        let queue = cluster.admin_json(&["queue", "list"]).await?;
        ensure!(
            queue["totalWaiting"] == held,
            "Postfix holds {held}: {queue}"
        );
        Ok(())
    })
    .await?;
    let delivered = deliveries("sealane", &sinks)?;
    let mut differences = String::new();
    for (n, envelope) in ENVELOPES.iter().enumerate() {
        let (theirs, ours) = (
            (expected_replies[n], &expected[n]),
            (replies[n], &delivered[n]),
        );
        if theirs != ours {
            differences += &format!("{envelope:?}\n  Postfix: {theirs:?}\n  Sealane: {ours:?}\n");
        }
    }
    ensure!(differences.is_empty(), "{differences}");
    let count = |class| replies.iter().filter(|reply| **reply == class).count();
    println!(
        "{} accepted, of which {held} held; {} deferred; {} rejected; {} deliveries",
        count(2),
        count(4),
        count(5),
        delivered.iter().flatten().count()
    );
    // Stop Postfix first, because that needs its files in the cluster's folder.
    drop(postfix);
    cluster.pass()
}
