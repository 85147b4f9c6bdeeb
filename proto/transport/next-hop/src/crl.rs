//! Downloads a CRL from an address that a certificate names (RFC 5280 section 4.2.1.13).
use crate::{Resolver, sts::WebClient};
use http_body_util::Full;
use hyper::{
    Request, Response, StatusCode, Uri,
    body::Bytes,
    header::{HOST, LOCATION},
};
use sealane_runtime::https::{Body, Route, Server};
use std::net::IpAddr;
use url::Url;

/// The maximum size of a CRL, in bytes. That is about 300,000 entries.
const MAX_CRL_BYTES: usize = 16 << 20;
const MAX_REDIRECTS: usize = 2;

/// Returns the target of a redirect from `url`, which may be relative (RFC 9110 section 10.2.2).
fn redirected(url: &str, location: &str) -> Result<String, String> {
    let target = Url::parse(url).and_then(|base| base.join(location));
    target.map(String::from).map_err(|_| "the server redirects to an invalid address".to_owned())
}

impl Resolver {
    /// Returns the file at `url`, or why there is none. Only the `private_hosts` may have a private address. The
    /// caller sets the deadline.
    pub async fn download_crl(&self, web: &WebClient, url: &str, private_hosts: &[String]) -> Result<Bytes, String> {
        let mut url = url.to_owned();
        for _ in 0..=MAX_REDIRECTS {
            let (head, body) = self.request_crl(web, &url, private_hosts).await?.into_parts();
            let location = head.headers.get(LOCATION).and_then(|value| value.to_str().ok());
            match location.filter(|_| head.status.is_redirection()) {
                Some(next) => url = redirected(&url, next)?,
                None if head.status != StatusCode::OK => {
                    return Err(format!("the server returned status {}", head.status));
                }
                None => {
                    return body
                        .map_err(|_| format!("the file is incomplete, or larger than {} MiB", MAX_CRL_BYTES >> 20));
                }
            }
        }
        Err("the server redirects too often".to_owned())
    }

    async fn request_crl(
        &self,
        web: &WebClient,
        url: &str,
        private_hosts: &[String],
    ) -> Result<Response<Body>, String> {
        let invalid = || "the address is not of the form http://host/path".to_owned();
        let uri: Uri = url.parse().map_err(|_| invalid())?;
        let is_tls = match uri.scheme_str().map(str::to_ascii_lowercase).as_deref() {
            Some("https") => true,
            Some("http") => false,
            _ => return Err(invalid()),
        };
        let authority = uri.authority().ok_or_else(invalid)?;
        let host = authority.host().trim_matches(['[', ']']).to_ascii_lowercase();
        let is_configured = private_hosts.contains(&host);
        let addresses = &match host.parse::<IpAddr>() {
            Ok(address) => vec![address],
            Err(_) if is_configured => Vec::new(),
            Err(_) => self.host_addresses(&host).await.map_err(|_| format!("DNS gives no address for {host}"))?,
        };
        let allow_private = web.guard.allow_private;
        let route = match (is_configured, is_tls) {
            (true, true) => Route::Configured,
            (true, false) => Route::ConfiguredPlain,
            (false, true) => Route::Published { addresses, allow_private },
            (false, false) => Route::PublishedPlain { addresses, allow_private },
        };
        let port = uri.port_u16().unwrap_or(if is_tls { 443 } else { 80 });
        let request =
            Request::get(uri.path_and_query().map_or("/", |path| path.as_str())).header(HOST, authority.as_str());
        let request = request.body(Full::default()).map_err(|_| invalid())?;
        let server = Server { host: &host, port, route };
        web.https.send(server, request, MAX_CRL_BYTES).await.map_err(|error| match error {
            sealane_runtime::https::Error::NoAddress => {
                format!("{host} has a private address: add it to encrypt.learn.privateHosts if you trust it")
            }
            other => other.to_string(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_redirect_may_be_relative() {
        for (location, expected) in [
            ("/new/ca.crl", "http://ca.example:81/new/ca.crl"),
            ("../ca 2.crl?v=2", "http://ca.example:81/ca%202.crl?v=2"),
            ("//cdn.example/ca.crl", "http://cdn.example/ca.crl"),
            ("https://cdn.example/ca.crl", "https://cdn.example/ca.crl"),
        ] {
            assert_eq!(redirected("http://ca.example:81/old/ca.crl", location).as_deref(), Ok(expected));
        }
    }
}
