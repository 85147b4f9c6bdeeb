//! The load generator. Each connection sends its next message as soon as the last one is accepted.
//! SMTP connections use PIPELINING, and `crate::api` has those of the HTTP API.

use std::borrow::Cow;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use data_encoding::BASE64;
use rand::RngCore;
use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use sealane_tests::policy;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::sleep;
use tokio_rustls::{TlsConnector, client::TlsStream};

use crate::api;
use crate::cases::Case;
use crate::times::Times;

/// The envelope sender of every message.
pub(crate) const SENDER: &str = "bench@client.example";
/// The line that ends a message in SMTP.
pub(crate) const FINAL_DOT: &[u8] = b".\r\n";
/// The number of distinct bodies, so that caches or compression cannot profit from identical
/// content.
const VARIANTS: usize = 32;
/// Longest wait for a reply.
const REPLY_TIMEOUT: Duration = Duration::from_secs(120);
/// Attempts at one message before the run fails. They outlast a restart of all nodes.
const MAX_ATTEMPTS: usize = 600;
/// A paced client waits a millisecond for each ten messages beyond this backlog, but no more than [`MAX_PACE`].
const PACED_BACKLOG: usize = 2000;
const MAX_PACE: Duration = Duration::from_secs(1);

/// What the connections share.
struct Shared {
    case: Case,
    targets: Vec<SocketAddr>,
    tls: Arc<ClientConfig>,
    next: AtomicUsize,
    /// A random number. With a message's number it gives the message's invocation id in the API.
    invocation_base: u128,
    times: Arc<Times>,
}

impl Shared {
    /// Waits before message `n` if too many earlier ones have not arrived.
    async fn pace(&self, n: usize) {
        let excess = n.saturating_sub(self.times.delivered_count() + PACED_BACKLOG);
        if self.case.paced && excess > 0 {
            sleep(Duration::from_millis(excess as u64 / 10).min(MAX_PACE)).await;
        }
    }

    /// Returns the domain of the recipient of message `n`.
    fn domain(&self, n: usize) -> Cow<'static, str> {
        if self.case.scattered { format!("d{n}.example").into() } else { policy::SERVED.into() }
    }
}

/// A connection over which messages are offered, by SMTP or through the HTTP API.
trait Transport: Sized + Send + 'static {
    /// A message in the form in which it is sent.
    type Content: Send + Sync + 'static;

    fn encode(message: &[u8]) -> Self::Content;

    fn connect(shared: &Shared, target: SocketAddr) -> impl Future<Output = Result<Self>> + Send;

    /// Sends message `n`, and succeeds if it is accepted.
    fn offer(&mut self, shared: &Shared, content: &Self::Content, n: usize) -> impl Future<Output = Result<()>> + Send;

    /// Whether the server takes another message on this connection.
    fn is_reusable(&self) -> bool;

    fn close(self) -> impl Future<Output = ()> + Send;
}

impl Transport for Connection {
    type Content = Vec<u8>;

    fn encode(message: &[u8]) -> Vec<u8> {
        [message, FINAL_DOT].concat()
    }

    async fn connect(shared: &Shared, target: SocketAddr) -> Result<Self> {
        let mut connection = Self::open(target, &shared.tls).await?;
        if shared.case.submitted {
            connection.log_in(policy::SUBMITTER).await?;
        }
        Ok(connection)
    }

    async fn offer(&mut self, shared: &Shared, content: &Self::Content, n: usize) -> Result<()> {
        self.envelope(n, &shared.domain(n)).await?;
        shared.times.dot(n);
        self.send(content).await?;
        self.expect(b"250").await
    }

    fn is_reusable(&self) -> bool {
        true
    }

    async fn close(self) {
        self.quit().await;
    }
}

impl Transport for api::Connection {
    type Content = api::BodyPrefix;

    fn encode(message: &[u8]) -> api::BodyPrefix {
        api::BodyPrefix::new(message)
    }

    async fn connect(shared: &Shared, target: SocketAddr) -> Result<Self> {
        Self::open(target, &shared.tls).await
    }

    async fn offer(&mut self, shared: &Shared, content: &Self::Content, n: usize) -> Result<()> {
        let recipient = format!("m{n}@{}", shared.domain(n));
        let request = self.request(content, &recipient, shared.invocation_base ^ n as u128);
        shared.times.dot(n);
        self.call(&request).await
    }

