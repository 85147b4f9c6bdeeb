//! The connect stage of delivery: opens TCP, establishes TLS, and checks the result against the TLS
//! requirement. A Unix socket is only opened.
use super::{
    connection::{Connection, Stream},
    driver::{Driver, DriverEvent},
    egress, facts,
    outgoing::WRITE_BYTES,
    silent_hosts::{SilentHosts, WatchedStream},
};
use crate::{
    delivery::{DeliveryOptions, limits::slots::Slot},
    queue::lease::{Envelope, HopFailure},
    resolve::{AddressGuard, Endpoint, Hop, HopSource, ReportedPolicy, Resolved, hop_facts},
    tls::{CertificateFault, CertificateRequirement, TlsConnector, failed_with_host},
};
use sealane_policy::Destination;
use sealane_smtp::client::{Action, Awaited, ClientConfig, ClientSession, Failure, Login};
use sealane_tls_policy::{Checks, HopRequirement, Judgement, Row, SessionFacts, TlsSession, decide, judge};
use sealane_types::TlsFacts;
use sha2::{Digest, Sha256};
use std::{
    borrow::Cow,
    collections::BTreeMap,
    io,
    net::SocketAddr,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};
use tokio::{
    net::{TcpStream, UnixStream},
    time::{Instant, timeout},
};
use tokio_rustls::client::TlsStream;

/// What a connection must prove before it carries mail.
#[derive(Debug, Clone)]
pub(crate) struct Requirement {
    pub(crate) decision: HopRequirement,
    pub(crate) certificate: CertificateRequirement,
    /// The DANE or MTA-STS policy that the domain published, for TLS reports.
    pub(crate) reported: ReportedPolicy,
    /// The `clientCertificate` of the route.
    client_certificate: Option<String>,
    is_to_tenant: bool,
    /// Whether a host that drops our ClientHello gets it all the same.
    keeps_post_quantum: bool,
    /// A hash that identifies the requirement. A pooled connection is reused only under the same
    /// one.
    pub(crate) key: [u8; 32],
}

/// The TLS requirement for each host of a destination, by the position of its entry in the route
/// and its evidence key. Two entries may require different things of one host.
#[derive(Debug, Default)]
pub(crate) struct Requirements(BTreeMap<(usize, String), Requirement>);

impl Requirements {
    /// Combines the policy, DANE and MTA-STS into a requirement for each host. An error applies to all hosts, and none
    /// may be contacted.
    pub(crate) fn new(entry: &Destination, envelope: &Envelope, resolved: &Resolved) -> Result<Self, Box<HopFailure>> {
        // Without a static route, the certificate must match the recipient domain. An MX host name
        // comes from DNS and proves nothing about the destination.
        let name = match resolved.hops.first() {
            Some(hop) if hop.source != HopSource::Exchange => hop.host.as_str(),
            _ => envelope.destination.as_str(),
        };
        let tls = &entry.tls;
        let client_certificate = entry.route.as_ref().and_then(|route| route.client_certificate.as_ref());
        let is_to_tenant = entry.route.as_ref().is_some_and(|route| route.to_tenant);
        let by_policy = facts::certificate_requirement(tls, name)
            .map_err(|e| HopFailure::own((4, 7, 5), e.to_string()).tls_caused())?;
        let mut all = BTreeMap::new();
        for hop in &resolved.hops {
            let host = (hop.entry, hop.evidence_key());
            if all.contains_key(&host) {
                continue;
            }
            // A DSN (null sender) is exempt from REQUIRETLS, so that it is not lost (RFC 8689
            // section 5).
            let require_tls = envelope.parameters.require_tls && !envelope.reverse_path.is_null();
            let facts = hop_facts(tls, resolved, hop, require_tls, envelope.parameters.tls_optional);
            let decision = decide(facts);
            // An MTA-STS policy would not affect these hosts, so it does not matter if the domain's
            // policy is unknown.
            let exempt = hop.smtps_relay || matches!(decision.row, Row::D4 | Row::D18 | Row::D19);
            if resolved.sts_problems.unknown && !exempt {
                let text = "the control plane did not say whether the domain enforces MTA-STS";
                return Err(Box::new(HopFailure::own((4, 3, 0), text)));
            }
            let published = facts::published(decision.checks, envelope, resolved, hop);
            let certificate = published.unwrap_or_else(|| by_policy.clone());
            let mut key = Sha256::new_with_prefix(certificate.key());
            let Checks { dane, webpki, secure, fingerprint, peer } = decision.checks;
            let asked = [dane, webpki, secure, fingerprint, peer, decision.require_tls, tls.keeps_post_quantum];
            key.update(asked.map(u8::from));
            if let Some(name) = client_certificate {
                key.update(format!("as {name} {is_to_tenant}"));
            }
            let requirement = Requirement {
                decision,
                certificate,
                reported: resolved.reported(&host.1),
                client_certificate: client_certificate.cloned(),
                is_to_tenant,
                keeps_post_quantum: tls.keeps_post_quantum,
                key: key.finalize().into(),
            };
            all.insert(host, requirement);
        }
        Ok(Self(all))
    }

