//! A message's history as a sequence of events, followed by what it still waits for.
use super::{
    AttemptOutcome, DeliveryState, bounce_id, describe_state, failed_attempts, handling_facts, id_text,
    letter::{self, LetterStep},
    mailbox, tls_text,
};
use crate::text::{content_check_text, last_reply, mail_check_text};
use sealane_cluster_admin::{Cluster, received_ms};
use sealane_wire::v1::{self, queued_recipient::Reason, recipient_record::State};
use std::{collections::BTreeMap, fmt};

/// What happened to a message.
#[derive(Debug, Clone, PartialEq)]
pub struct Timeline {
    /// The arrival, its checks, and then all other events, oldest first.
    pub events: Vec<Event>,
    /// Whether the node left out some attempts, because there are too many.
    pub is_truncated: bool,
    /// The recipients without a final result. Empty once the message has left the queue.
    pub waiting: Vec<Waiting>,
}

#[derive(Debug, Clone, PartialEq)]
pub struct Event {
    /// The time, in milliseconds since 1970.
    pub at_ms: u64,
    pub kind: EventKind,
}

#[derive(Debug, Clone, PartialEq)]
pub enum EventKind {
    /// A client submitted the message.
    Received(Box<v1::EntryRecord>),
    /// The cluster wrote the message itself, such as a DSN. `purpose` says what for.
    Generated { node: String, purpose: String },
    /// A check ran before the message was accepted.
    Checked(Check),
    /// A relay tried to deliver the message.
    Attempted(Attempt),
    /// A certified or pick-up message took a step for one recipient.
    Letter { recipient: String, step: LetterStep },
    /// The queue gave up on recipients between attempts, because their time ran out or an
    /// administrator returned the message.
    GivenUp { recipients: Vec<String>, by_administrator: bool, bounce_id: Option<String> },
    /// An operator has overruled the policy for these recipients.
    Decided { recipients: Vec<String>, decision: v1::Decision },
    /// The message was deleted before these recipients had a result. `actor` is empty if unknown.
    Deleted { recipients: Vec<String>, actor: String },
}

/// A check or an edit at acceptance. `Display` describes its result, and [`Self::name`] its kind.
#[derive(Debug, Clone, PartialEq)]
pub enum Check {
    /// The document that allowed the message.
    Policy { rule: String, revision: u64 },
    /// An Access rule that accepted a recipient, as "document/rule".
    AccessRule(String),
    /// SPF, DKIM, DMARC or ARC.
    Authentication(v1::MailCheck),
    /// A Flow rule that acted on the message, as "document/rule".
    FlowRule(String),
    /// An action of a Flow rule that was left out to preserve the content's protection.
    WithheldAction(String),
    /// The sender that the client gave, which a Flow rule replaced.
    OriginalSender(String),
    /// A signature or encryption that a Content document asks for, and whether it is only planned.
    Content(v1::ContentCheck, bool),
    /// Why the policy held the message on arrival.
    Hold(String),
}

/// One attempt, for the recipients that had the same result.
#[derive(Debug, Clone, PartialEq)]
pub struct Attempt {
    pub outcome: AttemptOutcome,
    pub recipients: Vec<String>,
    /// The relay that made it. Empty for a successful attempt, whose relay is not recorded.
    pub relay: String,
    /// The next hop, such as `mx.example [192.0.2.1]:25`. Empty if none was reached.
    pub host: String,
    /// The TLS version, rule and verification in words. Empty if there was no session.
    pub tls: String,
    /// What the relay did to the content, as [`handling_facts`] gives it.
    pub handling: Vec<(&'static str, String)>,
    /// The next hop's reply with its codes, or the local error.
    pub reply: String,
    /// When the next attempt was scheduled for, in milliseconds since 1970.
    pub retry_at_ms: Option<u64>,
    /// The queue id of the DSN that reported a failure.
    pub bounce_id: Option<String>,
}

/// Recipients that are still queued for the same reason.
#[derive(Debug, Clone, PartialEq)]
pub struct Waiting {
    pub recipients: Vec<String>,
    /// `Unspecified` if no node gave a reason.
    pub reason_kind: Reason,
    /// Why they wait or, if no node said so, their state in words.
    pub reason: String,
    /// The content protection that they are owed, in words. Empty if there is none.
    pub owed: String,
    /// The rest of their plan, in words. Empty if the caller may not see it.
    pub plan: String,
}

impl Timeline {
    /// Builds the timeline. For a queued message it asks the shard's leader why it waits, and does
    /// without that if the call fails.
    pub async fn load(cluster: &Cluster, history: &v1::MessageHistory) -> Self {
        if history.ended_at_ms > 0 {
            return Self::new(history, None);
        }
        let id = id_text(&history.id);
        let reply = Box::pin(cluster.show_message(&id)).await;
        let queued = reply.ok().and_then(|reply| reply.message);
        Self::new(history, queued.as_ref())
    }

