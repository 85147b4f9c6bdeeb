//! The benchmark's sink, which accepts mail after STARTTLS, records the arrival time, and discards
//! the content. In some cases it inspects the content first.

use std::net::{IpAddr, SocketAddr};
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, OnceLock, RwLock};
use std::time::Duration;

use anyhow::{Context, Result, bail};
use memchr::memmem;
use rustls::ServerConfig;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::TlsAcceptor;

use crate::inspection::Inspection;
use crate::load::FINAL_DOT;
use crate::times::Times;

const END: &[u8] = b"\r\n.\r\n";
/// How long a simulated slow host takes to reply to the final dot.
const SLOW: Duration = Duration::from_secs(2);
/// Recipients in subdomains of this domain always get 451.
pub(crate) const WAITING: &str = "waiting.example";

/// A listening sink.
#[derive(Debug)]
pub(crate) struct Sink {
    pub(crate) address: SocketAddr,
    shared: Arc<Shared>,
}

#[derive(Debug)]
struct Shared {
    /// The table in which the current run's deliveries are recorded.
    times: RwLock<Arc<Times>>,
    inspection: OnceLock<Inspection>,
    tls: Arc<ServerConfig>,
    /// While this is set, every recipient gets 451.
    closed: AtomicBool,
    slow: AtomicBool,
    /// The first attempt at one in this many messages gets 451, or at none if it is 0.
    defers_one_in: AtomicUsize,
    connections: AtomicU64,
    deferred: AtomicU64,
}

impl Shared {
    /// Decides whether this attempt at message `n` gets 451.
    fn defers(&self, n: usize) -> bool {
        let is_chosen = n.checked_rem(self.defers_one_in.load(Relaxed)) == Some(0);
        is_chosen && self.times.read().expect("no panic while held").defer_once(n)
    }
}

impl Sink {
    /// Listens on a free port of `host`, on the current runtime.
    ///
    /// # Errors
    /// When no port can be bound.
    pub(crate) async fn start(host: IpAddr, times: Arc<Times>, closed: bool) -> Result<Self> {
        let listener = TcpListener::bind((host, 0)).await?;
        let address = listener.local_addr()?;
        let shared = Arc::new(Shared {
            times: RwLock::new(times),
            inspection: OnceLock::new(),
            tls: sealane_tests::tls::self_signed_server("sink.example")?,
            closed: AtomicBool::new(closed),
            slow: AtomicBool::new(false),
            defers_one_in: AtomicUsize::new(0),
            connections: AtomicU64::new(0),
            deferred: AtomicU64::new(0),
        });
        let server = Arc::clone(&shared);
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                let shared = Arc::clone(&server);
                tokio::spawn(async move {
                    let _peer_gone = session(stream, &shared).await;
                });
            }
        });
        Ok(Self { address, shared })
    }

    /// Stops deferring mail.
    pub(crate) fn open(&self) {
        self.shared.closed.store(false, Relaxed);
    }

    /// From now on each message takes [`SLOW`].
    pub(crate) fn slow_down(&self) {
        self.shared.slow.store(true, Relaxed);
    }

    /// From now on one in this many messages is deferred once.
    pub(crate) fn defer_one_in(&self, messages: usize) {
        self.shared.defers_one_in.store(messages, Relaxed);
    }

    /// Records further deliveries in `times`, for a new run.
    pub(crate) fn record(&self, times: Arc<Times>) {
        *self.shared.times.write().expect("no panic while held") = times;
    }

    /// Passes all further messages to `inspection`, unless the sink has one already. Returns the one
    /// in use.
    pub(crate) fn inspect(&self, inspection: Inspection) -> &Inspection {
        self.shared.inspection.get_or_init(|| inspection)
    }

    /// Returns how many recipients under [`WAITING`] have been deferred.
    pub(crate) fn deferred(&self) -> u64 {
        self.shared.deferred.load(Relaxed)
    }

    /// TLS sessions so far.
    pub(crate) fn connections(&self) -> u64 {
        self.shared.connections.load(Relaxed)
    }
}

async fn session(mut tcp: TcpStream, shared: &Shared) -> Result<()> {
    tcp.set_nodelay(true)?;
    tcp.write_all(b"220 sink.example ESMTP\r\n").await?;
    let mut buffer = Vec::with_capacity(16 << 10);
    loop {
        let line = line(&mut tcp, &mut buffer).await?;
        if line.starts_with(b"EHLO") {
            tcp.write_all(b"250-sink.example\r\n250 STARTTLS\r\n").await?;
        } else if line.starts_with(b"STARTTLS") {
            tcp.write_all(b"220 2.0.0 go ahead\r\n").await?;
            break;
        } else if line.starts_with(b"QUIT") {
            return Ok(());
        } else {
            tcp.write_all(b"530 5.7.0 STARTTLS first\r\n").await?;
        }
    }
    let tls = TlsAcceptor::from(Arc::clone(&shared.tls)).accept(tcp).await?;
    shared.connections.fetch_add(1, Relaxed);
    mail(tls, shared).await
}

