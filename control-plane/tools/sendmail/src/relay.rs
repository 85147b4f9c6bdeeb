//! Drives the SMTP client session on a connection to a relay.
use crate::{
    config::{Config, RelayAddress, Tls},
    envelope::{Message, Origin, describe},
};
use bytes::BytesMut;
use sealane_runtime::server_trust::{OWN_RELAY_NAME, Roots, ServerTrust, server_name, use_system_roots};
use sealane_smtp::client::{
    Action, ClientConfig, ClientSession, DotStuffer, Failure, Login, PeerKind, RecipientOutcome,
};
use std::{io, net::IpAddr, path::PathBuf, sync::Arc, time::Duration};
use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt},
    net::TcpStream,
};
use tokio_rustls::TlsConnector;

/// The bytes of content that must be written within one timeout.
const PIECE_BYTES: usize = 256 << 10;
const QUIT_TIMEOUT: Duration = Duration::from_secs(2);

pub(crate) trait Stream: AsyncRead + AsyncWrite + Unpin + Send {}
impl<T: AsyncRead + AsyncWrite + Unpin + Send> Stream for T {}

/// A session with a relay whose certificate has been verified.
pub(crate) struct Connection {
    session: ClientSession,
    stream: Box<dyn Stream>,
    timeout: Duration,
}

/// The points at which a session needs a decision.
enum Pause {
    StartTls,
    Ready,
    Done(Vec<RecipientOutcome>),
    Closed(Option<Failure>),
}

impl Connection {
    /// Connects and logs in to the first relay with which that succeeds. The error has the reason for each.
    pub(crate) async fn open(config: &Config, origin: Origin, hostname: &str) -> Result<Self, String> {
        let login = config.login_for(origin)?;
        use_system_roots(config.system_roots);
        let mut reasons = Vec::new();
        for relay in &config.relays {
            let login = login.map(|credentials| credentials.login());
            match Box::pin(Self::open_one(relay, &config.tls, login, hostname, config.limits.timeout.0)).await {
                Ok(connection) => return Ok(connection),
                Err(error) => reasons.push(format!("{relay}: {error}")),
            }
        }
        Err(reasons.join("; "))
    }

    pub(crate) async fn open_one(
        relay: &RelayAddress,
        tls: &Tls,
        login: Option<Login>,
        hostname: &str,
        timeout: Duration,
    ) -> io::Result<Self> {
        let tcp = within(timeout, TcpStream::connect((&*relay.host, relay.port))).await?;
        tcp.set_nodelay(true)?;
        let (trust, name) = requirement(tls, relay, tcp.peer_addr()?.ip()).await?;
        let tls = TlsConnector::from(trust.client_config());
        let name = server_name(name).ok_or(io::ErrorKind::InvalidInput)?;
        let secure = async |stream: Box<dyn Stream>| -> io::Result<Box<dyn Stream>> {
            let handshake = Box::pin(tls.connect(name.clone(), stream));
            let secured: Box<dyn Stream> = Box::new(within(timeout, handshake).await?);
            Ok(secured)
        };
        let mut connection = Self {
            session: ClientSession::new(ClientConfig {
                hostname: hostname.to_owned(),
                implicit_tls: relay.has_implicit_tls(),
                peer: PeerKind::Submission,
                login: login.map(Arc::new),
            }),
            stream: if relay.has_implicit_tls() { secure(Box::new(tcp)).await? } else { Box::new(tcp) },
            timeout,
        };
        loop {
            match connection.advance(&[]).await {
                Pause::Ready => return Ok(connection),
                Pause::StartTls => {
                    connection.stream = secure(connection.stream).await?;
                    connection.session.tls_established();
                }
                Pause::Closed(Some(why)) => return Err(io::Error::other(describe(&why.reply))),
                Pause::Closed(None) | Pause::Done(_) => {
                    return Err(io::ErrorKind::ConnectionAborted.into());
                }
            }
        }
    }

    /// Returns the encrypted stream, on which the relay awaits the next command.
    pub(crate) fn into_stream(self) -> Box<dyn Stream> {
        self.stream
    }

    /// Whether another message can be submitted.
    pub(crate) fn is_ready(&self) -> bool {
        self.session.is_ready()
    }