    /// Builds the timeline from a message's history and its state in the queue.
    pub fn new(history: &v1::MessageHistory, queued: Option<&v1::QueuedMessage>) -> Self {
        // The arrival stays first, although another machine's clock has timed the later events.
        let mut events = arrival(history);
        events.extend(results(history));
        Self {
            events,
            is_truncated: history.more_steps
                || history.letters.iter().flat_map(|one| &one.letter).any(|letter| letter.omitted_steps > 0),
            waiting: waiting(history, queued),
        }
    }
}

impl Check {
    /// Returns a short label for the kind of check.
    pub fn name(&self) -> &'static str {
        match self {
            Self::Policy { .. } => "allowed by",
            Self::AccessRule(_) => "access rule",
            Self::Authentication(_) => "sender authentication",
            Self::FlowRule(_) => "flow rule",
            Self::WithheldAction(_) => "withheld action",
            Self::OriginalSender(_) => "original sender",
            Self::Content(..) => "content rule",
            Self::Hold(_) => "held on arrival",
        }
    }
}

impl fmt::Display for Check {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Policy { rule, revision } => write!(f, "{rule} (policy revision {revision})"),
            Self::Authentication(check) => f.write_str(&mail_check_text(check)),
            Self::Content(check, is_planned) => f.write_str(&content_check_text(check, *is_planned)),
            Self::AccessRule(text)
            | Self::FlowRule(text)
            | Self::WithheldAction(text)
            | Self::OriginalSender(text)
            | Self::Hold(text) => f.write_str(text),
        }
    }
}

fn arrival(m: &v1::MessageHistory) -> Vec<Event> {
    let entry = m.entry.clone().unwrap_or_default();
    let at_ms = received_ms(m);
    if entry.peer.is_empty() {
        let kind = EventKind::Generated { node: entry.relay, purpose: entry.rule };
        return vec![Event { at_ms, kind }];
    }
    let checked = checks(m, &entry).into_iter().map(EventKind::Checked);
    let kinds = std::iter::once(EventKind::Received(Box::new(entry))).chain(checked);
    kinds.map(|kind| Event { at_ms, kind }).collect()
}

/// Returns the checks that the entry record names, in the order in which a relay runs them.
fn checks(m: &v1::MessageHistory, entry: &v1::EntryRecord) -> Vec<Check> {
    let mut all = vec![Check::Policy { rule: entry.rule.clone(), revision: entry.policy_revision }];
    all.extend(entry.access_rules.iter().cloned().map(Check::AccessRule));
    all.extend(entry.checks.iter().cloned().map(Check::Authentication));
    let redirecting =
        |rule: &String| if entry.redirecting_rule() == Some(rule) { ", which has replaced the recipients" } else { "" };
    all.extend(entry.flow_rules().iter().map(|rule| Check::FlowRule(format!("{rule}{}", redirecting(rule)))));
    let withheld = entry.withheld_actions().iter().cloned();
    all.extend(withheld.map(Check::WithheldAction));
    let original = entry.original_sender().map(str::to_owned);
    all.extend(original.map(Check::OriginalSender));
    all.extend(m.content_checks().map(|(check, is_planned)| Check::Content(check.clone(), is_planned)));
    if !entry.hold.is_empty() {
        all.push(Check::Hold(entry.hold.clone()));
    }
    all
}

