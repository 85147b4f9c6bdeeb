//! Interoperability with third-party programs: Exim and OpenSMTPD accept mail from the relay, and
//! sslscan finds no weakness in its listeners.

use std::net::SocketAddr;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use sealane_tests::cluster::Cluster;
use sealane_tests::exim::Exim;
use sealane_tests::load::{self, ListenerKind};
use sealane_tests::opensmtpd::OpenSmtpd;
use sealane_tests::policy::{PASSWORD, SUBMITTER};
use sealane_tests::{ports, tools, wait};

use super::{TIMEOUT, arrived, complete};

/// Sends a message through `server`, which relays it to the sink. Returns the message as it
/// arrived.
async fn relay_through(
    cluster: &Cluster,
    domain: &str,
    server: SocketAddr,
    log: impl Fn() -> String,
) -> Result<String> {
    wait::until("an answer of the server", TIMEOUT, || async {
        let connected = tokio::net::TcpStream::connect(server).await;
        connected.map(drop).with_context(&log)
    })
    .await?;
    let host = server.ip();
    let port = server.port();
    let route = format!("kind: Destination\nname: {domain}\nroute: {{ host: {host}, port: {port} }}\n");
    cluster.apply_policy(&route).await?;
    let token = load::token();
    let content = format!(
        "{}From: demo@client.example\r\nX-Ledger: {token}\r\nSubject: x\r\n\r\n.\r\n..\r\nthe end\r\n",
        complete(&token)
    );
    let target = cluster.targets(ListenerKind::Submission).remove(0);
    let mut client = load::connect(target, SUBMITTER, PASSWORD).await?;
    let to = [format!("you@{domain}")];
    let reply = client.transaction("demo@client.example", &to, content.as_bytes()).await?;
    ensure!(reply.code == 250, "{reply}");
    client.quit().await;
    let received = arrived(cluster, &token).await.with_context(&log)?;
    let text = String::from_utf8(received.bytes()?)?;
    ensure!(text.ends_with(&content), "changed:\n{text}");
    Ok(text)
}

async fn exim_takes_our_mail(cluster: &Cluster) -> Result<()> {
    let exim = Exim::start(cluster.sink.address())?;
    let text = relay_through(cluster, "exim.example", exim.address, || exim.log()).await?;
    let trace = "by exim.example with esmtps  (TLS1.3)";
    ensure!(text.contains(trace), "{text}");
    Ok(())
}

async fn opensmtpd_takes_our_mail(cluster: &Cluster) -> Result<()> {
    let Some(opensmtpd) = OpenSmtpd::start(cluster.sink.address())? else {
        return Ok(());
    };
    let log = || opensmtpd.log();
    let text = relay_through(cluster, "opensmtpd.example", opensmtpd.address, log).await?;
    let trace = "by opensmtpd.example (OpenSMTPD) with ESMTPS";
    ensure!(text.contains(trace) && text.contains("(TLSv1.3:"), "{text}");
    Ok(())
}

/// Returns the lines of sslscan's XML report that go against RFC 9325. The report has one element
/// per line.
fn faults<'a>(report: &'a str, versions: &[&str]) -> Vec<&'a str> {
    let is_fault = |line: &&str| {
        let has = |word: &str| line.contains(word);
        match line.trim_start().split(' ').next() {
            Some("<protocol") => {
                let good = versions.iter().any(|v| has(&format!("version=\"{v}\"")));
                good != has("enabled=\"1\"")
            }
            // sslscan rates all TLS 1.3 ciphers as merely "acceptable".
            Some("<cipher") => !has("strength=\"strong\"") && !has("sslversion=\"TLSv1.3\""),
            Some("<renegotiation") => has("supported=\"1\""),
            Some("<compression") => has("supported=\"1\""),
            Some("<heartbleed") => has("vulnerable=\"1\""),
            Some("<pk") => has("error=\"true\""),
            Some("<expired>true</expired>") => true,
            _ => false,
        }
    };
    report.lines().filter(is_fault).collect()
}

/// Scans all listeners. The `smtpsRelay` listener can be scanned without ALPN, because it closes
/// such connections only after the handshake.
async fn sslscan_finds_nothing(cluster: &Cluster, smtps_relay: SocketAddr) -> Result<()> {
    let relay = &cluster.layout.relays[0];
    let starttls = &["--starttls-smtp"][..];
    let both = &["1.2", "1.3"][..];
    let listeners = [
        (relay.mx, starttls, both),
        (relay.submission, starttls, both),
        (relay.submissions, &[][..], both),
        (smtps_relay, &[][..], &["1.3"][..]),
    ];
    // Run the scans in parallel, because each is slow.
    let scans = listeners.map(|(address, options, versions)| {
        let mut sslscan = Command::new("sslscan");
        sslscan.args(["--no-colour", "--xml=-"]).args(options);
        sslscan.arg(address.to_string());
        let scan = tokio::task::spawn_blocking(move || tools::run(&mut sslscan));
        (scan, versions)
    });
    for (scan, versions) in scans {
        let report = String::from_utf8(scan.await??.stdout)?;
        for version in versions {
            let version = format!("sslversion=\"TLSv{version}\"");
            let is_cipher = |line: &str| line.contains("<cipher ") && line.contains(&version);
            ensure!(report.lines().any(is_cipher), "no scan:\n{report}");
        }
        let faults = faults(&report, versions);
        ensure!(faults.is_empty(), "{faults:#?}\n{report}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn exim_and_opensmtpd_accept_our_mail_and_sslscan_finds_no_weakness() -> Result<()> {
    let smtps_relay = ports::free()?;
    let cluster = Cluster::builder()
        .relays(1)
        .settings(|s| s.listener_lines = format!("  smtpsRelay: \"{smtps_relay}\"\n"))
        .start()
        .await?;
    exim_takes_our_mail(&cluster).await?;
    opensmtpd_takes_our_mail(&cluster).await?;
    sslscan_finds_nothing(&cluster, smtps_relay).await?;
    cluster.pass()
}
