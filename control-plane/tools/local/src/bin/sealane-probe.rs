//! The probe of `helm test`, which sends one message through a running relay and receives it again.
//!
//! ```text
//!   probe ── SMTP, STARTTLS ──▶ relay ──▶ queue ──▶ relay ── SMTP, STARTTLS ──▶ sink of the probe
//! ```
//!
//! The relay needs a policy that accepts mail for the recipient and routes it to the probe's
//! listener. That policy may not be in force yet when the probe starts, so the probe retries
//! refusals until its timeout.
#![forbid(unsafe_code)]

use std::net::SocketAddr;
use std::process::ExitCode;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, bail, ensure};
use clap::Parser;
use sealane_local::sink::{Counts, Received, Sink, SinkConfig, check_trace};
use sealane_local::smtp::Client;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};

/// The pause between attempts.
const PAUSE: Duration = Duration::from_secs(1);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// The pause between looks at the sink.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Sends a message to a relay over TLS, and waits until the relay delivers it back here over TLS.
#[derive(Parser, Debug)]
#[command(version)]
struct Cli {
    /// The relay's listener, host:port.
    #[arg(long)]
    relay: String,
    /// Begin with the TLS handshake, as on port 465.
    #[arg(long)]
    implicit_tls: bool,
    /// Log in with this password, under the name of the recipient.
    #[arg(long, env = "SEALANE_PROBE_PASSWORD", hide_env_values = true)]
    password: Option<String>,
    /// Begin every second attempt with a PROXY header, for a relay that may take this machine for a proxy.
    #[arg(long)]
    may_be_proxy: bool,
    /// Recipient and sender address. The relay's policy must route it to the probe's listener.
    #[arg(long)]
    to: String,
    /// Address on which the probe listens for the delivery.
    #[arg(long, default_value = "0.0.0.0:2526")]
    listen: SocketAddr,
    /// Timeout for the delivery, in seconds.
    #[arg(long, default_value_t = 120)]
    timeout: u64,
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> ExitCode {
    match probe(&Cli::parse()).await {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("sealane-probe: {error:#}");
            ExitCode::FAILURE
        }
    }
}

/// Runs the probe, and prints its progress on standard output. Fails if the message is refused, is
/// late, was changed, or arrives without TLS.
async fn probe(cli: &Cli) -> Result<()> {
    let folder = tempfile::tempdir().context("a folder for what arrives")?;
    let sink = Sink::start(SinkConfig::at(cli.listen, folder.path().to_owned())).await?;
    let began = Instant::now();
    let limit = Duration::from_secs(cli.timeout);
    println!("listening on {}, sending to {}", sink.address(), cli.relay);

    let token = format!("{:032x}", rand::random::<u128>());
    let message = message(&token, &cli.to);
    let mut last = String::new();
    let mut as_proxy = cli.may_be_proxy;
    while let Err(error) = submit(cli, as_proxy, &message).await {
        as_proxy = cli.may_be_proxy && !as_proxy;
        let why = format!("{error:#}");
        if why != last {
            println!("not taken yet: {why}");
            last = why;
        }
        if began.elapsed() >= limit {
            bail!("{} did not take it within {} s: {last}", cli.relay, cli.timeout);
        }
        sleep(PAUSE).await;
    }
    let taken = began.elapsed();
    println!("taken over TLS after {:.1} s: it is synced on a majority", taken.as_secs_f32());

    let arriving = timeout(limit.saturating_sub(taken), arrival(&sink, &token));
    let received = arriving.await.map_err(|_| {
        anyhow!("it did not come within {} s: can relay nodes connect to {}?", cli.timeout, sink.address())
    })??;
    check(&received, &cli.to, &message).context("it came damaged")?;
    let envelope = &received.envelope;
    println!(
        "came after {:.1} s from {} over {}, unchanged",
        began.elapsed().as_secs_f32(),
        envelope.peer,
        envelope.tls_version
    );
    Ok(())
}