/// Returns the events after the arrival, oldest first.
fn results(m: &v1::MessageHistory) -> Vec<Event> {
    let mut events = Vec::new();
    for one in &m.letters {
        let steps = one.letter.iter().flat_map(|letter| &letter.steps);
        events.extend(steps.map(|step| Event {
            at_ms: step.at_ms,
            kind: EventKind::Letter { recipient: mailbox(m, one.recipient).to_owned(), step: LetterStep::new(step) },
        }));
    }
    for (step, part) in failed_attempts(m) {
        let kind = if step.relay.is_empty() && part.state() == State::Expired {
            EventKind::GivenUp {
                recipients: mailboxes(m, part),
                by_administrator: m.returned,
                bounce_id: bounce_id(step, part),
            }
        } else {
            EventKind::Attempted(Attempt {
                relay: step.relay.clone(),
                bounce_id: bounce_id(step, part),
                ..attempt(m, part)
            })
        };
        let at_ms = step.at_ms;
        events.push(Event { at_ms, kind });
    }
    let mut decisions: BTreeMap<_, (&v1::Decision, Vec<String>)> = BTreeMap::new();
    for part in &m.recipients {
        for decision in &part.decisions {
            let same = decisions.entry((decision.at_ms, decision.kind));
            same.or_insert((decision, Vec::new())).1.extend(mailboxes(m, part));
        }
    }
    events.extend(decisions.into_values().map(|(decision, recipients)| Event {
        at_ms: decision.at_ms,
        kind: EventKind::Decided { recipients, decision: decision.clone() },
    }));
    // A successful attempt has no step, because the recipient's final state shows it.
    let mut deleted = Vec::new();
    for part in &m.recipients {
        match DeliveryState::of(m, part.state()) {
            DeliveryState::Delivered => events.push(Event {
                // An older build did not record the time of the attempt.
                at_ms: match part.last_attempt_ms {
                    0 => m.ended_at_ms.max(received_ms(m)),
                    at_ms => at_ms,
                },
                kind: EventKind::Attempted(attempt(m, part)),
            }),
            DeliveryState::Deleted => deleted.extend(mailboxes(m, part)),
            _ => {}
        }
    }
    if !deleted.is_empty() {
        let actor = m.ended_by.as_ref().map(|record| record.actor.clone());
        events.push(Event {
            at_ms: m.ended_at_ms,
            kind: EventKind::Deleted { recipients: deleted, actor: actor.unwrap_or_default() },
        });
    }
    events.sort_by_key(|event| event.at_ms);
    events
}

fn attempt(m: &v1::MessageHistory, part: &v1::MessageHistoryPart) -> Attempt {
    let reply = part.reply.as_ref();
    Attempt {
        outcome: AttemptOutcome::of(part.state()),
        recipients: mailboxes(m, part),
        relay: String::new(),
        host: reply.map(|r| r.remote.clone()).unwrap_or_default(),
        tls: tls_text(part.tls.as_ref(), reply),
        handling: handling_facts(reply),
        reply: reply.map(last_reply).unwrap_or_default(),
        retry_at_ms: (part.due_ms > 0).then_some(part.due_ms),
        bounce_id: None,
    }
}

fn mailboxes(m: &v1::MessageHistory, part: &v1::MessageHistoryPart) -> Vec<String> {
    part.recipients.iter().map(|n| mailbox(m, *n).to_owned()).collect()
}

fn waiting(m: &v1::MessageHistory, queued: Option<&v1::QueuedMessage>) -> Vec<Waiting> {
    let queued: BTreeMap<&str, &v1::QueuedRecipient> =
        queued.into_iter().flat_map(|message| &message.recipients).map(|r| (r.mailbox.as_str(), r)).collect();
    let mut by_reason: BTreeMap<_, Vec<String>> = BTreeMap::new();
    for part in &m.recipients {
        let state = DeliveryState::of(m, part.state());
        if !matches!(state, DeliveryState::Waiting | DeliveryState::Leased | DeliveryState::Held) {
            continue;
        }
        for (n, address) in part.recipients.iter().zip(mailboxes(m, part)) {
            let open = m.letter(*n).filter(|l| l.is_open() && state != DeliveryState::Held);
            let reason = match (open, queued.get(address.as_str())) {
                (Some(open), _) => (Reason::Unspecified, letter::status(open)),
                (_, Some(r)) if !r.reason.is_empty() => (r.reason_kind(), r.reason.clone()),
                _ => (Reason::Unspecified, describe_state(m, part, None)),
            };
            let owed = queued.get(address.as_str()).and_then(|r| r.owed.as_ref());
            let owed = owed.map(v1::OwedProtection::text).unwrap_or_default();
            let plan = queued.get(address.as_str()).and_then(|r| r.plan.as_ref());
            let plan = plan.map(|plan| plan.lines().join("; ")).unwrap_or_default();
            by_reason.entry((reason, owed, plan)).or_default().push(address);
        }
    }
    by_reason
        .into_iter()
        .map(|(((reason_kind, reason), owed, plan), recipients)| Waiting {
            recipients,
            reason_kind,
            reason,
            owed,
            plan,
        })
        .collect()
}

#[cfg(test)]
mod tests;
