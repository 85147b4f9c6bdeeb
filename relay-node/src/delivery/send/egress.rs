//! The origin of outbound connections: the source address, the EHLO name and an optional SOCKS5
//! proxy.
use super::connect::describe_connect_error;
use crate::{
    queue::lease::HopFailure,
    resolve::{Egress, Hop},
};
use sealane_types::classifier::Stage;
use sealane_wire::v1;
use std::{
    io,
    net::{IpAddr, SocketAddr},
    sync::Arc,
};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpSocket, TcpStream},
};

/// Converts the policy's egress settings to their parsed form.
pub(crate) fn of_policy(e: &v1::Egress) -> Arc<Egress> {
    // The values were validated when the policy was applied, so only an unset field fails to parse.
    Arc::new(Egress {
        address: e.address.parse().ok(),
        hostname: (!e.hostname.is_empty()).then(|| e.hostname.clone()),
        proxy: e.proxy.parse().ok(),
    })
}

/// Returns a TCP socket that is bound to the source address `from`.
pub(crate) fn socket(from: IpAddr) -> io::Result<TcpSocket> {
    let socket = match from {
        IpAddr::V4(_) => TcpSocket::new_v4(),
        IpAddr::V6(_) => TcpSocket::new_v6(),
    }?;
    socket.bind(SocketAddr::new(from, 0))?;
    Ok(socket)
}

/// Returns a temporary failure (4.3.5) for a local problem of this relay. It says nothing about the
/// destination, and another relay may succeed.
fn here(text: String) -> HopFailure {
    HopFailure::own((4, 3, 5), text)
}

/// Returns the failure for a proxy that makes no connection, which all mail through it would meet.
fn proxy_failed(text: String) -> HopFailure {
    HopFailure { stage: Stage::Connect, ..here(text) }
}

/// Returns the end of a text about a host that stays silent, because its source may be at fault instead.
pub(crate) fn suffix(hop: &Hop) -> String {
    match hop.egress.as_deref().map(|e| (e.proxy, e.address)) {
        Some((Some(proxy), _)) => format!(" through the proxy {proxy}"),
        Some((None, Some(address))) => format!(" from the address {address}"),
        Some((None, None)) | None => String::new(),
    }
}

/// Opens a TCP connection to the hop at `to`, from its source address or through its proxy.
///
/// # Cancel safety
/// Cancelling drops the connection.
pub(crate) async fn dial(hop: &Hop, to: SocketAddr) -> Result<TcpStream, HopFailure> {
    let failed = |e: io::Error| HopFailure {
        timed_out: e.kind() == io::ErrorKind::TimedOut,
        ..HopFailure::own((4, 4, 1), describe_connect_error(&e))
    };
    let egress = hop.egress.as_deref();
    if let Some(proxy) = egress.and_then(|e| e.proxy) {
        let stream = TcpStream::connect(proxy).await.map_err(|e| {
            let why = describe_connect_error(&e);
            proxy_failed(format!("the proxy {proxy} cannot be reached: {why}"))
        })?;
        return through(stream, proxy, to).await;
    }
    let Some(address) = egress.and_then(|e| e.address) else {
        return TcpStream::connect(to).await.map_err(failed);
    };
    if address.is_ipv4() != to.is_ipv4() {
        let text = format!("{address}, where this mail has to come from, cannot reach it");
        return Err(HopFailure::own((4, 4, 4), text));
    }
    let without = |_| here(format!("relay node without the address {address}"));
    socket(address).map_err(without)?.connect(to).await.map_err(failed)
}

/// Performs a SOCKS5 CONNECT without authentication (RFC 1928). The proxy is given an IP address,
/// so it resolves no name.
async fn through(mut stream: TcpStream, proxy: SocketAddr, to: SocketAddr) -> Result<TcpStream, HopFailure> {
    let refused = |text: &str| proxy_failed(format!("the proxy {proxy} {text}"));
    let broken = |_| refused("hung up");
    stream.write_all(&[5, 1, 0]).await.map_err(broken)?;
    let mut method = [0; 2];
    stream.read_exact(&mut method).await.map_err(broken)?;
    if method != [5, 0] {
        return Err(refused("speaks no SOCKS5, or wants a login"));
    }
    let mut request = vec![5, 1, 0];
    match to.ip() {
        IpAddr::V4(ip) => {
            request.push(1);
            request.extend(ip.octets());
        }
        IpAddr::V6(ip) => {
            request.push(4);
            request.extend(ip.octets());
        }
    }
    request.extend(to.port().to_be_bytes());
    stream.write_all(&request).await.map_err(broken)?;
    let mut reply = [0; 4];
    stream.read_exact(&mut reply).await.map_err(broken)?;
    match reply[1] {
        0 => {}
        3 | 4 | 6 => return Err(HopFailure::own((4, 4, 1), "host unreachable")),
        5 => return Err(HopFailure::own((4, 4, 1), "connection refused")),
        other => return Err(refused(&format!("does not connect: SOCKS5 reply {other}"))),
    }
    // Read and discard the proxy's bound address and port.
    let length = match reply[3] {
        1 => 4,
        4 => 16,
        _ => stream.read_u8().await.map_err(broken)?.into(),
    };
    let mut used = vec![0; length + 2];
    stream.read_exact(&mut used).await.map_err(broken)?;
    Ok(stream)
}
