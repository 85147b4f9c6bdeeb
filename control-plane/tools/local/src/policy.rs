//! The demo policy: what `make run` and the tests apply to a fresh cluster.

use std::net::SocketAddr;

/// The domain that the MX listeners take mail for.
pub const SERVED: &str = "served.example";
/// The user of the submission listeners.
pub const SUBMITTER: &str = "demo";
/// Its password.
pub const PASSWORD: &str = "demo-secret";
/// The id of its API key, which it has only in [`demo_with_api_key`].
pub const API_KEY_ID: &str = "SEALDEMO";
/// The secret of that key.
pub const API_SECRET: &str = "demo-api-secret-for-local-trials-only";

/// Returns the demo policy: a served domain, a submitter, and a route for all mail to `next_hop`
/// over TLS. `delays` is the retry schedule, as a YAML list.
#[must_use]
pub fn demo(next_hop: SocketAddr, delays: &str) -> String {
    demo_with(next_hop, delays, "")
}

/// Like [`demo`], but the submitter also has an API key.
#[must_use]
pub fn demo_with_api_key(next_hop: SocketAddr, delays: &str) -> String {
    demo_with(next_hop, delays, &api_key_line())
}

/// Returns the line of a Submitter document that gives it the demo API key.
#[must_use]
pub fn api_key_line() -> String {
    format!("apiKeys: [{{ id: {API_KEY_ID}, secret: {API_SECRET} }}]\n")
}

fn demo_with(next_hop: SocketAddr, delays: &str, submitter_lines: &str) -> String {
    let host = next_hop.ip();
    let port = next_hop.port();
    format!(
        "# Mail that others send to us: any recipient of this domain.
kind: Domain
name: {SERVED}
recipients: any
---
# Who may submit mail, and as whom.
kind: Submitter
name: {SUBMITTER}
password: {PASSWORD}
{submitter_lines}senders: [\"*\"]
---
# Where all mail goes, and how: never without TLS.
kind: Destination
name: \"*\"
route: {{ host: {host}, port: {port} }}
tls: {{ level: encrypt }}
retry: {{ delays: {delays}, lifetime: 5d, tlsLifetime: 24h }}
limits: {{ connections: 20, messagesPerConnection: 100 }}
"
    )
}

/// Returns an additional policy document that routes mail for `domain` to another next hop.
#[must_use]
pub fn elsewhere(domain: &str, next_hop: SocketAddr, delays: &str) -> String {
    let host = next_hop.ip();
    let port = next_hop.port();
    format!(
        "---
kind: Destination
name: {domain}
route: {{ host: {host}, port: {port} }}
tls: {{ level: encrypt }}
retry: {{ delays: {delays}, lifetime: 5d, tlsLifetime: 24h }}
limits: {{ connections: 20, messagesPerConnection: 100 }}
"
    )
}
