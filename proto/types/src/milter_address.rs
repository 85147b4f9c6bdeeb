//! The socket of a milter, as Postfix and Sendmail write it.
use std::{
    fmt,
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr},
    path::PathBuf,
    str::FromStr,
};

/// The longest path of a Unix socket, in bytes (`sun_path` in unix(7), without its NUL).
const MAX_PATH_BYTES: usize = 107;
const EXPECTED: &str = "write unix:/path or inet:127.0.0.1:PORT for a milter";

/// A socket on this machine. The milter protocol has no TLS, so no other is allowed (INV-1).
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum MilterAddress {
    /// `unix:/path` or `local:/path`.
    Unix(PathBuf),
    /// `inet:HOST:PORT` or `inet:PORT@HOST`, where HOST is a loopback address or `localhost`.
    Loopback(SocketAddr),
}

impl FromStr for MilterAddress {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (family, rest) = text.trim().split_once(':').ok_or(EXPECTED)?;
        match family.to_ascii_lowercase().as_str() {
            "unix" | "local" => unix(rest),
            "inet" => loopback(rest, Ipv4Addr::LOCALHOST.into()),
            "inet6" => loopback(rest, Ipv6Addr::LOCALHOST.into()),
            _ => Err(EXPECTED.to_owned()),
        }
    }
}

fn unix(path: &str) -> Result<MilterAddress, String> {
    if !path.starts_with('/') || path.contains('\0') {
        return Err(format!("{path:?}: write the socket's absolute path"));
    }
    if path.len() > MAX_PATH_BYTES {
        return Err(format!("{path:?}: the path of a socket has at most {MAX_PATH_BYTES} bytes"));
    }
    Ok(MilterAddress::Unix(path.into()))
}

fn loopback(text: &str, localhost: IpAddr) -> Result<MilterAddress, String> {
    let sendmail = text.split_once('@').map(|(port, host)| (host, port));
    let (host, port) = sendmail.or(text.rsplit_once(':')).ok_or(EXPECTED)?;
    let port = port.parse().ok().filter(|port| *port > 0).ok_or(EXPECTED)?;
    // The name is not resolved, so that DNS cannot send mail to another machine.
    let ip = if host.trim_end_matches('.').eq_ignore_ascii_case("localhost") {
        Some(localhost)
    } else {
        host.trim_matches(['[', ']']).parse().ok()
    };
    match ip.filter(IpAddr::is_loopback) {
        Some(ip) => Ok(MilterAddress::Loopback(SocketAddr::new(ip, port))),
        None => Err(format!(
            "{host:?}: mail would go there in the clear: run the milter on this machine or as a \
             sidecar, and write inet:127.0.0.1:{port}"
        )),
    }
}

impl fmt::Display for MilterAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unix(path) => write!(f, "unix:{}", path.display()),
            Self::Loopback(address) => write!(f, "inet:{address}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn canonical(text: &str) -> Result<String, String> {
        text.parse::<MilterAddress>().map(|a| a.to_string())
    }

    #[test]
    fn the_spellings_of_postfix_and_sendmail_are_understood() {
        for (text, expected) in [
            ("unix:/run/a.sock", "unix:/run/a.sock"),
            (" local:/run/a.sock\r\n", "unix:/run/a.sock"),
            ("inet:127.0.0.2:8891", "inet:127.0.0.2:8891"),
            ("INET:Localhost:8891", "inet:127.0.0.1:8891"),
            ("inet:8891@localhost", "inet:127.0.0.1:8891"),
            ("inet:[::1]:8891", "inet:[::1]:8891"),
            ("inet6:8891@localhost", "inet:[::1]:8891"),
        ] {
            assert_eq!(canonical(text).as_deref(), Ok(expected));
        }
    }

    #[test]
    fn only_a_socket_on_this_machine_is_accepted() {
        let long = format!("unix:/{}", "x".repeat(MAX_PATH_BYTES));
        for (text, expected) in [
            ("inet:192.0.2.1:8891", "in the clear"),
            ("inet:8891@filter.example", "in the clear"),
            ("inet:0.0.0.0:8891", "in the clear"),
            ("inet:8891", EXPECTED),
            ("inet:127.0.0.1:0", EXPECTED),
            ("http://127.0.0.1:8891", EXPECTED),
            ("/run/a.sock", EXPECTED),
            ("unix:opendkim/opendkim.sock", "absolute"),
            (&long, "at most 107"),
        ] {
            let result = canonical(text);
            assert!(result.is_err_and(|e| e.contains(expected)), "{text}");
        }
    }
}
