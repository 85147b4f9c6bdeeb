//! The conditions on events, as they are in the URL and in the form.
use super::listing::badge;
use crate::ui::{self, Choice};
use sealane_admin_client::{events::parse_kind, message::period};
use sealane_wire::v1::{self, event::Kind};
use serde::Deserialize;
use tonic::Status;

const PAGE_SIZE: u32 = 50;

/// The parameters in the URL. They have the meaning of the flags of `sealane events`.
#[derive(Clone, Default, Deserialize)]
#[serde(default)]
pub(super) struct Filter {
    pub(super) to: String,
    pub(super) from: String,
    pub(super) submitter: String,
    #[serde(rename = "type")]
    pub(super) kind: String,
    pub(super) id: String,
    pub(super) since: String,
    /// The page token.
    pub(super) page: String,
}

impl Filter {
    /// Returns `path` with these conditions, and the page token `page`.
    pub(super) fn url(&self, path: &str, page: &str) -> String {
        let parameters: [(&str, &str); 7] = [
            ("to", &self.to),
            ("from", &self.from),
            ("submitter", &self.submitter),
            ("type", &self.kind),
            ("id", &self.id),
            ("since", &self.since),
            ("page", page),
        ];
        ui::url(path, &parameters)
    }

    pub(super) fn has_conditions(&self) -> bool {
        !self.url("", "").is_empty()
    }

    /// Returns the options of the form's list of types.
    pub(super) fn kinds(&self) -> Vec<Choice> {
        let choice = |kind: Kind| Choice::new(kind.word(), badge(kind).label, &self.kind);
        let mut choices = vec![Choice::new("", "Any", &self.kind)];
        choices.extend(Kind::OUTCOMES.map(choice));
        choices
    }

    /// Fails with `InvalidArgument`, as a node does for the conditions that it checks.
    pub(super) fn request(&self) -> Result<v1::ListRecentEventsRequest, Status> {
        let invalid = |field: &str, why: String| Status::invalid_argument(format!("{field}: {why}"));
        let kinds = match self.kind.as_str() {
            "" => Vec::new(),
            name => vec![i32::from(parse_kind(name).map_err(|e| invalid("type", e))?)],
        };
        let since_ms = match self.since.as_str() {
            "" => 0,
            text => period::since(text).map_err(|e| invalid("since", e))?,
        };
        Ok(v1::ListRecentEventsRequest {
            filter: Some(v1::EventFilter {
                kinds,
                submitter: self.submitter.clone(),
                from: self.from.clone(),
                to: self.to.clone(),
                id: self.id.clone(),
                since_ms,
            }),
            limit: PAGE_SIZE,
            page_token: self.page.clone(),
        })
    }
}
