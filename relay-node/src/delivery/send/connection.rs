//! An established connection to another server: TLS, or a Unix socket.
use super::{driver::Driver, silent_hosts::WatchedStream};
use crate::{
    delivery::{DeliveryOptions, limits::slots::Slot},
    queue::lease::HopFailure,
    tls::CertificateFault,
};
use sealane_smtp::client::Capabilities;
use sealane_types::{DomainName, TlsFacts};
use sealane_wire::v1;
use tokio::net::UnixStream;
use tokio_rustls::client::TlsStream;
use tokio_util::either::Either;

/// The streams that may carry mail. A plain TCP stream is not among them (INV-1).
pub(crate) type Stream = Either<TlsStream<WatchedStream>, UnixStream>;

/// A connection that may carry mail, because it met its TLS requirement or stays on this machine.
#[derive(Debug)]
pub(crate) struct Connection {
    /// The stream and its SMTP session. They are boxed because they take almost 2 KiB, and a
    /// connection is moved many times per message.
    pub(crate) driver: Box<Driver<Stream>>,
    pub(crate) remote: String,
    /// The parameters of the TLS session, or `None` on a Unix socket.
    pub(crate) tls: Option<TlsFacts>,
    /// What is wrong with the server's certificate, which the TLS decision has tolerated.
    pub(crate) certificate_fault: Option<CertificateFault>,
    pub(crate) transactions: u32,
    /// The one domain that the connection may carry mail for; see [`Self::may_carry`].
    pub(crate) only_domain: Option<Box<DomainName>>,
    /// The connection slot. It is declared after `driver`, so that it is freed only after the
    /// stream is closed.
    pub(crate) slot: Slot,
}

impl Connection {
    /// Returns the remote host for logs, as in `mx.example [192.0.2.1]:25`.
    pub(crate) fn remote(&self) -> &str {
        &self.remote
    }
    /// Returns the host name that the server gave in its EHLO reply.
    pub(crate) fn peer(&self) -> &str {
        self.driver.session.peer()
    }
    /// Returns the extensions that the server offers.
    pub(crate) fn capabilities(&self) -> Capabilities {
        self.driver.session.capabilities()
    }
    /// Returns whether the connection's slot belongs to `destination`.
    pub(crate) fn is_at(&self, destination: &str) -> bool {
        self.slot.is_at(destination)
    }
    /// Replaces the connection's slot with `slot`, and frees the old one.
    pub(crate) fn move_to(&mut self, slot: Slot) {
        self.slot = slot;
    }
    /// Returns the parameters of the TLS session, or `None` on a Unix socket.
    pub(crate) fn tls(&self) -> Option<&TlsFacts> {
        self.tls.as_ref()
    }
    /// Returns the validity period of the server's certificate.
    pub(crate) fn certificate_validity(&self) -> Option<v1::Validity> {
        let Either::Left(stream) = &self.driver.stream else { return None };
        let own = stream.get_ref().1.peer_certificates()?.first()?;
        sealane_runtime::pem::validity(own).ok().map(v1::Validity::of_seconds)
    }
    /// Adds the remote host and the TLS session to a failure that occurred on this connection.
    pub(crate) fn with_session(&self, failure: HopFailure) -> HopFailure {
        HopFailure { tls: self.tls.clone(), ..failure.at(&self.remote) }
    }
    /// Returns the number of transactions begun on this connection.
    pub(crate) fn transactions(&self) -> u32 {
        self.transactions
    }
    /// Returns whether another transaction may begin, taking the server's MAILMAX into account (RFC
    /// 9422 section 4.1).
    pub(crate) fn reusable(&self) -> bool {
        let max = self.capabilities().limits.messages;
        self.driver.session.is_ready() && max.is_none_or(|max| self.transactions < max)
    }
    /// Whether the peer closed this idle connection, or sent a reply to no command. Such a reply
    /// announces the close, whatever its code, and must not be taken for the reply to the next
    /// MAIL.
    pub(crate) fn is_stale(&mut self) -> bool {
        self.driver.has_input()
    }
    /// Notes that a transaction for `domain` begins.
    pub(crate) fn note_domain(&mut self, domain: &DomainName) {
        if self.only_domain.is_none() && self.capabilities().limits.domains.is_some() {
            self.only_domain = Some(Box::new(domain.clone()));
        }
    }
    /// Returns whether the connection may be reused for `domain`. It stays with its first domain if
    /// the server limits the recipient domains per session (RFC 9422 section 4.3).
    pub(crate) fn may_carry(&self, domain: &DomainName) -> bool {
        self.only_domain.as_deref().is_none_or(|only| only == domain)
    }
    /// Sends QUIT, waits for the reply and closes the connection. Errors are ignored.
    pub(crate) async fn quit(mut self, options: &DeliveryOptions) {
        self.driver.quit(options.idle.0.min(options.command_timeout.0)).await;
    }
}
