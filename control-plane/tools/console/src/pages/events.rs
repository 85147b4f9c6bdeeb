//! The section Events: the event log of all shards, newest first.
mod filter;
mod listing;
#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests;

use crate::{
    page::{Query, StatusPage, Visit},
    ui::Choice,
};
use askama::Template;
use axum::{
    Router,
    response::{IntoResponse, Response},
    routing::get,
};
use filter::Filter;
use http::StatusCode;
use listing::Listing;
use sealane_cluster_admin::{CallError, access::Ability, cause};
use std::time::Duration;
use tonic::Code;

const PATH: &str = "/events";
const LIVE_PATH: &str = "/events/live";
const UPDATE_INTERVAL: Duration = Duration::from_secs(5);

pub(super) fn routes() -> Router {
    Router::new().route(PATH, get(show)).route(LIVE_PATH, get(live))
}

#[derive(Template)]
#[template(path = "events/page.html")]
struct EventsPage {
    form: Filter,
    kinds: Vec<Choice>,
    live_url: String,
    /// `None` if the filter is not valid, for the reason in `mistake`.
    listing: Option<Listing>,
    mistake: String,
}

/// Shows a mistake in the filter below its form, where it can be corrected.
async fn show(visit: Visit, Query(filter): Query<Filter>) -> Result<Response, StatusPage> {
    visit.require(Ability::SeeMessage)?;
    let (status, listing, mistake) = match fetch(&visit, &filter).await {
        Ok(listing) => (StatusCode::OK, Some(listing), String::new()),
        Err(CallError::Refused(status)) if status.code() == Code::InvalidArgument => {
            (StatusCode::BAD_REQUEST, None, cause(&status))
        }
        Err(error) => return Err(failure(error)),
    };
    let page = EventsPage {
        kinds: filter.kinds(),
        live_url: filter.url(LIVE_PATH, &filter.page),
        form: filter,
        listing,
        mistake,
    };
    Ok((status, visit.page("Events", &page)).into_response())
}

async fn live(visit: Visit, Query(filter): Query<Filter>) -> Result<Response, StatusPage> {
    visit.require(Ability::SeeMessage)?;
    visit.live(UPDATE_INTERVAL, move |visit| update(visit, filter.clone()))
}

async fn update(visit: Visit, filter: Filter) -> Result<Listing, StatusPage> {
    fetch(&visit, &filter).await.map_err(failure)
}

async fn fetch(visit: &Visit, filter: &Filter) -> Result<Listing, CallError> {
    let request = filter.request().map_err(CallError::Refused)?;
    let page = Box::pin(visit.cluster.list_recent_events(&request)).await?;
    Ok(Listing::new(&page, filter))
}

/// Explains the refusals for which the general advice would be misleading.
fn failure(error: CallError) -> StatusPage {
    match error {
        CallError::Refused(status) if status.code() == Code::FailedPrecondition => {
            let title = "There is no event log yet";
            let advice = "It begins when all control-plane nodes have been upgraded.";
            StatusPage::new(StatusCode::CONFLICT, title, advice).with_detail(cause(&status))
        }
        CallError::Refused(status) if status.code() == Code::OutOfRange => {
            StatusPage::not_found("These events have expired, or are another cluster's.")
                .with_link("See the newest events", PATH)
        }
        error => error.into(),
    }
}
