//! A TLS connection to one server. It has no task of its own, so dropping it ends all its work.
use crate::{
    ber,
    entry::Entry,
    failure::Failure,
    protocol::{Outcome, Request, Response, Search, code},
};
use bytes::BytesMut;
use rustls::pki_types::ServerName;
use sealane_policy::{Directory, DirectoryServer};
use std::{fmt, io, time::Duration};
use tokio::{
    io::{AsyncWriteExt, BufReader},
    net::TcpStream,
    time::timeout,
};
use tokio_rustls::{TlsConnector, client::TlsStream};

/// Maximum bytes of the reply to StartTLS or to a bind.
const MAX_RESULT_BYTES: usize = 16 << 10;
/// Maximum bytes of the replies to one batch of searches.
const MAX_SEARCH_BYTES: usize = 4 << 20;
/// Maximum number of searches that are sent before their replies are read. slapd closes an
/// anonymous connection with more than 100 pending operations.
pub(crate) const MAX_BATCH: usize = 32;

/// The entries that a search found, and its result.
pub(crate) type Found = (Vec<Entry>, Outcome);

/// A connection. After any of its methods has failed or was cancelled, it must be dropped.
pub(crate) struct Connection {
    stream: Box<BufReader<TlsStream<TcpStream>>>,
    timeout: Duration,
    last_id: u32,
    /// Whether the connection is bound to the account that searches.
    may_search: bool,
}

impl fmt::Debug for Connection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Connection").finish_non_exhaustive()
    }
}

async fn within<T>(
    limit: Duration,
    work: impl Future<Output = Result<T, Failure>>,
) -> Result<T, Failure> {
    timeout(limit, work).await.unwrap_or(Err(Failure::Timeout))
}

impl Connection {
    /// Connects, and authenticates the server. `limit` also applies to each later request.
    pub(crate) async fn open(
        server: &DirectoryServer,
        tls: &TlsConnector,
        limit: Duration,
    ) -> Result<Self, Failure> {
        let stream = within(limit, async {
            let name = ServerName::try_from(server.host.clone());
            let name = name.map_err(|e| Failure::Tls(io::Error::other(e)))?;
            let tcp = TcpStream::connect((server.host.as_str(), server.port)).await;
            let mut tcp = tcp.map_err(Failure::Connect)?;
            tcp.set_nodelay(true)?;
            if !server.implicit_tls {
                start_tls(&mut tcp).await?;
            }
            tls.connect(name, tcp).await.map_err(Failure::Tls)
        });
        Ok(Self {
            stream: Box::new(BufReader::new(Box::pin(stream).await?)),
            timeout: limit,
            last_id: 1,
            may_search: false,
        })
    }

    /// Binds to the account that searches, unless the connection is bound to it already.
    pub(crate) async fn prepare(&mut self, directory: &Directory) -> Result<(), Failure> {
        if !self.may_search {
            let account = directory.bind.clone().unwrap_or_default();
            let outcome = self.bind(&account.dn, account.password.as_bytes()).await?;
            if outcome.code != code::SUCCESS {
                return Err(Failure::Bind(outcome));
            }
            self.may_search = true;
        }
        Ok(())
    }

    /// Performs a simple bind. With an empty password it succeeds without proving anything (RFC
    /// 4513 section 5.1.2).
    pub(crate) async fn bind(&mut self, dn: &str, password: &[u8]) -> Result<Outcome, Failure> {
        self.may_search = false;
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
        let base = search.base.to_owned();
        match self.search_batch(&[search]).await?.pop() {
            Some((entries, outcome)) if outcome.code == code::SUCCESS => Ok(entries),
            Some((_, outcome)) => Err(Failure::Search { base, outcome }),
            None => Err(Failure::Malformed),
        }
    }

    /// Performs up to [`MAX_BATCH`] searches in one round trip, and returns their results in order.
    ///
    /// References to other servers are ignored. Active Directory adds some to every search from the
    /// root of a domain, and following one would send the password to a host that nobody named.
    pub(crate) async fn search_batch(
        &mut self,
        searches: &[Search<'_>],
    ) -> Result<Vec<Found>, Failure> {
        let requests = searches.iter().map(Request::search);
        let requests = requests.collect::<Result<_, _>>()?;
        within(self.timeout, async {
            let first = self.send(requests).await?;
            let mut results: Vec<_> = searches.iter().map(|_| (Vec::new(), None)).collect();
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
        self.last_id %= 1 << 30;
        let (first, mut bytes) = (self.last_id + 1, BytesMut::new());
        for request in requests {
            self.last_id += 1;
            request.encode(self.last_id, &mut bytes)?;
        }
        self.stream.write_all(&bytes).await?;
        self.stream.flush().await?;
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