/// Returns a message that `token` identifies. Its lines with dots test the dot-stuffing.
fn message(token: &str, address: &str) -> String {
    format!(
        "Date: Mon, 23 Nov 2026 12:00:00 +0000\r\nFrom: <{address}>\r\nTo: <{address}>\r\n\
         Subject: probe {token}\r\nMessage-ID: <{token}@client.example>\r\n\r\n\
         This message tests a relay.\r\n.\r\n..\r\n.leading dot\r\n"
    )
}

/// Submits `message` from and to the probe's address. The error says why the relay has not accepted it.
async fn submit(cli: &Cli, as_proxy: bool, message: &str) -> Result<()> {
    let (relay, address) = (&cli.relay, &cli.to);
    let connecting = async {
        let mut stream = timeout(CONNECT_TIMEOUT, TcpStream::connect(relay)).await??;
        if as_proxy {
            stream.write_all(b"PROXY UNKNOWN\r\n").await?;
        }
        if cli.implicit_tls { Client::implicit_tls_on(stream).await } else { Client::starttls_on(stream).await }
    };
    let connected = connecting.await;
    let (mut client, _) = connected.with_context(|| format!("connecting to {relay}"))?;
    if let Some(password) = &cli.password {
        let reply = client.auth_plain(address, password).await?;
        ensure!(reply.code == 235, "{reply}");
    }
    let to = [address.to_owned()];
    let reply = client.transaction(address, &to, message.as_bytes()).await?;
    ensure!(reply.code == 250, "{reply}");
    client.quit().await;
    Ok(())
}

/// Waits for the message with `token`. Others may be left over from an earlier probe.
///
/// The sink stores a message before it replies, so this waits for the replies too. Without one, the
/// relay would keep the message in its queue and bounce it later.
async fn arrival(sink: &Sink, token: &str) -> Result<Received> {
    loop {
        let stored = sink.store().list()?;
        if Counts::get(&sink.counts().acknowledged) >= stored.len() as u64 {
            for received in stored {
                let is_bounce = received.envelope.reverse_path.is_empty();
                if !is_bounce && String::from_utf8_lossy(&received.bytes()?).contains(token) {
                    return Ok(received);
                }
            }
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// Checks that `received` is `message` from and to `address`, unchanged behind a relay's trace fields.
/// The sink accepts nothing without TLS.
fn check(received: &Received, address: &str, message: &str) -> Result<()> {
    let from = &received.envelope.reverse_path;
    let to = &received.envelope.recipients;
    ensure!(from == address && to == &[address], "envelope <{from}> {to:?}");
    ensure!(!received.envelope.bare_line_ends, "bare CR or LF");
    let bytes = received.bytes()?;
    check_trace(bytes.strip_suffix(message.as_bytes()).context("content differs")?)
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    fn free_address() -> SocketAddr {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        listener.local_addr().unwrap()
    }

    fn cli(relay: SocketAddr, listen: &str, timeout: &str) -> Cli {
        let relay = format!("--relay={relay}");
        Cli::parse_from(["probe", &relay, "--to=probe@helm-test.invalid", "--listen", listen, "--timeout", timeout])
    }

    #[tokio::test]
    async fn an_unreachable_relay_is_an_error_with_its_cause() {
        let cli = cli(free_address(), "127.0.0.1:0", "0");
        let error = probe(&cli).await.unwrap_err().to_string();
        assert!(error.contains("did not take it") && error.contains("connecting"), "{error}");
    }

    /// The probe sends directly to its own sink, so the message arrives without a relay's Received
    /// field.
    #[tokio::test]
    async fn a_message_that_bypassed_the_relay_is_detected() {
        let here = free_address();
        let cli = cli(here, &here.to_string(), "20");
        let error = probe(&cli).await.unwrap_err().to_string();
        assert!(error.contains("damaged"), "{error}");
    }
}
