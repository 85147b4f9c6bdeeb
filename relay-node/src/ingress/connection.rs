//! The I/O driver of one inbound connection. It moves bytes between the socket and the SMTP
//! session, enforces timeouts and carries out the session's actions. It makes no protocol
//! decisions.
mod certificate;
mod greeting;
mod handshake;
mod partner;
mod password;
mod submitter;
mod transaction;

use super::{context::IngressContext, pace::Pace, refusals::Refusals, stream::Stream};
use crate::{
    accept::{Client, TenantStage},
    auth::login::{ClientMessage, Login},
    metrics::Refusal,
};
use bytes::BytesMut;
use sealane_policy::{DirectoryUser, PresentedCertificate};
use sealane_smtp::server::{Action, AuthOutcome, Event, Listener, Mechanism, Phase, ServerConfig, ServerSession};
use std::{io, net::SocketAddr, sync::Arc, time::Duration};
use tokio::{
    io::{AsyncBufReadExt, AsyncWriteExt, BufReader, copy_buf, sink},
    net::TcpStream,
    time::{Instant, timeout},
};
use tokio_util::sync::CancellationToken;

/// The size of one read of commands, in bytes. It is the maximum payload of a TLS record (RFC 8446
/// section 5.1).
const COMMAND_READ_BYTES: usize = 16 << 10;
/// The time allowed for the TLS shutdown, and for the client to close its side.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);
/// Buffered replies are flushed once they exceed this many bytes, so a client must read its replies
/// before more of its commands are processed.
const MAX_BUFFERED_REPLY_BYTES: usize = 64 << 10;

#[derive(Debug)]
pub(super) struct Connection {
    context: Arc<IngressContext>,
    listener: Listener,
    peer: SocketAddr,
    /// Whether `peer` is the address of a load balancer that did not announce the real client.
    hidden: bool,
    session: ServerSession,
    stop: CancellationToken,
    stopping: bool,
    /// Replies that have not been written to the socket yet.
    out: BytesMut,
    /// The cached description of the client, for transactions and the log.
    client: Option<Arc<Client>>,
    transaction: Option<TenantStage>,
    refusals: Refusals,
    login: Login,
    passwords: Option<password::Passwords>,
    /// The user of a directory who has logged in. A session cannot log in twice.
    user: Option<Arc<DirectoryUser>>,
    /// The client's certificate, if a rule reads it or it may identify a submitter on port 25.
    certificate: Option<PresentedCertificate>,
    /// As in [`Client::public_certificate`].
    public_certificate: crate::auth::provider_cas::PublicCertificate,
    mx_submitter: Option<submitter::MxSubmitter>,
    /// The transfer rate of the current message.
    pace: Pace,
    progress: Progress,
}

/// The client's latest progress, from which the command timeout runs.
#[derive(Debug)]
struct Progress {
    at: Instant,
    /// The number of command lines that the client had sent by then.
    lines: u64,
}

/// The reason why a connection ended. Neither is an error of this relay.
#[derive(Debug)]
enum Disconnect {
    /// The session ended normally, or the client disconnected or stopped reading.
    Closed,
    /// The socket failed with this error.
    Io(io::Error),
}

impl From<io::Error> for Disconnect {
    fn from(e: io::Error) -> Self {
        Disconnect::Io(e)
    }
}

impl Connection {
    pub(super) fn new(
        context: Arc<IngressContext>,
        listener: Listener,
        config: Arc<ServerConfig>,
        peer: SocketAddr,
        hidden: bool,
        stop: CancellationToken,
    ) -> Self {
        Self {
            context,
            listener,
            peer,
            hidden,
            session: ServerSession::new(config),
            stop,
            stopping: false,
            out: BytesMut::new(),
            client: None,
            transaction: None,
            refusals: Refusals::default(),
            login: Login::default(),
            passwords: None,
            user: None,
            certificate: None,
            public_certificate: Default::default(),
            mx_submitter: None,
            pace: Pace::new(),
            progress: Progress { at: Instant::now(), lines: 0 },
        }
    }

