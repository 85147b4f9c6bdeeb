//! Signing in and out. There are two ways in, and a console has one of them.
mod link;
mod oidc;

pub(crate) use link::Links;
pub(crate) use oidc::{CALLBACK_PATH, Oidc};

use crate::{
    cookies,
    page::{Query, StatusPage},
    router::{Console, SignedIn},
    ui,
};
use axum::{
    Extension, Router,
    extract::{Request, State},
    response::{IntoResponse, Redirect, Response},
    routing::{get, post},
};
use http::{HeaderMap, StatusCode};
use sealane_runtime::identity::Person;
use serde::Deserialize;
use std::sync::Arc;
use tokio::time::Instant;

/// Maximum length of the link to return to, in bytes. It has to fit into a cookie.
const MAX_RETURN_PATH_BYTES: usize = 2000;

#[derive(Debug)]
pub(crate) enum Login {
    Link(Box<Links>),
    Oidc(Box<Oidc>),
}

#[derive(Deserialize)]
struct LoginParameters {
    /// The secret of a one-time link.
    #[serde(default)]
    token: String,
    /// The page to return to.
    #[serde(default)]
    next: String,
}

pub(crate) fn routes(console: Arc<Console>) -> Router {
    Router::new()
        .route("/login", get(login))
        .route(CALLBACK_PATH, get(callback))
        .route(link::REQUEST_PATH, post(request_link))
        .route("/signed-out", get(signed_out))
        .with_state(console)
}

/// Answers a request for a page that has no valid session.
pub(crate) fn challenge(console: &Console, request: &Request) -> Response {
    let Login::Oidc(_) = &console.login else {
        let title = "You are not signed in";
        return link::offer(StatusCode::UNAUTHORIZED, title).into_response();
    };
    let is_safe = request.method().is_safe();
    let target = request.uri().path_and_query().filter(|_| is_safe);
    let url = login_url(target.map_or("/", |target| target.as_str()));
    // A request from one of our own pages may be a form's, and `form-action` in the Content
    // Security Policy would block its redirect to the provider.
    let fetch_site = request.headers().get("sec-fetch-site");
    if is_safe && fetch_site.is_none_or(|site| site != "same-origin") {
        return Redirect::to(&url).into_response();
    }
    let advice = if is_safe { "Sign in again to continue." } else { "Nothing was changed. Sign in, and try again." };
    let page = StatusPage::new(StatusCode::UNAUTHORIZED, "Your session has ended", advice);
    page.with_link("Sign in", url).into_response()
}

fn login_url(next: &str) -> String {
    ui::url("/login", &[("next", return_path(next))])
}

/// Returns `next` if it is a page of this console, so that no link leads through us to another site.
fn return_path(next: &str) -> &str {
    // Browsers read a backslash as a slash, and drop tabs and line breaks.
    let is_plain = next.bytes().all(|b| b.is_ascii_graphic() && b != b'\\');
    let is_own = next.starts_with('/') && !next.starts_with("//") && !next.starts_with("/login");
    if is_plain && is_own && next.len() <= MAX_RETURN_PATH_BYTES { next } else { "/" }
}

async fn login(
    State(console): State<Arc<Console>>,
    Query(parameters): Query<LoginParameters>,
    headers: HeaderMap,
) -> Result<Response, StatusPage> {
    let next = return_path(&parameters.next);
    let redeemed = match &console.login {
        Login::Link(links) => links.redeem(&parameters.token, Instant::now()),
        Login::Oidc(_) => None,
    };
    if let Some(person) = redeemed {
        return start_session(&console, &headers, person, next);
    }
    if console.session(&headers).is_some() {
        return Ok(Redirect::to(next).into_response());
    }
    match &console.login {
        Login::Link(_) => {
            let title = "This link has been used, or has expired";
            Err(link::offer(StatusCode::UNAUTHORIZED, title))
        }
        Login::Oidc(oidc) => Box::pin(oidc.begin(&headers, next)).await,
    }
}

async fn callback(
    State(console): State<Arc<Console>>,
    Query(callback): Query<oidc::Callback>,
    headers: HeaderMap,
) -> Result<Response, StatusPage> {
    let Login::Oidc(oidc) = &console.login else {
        return Err(StatusPage::not_found(""));
    };
    let Some(attempt) = callback.attempt(&headers) else {
        let page = StatusPage::new(
            StatusCode::BAD_REQUEST,
            "This login is out of date",
            "It has taken too long, or was begun in another browser. The console needs cookies.",
        );
        return Err(page.with_link("Sign in", "/login"));
    };
    let next = return_path(attempt.next());
    let mut response = match Box::pin(oidc.finish(&attempt, callback)).await {
        Ok(person) => start_session(&console, &headers, person, next).into_response(),
        Err(page) => {
            let page = page.with_link("Try again", login_url(next));
            oidc.with_logout_link(page).into_response()
        }
    };
    attempt.remove_cookie(&mut response);
    Ok(response)
}

/// Replaces the browser's session with a new one, and sends it to `next`.
fn start_session(console: &Console, headers: &HeaderMap, person: Person, next: &str) -> Result<Response, StatusPage> {
    if let Some(previous) = console.session(headers) {
        previous.end();
    }
    let Some(token) = console.sessions.start(person.clone(), Instant::now()) else {
        tracing::warn!(person = person.name(), "login refused: too many sessions");
        return Err(StatusPage::busy("The console has too many sessions."));
    };
    let role = person.role().as_str();
    let scope = person.scope();
    tracing::info!(person = person.name(), role, %scope, "signed in");
    let mut response = Redirect::to(next).into_response();
    cookies::set(&mut response, &console.site.cookie, token.as_str(), None);
    Ok(response)
}

async fn request_link(State(console): State<Arc<Console>>) -> StatusPage {
    let Login::Link(links) = &console.login else {
        return StatusPage::not_found("");
    };
    links.announce(Instant::now());
    let advice = "Open it from the terminal in which the console runs. You can close this page.";
    StatusPage::new(StatusCode::OK, "A link has been printed", advice)
}

pub(crate) async fn logout(Extension(signed_in): Extension<SignedIn>) -> Response {
    signed_in.session.end();
    tracing::info!(person = signed_in.session.person.name(), "signed out");
    let mut response = Redirect::to("/signed-out").into_response();
    cookies::remove(&mut response, &signed_in.console.site.cookie);
    response
}

async fn signed_out(State(console): State<Arc<Console>>, headers: HeaderMap) -> Response {
    if console.session(&headers).is_some() {
        return Redirect::to("/").into_response();
    }
    let title = "You have signed out";
    let Login::Oidc(oidc) = &console.login else {
        return link::offer(StatusCode::OK, title).into_response();
    };
    let advice = "You may still be signed in at your identity provider.";
    let page = StatusPage::new(StatusCode::OK, title, advice).with_link("Sign in", "/login");
    oidc.with_logout_link(page).into_response()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_login_returns_only_to_a_page_of_the_console() {
        let own = "/messages?to=a%40b.example&url=https://c.example";
        assert_eq!(return_path(own), own);
        let long = format!("/{}", "a".repeat(MAX_RETURN_PATH_BYTES));
        for other in [
            "",
            "https://other.example",
            "//other.example",
            "/\\other.example",
            "/\t/other.example",
            "/a\r\nb",
            "/login?next=/login",
            long.as_str(),
        ] {
            assert_eq!(return_path(other), "/", "{other:?}");
        }
    }
}
