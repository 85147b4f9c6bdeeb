//! Reads the PROXY header of a trusted load balancer at the start of a connection, without
//! consuming any byte after it.
use sealane_smtp::proxy::{Malformed, ParseStatus, ProxySource, parse_header};
use std::{io, net::SocketAddr, time::Duration};
use tokio::{
    io::{AsyncRead, AsyncReadExt},
    time::timeout,
};

/// The timeout for the whole PROXY header. A proxy sends it right after connecting.
const HEADER_TIMEOUT: Duration = Duration::from_secs(5);

/// The reason why the client's address could not be read.
#[derive(Debug, thiserror::Error)]
pub(super) enum NoClient {
    /// The connection was closed before any data, as in a health check.
    #[error("closed without a word")]
    Silent,
    /// The connection failed, or ended within the header.
    #[error("{0}")]
    Io(#[from] io::Error),
    /// The header did not come in time.
    #[error("no PROXY header in time")]
    Slow,
    /// The data is not a valid PROXY header.
    #[error("{0}")]
    Malformed(#[from] Malformed),
}

/// Reads the PROXY header and returns the client's address. If the header announces none, returns
/// `own`, the proxy's address.
pub(super) async fn client(tcp: &mut (impl AsyncRead + Unpin), own: SocketAddr) -> Result<SocketAddr, NoClient> {
    let announced = timeout(HEADER_TIMEOUT, header(tcp)).await;
    match announced.map_err(|_| NoClient::Slow)?? {
        ProxySource::Own => Ok(own),
        ProxySource::Client(client) => Ok(client),
    }
}

async fn header(tcp: &mut (impl AsyncRead + Unpin)) -> Result<ProxySource, NoClient> {
    let mut head = Vec::with_capacity(128);
    loop {
        let more = match parse_header(&head)? {
            ParseStatus::Done(announced) => return Ok(announced),
            ParseStatus::Need(more) => more,
        };
        let known = head.len();
        head.resize(known + more, 0);
        let came = tcp.read(&mut head[known..]).await;
        if known == 0 && matches!(came, Ok(0) | Err(_)) {
            return Err(NoClient::Silent);
        }
        let came = came?;
        if came == 0 {
            return Err(io::Error::from(io::ErrorKind::UnexpectedEof).into());
        }
        head.truncate(known + came);
    }
}