    pub(super) async fn run(mut self, tcp: TcpStream) {
        let ended = self.converse(tcp).await;
        if let Err(Disconnect::Io(e)) = ended {
            tracing::debug!(peer = %self.peer, listener = self.listener.as_str(), error = %e, "connection lost");
        }
        if let Some(t) = self.transaction.take() {
            t.into_transaction().interrupt();
        }
        if self.session.tls().is_none() && !self.hidden {
            let attempt = std::mem::take(&mut self.refusals.attempt);
            if let Some(refusal) = attempt.refusal(self.listener, self.session.helo()) {
                self.context.tls_refusals.note(self.peer.ip(), refusal);
            }
        }
    }

    async fn converse(&mut self, tcp: TcpStream) -> Result<(), Disconnect> {
        let mut stream = if self.listener.is_implicit_tls() {
            let (stream, facts) = self.handshake(tcp).await?;
            self.session.handle(Event::Connected(Some(facts)));
            self.recognise(&stream);
            stream
        } else {
            let first = self.first_event(&tcp).await?;
            self.session.handle(first);
            Stream::Plain(BufReader::with_capacity(COMMAND_READ_BYTES, tcp))
        };
        loop {
            while let Some(action) = self.session.poll_action() {
                self.log_refusals();
                match action {
                    Action::StartTls => stream = self.start_tls(stream).await?,
                    Action::Close => return self.close(&mut stream).await,
                    action => self.act(action, &mut stream).await?,
                }
            }
            self.flush(&mut stream).await?;
            self.read(&mut stream).await?;
        }
    }

    // Reading and writing.

    /// Reads once from the client, and passes the bytes to the session, or else a timeout or
    /// shutdown event.
    async fn read(&mut self, stream: &mut Stream) -> Result<(), Disconnect> {
        let limits = &self.context.limits;
        let data = self.session.phase() == Phase::Data;
        let deadline =
            if data { limits.data_timeout.0.saturating_sub(self.pace.silence()) } else { self.left_for_a_line() };
        let (room, release) = match &mut self.transaction {
            Some(t) if data => (t.read_limit().await, t.transaction().release_timeout()),
            // A transaction also holds memory between two BDAT chunks, so its release timeout
            // applies here too.
            Some(t) => (COMMAND_READ_BYTES, t.transaction().release_timeout()),
            None => (COMMAND_READ_BYTES, None),
        };
        let wait = release.map_or(deadline, |release| release.min(deadline));
        let started = Instant::now();
        let read = tokio::select! {
            biased;
            read = timeout(wait, stream.fill_buf()) => read,
            () = self.stop.cancelled(), if !self.stopping => {
                self.stopping = true;
                self.session.handle(Event::Shutdown);
                return Ok(());
            }
        };
        let bytes = match read {
            Ok(Ok([])) => return Err(Disconnect::Closed),
            Ok(Ok(came)) => &came[..came.len().min(room)],
            Ok(Err(e)) => return Err(e.into()),
            Err(_) if wait < deadline => {
                if data {
                    self.pace.nothing(started.elapsed());
                }
                if let Some(transaction) = &mut self.transaction {
                    transaction.release_memory().await;
                }
                return Ok(());
            }
            Err(_) => {
                self.context.metrics.refused(self.listener.as_str(), Refusal::Timeout);
                self.session.handle(Event::Timeout);
                return Ok(());
            }
        };
        if data {
            self.progress.at = Instant::now();
            let rate = self.context.limits.minimum_rate;
            if !self.pace.came(bytes.len(), started.elapsed(), rate) {
                self.context.metrics.refused(self.listener.as_str(), Refusal::Timeout);
                self.session.handle(Event::Timeout);
                return Ok(());
            }
        }
        self.session.input(bytes);
        let taken = bytes.len();
        stream.consume(taken);
        Ok(())
    }

    /// Returns what is left of the timeout for the current command line. Only a complete line
    /// restarts it, so a trickle of bytes does not.
    fn left_for_a_line(&mut self) -> Duration {
        let lines = self.session.lines();
        if self.progress.lines != lines {
            self.progress = Progress { at: Instant::now(), lines };
        }
        let limits = &self.context.limits;
        let whole = if self.session.is_early() { limits.early_timeout.0 } else { limits.command_timeout.0 };
        whole.saturating_sub(self.progress.at.elapsed())
    }

