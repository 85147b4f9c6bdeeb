//! The section Cluster: nodes, zones, shards and leaders, and the audit log.
//!
//! A handler makes its calls, a pure function turns the replies into a template's fields, and the
//! template has only loops and conditions.
mod audit;
mod status;

use crate::page::{Query, StatusPage, Visit};
use askama::Template;
use axum::{Router, response::Response, routing::get};
use sealane_cluster_admin::{CallError, access::Ability};
use status::{ClusterStatus, Replies};
use std::time::Duration;

/// Timeout for one node's status.
const STATUS_TIMEOUT: Duration = Duration::from_secs(5);
const UPDATE_INTERVAL: Duration = Duration::from_secs(3);

pub(super) fn routes() -> Router {
    Router::new().route("/cluster", get(nodes)).route("/cluster/live", get(live)).route(audit::PATH, get(audit_log))
}

#[derive(Template)]
#[template(path = "cluster/nodes.html")]
struct NodesPage {
    status: ClusterStatus,
    may_read_audit: bool,
}

async fn nodes(visit: Visit) -> Result<Response, StatusPage> {
    let page = NodesPage { status: fetch_status(visit.clone()).await?, may_read_audit: visit.may(Ability::SeeAudit) };
    Ok(visit.page("Cluster", &page))
}

async fn live(visit: Visit) -> Result<Response, StatusPage> {
    visit.live(UPDATE_INTERVAL, fetch_status)
}

/// Each node answers these calls from its own state, so they need no quorum.
async fn fetch_status(visit: Visit) -> Result<ClusterStatus, StatusPage> {
    visit.require(Ability::SeeCluster)?;
    let (survey, nodes) =
        tokio::join!(Box::pin(visit.cluster.settled_survey(STATUS_TIMEOUT)), Box::pin(visit.cluster.list_nodes()));
    let nodes = nodes?;
    let Some(status) = survey.status() else {
        return Err(CallError::Unreachable(survey.unreached).into());
    };
    let replies = Replies {
        status,
        list: nodes.list.unwrap_or_default(),
        unreachable: nodes.unreachable,
        full: survey.full(),
        unreached: survey.unreached,
    };
    // The nodes do not tell a person with limits how much mail the whole queue holds.
    let shows_queue = !visit.person().scope().is_limited();
    Ok(ClusterStatus::new(&replies, shows_queue))
}

async fn audit_log(visit: Visit, Query(search): Query<audit::Search>) -> Result<Response, StatusPage> {
    visit.require(Ability::SeeAudit)?;
    let trail = Box::pin(visit.cluster.audit_trail(audit::MAX_RECORDS)).await?;
    Ok(visit.page("Audit log", &audit::AuditPage::new(trail, search)))
}
