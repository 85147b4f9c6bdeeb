//! What the hosts of each destination proved in past deliveries.
use super::Search;
use crate::{
    page::matcher,
    ui::{Choice, Count, Gaps, Paging, Tone},
};
use askama::Template;
use sealane_admin_client::tls::{
    partners::{Partner, Summary, Verification},
    text::session,
};
use sealane_types::DAY_MS;
use sealane_wire::v1;
use serde::Deserialize;
use std::cmp::Reverse;

pub(super) const PATH: &str = "/tls";
/// Maximum number of lines about the hosts of one partner.
const MAX_HOST_LINES: usize = 5;

/// How far back deliveries are counted.
#[derive(Clone, Copy, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Period {
    Day,
    #[default]
    Week,
    Month,
}

impl Period {
    pub(super) fn ms(self) -> u64 {
        match self {
            Self::Day => DAY_MS,
            Self::Week => 7 * DAY_MS,
            Self::Month => 30 * DAY_MS,
        }
    }

    fn choice(self, selected: Self) -> Choice {
        let (value, label) = match self {
            Self::Day => ("day", "The last 24 hours"),
            Self::Week => ("week", "The last 7 days"),
            Self::Month => ("month", "The last 30 days"),
        };
        Choice { value: value.to_owned(), label, is_selected: self == selected }
    }
}

#[derive(Template)]
#[template(path = "tls/partners.html")]
pub(super) struct PartnersPage {
    words: String,
    periods: [Choice; 3],
    gaps: Gaps,
    is_truncated: bool,
    rows: Vec<Row>,
    paging: Paging,
}

struct Row {
    domain: String,
    tone: Tone,
    proof: &'static str,
    hosts: Vec<String>,
    messages: Count,
}

impl PartnersPage {
    /// Lists the partners that match, those with the most mail first.
    pub(super) fn new(summary: Summary, search: Search) -> Self {
        let mut partners = summary.partners;
        let is_match = matcher(&search.q);
        partners.retain(|p| is_match(&p.domain) || p.deliveries.iter().any(|d| is_match(&d.host)));
        partners.sort_by_cached_key(|partner| Reverse(partner.messages()));
        let period = search.period;
        let selected = period.choice(period).value;
        let filters = [("q", search.q.as_str()), ("period", selected.as_str())];
        let paging = Paging::cut(&mut partners, search.page, PATH, &filters);
        Self {
            words: search.q,
            periods: [Period::Day, Period::Week, Period::Month].map(|p| p.choice(period)),
            gaps: Gaps::new(Some(&summary.gaps)),
            is_truncated: summary.is_truncated,
            rows: partners.into_iter().map(row).collect(),
            paging,
        }
    }
}

fn row(mut partner: Partner) -> Row {
    let (tone, proof) = match partner.weakest() {
        Some(Verification::Dane) => (Tone::Good, "DANE"),
        Some(Verification::Policy) => (Tone::Violet, "Name or key in the policy"),
        Some(Verification::WebPki) => (Tone::Info, "Trusted CA"),
        Some(Verification::Unverified) => (Tone::Warning, "Encrypted only"),
        None => (Tone::Neutral, "Waived by senders"),
    };
    // The weakest come first, so that the lines that are shown explain the badge.
    let deliveries = &mut partner.deliveries;
    deliveries.sort_by_key(|d| (Verification::of(&d.verification), Reverse(d.messages)));
    let mut hosts: Vec<String> = deliveries.iter().take(MAX_HOST_LINES).map(host).collect();
    if deliveries.len() > MAX_HOST_LINES {
        hosts.push(format!("and {} more", deliveries.len() - MAX_HOST_LINES));
    }
    Row { messages: Count(partner.messages()), domain: partner.domain, tone, proof, hosts }
}

fn host(delivered: &v1::DeliveredTls) -> String {
    let tls = session("", &delivered.tls_row, &delivered.verification);
    format!("{} ({}): {tls}", delivered.host, Count(delivered.messages))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_unverified_delivery_decides_the_badge_and_is_listed_first() {
        let delivered = |host: &str, verification: &str, messages| v1::DeliveredTls {
            host: host.to_owned(),
            verification: verification.to_owned(),
            messages,
            ..Default::default()
        };
        let mut deliveries = vec![delivered("good", "dane", 10); 6];
        deliveries.push(delivered("weak", "none", 1));
        let domain = "a.example".to_owned();
        let row = row(Partner { domain, deliveries });
        assert_eq!((row.proof, row.messages), ("Encrypted only", Count(61)));
        assert!(row.hosts[0].starts_with("weak (1)"), "{:?}", row.hosts);
        assert_eq!(row.hosts[MAX_HOST_LINES], "and 2 more");
    }
}
