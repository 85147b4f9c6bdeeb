//! The state of each webhook.
use crate::{
    pages::{
        messages::labels::{Badge, abridged},
        policy::document_url,
    },
    ui::{Age, Count, Gaps, Time, Tone},
};
use askama::Template;
use sealane_admin_client::webhooks::{Problem, problems};
use sealane_wire::v1;

#[derive(Template)]
#[template(path = "webhooks/listing.html")]
pub(super) struct Listing {
    gaps: Gaps,
    rows: Vec<Row>,
    may_test: bool,
    /// The CSRF token.
    token: String,
}

struct Row {
    name: String,
    /// The page of its policy document.
    href: String,
    endpoint: String,
    /// Such as "bounced, complained · mail of shop".
    selection: String,
    badge: Badge,
    delivered: Count,
    backlog: Count,
    /// The age of the oldest event in the backlog, if there is one.
    oldest: Option<Age>,
    lost: Count,
    /// How many events were lost, and how. Empty if none was.
    losses: String,
    failure: String,
    failed_at: Time,
}

impl Listing {
    /// `token` is the CSRF token, for a person who may send test events.
    pub(super) fn new(overview: &v1::WebhookOverview, now_ms: u64, token: Option<&str>) -> Self {
        let is_complete = overview.gaps.iter().all(|g| g.missing_shards.is_empty());
        let rows = overview.webhooks.iter().filter_map(|status| row(status, now_ms, is_complete));
        Self {
            gaps: Gaps::new(overview.gaps.as_ref()),
            rows: rows.collect(),
            may_test: token.is_some(),
            token: token.unwrap_or_default().to_owned(),
        }
    }
}

fn row(status: &v1::WebhookStatus, now_ms: u64, is_complete: bool) -> Option<Row> {
    let webhook = status.webhook.as_ref()?;
    let state = status.state.clone().unwrap_or_default();
    let totals = state.totals.clone().unwrap_or_default();
    let (tone, label) = match problems(&state, now_ms).first() {
        Some(Problem::Failing { .. }) => (Tone::Bad, "Failing"),
        Some(Problem::Behind { .. }) => (Tone::Warning, "Behind"),
        Some(Problem::Lost { .. }) => (Tone::Warning, "Lost events"),
        None if !is_complete => (Tone::Neutral, "Unknown"),
        None if totals.delivered == 0 => (Tone::Neutral, "Nothing delivered yet"),
        None => (Tone::Good, "Working"),
    };
    Some(Row {
        name: webhook.name.clone(),
        href: document_url(&format!("Webhook/{}", webhook.name)),
        endpoint: webhook.url.clone(),
        selection: selection(webhook),
        badge: Badge { tone, label },
        delivered: Count(totals.delivered),
        backlog: Count(state.backlog),
        oldest: (state.backlog > 0).then_some(Age(state.oldest_age_ms)),
        lost: Count(totals.given_up + totals.overtaken),
        losses: losses(&totals),
        failed_at: Time::from_ms(totals.last_failure_ms).relative(),
        failure: totals.last_failure,
    })
}

/// Says which events a webhook gets.
fn selection(webhook: &v1::WebhookDocument) -> String {
    let events = match webhook.events.as_slice() {
        [] => "all events".to_owned(),
        names => names.join(", "),
    };
    match webhook.submitters.as_slice() {
        [] => format!("{events} · all mail"),
        names => format!("{events} · mail of {}", abridged(names)),
    }
}

fn losses(totals: &v1::WebhookTotals) -> String {
    let mut parts = Vec::new();
    if totals.given_up > 0 {
        parts.push(format!("{} given up", Count(totals.given_up)));
    }
    if totals.overtaken > 0 {
        parts.push(format!("{} expired from the log", Count(totals.overtaken)));
    }
    parts.join(", ")
}
