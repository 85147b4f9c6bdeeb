//! The URLs of hooks, witnesses and time-stamping authorities, under the rules of the programs that call them.
use http::Uri;
use std::net::IpAddr;

/// Checks that `url` uses HTTPS, or HTTP to a loopback address, and returns its TCP port.
pub(crate) fn port(url: &str) -> Result<u16, String> {
    const EXPECTED: &str = "write https://host/path, or http://127.0.0.1:port/path for a sidecar";
    let is_loopback = |host: &str| host.parse::<IpAddr>().is_ok_and(|a| a.is_loopback());
    checked_port(url, EXPECTED, is_loopback)
}

/// Checks that `url` uses HTTPS or HTTP, and returns its TCP port.
pub(crate) fn port_with_any_scheme(url: &str) -> Result<u16, String> {
    checked_port(url, "write http://host/path or https://host/path", |_| true)
}

fn checked_port(
    url: &str,
    expected: &str,
    allows_http: impl Fn(&str) -> bool,
) -> Result<u16, String> {
    // The errors leave the URL out, because it may contain a token.
    let uri: Uri = url.trim().parse().map_err(|e| format!("{e}: {expected}"))?;
    let authority = uri.authority().ok_or(expected)?;
    if authority.as_str().contains('@') {
        return Err("must not contain a user name or password".to_owned());
    }
    let host = authority.host().trim_matches(['[', ']']);
    let default = match uri.scheme_str() {
        Some("https") => 443,
        Some("http") if allows_http(host) => 80,
        _ => return Err(expected.to_owned()),
    };
    Ok(authority.port_u16().unwrap_or(default))
}
