//! Takes an answer from the pick-up page through a transaction, like mail from outside.
use crate::{
    accept::{Acceptor, Client, IdempotencyKey, PickupSession, Refused, RequestMemory, Transaction},
    ingress::{api::BodyUnread, https::Visitor},
    letters::pickup::pages::{AnswerProblem, Answering, Site},
    metrics::Refusal,
};
use axum::{
    Extension,
    body::Body,
    extract::{Path, State},
    http::{HeaderMap, header},
    response::Response,
};
use bytes::Bytes;
use http_body_util::BodyExt;
use sealane_pickup_view::{AnswerForm, FormFault};
use sealane_runtime::blocking;
use sealane_smtp::{
    MailParameters, RcptParameters,
    server::{BodyOutcome, Listener},
};
use sealane_types::{EnhancedStatus, Reply, ReversePath};
use std::{sync::Arc, time::Duration};
use tokio::time::timeout;

pub(super) const PATH: &str = "/pickup/{link}/answer/{token}";
/// Timeout for receiving a form with its files.
const UPLOAD_TIMEOUT: Duration = Duration::from_secs(480);
/// How much of a form that fails is read to give its text back, in bytes, and for how long.
const MAX_SALVAGED_BYTES: usize = 128 << 10;
const SALVAGE_TIMEOUT: Duration = Duration::from_secs(5);

/// The body of a request.
struct Upload {
    body: Body,
    /// What has been read of its first [`MAX_SALVAGED_BYTES`].
    start: Vec<u8>,
}

impl Upload {
    /// Returns the next piece, or `None` at the end.
    async fn next(&mut self) -> Option<Result<Bytes, axum::Error>> {
        let piece = self.body.frame().await?.map(|frame| frame.into_data().unwrap_or_default());
        self.start.extend(piece.iter().flatten().take(MAX_SALVAGED_BYTES - self.start.len()));
        Some(piece)
    }

    /// Returns the whole body, unless it breaks off or has more than `max_bytes`.
    async fn read(&mut self, max_bytes: usize) -> Result<Bytes, AnswerProblem> {
        let mut whole = Vec::with_capacity(max_bytes);
        while let Some(piece) = self.next().await {
            let piece = piece.map_err(|_| AnswerProblem::Incomplete)?;
            if whole.len() + piece.len() > max_bytes {
                return Err(AnswerProblem::TooLarge);
            }
            whole.extend_from_slice(&piece);
        }
        Ok(whole.into())
    }

    /// Returns the text that the visitor has typed.
    async fn salvage_text(mut self) -> String {
        let reading =
            async { while self.start.len() < MAX_SALVAGED_BYTES && matches!(self.next().await, Some(Ok(_))) {} };
        let _ = timeout(SALVAGE_TIMEOUT, reading).await;
        AnswerForm::salvage_text(&self.start)
    }
}

pub(super) async fn submit(
    State((site, acceptor)): State<(Site, Arc<Acceptor>)>,
    Path((link, token)): Path<(String, String)>,
    Extension(visitor): Extension<Visitor>,
    fields: HeaderMap,
    body: Body,
) -> Response {
    let mut upload = Upload { body, start: Vec::new() };
    let unread = |mut response: Response| {
        response.extensions_mut().insert(BodyUnread);
        response
    };
    let answering = match Box::pin(site.begin_answer(&link, &token, &fields)).await {
        Ok(answering) => answering,
        Err(not_begun) => {
            if not_begun.has_link {
                visitor.extend_connection();
            }
            return unread(not_begun.response(upload.salvage_text().await));
        }
    };
    visitor.extend_connection();
    let max_bytes = site.max_answer_bytes().min(acceptor.max_request_bytes());
    let (form, memory) = match Box::pin(receive(&acceptor, &answering, &fields, &mut upload, max_bytes)).await {
        Ok(received) => received,
        Err(problem) => return unread(answering.failed(problem, upload.salvage_text().await)),
    };
    // The transaction must reach its end even if the browser disconnects.
    let tasks = answering.tasks().clone();
    let fallback = answering.failed(AnswerProblem::Deferred, upload.salvage_text().await);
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
    fields: &HeaderMap,
    upload: &mut Upload,
    max_bytes: usize,
) -> Result<(AnswerForm, RequestMemory), AnswerProblem> {
    let field = |name| fields.get(name).and_then(|value| value.to_str().ok()).unwrap_or_default();
    let length = field(header::CONTENT_LENGTH).parse().unwrap_or(max_bytes);
    if length > max_bytes {
        return Err(AnswerProblem::TooLarge);
    }
    answering.count().await?;
    let _upload = acceptor.reserve_unverified(length).await.map_err(refused)?;
    let body = timeout(UPLOAD_TIMEOUT, upload.read(length)).await.map_err(|_| AnswerProblem::Incomplete)??;
    let memory = acceptor.reserve_request(body.len()).await.map_err(refused)?;
    match blocking::in_place(|| AnswerForm::parse(field(header::CONTENT_TYPE), body)) {
        Ok(form) => Ok((form, memory)),
        Err(FormFault::Malformed) => Err(AnswerProblem::Incomplete),
        Err(FormFault::Empty) => Err(AnswerProblem::Empty),
        Err(FormFault::TextTooLong) => Err(AnswerProblem::TooLarge),
        Err(FormFault::TooManyFiles) => Err(AnswerProblem::TooManyFiles),
    }
}

/// The visitor learns only the kind of a refusal, because its text may name internal addresses and rules.
fn problem(reply: &Reply) -> AnswerProblem {
    match reply.code {
        // Filters also give 552 for a virus.
        552 if reply.enhanced == Some(EnhancedStatus(5, 3, 4)) => AnswerProblem::TooLarge,
        500.. => AnswerProblem::Refused,
        _ => AnswerProblem::Deferred,
    }
}

fn refused(refused: Refused) -> AnswerProblem {
    match problem(&refused.reply) {
        AnswerProblem::Refused if refused.why == Refusal::Recipient => AnswerProblem::NoMailbox,
        problem => problem,
    }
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
        workload: None,
        by_network: false,
        pickup: Some(Box::new(PickupSession { tx: answering.tx(), domain: answering.address.domain.clone() })),
    });
    let parameters =
        MailParameters { size: Some(content.len() as u64), smtputf8: !content.is_ascii(), ..MailParameters::default() };
    let mut transaction = Transaction::mail(acceptor, client, ReversePath::NULL, parameters).await.map_err(refused)?;
    // No submitter has an empty name.
    transaction.set_idempotency_key(IdempotencyKey::explicit("", digest, digest));
    let begun = match transaction.rcpt(answering.addressee.clone(), &RcptParameters::default()).await {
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
