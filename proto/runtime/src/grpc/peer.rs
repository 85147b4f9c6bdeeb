//! A TLS connection to an authenticated peer, which ends when the peer is revoked or reinstated.
use crate::{
    identity::{Identity, Person, WorkloadId, peer_certificate},
    read_ahead::ReadAhead,
    world::Socket,
};
use anyhow::{Context as _, ensure};
use futures_util::{FutureExt, future::Fuse, future::FusedFuture};
use sealane_records::v1::{CertificateFacts, Validity};
use sealane_types::AccessScope;
use std::{
    io,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
};
use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    sync::oneshot,
};
use tonic::{Status, transport::server::Connected};

type TlsStream = tokio_rustls::TlsStream<ReadAhead<Socket>>;

/// The authenticated peer of a connection. Every request has it as an extension, in an [`Arc`].
/// A request that another node has forwarded has the original caller instead, and one from a
/// console has the person for whom it acts.
#[derive(Debug)]
pub struct Peer {
    /// The identity in its certificate. For a person at a console, it has the person's role, and a
    /// name that gives both the person and the console.
    pub workload: WorkloadId,
    /// The parts of its certificate that a revocation refers to.
    pub certificate: CertificateFacts,
    pub(super) scope: AccessScope,
    pub(super) person: Option<Person>,
    pub(super) is_revoked: bool,
}

impl Peer {
    /// Returns the caller that the server has authorised, from the extensions of a request.
    pub fn of(extensions: &http::Extensions) -> Result<Arc<Self>, Status> {
        let caller = extensions.get::<Arc<Self>>().cloned();
        caller.ok_or_else(|| Status::unauthenticated("no workload identity"))
    }

    /// Returns the mail that the caller may see and change.
    pub fn scope(&self) -> &AccessScope {
        &self.scope
    }

    /// Returns the person for whom the call is made, if `certificate` is that of a console.
    pub fn person(&self) -> Option<&Person> {
        self.person.as_ref()
    }
}

pub(super) struct PeerConnection {
    stream: TlsStream,
    pub(super) peer: Arc<Peer>,
    outdated: Fuse<oneshot::Receiver<()>>,
    /// Keeps the sender of `outdated` alive, because a stream may outlive its channel.
    _identity: Identity,
}

impl PeerConnection {
    /// Identifies the peer after the handshake. Fails unless it is a workload of our cluster.
    pub(super) fn new(stream: TlsStream, identity: &Identity) -> anyhow::Result<Self> {
        let chain = stream.get_ref().1.peer_certificates().unwrap_or_default();
        let validity = Validity::of_seconds(crate::pem::validity(chain.first().context("no certificate")?)?);
        let (workload, scope, certificate) = peer_certificate(chain)?;
        ensure!(workload.cluster == identity.workload().cluster, "{workload} belongs to another cluster");
        let verdict = identity.revocations().judge(&certificate, validity);
        Ok(Self {
            stream,
            peer: Arc::new(Peer { workload, certificate, scope, person: None, is_revoked: verdict.is_revoked }),
            outdated: verdict.outdated.fuse(),
            _identity: identity.clone(),
        })
    }

    /// Returns the stream while the verdict on the peer holds, and has the task woken when it no
    /// longer does. Writes ask too, because a peer that stops reading can keep us from reading.
    fn stream(&mut self, cx: &mut Context<'_>) -> io::Result<Pin<&mut TlsStream>> {
        if self.outdated.is_terminated() || self.outdated.poll_unpin(cx).is_ready() {
            let change = if self.peer.is_revoked { "reinstated" } else { "revoked" };
            let why = format!("{} was {change}", self.peer.workload);
            return Err(io::Error::new(io::ErrorKind::ConnectionAborted, why));
        }
        Ok(Pin::new(&mut self.stream))
    }
}

impl Connected for PeerConnection {
    type ConnectInfo = Arc<Peer>;
    fn connect_info(&self) -> Arc<Peer> {
        self.peer.clone()
    }
}

impl AsyncRead for PeerConnection {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        self.stream(cx)?.poll_read(cx, buf)
    }
}

impl AsyncWrite for PeerConnection {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        self.stream(cx)?.poll_write(cx, buf)
    }
    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        parts: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.stream(cx)?.poll_write_vectored(cx, parts)
    }
    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }
    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.stream(cx)?.poll_flush(cx)
    }
    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.stream(cx)?.poll_shutdown(cx)
    }
}
