//! The sending API of Amazon SES: the transport between an HTTP request and a transaction.
//! `sealane_ses` reads the requests and writes the responses.
//!
//! ```text
//!  head: key ─▶ route ─▶ length ─▶ memory ─▶ body ─▶ signature ─▶ call ─┬─ send
//!                                                                       ├─ account
//!                                                                       └─ suppression
//! ```
//!
//! A signature covers the whole body, so a request is held in memory, and nothing parses it before
//! its signature is verified.
mod body;
mod send;
mod suppression;

use super::IngressContext;
use crate::{accept::Client, auth::api::ApiAuthError, config::RelayNodeConfig, metrics::Refusal};
use axum::{body::Body, response::Response};
use http::{
    HeaderValue, Request, StatusCode,
    header::{AUTHORIZATION, CONNECTION, CONTENT_TYPE},
    request::Parts,
};
use hyper::body::{Body as _, Incoming};
use jiff::Timestamp;
use sealane_client::SuppressionClient;
use sealane_runtime::blocking;
use sealane_ses::{Account, Answer, Call, Error, ErrorKind, Limits, Route, Version};
use sealane_smtp::server::Listener;
use sealane_types::{MessageId, TlsFacts};
use sha2::{Digest, Sha256};
use std::{net::SocketAddr, num::NonZeroU64, pin::Pin, sync::Arc};
use tokio_util::task::TaskTracker;

const LISTENER: &str = "https";
/// Maximum bytes of the body of a request that carries no message.
const MAX_OTHER_BODY_BYTES: usize = 16 << 10;
/// A body of up to this many bytes is decoded on the connection's thread. Most of the work is
/// Base64, which for this size costs less than handing the thread's other tasks over.
const MAX_INLINE_BYTES: usize = 64 << 10;

/// The client of an HTTPS connection.
#[derive(Debug)]
pub(super) struct Peer {
    pub(super) address: SocketAddr,
    /// Whether `address` belongs to a load balancer that did not announce the real client.
    pub(super) is_hidden: bool,
    pub(super) tls: TlsFacts,
}

/// An extension of a response that was sent before the request's body had arrived.
#[derive(Debug, Clone, Copy)]
pub(super) struct BodyUnread;

/// The state and settings that all requests to the API share.
#[derive(Debug)]
pub(crate) struct Api {
    context: Arc<IngressContext>,
    suppressions: SuppressionClient,
    limits: Limits,
    /// Maximum bytes of the body of a request that carries a message.
    max_body_bytes: usize,
    /// The requests in progress, for which a shutdown waits.
    requests: TaskTracker,
}

impl Api {
    /// Creates the API. Each request is tracked by `requests` until its response is ready.
    pub(crate) fn new(
        config: &RelayNodeConfig,
        context: Arc<IngressContext>,
        suppressions: SuppressionClient,
        requests: TaskTracker,
    ) -> Self {
        let max_size = config.max_message_size.0;
        // Base64 and the escapes of JSON or of a form make a request larger than its message.
        let encoded = usize::try_from(max_size.saturating_mul(2)).unwrap_or(usize::MAX);
        Self {
            max_body_bytes: encoded.min(context.acceptor.max_request_bytes()),
            context,
            suppressions,
            limits: Limits { max_size, max_recipients: config.sessions.recipients },
            requests,
        }
    }

    /// Returns the version of the API if `request` is for it. While no Submitter has `apiKeys`, the
    /// API does not exist. Before the first policy that is unknown, and a client with credentials is
    /// asked to try again.
    pub(super) fn version_of(&self, request: &Request<Incoming>) -> Option<Version> {
        let path = request.uri().path();
        let query = request.uri().query();
        let version = Version::of(request.method().as_str(), path, query.unwrap_or_default())?;
        let is_open = match self.context.policy() {
            Some(policy) => policy.submitters().has_api_keys(),
            None => request.headers().contains_key(AUTHORIZATION) || query.is_some(),
        };
        is_open.then_some(version)
    }

    /// Whether some Submitter has `apiKeys`, or that is not known yet.
    pub(super) fn may_be_open(&self) -> bool {
        let policy = self.context.policy();
        policy.is_none_or(|policy| policy.submitters().has_api_keys())
    }

    /// Answers a request.
    ///
    /// # Cancel safety
    /// After a cancelled call, the request's message may be in the queue.
    pub(super) async fn serve(&self, version: Version, request: Request<Incoming>, peer: &Peer) -> Response {
        let _in_progress = self.requests.token();
        let request_id = format!("{:032x}", rand::random::<u128>());
        let (head, mut body) = request.into_parts();
        let mut submitter = String::new();
        let result = self.answer(&head, &mut body, peer, &mut submitter).await;
        if let Err(error) = &result {
            tracing::info!(
                peer = %peer.address,
                listener = LISTENER,
                submitter,
                request_id,
                status = error.kind().status(),
                error = %error,
                "request refused"
            );
        }
        let answer = sealane_ses::Response::new(version, &request_id, &result);
        let mut response = http_response(answer, &request_id);
        if !body.is_end_stream() {
            response.extensions_mut().insert(BodyUnread);
        }
        // Without valid credentials, a client gets one request and one log record per connection.
        if submitter.is_empty() {
            close_after(&mut response);
        }
        response
    }

