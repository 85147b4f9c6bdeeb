//! The public address of an HTTPS server.
use crate::DomainName;
use std::{fmt, net::Ipv6Addr, num::NonZeroU16, str::FromStr};

/// An https URL of a host and an optional port, in lower case and without a slash at its end.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BaseUrl {
    /// A name or an IPv4 address, or an IPv6 address in brackets.
    host: String,
    port: Option<NonZeroU16>,
}

impl BaseUrl {
    /// Returns the name or the address of the server, without brackets.
    pub fn host(&self) -> &str {
        self.host.trim_matches(['[', ']'])
    }
}

impl FromStr for BaseUrl {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let wrong = || {
            format!(
                "{text:?}: write https://, a host name in ASCII and no path, such as \
                 https://mail.example.org or https://mail.example.org:8443"
            )
        };
        let lower = text.trim().to_ascii_lowercase();
        let authority = lower.strip_prefix("https://").ok_or_else(wrong)?;
        let authority = authority.strip_suffix('/').unwrap_or(authority);
        let (host, port) = match authority.rsplit_once(':') {
            Some((host, port)) if !authority.ends_with(']') => {
                (host, Some(port.parse::<NonZeroU16>().map_err(|_| wrong())?))
            }
            _ => (authority, None),
        };
        let host = host.strip_suffix('.').unwrap_or(host);
        let is_valid = match host.strip_prefix('[').and_then(|h| h.strip_suffix(']')) {
            Some(address) => address.parse::<Ipv6Addr>().is_ok(),
            None => host.is_ascii() && DomainName::parse(host).is_ok(),
        };
        if !is_valid {
            return Err(wrong());
        }
        let host = host.to_owned();
        Ok(Self { host, port })
    }
}

impl fmt::Display for BaseUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "https://{}", self.host)?;
        self.port.map_or(Ok(()), |port| write!(f, ":{port}"))
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    #[test]
    fn a_base_url_is_https_with_a_host_and_nothing_else() {
        for (text, expected, host) in [
            ("HTTPS://Mail.Example./", "https://mail.example", "mail.example"),
            ("https://127.0.0.1:2443", "https://127.0.0.1:2443", "127.0.0.1"),
            ("https://[::1]", "https://[::1]", "::1"),
            ("https://[::1]:8443/", "https://[::1]:8443", "::1"),
        ] {
            let url: BaseUrl = text.parse().unwrap();
            assert_eq!((url.to_string().as_str(), url.host()), (expected, host));
        }
        for bad in [
            "mail.example",
            "http://mail.example",
            "https://",
            "https://mail.example/pickup",
            "https://mail.example?a",
            "https://ann@mail.example",
            "https://mail.example:0",
            "https://mail.example:",
        ] {
            assert!(bad.parse::<BaseUrl>().is_err(), "{bad}");
        }
    }
}
