//! An autoresponder for requests for certificate revocation lists (CRLs, RFC 1424). The request is
//! also delivered to its mailbox like any other mail.
//!
//! To prevent loops between autoresponders, automatic mail is not answered, the answer has the null
//! sender, and each sender gets only a few answers a day.
use crate::{
    accept::trust,
    queue::outbox::{Outbox, OwnMail},
};
use bytes::Bytes;
use jiff::{Timestamp, fmt::rfc2822, tz::TimeZone};
use sealane_client::Submission;
use sealane_content::answer_revocation_request;
use sealane_policy::{Addressed, ContentRule, PolicySnapshot};
use sealane_runtime::{
    blocking,
    panics::{Scope, contain},
    world,
};
use sealane_smtp::xtext;
use sealane_types::{DAY_SECONDS, Mailbox, MessageId};
use sealane_wire::{Origin, v1};
use std::{collections::HashMap, pin::pin, sync::Arc, time::Duration};
use tokio::{
    sync::{mpsc, watch},
    time::Instant,
};
use tokio_util::sync::CancellationToken;

/// The capacity of the request channel. It is small, because each request may hold 1 MiB.
const CHANNEL_CAPACITY: usize = 4;
/// The maximum number of answers that one relay sends to one sender within a [`WINDOW`].
const MAX_ANSWERS_PER_SENDER: u32 = 5;
const WINDOW: Duration = Duration::from_secs(DAY_SECONDS);
/// The maximum number of senders tracked. When the table is full, new senders get no answer until
/// entries expire after a day.
const MAX_SENDERS: usize = 10_000;

/// A filter on accepted mail that passes CRL requests to the task that answers them.
#[derive(Debug, Clone)]
pub(crate) struct RequestInbox {
    policy: watch::Receiver<Option<Arc<PolicySnapshot>>>,
    requests: mpsc::Sender<Request>,
}

/// A message to the `revocations_address` of a Content rule.
#[derive(Debug)]
pub(crate) struct Request {
    policy: Arc<PolicySnapshot>,
    rule: ContentRule,
    sender: String,
    message_id: String,
    message: Bytes,
}

pub(crate) type Requests = mpsc::Receiver<Request>;

impl RequestInbox {
    pub(crate) fn new(policy: watch::Receiver<Option<Arc<PolicySnapshot>>>) -> (Self, Requests) {
        let (requests, waiting) = mpsc::channel(CHANNEL_CAPACITY);
        (Self { policy, requests }, waiting)
    }

    /// Queues an accepted message for an answer if it is addressed to a CRL service. If the channel
    /// is full, the request is not answered.
    pub(crate) fn offer(&self, submission: &Submission, message: &Bytes) {
        let Some(policy) = self.policy.borrow().clone() else {
            return;
        };
        let envelope = &submission.envelope;
        let mut rules = policy.contents().iter().filter(|rule| {
            let is_asked = |text: &str| Mailbox::parse(text).is_ok_and(|to| rule.answers(&to));
            // If the service address is an alias, it has been expanded and remains only in ORCPT.
            let alias = |orcpt: &str| xtext::original_address(orcpt).is_some_and(|a| is_asked(&a));
            // Test this first: most rules have no service address, and a message may have thousands
            // of recipients.
            !rule.document().revocations_address.is_empty()
                && envelope.recipients.iter().any(|r| is_asked(&r.mailbox) || alias(&r.orcpt))
        });
        if envelope.reverse_path.is_empty() || !submission.entry.hold.is_empty() {
            return;
        }
        if let Some(rule) = rules.next() {
            let _ = self.requests.try_send(Request {
                policy: policy.clone(),
                rule: rule.clone(),
                sender: envelope.reverse_path.clone(),
                message_id: submission.entry.message_id.clone(),
                message: message.clone(),
            });
        }
    }
}

/// For each sender, the start of its one-day window and the number of requests in it.
#[derive(Debug, Default)]
struct Senders(HashMap<String, (Instant, u32)>);

