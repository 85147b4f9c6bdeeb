//! The URL of a service that the operator has configured, such as a hook or a witness.
use http::Uri;
use std::net::IpAddr;

/// A parsed `https` or `http` URL. It has no `Debug` of its path and query, which may hold a token.
#[derive(Clone, PartialEq, Eq)]
pub struct ServiceUrl {
    /// Whether the scheme is `https`.
    pub is_tls: bool,
    /// A name, or an address without brackets.
    pub host: String,
    /// The port in the URL, or that of its scheme.
    pub port: u16,
    /// The host and port as written, for the Host field and for messages.
    pub authority: String,
    /// The path, which begins with a slash.
    pub path: String,
    query: Option<String>,
}

impl std::fmt::Debug for ServiceUrl {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "ServiceUrl({})", self.authority)
    }
}

impl ServiceUrl {
    /// Parses a URL with either scheme. No error quotes it.
    pub fn parse(text: &str) -> Result<Self, &'static str> {
        const EXPECTED: &str = "write https://host/path, or http://host/path";
        let uri = text.trim().parse::<Uri>().map_err(|_| EXPECTED)?;
        let authority = uri.authority().ok_or(EXPECTED)?;
        if authority.as_str().contains('@') {
            return Err("must not contain a user name or password");
        }
        let (is_tls, port) = match uri.scheme_str() {
            Some("https") => (true, 443),
            Some("http") => (false, 80),
            _ => return Err(EXPECTED),
        };
        Ok(Self {
            is_tls,
            host: authority.host().trim_matches(['[', ']']).to_owned(),
            port: authority.port_u16().unwrap_or(port),
            authority: authority.to_string(),
            path: uri.path().to_owned(),
            query: uri.query().map(str::to_owned),
        })
    }

    /// Parses a URL whose requests must not cross the network in clear (INV-1).
    pub fn confidential(text: &str) -> Result<Self, &'static str> {
        let url = Self::parse(text)?;
        if !url.is_tls && !url.host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback()) {
            return Err("requests would go there in clear: write https, or the address of this machine, 127.0.0.1");
        }
        Ok(url)
    }

    /// Returns the request target: the path with its query.
    pub fn target(&self) -> String {
        match &self.query {
            Some(query) => format!("{}?{query}", self.path),
            None => self.path.clone(),
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    #[test]
    fn plain_http_is_confidential_only_to_a_loopback_address() {
        for (text, host, port, target) in [
            ("http://127.0.0.1:11333/v2", "127.0.0.1", 11333, "/v2"),
            ("http://[::1]:8318?k=1", "::1", 8318, "/?k=1"),
            (" https://a.example/a/?b \n", "a.example", 443, "/a/?b"),
        ] {
            let url = ServiceUrl::confidential(text).unwrap();
            assert_eq!((&*url.host, url.port, &*url.target()), (host, port, target));
        }
        for (text, expected) in [
            ("http://192.0.2.1/x", "in clear"),
            ("http://localhost/x", "in clear"),
            ("ftp://127.0.0.1/", "write https"),
            ("127.0.0.1:11333", "write https"),
            ("https://a:b@a.example/", "password"),
            ("", "write https"),
        ] {
            let error = ServiceUrl::confidential(text).unwrap_err();
            assert!(error.contains(expected), "{text}: {error}");
        }
        assert_eq!(ServiceUrl::parse("http://a.example").unwrap().port, 80);
    }
}