    async fn flush(&mut self, stream: &mut Stream) -> Result<(), Disconnect> {
        if self.out.is_empty() {
            return Ok(());
        }
        let write = async {
            stream.write_all(&self.out).await?;
            stream.flush().await
        };
        let written = timeout(self.context.limits.data_timeout.0, write).await;
        self.out.clear();
        written.map_err(|_| Disconnect::Closed)?.map_err(Disconnect::from)
    }

    async fn close(&mut self, stream: &mut Stream) -> Result<(), Disconnect> {
        self.flush(stream).await?;
        // Drain what the client has sent meanwhile. Unread data would turn the close into a TCP
        // reset, and the client could lose our last reply.
        let _ = timeout(CLOSE_TIMEOUT, async {
            stream.shutdown().await?;
            copy_buf(stream, &mut sink()).await
        })
        .await;
        Err(Disconnect::Closed)
    }

    // The session's actions.

    async fn act(&mut self, action: Action, stream: &mut Stream) -> Result<(), Disconnect> {
        match action {
            Action::Send(bytes) => {
                self.out.extend_from_slice(&bytes);
                if self.out.len() > MAX_BUFFERED_REPLY_BYTES {
                    self.flush(stream).await?;
                }
            }
            Action::Authenticate { name, password } => {
                self.flush(stream).await?;
                let user = name.clone();
                let policy = self.context.acceptor.current_policy().ok();
                self.note_passwords(policy.as_deref(), &name);
                let authenticator = &self.context.authenticator;
                let login = authenticator.check_password(policy, self.peer.ip(), name, password);
                let login = Box::pin(login).await;
                self.user = login.user;
                // A client in a trusted network may have had the same submitter before.
                self.client = None;
                self.logged_in(login.outcome, &user, login.reason);
            }
            Action::Respond { mechanism, begins, message } => {
                self.flush(stream).await?;
                let mut login = std::mem::take(&mut self.login);
                let message = ClientMessage { mechanism, begins, bytes: &message.0 };
                let policy = self.context.acceptor.current_policy().ok();
                let outcome = login.respond(&self.context.authenticator, policy.clone(), self.peer.ip(), message).await;
                if begins && matches!(mechanism, Mechanism::ScramSha256 | Mechanism::ScramSha256Plus) {
                    self.note_passwords(policy.as_deref(), &login.user);
                } else if begins {
                    self.passwords = None;
                }
                self.logged_in(outcome, &login.user, login.reason);
                self.login = login;
            }
            Action::CheckMail { reverse_path, parameters } => {
                let verdict = self.mail(reverse_path, parameters).await;
                self.session.handle(Event::Verdict(verdict));
            }
            Action::CheckRcpt { mailbox, parameters } => {
                let checking = self.rcpt(mailbox, &parameters, stream);
                let verdict = Box::pin(checking).await?;
                self.session.handle(Event::Verdict(verdict));
            }
            Action::BeginData => {
                let verdict = self.data().await;
                self.session.handle(Event::Verdict(verdict));
            }
            Action::BodyData(bytes) => self.write_content(bytes, None).await,
            Action::ConvertedBodyData { converted, received } => self.write_content(converted, Some(&received)).await,
            Action::BodyEnd => {
                self.flush(stream).await?;
                let outcome = self.finish().await;
                self.progress.at = Instant::now();
                self.session.handle(Event::Body(outcome));
            }
            Action::BodyAborted => self.abort(),
            Action::Reset => self.transaction = None,
            // The caller handles these two, because it owns the stream.
            Action::StartTls | Action::Close => {}
        }
        Ok(())
    }

    fn logged_in(&mut self, outcome: AuthOutcome, user: &str, reason: &str) {
        if !matches!(outcome, AuthOutcome::Accepted(_) | AuthOutcome::Challenge(_)) {
            self.passwords = None;
        }
        if outcome == AuthOutcome::Rejected {
            self.context.metrics.auth_failed(self.listener.as_str());
            tracing::info!(
                peer = %self.peer,
                listener = self.listener.as_str(),
                helo = self.session.helo(),
                user,
                reason,
                "authentication failed"
            );
        }
        if let AuthOutcome::Accepted(name) = &outcome
            && let Some(policy) = self.context.policy()
        {
            self.announce_submitter(&policy, name);
        }
        // Restart the command timeout, so that the login throttle's delay does not count against
        // the client.
        self.progress.at = Instant::now();
        self.session.handle(Event::Auth(outcome));
    }
}
