//! Drives the transaction of a request that sends mail. If any recipient is refused, so is the
//! whole message, because a response cannot name some recipients as accepted. Only `skipSuppressed` makes
//! an exception, which an event reports.
use super::{Api, LISTENER};
use crate::{
    accept::{Client, IdempotencyKey, Refused, RefusedMail, RequestMemory, Transaction, labels},
    metrics::Refusal,
};
use bytes::Bytes;
use http::{HeaderMap, header::AUTHORIZATION};
use sealane_policy::{ListenerRole, PolicySnapshot};
use sealane_runtime::blocking;
use sealane_ses::{Error, ErrorKind, Mail};
use sealane_smtp::{MailParameters, RcptParameters, server::BodyOutcome};
use sealane_types::{CHUNK_SIZE, MessageId, Reply, ReversePath};
use sealane_wire::v1;
use std::sync::Arc;

/// The "with" clause of the Received field. No protocol type is registered for HTTP, and RFC 5321
/// section 4.4 allows any atom.
const PROTOCOL: &str = "HTTPS";
const IDEMPOTENCY_KEY: &str = "idempotency-key";
/// The headers whose value an AWS SDK keeps through the retries of one call. The second is that of
/// the SDK for PHP.
const INVOCATION_IDS: [&str; 2] = ["amz-sdk-invocation-id", "aws-sdk-invocation-id"];
const MAX_KEY_BYTES: usize = 255;
const WHOLE_MESSAGE: &str = "Message";

/// A refusal before the content was passed on.
struct EarlyRefusal {
    /// What was refused, for the text of the error.
    subject: String,
    refused: Refused,
    /// Whether an Access rule has refused a recipient, which it may do because of the sender.
    is_by_rule: bool,
}

impl EarlyRefusal {
    fn new(subject: String, refused: Refused) -> Self {
        Self { subject, refused, is_by_rule: false }
    }
}

impl Api {
    /// Queues `mail`, and returns its id, or that of the first message with the same `key`.
    pub(super) async fn send(
        &self,
        policy: &PolicySnapshot,
        client: Arc<Client>,
        mut mail: Mail,
        key: Option<IdempotencyKey>,
        mut memory: RequestMemory,
    ) -> Result<MessageId, Error> {
        memory.shrink_to(mail.content.capacity());
        let submitter = client.submitter.as_deref().unwrap_or_default();
        let mut author = adopt_return_path(policy, submitter, &mut mail);
        let mut skipped = Vec::new();
        let begun = loop {
            let begun = self.begin(policy, client.clone(), &mail, key.clone(), &mut skipped);
            match (Box::pin(begun).await, author.take()) {
                // A Return-Path that a rule rejects is ignored, like one that `senders` does not allow.
                (Err(early), Some(author)) if early.is_by_rule && early.refused.reply.code >= 500 => {
                    mail.sender = author;
                    skipped.clear();
                }
                (begun, _) => break begun,
            }
        };
        let acceptor = &self.context.acceptor;
        if skipped.len() == mail.recipients.len() {
            drop((mail, memory));
            let recorded = Box::pin(acceptor.record_skipped(None, &skipped)).await;
            return recorded.map_err(|refused| Error::refusal(WHOLE_MESSAGE, &refused.reply));
        }
        let mut content = Bytes::from(mail.content);
        let (subject, outcome) = match begun {
            Ok(mut transaction) => {
                while !content.is_empty() {
                    let length = transaction.read_limit().await.min(content.len());
                    transaction.write(content.split_to(length), None).await;
                }
                // The transaction has its own copy, so free this one before waiting for the queue.
                drop((content, memory));
                let outcome = Box::pin(transaction.finish()).await;
                (WHOLE_MESSAGE.to_owned(), outcome)
            }
            Err(EarlyRefusal { subject, refused, .. }) => {
                drop((content, memory));
                let outcome = match &key {
                    Some(key) => Box::pin(acceptor.recall(key, refused.reply)).await,
                    None => BodyOutcome::Reply(refused.reply),
                };
                (subject, outcome)
            }
        };
        match outcome {
            BodyOutcome::Durable(durable) => {
                if !skipped.is_empty() {
                    // The message is queued, so a failure must not make the client send it again.
                    let _logged = Box::pin(acceptor.record_skipped(Some(durable.id()), &skipped)).await;
                }
                Ok(durable.id())
            }
            BodyOutcome::Reply(reply) if reply == Refused::key_conflict().reply => {
                Err(Error::new(ErrorKind::Conflict, reply.text))
            }
            BodyOutcome::Reply(reply) => Err(Error::refusal(&subject, &reply)),
            BodyOutcome::Unknown => Err(Error::new(
                ErrorKind::UnknownOutcome,
                "The queue has not confirmed the message. Repeat the request",
            )),
        }
    }

