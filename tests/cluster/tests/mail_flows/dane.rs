//! DANE and MTA-STS from end to end: the relay node's settings, its resolver, the cluster's policy
//! cache, and the output of `sealane explain`.

use std::fs;
use std::net::SocketAddr;
use std::path::Path;
use std::process::{Child, Command, Stdio};

use anyhow::{Context, Result, ensure};
use sealane_tests::cluster::Cluster;
use sealane_tests::nsd::{APEX, Nsd};
use sealane_tests::policy::{PASSWORD, SUBMITTER};
use sealane_tests::sink::{Sink, SinkConfig};
use sealane_tests::{load, ports, tls, tools, wait};
use serde_json::json;

use super::TIMEOUT;

/// The host of `GOOD` has the certificate that its TLSA record publishes. The host of `BAD` does
/// not.
const GOOD: &str = "good.example";
const BAD: &str = "bad.example";

/// A domain whose MTA-STS policy does not list its MX host, so no relay may connect to that host.
const STRICT: &str = "strict.example";
/// The address of the web server that serves the MTA-STS policy.
const WEB: &str = "127.9.4.43";

/// A child process that is killed when this value is dropped.
struct Running(Child);

impl Drop for Running {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

fn start(command: &mut Command, folder: &Path) -> Result<Running> {
    let about = || format!("{command:?}: `make packages-test` installs it");
    let started =
        Command::new(command.get_program()).args(command.get_args()).current_dir(folder).stdin(Stdio::piped()).spawn();
    Ok(Running(started.with_context(about)?))
}

/// Waits until `address` accepts connections.
async fn wait_for_listener(address: SocketAddr) -> Result<()> {
    let what = format!("an answer at {address}");
    wait::until(&what, TIMEOUT, || async { Ok(tokio::net::TcpStream::connect(address).await.map(drop)?) }).await
}

/// Serves the MTA-STS policy of [`STRICT`], and writes the server's certificate to `web.pem`.
async fn web(folder: &Path) -> Result<Running> {
    let (certificate, key) = tls::self_signed_pem(&[format!("mta-sts.{STRICT}")])?;
    fs::write(folder.join("web.pem"), certificate)?;
    fs::write(folder.join("web.key"), key)?;
    fs::create_dir(folder.join(".well-known"))?;
    let policy = "version: STSv1\r\nmode: enforce\r\nmx: mx.other.example\r\nmax_age: 86400\r\n";
    fs::write(folder.join(".well-known/mta-sts.txt"), policy)?;
    let address = SocketAddr::new(WEB.parse()?, 443);
    let mut openssl = Command::new("openssl");
    openssl.args(["s_server", "-quiet", "-WWW", "-cert", "web.pem", "-key", "web.key"]);
    let running = start(openssl.args(["-accept", &address.to_string()]), folder)?;
    wait_for_listener(address).await?;
    Ok(running)
}

/// Returns the SHA-256 of a server's public key, as computed by `openssl`.
fn published(sink: SocketAddr) -> Result<String> {
    let script = format!(
        "openssl s_client -starttls smtp -connect {sink} </dev/null 2>/dev/null | openssl x509 -noout -pubkey | \
         openssl pkey -pubin -outform DER | sha256sum"
    );
    let output = tools::run(Command::new("bash").args(["-c", &script]))?;
    let text = String::from_utf8(output.stdout)?;
    let digest = text.split(' ').next().unwrap_or_default().to_owned();
    ensure!(digest.len() == 64, "no digest: {text}");
    Ok(digest)
}

/// Signs and serves a root zone with the test's domains, and writes its public key to `zone.key`.
async fn zone(folder: &Path, sink: SocketAddr) -> Result<Nsd> {
    let port = sink.port();
    let digest = published(sink)?;
    let wrong = "7".repeat(64);
    let text = format!(
        "{APEX}{GOOD}. 60 IN A 127.0.0.1\n_{port}._tcp.{GOOD}. 60 IN TLSA 3 1 1 {digest}\n\
         {BAD}. 60 IN A 127.0.0.1\n_{port}._tcp.{BAD}. 60 IN TLSA 3 1 1 {wrong}\n\
         {STRICT}. 60 IN MX 1 mx.{STRICT}.\nmx.{STRICT}. 60 IN A {WEB}\nmta-sts.{STRICT}. 60 IN A {WEB}\n\
         _mta-sts.{STRICT}. 60 IN TXT \"v=STSv1; id=1;\"\n"
    );
    fs::write(folder.join("root"), text)?;
    let mut keygen = Command::new("ldns-keygen");
    keygen.args(["-a", "ECDSAP256SHA256", "-k", "."]);
    let key = tools::run(keygen.current_dir(folder))?.stdout;
    let key = String::from_utf8(key)?.trim().to_owned();
    for (end, name) in [("key", "zone.key"), ("private", "zone.private")] {
        fs::rename(folder.join(format!("{key}.{end}")), folder.join(name))?;
    }
    sign(folder)?;
    Nsd::start(folder, "root.signed").await
}

fn sign(folder: &Path) -> Result<()> {
    let mut sign = Command::new("ldns-signzone");
    sign.args(["-o", ".", "-f", "root.signed", "root", "zone"]);
    tools::run(sign.current_dir(folder)).map(drop)
}

/// Removes the MTA-STS TXT record of [`STRICT`], and waits until the name server returns NXDOMAIN.
async fn remove_record(folder: &Path, zone: &Nsd) -> Result<()> {
    let name = format!("_mta-sts.{STRICT}.");
    let text = fs::read_to_string(folder.join("root"))?;
    let others = text.split_inclusive('\n').filter(|l| !l.starts_with(&name));
    fs::write(folder.join("root"), others.collect::<String>())?;
    sign(folder)?;
    zone.reload();
    let ip = zone.address.ip();
    let port = zone.address.port();
    wait::until("the end of the TXT record", TIMEOUT, || async {
        let mut drill = Command::new("drill");
        drill.args(["-p", &port.to_string(), &name, &format!("@{ip}"), "TXT"]);
        let response = String::from_utf8(tools::run(&mut drill)?.stdout)?;
        ensure!(response.contains("NXDOMAIN"), "{response}");
        Ok(())
    })
    .await
}

/// Submits one message.
async fn send(cluster: &Cluster, to: &str) -> Result<()> {
    let target = cluster.targets(load::ListenerKind::Submission).remove(0);
    let mut client = load::connect(target, SUBMITTER, PASSWORD).await?;
    let to = [to.to_owned()];
    let content = b"Subject: x\r\n\r\nx\r\n";
    let reply = client.transaction("demo@client.example", &to, content);
    let reply = reply.await?;
    ensure!(reply.code == 250, "{reply}");
    client.quit().await;
    Ok(())
}

/// Kills and restarts all processes, and checks that the cached MTA-STS policy still applies to a
/// new message for [`STRICT`].
async fn enforced_after_a_restart(cluster: &mut Cluster) -> Result<()> {
    let names = cluster.layout.names();
    names.iter().try_for_each(|name| cluster.kill(name))?;
    names.iter().try_for_each(|name| cluster.start(name))?;
    for name in &names {
        cluster.ready(name, TIMEOUT).await?;
    }
    let cluster = &*cluster;
    let to = format!("again@{STRICT}");
    wait::until("a 250", TIMEOUT, || send(cluster, &to)).await?;
    wait::until("the row of the new message", TIMEOUT, || async {
        let queue = cluster.admin_json(&["queue", "list"]).await?;
        let mut all = queue["messages"].as_array().into_iter().flatten();
        let new = all.find(|m| m["recipients"][0]["mailbox"] == to.as_str());
        let id = new.and_then(|m| m["id"].as_str()).context("not listed")?;
        let shown = cluster.admin_json(&["queue", "show", id]).await?;
        let reply = &shown["message"]["recipients"][0]["lastReply"];
        ensure!(reply["tlsRow"] == "D22", "{shown}");
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_host_gets_mail_only_if_it_is_what_its_domain_publishes() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let sink = SinkConfig::at(ports::free()?, folder.path().join("sink"));
    let sink = Sink::start(sink).await?;
    let zone = zone(folder.path(), sink.address()).await?;
    let server = zone.address;
    let web = web(folder.path()).await?;
    let anchor = folder.path().join("zone.key").display().to_string();
    let cas = folder.path().join("web.pem").display().to_string();
    let lines = format!(
        "resolver:\n  nameservers: [\"{server}\"]\n  dnssec: require\n  trustAnchors: {anchor}\n\
         trustedCas: {cas}\nallowPrivateDestinations: true\n"
    );
    let cluster = Cluster::builder().settings(|s| s.relay_lines = lines);
    let mut cluster = cluster.start().await?;
    let port = sink.address().port();
    let route =
        |domain: &str| format!("kind: Destination\nname: {domain}\nroute: {{ host: {domain}, port: {port} }}\n---\n");
    // Remove the default route to the cluster's sink, so that [`STRICT`] is routed by its MX
    // records.
    let documents = format!("{}{}", route(GOOD), route(BAD));
    cluster.apply_policy(&documents).await?;
    let mut remove = cluster.layout.admin();
    remove.args(["policy", "apply", "--remove", "Destination/*", "-f"]);
    tools::run(remove.arg(cluster.layout.root.join("config/policy.yaml")))?;

    for domain in [BAD, STRICT, GOOD] {
        send(&cluster, &format!("you@{domain}")).await?;
    }
    wait::until("the message in the sink", TIMEOUT, || async {
        let all = sink.store().list()?;
        let first = all.first().context("not there")?;
        ensure!(first.envelope.recipients == [format!("you@{GOOD}")], "{:?}", first.envelope);
        Ok(())
    })
    .await?;
    wait::until("the reasons why the others wait", TIMEOUT, || async {
        let queue = cluster.admin_json(&["queue", "list"]).await?.to_string();
        ensure!(queue.contains("no TLSA record matches the certificate"), "{queue}");
        ensure!(queue.contains("MTA-STS policy does not name the host"), "{queue}");
        ensure!(!queue.contains(GOOD), "{queue}");
        Ok(())
    })
    .await?;
    ensure!(sink.store().list()?.len() == 1, "the host without its certificate got mail");

    // The policy is still known without its web server, because the cluster caches it.
    drop(web);
    let server = server.to_string();
    let explain = async |domain: &str| {
        let options = ["--nameserver", &server, "--dnssec", "require", "--allow-private"];
        let options = [&options[..], &["--trust-anchors", &anchor]].concat();
        let arguments = [&["explain", "destination", domain], &options[..]].concat();
        cluster.admin_json(&arguments).await
    };
    for (domain, tlsa) in [(GOOD, published(sink.address())?), (BAD, "7".repeat(64))] {
        let response = explain(domain).await?;
        let host = &response["hosts"][0];
        ensure!(host["row"] == "D4" && host["dnssec"] == "secure", "{response}");
        ensure!(host["tlsa"][0] == format!("3 1 1 {tlsa}"), "{response}");
    }
    let response = explain(STRICT).await?;
    let host = &response["hosts"][0];
    ensure!(host["row"] == "D22" && host["used"] == false, "{response}");
    let sts = response["mtaSts"].as_str().unwrap_or_default();
    ensure!(sts.starts_with("enforce, mx.other.example"), "{response}");

    // Remove the route, because `tls learn` proposes nothing for a domain that has one.
    let direct = format!("kind: Destination\nname: {GOOD}\ntls: {{ level: encrypt }}\n");
    cluster.apply_policy(&direct).await?;
    wait::until("a stricter level", TIMEOUT, || async {
        let response = cluster.admin_json(&["tls", "learn", "--least=1"]).await?;
        let first = &response["proposals"][0];
        ensure!(first["domain"] == GOOD, "{response}");
        ensure!(first["level"] == "dane-only", "{response}");
        Ok(())
    })
    .await?;
    let response = cluster.admin_json(&["tls", "report"]).await?;
    ensure!(response == json!({ "reports": [], "more": false }), "{response}");

    remove_record(folder.path(), &zone).await?;
    enforced_after_a_restart(&mut cluster).await?;
    cluster.pass()
}
