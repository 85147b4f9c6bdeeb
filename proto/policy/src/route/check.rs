//! Validation of routes, shared by the YAML and gRPC paths.
use crate::{
    destination::check_limits,
    document::{FieldError, err, name_is_domain},
};
use http::{Uri, uri::Scheme};
use sealane_records::v1::{self, oauth_client::Grant};
use sealane_types::DomainName;

/// The maximum number of entries in a list, which is also the number of MX hosts that are tried.
pub(super) const MAX_ENTRIES: usize = 10;
/// Maximum bytes of a route's user name or password, so that both fit in one AUTH line (RFC 4954
/// section 4).
const MAX_LOGIN_BYTES: usize = 1024;
/// The maximum length of a field of an OAuth client, in bytes. Refresh tokens can take several KiB.
const MAX_OAUTH_BYTES: usize = 8192;
/// The maximum length of a socket's path on Linux, in bytes: `sun_path` without its final NUL.
const MAX_SOCKET_BYTES: usize = 107;

/// Validates a route with all its entries.
pub(crate) fn check(route: &v1::Route) -> Result<(), FieldError> {
    if route.entries().count() > MAX_ENTRIES {
        return err("route", format!("has more than {MAX_ENTRIES} entries"));
    }
    if route.fallbacks.iter().any(|r| !r.fallbacks.is_empty()) {
        return err("route", "has a list inside a list");
    }
    route.entries().try_for_each(entry)
}

fn entry(r: &v1::Route) -> Result<(), FieldError> {
    let has_host_fields = !r.host.is_empty()
        || r.port != 0
        || r.implicit_tls
        || r.smtps_relay
        || r.lmtp
        || r.login.is_some()
        || r.to_tenant
        || r.client_certificate.is_some();
    match (r.mx, r.socket.as_str()) {
        (false, "") => host(r),
        (true, "") if !has_host_fields && r.limits.is_none() && r.seal.is_empty() => Ok(()),
        (true, _) => err("route", "mx takes no other fields"),
        (false, _) if has_host_fields => err("route.socket", "takes no host, port, TLS or login"),
        (false, path) => socket(path).or_else(|why| err("route.socket", why)),
    }?;
    for (field, name) in [("route.clientCertificate", r.client_certificate()), ("route.seal", &r.seal)] {
        if !name.is_empty() {
            name_is_domain(field, name)?;
        }
    }
    let checked = r.limits.as_ref().map_or(Ok(()), check_limits);
    checked.map_err(|e| FieldError { field: format!("route.{}", e.field), ..e })
}

/// Checks the path of a Unix socket that a policy names.
pub(crate) fn socket(path: &str) -> Result<(), String> {
    // The path is quoted in bounces and delivery statements, as one word of ASCII.
    if !path.starts_with('/') || !path.bytes().all(|b| b.is_ascii_graphic()) {
        let hint = "write an absolute path in ASCII without spaces, such as /run/dovecot/lmtp";
        return Err(format!("{path:?}: {hint}"));
    }
    if path.len() > MAX_SOCKET_BYTES {
        return Err(format!("is longer than {MAX_SOCKET_BYTES} bytes"));
    }
    Ok(())
}

fn host(r: &v1::Route) -> Result<(), FieldError> {
    let literal = r.host.parse::<std::net::IpAddr>().is_ok();
    if !literal && DomainName::parse(&r.host).is_err() {
        return err(
            "route.host",
            format!(
                "{:?} is neither a host name nor an address{}",
                r.host,
                if r.host.contains(':') { ": write host and port apart" } else { "" }
            ),
        );
    }
    if r.port > u32::from(u16::MAX) {
        return err("route.port", format!("{} is above 65535", r.port));
    }
    if r.lmtp {
        lmtp(r)?;
    }
    if r.smtps_relay {
        relays(r)?;
    }
    r.login.as_ref().map_or(Ok(()), login)
}

/// Validates a route with `smtpsRelay`, which uses a partner's dedicated implicit-TLS port.
fn relays(r: &v1::Route) -> Result<(), FieldError> {
    if r.port == 0 {
        return err("route.port", "is missing: no port is registered for smtpsRelay, so ask the partner for it");
    }
    if !r.implicit_tls {
        return err("route.implicitTls", "has to be true with smtpsRelay");
    }
    if r.login.is_some() {
        return err("route.login", "does not go with smtpsRelay: the certificate says who we are");
    }
    Ok(())
}

fn lmtp(r: &v1::Route) -> Result<(), FieldError> {
    if r.port == 25 {
        let why = "LMTP must not be used on port 25 (RFC 2033): the usual port is 24";
        return err("route.port", why);
    }
    if r.smtps_relay {
        return err("route.lmtp", "does not go with smtpsRelay");
    }
    Ok(())
}

/// Validates a route's login. An empty secret means "keep the stored one".
fn login(l: &v1::RouteLogin) -> Result<(), FieldError> {
    if l.username.is_empty() {
        return err("route.login.username", "is missing");
    }
    one_line("route.login.username", &l.username, MAX_LOGIN_BYTES)?;
    one_line("route.login.password", &l.password, MAX_LOGIN_BYTES)?;
    match &l.oauth {
        Some(_) if !l.password.is_empty() => err("route.login.password", "give either password or oauth"),
        Some(client) => oauth(client),
        None => Ok(()),
    }
}

fn oauth(client: &v1::OauthClient) -> Result<(), FieldError> {
    let field = |name| format!("route.login.oauth.{name}");
    for (name, text) in [
        ("tokenUrl", client.token_url.as_str()),
        ("clientId", &client.client_id),
        ("clientSecret", client.client_secret()),
        ("scope", &client.scope),
        ("refreshToken", &client.refresh_token),
    ] {
        one_line(&field(name), text, MAX_OAUTH_BYTES)?;
    }
    if !client.token_url.parse().is_ok_and(is_https) {
        let hint = "write https://host/path, without a user name or password";
        return err(&field("tokenUrl"), hint);
    }
    if client.client_id.is_empty() {
        return err(&field("clientId"), "is missing");
    }
    match Grant::try_from(client.grant) {
        Ok(Grant::ClientCredentials) if !client.refresh_token.is_empty() => {
            err(&field("refreshToken"), "needs grant: refreshToken")
        }
        Ok(_) => Ok(()),
        Err(_) => err(&field("grant"), "is unknown"),
    }
}

/// Whether a URL has the scheme https, and an authority of only a host and perhaps a valid port.
fn is_https(url: Uri) -> bool {
    let is_plain = url.authority().is_some_and(|a| {
        let port = a.port_u16().map(|port| format!(":{port}"));
        !a.host().is_empty() && a.as_str() == [a.host(), &port.unwrap_or_default()].concat()
    });
    is_plain && url.scheme() == Some(&Scheme::HTTPS)
}

/// Checks that a text is one line of at most `max` bytes. The error never quotes it.
fn one_line(field: &str, text: &str, max: usize) -> Result<(), FieldError> {
    if text.chars().any(char::is_control) {
        return err(field, "has a control character in it, such as a line end");
    }
    if text.len() > max {
        return err(field, format!("is longer than {max} bytes"));
    }
    Ok(())
}
