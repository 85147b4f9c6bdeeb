//! A search in the suppression lists, and one page of its results.
use super::{PATH, badge, counted_addresses, list_url, parse_reason, remove::entry_key};
use crate::{
    pages::messages::labels::{Badge, message_url, with_unicode},
    ui::{self, Time},
};
use askama::Template;
use sealane_types::MessageId;
use sealane_wire::v1;
use serde::Deserialize;
use tonic::Status;

pub(super) const PAGE_SIZE: u32 = 100;

/// The parameters in the URL. They have the meaning of the arguments of `sealane suppression list`.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct Search {
    pub(super) address: String,
    pub(super) submitter: String,
    pub(super) reason: String,
    /// The page token.
    page: String,
}

impl Search {
    /// Returns the URL of this search, with the page token `page`.
    fn url(&self, page: &str) -> String {
        let parameters: [(&str, &str); 4] =
            [("address", &self.address), ("submitter", &self.submitter), ("reason", &self.reason), ("page", page)];
        ui::url(PATH, &parameters)
    }

    fn has_conditions(&self) -> bool {
        self.url("") != PATH
    }

    pub(super) fn request(&self) -> Result<v1::ListSuppressionsRequest, Status> {
        let reasons = match self.reason.as_str() {
            "" => Vec::new(),
            name => vec![i32::from(parse_reason(name)?)],
        };
        Ok(v1::ListSuppressionsRequest {
            submitter: self.submitter.clone(),
            address: self.address.clone(),
            reasons,
            limit: PAGE_SIZE,
            page_token: self.page.clone(),
            ..Default::default()
        })
    }
}

#[derive(Template)]
#[template(path = "suppressions/listing.html")]
pub(super) struct Listing {
    rows: Vec<Row>,
    has_conditions: bool,
    has_submitter: bool,
    summary: String,
    first_url: Option<String>,
    next_url: Option<String>,
    may_remove: bool,
    /// The CSRF token.
    token: String,
    /// The page to which a removal returns.
    back: String,
}

struct Row {
    /// The value of its checkbox.
    key: String,
    address: String,
    submitter: String,
    list_url: String,
    badge: Badge,
    detail: String,
    /// The page of the message that caused the entry.
    message_url: Option<String>,
    since: Time,
}

impl Listing {
    /// `token` is the CSRF token, for a person who may remove entries.
    pub(super) fn new(page: &v1::SuppressionPage, search: &Search, token: Option<&str>) -> Self {
        let next = page.next_page_token.as_str();
        let is_whole = next.is_empty() && search.page.is_empty();
        let place = if is_whole { "" } else { " on this page" };
        Self {
            rows: page.entries.iter().map(row).collect(),
            has_conditions: search.has_conditions(),
            has_submitter: !search.submitter.is_empty(),
            summary: format!("{}{place}", counted_addresses(page.entries.len() as u64)),
            first_url: (!search.page.is_empty()).then(|| search.url("")),
            next_url: (!next.is_empty()).then(|| search.url(next)),
            may_remove: token.is_some(),
            token: token.unwrap_or_default().to_owned(),
            back: search.url(&search.page),
        }
    }
}

fn row(entry: &v1::Suppression) -> Row {
    let message = MessageId::from_slice(&entry.message).ok();
    Row {
        key: entry_key(&entry.submitter, &entry.address),
        address: with_unicode(&entry.address),
        submitter: entry.submitter.clone(),
        list_url: list_url(&entry.submitter),
        badge: badge(entry.reason()),
        detail: entry.detail.clone(),
        message_url: message.map(|id| message_url(&id.to_string())),
        since: Time::from_ms(entry.at_ms),
    }
}
