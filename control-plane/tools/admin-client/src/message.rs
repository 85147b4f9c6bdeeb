//! What a message's history means: the state of each recipient, and the [`timeline`] of events.
pub mod letter;
pub mod period;
pub mod timeline;

use crate::tls;
use sealane_types::{MessageId, message_id_field};
use sealane_wire::v1::{self, MailState, recipient_record::State};
use std::collections::BTreeMap;

/// The state of a recipient in a message's history.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DeliveryState {
    Delivered,
    Failed,
    Expired,
    /// The message was deleted before this recipient had a final outcome.
    Deleted,
    Leased,
    Held,
    Waiting,
}

impl DeliveryState {
    pub fn of(m: &v1::MessageHistory, state: State) -> Self {
        match state {
            State::Delivered => Self::Delivered,
            State::Failed => Self::Failed,
            State::Expired => Self::Expired,
            _ if m.ended_at_ms > 0 => Self::Deleted,
            State::Leased => Self::Leased,
            State::Held => Self::Held,
            State::Waiting | State::Unspecified => Self::Waiting,
        }
    }

    /// Returns the keyword in tables and JSON. These keywords are stable across versions.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Delivered => "delivered",
            Self::Failed => "failed",
            Self::Expired => "expired",
            Self::Deleted => "deleted",
            Self::Leased => "leased",
            Self::Held => "held",
            Self::Waiting => "waiting",
        }
    }
}

/// The outcome of a delivery attempt.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AttemptOutcome {
    Delivered,
    Failed,
    Expired,
    Deferred,
}

impl AttemptOutcome {
    pub fn of(state: State) -> Self {
        match state {
            State::Delivered => Self::Delivered,
            State::Failed => Self::Failed,
            State::Expired => Self::Expired,
            _ => Self::Deferred,
        }
    }

    pub fn as_str(self) -> &'static str {
        match self {
            Self::Delivered => "delivered",
            Self::Failed => "failed",
            Self::Expired => "expired",
            Self::Deferred => "deferred",
        }
    }
}

/// One recipient of a message, and where its delivery stands.
#[derive(Debug)]
pub struct Recipient<'a> {
    pub mailbox: &'a str,
    pub state: DeliveryState,
    /// The state in words, such as "held: under review" or "deleted by admin/ann".
    pub description: String,
    /// The queue id of the DSN that reported its failure.
    pub bounce_id: Option<String>,
    /// The number of attempts, and the time, reply and TLS of the last one.
    pub part: &'a v1::MessageHistoryPart,
    /// `None` unless the message is certified, or kept for this recipient to pick up.
    pub letter: Option<&'a v1::Letter>,
}

/// Returns the request for [`sealane_cluster_admin::Cluster::find_message`], for a queue id or a
/// Message-ID. Both of its fields are empty if `id` is.
pub fn request(id: &str) -> v1::MessageHistoryRequest {
    match id.trim().parse::<MessageId>() {
        Ok(id) => v1::MessageHistoryRequest { id: id.to_string(), message_id: String::new() },
        Err(_) => v1::MessageHistoryRequest { id: String::new(), message_id: message_id_field(id.as_bytes()) },
    }
}

/// Formats a queue id. Returns an empty string if the bytes are not one.
pub fn id_text(id: &[u8]) -> String {
    MessageId::from_slice(id).map_or_else(|_| String::new(), |id| id.to_string())
}

/// Returns the sender, which is empty for a bounce.
pub fn reverse_path(m: &v1::MessageHistory) -> &str {
    m.envelope.as_ref().map_or("", |e| e.reverse_path.as_str())
}

/// Returns the address of recipient number `n`.
pub fn mailbox(m: &v1::MessageHistory, n: u32) -> &str {
    let recipient = m.envelope.as_ref().and_then(|e| e.recipients.get(usize::try_from(n).ok()?));
    recipient.map_or("", |r| r.mailbox.as_str())
}

/// Returns what the relay did to the content in an attempt, each fact with its label.
pub fn handling_facts(reply: Option<&v1::Reply>) -> Vec<(&'static str, String)> {
    let label = |name| match name {
        "decryption" => "Decryption",
        "decrypted-check" => "Verdict after decryption",
        "decrypted-content" => "Inner signature",
        "overruled" => "Overruled",
        "signature" => "Signature",
        "encryption" => "Encryption",
        "dkim" => "DKIM",
        "arc" => "ARC",
        other => other,
    };
    let Some(handling) = reply.and_then(|reply| reply.handling.as_deref()) else {
        return Vec::new();
    };
    let learning = (!handling.learning.is_empty()).then(|| ("Author's certificate", handling.learning.clone()));
    handling.lines().into_iter().map(|(name, text)| (label(name), text)).chain(learning).collect()
}

