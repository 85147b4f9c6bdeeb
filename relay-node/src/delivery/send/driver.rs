//! The I/O driver that moves bytes between a stream and a client session. It makes no protocol
//! decisions.
use bytes::{Buf, BytesMut};
use futures_util::FutureExt;
use sealane_smtp::client::{Action, ClientSession};
use std::{io, time::Duration};
use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt},
    time::{Instant, timeout, timeout_at},
};

/// The size of the read buffer, in bytes.
const READ_BUFFER_BYTES: usize = 8 << 10;
/// How long to wait, after a failed write, for a reply that the server sent before it stopped
/// reading.
const FINAL_REPLY_TIMEOUT: Duration = Duration::from_secs(2);

/// A stream and the session that speaks over it.
#[derive(Debug)]
pub(crate) struct Driver<S> {
    pub(crate) stream: S,
    pub(crate) session: ClientSession,
    /// When the wait for the next reply began.
    awaited: Instant,
    /// Whether a reply has timed out on this connection.
    pub(crate) timed_out: bool,
}

/// The result of running the session until it needs the caller.
#[derive(Debug)]
pub(crate) enum DriverEvent {
    /// An action that is not `Send`.
    Action(Action),
    /// The session is closed and has no more actions.
    Over,
}

impl<S: AsyncRead + AsyncWrite + Unpin> Driver<S> {
    pub(crate) fn new(stream: S, session: ClientSession) -> Self {
        Self { stream, session, awaited: Instant::now(), timed_out: false }
    }

    /// Whether the peer has sent something or closed, without waiting. It may consume a byte, so
    /// drop the connection if it returns true.
    pub(crate) fn has_input(&mut self) -> bool {
        self.stream.read(&mut [0]).now_or_never().is_some()
    }

    /// Runs the session until it has an action for the caller. `deadline` returns the timeout for
    /// the reply that the session awaits. The timeout covers the whole reply, so a server that
    /// trickles bytes holds the connection no longer than a silent one.
    ///
    /// # Cancel safety
    /// Not cancel safe: a command may be only partly written, so drop the connection.
    pub(crate) async fn step(&mut self, deadline: impl Fn(&ClientSession) -> Duration) -> DriverEvent {
        loop {
            while let Some(action) = self.session.poll_action() {
                match action {
                    Action::Send(bytes) => {
                        let limit = deadline(&self.session);
                        if let Err(why) = self.write(bytes, limit).await {
                            self.session.lost(why);
                        }
                    }
                    other => return DriverEvent::Action(other),
                }
            }
            if self.session.is_closed() {
                return DriverEvent::Over;
            }
            let limit = deadline(&self.session);
            self.read(limit).await;
        }
    }

    async fn read(&mut self, limit: Duration) {
        let mut buffer = BytesMut::with_capacity(READ_BUFFER_BYTES);
        let until = self.awaited + limit;
        match timeout_at(until, self.stream.read_buf(&mut buffer)).await {
            Ok(Ok(n)) if n > 0 => {
                let replies = self.session.replies();
                self.session.input(&buffer);
                if self.session.replies() > replies {
                    self.awaited = Instant::now();
                }
            }
            Ok(Ok(_)) => self.session.lost("connection closed by the peer"),
            Ok(Err(error)) => self.session.lost(describe_error(&error)),
            Err(_) => {
                self.timed_out = true;
                self.session.lost("no reply within the deadline");
            }
        }
    }

