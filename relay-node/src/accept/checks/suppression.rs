//! Refuses the recipients that are on the suppression list of a submitter with `suppress: true`.
//! Each refusal is a SUPPRESSED event, which is committed before the reply.
//!
//! Under `skipSuppressed` the HTTP API reports no such refusal. Its event then waits for the id of the
//! message, by which the application recognises it.
use super::{
    Checks,
    check::{Check, Context},
};
use crate::{
    accept::{Acceptor, Refused, envelope::Recipient},
    metrics::Refusal,
};
use jiff::Timestamp;
use sealane_client::{SuppressionClient, SuppressionError};
use sealane_smtp::server::Listener;
use sealane_types::{MessageId, Reply, sanitize};
use sealane_wire::v1::{self, suppression::Reason};
use std::{
    collections::HashMap,
    sync::{Mutex, PoisonError},
    time::Duration,
};
use tokio::time::{Instant, sleep};

/// The average time between two refusals of one submitter at this relay. Each is a Raft log entry,
/// and costs the client only one command.
const REFUSAL_INTERVAL: Duration = Duration::from_millis(10);
/// How far a submitter may run ahead of that rate before it has to wait.
const BURST: Duration = Duration::from_secs(10);
/// The longest wait for a refusal. Beyond it the recipient is deferred, which writes nothing.
const MAX_WAIT: Duration = Duration::from_secs(5);
/// Maximum number of recipients in one event.
const MAX_EVENT_RECIPIENTS: usize = 100;

/// Spaces the refusals of each submitter.
#[derive(Debug, Default)]
pub(crate) struct RefusalPacer {
    /// For each submitter that is ahead of its rate, when its refusals so far will be paid for.
    paid_at: Mutex<HashMap<String, Instant>>,
}

impl RefusalPacer {
    /// Takes the submitter's next turn, and returns the time until then. Returns `None`, and takes
    /// nothing, if that is longer than [`MAX_WAIT`].
    fn take_turn(&self, submitter: &str, now: Instant) -> Option<Duration> {
        let mut all = self.paid_at.lock().unwrap_or_else(PoisonError::into_inner);
        all.retain(|_, paid_at| *paid_at > now);
        let paid_at = all.entry(submitter.to_owned()).or_insert(now);
        let wait = paid_at.duration_since(now).saturating_sub(BURST);
        if wait > MAX_WAIT {
            return None;
        }
        *paid_at += REFUSAL_INTERVAL;
        Some(wait)
    }
}

#[derive(Debug, Default)]
pub(super) struct SuppressionList {
    /// The event of the last recipient, if it is skipped.
    skipped: Option<Box<v1::Event>>,
}

impl Checks {
    pub(in crate::accept) fn take_skipped(&mut self) -> Option<Box<v1::Event>> {
        self.suppression.skipped.take()
    }
}

impl Acceptor {
    /// Commits the events of the recipients that one request has skipped, and returns their id. That is
    /// the id of the `message`, if one was queued. A shard takes one such event for each id, so they are
    /// merged, and only the first hundred recipients get that id.
    ///
    /// # Cancel safety
    /// After a cancelled call, some events may be committed.
    pub(crate) async fn record_skipped(
        &self,
        message: Option<MessageId>,
        events: &[v1::Event],
    ) -> Result<MessageId, Refused> {
        let id = message.map_or_else(|| self.new_event_id(), Ok)?;
        let mut first_id = Some(id);
        let batches = events.chunks(MAX_EVENT_RECIPIENTS);
        let merged: Vec<v1::Event> = batches.filter_map(merge).collect();
        for mut event in merged {
            if let Some(id) = first_id.take() {
                event.id = id.as_bytes().to_vec().into();
            }
            let recorded = self.suppressions.record_suppressed(&event).await;
            recorded.map_err(|error| unavailable(&error))?;
        }
        Ok(id)
    }

    fn new_event_id(&self) -> Result<MessageId, Refused> {
        let shard = self.queue.client.choose_shard();
        let shard = shard.ok_or_else(|| unavailable(&"no shard has a leader"))?;
        Ok(self.queue.client.new_id(shard))
    }
}

/// Returns one event for the recipients of all `events`, with the reply and reason that they share.
fn merge(events: &[v1::Event]) -> Option<v1::Event> {
    let (first, others) = events.split_first()?;
    let mut merged = first.clone();
    for other in others {
        merged.recipients.extend_from_slice(&other.recipients);
        if let Some(reply) = merged.reply.as_mut().filter(|_| other.reply != first.reply) {
            reply.enhanced = "5.7.1".into();
            reply.text = "Recipient is on the suppression list".into();
        }
        if other.reason != first.reason {
            merged.reason.clear();
        }
    }
    Some(merged)
}

impl Check for SuppressionList {
    async fn rcpt(&mut self, cx: Context<'_>, to: &mut Recipient) -> Result<(), Refused> {
        let submitter = cx.envelope.client.submitter.as_deref();
        let Some(name) = submitter.filter(|name| cx.envelope.policy.submitters().suppresses(name)) else {
            return Ok(());
        };
        // Boxed, so that the future of every other recipient stays small.
        Box::pin(check(cx, &cx.acceptor.suppressions, name, to, &mut self.skipped)).await
    }
}

