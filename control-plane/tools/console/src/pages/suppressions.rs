//! The section Suppressions: the addresses to which each submitter's mail is refused.
mod add;
mod listing;
mod remove;
#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests;

use crate::{
    page::{Query, StatusPage, Visit},
    pages::messages::labels::Badge,
    ui::{self, Choice, Count, Tone},
};
use askama::Template;
use axum::{
    Router,
    response::{IntoResponse, Response},
    routing::{get, post},
};
use http::StatusCode;
use listing::{Listing, Search};
use sealane_admin_client::suppression;
use sealane_cluster_admin::{CallError, access::Ability, cause};
use sealane_wire::v1::suppression::Reason;
use tonic::{Code, Status};

const PATH: &str = "/suppressions";
const ADD_PATH: &str = "/suppressions/add";
const REASONS: [Reason; 3] = [Reason::Manual, Reason::Bounce, Reason::Complaint];

pub(super) fn routes() -> Router {
    Router::new()
        .route(PATH, get(show))
        .route(ADD_PATH, get(add::open).post(add::submit))
        .route("/suppressions/confirm", post(remove::confirm))
        .route("/suppressions/remove", post(remove::apply))
}

#[derive(Template)]
#[template(path = "suppressions/page.html")]
struct SuppressionsPage {
    form: Search,
    reasons: Vec<Choice>,
    /// `None` if the person may not change a list.
    add_url: Option<String>,
    /// `None` if the search is not valid, for the reason in `mistake`.
    listing: Option<Listing>,
    mistake: String,
}

/// Shows a mistake in the search below its form, where it can be corrected.
async fn show(visit: Visit, Query(search): Query<Search>) -> Result<Response, StatusPage> {
    visit.require(Ability::SeeSuppressions)?;
    let (status, listing, mistake) = match fetch(&visit, &search).await {
        Ok(listing) => (StatusCode::OK, Some(listing), String::new()),
        Err(CallError::Refused(status)) if status.code() == Code::InvalidArgument => {
            (StatusCode::BAD_REQUEST, None, cause(&status))
        }
        Err(error) => return Err(error.into()),
    };
    let mut reasons = vec![Choice::new("", "Any", &search.reason)];
    reasons.extend(reason_choices(&search.reason));
    let add_url = ui::url(ADD_PATH, &[("submitter", search.submitter.as_str())]);
    let page = SuppressionsPage {
        form: search,
        reasons,
        add_url: visit.may(Ability::ChangeSuppressions).then_some(add_url),
        listing,
        mistake,
    };
    Ok((status, visit.page("Suppressions", &page)).into_response())
}

async fn fetch(visit: &Visit, search: &Search) -> Result<Listing, CallError> {
    let request = search.request().map_err(CallError::Refused)?;
    let page = Box::pin(suppression::page(&visit.cluster, &request)).await?;
    let may_change = visit.may(Ability::ChangeSuppressions);
    let token = may_change.then_some(visit.csrf());
    Ok(Listing::new(&page, search, token))
}

/// Returns the page with the list of one submitter.
fn list_url(submitter: &str) -> String {
    ui::url(PATH, &[("submitter", submitter)])
}

fn badge(reason: Reason) -> Badge {
    let (tone, label) = match reason {
        Reason::Bounce => (Tone::Bad, "Bounce"),
        Reason::Complaint => (Tone::Warning, "Complaint"),
        Reason::Manual | Reason::Unspecified => (Tone::Neutral, "Manual"),
    };
    Badge { tone, label }
}

fn reason_choices(selected: &str) -> Vec<Choice> {
    let choice = |reason: Reason| Choice::new(reason.name(), badge(reason).label, selected);
    Vec::from(REASONS.map(choice))
}

/// Fails with `InvalidArgument`, as a node does for the fields that it checks.
fn parse_reason(name: &str) -> Result<Reason, Status> {
    let found = REASONS.into_iter().find(|reason| reason.name().eq_ignore_ascii_case(name));
    found.ok_or_else(|| Status::invalid_argument("reason: choose one from the list"))
}

/// Returns "1 address" or "1,200 addresses".
fn counted_addresses(count: u64) -> String {
    let ending = if count == 1 { "" } else { "es" };
    format!("{} address{ending}", Count(count))
}
