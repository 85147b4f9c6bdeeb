//! Detects early talkers: clients that send data before the greeting (RFC 5321 section 3.1).
use super::{Connection, Disconnect};
use sealane_smtp::server::{Event, Listener};
use tokio::{net::TcpStream, time::timeout};

impl Connection {
    /// Returns the first event for the session. On `mx` it first waits for the configured greeting
    /// pause, and returns `EarlyTalker` if the client sends anything during it.
    pub(super) async fn first_event(&self, tcp: &TcpStream) -> Result<Event, Disconnect> {
        let pause = self.context.limits.greeting_pause.0;
        if self.listener != Listener::Mx || pause.is_zero() {
            return Ok(Event::Connected(None));
        }
        let mut byte = [0];
        let received = timeout(pause, tcp.peek(&mut byte));
        match self.stop.run_until_cancelled(received).await {
            Some(Ok(Ok(0))) => Err(Disconnect::Closed),
            Some(Ok(Ok(_))) => Ok(Event::EarlyTalker),
            Some(Ok(Err(e))) => Err(e.into()),
            Some(Err(_)) | None => Ok(Event::Connected(None)),
        }
    }
}
