//! Programs that send through the HTTPS API, and retry each request until they have an answer.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use rand::seq::IndexedRandom;
use rustls::pki_types::ServerName;
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tokio_rustls::{TlsConnector, client::TlsStream};
use tokio_util::sync::CancellationToken;

use super::judge::{Kind, Request};
use crate::api::SEND_PATH;
use crate::layout::Layout;
use crate::sink::{Action, Rule, Script, Stage};
use crate::tls;

pub(super) const SUBMITTERS: [&str; 2] = ["shop", "bank"];
/// The domain of the senders, and of the recipients that are delivered or bounced.
pub(super) const DOMAIN: &str = "api.example";
/// The domain of the recipients that are deferred until the operator deletes them.
pub(super) const DELETED_DOMAIN: &str = "deleted.example";

const CLIENTS_PER_SUBMITTER: usize = 3;
/// The timeout of an attempt. It is shorter than a relay waits for a shard, so that a retry can
/// overtake the attempt before it.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(3);
/// The pause before the next request, and before the retry of a failed one.
const PAUSE: Duration = Duration::from_millis(150);
/// The statuses after which SDKs retry.
const RETRIED: [u16; 4] = [408, 429, 500, 503];

// The local part of a recipient begins with what the next hop does with it.
const TAKEN: &str = "taken-";
const GREYLISTED: &str = "greylisted-";
const UNKNOWN: &str = "unknown-";
const STUCK: &str = "stuck-";

/// Makes the next hop treat each recipient as its name says.
pub(super) fn script_next_hop(script: &Script) {
    for (containing, act) in [
        (GREYLISTED, Action::Greylist("450 4.2.0 greylisted".into())),
        (UNKNOWN, Action::Reply("550 5.1.1 no such user".into())),
        (STUCK, Action::Reply("452 4.2.2 mailbox full".into())),
    ] {
        script.add_standing(Rule { stage: Stage::Rcpt, containing: containing.to_owned(), act, times: None });
    }
}

fn secret(submitter: &str) -> String {
    format!("the-secret-of-{submitter}-for-the-chaos-test-only")
}

/// Returns a further policy document for this submitter.
pub(super) fn submitter_document(name: &str) -> String {
    let key = format!("{{ id: key-{name}, secret: {} }}", secret(name));
    format!("---\nkind: Submitter\nname: {name}\nsenders: ['*']\napiKeys: [{key}]\n")
}

/// The running clients of all submitters.
pub(super) struct Clients {
    tasks: JoinSet<Result<Vec<Request>>>,
    stop: CancellationToken,
}

impl Clients {
    pub(super) fn start(layout: &Layout) -> Result<Self> {
        let relays: Vec<SocketAddr> = layout.relays.iter().filter_map(|r| r.https).collect();
        let connector = TlsConnector::from(tls::unverified_client()?);
        let mut tasks = JoinSet::new();
        let stop = CancellationToken::new();
        for submitter in SUBMITTERS {
            for number in 0..CLIENTS_PER_SUBMITTER {
                let client = Client { submitter, number, relays: relays.clone(), connector: connector.clone() };
                tasks.spawn(client.run(stop.clone()));
            }
        }
        Ok(Self { tasks, stop })
    }

    /// Lets each client finish its request, and returns the ledger of all requests. Fails if one was
    /// refused for good.
    pub(super) async fn stop(mut self) -> Result<Vec<Request>> {
        self.stop.cancel();
        let mut requests = Vec::new();
        while let Some(finished) = self.tasks.join_next().await {
            requests.extend(finished??);
        }
        Ok(requests)
    }
}

struct Client {
    submitter: &'static str,
    number: usize,
    relays: Vec<SocketAddr>,
    connector: TlsConnector,
}

impl Client {
    async fn run(self, stop: CancellationToken) -> Result<Vec<Request>> {
        let mut requests = Vec::new();
        while !stop.is_cancelled() {
            // Clients begin at different points of the cycles, so that a short run has every case.
            requests.push(self.send(requests.len() + 3 * self.number).await?);
            sleep(PAUSE).await;
        }
        Ok(requests)
    }