async fn mail(mut stream: impl AsyncRead + AsyncWrite + Unpin, shared: &Shared) -> Result<()> {
    let mut buffer = Vec::with_capacity(96 << 10);
    let mut out: Vec<u8> = Vec::new();
    let mut numbers: Vec<usize> = Vec::new();
    loop {
        // Flush only when no further command is buffered, so that pipelined replies go out
        // together.
        if !out.is_empty() && memchr::memchr(b'\n', &buffer).is_none() {
            stream.write_all(&out).await?;
            stream.flush().await?;
            out.clear();
        }
        let line = line(&mut stream, &mut buffer).await?;
        match line.get(..4).unwrap_or_default() {
            b"EHLO" => out.extend_from_slice(
                b"250-sink.example\r\n250-PIPELINING\r\n250-SIZE 104857600\r\n250-8BITMIME\r\n\
                  250 ENHANCEDSTATUSCODES\r\n",
            ),
            b"MAIL" => out.extend_from_slice(b"250 2.1.0 ok\r\n"),
            b"RCPT" if memmem::find(&line, WAITING.as_bytes()).is_some() => {
                shared.deferred.fetch_add(1, Relaxed);
                out.extend_from_slice(b"451 4.3.0 later\r\n");
            }
            b"RCPT" if shared.closed.load(Relaxed) || number(&line).is_some_and(|n| shared.defers(n)) => {
                out.extend_from_slice(b"451 4.3.0 later\r\n");
            }
            b"RCPT" => {
                numbers.push(number(&line).context("number")?);
                out.extend_from_slice(b"250 2.1.5 ok\r\n");
            }
            b"DATA" if numbers.is_empty() => out.extend_from_slice(b"554 5.5.1 no recipient\r\n"),
            b"DATA" => {
                out.extend_from_slice(b"354 go on\r\n");
                stream.write_all(&out).await?;
                stream.flush().await?;
                out.clear();
                content(&mut stream, &mut buffer, shared.inspection.get()).await?;
                if shared.slow.load(Relaxed) {
                    tokio::time::sleep(SLOW).await;
                }
                {
                    let times = shared.times.read().expect("no panic while held");
                    numbers.drain(..).for_each(|n| times.delivered(n));
                }
                out.extend_from_slice(b"250 2.0.0 taken\r\n");
            }
            b"RSET" => {
                numbers.clear();
                out.extend_from_slice(b"250 2.0.0 ok\r\n");
            }
            b"QUIT" => {
                stream.write_all(b"221 2.0.0 bye\r\n").await?;
                stream.shutdown().await?;
                return Ok(());
            }
            _ => out.extend_from_slice(b"250 2.0.0 ok\r\n"),
        }
    }
}

/// Extracts the message number from a line like `RCPT TO:<m123@…>`.
fn number(line: &[u8]) -> Option<usize> {
    let start = memchr::memchr(b'<', line)? + 2;
    let digits = line.get(start..)?;
    let end = memchr::memchr(b'@', digits)?;
    std::str::from_utf8(digits.get(..end)?).ok()?.parse().ok()
}

async fn line(stream: &mut (impl AsyncRead + Unpin), buffer: &mut Vec<u8>) -> Result<Vec<u8>> {
    loop {
        if let Some(end) = memchr::memchr(b'\n', buffer) {
            return Ok(buffer.drain(..=end).collect());
        }
        if stream.read_buf(buffer).await? == 0 {
            bail!("closed");
        }
    }
}

/// Reads the content up to the final dot, and discards it. It is buffered whole only for an
/// inspection. No line of the benchmark's messages begins with a dot, so none needs unstuffing.
async fn content(
    stream: &mut (impl AsyncRead + Unpin),
    buffer: &mut Vec<u8>,
    inspection: Option<&Inspection>,
) -> Result<()> {
    let mut searched = 0;
    loop {
        if let Some(at) = memmem::find(&buffer[searched..], END) {
            let end = searched + at + END.len();
            if let Some(inspection) = inspection {
                inspection.record(&buffer[..end - FINAL_DOT.len()]);
            }
            buffer.drain(..end);
            return Ok(());
        }
        // Search the last few bytes again, because the end-of-data sequence may span two reads.
        searched = buffer.len().saturating_sub(END.len() - 1);
        if inspection.is_none() {
            buffer.drain(..searched);
            searched = 0;
        }
        if stream.read_buf(buffer).await? == 0 {
            bail!("closed");
        }
    }
}