    /// Adds the requirements for the hosts of another entry of the route.
    pub(crate) fn add(&mut self, mut other: Self) {
        self.0.append(&mut other.0);
    }

    /// Returns the requirement for `hop`. There is one for every resolved hop but a Unix socket.
    pub(crate) fn of(&self, hop: &Hop) -> Option<&Requirement> {
        self.0.get(&(hop.entry, hop.evidence_key()))
    }

    /// Returns the failure for a host that the TLS decision rules out before connecting, or `None`
    /// if it may be tried.
    pub(crate) fn refusal(&self, hop: &Hop) -> Option<HopFailure> {
        let requirement = self.of(hop).filter(|r| !r.decision.connects())?;
        let text = requirement.decision.row.refusal();
        let failure = tls_failure(requirement, TlsSession::NotTried, text);
        Some(failure.by_row(requirement.decision.decided_by()).at(&hop.remote()))
    }
}

/// A session that is ready for MAIL.
pub(crate) struct Session {
    pub(crate) driver: Box<Driver<Stream>>,
    tls: Option<TlsFacts>,
    certificate_fault: Option<CertificateFault>,
}

/// The factory of outbound connections.
#[derive(Debug)]
pub(crate) struct Connector {
    hostname: String,
    tls: TlsConnector,
    relays: TlsConnector,
    silent_hosts: SilentHosts,
    guard: AddressGuard,
    options: DeliveryOptions,
}

impl Connector {
    pub(crate) fn new(hostname: String, tls: TlsConnector, guard: AddressGuard, options: DeliveryOptions) -> Self {
        Self { hostname, relays: tls.for_relays(), silent_hosts: SilentHosts::default(), tls, guard, options }
    }

    /// Opens a [session](Self::session) in a connection slot.
    ///
    /// # Cancel safety
    /// Cancelling drops the connection and frees its connection slot.
    pub(crate) async fn open(
        &self,
        hop: &Hop,
        requirement: Option<&Requirement>,
        login: Option<Arc<Login>>,
        slot: Slot,
    ) -> Result<Connection, HopFailure> {
        let Session { driver, tls, certificate_fault } = self.session(hop, requirement, login).await?;
        Ok(Connection {
            driver,
            remote: hop.remote(),
            tls,
            certificate_fault,
            transactions: 0,
            only_domain: None,
            slot,
        })
    }

    /// Connects, negotiates and verifies TLS, sends EHLO again, and authenticates with `login`. Only a Unix socket is
    /// opened without a `requirement`.
    ///
    /// # Cancel safety
    /// Cancelling drops the connection.
    pub(crate) async fn session(
        &self,
        hop: &Hop,
        requirement: Option<&Requirement>,
        login: Option<Arc<Login>>,
    ) -> Result<Session, HopFailure> {
        let remote = hop.remote();
        let work = async {
            let (mut driver, tls, certificate_fault) = match (&hop.address, requirement) {
                (Endpoint::Unix(path), _) => (self.unix_socket(path).await?, None, None),
                (Endpoint::Tcp(address), Some(requirement)) => {
                    let (driver, tls, fault) = self.secured(hop, *address, requirement, login).await?;
                    (driver, Some(tls), fault)
                }
                (Endpoint::Tcp(_), None) => {
                    return Err(HopFailure::own((4, 4, 1), "the host is not known any more"));
                }
            };
            match self.until_ready(&mut driver).await {
                Ok(()) => Ok(Session { driver, tls, certificate_fault }),
                Err(failure) => Err(HopFailure { tls, ..failure }),
            }
        };
        work.await.map_err(|failure| {
            tracing::debug!(remote, reply = %failure.reply, "hop not usable");
            failure.at(&remote)
        })
    }

    /// Connects to an LMTP server's Unix socket.
    async fn unix_socket(&self, path: &str) -> Result<Box<Driver<Stream>>, HopFailure> {
        let failed = |e: io::Error| HopFailure::own((4, 4, 1), describe_socket_error(&e));
        // This does not wait: if the server's backlog is full, it fails at once.
        let stream = UnixStream::connect(path).await.map_err(failed)?;
        let peer = stream.peer_addr().map_err(failed)?.into();
        let session = ClientSession::on_unix_socket(self.hostname.clone(), &peer);
        Ok(Box::new(Driver::new(Stream::Right(stream), session)))
    }