    fn is_reusable(&self) -> bool {
        !self.is_closing
    }

    async fn close(self) {
        self.shutdown().await;
    }
}

/// Offers every message of the case until it is accepted, with each of `messages` in turn as its
/// content.
///
/// # Errors
/// When a message is rejected permanently, or deferred too often.
pub(crate) async fn run(
    case: &Case,
    messages: Vec<Vec<u8>>,
    targets: Vec<SocketAddr>,
    times: Arc<Times>,
) -> Result<()> {
    let shared = Arc::new(Shared {
        case: case.clone(),
        targets,
        tls: sealane_tests::tls::unverified_client()?,
        next: AtomicUsize::new(0),
        invocation_base: rand::random(),
        times,
    });
    let mut workers = if case.api {
        spawn_workers::<api::Connection>(&shared, &messages)
    } else {
        spawn_workers::<Connection>(&shared, &messages)
    };
    while let Some(ended) = workers.join_next().await {
        ended??;
    }
    Ok(())
}

fn spawn_workers<T: Transport>(shared: &Arc<Shared>, messages: &[Vec<u8>]) -> JoinSet<Result<()>> {
    let contents: Arc<[T::Content]> = messages.iter().map(|message| T::encode(message)).collect();
    let mut workers = JoinSet::new();
    for number in 0..shared.case.connections {
        let shared = Arc::clone(shared);
        let contents = Arc::clone(&contents);
        workers.spawn(worker::<T>(shared, contents, number));
    }
    workers
}

/// Generates distinct messages of `size` bytes.
pub(crate) fn messages(size: usize) -> Vec<Vec<u8>> {
    (0..VARIANTS).map(|_| message(size)).collect()
}

/// Generates a message of `size` bytes, followed by the final dot.
pub(crate) fn body(size: usize) -> Vec<u8> {
    Connection::encode(&message(size))
}

/// Generates a message of `size` bytes.
pub(crate) fn message(size: usize) -> Vec<u8> {
    let mut out = b"From: <bench@client.example>\r\nTo: <bench@served.example>\r\nSubject: bench\r\n\r\n".to_vec();
    let mut random = [0; 54];
    while out.len() < size {
        rand::rng().fill_bytes(&mut random);
        let line = BASE64.encode(&random);
        let room = size.saturating_sub(out.len() + 2).min(line.len());
        out.extend_from_slice(&line.as_bytes()[..room]);
        out.extend_from_slice(b"\r\n");
    }
    out
}

async fn worker<T: Transport>(shared: Arc<Shared>, contents: Arc<[T::Content]>, number: usize) -> Result<()> {
    let mut connection: Option<T> = None;
    let mut at = number;
    let mut sent = 0;
    loop {
        let n = shared.next.fetch_add(1, Relaxed);
        if n >= shared.case.messages {
            if let Some(open) = connection {
                open.close().await;
            }
            return Ok(());
        }
        shared.pace(n).await;
        let content = &contents[n % contents.len()];
        let mut attempts = 0;
        let open = loop {
            attempts += 1;
            match attempt::<T>(&shared, connection.take(), at, content, n).await {
                Ok(open) => break open,
                Err(error) => ensure!(attempts < MAX_ATTEMPTS, "message {n}: {error:#}"),
            }
            at += 1;
            sent = 0;
            sleep(Duration::from_millis(100)).await;
        };
        shared.times.accepted(n);
        sent += 1;
        if sent < shared.case.per_connection && open.is_reusable() {
            connection = Some(open);
        } else {
            sent = 0;
            open.close().await;
        }
    }
}

/// Offers message `n` on `connection`, or else on a new connection to the target number `at`. Returns
/// the connection if the message is accepted.
async fn attempt<T: Transport>(
    shared: &Shared,
    connection: Option<T>,
    at: usize,
    content: &T::Content,
    n: usize,
) -> Result<T> {
    let mut connection = match connection {
        Some(open) => open,
        None => T::connect(shared, shared.targets[at % shared.targets.len()]).await?,
    };
    connection.offer(shared, content, n).await?;
    Ok(connection)
}

