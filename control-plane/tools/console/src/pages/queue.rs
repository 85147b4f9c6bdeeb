//! The section Queue: waiting mail by destination and by message, and the actions on it.
mod action;
mod brakes;
mod change;
mod destinations;
mod listing;
#[cfg(test)]
mod tests;

pub(super) use action::ActionButton;

use crate::{
    page::{Query, StatusPage, Visit},
    ui::Choice,
};
use askama::Template;
use axum::{
    Router,
    response::Response,
    routing::{get, post},
};
use destinations::Destinations;
use listing::{Filter, Listing};
use sealane_cluster_admin::access::Ability;
use std::time::Duration;

const PATH: &str = "/queue";
const LIST_PATH: &str = "/queue/messages";
/// The number of destinations that are shown, besides those that are held.
const MAX_DESTINATIONS: u32 = 100;
const PAGE_SIZE: usize = 100;

pub(super) fn routes() -> Router {
    Router::new()
        .route(PATH, get(destinations_page))
        .route("/queue/live", get(live_destinations))
        .route(LIST_PATH, get(listing_page))
        .route("/queue/messages/live", get(live_listing))
        .route(brakes::PATH, get(brakes::page))
        .route("/queue/brakes/confirm", post(brakes::confirm))
        .route("/queue/brakes/change", post(brakes::apply))
        .route("/queue/confirm", post(change::confirm))
        .route("/queue/change", post(change::apply))
}

/// For a person with limits a node reads the whole queue, so their pages ask less often.
fn update_interval(visit: &Visit) -> Duration {
    let is_limited = visit.person().scope().is_limited();
    Duration::from_secs(if is_limited { 20 } else { 3 })
}

#[derive(Template)]
#[template(path = "queue/by_destination.html")]
struct DestinationsPage {
    destinations: Destinations,
    shows_brakes: bool,
}

async fn destinations_page(visit: Visit) -> Result<Response, StatusPage> {
    let destinations = fetch_destinations(visit.clone()).await?;
    Ok(visit.page("Queue", &DestinationsPage { destinations, shows_brakes: visit.may(Ability::SeeBrakes) }))
}

async fn live_destinations(visit: Visit) -> Result<Response, StatusPage> {
    let interval = update_interval(&visit);
    visit.live(interval, fetch_destinations)
}

async fn fetch_destinations(visit: Visit) -> Result<Destinations, StatusPage> {
    visit.require(Ability::SeeQueue)?;
    let summary = Box::pin(visit.cluster.summarize_queue(MAX_DESTINATIONS)).await?;
    let buttons = ActionButton::allowed(&visit);
    Ok(Destinations::new(&summary, buttons, visit.csrf()))
}

#[derive(Template)]
#[template(path = "queue/by_message.html")]
struct ListingPage {
    conditions: Filter,
    reasons: Vec<Choice>,
    live_url: String,
    listing: Listing,
    shows_brakes: bool,
}

async fn listing_page(visit: Visit, Query(filter): Query<Filter>) -> Result<Response, StatusPage> {
    let listing = fetch_listing(visit.clone(), filter.clone()).await?;
    let page = ListingPage {
        reasons: filter.reasons(),
        live_url: filter.url("/queue/messages/live", &filter.page),
        conditions: filter,
        listing,
        shows_brakes: visit.may(Ability::SeeBrakes),
    };
    Ok(visit.page("Queued messages", &page))
}

async fn live_listing(visit: Visit, Query(filter): Query<Filter>) -> Result<Response, StatusPage> {
    let interval = update_interval(&visit);
    visit.live(interval, move |visit| fetch_listing(visit, filter.clone()))
}

async fn fetch_listing(visit: Visit, filter: Filter) -> Result<Listing, StatusPage> {
    visit.require(Ability::SeeQueue)?;
    let request = filter.request()?;
    let page = Box::pin(visit.cluster.list_queue(&request, PAGE_SIZE)).await?;
    let buttons = ActionButton::allowed(&visit);
    Ok(Listing::new(&page, &filter, buttons, visit.csrf()))
}
