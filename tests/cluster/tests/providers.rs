//! Checks that a provider's limits and holds cover all its domains, and that bulk mail which waits
//! for a provider does not delay other mail to it. `SEALANE_BULK_MESSAGES=100000` runs it at full
//! size.

use std::net::{Ipv4Addr, SocketAddr};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use sealane_tests::cluster::Cluster;
use sealane_tests::load::{self, ListenerKind, Target};
use sealane_tests::policy::{PASSWORD, SUBMITTER};
use sealane_tests::sink::{Action, Rule, Sink, SinkConfig, Stage, max_in_window};
use sealane_tests::{tools, wait};
use tokio::net::UdpSocket;
use tokio::task::JoinSet;

const TIMEOUT: Duration = Duration::from_secs(90);
/// The time from the 250 for an ordinary message until the provider must have it.
const MAX_DELAY: Duration = Duration::from_secs(2);
const BULK_SUBMITTER: &str = "news";
const SUBMITTING_CLIENTS: usize = 10;
const MESSAGES_PER_SESSION: usize = 100;

/// A provider, whose MX host `mx.NAME.example` serves the domains below `NAME.hosted.example`.
struct Provider {
    name: &'static str,
    /// The address of the MX host. Its port is always 25.
    address: Ipv4Addr,
    max_domains: usize,
    connections: usize,
    messages_per_minute: Option<usize>,
}

static PROVIDERS: [Provider; 3] = [
    Provider {
        name: "narrow",
        address: Ipv4Addr::new(127, 9, 25, 1),
        max_domains: 1000,
        connections: 3,
        messages_per_minute: None,
    },
    Provider {
        name: "single",
        address: Ipv4Addr::new(127, 9, 25, 2),
        max_domains: 1,
        connections: 3,
        messages_per_minute: None,
    },
    Provider {
        name: "paced",
        address: Ipv4Addr::new(127, 9, 25, 3),
        max_domains: 1000,
        connections: 6,
        messages_per_minute: Some(600),
    },
];

/// Starts a name server that knows the MX records and the addresses of [`PROVIDERS`].
async fn name_server() -> Result<SocketAddr> {
    let socket = UdpSocket::bind("127.0.0.1:0").await?;
    let address = socket.local_addr()?;
    tokio::spawn(async move {
        let mut query = [0; 512];
        while let Ok((length, from)) = socket.recv_from(&mut query).await {
            if let Some(response) = response(&query[..length]) {
                let _ = socket.send_to(&response, from).await;
            }
        }
    });
    Ok(address)
}

/// Builds the response to a query (RFC 1035 section 4.1). Other names and types have no records.
fn response(query: &[u8]) -> Option<Vec<u8>> {
    const TYPE_A: u8 = 1;
    const TYPE_MX: u8 = 15;
    let mut labels = Vec::new();
    let mut at = 12;
    while *query.get(at)? != 0 {
        let end = at + 1 + usize::from(query[at]);
        labels.push(String::from_utf8_lossy(query.get(at + 1..end)?).to_lowercase());
        at = end;
    }
    let question = query.get(12..at + 5)?;
    let kind = query[at + 2];
    let is_named = |provider: &&Provider| labels.get(1).is_some_and(|l| l == provider.name);
    let data = match (PROVIDERS.iter().find(is_named), kind) {
        (Some(provider), TYPE_A) => provider.address.octets().to_vec(),
        (Some(provider), TYPE_MX) => {
            let mut data = vec![0, 10];
            for label in ["mx", provider.name, "example", ""] {
                data.push(u8::try_from(label.len()).ok()?);
                data.extend_from_slice(label.as_bytes());
            }
            data
        }
        _ => Vec::new(),
    };
    let mut out = query[..2].to_vec();
    out.extend([0x85, 0x80, 0, 1, 0, u8::from(!data.is_empty()), 0, 0, 0, 0]);
    out.extend_from_slice(question);
    if !data.is_empty() {
        let length = u8::try_from(data.len()).ok()?;
        out.extend([0xc0, 12, 0, kind, 0, 1, 0, 0, 14, 16, 0, length]);
        out.extend(data);
    }
    Some(out)
}

