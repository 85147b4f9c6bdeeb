//! The header fields that the pick-up pages read and write.
use crate::letters::pickup::pages::Download;
use axum::{
    body::Body,
    http::{HeaderMap, HeaderName, HeaderValue, StatusCode, header},
    response::Response,
};
use bytes::Bytes;
use data_encoding::HEXLOWER;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use sealane_wording::Language;

pub(super) const HTML: &str = "text/html; charset=utf-8";
/// The name of the session cookie. Browsers take a cookie with this prefix only over TLS.
const COOKIE: &str = "__Secure-pickup";

/// The fields of every response. A page loads only its style sheet and its frame, runs nothing, cannot
/// be framed, and leaves its address in no cache, index or Referer field.
const PROTECTION: [(&str, &str); 6] = [
    (
        "content-security-policy",
        "default-src 'none'; style-src 'self'; frame-src 'self'; form-action 'self'; frame-ancestors 'none'; \
         base-uri 'none'",
    ),
    ("cache-control", "no-store"),
    ("referrer-policy", "no-referrer"),
    ("x-content-type-options", "nosniff"),
    ("x-robots-tag", "noindex, nofollow"),
    ("cross-origin-resource-policy", "same-origin"),
];

/// The policy of a sender's HTML. It has no origin, runs and loads nothing, and opens links only in a
/// new window. Unlike the frame's attribute, this sandbox also holds when the URL is opened directly.
const SANDBOX: &str = "sandbox allow-popups allow-popups-to-escape-sandbox; default-src 'none'; \
    style-src 'unsafe-inline'; img-src data:; form-action 'none'; frame-ancestors 'self'; base-uri 'none'";

pub(super) fn response(status: StatusCode, content_type: &'static str, body: Bytes) -> Response {
    let mut response = Response::new(Body::from(body));
    *response.status_mut() = status;
    for (name, value) in PROTECTION.into_iter().chain([("content-type", content_type)]) {
        let name = HeaderName::from_static(name);
        let value = HeaderValue::from_static(value);
        response.headers_mut().insert(name, value);
    }
    response
}

/// Adds a field whose value is printable ASCII.
fn with(mut response: Response, name: HeaderName, value: &str) -> Response {
    let value = HeaderValue::from_str(value).expect("the callers encode their values");
    response.headers_mut().insert(name, value);
    response
}

/// Makes a response fit for the frame of a page.
pub(super) fn sandboxed(response: Response) -> Response {
    let response = with(response, header::X_DNS_PREFETCH_CONTROL, "off");
    with(response, header::CONTENT_SECURITY_POLICY, SANDBOX)
}

/// Returns the document of a frame, which its images can make as large as a download.
pub(super) fn document(html: Bytes) -> Response {
    let mut document = response(StatusCode::OK, HTML, html);
    document.extensions_mut().insert(Download);
    document
}

/// Sends the browser to a path of a link with GET, so that reloading the page repeats no action.
pub(super) fn redirect(path: &str) -> Response {
    let empty = response(StatusCode::SEE_OTHER, HTML, Bytes::new());
    with(empty, header::LOCATION, path)
}

/// Returns a download that no browser displays, whatever type its sender gave it (RFC 6266).
pub(super) fn attachment(name: &str, content: Bytes) -> Response {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || ".-_ ".contains(c);
    let ascii = name.replace(|c: char| !is_plain(c), "_");
    let encoded = utf8_percent_encode(name, NON_ALPHANUMERIC);
    let disposition = format!("attachment; filename=\"{ascii}\"; filename*=UTF-8''{encoded}");
    let mut file = response(StatusCode::OK, "application/octet-stream", content);
    file.extensions_mut().insert(Download);
    with(file, header::CONTENT_DISPOSITION, &disposition)
}

/// Sets the session cookie for the link at `path`. It ends when the browser is closed.
pub(super) fn with_session(response: Response, path: &str, session: &[u8]) -> Response {
    let token = HEXLOWER.encode(session);
    let cookie = format!("{COOKIE}={token}; Path={path}; Secure; HttpOnly; SameSite=Lax");
    with(response, header::SET_COOKIE, &cookie)
}

/// Returns the session token of a request, which is empty if it has none.
pub(super) fn session(fields: &HeaderMap) -> Bytes {
    let mut cookies = fields.get_all(header::COOKIE).iter().filter_map(|v| v.to_str().ok()).flat_map(|v| v.split(';'));
    let token = cookies.find_map(|c| c.trim().strip_prefix(COOKIE)?.strip_prefix('='));
    let token = token.and_then(|token| HEXLOWER.decode(token.as_bytes()).ok());
    token.unwrap_or_default().into()
}

/// Returns the language that the browser prefers among ours (RFC 9110 section 12.5.4).
pub(super) fn language(fields: &HeaderMap) -> Option<Language> {
    let wanted = fields.get(header::ACCEPT_LANGUAGE)?.to_str().ok()?;
    let mut best = (None, 0.0);
    for range in wanted.to_ascii_lowercase().split(',') {
        let (tag, weight) = range.split_once(';').unwrap_or((range, "q=1"));
        let weight = weight.trim().trim_start_matches("q=").parse::<f32>().unwrap_or(0.0);
        let language = match tag.trim().split('-').next() {
            Some("en") => Language::English,
            Some("de") => Language::German,
            _ => continue,
        };
        if weight > best.1 {
            best = (Some(language), weight);
        }
    }
    best.0
}
