//! Reads and sets cookies (RFC 6265).
use axum::response::Response;
use http::{
    HeaderMap, HeaderValue,
    header::{COOKIE, SET_COOKIE},
};
use std::time::Duration;

/// Browsers accept a cookie with this prefix only if it is `Secure` and comes from the host itself,
/// so that a server in a sibling domain cannot plant one.
const HOST_PREFIX: &str = "__Host-";

/// Returns the name and value of each cookie of a request.
pub(crate) fn all(headers: &HeaderMap) -> impl Iterator<Item = (&str, &str)> {
    // Split the bytes, because another application's cookie need not be ASCII.
    let cookies = headers.get_all(COOKIE).into_iter().flat_map(|field| field.as_bytes().split(|byte| *byte == b';'));
    cookies.filter_map(|cookie| std::str::from_utf8(cookie).ok()?.trim().split_once('='))
}

pub(crate) fn get<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    all(headers).find_map(|(found, value)| (found == name).then_some(value))
}

/// Sets a cookie that lasts for `max_age`, or else until the browser is closed.
///
/// It is `SameSite=Lax` and not `Strict`, because it has to come along with the provider's redirect,
/// and with a link that a colleague has shared.
pub(crate) fn set(response: &mut Response, name: &str, value: &str, max_age: Option<Duration>) {
    let mut cookie = format!("{name}={value}; Path=/; HttpOnly; SameSite=Lax");
    if name.starts_with(HOST_PREFIX) {
        cookie += "; Secure";
    }
    if let Some(max_age) = max_age {
        cookie += &format!("; Max-Age={}", max_age.as_secs());
    }
    if let Ok(cookie) = HeaderValue::try_from(cookie) {
        response.headers_mut().append(SET_COOKIE, cookie);
    }
}

pub(crate) fn remove(response: &mut Response, name: &str) {
    set(response, name, "", Some(Duration::ZERO));
}