async fn check(
    cx: Context<'_>,
    cluster: &SuppressionClient,
    submitter: &str,
    to: &Recipient,
    skipped: &mut Option<Box<v1::Event>>,
) -> Result<(), Refused> {
    let named = to.named.as_given();
    let mut addresses = vec![named.to_owned()];
    // A bounce lists the mailbox behind an alias. One member of several must not stop the others.
    if let [mailbox] = to.mailboxes.as_slice()
        && *mailbox != to.named
    {
        addresses.push(mailbox.as_given().to_owned());
    }
    let entry = match cluster.first_listed(submitter, &addresses).await {
        Ok(Some(entry)) => entry,
        // An address that a list cannot hold, such as a bare `postmaster`, is not on it.
        Ok(None) | Err(SuppressionError::Invalid(_)) => return Ok(()),
        Err(error) => return Err(unavailable(&error)),
    };
    let wait = cx.acceptor.refusal_pacer.take_turn(submitter, Instant::now());
    let wait = wait.ok_or_else(|| {
        let text = "Too many suppressed recipients, try again later";
        Refused::new(Refusal::Suppressed, 451, (4, 7, 1), text)
    })?;
    if !wait.is_zero() {
        sleep(wait).await;
    }
    let reply = refusal(&entry);
    let why = Refusal::Suppressed;
    // A retry gets its first answer in place of this refusal, so it must cause no event. Its first
    // message may be the very one whose bounce has listed the address.
    if let Some(key) = &cx.envelope.key
        && let Some(recalled) = cx.acceptor.queue.recall(key, &reply).await
    {
        return Err(recalled.err().unwrap_or(Refused { reply, why }));
    }
    let id = cx.acceptor.new_event_id()?;
    let event = v1::Event {
        kind: v1::event::Kind::Suppressed.into(),
        id: id.as_bytes().to_vec().into(),
        mail: Some(v1::EventMail {
            submitter: submitter.to_owned(),
            sender: cx.envelope.reverse_path.to_string(),
            accepted_at_ms: id.time_ms(),
            labels: cx.envelope.labels.clone(),
            ..Default::default()
        }),
        recipients: vec![named.to_owned()],
        reply: Some(v1::Reply {
            code: reply.code.into(),
            enhanced: reply.enhanced.map(|e| e.to_string()).unwrap_or_default(),
            text: reply.text.clone(),
            origin: v1::reply::Origin::Relay.into(),
            ..Default::default()
        }),
        reason: entry.reason().name().to_owned(),
        ..Default::default()
    };
    if cx.envelope.client.listener == Listener::Https && cx.envelope.policy.submitters().skips_suppressed(submitter) {
        *skipped = Some(Box::new(event));
    } else {
        let recorded = cluster.record_suppressed(&event).await;
        recorded.map_err(|error| unavailable(&error))?;
    }
    Err(Refused { reply, why })
}

fn unavailable(cause: &impl std::fmt::Display) -> Refused {
    tracing::warn!(error = %cause, "suppression is unavailable");
    let text = "The suppression list is unavailable, try again later";
    Refused::new(Refusal::Queue, 451, (4, 3, 0), text)
}

/// Returns the reply to a recipient with this entry. It leaves out an administrator's note.
fn refusal(entry: &v1::Suppression) -> Reply {
    let at = i64::try_from(entry.at_ms).ok();
    let at = at.and_then(|ms| Timestamp::from_millisecond(ms).ok());
    let since = at.unwrap_or_default().strftime("%Y-%m-%d").to_string();
    let (status, cause) = match entry.reason() {
        Reason::Bounce if entry.message.is_empty() => ((5, 1, 1), "after a bounce".to_owned()),
        Reason::Bounce => {
            let reply = sanitize(entry.detail.as_bytes(), v1::Suppression::MAX_DETAIL_BYTES);
            ((5, 1, 1), format!("after a bounce: {reply}"))
        }
        Reason::Complaint => ((5, 7, 1), "after a complaint".to_owned()),
        Reason::Manual | Reason::Unspecified => ((5, 7, 1), "by an administrator".to_owned()),
    };
    let text = format!("Recipient was put on the suppression list on {since} {cause}");
    Reply::new(550, status, text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_submitter_gets_a_burst_then_waits_and_then_is_deferred_while_others_are_not() {
        let pacer = RefusalPacer::default();
        let now = Instant::now();
        let waits: Vec<_> = (0..2000).map(|_| pacer.take_turn("shop", now)).collect();
        assert_eq!(waits[1000], Some(Duration::ZERO));
        assert_eq!(waits[1001], Some(REFUSAL_INTERVAL));
        assert_eq!(waits[1500], Some(MAX_WAIT));
        assert!(waits[1501..].iter().all(Option::is_none));
        assert_eq!(pacer.take_turn("bank", now), Some(Duration::ZERO));
        let later = now + MAX_WAIT + REFUSAL_INTERVAL;
        assert_eq!(pacer.take_turn("shop", later), Some(Duration::ZERO));
    }

    #[test]
    fn a_refusal_gives_the_date_and_the_reason_but_no_note() {
        let reply = |reason: Reason, message: &'static [u8]| {
            let entry = v1::Suppression {
                reason: reason.into(),
                at_ms: 1_700_000_000_000,
                detail: "550 5.1.1 User\r\nunknown".into(),
                message: message.into(),
                ..Default::default()
            };
            let text = refusal(&entry).to_string();
            text.replace("Recipient was put on the suppression list on ", "")
        };
        assert_eq!(reply(Reason::Bounce, &[1; 16]), "550 5.1.1 2023-11-14 after a bounce: 550 5.1.1 User??unknown");
        for (reason, expected) in [
            (Reason::Bounce, "550 5.1.1 2023-11-14 after a bounce"),
            (Reason::Complaint, "550 5.7.1 2023-11-14 after a complaint"),
            (Reason::Manual, "550 5.7.1 2023-11-14 by an administrator"),
        ] {
            assert_eq!(reply(reason, &[]), expected);
        }
    }
}
