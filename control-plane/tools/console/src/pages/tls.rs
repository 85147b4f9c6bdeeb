//! The section TLS: what partners prove, who was refused, and what others report about us.
mod partners;
mod refusals;
mod reports;

use crate::page::{Query, StatusPage, Visit};
use axum::{Router, response::Response, routing::get};
use sealane_admin_client::tls;
use sealane_cluster_admin::access::Ability;
use sealane_runtime::world::now_ms;
use serde::Deserialize;

pub(super) fn routes() -> Router {
    Router::new()
        .route(partners::PATH, get(list_partners))
        .route(refusals::PATH, get(list_refusals))
        .route(reports::PATH, get(list_reports))
}

/// The parameters of the three lists.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Search {
    q: String,
    page: Option<usize>,
    /// Only the list of partners has one.
    period: partners::Period,
}

async fn list_partners(visit: Visit, Query(search): Query<Search>) -> Result<Response, StatusPage> {
    visit.require(Ability::SeeTls)?;
    let since_ms = now_ms().saturating_sub(search.period.ms());
    let summary = Box::pin(tls::partners::summarize(&visit.cluster, since_ms)).await?;
    Ok(visit.page("TLS", &partners::PartnersPage::new(summary, search)))
}

async fn list_refusals(visit: Visit, Query(search): Query<Search>) -> Result<Response, StatusPage> {
    visit.require(Ability::SeeTls)?;
    let clients = Box::pin(tls::refusals(&visit.cluster)).await?;
    Ok(visit.page("Refused clients", &refusals::RefusalsPage::new(clients, search)))
}

async fn list_reports(visit: Visit, Query(search): Query<Search>) -> Result<Response, StatusPage> {
    visit.require(Ability::SeeTls)?;
    let received = Box::pin(tls::reports::list(&visit.cluster, None)).await?;
    Ok(visit.page("TLS reports", &reports::ReportsPage::new(received, search)))
}