/// Describes the TLS of an attempt. A relay that recorded no handling adds the protection that it applied.
pub fn tls_text(tls: Option<&v1::TlsFacts>, reply: Option<&v1::Reply>) -> String {
    let row = reply.map_or("", |r| r.tls_row.as_str());
    let (version, verification) = tls.map_or(("", ""), |t| (&t.version, &t.verification));
    let tls = if reply.is_some_and(v1::Reply::is_from_unix_socket) {
        "none (Unix socket)".to_owned()
    } else {
        tls::text::session(version, row, verification)
    };
    match reply.filter(|r| r.handling.is_none()).map_or("", |r| r.protection.as_str()) {
        "" => tls,
        protection => format!("{tls}; {protection}"),
    }
}

/// Summarizes the states of all recipients, such as "2 delivered, 1 failed".
pub fn summary(m: &v1::MessageHistory) -> String {
    let mut words: BTreeMap<&str, usize> = BTreeMap::new();
    for p in &m.recipients {
        *words.entry(DeliveryState::of(m, p.state()).as_str()).or_default() += p.recipients.len();
    }
    match words.len() {
        1 => words.into_keys().collect(),
        _ => {
            let parts = words.into_iter().map(|(word, n)| format!("{n} {word}"));
            parts.collect::<Vec<_>>().join(", ")
        }
    }
}

/// Returns the unsuccessful results of all steps, oldest first, each with its step.
pub fn parts(m: &v1::MessageHistory) -> impl Iterator<Item = (&v1::MessageHistoryStep, &v1::MessageHistoryPart)> {
    m.steps.iter().flat_map(|s| s.parts.iter().map(move |p| (s, p)))
}

/// Returns the [`parts`] without those that only found a letter waiting for its recipient.
pub fn failed_attempts(
    m: &v1::MessageHistory,
) -> impl Iterator<Item = (&v1::MessageHistoryStep, &v1::MessageHistoryPart)> {
    parts(m).filter(|(_, part)| {
        let letter = part.reply.as_ref().and_then(v1::Reply::to_letter);
        let has_record = part.recipients.iter().all(|n| m.letter(*n).is_some_and(|l| !l.steps.is_empty()));
        is_failure(part) || !has_record || !letter.is_some_and(|letter| letter.is_open())
    })
}

/// Says why a line of a search result has its state.
pub fn detail(m: &v1::MessageSummary) -> String {
    let text = m.reply_text();
    match (m.state(), &m.reply) {
        (MailState::Held, _) => m.reason.clone(),
        (MailState::Refused, _) if !text.contains(&m.rule) => format!("{}: {text}", m.rule),
        (_, Some(reply)) => letter::explain(reply.letter.as_deref(), text),
        (_, None) => text,
    }
}

/// Returns a recorded author, unless it says no more than the envelope sender does.
pub fn distinct_author<'a>(author: &'a str, reverse_path: &str) -> Option<&'a str> {
    let is_sender = author.trim_matches(['<', '>']).eq_ignore_ascii_case(reverse_path);
    (!author.is_empty() && !is_sender).then_some(author)
}

/// Returns the queue id of the DSN that reported this part of a step, if it failed and one was sent.
pub fn bounce_id(step: &v1::MessageHistoryStep, part: &v1::MessageHistoryPart) -> Option<String> {
    (is_failure(part) && !step.report.is_empty()).then(|| id_text(&step.report))
}

fn is_failure(part: &v1::MessageHistoryPart) -> bool {
    matches!(part.state(), State::Failed | State::Expired)
}

/// Returns all recipients. Those with the same outcome are adjacent.
pub fn recipients(m: &v1::MessageHistory) -> Vec<Recipient<'_>> {
    let mut bounce_ids: BTreeMap<u32, Option<String>> = BTreeMap::new();
    for (step, part) in parts(m).filter(|(_, part)| is_failure(part)) {
        for n in &part.recipients {
            bounce_ids.entry(*n).or_insert_with(|| bounce_id(step, part));
        }
    }
    let mut all = Vec::new();
    for part in &m.recipients {
        for n in &part.recipients {
            let bounce_id = bounce_ids.remove(n).flatten();
            all.push(Recipient {
                mailbox: mailbox(m, *n),
                state: DeliveryState::of(m, part.state()),
                description: describe_state(m, part, bounce_id.as_deref()),
                bounce_id,
                part,
                letter: m.letter(*n),
            });
        }
    }
    all
}

fn describe_state(m: &v1::MessageHistory, p: &v1::MessageHistoryPart, bounce_id: Option<&str>) -> String {
    let bounced = |why: &str| match bounce_id {
        Some(id) => format!("returned{why}, report {id}"),
        None => format!("failed{why}, without a report"),
    };
    match DeliveryState::of(m, p.state()) {
        DeliveryState::Failed => bounced(""),
        DeliveryState::Expired if m.returned => bounced(" by an administrator"),
        DeliveryState::Expired => bounced(": out of time"),
        DeliveryState::Deleted => {
            let by = m.ended_by.as_ref().map(|a| format!(" by {}", a.actor));
            format!("deleted{}", by.unwrap_or_default())
        }
        DeliveryState::Leased => format!("being delivered by {}", p.holder),
        DeliveryState::Held => format!("held: {}", m.hold),
        other => other.as_str().to_owned(),
    }
}
