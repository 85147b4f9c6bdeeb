//! What has become of one message, or of a refusal.
use super::{
    events::{self, Fact, Item, facts},
    labels::{Badge, abridged, capitalized, letter_mail_title, message_url, sender, with_unicode},
};
use crate::{
    pages::queue::ActionButton,
    ui::{self, Count, Gaps, Time},
};
use askama::Template;
use sealane_admin_client::message::{self, DeliveryState, letter, timeline::Timeline};
use sealane_cluster_admin::received_ms;
use sealane_types::MessageId;
use sealane_wire::v1::{self, MailState, change_messages_request::Action};
use std::collections::BTreeMap;

#[derive(Template)]
#[template(path = "messages/history.html")]
pub(super) struct History {
    pub(super) title: String,
    pub(super) subtitle: String,
    pub(super) is_queued: bool,
    pub(super) gaps: Gaps,
    /// The CSRF token.
    pub(super) token: String,
    pub(super) may_change_links: bool,
    id: String,
    url: String,
    /// The state that most needs attention, and what it means.
    badge: Badge,
    verdict: String,
    buttons: Vec<ActionButton>,
    proof_url: Option<String>,
    /// The letter to which an offer, a notice, a code mail or a receipt belongs.
    letter_url: Option<String>,
    items: Vec<Item>,
    is_truncated: bool,
    waits: Vec<Wait>,
    details: Vec<Fact>,
    arrived_at: Time,
    expires_at: Option<Time>,
    /// When the last recipient of a letter can no longer answer or read it.
    open_until: Option<Time>,
    recipients: Vec<Recipient>,
}

/// Why some recipients are still queued.
struct Wait {
    badge: Badge,
    recipients: String,
    reason: String,
    owed: String,
    plan: String,
}

struct Recipient {
    mailbox: String,
    badge: Badge,
    /// The proof that names no other recipient.
    proof_url: Option<String>,
    /// The mailbox as it is stored, if it has a pick-up link that can be withdrawn.
    link_holder: Option<String>,
}

impl History {
    /// Of the `buttons` that the person may use, it keeps those that would change this message.
    pub(super) fn of_message(
        id: MessageId,
        m: &v1::MessageHistory,
        timeline: Timeline,
        mut buttons: Vec<ActionButton>,
        may_see_proof: bool,
    ) -> Self {
        let recipients = message::recipients(m);
        let states: Vec<MailState> = recipients.iter().map(state).collect();
        buttons.retain(|button| is_useful(button.action, &states));
        // A retry of an open letter would not send its offer again.
        let is_open = |r: &message::Recipient<'_>| r.letter.is_some_and(v1::Letter::is_open);
        if recipients.iter().all(is_open) {
            buttons.retain(|button| button.action != Action::Retry);
        }
        let proof_path = format!("{}/proof", message_url(&id.to_string()));
        let has_own_proofs = may_see_proof && recipients.len() > 1;
        let rows = recipients
            .iter()
            .map(|r| Recipient {
                mailbox: with_unicode(r.mailbox),
                badge: Badge::of_recipient(state(r), r.letter),
                proof_url: has_own_proofs.then(|| ui::url(&proof_path, &[("recipient", r.mailbox)])),
                link_holder: r.letter.filter(|l| l.is_open() && !l.is_certified).map(|_| r.mailbox.to_owned()),
            })
            .collect();
        let waits = timeline.waiting.into_iter().map(|waiting| Wait {
            badge: Badge::of_reason(waiting.reason_kind),
            recipients: abridged(&waiting.recipients),
            reason: waiting.reason,
            owed: waiting.owed,
            plan: waiting.plan,
        });
        let entry = m.entry.clone().unwrap_or_default();
        let mut history = Self {
            is_queued: m.ended_at_ms == 0,
            buttons,
            proof_url: may_see_proof.then_some(proof_path),
            items: events::of_message(timeline.events),
            is_truncated: timeline.is_truncated,
            waits: waits.collect(),
            arrived_at: Time::from_ms(received_ms(m)),
            expires_at: (m.expires_at_ms > 0).then(|| Time::from_ms(m.expires_at_ms)),
            ..Self::new(id, message::reverse_path(m), &entry, rows, &states)
        };
        history.describe_letters(&recipients);
        if let Some(mail) = m.envelope.as_ref().and_then(|e| e.letter.as_ref()) {
            history.title = letter_mail_title(mail);
            history.letter_url = Some(message_url(&message::id_text(&mail.message)));
        }
        let size = format!("{} bytes", Count(m.size));
        history.details.extend(facts([("Size", size.as_str())]));
        history
    }

