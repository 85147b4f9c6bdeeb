//! The pick-up pages, on which a recipient answers a certified offer or reads a protected message.
//!
//! | request | effect |
//! |---|---|
//! | `GET /pickup/LINK` | shows the state of the link, or the message to a browser with a session |
//! | `POST /pickup/LINK` | mails a code, or takes one to accept, refuse or open |
//! | `POST /pickup/LINK/answer/TOKEN` | sends an answer to the author; `crate::ingress::web` drives it |
//! | `GET /pickup/LINK/body` | shows the HTML of the message in a sandbox; with `?full`, below its header |
//! | `GET /pickup/LINK/files/N` | downloads an attachment, or with `message` for N the whole message |
//!
//! Scanners follow links, so GET and HEAD change nothing. A path is a secret, and is never logged.
mod answer;
mod headers;
mod page;
mod screens;
#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests;

pub(crate) use answer::{AnswerProblem, Answering};

use crate::letters::pickup::{Action, Link, Pickups, Visit, parse_code, sender_of};
use axum::{
    Router,
    body::{Body, to_bytes},
    extract::{Path, State},
    http::{HeaderMap, StatusCode, Uri},
    middleware::map_response,
    response::Response,
    routing::get,
};
use bytes::Bytes;
use page::Placement;
use screens::{Problem, Screens};
use sealane_client::PickupError;
use sealane_pickup_view::{Conversation, MessageView};
use sealane_policy::PolicySnapshot;
use sealane_wire::v1::PickupVerdict;
use serde::Deserialize;
use std::{sync::Arc, time::Duration};
use tokio::{sync::watch, time::timeout};

/// The policy in force, which is `None` until the first one arrives.
type Policy = watch::Receiver<Option<Arc<PolicySnapshot>>>;

/// An extension of a response that may take minutes to send, and goes to an authorised client.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Download;

const STYLE_SHEET: &str = include_str!("../../../templates/pickup.css");
/// The maximum size of a form, in bytes.
const MAX_FORM_BYTES: usize = 512;
/// Timeout for receiving a form.
const FORM_TIMEOUT: Duration = Duration::from_secs(10);
/// The queries with which a POST redirects to the page.
const AFTER_CODE: &str = "sent";
const AFTER_OPENING: &str = "opened";
const AFTER_ANSWER: &str = "answered";

/// What all pages share.
#[derive(Debug, Clone)]
pub(crate) struct Site {
    pub(crate) policy: Policy,
    pub(crate) pickups: Arc<Pickups>,
}

#[derive(Deserialize)]
struct Form {
    action: String,
    #[serde(default)]
    code: String,
}

pub(crate) fn router(site: Site) -> Router {
    let sandbox = map_response(|response: Response| async { headers::sandboxed(response) });
    Router::new()
        .route("/pickup.css", get(style_sheet))
        .route("/pickup/{link}", get(show).post(submit))
        .route("/pickup/{link}/body", get(show_body).layer(sandbox))
        .route("/pickup/{link}/files/{file}", get(download))
        .with_state(site)
}

async fn style_sheet() -> Response {
    let content_type = "text/css; charset=utf-8";
    headers::response(StatusCode::OK, content_type, STYLE_SHEET.into())
}

async fn show(State(site): State<Site>, Path(token): Path<String>, uri: Uri, fields: HeaderMap) -> Response {
    let look = Action::Look(headers::session(&fields));
    let (link, visit, screens) = match site.visit(&token, look, &fields).await {
        Ok(found) => found,
        Err(miss) => return miss.response(),
    };
    let Some(size) = readable_size(&visit) else {
        let has_code = visit.reply.tries_left > 0;
        let page = match uri.query() {
            Some(AFTER_OPENING) if has_code => screens.state(&visit, Some(Problem::NoCookie)),
            Some(AFTER_CODE) if has_code => screens.code_sent(&visit),
            _ => screens.state(&visit, None),
        };
        return page.response();
    };
    let is_answered = uri.query() == Some(AFTER_ANSWER);
    let writer = screens.clone();
    let until_ms = deadline_ms(&visit);
    let answers = site.clone();
    let session = headers::session(&fields);
    let render = move |message: Vec<u8>| {
        let addresses = answers.addresses(&Conversation::of(&message), &visit);
        let addressee = addresses.as_ref().map(|(addressee, _)| addressee.as_given());
        if is_answered {
            return ((), writer.answer_sent(addressee).html().into_bytes());
        }
        let mut page = writer.message(MessageView::of(&message), message.len(), until_ms);
        writer.qualify_author(&mut page, &visit);
        let form =
            addressee.map(|to| writer.answer_form(Some(to), &answer::token(&session), answers.max_answer_bytes()));
        writer.offer_answer(&mut page, form);
        ((), page.html().into_bytes())
    };
    match site.pickups.contents.read(link.subject, size, render).await {
        Ok(((), html)) => headers::response(StatusCode::OK, headers::HTML, html),
        Err(_) if is_answered => screens.answer_sent(None).response(),
        Err(e) => failure(&screens, &e),
    }
}

async fn show_body(State(site): State<Site>, Path(token): Path<String>, uri: Uri, fields: HeaderMap) -> Response {
    let look = Action::Look(headers::session(&fields));
    let (link, visit, screens) = match site.visit(&token, look, &fields).await {
        Ok(found) => found,
        Err(miss) => return miss.response(),
    };
    let Some(size) = readable_size(&visit) else {
        return headers::redirect(&link.path());
    };
    let placement = match uri.query() {
        Some("full") => Placement::FullWindow,
        _ => Placement::Framed,
    };
    let writer = screens.clone();
    let until_ms = deadline_ms(&visit);
    let render = move |message: Vec<u8>| {
        let mut page = writer.message(MessageView::of(&message), message.len(), until_ms);
        writer.qualify_author(&mut page, &visit);
        ((), page.into_document(placement).unwrap_or_default().into_bytes())
    };
    match site.pickups.contents.read(link.subject, size, render).await {
        Ok(((), html)) if html.is_empty() => headers::redirect(&link.path()),
        Ok(((), html)) => headers::document(html),
        Err(e) => failure(&screens, &e),
    }
}