/// Sends one small message, with number 0, over a new connection.
///
/// # Errors
/// When it is not accepted.
pub(crate) async fn offer_one(target: SocketAddr, domain: &str) -> Result<()> {
    let tls = sealane_tests::tls::unverified_client()?;
    let mut c = Connection::open(target, &tls).await?;
    c.envelope(0, domain).await?;
    c.send(&body(1024)).await?;
    c.expect(b"250").await?;
    c.quit().await;
    Ok(())
}

/// An SMTP connection after its handshake and EHLO.
pub(crate) struct Connection {
    stream: TlsStream<TcpStream>,
    buffer: Vec<u8>,
}

impl Connection {
    pub(crate) async fn open(address: SocketAddr, tls: &Arc<ClientConfig>) -> Result<Self> {
        let mut tcp = TcpStream::connect(address).await?;
        tcp.set_nodelay(true)?;
        let mut buffer = Vec::new();
        expect(&mut tcp, &mut buffer, b"220").await?;
        tcp.write_all(b"EHLO client.example\r\n").await?;
        expect(&mut tcp, &mut buffer, b"250").await?;
        tcp.write_all(b"STARTTLS\r\n").await?;
        expect(&mut tcp, &mut buffer, b"220").await?;
        let name = ServerName::try_from("relay.example")?;
        let stream = TlsConnector::from(Arc::clone(tls)).connect(name, tcp).await?;
        let mut connection = Self { stream, buffer };
        connection.send(b"EHLO client.example\r\n").await?;
        connection.expect(b"250").await?;
        Ok(connection)
    }

    /// Authenticates as the submitter `name`, with the demo policy's password.
    pub(crate) async fn log_in(&mut self, name: &str) -> Result<()> {
        let login = BASE64.encode(format!("\0{name}\0{}", policy::PASSWORD).as_bytes());
        self.send(format!("AUTH PLAIN {login}\r\n").as_bytes()).await?;
        self.expect(b"235").await
    }

    pub(crate) async fn send(&mut self, bytes: &[u8]) -> Result<()> {
        self.stream.write_all(bytes).await?;
        self.stream.flush().await?;
        Ok(())
    }

    /// Sends MAIL, RCPT and DATA for message `n`, and reads the replies up to the 354.
    pub(crate) async fn envelope(&mut self, n: usize, domain: &str) -> Result<()> {
        let text = format!("MAIL FROM:<{SENDER}>\r\nRCPT TO:<m{n}@{domain}>\r\nDATA\r\n");
        self.send(text.as_bytes()).await?;
        self.expect(b"250").await?;
        self.expect(b"250").await?;
        self.expect(b"354").await
    }

    pub(crate) async fn expect(&mut self, code: &[u8]) -> Result<()> {
        expect(&mut self.stream, &mut self.buffer, code).await
    }

    pub(crate) async fn quit(mut self) {
        if self.send(b"QUIT\r\n").await.is_ok() {
            let _bye = tokio::time::timeout(Duration::from_secs(2), self.expect(b"221")).await;
        }
    }
}

/// Reads one reply and takes it out of the buffer.
async fn expect(stream: &mut (impl AsyncReadExt + Unpin), buffer: &mut Vec<u8>, code: &[u8]) -> Result<()> {
    loop {
        if let Some(end) = reply_end(buffer) {
            let right = buffer.starts_with(code);
            let text = if right { String::new() } else { String::from_utf8_lossy(&buffer[..end]).into_owned() };
            buffer.drain(..end);
            ensure!(right, "{text}");
            return Ok(());
        }
        read_more(stream, buffer).await?;
    }
}

/// Appends the server's next bytes to `buffer`.
pub(crate) async fn read_more(stream: &mut (impl AsyncReadExt + Unpin), buffer: &mut Vec<u8>) -> Result<()> {
    let read = tokio::time::timeout(REPLY_TIMEOUT, stream.read_buf(buffer)).await;
    let count = read.context("no reply in time")??;
    ensure!(count > 0, "connection closed");
    Ok(())
}

/// Returns the offset at which the first complete reply in `buffer` ends.
fn reply_end(buffer: &[u8]) -> Option<usize> {
    let mut start = 0;
    loop {
        let line = buffer.get(start..)?;
        let length = memchr::memchr(b'\n', line)? + 1;
        start += length;
        if line.get(3) != Some(&b'-') {
            return Some(start);
        }
    }
}
