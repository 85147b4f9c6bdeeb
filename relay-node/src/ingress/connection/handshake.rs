//! The TLS handshake of a connection, and what the session learns from it.
use super::{Connection, Disconnect};
use crate::{
    accept::future_release_offer,
    auth::{client_certificates::proved_chain, login::Login},
    ingress::{stream::Stream, tls::for_local_client},
    metrics::Refusal,
    tls::{failed_with_client, tls_facts},
};
use rustls::ServerConnection;
use sealane_runtime::{read_ahead::ReadAhead, world};
use sealane_smtp::server::{Event, Listener};
use sealane_types::TlsFacts;
use std::io;
use tokio::{
    net::TcpStream,
    time::{Instant, timeout_at},
};
use tokio_rustls::TlsAcceptor;

impl Connection {
    pub(super) async fn start_tls(&mut self, mut stream: Stream) -> Result<Stream, Disconnect> {
        self.flush(&mut stream).await?;
        let Stream::Plain(plain) = stream else {
            return Err(Disconnect::Closed);
        };
        let (stream, facts) = self.handshake(plain.into_inner()).await?;
        self.progress.at = Instant::now();
        self.session.handle(Event::TlsEstablished(facts));
        self.recognise(&stream);
        Ok(stream)
    }

    /// After the handshake, tells the session which AUTH mechanisms and FUTURERELEASE limits to
    /// offer, and whether the client is a submitter without a login.
    pub(super) fn recognise(&mut self, stream: &Stream) {
        self.certificate = self.shown_certificate(stream);
        self.public_certificate = self.examined_under_public_cas(stream).unwrap_or_default();
        let policy = self.context.policy();
        if let (Stream::Tls(tls), Some(policy), true) = (stream, &policy, self.listener.is_submission()) {
            self.login = Login::new(tls.get_ref().1, policy, &self.context.authenticator);
            let offered = self.login.offered();
            self.session.handle(Event::Mechanisms(offered));
        }
        self.session.handle(future_release_offer(world::now_ms()));
        if let Some(policy) = &policy {
            self.identify(policy);
        }
    }

    pub(super) async fn handshake(&mut self, tcp: TcpStream) -> Result<(Stream, TlsFacts), Disconnect> {
        // Fetch the current TLS configuration for each handshake, because the certificate may have
        // been renewed.
        let tls = self.context.tls.current();
        let asks = self.context.authenticator.asks_for_certificates();
        let config = match self.listener {
            Listener::Submission | Listener::Submissions if asks => &tls.client_auth,
            Listener::Mx if (asks && self.reads_certificate()) || self.may_be_provider() => &tls.client_auth,
            Listener::SmtpsRelay => &tls.relays,
            _ => &tls.config,
        };
        let is_local = self.peer.ip().to_canonical().is_loopback() && !self.hidden;
        let config = if is_local { for_local_client(config, self.context.identity.clone()) } else { config.clone() };
        let deadline = Instant::now() + self.context.limits.handshake_timeout.0;
        // A load balancer's health check connects, and closes or resets the connection without a byte.
        if self.listener.is_implicit_tls()
            && matches!(timeout_at(deadline, tcp.peek(&mut [0])).await, Ok(Ok(0) | Err(_)))
        {
            return Err(Disconnect::Closed);
        }
        let accepted = timeout_at(deadline, TlsAcceptor::from(config).accept(ReadAhead::new(tcp))).await;
        // Other checks leave during the handshake. Do not record them as clients that failed at TLS.
        let is_probe = self.listener.is_implicit_tls()
            && matches!(&accepted, Ok(Err(e)) if e.kind() == io::ErrorKind::UnexpectedEof);
        let why = match accepted {
            Ok(Ok(tls)) => match self.objection(tls.get_ref().1) {
                Some(why) => why.to_owned(),
                None => {
                    let facts = self.facts(tls.get_ref().1);
                    return Ok((Stream::Tls(Box::new(tls)), facts));
                }
            },
            Ok(Err(e)) => failed_with_client(&e),
            Err(_) => "too slow".to_owned(),
        };
        self.context.metrics.refused(self.listener.as_str(), Refusal::Handshake);
        tracing::info!(peer = %self.peer, listener = self.listener.as_str(), error = why, "TLS handshake failed");
        if !is_probe {
            self.refusals.attempt.failed(why);
        }
        Err(Disconnect::Closed)
    }

    fn facts(&self, tls: &ServerConnection) -> TlsFacts {
        let mut facts = tls_facts(tls);
        if proved_chain(tls).is_none() {
            facts.peer_certificate_sha256.clear();
        }
        facts.server_name = tls.server_name().unwrap_or_default().to_owned();
        if self.listener == Listener::SmtpsRelay {
            facts.verification = self.partner(tls);
        }
        facts
    }
}