impl Senders {
    fn may_have(&mut self, sender: &str, now: Instant) -> bool {
        let sender = sender.to_lowercase();
        if self.0.len() >= MAX_SENDERS {
            self.0.retain(|_, (since, _)| now - *since < WINDOW);
        }
        if self.0.len() >= MAX_SENDERS && !self.0.contains_key(&sender) {
            return false;
        }
        let (since, answers) = self.0.entry(sender).or_insert((now, 0));
        if now - *since >= WINDOW {
            *since = now;
            *answers = 0;
        }
        *answers += 1;
        *answers <= MAX_ANSWERS_PER_SENDER
    }
}

/// Answers requests until `stop` is cancelled.
pub(crate) async fn run(outbox: Outbox, mut requests: Requests, stop: CancellationToken) {
    let mut senders = Senders::default();
    while let Some(Some(request)) = stop.run_until_cancelled(requests.recv()).await {
        let Request { rule, sender, .. } = &request;
        let rule = rule.document().name.clone();
        let sender = sender.clone();
        let answered = blocking::run(move || {
            let text = answer_revocation_request(&request.message, &trust(request.rule.document()))?;
            Some((request, text))
        });
        let Ok(Ok(Some((request, text)))) = contain(Scope::Report, pin!(answered)).await else {
            tracing::info!(rule, sender, "a message to the address for revocation lists is not a valid request");
            continue;
        };
        if !senders.may_have(&sender, Instant::now()) {
            tracing::warn!(rule, sender, "asks too often for revocation lists: not answered");
            continue;
        }
        let Ok(id) = outbox.new_id() else {
            tracing::warn!(rule, sender, "no shard has a leader: request not answered");
            continue;
        };
        let answer = answer(id, &request, &text, &outbox.hostname, world::now_ms());
        match outbox.post(answer, &request.policy).await {
            Ok(()) => tracing::info!(rule, sender, "revocation lists sent"),
            Err(error) => tracing::warn!(rule, sender, %error, "revocation lists not sent"),
        }
    }
}

/// Builds the answer to a request. It has the null sender, so that it cannot bounce (RFC 3834
/// section 3.3).
fn answer(id: MessageId, request: &Request, text: &str, hostname: &str, now_ms: u64) -> OwnMail {
    let at = i64::try_from(now_ms).ok();
    let at = at.and_then(|ms| Timestamp::from_millisecond(ms).ok());
    let at = at.unwrap_or(Timestamp::UNIX_EPOCH).to_zoned(TimeZone::UTC);
    let date = rfc2822::to_string(&at).unwrap_or_default();
    let from = &request.rule.document().revocations_address;
    let to = &request.sender;
    let in_reply_to = match request.message_id.as_str() {
        "" => String::new(),
        id => format!("In-Reply-To: <{id}>\r\n"),
    };
    let content = format!(
        "From: <{from}>\r\nTo: <{to}>\r\nSubject: Lists of revoked certificates\r\nDate: {date}\r\n\
         Message-ID: <{id}@{hostname}>\r\n{in_reply_to}Auto-Submitted: auto-replied\r\nMIME-Version: 1.0\r\n\
         Content-Type: text/plain; charset=us-ascii\r\n\r\n{text}"
    );
    OwnMail {
        id,
        origin: Origin::CrlAnswer,
        rule: format!("Content/{}", request.rule.document().name),
        message_id: String::new(),
        envelope: v1::Envelope {
            recipients: vec![v1::Recipient { mailbox: to.clone(), ..Default::default() }],
            smtputf8: !(from.is_ascii() && to.is_ascii()),
            ..Default::default()
        },
        addressed: Addressed::Named,
        content: content.into(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sender_gets_few_answers_a_day() {
        let mut senders = Senders::default();
        let start = Instant::now();
        for _ in 0..MAX_ANSWERS_PER_SENDER {
            assert!(senders.may_have("a@b.example", start));
        }
        assert!(!senders.may_have("A@b.example", start));
        assert!(senders.may_have("other@b.example", start));
        assert!(senders.may_have("a@b.example", start + WINDOW));
        for n in 0..MAX_SENDERS {
            senders.may_have(&format!("{n}@c.example"), start + WINDOW);
        }
        assert!(!senders.may_have("late@c.example", start + WINDOW));
        assert!(senders.may_have("late@c.example", start + 3 * WINDOW));
    }
}
