//! What the HTTPS listener serves. `ingress::https` is its transport.
mod mta_sts;

use axum::{Router, routing::get};
use sealane_policy::PolicySnapshot;
use std::sync::Arc;
use tokio::sync::watch;

/// The policy in force, which is `None` until the first one arrives.
type Policy = watch::Receiver<Option<Arc<PolicySnapshot>>>;

/// Returns all routes. Any other path gets 404.
pub(crate) fn router(policy: Policy) -> Router {
    Router::new()
        .route(mta_sts::PATH, get(mta_sts::policy_file))
        .with_state(policy)
}