    /// Submits a message, and returns an outcome for each pending recipient. The connection must be ready.
    ///
    /// # Cancel safety
    /// If this is cancelled, the relay may have accepted the message, and the connection must be dropped.
    pub(crate) async fn submit(&mut self, message: &Message) -> Vec<RecipientOutcome> {
        if let Some(text) = message.refusal() {
            let failure = Failure { permanent: true, ..Failure::temporary((5, 6, 0), text, false) };
            return vec![RecipientOutcome::Failed(failure); message.envelope.pending.len()];
        }
        self.session.begin(message.transaction());
        let Pause::Done(outcomes) = self.advance(&message.content).await else {
            return Vec::new();
        };
        // A session that is still ready has not even begun, or has already queued its `Ready`.
        if self.session.is_ready() {
            while self.session.poll_action().is_some() {}
        } else {
            self.advance(&[]).await;
        }
        outcomes
    }

    pub(crate) async fn quit(mut self) {
        self.timeout = QUIT_TIMEOUT;
        if self.is_ready() {
            self.session.quit();
            self.advance(&[]).await;
        }
    }

    /// Carries out the session's actions until it needs a decision.
    async fn advance(&mut self, content: &[u8]) -> Pause {
        loop {
            let step = match self.session.poll_action() {
                Some(Action::StartTls) => return Pause::StartTls,
                Some(Action::Ready) => return Pause::Ready,
                Some(Action::Done(outcomes)) => return Pause::Done(outcomes),
                Some(Action::Close(why)) => return Pause::Closed(why),
                Some(Action::Send(bytes)) => self.write(&bytes).await,
                Some(Action::SendBody) => self.write_content(content).await,
                Some(Action::SendChunk(_)) => Err(io::Error::other("BDAT was not asked for")),
                None if self.session.is_closed() => return Pause::Closed(None),
                None => self.read_reply().await,
            };
            if let Err(error) = step {
                self.session.lost(&error.to_string());
            }
        }
    }

    async fn write(&mut self, bytes: &[u8]) -> io::Result<()> {
        within(self.timeout, self.stream.write_all(bytes)).await?;
        within(self.timeout, self.stream.flush()).await
    }

    async fn write_content(&mut self, content: &[u8]) -> io::Result<()> {
        let mut stuffer = DotStuffer::default();
        let mut stuffed = BytesMut::new();
        for piece in content.chunks(PIECE_BYTES) {
            self.write(&stuffed.split()).await?;
            stuffer.stuff(piece, &mut stuffed);
        }
        stuffer.finish(&mut stuffed);
        self.write(&stuffed).await?;
        self.session.body_sent();
        Ok(())
    }

    /// Reads until a reply is complete. The timeout is for all of it, so a peer cannot drag it out.
    async fn read_reply(&mut self) -> io::Result<()> {
        let before = self.session.replies();
        let mut buffer = vec![0; 4096];
        within(self.timeout, async {
            while self.session.replies() == before && !self.session.is_closed() {
                match self.stream.read(&mut buffer).await? {
                    0 => return Err(io::Error::other("the relay has closed the connection")),
                    length => self.session.input(&buffer[..length]),
                }
            }
            Ok(())
        })
        .await
    }
}

/// Returns what the relay at `address` must prove, and the name to ask it for. Files are read for each connection,
/// because they may be renewed.
async fn requirement<'a>(tls: &Tls, relay: &'a RelayAddress, address: IpAddr) -> io::Result<(ServerTrust, &'a str)> {
    if let Some(file) = tls.cluster_ca.clone().filter(|_| address.to_canonical().is_loopback()) {
        let roots = with_file(Roots::default(), "tls.clusterCa", file).await?;
        return Ok((ServerTrust::OwnRelay(roots), OWN_RELAY_NAME));
    }
    let roots = match tls.trusted_cas.clone() {
        Some(file) => with_file(Roots::public(), "tls.trustedCas", file).await?,
        None => Roots::public(),
    };
    Ok((ServerTrust::new(roots, &tls.names, &tls.pins), &relay.host))
}

async fn with_file(roots: Roots, field: &str, file: PathBuf) -> io::Result<Roots> {
    let added = crate::spool::blocking(move || roots.with_file(&file)).await;
    added.map_err(|error| io::Error::other(format!("{field}: {error:#}")))
}

pub(crate) async fn within<T, E: From<io::Error>>(
    timeout: Duration,
    step: impl Future<Output = Result<T, E>>,
) -> Result<T, E> {
    let finished = tokio::time::timeout(timeout, step).await;
    finished.map_err(|_| io::Error::from(io::ErrorKind::TimedOut))?
}
