//! A connection to one server. It has no task of its own, so dropping it ends all its work.
use crate::{
    ber, dovecot,
    entry::Entry,
    failure::Failure,
    protocol::{Outcome, Request, Response, Search, code},
};
use bytes::BytesMut;
use rustls::pki_types::ServerName;
use sealane_policy::{Directory, DirectoryProtocol, DirectoryServer};
use std::{fmt, io, time::Duration};
use tokio::{
    io::{AsyncRead, AsyncWrite, AsyncWriteExt, BufReader},
    net::{TcpStream, UnixStream},
    time::timeout,
};
use tokio_rustls::TlsConnector;

/// Maximum bytes of the reply to StartTLS or to a bind.
const MAX_RESULT_BYTES: usize = 16 << 10;
/// Maximum bytes of the replies to one batch of searches.
const MAX_SEARCH_BYTES: usize = 4 << 20;
/// Maximum number of searches that are sent before their replies are read. slapd closes an
/// anonymous connection with more than 100 pending operations.
pub(crate) const MAX_BATCH: usize = 32;
/// The id after which the ids of requests begin anew.
const MAX_ID: u32 = 1 << 30;

/// The entries that a search found, and its result.
pub(crate) type Found = (Vec<Entry>, Outcome);

/// A TLS session or a Unix socket.
pub(crate) trait Stream: AsyncRead + AsyncWrite + Send + Sync + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Sync + Unpin> Stream for T {}

/// A connection. After any of its methods has failed or was cancelled, it must be dropped.
pub(crate) struct Connection {
    pub(crate) stream: BufReader<Box<dyn Stream>>,
    server: DirectoryServer,
    tls: TlsConnector,
    timeout: Duration,
    last_id: u32,
    /// Whether the connection is bound to the account that searches, or has shaken hands with Dovecot.
    is_prepared: bool,
}

impl fmt::Debug for Connection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Connection").finish_non_exhaustive()
    }
}

pub(crate) async fn within<T>(limit: Duration, work: impl Future<Output = Result<T, Failure>>) -> Result<T, Failure> {
    timeout(limit, work).await.unwrap_or(Err(Failure::Timeout))
}

impl Connection {
    /// Connects, and authenticates the server. `limit` also applies to each later request.
    pub(crate) async fn open(server: &DirectoryServer, tls: &TlsConnector, limit: Duration) -> Result<Self, Failure> {
        let stream = Box::pin(within(limit, connect(server, tls))).await?;
        Ok(Self {
            stream: BufReader::new(stream),
            server: server.clone(),
            tls: tls.clone(),
            timeout: limit,
            last_id: 1,
            is_prepared: false,
        })
    }

    /// Replaces this connection with a new one to the same server.
    pub(crate) async fn reopen(&mut self) -> Result<(), Failure> {
        *self = Self::open(&self.server, &self.tls, self.timeout).await?;
        Ok(())
    }

    /// Does what the protocol demands before a query, unless that is done already.
    pub(crate) async fn prepare(&mut self, directory: &Directory) -> Result<(), Failure> {
        if self.is_prepared {
            return Ok(());
        }
        match directory.protocol {
            DirectoryProtocol::Ldap => {
                let account = directory.bind.clone().unwrap_or_default();
                let outcome = self.bind(&account.dn, account.password.as_bytes()).await?;
                if outcome.code != code::SUCCESS {
                    return Err(Failure::Bind(outcome));
                }
            }
            DirectoryProtocol::Dovecot => within(directory.timeout, dovecot::shake_hands(self)).await?,
            DirectoryProtocol::Socketmap => {}
        }
        self.is_prepared = true;
        Ok(())
    }

    /// Returns the id for a request. Nothing else may be pending.
    pub(crate) fn next_id(&mut self) -> u32 {
        self.last_id = self.last_id % MAX_ID + 1;
        self.last_id
    }

    pub(crate) async fn write(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.stream.write_all(bytes).await?;
        self.stream.flush().await
    }

    /// Performs a simple bind. With an empty password it succeeds without proving anything (RFC
    /// 4513 section 5.1.2).
    pub(crate) async fn bind(&mut self, dn: &str, password: &[u8]) -> Result<Outcome, Failure> {
        self.is_prepared = false;
        within(self.timeout, async {
            let sent = self.send(vec![Request::bind(dn, password)]).await?;
            match self.receive(&mut { MAX_RESULT_BYTES }).await? {
                (id, Response::Bind(outcome)) if id == sent => Ok(outcome),
                _ => Err(Failure::Malformed),
            }
        })
        .await
    }

    /// Performs a search that has to succeed.
    pub(crate) async fn search(&mut self, search: Search<'_>) -> Result<Vec<Entry>, Failure> {
        let request = Request::search(&search)?;
        Ok(self.successful(search.base, request).await?.0)
    }

    /// Fetches the page of a search that follows `cookie`, which is empty for the first (RFC 2696).
    pub(crate) async fn search_page(&mut self, search: &Search<'_>, cookie: &[u8]) -> Result<Found, Failure> {
        let request = Request::page(search, cookie)?;
        self.successful(search.base, request).await
    }

