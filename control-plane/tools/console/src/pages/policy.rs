//! The section Policy: its documents, where mail would go, the history, and the editor.
//!
//! An administrator's copy of the policy contains passwords, so documents reach a template only
//! through [`redacted_yaml`].
mod changes;
mod documents;
mod edit;
mod explain;
mod history;
mod ownership;
#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests;

use crate::{
    page::{StatusPage, Visit},
    ui::url,
};
use axum::{Router, routing::get};
use sealane_admin_client::policy::{current_within, redacted};
use sealane_cluster_admin::CallError;
use sealane_policy::document_key;
use sealane_wire::v1;
use std::time::Duration;

/// Timeout for one node to send the policy. It leaves time to try others within a request.
const FETCH_TIMEOUT: Duration = Duration::from_secs(15);

pub(super) fn routes() -> Router {
    Router::new()
        .route("/policy", get(documents::list))
        .route("/policy/document", get(documents::show))
        .route("/policy/edit", get(edit::open).post(edit::submit))
        .route("/policy/explain", get(explain::show))
        .route("/policy/history", get(history::list))
        .route("/policy/revision", get(history::show))
        .route("/policy/rollback", get(history::confirm).post(history::roll_back))
}

/// Fetches the policy in force.
pub(super) async fn current(visit: &Visit) -> Result<v1::PolicySet, CallError> {
    Box::pin(current_within(&visit.cluster, FETCH_TIMEOUT)).await
}

fn find<'a>(policy: &'a v1::PolicySet, key: &str) -> Result<&'a v1::Document, StatusPage> {
    let found = policy.documents.iter().find(|d| document_key(d) == key);
    found.ok_or_else(|| {
        StatusPage::not_found(format!("The policy has no document {key}.")).with_link("All documents", "/policy")
    })
}

fn redacted_yaml(document: &v1::Document) -> String {
    redacted(vec![document.clone()]).into_iter().map(|document| document.yaml).collect()
}

pub(super) fn document_url(key: &str) -> String {
    url("/policy/document", &[("key", key)])
}
