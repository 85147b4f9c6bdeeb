//! Drives the transaction of a request that sends mail. If any recipient is refused, so is the
//! whole message, because a response cannot name some recipients as accepted.
use super::{Api, LISTENER};
use crate::{
    accept::{
        Client, IdempotencyKey, Refused, RefusedMail, RequestMemory, Transaction, decode_field_text,
    },
    metrics::Refusal,
};
use bytes::Bytes;
use http::HeaderMap;
use sealane_runtime::blocking;
use sealane_ses::{Error, ErrorKind, Label, Labels, Mail};
use sealane_smtp::{MailParameters, RcptParameters, server::BodyOutcome};
use sealane_types::{CHUNK_SIZE, MessageId, Reply};
use sealane_wire::v1;
use std::sync::Arc;

/// The "with" clause of the Received field. No protocol type is registered for HTTP, and RFC 5321
/// section 4.4 allows any atom.
const PROTOCOL: &str = "HTTPS";
const IDEMPOTENCY_KEY: &str = "idempotency-key";
/// The header whose value an AWS SDK keeps through the retries of one call.
const INVOCATION_ID: &str = "amz-sdk-invocation-id";
const MAX_KEY_BYTES: usize = 255;
const WHOLE_MESSAGE: &str = "Message";

/// A refusal before the content was passed on.
struct EarlyRefusal {
    /// What was refused, for the text of the error.
    subject: String,
    reply: Reply,
}

impl EarlyRefusal {
    fn new(subject: String, refused: Refused) -> Self {
        let reply = refused.reply;
        Self { subject, reply }
    }
}

impl Api {
    /// Queues `mail`, and returns its id, or that of the first message with the same `key`.
    pub(super) async fn send(
        &self,
        client: Arc<Client>,
        mut mail: Mail,
        key: Option<IdempotencyKey>,
        mut memory: RequestMemory,
    ) -> Result<MessageId, Error> {
        memory.shrink_to(mail.content.capacity());
        let begun = Box::pin(self.begin(client, &mut mail, key.clone())).await;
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
            Err(EarlyRefusal { subject, reply }) => {
                drop((content, memory));
                let outcome = match &key {
                    Some(key) => Box::pin(self.context.acceptor.recall(key, reply)).await,
                    None => BodyOutcome::Reply(reply),
                };
                (subject, outcome)
            }
        };
        match outcome {
            BodyOutcome::Durable(durable) => Ok(durable.id()),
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

    /// Takes the transaction through MAIL, RCPT and DATA.
    async fn begin(
        &self,
        client: Arc<Client>,
        mail: &mut Mail,
        key: Option<IdempotencyKey>,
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
        if !mail.labels.is_empty() {
            transaction.set_labels(to_record(std::mem::take(&mut mail.labels)));
        }
        if let Some(key) = key {
            transaction.set_idempotency_key(key);
        }
        let parameters = RcptParameters::default();
        for mailbox in &mail.recipients {
            let added = transaction.rcpt(mailbox.clone(), &parameters).await;
            if let Err(refusal) = added {
                transaction.abort(refusal.refused.why);
                let subject = format!("Recipient {}", mailbox.as_given());
                return Err(EarlyRefusal::new(subject, refusal.refused));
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
        self.context.acceptor.refusals.note(&RefusedMail {
            recipients: &recipients,
            ..RefusedMail::new(client, &sender, &reply, why.as_str())
        });
        let subject = WHOLE_MESSAGE.to_owned();
        EarlyRefusal { subject, reply }
    }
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

/// Returns the key of a request whose body has the hash `sha256`. The application's own key is
/// preferred, because it outlives one call of the SDK.
pub(super) fn idempotency_key(
    headers: &HeaderMap,
    submitter: &str,
    sha256: &[u8; 32],
) -> Option<IdempotencyKey> {
    if let Some(key) = headers.get(IDEMPOTENCY_KEY) {
        return Some(IdempotencyKey::explicit(submitter, key.as_bytes(), sha256));
    }
    let id = headers.get(INVOCATION_ID).filter(|id| !id.is_empty())?;
    Some(IdempotencyKey::of_sdk(submitter, id.as_bytes(), sha256))
}

fn to_record(labels: Labels) -> v1::MessageLabels {
    let tag = |Label { name, value }: Label| v1::MessageLabel { name, value };
    // Python's mail library writes a long X-Metadata as encoded-words, and its reader expects JSON.
    let field = |Label { name, value }: Label| v1::MessageLabel {
        name,
        value: decode_field_text(value.as_bytes()),
    };
    v1::MessageLabels {
        tags: labels.tags.into_iter().map(tag).collect(),
        configuration_set: labels.configuration_set,
        fields: labels.fields.into_iter().map(field).collect(),
    }
}