    /// Carries out a request, and sets `submitter` once the client has proved to be one.
    async fn answer(
        &self,
        head: &Parts,
        body: &mut Incoming,
        peer: &Peer,
        submitter: &mut String,
    ) -> Result<Answer, Error> {
        let authenticator = &self.context.authenticator;
        let Ok(policy) = self.context.acceptor.current_policy() else {
            let text = match self.context.policy() {
                Some(_) => "Policy is out of date, try again later",
                None => "No policy yet, try again later",
            };
            return Err(self.refuse(Refusal::Policy, ErrorKind::Unavailable, text));
        };
        let login = authenticator.check_api_head(&policy, peer.address.ip(), head, Timestamp::now());
        let login = Box::pin(login).await;
        let login = login.map_err(|e| self.login_failed(peer, &e))?;
        let query = head.uri.query().unwrap_or_default();
        let route = Route::parse(head.method.as_str(), head.uri.path(), query)?;
        send::check_key_headers(&head.headers)?;
        let max_bytes = match route {
            Route::Form | Route::Query(_) | Route::SendEmail => self.max_body_bytes,
            Route::Suppress | Route::Complete(_) => MAX_OTHER_BODY_BYTES,
        };
        let signature = login.signature();
        let body::Received { bytes, sha256, memory } = self.receive(body, max_bytes, login, peer, submitter).await?;
        let name = submitter.as_str();
        let sha256 = if bytes.is_empty() { Sha256::digest(query).into() } else { sha256 };
        let call =
            if bytes.len() > MAX_INLINE_BYTES { blocking::in_place(|| route.call(bytes)) } else { route.call(bytes) };
        let (mail, answer) = match call? {
            Call::SendEmail(mail) => (mail, Answer::Email as fn(MessageId) -> Answer),
            Call::SendRawEmail(mail) => (mail, Answer::RawEmail as fn(MessageId) -> Answer),
            Call::Account => {
                let account = Box::pin(self.account(name, policy.submitters().suppresses(name)));
                return Ok(Answer::Account(account.await));
            }
            Call::Suppression(call) => {
                return Box::pin(suppression::call(&self.suppressions, name, call)).await;
            }
        };
        // The key of `deduplicate` is the better one, because it outlives a new signature.
        let signature = signature.filter(|_| !(policy.submitters().deduplicates(name) && mail.has_message_id()));
        let key = send::idempotency_key(&head.headers, name, &sha256, signature);
        // The type is erased, because a transaction nests too deeply for the compiler to prove it `Send` from
        // the listener.
        let sent: Pin<Box<dyn Future<Output = Result<MessageId, Error>> + Send + '_>> =
            Box::pin(self.send(&policy, peer.client(name), *mail, key, memory));
        sent.await.map(answer)
    }

    async fn account(&self, submitter: &str, suppresses: bool) -> Account {
        let usage = self.context.acceptor.quota_usage(submitter).await;
        let max_waiting = usage.and_then(|usage| usage.quota.messages);
        Account {
            max_waiting: max_waiting.map(NonZeroU64::get),
            waiting: usage.map_or(0, |usage| usage.waiting.messages),
            suppresses,
        }
    }

    /// Counts a refusal, and returns its error.
    fn refuse(&self, why: Refusal, kind: ErrorKind, text: &str) -> Error {
        self.context.metrics.refused(LISTENER, why);
        Error::new(kind, text)
    }

    /// Counts and logs a failed authentication as SMTP does, and returns its error.
    fn login_failed(&self, peer: &Peer, error: &ApiAuthError) -> Error {
        let kind = match error {
            ApiAuthError::Missing | ApiAuthError::Malformed(_) => ErrorKind::NoCredentials,
            ApiAuthError::ClockSkew(_) => ErrorKind::Expired,
            ApiAuthError::UnknownKey => ErrorKind::UnknownKey,
            ApiAuthError::WrongSignature => ErrorKind::BadSignature,
            ApiAuthError::Throttled => ErrorKind::Throttled,
        };
        if kind != ErrorKind::Throttled {
            self.context.metrics.auth_failed(LISTENER);
            tracing::info!(peer = %peer.address, listener = LISTENER, reason = %error, "authentication failed");
        }
        Error::new(kind, error.to_string())
    }
}

impl Peer {
    fn client(&self, submitter: &str) -> Arc<Client> {
        Arc::new(Client {
            address: self.address,
            is_hidden: self.is_hidden,
            listener: Listener::Https,
            helo: String::new(),
            tls: self.tls.clone(),
            certificate: None,
            public_certificate: Default::default(),
            submitter: Some(submitter.to_owned()),
            user: None,
            workload: None,
            by_network: false,
            pickup: None,
        })
    }
}

/// Makes `response` the last one of its connection.
pub(super) fn close_after(response: &mut Response) {
    let close = HeaderValue::from_static("close");
    response.headers_mut().insert(CONNECTION, close);
}

fn http_response(answer: sealane_ses::Response, request_id: &str) -> Response {
    let mut response = Response::new(Body::from(answer.body));
    let status = StatusCode::from_u16(answer.status);
    *response.status_mut() = status.unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static(answer.content_type));
    if let Ok(id) = HeaderValue::from_str(request_id) {
        headers.insert("x-amzn-requestid", id);
    }
    if let Some(code) = answer.error_type {
        headers.insert("x-amzn-errortype", HeaderValue::from_static(code));
    }
    response
}
