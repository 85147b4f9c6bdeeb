//! The items of a message's timeline.
use super::labels::{abridged, capitalized, message_url};
use crate::ui::{Time, Tone};
use sealane_admin_client::{
    message::{
        AttemptOutcome,
        letter::{LetterStep, mail_noun},
        timeline::{Attempt, Check, Event, EventKind},
    },
    text::last_reply,
};
use sealane_wire::v1::{self, LetterStepKind};

/// A line of a description list.
pub(super) struct Fact {
    pub(super) label: &'static str,
    pub(super) value: String,
}

/// Returns the facts that have a value.
pub(super) fn facts<const N: usize>(all: [(&'static str, &str); N]) -> Vec<Fact> {
    let known = all
        .into_iter()
        .filter(|(_, value)| !value.is_empty())
        .map(|(label, value)| Fact { label, value: value.to_owned() });
    known.collect()
}

pub(super) struct Item {
    pub(super) tone: Tone,
    pub(super) title: String,
    pub(super) at: Time,
    pub(super) facts: Vec<Fact>,
    pub(super) checks: Vec<CheckLine>,
    /// An SMTP reply, or a local error.
    pub(super) reply: String,
    pub(super) retry_at: Option<Time>,
    pub(super) link: Option<MailLink>,
}

/// A link to another message.
pub(super) struct MailLink {
    pub(super) url: String,
    /// What that message is, such as "offer".
    pub(super) noun: &'static str,
}

fn bounce_link(id: &str) -> MailLink {
    MailLink { url: message_url(id), noun: "bounce to the sender" }
}

pub(super) struct CheckLine {
    pub(super) tone: Tone,
    pub(super) name: &'static str,
    pub(super) result: String,
}

impl Item {
    fn new(tone: Tone, title: &str, at: Time, facts: Vec<Fact>) -> Self {
        Self {
            tone,
            title: title.to_owned(),
            at,
            facts,
            checks: Vec::new(),
            reply: String::new(),
            retry_at: None,
            link: None,
        }
    }
}

/// Returns an item for each event, except that consecutive checks share one.
pub(super) fn of_message(events: Vec<Event>) -> Vec<Item> {
    let mut items: Vec<Item> = Vec::new();
    for Event { at_ms, kind } in events {
        let at = Time::from_ms(at_ms);
        let item = match kind {
            EventKind::Received(entry) => Item::new(Tone::Info, "Received", at, client(&entry)),
            EventKind::Generated { node, purpose } => {
                let origin = facts([("Purpose", purpose.as_str()), ("Node", node.as_str())]);
                Item::new(Tone::Info, "Written by Sealane", at, origin)
            }
            EventKind::Checked(check) => {
                let earlier = items.pop_if(|item| !item.checks.is_empty());
                let first = || Item::new(Tone::Neutral, "Checked", at, Vec::new());
                let mut item = earlier.unwrap_or_else(first);
                item.checks.push(check_line(&check));
                item
            }
            EventKind::Attempted(attempt) => attempted(attempt, at),
            EventKind::Letter { recipient, step } => letter_step(&recipient, step, at),
            EventKind::GivenUp { recipients, by_administrator, bounce_id } => {
                let title = if by_administrator {
                    "Bounced by an administrator"
                } else {
                    "Bounced because its time in the queue ran out"
                };
                let to = abridged(&recipients);
                Item {
                    link: bounce_id.as_deref().map(bounce_link),
                    ..Item::new(Tone::Bad, title, at, facts([("To", to.as_str())]))
                }
            }
            EventKind::Decided { recipients, decision } => {
                let to = abridged(&recipients);
                let text = decision.text();
                let what = facts([("To", to.as_str()), ("Decision", text.as_str())]);
                Item::new(Tone::Warning, "Overruled by an operator", at, what)
            }
            EventKind::Deleted { recipients, actor } => {
                let to = abridged(&recipients);
                let who = facts([("To", to.as_str()), ("By", actor.as_str())]);
                Item::new(Tone::Neutral, "Deleted", at, who)
            }
        };
        items.push(item);
    }
    items
}

pub(super) fn of_refusal(refusal: &v1::RefusalRecord, at: Time) -> Vec<Item> {
    let entry = refusal.entry.clone().unwrap_or_default();
    let cause = facts([("Reason", refusal.reason.as_str()), ("Rule", entry.rule.as_str())]);
    let refused = Item {
        reply: refusal.reply.as_ref().map(last_reply).unwrap_or_default(),
        ..Item::new(Tone::Violet, "Refused", at, cause)
    };
    let offered = Item::new(Tone::Info, "Offered", at, client(&entry));
    vec![offered, refused]
}

/// Says who brought the message, and how.
fn client(entry: &v1::EntryRecord) -> Vec<Fact> {
    let tls = entry.tls.clone().unwrap_or_default();
    let session = format!("{} {}", tls.version, tls.cipher);
    facts([
        ("Client", entry.peer.as_str()),
        ("HELO", entry.helo.as_str()),
        ("Submitter", entry.submitter.as_str()),
        ("User", entry.user.as_str()),
        ("TLS", session.trim()),
        ("Relay", entry.relay.as_str()),
        ("Listener", entry.listener.as_str()),
    ])
}

fn check_line(check: &Check) -> CheckLine {
    let tone = match check {
        Check::Policy { .. } | Check::AccessRule(_) => Tone::Good,
        // The results are those of RFC 8601 section 2.7.
        Check::Authentication(check) => match check.result.as_str() {
            "pass" => Tone::Good,
            "fail" | "permerror" => Tone::Bad,
            "softfail" | "temperror" | "policy" => Tone::Warning,
            _ => Tone::Neutral,
        },
        Check::Hold(_) | Check::WithheldAction(_) => Tone::Warning,
        Check::FlowRule(_) | Check::OriginalSender(_) | Check::Content(..) => Tone::Neutral,
    };
    CheckLine { tone, name: check.name(), result: check.to_string() }
}

fn attempted(attempt: Attempt, at: Time) -> Item {
    let (tone, title) = match attempt.outcome {
        AttemptOutcome::Delivered => (Tone::Good, "Delivered"),
        AttemptOutcome::Deferred => (Tone::Warning, "Deferred"),
        AttemptOutcome::Failed => (Tone::Bad, "Bounced"),
        AttemptOutcome::Expired => (Tone::Bad, "Bounced after the last attempt"),
    };
    let to = abridged(&attempt.recipients);
    let mut session = facts([
        ("To", to.as_str()),
        ("Host", attempt.host.as_str()),
        ("TLS", attempt.tls.as_str()),
        ("Relay", attempt.relay.as_str()),
    ]);
    session.extend(attempt.handling.into_iter().map(|(label, value)| Fact { label, value }));
    let is_deferred = attempt.outcome == AttemptOutcome::Deferred;
    let retry_at_ms = attempt.retry_at_ms.filter(|_| is_deferred);
    Item {
        reply: attempt.reply,
        retry_at: retry_at_ms.map(Time::from_ms),
        link: attempt.bounce_id.as_deref().map(bounce_link),
        ..Item::new(tone, title, at, session)
    }
}

fn letter_step(recipient: &str, step: LetterStep, at: Time) -> Item {
    use LetterStepKind as Kind;
    let tone = match step.kind {
        Kind::MailDelivered | Kind::Opened | Kind::Accepted => Tone::Good,
        Kind::MailDeferred | Kind::Held | Kind::Kept | Kind::Restored => Tone::Warning,
        Kind::MailBounced | Kind::Refused => Tone::Bad,
        Kind::MailQueued | Kind::Released | Kind::AcceptanceWaits => Tone::Info,
        Kind::Withdrawn | Kind::Ended | Kind::Unspecified => Tone::Neutral,
    };
    let session = facts([("Letter to", recipient), ("Host", step.host.as_str()), ("TLS", step.tls.as_str())]);
    Item {
        reply: step.reply,
        link: (!step.mail_id.is_empty())
            .then(|| MailLink { url: message_url(&step.mail_id), noun: mail_noun(step.mail) }),
        ..Item::new(tone, &capitalized(&step.title), at, session)
    }
}
