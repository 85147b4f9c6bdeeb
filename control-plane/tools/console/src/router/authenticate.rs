//! Finds the session of a request, and checks the CSRF token of a change.
use super::Console;
use crate::{
    login,
    page::{Form, StatusPage},
    session::Session,
};
use axum::{
    body::{Body, to_bytes},
    extract::{Request, State},
    middleware::Next,
    response::{IntoResponse, Response},
};
use http::{StatusCode, header::ACCEPT};
use sealane_cluster_admin::Cluster;
use std::sync::Arc;
use tokio::time::Instant;

/// Maximum size of a form, in bytes. No body is read before its session is known.
const MAX_FORM_BYTES: usize = 1 << 20;

/// The extension of a request that has a valid session.
#[derive(Debug, Clone)]
pub(crate) struct SignedIn {
    pub(crate) console: Arc<Console>,
    pub(crate) session: Arc<Session>,
    /// The path of the request.
    pub(crate) path: String,
}

impl SignedIn {
    /// Returns all nodes, as the session's person reaches them.
    pub(crate) async fn cluster(&self) -> Cluster {
        self.console.members.cluster(&self.session.person).await
    }
}

pub(super) async fn authenticate(State(console): State<Arc<Console>>, request: Request, next: Next) -> Response {
    let accept = request.headers().get(ACCEPT);
    let is_stream = accept.is_some_and(|value| value == "text/event-stream");
    let session = match console.session(request.headers()) {
        Some(session) => session,
        None if is_stream => return StatusCode::UNAUTHORIZED.into_response(),
        None => return login::challenge(&console, &request),
    };
    // A page that updates itself does not show that anybody is looking at it.
    if !is_stream {
        session.touch(Instant::now());
    }
    let signed_in = SignedIn { console, session, path: request.uri().path().to_owned() };
    let mut response = match admit(request, &signed_in).await {
        Ok(request) => next.run(request).await,
        Err(page) => page.into_response(),
    };
    let Some(page) = response.extensions_mut().remove::<StatusPage>() else {
        return response;
    };
    page.diagnosed(&signed_in).await.in_layout(Some(&signed_in))
}

/// Returns the request with its session, and with its form if it may change something.
async fn admit(request: Request, signed_in: &SignedIn) -> Result<Request, StatusPage> {
    let (mut parts, body) = request.into_parts();
    if !parts.method.is_safe() {
        let body = to_bytes(body, MAX_FORM_BYTES).await.ok();
        let Some(form) = body.and_then(|body| Form::parse(&body)) else {
            return Err(StatusPage::new(
                StatusCode::PAYLOAD_TOO_LARGE,
                "The form is too large",
                "The console takes up to 1 MiB and 10,000 fields. Use the command line for more.",
            ));
        };
        if !signed_in.session.csrf.matches(form.get("csrf")) {
            return Err(StatusPage::new(
                StatusCode::FORBIDDEN,
                "The form is from another session",
                "Nothing was changed. Go back, reload the page, and try again.",
            ));
        }
        parts.extensions.insert(form);
    }
    parts.extensions.insert(signed_in.clone());
    Ok(Request::from_parts(parts, Body::empty()))
}
