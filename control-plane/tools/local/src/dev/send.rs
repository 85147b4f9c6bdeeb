//! `send`, which submits a first message on a machine that has no mail client.

use std::net::SocketAddr;
use std::path::Path;
use std::process::ExitCode;

use anyhow::{Context, Result, ensure};

use super::runtime;
use super::state::RunFolder;
use crate::policy::{PASSWORD, SERVED, SUBMITTER};
use crate::smtp::{Client, Reply};

const RECIPIENT: &str = "you@remote.example";

/// Submits a message to the first relay node that runs, and prints its reply.
pub(super) fn send(dir: &Path) -> Result<ExitCode> {
    let state = RunFolder::open(dir, false)?.state()?;
    let relay = state.layout.relays.iter().find(|relay| state.processes.contains_key(&relay.name));
    let relay = relay.context("no relay node runs")?;
    let reply = runtime()?.block_on(submit(relay.submission)).with_context(|| format!("sending to {}", relay.name))?;
    println!("{} accepted a message for {RECIPIENT}: {reply}", relay.name);
    Ok(ExitCode::SUCCESS)
}

async fn submit(server: SocketAddr) -> Result<Reply> {
    let (mut client, _) = Client::starttls(server).await?;
    let login = client.auth_plain(SUBMITTER, PASSWORD).await?;
    ensure!(login.code == 235, "the login was refused: {login}");
    let from = format!("{SUBMITTER}@{SERVED}");
    let to = [RECIPIENT.to_owned()];
    let content = format!("From: {from}\r\nTo: {RECIPIENT}\r\nSubject: hello\r\n\r\nHello from Sealane\r\n");
    let reply = client.transaction(&from, &to, content.as_bytes()).await?;
    client.quit().await;
    ensure!(reply.code == 250, "the message was refused: {reply}");
    Ok(reply)
}