    /// Replaces the verdict of the queue with that of the recipients' letters, if there are any.
    fn describe_letters(&mut self, recipients: &[message::Recipient<'_>]) {
        let letters = || recipients.iter().filter_map(|r| r.letter);
        let first = recipients.iter().min_by_key(|r| (state(r), r.letter.is_some()));
        let Some(first) = first.filter(|_| letters().next().is_some()) else {
            return;
        };
        self.open_until = letters().filter_map(letter::deadline_ms).max().map(Time::from_ms);
        self.badge = Badge::of_recipient(state(first), first.letter);
        let mut by_verdict: BTreeMap<String, Vec<String>> = BTreeMap::new();
        for r in recipients {
            by_verdict.entry(own_verdict(r)).or_default().push(r.mailbox.to_owned());
        }
        let lines = by_verdict.iter().map(|(verdict, to)| match by_verdict.len() {
            1 => verdict.clone(),
            _ => format!("{} – {verdict}", abridged(to)),
        });
        self.verdict = lines.collect::<Vec<_>>().join(" ");
    }

    pub(super) fn of_refusal(id: MessageId, refusal: &v1::RefusalRecord) -> Self {
        let envelope = refusal.envelope.clone().unwrap_or_default();
        let entry = refusal.entry.clone().unwrap_or_default();
        let rows = envelope.recipients.iter().map(|r| Recipient {
            mailbox: with_unicode(&r.mailbox),
            badge: Badge::of_state(MailState::Refused),
            proof_url: None,
            link_holder: None,
        });
        let from = &envelope.reverse_path;
        let states = [MailState::Refused];
        let mut history = Self::new(id, from, &entry, rows.collect(), &states);
        history.items = events::of_refusal(refusal, history.arrived_at);
        if refusal.reply.as_ref().is_some_and(|r| r.code / 100 == 4) {
            history.verdict += " The refusal was temporary, so the client may have tried again.";
        }
        history
    }

    /// Returns what messages and refusals have in common.
    fn new(
        id: MessageId,
        reverse_path: &str,
        entry: &v1::EntryRecord,
        recipients: Vec<Recipient>,
        states: &[MailState],
    ) -> Self {
        let id_text = id.to_string();
        let from = sender(reverse_path);
        let to: Vec<String> = recipients.iter().map(|r| r.mailbox.clone()).collect();
        let author = message::distinct_author(&entry.author, reverse_path);
        // The states are ordered by how much attention they need.
        let first = states.iter().copied().min().unwrap_or_default();
        Self {
            title: match entry.subject.as_str() {
                "" => format!("Message from {from}"),
                subject => subject.to_owned(),
            },
            subtitle: if to.is_empty() { format!("From {from}") } else { format!("From {from} to {}", abridged(&to)) },
            is_queued: false,
            gaps: Gaps::new(None),
            token: String::new(),
            may_change_links: false,
            url: message_url(&id_text),
            badge: Badge::of_state(first),
            verdict: verdict(first, states),
            buttons: Vec::new(),
            proof_url: None,
            letter_url: None,
            items: Vec::new(),
            is_truncated: false,
            waits: Vec::new(),
            details: facts([
                ("From", from.as_str()),
                ("Author", author.unwrap_or_default()),
                ("Subject", entry.subject.as_str()),
                ("Message-ID", entry.message_id.as_str()),
                ("Id", id_text.as_str()),
            ]),
            arrived_at: Time::from_ms(id.time_ms()),
            expires_at: None,
            open_until: None,
            recipients,
            id: id_text,
        }
    }
}

/// Returns the state under which the search lists a recipient.
fn state(recipient: &message::Recipient<'_>) -> MailState {
    match recipient.state {
        DeliveryState::Delivered => MailState::Delivered,
        DeliveryState::Failed | DeliveryState::Expired => MailState::Bounced,
        DeliveryState::Deleted => MailState::Deleted,
        DeliveryState::Held => MailState::Held,
        DeliveryState::Waiting | DeliveryState::Leased => match recipient.part.reply {
            Some(_) => MailState::Deferred,
            None => MailState::Queued,
        },
    }
}

fn is_useful(action: Action, states: &[MailState]) -> bool {
    let is_held = states.contains(&MailState::Held);
    let is_active = states.contains(&MailState::Deferred) || states.contains(&MailState::Queued);
    match action {
        Action::Release => is_held,
        Action::Retry | Action::Hold => is_active,
        _ => is_held || is_active,
    }
}

/// Explains the state of one recipient, who may have a letter.
fn own_verdict(recipient: &message::Recipient<'_>) -> String {
    let state = state(recipient);
    let of_queue = verdict(state, &[]);
    let Some(record) = recipient.letter else {
        return of_queue;
    };
    let status = capitalized(&letter::status(record));
    if letter::is_sent_as_mail(record) || matches!(state, MailState::Held | MailState::Deleted) {
        format!("{status}. {of_queue}")
    } else {
        format!("{status}.")
    }
}

/// Explains the state `first`, and counts the recipients in each state if they differ.
fn verdict(first: MailState, states: &[MailState]) -> String {
    if states.iter().any(|state| *state != first) {
        let counts = MailState::ALL.into_iter().filter_map(|state| {
            let count = states.iter().filter(|other| **other == state).count();
            (count > 0).then(|| format!("{count} {}", state.name()))
        });
        return format!("Recipients: {}.", counts.collect::<Vec<_>>().join(", "));
    }
    let meaning = match first {
        MailState::Held => "It stays in the queue until somebody releases it.",
        MailState::Deferred => "An attempt has failed temporarily. It will be tried again.",
        MailState::Queued => "It is in the queue, and no attempt has a result yet.",
        MailState::Bounced => "It was not delivered, and will not be tried again.",
        MailState::Deleted => "It was removed from the queue, and the sender was not notified.",
        MailState::Delivered => "It has reached the next hop.",
        MailState::Refused => "A relay did not accept it, so it was never queued.",
        MailState::Unspecified => "",
    };
    meaning.to_owned()
}