fn policy() -> String {
    let mut documents = vec![
        "kind: Destination\nname: .hosted.example\nroute: mx\n".to_owned(),
        format!("kind: Submitter\nname: {BULK_SUBMITTER}\npassword: {PASSWORD}\nsenders: ['*']\npriority: bulk\n"),
    ];
    for provider in &PROVIDERS {
        let name = provider.name;
        let connections = provider.connections;
        let rate = provider.messages_per_minute;
        let rate = rate.map_or(String::new(), |n| format!(", messagesPerMinute: {n}"));
        documents.push(format!(
            "kind: Destination\nname: {name}\nmx: [.{name}.example]\nlimits: {{ connections: {connections}{rate} }}\n"
        ));
    }
    documents.join("---\n")
}

/// Submits one message to each of the `recipients`.
async fn submit(target: Target, user: &str, recipients: Vec<String>) -> Result<()> {
    let content = b"From: ann@client.example\r\nSubject: x\r\n\r\nHello\r\n";
    for part in recipients.chunks(MESSAGES_PER_SESSION) {
        let mut client = load::connect(target, user, PASSWORD).await?;
        for to in part.chunks(1) {
            let reply = client.transaction("ann@client.example", to, content).await?;
            ensure!(reply.code == 250, "{reply}");
        }
        client.quit().await;
    }
    Ok(())
}

async fn hold(cluster: &Cluster, name: &str) -> Result<()> {
    let args = ["queue", "hold", "--destination", name, "--new", "--reason", "test"];
    cluster.admin_json(&args).await.map(drop)
}

/// Waits until `queue summary` names the provider of a domain, with a reason that contains `text`.
async fn until_summary_has(cluster: &Cluster, provider: &str, text: &str) -> Result<()> {
    wait::until(text, TIMEOUT, || async {
        let summary = cluster.admin_json(&["queue", "summary", "--limit", "5000"]).await?;
        let mut rows = summary["destinations"].as_array().into_iter().flatten();
        let is_found =
            rows.any(|row| row["provider"] == provider && row["reason"].as_str().is_some_and(|r| r.contains(text)));
        ensure!(is_found, "{summary}");
        Ok(())
    })
    .await
}

/// Queues `messages` of bulk mail while the provider is held, releases it, and overtakes that mail.
async fn overtake(cluster: &Cluster, provider: &Provider, messages: usize) -> Result<()> {
    let name = provider.name;
    let address = SocketAddr::from((provider.address, 25));
    let sink = Sink::start(SinkConfig::at(address, cluster.layout.root.join(name))).await?;
    sink.script().add(Rule {
        stage: Stage::Data,
        containing: String::new(),
        act: Action::Delay(Duration::from_millis(150)),
        times: None,
    });
    let targets = cluster.targets(ListenerKind::Submission);
    let domains = (messages / 10).clamp(1, provider.max_domains);

    // No node knows yet which domains the provider hosts.
    hold(cluster, name).await?;
    let mut clients = JoinSet::new();
    for client in 0..SUBMITTING_CLIENTS {
        let numbers = (client..messages).step_by(SUBMITTING_CLIENTS);
        let to = numbers.map(|n| format!("r{n}@d{}.{name}.hosted.example", n % domains));
        let target = targets[client % targets.len()];
        clients.spawn(submit(target, BULK_SUBMITTER, to.collect()));
    }
    while let Some(submitted) = clients.join_next().await {
        submitted??;
    }
    until_summary_has(cluster, name, &format!("the provider {name} is held")).await?;
    ensure!(sink.traffic().connections().is_empty(), "{name} is held");

    cluster.admin_json(&["queue", "release", "--destination", name]).await?;
    wait::until("bulk mail at the provider", TIMEOUT, || async {
        ensure!(sink.store().count()? >= 20);
        Ok(())
    })
    .await?;
    until_summary_has(cluster, name, &format!("provider {name}: waits for")).await?;

    // The first domain has bulk mail waiting, and the second is new.
    for (domain, target) in ["d0", "new"].into_iter().zip(&targets) {
        let to = format!("reset@{domain}.{name}.hosted.example");
        submit(*target, SUBMITTER, vec![to.clone()]).await?;
        let accepted = Instant::now();
        wait::until("the ordinary message", TIMEOUT, || async {
            let all = sink.store().list()?;
            ensure!(all.iter().any(|m| m.envelope.recipients.contains(&to)));
            Ok(())
        })
        .await?;
        let delay = accepted.elapsed();
        let sent = sink.store().count()?;
        println!("{to}: after {delay:?}, with {sent} of {messages} messages sent");
        ensure!(delay < MAX_DELAY, "{to} took {delay:?}");
        ensure!(sent < messages, "no bulk mail was left to overtake");
    }

    let peak = sink.traffic().peak();
    ensure!(peak <= provider.connections, "{name}: {peak} connections");
    if let Some(rate) = provider.messages_per_minute {
        // Two seconds, the burst of three seconds, and one second for the delay of observation.
        let found = max_in_window(&sink.traffic().messages(), Duration::from_secs(2));
        ensure!(found <= rate * 6 / 60 + 1, "{name}: {found} messages in 2 s");
    }
    hold(cluster, name).await
}

