//! The URL of a webhook. Errors never quote it, because it may contain a password.
use crate::yaml::names::stored_domain;
use http::Uri;
use percent_encoding::percent_decode_str;
use std::{net::IpAddr, str::FromStr};

/// Maximum length of a URL, in bytes.
const MAX_URL_BYTES: usize = 2048;
/// What stands in place of a hidden user name and password. Applying it keeps the stored ones.
const HIDDEN_CREDENTIALS: &str = "***";
const MALFORMED: &str = "write https://host/path, or https://user:password@host/path. \
    Percent-encode spaces, non-ASCII characters, \"@\" and \"#\", and in a password also \"/\" and \"?\"";

/// A parsed URL without a user name and password.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WebhookUrl {
    /// Whether the scheme is `https`. Only a loopback address may do without TLS (INV-1).
    pub has_tls: bool,
    /// The host's name or address, without brackets.
    pub host: String,
    /// The TCP port.
    pub port: u16,
    /// The value of the Host field.
    pub authority: String,
    /// The path and the query.
    pub target: String,
}

impl FromStr for WebhookUrl {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        // An "@" would be the end of a password that has an unencoded "/".
        if text.len() > MAX_URL_BYTES || !text.is_ascii() || text.contains(['@', '#']) {
            return Err(MALFORMED);
        }
        let uri = text.parse::<Uri>().map_err(|_| MALFORMED)?;
        let authority = uri.authority().ok_or(MALFORMED)?;
        let host = authority.host().trim_matches(['[', ']']);
        let is_loopback = host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback());
        let (has_tls, default_port) = match uri.scheme_str() {
            Some("https") => (true, 443),
            Some("http") if is_loopback => (false, 80),
            Some("http") => {
                return Err("events contain addresses, so write https://. http:// is only for 127.0.0.1 and [::1]");
            }
            _ => return Err(MALFORMED),
        };
        let port = match authority.port_u16() {
            Some(port @ 1..) => port,
            None if authority.as_str() == authority.host() => default_port,
            _ => return Err(MALFORMED),
        };
        if host.is_empty() {
            return Err(MALFORMED);
        }
        let query = uri.query().map(|query| format!("?{query}"));
        Ok(Self {
            has_tls,
            host: host.to_ascii_lowercase(),
            port,
            authority: authority.to_string(),
            target: format!("{}{}", uri.path(), query.unwrap_or_default()),
        })
    }
}

/// Splits a URL as it is written into its stored form and the decoded "user:password", which is
/// empty if it is hidden.
pub(super) fn split(written: &str) -> Result<(String, Option<String>), &'static str> {
    let (scheme, rest) = written.trim().split_once("://").ok_or(MALFORMED)?;
    let (authority, target) = rest.split_at(rest.find(['/', '?', '#']).unwrap_or(rest.len()));
    let (credentials, server) = match authority.rsplit_once('@') {
        None => (None, authority),
        Some((HIDDEN_CREDENTIALS, server)) => (Some(String::new()), server),
        Some((user_info, server)) => (Some(decode(user_info)?), server),
    };
    let (host, port) = server.split_at(server.rfind(':').unwrap_or(server.len()));
    let host = stored_domain(host).map_err(|_| MALFORMED)?;
    let origin = format!("{scheme}://{host}{port}").to_ascii_lowercase();
    Ok((origin + target, credentials))
}

/// Converts the user information of a URL to the "user:password" of RFC 7617 section 2.
fn decode(user_info: &str) -> Result<String, &'static str> {
    let (user, password) = user_info.split_once(':').unwrap_or((user_info, ""));
    let encoded = format!("{user}:{password}");
    let decoded = percent_decode_str(&encoded).decode_utf8();
    decoded.map(|text| text.into_owned()).map_err(|_| MALFORMED)
}

/// Returns a stored URL with the placeholder for a user name and password.
pub(super) fn with_hidden_credentials(url: &str) -> String {
    url.replacen("://", &format!("://{HIDDEN_CREDENTIALS}@"), 1)
}
