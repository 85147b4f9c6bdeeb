//! One page of events.
use super::{PATH, filter::Filter};
use crate::{
    pages::messages::labels::{Badge, counted, message_url, others, sender, with_unicode},
    ui::{Gaps, Time, Tone},
};
use askama::Template;
use sealane_admin_client::events::detail;
use sealane_wire::v1::{self, event::Kind};

#[derive(Template)]
#[template(path = "events/listing.html")]
pub(super) struct Listing {
    gaps: Gaps,
    /// Whether every shard has been read.
    is_complete: bool,
    rows: Vec<Row>,
    has_conditions: bool,
    summary: String,
    newest_url: Option<String>,
    older_url: Option<String>,
}

struct Row {
    /// The page of the message. `None` if the event has been erased.
    url: Option<String>,
    at: Time,
    badge: Badge,
    sender: String,
    submitter: String,
    recipient: String,
    /// Such as "and 2 more".
    others: String,
    detail: String,
}

impl Listing {
    pub(super) fn new(page: &v1::RecentEvents, filter: &Filter) -> Self {
        let rows: Vec<Row> = page.events.iter().filter_map(row).collect();
        let token = page.next_page_token.as_str();
        let is_whole = token.is_empty() && filter.page.is_empty();
        let place = if is_whole { "" } else { " on this page" };
        Self {
            gaps: Gaps::new(page.gaps.as_ref()),
            is_complete: page.gaps.iter().all(|g| g.missing_shards.is_empty()),
            summary: format!("{}{place}", counted(rows.len(), "event")),
            rows,
            has_conditions: filter.has_conditions(),
            newest_url: (!filter.page.is_empty()).then(|| filter.url(PATH, "")),
            older_url: (!token.is_empty()).then(|| filter.url(PATH, token)),
        }
    }
}

pub(super) fn badge(kind: Kind) -> Badge {
    let (tone, label) = match kind {
        Kind::Accepted => (Tone::Info, "Accepted"),
        Kind::Delivered => (Tone::Good, "Delivered"),
        Kind::Delayed => (Tone::Warning, "Delayed"),
        Kind::Bounced => (Tone::Bad, "Bounced"),
        Kind::Complained => (Tone::Bad, "Complained"),
        Kind::Suppressed => (Tone::Violet, "Suppressed"),
        Kind::Deleted => (Tone::Neutral, "Deleted"),
        Kind::Braked => (Tone::Warning, "Braked"),
        Kind::Unspecified => (Tone::Neutral, "Forgotten"),
    };
    Badge { tone, label }
}

fn row(listed: &v1::ListedEvent) -> Option<Row> {
    let event = listed.event.as_ref()?;
    let mail = event.mail.as_ref();
    let recipient = event.recipients.first().map_or("–", String::as_str);
    Some(Row {
        url: (!listed.id.is_empty()).then(|| message_url(&listed.id)),
        at: Time::from_ms(event.at_ms),
        badge: badge(event.kind()),
        sender: mail.map_or_else(|| "–".to_owned(), |mail| sender(&mail.sender)),
        submitter: mail.map(|mail| mail.submitter.clone()).unwrap_or_default(),
        recipient: with_unicode(recipient),
        others: others(event.recipients.len()),
        detail: detail(event),
    })
}