async fn submit(State(site): State<Site>, Path(token): Path<String>, fields: HeaderMap, body: Body) -> Response {
    let form = timeout(FORM_TIMEOUT, to_bytes(body, MAX_FORM_BYTES)).await;
    let action = form.ok().and_then(Result::ok).and_then(|form| action(&form));
    let is_malformed = action.is_none();
    let asks_for_code = matches!(action, Some(Action::SendCode));
    let action = action.unwrap_or(Action::Look(Bytes::new()));
    let (link, visit, screens) = match site.visit(&token, action, &fields).await {
        Ok(found) => found,
        Err(miss) => return miss.response(),
    };
    let path = link.path();
    let session = &visit.reply.session;
    let problem = match visit.reply.verdict() {
        _ if is_malformed => Problem::Malformed,
        PickupVerdict::Granted if asks_for_code => {
            return headers::redirect(&format!("{path}?{AFTER_CODE}"));
        }
        PickupVerdict::Granted if !session.is_empty() => {
            let response = headers::redirect(&format!("{path}?{AFTER_OPENING}"));
            return headers::with_session(response, &path, session);
        }
        PickupVerdict::Granted | PickupVerdict::None => return headers::redirect(&path),
        PickupVerdict::WrongCode => Problem::WrongCode,
        PickupVerdict::NoCode => Problem::NoCode,
        PickupVerdict::TryLater => Problem::TryLater,
        PickupVerdict::Locked => Problem::Locked,
    };
    screens.state(&visit, Some(problem)).response()
}

async fn download(
    State(site): State<Site>,
    Path((token, file)): Path<(String, String)>,
    fields: HeaderMap,
) -> Response {
    let look = Action::Look(headers::session(&fields));
    let (link, visit, screens) = match site.visit(&token, look, &fields).await {
        Ok(found) => found,
        Err(miss) => return miss.response(),
    };
    let Some(size) = readable_size(&visit) else {
        return headers::redirect(&link.path());
    };
    let extract = move |message: Vec<u8>| {
        let found = match file.as_str() {
            screens::WHOLE_MESSAGE => Some(("message.eml".to_owned(), message)),
            index => index.parse().ok().and_then(|n| MessageView::file(&message, n)),
        };
        let (name, content) = found.unzip();
        (name, content.unwrap_or_default())
    };
    match site.pickups.contents.read(link.subject, size, extract).await {
        Ok((Some(name), content)) => headers::attachment(&name, content),
        Ok((None, _)) => screens.unknown().response(),
        Err(e) => failure(&screens, &e),
    }
}

/// A visit that has found no link.
#[derive(Debug)]
struct Miss {
    screens: Screens,
    /// `None` if the link does not exist.
    error: Option<PickupError>,
}

impl Miss {
    fn response(&self) -> Response {
        self.error.as_ref().map_or_else(|| self.screens.unknown().response(), |error| failure(&self.screens, error))
    }
}

impl Site {
    /// Carries out a visit. It fails if the link is wrong or the cluster does not answer.
    async fn visit(
        &self,
        token: &str,
        action: Action,
        fields: &HeaderMap,
    ) -> Result<(Link, Visit, Screens), Box<Miss>> {
        let language = headers::language(fields);
        let policy = self.policy.borrow().clone();
        let link = Link::parse(token);
        let miss = |error| {
            let style = policy.as_ref().and_then(|policy| policy.domains().common_style()).cloned();
            Box::new(Miss { screens: Screens::new(&style.unwrap_or_default(), language, link.as_ref()), error })
        };
        let link = link.clone().ok_or_else(|| miss(None))?;
        let no_policy = || miss(Some(PickupError::Unavailable("there is no policy yet".to_owned())));
        let policy = policy.as_ref().ok_or_else(no_policy)?;
        let visit = self.pickups.visit(&link, action, policy.clone()).await.map_err(|e| miss(Some(e)))?;
        let (_, style) = sender_of(visit.reply.registration.as_ref().ok_or_else(|| miss(None))?, policy);
        let screens = Screens::new(style, language, Some(&link)).after(&visit);
        Ok((link, visit, screens))
    }
}

/// Reads a submitted form. Returns `None` if it is malformed, or has a code that cannot be one.
fn action(form: &[u8]) -> Option<Action> {
    let form: Form = serde_urlencoded::from_bytes(form).ok()?;
    match form.action.as_str() {
        "code" => Some(Action::SendCode),
        "open" => parse_code(&form.code).map(Action::Open),
        "accept" => parse_code(&form.code).map(Action::Accept),
        "refuse" => parse_code(&form.code).map(Action::Refuse),
        _ => None,
    }
}

/// Returns the size of the message if a visit that only looked has a session for it.
fn readable_size(visit: &Visit) -> Option<u64> {
    let has_session = visit.reply.verdict() == PickupVerdict::Granted;
    visit.size.filter(|_| has_session)
}

fn deadline_ms(visit: &Visit) -> u64 {
    let registration = visit.reply.registration.as_ref();
    registration.map_or(0, |r| r.deadline_ms)
}

fn failure(screens: &Screens, error: &PickupError) -> Response {
    tracing::debug!(%error, "a pick-up page is not available");
    match error {
        PickupError::Gone => screens.withdrawn().response(),
        PickupError::Unsupported | PickupError::Unavailable(_) => screens.unavailable().response(),
    }
}
