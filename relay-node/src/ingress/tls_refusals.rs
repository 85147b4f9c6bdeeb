//! Records the clients that were refused because they did not establish TLS. The control plane
//! stores them, so that an operator can contact their owners.
use super::refusals::path;
use sealane_client::TransportClient;
use sealane_runtime::accept::host;
use sealane_smtp::server::Listener;
use sealane_wire::v1;
use std::{
    collections::HashMap,
    net::IpAddr,
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

/// The interval between uploads to the control plane. Each upload is a Raft log entry.
const UPLOAD_INTERVAL: Duration = Duration::from_secs(60);
/// The maximum number of clients in one upload.
const MAX_CLIENTS: usize = 500;
/// The maximum length of a client-supplied text, in characters.
const MAX_TEXT_CHARS: usize = 255;

/// What a client did on a connection before TLS was established.
#[derive(Debug, Default)]
pub(super) struct Attempt {
    refused: bool,
    helo: String,
    sender: String,
    failed: Option<String>,
}

impl Attempt {
    /// Records a command that was refused because it came without TLS, and keeps its HELO name or
    /// sender.
    pub(super) fn in_clear(&mut self, command: &str) {
        self.refused = true;
        if let Some((verb, name)) = command.split_once(' ')
            && verb.eq_ignore_ascii_case("HELO")
        {
            self.helo = name.trim().to_owned();
        }
        if let Some(sender) = path(command, "MAIL") {
            self.sender = sender.to_owned();
        }
    }

    /// Records that the TLS handshake failed, and why.
    pub(super) fn failed(&mut self, why: String) {
        self.failed = Some(why);
    }

    /// Returns the record for a connection that ended without TLS, or `None` if no command was
    /// refused and no handshake failed.
    pub(super) fn refusal(self, listener: Listener, helo: &str) -> Option<v1::TlsRefusal> {
        let reason = match self.failed {
            Some(why) => format!("handshake failed: {why}"),
            None if self.refused => "never began TLS".to_owned(),
            None => return None,
        };
        let helo = if self.helo.is_empty() { helo } else { &self.helo };
        let short = |text: &str| text.chars().take(MAX_TEXT_CHARS).collect();
        Some(v1::TlsRefusal {
            listener: listener.as_str().to_owned(),
            helo: short(helo),
            sender: short(&self.sender),
            reason: short(&reason),
            connections: 1,
            ..Default::default()
        })
    }
}

/// The clients that were refused since the last upload, by address.
#[derive(Debug, Clone, Default)]
pub(crate) struct TlsRefusals(Arc<Mutex<HashMap<IpAddr, v1::TlsRefusal>>>);

impl TlsRefusals {
    pub(super) fn note(&self, client: IpAddr, refusal: v1::TlsRefusal) {
        let client = host(client);
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if all.len() >= MAX_CLIENTS && !all.contains_key(&client) {
            return;
        }
        let known = all.entry(client).or_default();
        let sender = if refusal.sender.is_empty() { std::mem::take(&mut known.sender) } else { refusal.sender };
        *known = v1::TlsRefusal {
            network: match client {
                IpAddr::V6(a) if !a.is_loopback() => format!("{a}/64"),
                address => address.to_string(),
            },
            connections: known.connections + refusal.connections,
            sender,
            ..refusal
        };
    }

    pub(super) fn take(&self) -> Vec<v1::TlsRefusal> {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        std::mem::take(&mut *all).into_values().collect()
    }

    /// Uploads the refusals to the control plane every minute, until `over` is cancelled. A batch
    /// whose upload fails is dropped.
    pub(crate) async fn upload(self, cluster: TransportClient, over: CancellationToken) {
        loop {
            let ended = over.run_until_cancelled(sleep(UPLOAD_INTERVAL)).await.is_none();
            let clients = self.take();
            if !clients.is_empty()
                && let Err(error) = cluster.note_tls_refusals(clients).await
            {
                tracing::warn!(error = %format!("{error:#}"), "clients without TLS not counted");
            }
            if ended {
                return;
            }
        }
    }
}
