//! What the HTTPS listener serves. `ingress::https` is its transport.
mod answer;
mod mta_sts;

use crate::{
    accept::Acceptor,
    letters::pickup::{Pickups, pages},
};
use axum::{
    Router,
    routing::{get, post},
};
use sealane_policy::PolicySnapshot;
use std::sync::Arc;
use tokio::sync::watch;

/// The policy in force, which is `None` until the first one arrives.
type Policy = watch::Receiver<Option<Arc<PolicySnapshot>>>;

/// Returns all routes. Any other path gets 404, and so does pick-up without `pickups`.
pub(crate) fn router(policy: Policy, pickups: Option<(Arc<Pickups>, Arc<Acceptor>)>) -> Router {
    let pickup = pickups.map(|(pickups, acceptor)| {
        let site = pages::Site { policy: policy.clone(), pickups };
        let answers = Router::new().route(answer::PATH, post(answer::submit));
        pages::router(site.clone()).merge(answers.with_state((site, acceptor)))
    });
    Router::new().route(mta_sts::PATH, get(mta_sts::policy_file)).with_state(policy).merge(pickup.unwrap_or_default())
}