    /// Takes the transaction through MAIL, RCPT and DATA. Adds an event to `skipped` for each recipient
    /// that is left out.
    async fn begin(
        &self,
        policy: &PolicySnapshot,
        client: Arc<Client>,
        mail: &Mail,
        key: Option<IdempotencyKey>,
        skipped: &mut Vec<v1::Event>,
    ) -> Result<Transaction, EarlyRefusal> {
        let checked = if mail.content.len() > CHUNK_SIZE {
            blocking::in_place(|| mail.check(self.limits))
        } else {
            mail.check(self.limits)
        };
        checked.map_err(|reply| self.refuse_message(&client, mail, reply))?;
        let parameters = MailParameters {
            size: Some(mail.content.len() as u64),
            smtputf8: mail.needs_smtputf8,
            ..MailParameters::default()
        };
        let acceptor = self.context.acceptor.clone();
        let begun = Transaction::mail(acceptor, client, mail.sender.clone(), parameters).await;
        let mut transaction = begun.map_err(|refused| {
            self.context.metrics.refused(LISTENER, refused.why);
            EarlyRefusal::new(format!("Sender {}", mail.sender), refused)
        })?;
        if let Some(labels) = labels::of_request(policy, mail) {
            transaction.set_labels(labels);
        }
        transaction.set_broken_line(mail.broken_line);
        if let Some(key) = key {
            transaction.set_idempotency_key(key);
        }
        let parameters = RcptParameters::default();
        for mailbox in &mail.recipients {
            let added = transaction.rcpt(mailbox.clone(), &parameters).await;
            if let Some(event) = transaction.take_skipped() {
                skipped.push(*event);
                if skipped.len() < mail.recipients.len() {
                    self.context.metrics.refused(LISTENER, Refusal::Suppressed);
                    continue;
                }
            }
            if let Err(refusal) = added {
                transaction.abort(refusal.refused.why);
                let subject = format!("Recipient {}", mailbox.as_given());
                return Err(EarlyRefusal { subject, refused: refusal.refused, is_by_rule: refusal.rule.is_some() });
            }
        }
        let opened = transaction.data(PROTOCOL).await;
        if let Err(refused) = opened {
            transaction.abort(refused.why);
            return Err(EarlyRefusal::new(WHOLE_MESSAGE.to_owned(), refused));
        }
        Ok(transaction)
    }

    /// Counts and records a message that the transport itself refuses.
    fn refuse_message(&self, client: &Client, mail: &Mail, reply: Reply) -> EarlyRefusal {
        let why = match reply.code {
            552 => Refusal::Size,
            _ => Refusal::Content,
        };
        self.context.metrics.refused(LISTENER, why);
        let sender = mail.sender.to_string();
        let recipients: Vec<String> = mail.recipients.iter().map(ToString::to_string).collect();
        self.context
            .acceptor
            .refusals
            .note(&RefusedMail { recipients: &recipients, ..RefusedMail::new(client, &sender, &reply, why.as_str()) });
        EarlyRefusal::new(WHOLE_MESSAGE.to_owned(), Refused { reply, why })
    }
}

/// Makes the Return-Path of `mail` its sender, and returns the author whom it replaces. The submitter
/// must own both addresses, so that the field does not exempt the author from `senders`.
fn adopt_return_path(policy: &PolicySnapshot, submitter: &str, mail: &mut Mail) -> Option<ReversePath> {
    let owns = |path: &ReversePath| {
        let admitted = policy.admit_sender(ListenerRole::Submission, Some(submitter), path);
        admitted.is_ok() && !policy.is_forwarded(submitter, path)
    };
    let path = mail.return_path.take()?;
    (owns(&path) && owns(&mail.sender)).then(|| std::mem::replace(&mut mail.sender, path))
}

/// Refuses an `Idempotency-Key` that cannot identify one request. An empty one usually comes from
/// a variable that was not set, and would make all requests the same.
pub(super) fn check_key_headers(headers: &HeaderMap) -> Result<(), Error> {
    let mut keys = headers.get_all(IDEMPOTENCY_KEY).iter();
    match (keys.next(), keys.next()) {
        (None, _) => Ok(()),
        (Some(key), None) if (1..=MAX_KEY_BYTES).contains(&key.len()) => Ok(()),
        _ => {
            let text = format!("Idempotency-Key must be one value of 1 to {MAX_KEY_BYTES} bytes");
            Err(Error::new(ErrorKind::BadRequest, text))
        }
    }
}

/// Returns the key of a request whose parameters have the hash `sha256`. The application's own key is
/// preferred, because it outlives one call of the SDK.
pub(super) fn idempotency_key(
    headers: &HeaderMap,
    submitter: &str,
    sha256: &[u8; 32],
    signature: Option<[u8; 32]>,
) -> Option<IdempotencyKey> {
    // Whoever has a presigned URL can add headers, and could then send its message again and again.
    if headers.contains_key(AUTHORIZATION) {
        if let Some(key) = headers.get(IDEMPOTENCY_KEY) {
            return Some(IdempotencyKey::explicit(submitter, key.as_bytes(), sha256));
        }
        let mut ids = INVOCATION_IDS.into_iter().filter_map(|name| headers.get(name));
        if let Some(id) = ids.find(|id| !id.is_empty()) {
            return Some(IdempotencyKey::of_sdk(submitter, id.as_bytes(), sha256));
        }
    }
    Some(IdempotencyKey::of_signature(submitter, &signature?, sha256))
}

#[cfg(test)]
mod tests {
    use super::*;
    use http::HeaderValue;

    #[test]
    fn the_invocation_id_of_every_sdk_is_a_key() {
        let expected = IdempotencyKey::of_sdk("shop", b"1", &[0; 32]);
        for name in ["amz-sdk-invocation-id", "aws-sdk-invocation-id"] {
            let mut headers = HeaderMap::new();
            headers.insert(name, HeaderValue::from_static("1"));
            headers.insert(AUTHORIZATION, HeaderValue::from_static("signed"));
            let key = idempotency_key(&headers, "shop", &[0; 32], Some([1; 32]));
            assert_eq!(key.as_ref(), Some(&expected), "{name}");
        }
    }
}
