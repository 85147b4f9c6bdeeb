//! A parser for HAProxy's PROXY protocol, versions 1 and 2, in which a load balancer announces the
//! client's address at the start of a connection.
//!
//! The header precedes TLS and SMTP, so the driver must not read a single byte beyond it. [`parse_header`]
//! therefore asks only for bytes that are certain to belong to the header, which is the reason for
//! having our own parser. Only the source address is used; the destination and any TLVs are
//! skipped.
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

/// The maximum length of a version 1 header in bytes, including CRLF.
pub const MAX_V1_BYTES: usize = 107;
/// The maximum length of a version 2 header that we accept, in bytes. The protocol allows 65551,
/// but addresses and a few TLVs take less than 300.
pub const MAX_V2_BYTES: usize = 4096;

const SIGNATURE_V2: &[u8; 12] = b"\r\n\r\n\0\r\nQUIT\n";
const SIGNATURE_V1: &[u8] = b"PROXY ";
/// The length of the shortest version 1 header: "PROXY UNKNOWN" and CRLF.
const MIN_V1_BYTES: usize = 15;
/// The length of the fixed part of a version 2 header, which precedes the addresses.
const FIXED_V2_BYTES: usize = 16;

/// The client that a PROXY header announces.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ProxySource {
    /// No client address: the connection is the proxy's own (LOCAL), or the proxy does not know the
    /// client (UNKNOWN). The connection's peer address applies.
    Own,
    /// The address of the original client.
    Client(SocketAddr),
}

/// The result of parsing the part of a header that has been read so far.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ParseStatus {
    /// Read this many more bytes (at least one), and call [`parse_header`] again.
    Need(usize),
    /// The header is complete.
    Done(ProxySource),
}

/// The reason why the input is not a valid PROXY header.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Malformed {
    /// The input begins with the signature of neither version.
    #[error("it does not begin with a PROXY header")]
    Missing,
    /// The header exceeds the given limit, in bytes.
    #[error("the PROXY header is longer than {0} bytes")]
    TooLong(usize),
    /// The line of a version 1 header has invalid syntax.
    #[error("the PROXY header is not TCP4, TCP6 or UNKNOWN with two addresses and two ports")]
    Line,
    /// A binary header has a version other than 2, or a command other than LOCAL or PROXY.
    #[error("the PROXY header is of an unknown version or command")]
    Command,
    /// A version 2 header describes something other than TCP over IPv4 or IPv6.
    #[error("the PROXY header is not of a TCP connection over IPv4 or IPv6")]
    Family,
    /// The length field of a version 2 header is too small for its addresses.
    #[error("the PROXY header is shorter than its addresses")]
    Short,
}

/// Parses `head`, the bytes read so far. The caller must not have read more than the earlier calls
/// asked for.
pub fn parse_header(head: &[u8]) -> Result<ParseStatus, Malformed> {
    let begins = |with: &[u8]| head.iter().zip(with).all(|(a, b)| a == b);
    if head.is_empty() {
        return Ok(ParseStatus::Need(SIGNATURE_V2.len()));
    }
    if begins(SIGNATURE_V2) {
        return parse_v2(head);
    }
    if begins(SIGNATURE_V1) {
        return parse_v1(head);
    }
    Err(Malformed::Missing)
}

fn parse_v1(head: &[u8]) -> Result<ParseStatus, Malformed> {
    if head.len() < MIN_V1_BYTES {
        return Ok(ParseStatus::Need(MIN_V1_BYTES - head.len()));
    }
    let end = head.iter().position(|o| matches!(o, b'\r' | b'\n'));
    match end.map(|at| head.split_at(at)) {
        Some((line, b"\r\n")) => {
            parse_v1_line(line.get(SIGNATURE_V1.len()..).unwrap_or_default()).map(ParseStatus::Done)
        }
        Some((line, b"\r")) if line.len() + 2 <= MAX_V1_BYTES => Ok(ParseStatus::Need(1)),
        None if head.len() + 2 <= MAX_V1_BYTES => Ok(ParseStatus::Need(2)),
        Some((_, b"\r")) | None => Err(Malformed::TooLong(MAX_V1_BYTES)),
        Some(_) => Err(Malformed::Line),
    }
}

/// Parses the part of a version 1 header between "PROXY " and CRLF.
fn parse_v1_line(line: &[u8]) -> Result<ProxySource, Malformed> {
    let mut words = line.split(|o| *o == b' ');
    let kind = words.next();
    if kind == Some(b"UNKNOWN".as_slice()) {
        // The specification says to ignore the rest of the line after UNKNOWN.
        return Ok(ProxySource::Own);
    }
    let mut next = || {
        let word = words.next().ok_or(Malformed::Line)?;
        std::str::from_utf8(word).map_err(|_| Malformed::Line)
    };
    let source = next()?;
    let destination = next()?;
    let port = next()?;
    let other = next()?;
    if next().is_ok() {
        return Err(Malformed::Line);
    }
    let address = |text: &str| match kind {
        Some(b"TCP4") => text.parse::<Ipv4Addr>().ok().map(IpAddr::V4),
        Some(b"TCP6") => text.parse::<Ipv6Addr>().ok().map(IpAddr::V6),
        _ => None,
    };
    let (Some(source), Some(_), Some(port), Some(_)) =
        (address(source), address(destination), decimal(port), decimal(other))
    else {
        return Err(Malformed::Line);
    };
    Ok(ProxySource::Client(SocketAddr::new(source, port)))
}

/// Parses a decimal port number. A sign or leading zeros are invalid.
fn decimal(text: &str) -> Option<u16> {
    let plain = text.bytes().all(|o| o.is_ascii_digit()) && (text == "0" || !text.starts_with('0'));
    text.parse().ok().filter(|_| plain)
}

fn parse_v2(head: &[u8]) -> Result<ParseStatus, Malformed> {
    let Some((fixed, rest)) = head.split_first_chunk::<FIXED_V2_BYTES>() else {
        return Ok(ParseStatus::Need(FIXED_V2_BYTES - head.len()));
    };
    let [.., command, family, high, low] = *fixed;
    let length = usize::from(u16::from_be_bytes([high, low]));
    if !matches!(command, 0x20 | 0x21) {
        return Err(Malformed::Command);
    }
    if FIXED_V2_BYTES + length > MAX_V2_BYTES {
        return Err(Malformed::TooLong(MAX_V2_BYTES));
    }
    let Some(payload) = rest.get(..length) else {
        return Ok(ParseStatus::Need(length - rest.len()));
    };
    if command == 0x20 {
        return Ok(ParseStatus::Done(ProxySource::Own));
    }
    // The layout is source address, destination address, source port, destination port, TLVs.
    let client = match family {
        // AF_UNSPEC: the proxy does not know the client's address.
        0x00 => return Ok(ParseStatus::Done(ProxySource::Own)),
        0x11 => payload.first_chunk::<12>().map(|a| {
            let source = Ipv4Addr::new(a[0], a[1], a[2], a[3]);
            SocketAddr::new(source.into(), u16::from_be_bytes([a[8], a[9]]))
        }),
        0x21 => payload.first_chunk::<36>().map(|a| {
            let mut source = [0; 16];
            source.copy_from_slice(&a[..16]);
            let port = u16::from_be_bytes([a[32], a[33]]);
            SocketAddr::new(Ipv6Addr::from(source).into(), port)
        }),
        _ => return Err(Malformed::Family),
    };
    client.map(|c| ParseStatus::Done(ProxySource::Client(c))).ok_or(Malformed::Short)
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests;
