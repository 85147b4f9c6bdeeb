//! The checks of every request, and the header fields of every response.
use super::{Console, Site};
use crate::page::StatusPage;
use axum::{
    extract::{Request, State},
    middleware::Next,
    response::{IntoResponse, Response},
};
use http::{
    HeaderMap, HeaderValue, StatusCode,
    header::{CACHE_CONTROL, HOST, ORIGIN, SET_COOKIE, STRICT_TRANSPORT_SECURITY},
    uri::Authority,
};
use std::{sync::Arc, time::Duration};
use tokio::time::timeout;

/// Timeout from a request's header to that of its response. It includes reading the body.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(60);

const SECURITY_HEADERS: [(&str, &str); 7] = [
    (
        "content-security-policy",
        "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; \
         connect-src 'self'; form-action 'self'; base-uri 'none'; frame-ancestors 'none'",
    ),
    ("x-content-type-options", "nosniff"),
    ("x-frame-options", "DENY"),
    // URLs hold mail addresses. With `no-referrer`, a browser would send "Origin: null" to us.
    ("referrer-policy", "same-origin"),
    ("cross-origin-opener-policy", "same-origin"),
    ("cross-origin-resource-policy", "same-origin"),
    ("permissions-policy", "camera=(), microphone=(), geolocation=()"),
];

pub(super) async fn guard(State(console): State<Arc<Console>>, request: Request, next: Next) -> Response {
    let refused = refusal(&console.site, &request);
    let mut response = match refused {
        Some(page) => page.into_response(),
        None => match timeout(REQUEST_TIMEOUT, next.run(request)).await {
            Ok(response) => response,
            Err(_) => StatusPage::timed_out().into_response(),
        },
    };
    if let Some(page) = response.extensions_mut().remove::<StatusPage>() {
        let mut rendered = page.in_layout(None);
        for cookie in response.headers().get_all(SET_COOKIE) {
            rendered.headers_mut().append(SET_COOKIE, cookie.clone());
        }
        response = rendered;
    }
    let headers = response.headers_mut();
    for (name, value) in SECURITY_HEADERS {
        headers.insert(name, HeaderValue::from_static(value));
    }
    if !headers.contains_key(CACHE_CONTROL) {
        headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    }
    if console.site.is_https {
        let one_year = HeaderValue::from_static("max-age=31536000");
        headers.insert(STRICT_TRANSPORT_SECURITY, one_year);
    }
    response
}

fn refusal(site: &Site, request: &Request) -> Option<StatusPage> {
    // A foreign name that resolves to us would make its pages our origin (DNS rebinding).
    let Some(host) = own_host(site, request.headers()) else {
        return Some(StatusPage::new(
            StatusCode::MISDIRECTED_REQUEST,
            "The console has another address",
            "Use the link that it has printed, or the URL in its configuration.",
        ));
    };
    let is_allowed = request.method().is_safe() || is_same_origin(site, host, request.headers());
    (!is_allowed).then(|| {
        let title = "Another site has sent this request";
        StatusPage::new(StatusCode::FORBIDDEN, title, "Nothing was changed.")
    })
}

/// Returns the request's only Host field, if it names this console. The port may be any, because
/// a tunnel or a load balancer changes it.
fn own_host<'a>(site: &Site, headers: &'a HeaderMap) -> Option<&'a str> {
    let mut fields = headers.get_all(HOST).iter();
    let (Some(field), None) = (fields.next(), fields.next()) else {
        return None;
    };
    let field = field.to_str().ok().filter(|field| !field.contains('@'))?;
    let name = field.parse::<Authority>().ok()?.host().to_ascii_lowercase();
    site.hosts.contains(&name).then_some(field)
}

/// Whether the browser reports no other origin than ours. Unlike `SameSite`, this also tells a
/// sibling domain, or another port of this machine, from the console.
fn is_same_origin(site: &Site, host: &str, headers: &HeaderMap) -> bool {
    let scheme = if site.is_https { "https" } else { "http" };
    let own = format!("{scheme}://{host}");
    let origin = headers.get(ORIGIN);
    let fetch_site = headers.get("sec-fetch-site");
    origin.is_none_or(|origin| origin.as_bytes().eq_ignore_ascii_case(own.as_bytes()))
        && fetch_site.is_none_or(|value| value == "same-origin")
}
