//! The queued messages that match a filter, oldest first.
use super::{ActionButton, LIST_PATH};
use crate::{
    page::StatusPage,
    pages::messages::labels::{Badge, counted, message_url, others, sender, with_unicode, without_next_try},
    ui::{self, Choice, Gaps, Time},
};
use askama::Template;
use sealane_admin_client::queue::{destination, reason_name, wait_reason};
use sealane_wire::{
    domain_of,
    v1::{self, queued_recipient::Reason},
};
use serde::Deserialize;

/// The reasons that the filter offers.
const REASONS: [Reason; 9] = [
    Reason::Held,
    Reason::Deferred,
    Reason::Paused,
    Reason::Rate,
    Reason::Connections,
    Reason::Relays,
    Reason::Majority,
    Reason::Ready,
    Reason::Delivering,
];

/// The parameters in the URL.
#[derive(Clone, Default, Deserialize)]
#[serde(default)]
pub(super) struct Filter {
    pub(super) destination: String,
    pub(super) from: String,
    pub(super) to: String,
    pub(super) reason: String,
    /// The page token.
    pub(super) page: String,
}

impl Filter {
    /// Returns `path` with these conditions, and the page token `page`.
    pub(super) fn url(&self, path: &str, page: &str) -> String {
        let parameters: [(&str, &str); 5] = [
            ("destination", &self.destination),
            ("from", &self.from),
            ("to", &self.to),
            ("reason", &self.reason),
            ("page", page),
        ];
        ui::url(path, &parameters)
    }

    pub(super) fn reasons(&self) -> Vec<Choice> {
        let choice = |r| Choice::new(&reason_name(r), Badge::of_reason(r).label, &self.reason);
        let mut choices = vec![Choice::new("", "Any", &self.reason)];
        choices.extend(REASONS.map(choice));
        choices
    }

    pub(super) fn request(&self) -> Result<v1::ListQueueRequest, StatusPage> {
        let mut known = REASONS.into_iter().chain([Reason::Unspecified]);
        let reason = known.find(|r| reason_name(*r).eq_ignore_ascii_case(&self.reason));
        let reason = reason.ok_or_else(|| StatusPage::bad_request("reason: it is not known"))?;
        Ok(v1::ListQueueRequest {
            destination: destination(&self.destination),
            from: self.from.clone(),
            to: self.to.clone(),
            reason: reason.into(),
            page_token: self.page.clone(),
            ..Default::default()
        })
    }
}

#[derive(Template)]
#[template(path = "queue/listing.html")]
pub(super) struct Listing {
    gaps: Gaps,
    rows: Vec<Row>,
    summary: String,
    buttons: Vec<ActionButton>,
    /// The CSRF token.
    token: String,
    /// The page to which an action returns.
    url: String,
    first_url: Option<String>,
    next_url: Option<String>,
}

struct Row {
    id: String,
    url: String,
    sender: String,
    recipient: String,
    /// Such as "and 2 more".
    others: String,
    accepted: Time,
    badge: Badge,
    reason: String,
    next_attempt: Time,
}

impl Listing {
    pub(super) fn new(page: &v1::QueuePage, filter: &Filter, buttons: Vec<ActionButton>, token: &str) -> Self {
        let next = page.next_page_token.as_str();
        let is_whole = next.is_empty() && filter.page.is_empty();
        let place = if is_whole { "" } else { " on this page" };
        let domain = destination(&filter.destination);
        let count = counted(page.messages.len(), "message");
        Self {
            gaps: Gaps::new(page.gaps.as_ref()),
            rows: page.messages.iter().map(|m| row(m, &domain)).collect(),
            summary: format!("{count}{place}, oldest first"),
            buttons,
            token: token.to_owned(),
            url: filter.url(LIST_PATH, &filter.page),
            first_url: (!filter.page.is_empty()).then(|| filter.url(LIST_PATH, "")),
            next_url: (!next.is_empty()).then(|| filter.url(LIST_PATH, next)),
        }
    }
}

/// Describes a message by one of its pending recipients, if possible by one in `domain`.
fn row(m: &v1::QueuedMessage, domain: &str) -> Row {
    let is_pending = |r: &&v1::QueuedRecipient| r.reason_kind() != Reason::Finished;
    let pending: Vec<&v1::QueuedRecipient> = m.recipients.iter().filter(is_pending).collect();
    let in_domain = pending.iter().find(|r| domain_of(&r.mailbox) == domain);
    let nobody = v1::QueuedRecipient::default();
    let shown = in_domain.or(pending.first()).copied().unwrap_or(&nobody);
    let is_deferred = shown.reason_kind() == Reason::Deferred;
    Row {
        id: m.id.clone(),
        url: message_url(&m.id),
        sender: sender(&m.reverse_path),
        recipient: with_unicode(&shown.mailbox),
        others: others(pending.len()),
        accepted: Time::from_ms(m.accepted_at_ms).relative(),
        badge: Badge::of_wait(shown.reason_kind(), shown.last_reply.as_ref().is_some_and(v1::Reply::awaits_recipient)),
        reason: without_next_try(&wait_reason(shown), shown.after_next_try()),
        next_attempt: Time::from_ms(if is_deferred { shown.due_at_ms } else { 0 }).relative(),
    }
}