    /// Connects to `address`, and establishes TLS that meets the requirement.
    async fn secured(
        &self,
        hop: &Hop,
        address: SocketAddr,
        requirement: &Requirement,
        login: Option<Arc<Login>>,
    ) -> Result<(Box<Driver<Stream>>, TlsFacts, Option<CertificateFault>), HopFailure> {
        let mut tls = self.tls_connector(hop, requirement).map_err(|failure| *failure)?;
        let may_shrink = !requirement.keeps_post_quantum;
        let is_small = may_shrink && self.silent_hosts.has(address.ip(), Instant::now());
        if is_small {
            tls = Cow::Owned(tls.with_small_hello());
        }
        let stream = self.tcp(hop, address).await?;
        let own = hop.egress.as_ref().and_then(|e| e.hostname.as_ref());
        let config = ClientConfig {
            hostname: own.unwrap_or(&self.hostname).clone(),
            implicit_tls: hop.implicit_tls,
            peer: hop.kind(),
            login,
        };
        let mut clear = Driver::new(stream, ClientSession::new(config));
        if !hop.implicit_tls {
            self.until_starttls(&mut clear, requirement).await?;
        }
        let Driver { stream, mut session, .. } = clear;
        let has_received = Arc::<AtomicBool>::default();
        let stream = WatchedStream { stream, has_received: has_received.clone() };
        let mut established = self.handshake(&tls, stream, hop, requirement).await;
        match &mut established {
            Ok((_, tls, _)) if is_small => tls.group += ", because the host dropped a post-quantum key share",
            Err(failure) if may_shrink && !is_small && !has_received.load(Ordering::Relaxed) => {
                self.silent_hosts.add(address.ip(), Instant::now());
                failure.reply.text += "; for an hour, this address gets no post-quantum key share";
            }
            _ => {}
        }
        let (stream, tls, fault) = established?;
        session.tls_established();
        Ok((Box::new(Driver::new(Stream::Left(stream), session)), tls, fault))
    }