    async fn successful(&mut self, base: &str, request: Request) -> Result<Found, Failure> {
        let base = base.to_owned();
        match self.results(vec![request]).await?.pop() {
            Some(found) if found.1.code == code::SUCCESS => Ok(found),
            Some((_, outcome)) => Err(Failure::Search { base, outcome }),
            None => Err(Failure::Malformed),
        }
    }

    /// Performs up to [`MAX_BATCH`] searches in one round trip, and returns their results in order.
    ///
    /// References to other servers are ignored. Active Directory adds some to every search from the
    /// root of a domain, and following one would send the password to a host that nobody named.
    pub(crate) async fn search_batch(&mut self, searches: &[Search<'_>]) -> Result<Vec<Found>, Failure> {
        let requests = searches.iter().map(Request::search).collect::<Result<_, _>>()?;
        self.results(requests).await
    }

    async fn results(&mut self, requests: Vec<Request>) -> Result<Vec<Found>, Failure> {
        within(self.timeout, async {
            let mut results: Vec<_> = requests.iter().map(|_| (Vec::new(), None)).collect();
            let first = self.send(requests).await?;
            let mut budget = MAX_SEARCH_BYTES;
            while results.iter().any(|(_, outcome)| outcome.is_none()) {
                let (id, response) = self.receive(&mut budget).await?;
                let index = id.checked_sub(first).and_then(|n| usize::try_from(n).ok());
                match (index.and_then(|n| results.get_mut(n)), response) {
                    (Some((entries, None)), Response::Entry(entry)) => entries.push(entry),
                    (Some((_, None)), Response::Reference) => {}
                    (Some((_, slot @ None)), Response::SearchDone(outcome)) => {
                        *slot = Some(outcome);
                    }
                    _ => return Err(Failure::Malformed),
                }
            }
            let finished = |(entries, outcome): (_, Option<_>)| Some((entries, outcome?));
            Ok(results.into_iter().filter_map(finished).collect())
        })
        .await
    }

    /// Sends the requests with consecutive ids, and returns the first of those.
    async fn send(&mut self, requests: Vec<Request>) -> Result<u32, Failure> {
        // Nothing is pending, so ids may be used again (RFC 4511 section 4.1.1.1).
        self.last_id %= MAX_ID;
        let first = self.last_id + 1;
        let mut bytes = BytesMut::new();
        for request in requests {
            self.last_id += 1;
            request.encode(self.last_id, &mut bytes)?;
        }
        self.write(&bytes).await?;
        Ok(first)
    }

    async fn receive(&mut self, budget: &mut usize) -> Result<(u32, Response), Failure> {
        let message = ber::read(&mut self.stream, budget).await?;
        match Response::decode(message).ok_or(Failure::Malformed)? {
            // A Notice of Disconnection (RFC 4511 section 4.4.1).
            (0, Response::Extended(outcome)) => Err(io::Error::other(outcome.to_string()).into()),
            other => Ok(other),
        }
    }
}

async fn connect(server: &DirectoryServer, tls: &TlsConnector) -> Result<Box<dyn Stream>, Failure> {
    use DirectoryServer::{Ldap, Ldaps, Tls, Unix};
    let (host, port) = match server {
        Ldap(host, port) | Ldaps(host, port) | Tls(host, port) => (host, *port),
        Unix(path) => {
            let socket = UnixStream::connect(path).await.map_err(Failure::Connect)?;
            return Ok(Box::new(socket));
        }
    };
    let name = ServerName::try_from(host.clone());
    let name = name.map_err(|e| Failure::Tls(io::Error::other(e)))?;
    let tcp = TcpStream::connect((host.as_str(), port)).await;
    let mut tcp = tcp.map_err(Failure::Connect)?;
    tcp.set_nodelay(true)?;
    if matches!(server, Ldap(..)) {
        start_tls(&mut tcp).await?;
    }
    let session = tls.connect(name, tcp).await.map_err(Failure::Tls)?;
    Ok(Box::new(session))
}

/// Asks the server to begin TLS (RFC 4511 section 4.14). The reply is read without a buffer, so no
/// plaintext that follows it can be taken for a part of the TLS session.
async fn start_tls(tcp: &mut TcpStream) -> Result<(), Failure> {
    let mut request = BytesMut::new();
    Request::start_tls().encode(1, &mut request)?;
    tcp.write_all(&request).await?;
    let reply = ber::read(tcp, &mut { MAX_RESULT_BYTES }).await;
    match reply.map(Response::decode) {
        Ok(Some((1, Response::Extended(outcome)))) if outcome.code == code::SUCCESS => Ok(()),
        Ok(Some((_, Response::Extended(outcome)))) => Err(Failure::StartTls(outcome)),
        Err(Failure::Lost(e)) => Err(Failure::Lost(e)),
        Ok(_) | Err(_) => Err(Failure::Malformed),
    }
}
