//! The queued mail of each destination.
use super::{ActionButton, LIST_PATH};
use crate::{
    pages::messages::labels::{Badge, counted, with_unicode, without_next_try},
    ui::{self, Count, Gaps, Time},
};
use askama::Template;
use sealane_admin_client::queue::NextAttempt;
use sealane_wire::v1::{self, queued_recipient::Reason};

#[derive(Template)]
#[template(path = "queue/destinations.html")]
pub(super) struct Destinations {
    gaps: Gaps,
    /// Whether every shard has been counted.
    is_complete: bool,
    rows: Vec<Row>,
    summary: String,
    buttons: Vec<ActionButton>,
    /// The CSRF token.
    token: String,
}

struct Row {
    name: String,
    label: String,
    /// Such as "at google". Empty if the domain shares no provider's limits.
    provider: String,
    url: String,
    waiting: Count,
    oldest: Time,
    badge: Badge,
    reason: String,
    is_due: bool,
    next_attempt: Time,
}

impl Destinations {
    pub(super) fn new(queue: &v1::QueueSummary, buttons: Vec<ActionButton>, token: &str) -> Self {
        let rows: Vec<Row> = queue.destinations.iter().map(row).collect();
        let mut summary = counted(rows.len(), "destination");
        // A total that the nodes withhold from the caller is 0, and so is never shown.
        if queue.total_destinations > rows.len() as u64 {
            summary += &format!(" of at least {}", Count(queue.total_destinations));
        }
        if queue.waiting > 0 {
            summary += &format!(" · {} queued in all", Count(queue.waiting));
        }
        Self {
            gaps: Gaps::new(queue.gaps.as_ref()),
            is_complete: queue.gaps.iter().all(|g| g.missing_shards.is_empty()),
            rows,
            summary,
            buttons,
            token: token.to_owned(),
        }
    }
}

fn row(d: &v1::DestinationSummary) -> Row {
    let (kind, reason) = match d.hold.as_str() {
        "" => (d.reason_kind(), without_next_try(&d.reason, d.after_next_try())),
        hold => (Reason::Held, format!("The whole destination: {hold}")),
    };
    let next = NextAttempt::of(d);
    let next_ms = match next {
        NextAttempt::At(at_ms) => at_ms,
        NextAttempt::Now | NextAttempt::Unscheduled => 0,
    };
    let provider = match d.provider.as_str() {
        "" => String::new(),
        name if name == d.destination => "provider".to_owned(),
        name => format!("at {name}"),
    };
    Row {
        name: d.destination.clone(),
        label: with_unicode(&d.destination),
        provider,
        url: ui::url(LIST_PATH, &[("destination", d.destination.as_str())]),
        waiting: Count(d.waiting),
        oldest: Time::from_ms(d.oldest_at_ms).relative(),
        badge: Badge::of_wait(kind, d.awaits_recipients),
        reason,
        is_due: next == NextAttempt::Now,
        next_attempt: Time::from_ms(next_ms).relative(),
    }
}
