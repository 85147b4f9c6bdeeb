//! The URLs of hooks and witnesses, under the rules of the programs that call them.
use http::Uri;
use std::net::IpAddr;

/// Checks that `url` uses HTTPS, or HTTP to a loopback address, and returns its TCP port.
pub(crate) fn port(url: &str) -> Result<u16, String> {
    const EXPECTED: &str = "write https://host/path, or http://127.0.0.1:port/path for a sidecar";
    // The errors leave the URL out, because it may contain a token.
    let uri: Uri = url.trim().parse().map_err(|e| format!("{e}: {EXPECTED}"))?;
    let authority = uri.authority().ok_or(EXPECTED)?;
    if authority.as_str().contains('@') {
        return Err("must not contain a user name or password".to_owned());
    }
    let address = authority.host().trim_matches(['[', ']']).parse::<IpAddr>();
    let default = match uri.scheme_str() {
        Some("https") => 443,
        Some("http") if address.is_ok_and(|a| a.is_loopback()) => 80,
        _ => return Err(EXPECTED.to_owned()),
    };
    Ok(authority.port_u16().unwrap_or(default))
}
