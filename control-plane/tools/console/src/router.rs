//! The state of a console, and the layers through which a request reaches a page.
mod authenticate;
mod guard;

pub(crate) use authenticate::SignedIn;

use crate::{
    DnsSettings, assets,
    config::SessionLimits,
    cookies,
    login::{self, Login},
    members::Members,
    page::StatusPage,
    session::{Session, Sessions},
};
use axum::{Router, middleware::from_fn_with_state, routing::post};
use http::HeaderMap;
use std::sync::Arc;
use tokio::{sync::Semaphore, time::Instant};
use tokio_util::sync::CancellationToken;

/// Maximum lifetime of a connection. It leaves time for a whole stream of events after the minute
/// in which a connection takes requests.
pub(crate) const MAX_CONNECTION_LIFETIME: std::time::Duration = std::time::Duration::from_secs(420);
/// Maximum number of live regions of all sessions. Beyond that, pages do not update themselves.
const MAX_STREAMS: usize = 256;

/// How browsers address the console.
#[derive(Debug)]
pub(crate) struct Site {
    /// The names that a request's Host field may have, in lower case and without a port.
    pub(crate) hosts: Vec<String>,
    pub(crate) is_https: bool,
    /// The name of the cookie with the session's token.
    pub(crate) cookie: String,
}

/// What all requests share.
#[derive(Debug)]
pub(crate) struct Console {
    pub(crate) site: Site,
    pub(crate) login: Login,
    pub(crate) sessions: Sessions,
    pub(crate) members: Members,
    pub(crate) dns: DnsSettings,
    pub(crate) streams: Arc<Semaphore>,
    /// Cancelled when the console shuts down.
    pub(crate) stop: CancellationToken,
}

impl Console {
    pub(crate) fn new(
        site: Site,
        login: Login,
        limits: SessionLimits,
        members: Members,
        dns: DnsSettings,
        stop: CancellationToken,
    ) -> Arc<Self> {
        Arc::new(Self {
            site,
            login,
            sessions: Sessions::new(limits),
            members,
            dns,
            streams: Arc::new(Semaphore::new(MAX_STREAMS)),
            stop,
        })
    }

    /// Returns the valid session of a request.
    pub(crate) fn session(&self, headers: &HeaderMap) -> Option<Arc<Session>> {
        let token = cookies::get(headers, &self.site.cookie)?;
        self.sessions.find(token, Instant::now())
    }
}

/// Returns all routes. Those of `pages` are open only to somebody who has signed in.
pub(crate) fn router(console: Arc<Console>, pages: Router) -> Router {
    let authenticate = from_fn_with_state(console.clone(), authenticate::authenticate);
    pages
        .route("/logout", post(login::logout))
        .fallback(|| async { StatusPage::not_found("") })
        .layer(authenticate)
        .merge(assets::routes())
        .merge(login::routes(console.clone()))
        .layer(from_fn_with_state(console, guard::guard))
}
