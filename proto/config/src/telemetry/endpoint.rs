//! The URL of a collector.
use std::{fmt, net::IpAddr, str::FromStr};

/// The scheme, host, port and path of a collector's URL. OTLP ignores all other parts, so a
/// password or a query never reaches the log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Endpoint {
    /// Whether the scheme is `https`.
    pub is_tls: bool,
    /// A name or an address. An IPv6 address has its brackets.
    host: String,
    port: Option<u16>,
    /// The path, which begins with a slash.
    pub path: String,
}

/// The text is no URL of a collector. The error does not quote it, because it may hold a password.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("write it as https://host:4317, or as http://host:4317 for a collector without TLS")]
pub struct InvalidEndpoint;

impl FromStr for Endpoint {
    type Err = InvalidEndpoint;

    fn from_str(text: &str) -> Result<Self, InvalidEndpoint> {
        let uri: http::Uri = text.trim().parse().map_err(|_| InvalidEndpoint)?;
        let is_tls = match uri.scheme_str() {
            Some("https") => true,
            Some("http") => false,
            _ => return Err(InvalidEndpoint),
        };
        let authority = uri.authority().ok_or(InvalidEndpoint)?;
        let host = authority.host();
        let port = authority.port_u16();
        // `Uri` reports an invalid port as absent.
        let has_no_port = authority.as_str().trim_end_matches(':').ends_with(host);
        if host.is_empty() || (port.is_none() && !has_no_port) {
            return Err(InvalidEndpoint);
        }
        Ok(Self { is_tls, host: host.to_ascii_lowercase(), port, path: uri.path().to_owned() })
    }
}

impl Endpoint {
    /// Whether telemetry for this collector leaves the machine without TLS.
    pub fn is_exposed(&self) -> bool {
        let address = self.host().parse::<IpAddr>();
        let is_loopback = self.host == "localhost" || address.is_ok_and(|ip| ip.to_canonical().is_loopback());
        !self.is_tls && !is_loopback
    }

    /// Returns the name or address, without brackets.
    pub fn host(&self) -> &str {
        self.host.trim_matches(['[', ']'])
    }

    /// Returns the port in the URL, or that of its scheme.
    pub fn port(&self) -> u16 {
        self.port.unwrap_or(if self.is_tls { 443 } else { 80 })
    }

    /// Returns the value of the Host field.
    pub fn authority(&self) -> String {
        match self.port {
            Some(port) => format!("{}:{port}", self.host),
            None => self.host.clone(),
        }
    }

    /// Returns `host:port`, for a socket.
    pub fn socket_address(&self) -> String {
        format!("{}:{}", self.host, self.port())
    }

    /// Appends `relative` to the path.
    pub fn join(mut self, relative: &str) -> Self {
        self.path = format!("{}/{relative}", self.path.trim_end_matches('/'));
        self
    }
}

impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let scheme = if self.is_tls { "https" } else { "http" };
        write!(f, "{scheme}://{}{}", self.authority(), self.path)
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    #[test]
    fn a_url_keeps_only_its_scheme_host_port_and_path() {
        for (text, shown, address) in [
            ("http://c:4317", "http://c:4317/", "c:4317"),
            ("HTTPS://C.example/a\r\n", "https://c.example/a", "c.example:443"),
            ("http://[::1]", "http://[::1]/", "[::1]:80"),
            ("https://u:secret@c/?key=secret", "https://c/", "c:443"),
        ] {
            let endpoint: Endpoint = text.parse().unwrap();
            assert_eq!(endpoint.to_string(), shown);
            assert_eq!(endpoint.socket_address(), address);
        }
        for bad in ["", "c", "c:4317", "ftp://c", "http://", "http://:1", "http://c:70000"] {
            assert_eq!(bad.parse::<Endpoint>(), Err(InvalidEndpoint), "{bad}");
        }
    }

    #[test]
    fn only_plain_text_beyond_loopback_is_exposed() {
        for (text, is_exposed) in [
            ("https://c.example", false),
            ("http://LOCALHOST:4317", false),
            ("http://127.0.0.2:4317", false),
            ("http://[::1]:4317", false),
            ("http://localhost.example", true),
            ("http://192.0.2.1:4317", true),
        ] {
            assert_eq!(text.parse::<Endpoint>().unwrap().is_exposed(), is_exposed, "{text}");
        }
    }
}
