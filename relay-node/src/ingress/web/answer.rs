//! Takes an answer from the pick-up page through a transaction, like mail from outside.
use crate::{
    accept::{Acceptor, Client, IdempotencyKey, PickupSession, Refused, RequestMemory, Transaction},
    ingress::{api::BodyUnread, https::Visitor},
    letters::pickup::pages::{AnswerProblem, Answering, Site},
};
use axum::{
    Extension,
    body::{Body, to_bytes},
    extract::{Path, State},
    http::{HeaderMap, header},
    response::Response,
};
use bytes::Bytes;
use sealane_pickup_view::{AnswerForm, FormFault};
use sealane_runtime::blocking;
use sealane_smtp::{
    MailParameters, RcptParameters,
    server::{BodyOutcome, Listener},
};
use sealane_types::{Reply, ReversePath};
use std::{sync::Arc, time::Duration};
use tokio::time::timeout;

pub(super) const PATH: &str = "/pickup/{link}/answer/{token}";
/// Timeout for receiving a form with its files.
const UPLOAD_TIMEOUT: Duration = Duration::from_secs(480);

pub(super) async fn submit(
    State((site, acceptor)): State<(Site, Arc<Acceptor>)>,
    Path((link, token)): Path<(String, String)>,
    Extension(visitor): Extension<Visitor>,
    fields: HeaderMap,
    body: Body,
) -> Response {
    let unread = |mut response: Response| {
        response.extensions_mut().insert(BodyUnread);
        response
    };
    let answering = match Box::pin(site.begin_answer(&link, &token, &fields)).await {
        Ok(answering) => answering,
        Err(response) => return unread(*response),
    };
    let max_bytes = site.max_answer_bytes().min(acceptor.max_request_bytes());
    let (form, memory) = match Box::pin(receive(&acceptor, &answering, &visitor, &fields, body, max_bytes)).await {
        Ok(received) => received,
        Err(problem) => return unread(answering.failed(problem, String::new())),
    };
    // The transaction must reach its end even if the browser disconnects.
    let tasks = answering.tasks().clone();
    let fallback = answering.failed(AnswerProblem::Deferred, String::new());
    let sending = tasks.spawn(async move {
        let (content, digest) = blocking::in_place(|| answering.write(&form));
        let AnswerForm { text, files } = form;
        drop(files);
        match Box::pin(queue(acceptor, &answering, visitor, (content.into(), memory), &digest)).await {
            Ok(()) => answering.sent(),
            Err(problem) => answering.failed(problem, text),
        }
    });
    sending.await.unwrap_or(fallback)
}

/// Reads the form. The answer counts before that, so that a link cannot keep memory in use for ever.
async fn receive(
    acceptor: &Acceptor,
    answering: &Answering,
    visitor: &Visitor,
    fields: &HeaderMap,
    body: Body,
    max_bytes: usize,
) -> Result<(AnswerForm, RequestMemory), AnswerProblem> {
    let field = |name| fields.get(name).and_then(|value| value.to_str().ok()).unwrap_or_default();
    let length = field(header::CONTENT_LENGTH).parse().unwrap_or(max_bytes);
    if length > max_bytes {
        return Err(AnswerProblem::TooLarge);
    }
    answering.count().await?;
    visitor.extend_connection();
    let _upload = acceptor.reserve_unverified(length).await.map_err(refused)?;
    let body = timeout(UPLOAD_TIMEOUT, to_bytes(body, length)).await;
    let body = body.ok().and_then(Result::ok).ok_or(AnswerProblem::Incomplete)?;
    let memory = acceptor.reserve_request(body.len()).await.map_err(refused)?;
    match blocking::in_place(|| AnswerForm::parse(field(header::CONTENT_TYPE), body)) {
        Ok(form) => Ok((form, memory)),
        Err(FormFault::Malformed) => Err(AnswerProblem::Incomplete),
        Err(FormFault::Empty) => Err(AnswerProblem::Empty),
        Err(FormFault::TooLarge) => Err(AnswerProblem::TooLarge),
    }
}

/// The visitor learns only the kind of a refusal, because its text may name internal addresses and rules.
fn problem(reply: &Reply) -> AnswerProblem {
    match reply.code {
        552 => AnswerProblem::TooLarge,
        500.. => AnswerProblem::Refused,
        _ => AnswerProblem::Deferred,
    }
}

fn refused(refused: Refused) -> AnswerProblem {
    problem(&refused.reply)
}

async fn queue(
    acceptor: Arc<Acceptor>,
    answering: &Answering,
    visitor: Visitor,
    (mut content, mut memory): (Bytes, RequestMemory),
    digest: &[u8; 32],
) -> Result<(), AnswerProblem> {
    memory.shrink_to(content.len());
    let client = Arc::new(Client {
        address: visitor.address,
        // Block lists have the addresses of homes and phones, and filters would judge the answer by that.
        is_hidden: true,
        listener: Listener::Mx,
        helo: String::new(),
        tls: visitor.tls,
        certificate: None,
        public_certificate: Default::default(),
        submitter: None,
        user: None,
        by_network: false,
        pickup: Some(Box::new(PickupSession { tx: answering.tx(), domain: answering.address.domain.clone() })),
    });
    let parameters =
        MailParameters { size: Some(content.len() as u64), smtputf8: !content.is_ascii(), ..MailParameters::default() };
    let mut transaction = Transaction::mail(acceptor, client, ReversePath::NULL, parameters).await.map_err(refused)?;
    // No submitter has an empty name.
    transaction.set_idempotency_key(IdempotencyKey::explicit("", digest, digest));
    let begun = match transaction.rcpt(answering.author.clone(), &RcptParameters::default()).await {
        Ok(()) => transaction.data("HTTPS").await,
        Err(recipient) => Err(recipient.refused),
    };
    if let Err(refusal) = begun {
        transaction.abort(refusal.why);
        return Err(refused(refusal));
    }
    while !content.is_empty() {
        let length = transaction.read_limit().await.min(content.len());
        transaction.write(content.split_to(length), None).await;
    }
    drop((content, memory));
    match Box::pin(transaction.finish()).await {
        BodyOutcome::Durable(_) => Ok(()),
        BodyOutcome::Reply(reply) => Err(problem(&reply)),
        BodyOutcome::Unknown => Err(AnswerProblem::Deferred),
    }
}