#[tokio::test(flavor = "multi_thread")]
async fn domains_share_the_limits_of_their_provider_and_bulk_mail_delays_no_other() -> Result<()> {
    let messages: usize = match std::env::var("SEALANE_BULK_MESSAGES") {
        Ok(text) => text.parse().context("SEALANE_BULK_MESSAGES")?,
        Err(_) => 400,
    };
    let dns = name_server().await?;
    let lines = format!(
        "checks: {{ senders: false }}\nallowPrivateDestinations: true\n\
         resolver: {{ nameservers: [\"{dns}\"], dnssec: ignore }}\n"
    );
    let builder = Cluster::builder().default_shards().alone().settings(|s| s.relay_lines = lines);
    let cluster = builder.start().await?;
    let file = cluster.layout.root.join("providers.yaml");
    std::fs::write(&file, policy())?;
    let mut apply = cluster.layout.admin();
    tools::run(apply.args(["policy", "apply", "--wait", "-f"]).arg(&file))?;
    for provider in &PROVIDERS {
        overtake(&cluster, provider, messages).await?;
    }
    cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn other_mail_overtakes_the_bulk_mail_that_was_queued_before_it() -> Result<()> {
    const BULK: usize = 40;
    const DOMAIN: &str = "narrow.example";
    let cluster = Cluster::builder().control_planes(1).relays(1);
    let cluster = cluster.settings(|s| s.shards = 1).start().await?;
    let policy = format!(
        "kind: Submitter\nname: {BULK_SUBMITTER}\npassword: {PASSWORD}\nsenders: ['*']\npriority: bulk\n\
         ---\nkind: Destination\nname: {DOMAIN}\nlimits: {{ connections: 1 }}\n"
    );
    cluster.apply_policy_and_wait(&policy).await?;
    let hold = ["queue", "hold", "--new", "--reason", "test"];
    let destination = ["--destination", DOMAIN];
    cluster.admin_json(&[&hold[..], &destination].concat()).await?;

    let target = cluster.targets(ListenerKind::Submission)[0];
    let readers = (0..BULK).map(|n| format!("reader-{n}@{DOMAIN}"));
    submit(target, BULK_SUBMITTER, readers.collect()).await?;
    let urgent = vec![format!("urgent@{DOMAIN}")];
    submit(target, SUBMITTER, urgent.clone()).await?;
    let release = [&["queue", "release"][..], &destination].concat();
    cluster.admin_json(&release).await?;
    cluster.drained(TIMEOUT).await?;

    let mut arrived = cluster.sink.store().list()?;
    ensure!(arrived.len() == BULK + 1, "{} arrived", arrived.len());
    arrived.sort_by_key(|one| one.envelope.received_at_ms);
    let mut recipients = arrived.iter().map(|one| &one.envelope.recipients);
    let place = recipients.position(|to| *to == urgent).context("lost")?;
    ensure!(place < BULK / 2, "{place} bulk messages went first");
    cluster.pass()
}