    /// Writes and flushes.
    pub(crate) async fn write(&mut self, mut bytes: impl Buf, limit: Duration) -> Result<(), &'static str> {
        let work = async {
            self.stream.write_all_buf(&mut bytes).await?;
            self.stream.flush().await
        };
        let written = match timeout(limit, work).await {
            Ok(Ok(())) => Ok(()),
            Ok(Err(error)) => Err(describe_error(&error)),
            Err(_) => Err("the peer does not read"),
        };
        self.awaited = Instant::now();
        written
    }

    /// Ends the session after a write failed with `why`. It first reads briefly, because a reply
    /// from the server would explain the failure better.
    pub(crate) async fn read_final_reply(&mut self, why: &str) {
        let mut buffer = BytesMut::with_capacity(READ_BUFFER_BYTES);
        if let Ok(Ok(_)) = timeout(FINAL_REPLY_TIMEOUT, self.stream.read_buf(&mut buffer)).await {
            self.session.input(&buffer);
        }
        if !self.session.is_closed() {
            self.session.lost(why);
        }
    }

    /// Sends QUIT, waits for the reply and shuts the stream down, all within `limit`.
    pub(crate) async fn quit(&mut self, limit: Duration) {
        self.session.quit();
        let work = async {
            while !matches!(self.step(|_| limit).await, DriverEvent::Over) {}
            let _ = self.stream.shutdown().await;
        };
        let _ = timeout(limit, work).await;
    }
}

/// Returns a fixed description of an I/O error that is safe to put in a bounce.
fn describe_error(error: &io::Error) -> &'static str {
    // Under TLS 1.3, a host refuses our certificate only after our side of the handshake has ended.
    match error.get_ref().and_then(|cause| cause.downcast_ref()) {
        Some(rustls::Error::AlertReceived(rustls::AlertDescription::CertificateRequired)) => {
            return "the peer requires a client certificate";
        }
        Some(rustls::Error::AlertReceived(_)) => return "the peer sent a TLS alert",
        _ => {}
    }
    match error.kind() {
        io::ErrorKind::ConnectionReset | io::ErrorKind::BrokenPipe => "connection reset by the peer",
        io::ErrorKind::UnexpectedEof => "connection closed by the peer",
        io::ErrorKind::InvalidData => "malformed TLS record",
        _ => "connection failed",
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use sealane_smtp::client::{ClientConfig, PeerKind};

    const LIMIT: Duration = Duration::from_secs(60);

    #[test]
    fn a_demand_for_a_client_certificate_is_named() {
        let alert = rustls::Error::AlertReceived(rustls::AlertDescription::CertificateRequired);
        let error = io::Error::new(io::ErrorKind::InvalidData, alert);
        assert!(describe_error(&error).contains("client certificate"));
    }

    /// Feeds a greeting to a session one byte per `pause`. Returns the reason why the session
    /// closed, and how long that took.
    async fn greeted(pause: Duration) -> (Option<String>, Duration) {
        let (near, mut far) = tokio::io::duplex(64);
        let peer = tokio::spawn(async move {
            for byte in b"220 mx.example\r\n" {
                tokio::time::sleep(pause).await;
                if far.write_all(&[*byte]).await.is_err() {
                    return;
                }
            }
            // The server stays silent until the client closes the connection.
            let _ = far.read_to_end(&mut Vec::new()).await;
        });
        let config = ClientConfig {
            hostname: "relay.example".to_owned(),
            implicit_tls: false,
            peer: PeerKind::Exchange,
            login: None,
        };
        let mut driver = Driver::new(near, ClientSession::new(config));
        let began = Instant::now();
        let step = driver.step(|_| LIMIT).await;
        let took = began.elapsed();
        drop(driver);
        peer.await.expect("the peer ends");
        let why = match step {
            DriverEvent::Action(Action::Close(why)) => why.map(|why| why.reply.text),
            other => panic!("{other:?}"),
        };
        (why, took)
    }

    #[tokio::test(start_paused = true)]
    async fn a_timeout_covers_the_whole_reply_and_not_each_byte() {
        let late = Some("no reply within the deadline".to_owned());
        // Each byte arrives within the timeout, but the whole greeting would take over ten minutes.
        assert_eq!(greeted(Duration::from_secs(40)).await, (late.clone(), LIMIT));
        // A greeting that takes 48 s is accepted, and then the reply to EHLO gets its own minute.
        let slow = Duration::from_secs(3);
        assert_eq!(greeted(slow).await, (late, slow * 16 + LIMIT));
    }
}
