//! The section DMARC: who sends in the name of our domains, according to the receivers' reports.
use crate::{
    page::{Query, StatusPage, Visit},
    ui::{Count, Paging, Series, TimeSeries, Tone},
};
use askama::Template;
use axum::{Router, response::Response, routing::get};
use sealane_admin_client::dmarc::{Summary, Tally, fetch};
use sealane_cluster_admin::access::Ability;
use sealane_doctor::{name_sources, own_addresses};
use sealane_types::DAY_MS;
use serde::Deserialize;
use std::ops::RangeInclusive;

const PATH: &str = "/dmarc";
/// The value, the label and the number of days of each period. The first is the default.
const PERIODS: [(&str, &str, u32); 3] =
    [("week", "The last 7 days", 7), ("day", "Since yesterday", 1), ("month", "The last 30 days", 30)];

pub(super) fn routes() -> Router {
    Router::new().route(PATH, get(show))
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Filters {
    domain: String,
    reporter: String,
    period: String,
    page: Option<usize>,
}

#[derive(Template)]
#[template(path = "dmarc/page.html")]
struct DmarcPage {
    filters: Filters,
    /// The value and the label of each period, and whether it is selected.
    periods: [(&'static str, &'static str, bool); 3],
    /// Why some of our relays cannot be recognised.
    notes: Vec<String>,
    effect: String,
    /// Its sources are those of this page.
    summary: Summary,
    chart: TimeSeries,
    paging: Paging,
}

async fn show(visit: Visit, Query(filters): Query<Filters>) -> Result<Response, StatusPage> {
    visit.require(Ability::SeeDmarc)?;
    let chosen = PERIODS.iter().find(|period| period.0 == filters.period);
    let (period, _, days) = *chosen.unwrap_or(&PERIODS[0]);
    let domain = Some(filters.domain.trim()).filter(|name| !name.is_empty());
    let mut received = Box::pin(fetch(&visit.cluster, domain, days)).await?;
    if !filters.reporter.trim().is_empty() {
        received.keep_reporter(filters.reporter.trim());
    }
    let name_server = visit.dns_settings().name_server;
    let (mut own, mut notes) = Default::default();
    if !received.days.is_empty() {
        (own, notes) = Box::pin(own_addresses(name_server, &received.own_sources)).await;
    }
    let mut summary = Summary::of(&received.days, &own);
    let kept = [("domain", &*filters.domain), ("reporter", &*filters.reporter), ("period", period)];
    let paging = Paging::cut(&mut summary.sources, filters.page, PATH, &kept);
    Box::pin(name_sources(name_server, &mut summary.sources)).await;
    let page = DmarcPage {
        periods: PERIODS.map(|(value, label, _)| (value, label, value == period)),
        effect: summary.effect_of_reject(!own.is_empty() && notes.is_empty()),
        chart: chart(&summary, &received.period),
        filters,
        notes,
        summary,
        paging,
    };
    Ok(visit.page("DMARC", &page))
}

fn chart(summary: &Summary, period: &RangeInclusive<u32>) -> TimeSeries {
    let line = |label: &str, tone, count: fn(&Tally) -> u64| Series {
        label: label.to_owned(),
        tone,
        counts: Vec::from_iter(period.clone().map(|day| summary.days.get(&day).map_or(0, count))),
    };
    let lines = [line("Passing", Tone::Good, |tally| tally.passing), line("Failing", Tone::Bad, |tally| tally.failing)];
    let start_ms = u64::from(*period.start()) * DAY_MS;
    TimeSeries::new("Reported messages by day", start_ms, DAY_MS, &lines)
}

impl DmarcPage {
    #[expect(clippy::unused_self, reason = "templates call methods")]
    fn count(&self, number: impl std::borrow::Borrow<u64>) -> Count {
        Count(*number.borrow())
    }
}