    /// Returns the connector for `hop`, with the client certificate that its route asks for.
    fn tls_connector(&self, hop: &Hop, requirement: &Requirement) -> Result<Cow<'_, TlsConnector>, Box<HopFailure>> {
        let tls = if hop.smtps_relay { &self.relays } else { &self.tls };
        let Some(name) = &requirement.client_certificate else {
            return Ok(Cow::Borrowed(tls));
        };
        let missing = || {
            HopFailure::own((4, 3, 5), format!("the relay node has no certificate for {name}, which the route names"))
        };
        tls.always_presenting(name, requirement.is_to_tenant).map(Cow::Owned).ok_or_else(|| Box::new(missing()))
    }

    async fn tcp(&self, hop: &Hop, address: SocketAddr) -> Result<TcpStream, HopFailure> {
        if !self.guard.permits(address.ip(), hop.source) {
            return Err(HopFailure::own((5, 4, 4), "the address is not routable from here"));
        }
        let dial = egress::dial(hop, address);
        let stream = match timeout(self.options.connect_timeout.0, dial).await {
            Ok(Ok(stream)) => stream,
            Ok(Err(failure)) => return Err(failure),
            Err(_) => {
                let text = format!("connection timed out{}", egress::suffix(hop));
                return Err(HopFailure::own((4, 4, 1), text).timed_out());
            }
        };
        // Check the connected peer's address against the guard too, not only the address that we
        // asked for.
        match stream.peer_addr() {
            Ok(peer) if self.guard.permits(peer.ip(), hop.source) => {}
            // Through a proxy, the peer is the proxy, which was given the checked address.
            Ok(_) if hop.egress.as_ref().is_some_and(|e| e.proxy.is_some()) => {}
            _ => return Err(HopFailure::own((4, 4, 1), "connected to another address")),
        }
        let _ = stream.set_nodelay(true);
        Ok(stream)
    }

    async fn until_starttls(&self, clear: &mut Driver<TcpStream>, requirement: &Requirement) -> Result<(), HopFailure> {
        let refusal = match self.step(clear).await {
            DriverEvent::Action(Action::StartTls) => return Ok(()),
            DriverEvent::Action(Action::Close(Some(failure))) => failure,
            DriverEvent::Action(_) | DriverEvent::Over => {
                Failure::temporary((4, 5, 0), "protocol error before STARTTLS", false)
            }
        };
        if !refusal.tls_caused {
            return Err(session_refused(refusal, clear));
        }
        let not_offered = refusal.reply.enhanced.is_none_or(|e| (e.1, e.2) == (7, 4));
        let tls = if not_offered { TlsSession::NotOffered } else { TlsSession::HandshakeFailed };
        Err(tls_failure(requirement, tls, refusal.reply.text))
    }

    async fn handshake(
        &self,
        tls: &TlsConnector,
        stream: WatchedStream,
        hop: &Hop,
        requirement: &Requirement,
    ) -> Result<(TlsStream<WatchedStream>, TlsFacts, Option<CertificateFault>), HopFailure> {
        let work = tls.connect(stream, &hop.host, &requirement.certificate);
        let (mut stream, tls, evidence) = match timeout(self.options.tls_timeout.0, work).await {
            Ok(Ok(established)) => established,
            Ok(Err(error)) => {
                tracing::debug!(%error, host = hop.host, "TLS handshake failed");
                let why = failed_with_host(&error, hop.implicit_tls);
                return Err(tls_failure(
                    requirement,
                    TlsSession::HandshakeFailed,
                    format!("TLS handshake failed: {why}"),
                ));
            }
            Err(_) => {
                let text = "TLS handshake timed out";
                return Err(tls_failure(requirement, TlsSession::HandshakeFailed, text).timed_out());
            }
        };
        // Let rustls buffer a whole `WRITE_BYTES` of content, so that it takes one write. Its
        // default limit is 64 KiB.
        stream.get_mut().1.set_buffer_limit(Some(2 * WRITE_BYTES));
        let session = SessionFacts {
            tls: TlsSession::Established(evidence.passed),
            // This is unknown until the EHLO reply inside TLS. REQUIRETLS support is checked per
            // message later.
            offers_require_tls: true,
        };
        let certificate_fault = evidence.rejection.as_ref().map(|why| why.fault);
        match judge(requirement.decision, session) {
            Judgement::Deliver(_) => Ok((stream, tls, certificate_fault)),
            Judgement::Refuse { .. } => {
                let why = evidence.rejection.map_or(evidence.verification, |why| why.text);
                let text = format!("certificate not accepted: {why}");
                Err(HopFailure { certificate_fault, ..tls_failure(requirement, session.tls, text).within(&tls) })
            }
        }
    }

    async fn until_ready(&self, driver: &mut Driver<Stream>) -> Result<(), HopFailure> {
        match self.step(driver).await {
            DriverEvent::Action(Action::Ready) => Ok(()),
            DriverEvent::Action(Action::Close(Some(failure))) => Err(session_refused(failure, driver)),
            DriverEvent::Action(_) | DriverEvent::Over => Err(HopFailure::own((4, 5, 0), "protocol error before MAIL")),
        }
    }

    async fn step<S>(&self, driver: &mut Driver<S>) -> DriverEvent
    where
        S: tokio::io::AsyncRead + tokio::io::AsyncWrite + Unpin,
    {
        driver
            .step(|session| match session.awaits() {
                Awaited::Greeting => self.options.greeting_timeout.0,
                _ => self.options.command_timeout.0,
            })
            .await
    }
}

/// The failure of a session that ended before it was ready for MAIL.
fn session_refused<S>(why: Failure, driver: &Driver<S>) -> HopFailure {
    // A host that rejected us and then ignored QUIT has responded, so it must not be marked as
    // dead.
    let timed_out = driver.timed_out && why.reply.code == 0 && !why.login_caused;
    HopFailure { timed_out, ..HopFailure::session_refused(why) }
}

/// Returns the failure that the TLS decision table prescribes for a session that does not meet the
/// requirement.
fn tls_failure(requirement: &Requirement, tls: TlsSession, text: impl Into<String>) -> HopFailure {
    match judge(requirement.decision, SessionFacts { tls, offers_require_tls: false }) {
        Judgement::Refuse { status, tls_caused, .. } => {
            let failure = HopFailure::own(status, text);
            if tls_caused { failure.tls_caused() } else { failure }
        }
        // Unreachable in practice: a session without TLS or with failed checks is always refused.
        Judgement::Deliver(_) => HopFailure::own((4, 7, 5), text).tls_caused(),
    }
}

fn describe_socket_error(error: &io::Error) -> &'static str {
    match error.kind() {
        io::ErrorKind::NotFound => "the relay node finds no such socket",
        io::ErrorKind::PermissionDenied => "the relay node's user may not open the socket",
        io::ErrorKind::WouldBlock => "the server has too many connections waiting",
        _ => describe_connect_error(error),
    }
}

pub(crate) fn describe_connect_error(error: &std::io::Error) -> &'static str {
    match error.kind() {
        std::io::ErrorKind::ConnectionRefused => "connection refused",
        std::io::ErrorKind::HostUnreachable | std::io::ErrorKind::NetworkUnreachable => "host unreachable",
        std::io::ErrorKind::TimedOut => "connection timed out",
        _ => "connection failed",
    }
}
