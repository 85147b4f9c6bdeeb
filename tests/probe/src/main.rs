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
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use clap::Parser;
use sealane_tests::ledger::{Ledger, Offer, Outcome};
use sealane_tests::load::{content, token};
use sealane_tests::sink::{Counts, Sink, SinkConfig};
use sealane_tests::smtp::Client;
use sealane_tests::wait::until;
use tokio::net::lookup_host;
use tokio::time::sleep;

/// The pause between attempts.
const PAUSE: Duration = Duration::from_secs(1);
/// The size of the message in bytes.
const SIZE: usize = 2000;

/// Sends a message to a relay over TLS, and waits until the relay delivers it back here over TLS.
#[derive(Parser, Debug)]
#[command(version)]
struct Cli {
    /// The relay's MX listener, host:port.
    #[arg(long)]
    relay: String,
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

    let ledger = Arc::new(Ledger::default());
    let token = token();
    let to = vec![cli.to.clone()];
    let message = content(&token, &cli.to, &to, SIZE);
    ledger.offer(Offer::of(&token, &cli.to, &to, &message));

    let mut last = String::new();
    loop {
        let outcome = attempt(&cli.relay, &cli.to, &to, &message).await;
        ledger.outcome(&token, outcome.clone());
        let why = match outcome {
            Outcome::Accepted => break,
            Outcome::Temporary(why)
            | Outcome::Permanent(why)
            | Outcome::Unknown(why)
            | Outcome::Broken(why) => why,
        };
        if why != last {
            println!("not taken yet: {why}");
            last = why;
        }
        if began.elapsed() >= limit {
            bail!(
                "{} did not take it within {} s: {last}",
                cli.relay,
                cli.timeout
            );
        }
        sleep(PAUSE).await;
    }
    let taken = began.elapsed();
    println!(
        "taken over TLS after {:.1} s: it is synced on a majority",
        taken.as_secs_f32()
    );

    let verdict = ledger
        .settle(sink.store(), limit.saturating_sub(taken))
        .await?;
    ensure!(
        verdict.lost.is_empty(),
        "it did not come within {} s: can relay nodes connect to {}?",
        cli.timeout,
        sink.address()
    );
    ensure!(
        verdict.damaged.is_empty(),
        "it came damaged: {:?}",
        verdict.damaged
    );
    // The sink stores a message before it replies. Without the reply, the relay would keep the
    // message in its queue and bounce it later.
    until("the reply to the relay", limit, || async {
        let sent = Counts::get(&sink.counts().acknowledged);
        ensure!(sent > 0, "it has not been sent");
        Ok(())
    })
    .await?;
    let received = sink.store().list()?;
    let envelope = &received.first().context("the message that came")?.envelope;
    println!(
        "came after {:.1} s from {} over {}, unchanged",
        began.elapsed().as_secs_f32(),
        envelope.peer,
        envelope.tls_version
    );
    Ok(())
}

async fn attempt(relay: &str, from: &str, to: &[String], message: &[u8]) -> Outcome {
    let before_the_dot = async {
        let address = lookup_host(relay)
            .await?
            .next()
            .context("it has no address")?;
        anyhow::Ok(Client::starttls(address).await?.0)
    };
    let mut client = match before_the_dot.await {
        Ok(client) => client,
        Err(error) => return Outcome::Broken(format!("connecting to {relay}: {error:#}")),
    };
    match client.transaction(from, to, message).await {
        Ok(reply) if reply.code == 250 => {
            client.quit().await;
            Outcome::Accepted
        }
        Ok(reply) if reply.code < 500 => Outcome::Temporary(reply.to_string()),
        Ok(reply) => Outcome::Permanent(reply.to_string()),
        Err(error) => Outcome::Unknown(format!("{error:#}")),
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    #[tokio::test]
    async fn an_unreachable_relay_is_an_error_with_its_cause() {
        let nobody = sealane_tests::ports::free().unwrap();
        let cli = Cli {
            relay: nobody.to_string(),
            to: "probe@helm-test.invalid".to_owned(),
            listen: SocketAddr::from(([127, 0, 0, 1], 0)),
            timeout: 0,
        };
        let error = probe(&cli).await.unwrap_err().to_string();
        assert!(
            error.contains("did not take it") && error.contains("connecting"),
            "{error}"
        );
    }

    /// The probe sends directly to its own sink, so the message arrives without a relay's Received
    /// field.
    #[tokio::test]
    async fn a_message_that_bypassed_the_relay_is_detected() {
        let here = sealane_tests::ports::free().unwrap();
        let cli = Cli {
            relay: here.to_string(),
            to: "probe@helm-test.invalid".to_owned(),
            listen: here,
            timeout: 20,
        };
        let error = probe(&cli).await.unwrap_err().to_string();
        assert!(error.contains("damaged"), "{error}");
    }
}