    async fn send(&self, serial: usize) -> Result<Request> {
        // All submitters use the same keys, which must not affect each other.
        let key = format!("{}-{serial}", self.number);
        let mut request = Request {
            submitter: self.submitter.to_owned(),
            recipients: recipients(serial, &format!("{}-{key}", self.submitter)),
            ids: Vec::new(),
        };
        let text = http_request(&request, &key);
        if serial % 7 == 1 {
            // Hang up without reading the response, while the relay may be queueing the message.
            let _abandoned = timeout(ATTEMPT_TIMEOUT, self.post(&text)).await;
        }
        // Here the program ignores its first response, but the ledger gets the ids of both.
        let responses = if serial % 7 == 2 { 2 } else { 1 };
        while request.ids.len() < responses {
            match timeout(ATTEMPT_TIMEOUT, self.call(&text)).await {
                Ok(Ok((status, body))) if !RETRIED.contains(&status) => {
                    ensure!(status == 200, "{request:?} got {status}: {body}");
                    let id = body["MessageId"].as_str().context("no MessageId")?;
                    request.ids.push(id.to_owned());
                }
                _ => sleep(PAUSE).await,
            }
        }
        Ok(request)
    }

    /// Writes a request to a random relay.
    async fn post(&self, text: &str) -> Result<TlsStream<TcpStream>> {
        let relay = self.relays.choose(&mut rand::rng()).copied();
        let relay = relay.context("no relay has an HTTPS port")?;
        let socket = TcpStream::connect(relay).await?;
        socket.set_nodelay(true)?;
        let name = ServerName::from(relay.ip());
        let mut stream = self.connector.connect(name, socket).await?;
        stream.write_all(text.as_bytes()).await?;
        stream.flush().await?;
        Ok(stream)
    }

    /// Returns the status and the body of a complete response.
    async fn call(&self, text: &str) -> Result<(u16, Value)> {
        let mut stream = self.post(text).await?;
        let mut response = Vec::new();
        // A response counts however the connection ended. A truncated one is not valid JSON.
        let _ended = stream.read_to_end(&mut response).await;
        let response = String::from_utf8(response)?;
        let (head, body) = response.split_once("\r\n\r\n").context("no response")?;
        let status = head.split(' ').nth(1).context("no status")?;
        Ok((status.parse()?, serde_json::from_str(body)?))
    }
}

/// Returns the recipients of a request with the outcome that each must have. `name` makes their
/// addresses unique.
fn recipients(serial: usize, name: &str) -> Vec<(String, Kind)> {
    let taken = (format!("{TAKEN}{name}@{DOMAIN}"), Kind::Delivered);
    let greylisted = (format!("{GREYLISTED}{name}@{DOMAIN}"), Kind::Delivered);
    let unknown = (format!("{UNKNOWN}{name}@{DOMAIN}"), Kind::Bounced);
    match serial % 10 {
        1 => vec![greylisted],
        3 => vec![unknown],
        4 => vec![(format!("{STUCK}{name}@{DELETED_DOMAIN}"), Kind::Deleted)],
        8 => vec![taken, greylisted, unknown],
        _ => vec![taken],
    }
}

fn http_request(request: &Request, key: &str) -> String {
    let to: Vec<&String> = request.recipients.iter().map(|(to, _)| to).collect();
    let body = json!({
        "FromEmailAddress": format!("{}@{DOMAIN}", request.submitter),
        "Destination": { "ToAddresses": to },
        "Content": { "Simple": {
            "Subject": { "Data": format!("Order {key}") },
            "Body": { "Text": { "Data": "Thank you." } },
        } },
    })
    .to_string();
    format!(
        "POST {SEND_PATH} HTTP/1.1\r\nHost: relay.example\r\nConnection: close\r\n\
         Authorization: Bearer {}\r\nIdempotency-Key: {key}\r\n\
         Content-Type: application/json\r\nContent-Length: {}\r\n\r\n{body}",
        secret(&request.submitter),
        body.len(),
    )
}
