//! The state of the certificate that the relays obtain by ACME.
use crate::text::date;
use sealane_cluster_admin::{CallError, Cluster};
use sealane_runtime::world::now_ms;
use sealane_wire::v1::{self, acme_client::AcmeClient};
use tonic::{Code, Response};

/// How long after the last announcement the cluster still counts as using ACME, in milliseconds.
/// Announcements are recorded once an hour.
const IN_USE_MS: u64 = 3 * 3_600_000;

/// Whether the relays are configured to use ACME.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Usage {
    On,
    Off,
    /// The caller has no relay's configuration, so the relays' recent announcements decide.
    Unknown,
}

/// Returns the state, which is empty if the cluster has never used ACME.
pub async fn state(cluster: &Cluster) -> Result<v1::AcmeState, CallError> {
    let state = cluster.ask_first(|c| async move {
        let request = v1::GetAcmeStateRequest {};
        match AcmeClient::new(c).get_state(request).await {
            // An older node has no access rule for the call.
            Err(s) if matches!(s.code(), Code::Unimplemented | Code::PermissionDenied) => {
                Ok(Response::new(v1::AcmeState::default()))
            }
            other => other,
        }
    });
    state.await
}

/// Returns the state if the relays use ACME.
pub async fn in_use(cluster: &Cluster, usage: Usage) -> Result<Option<v1::AcmeState>, CallError> {
    if usage == Usage::Off {
        return Ok(None);
    }
    let state = state(cluster).await?;
    let is_announced = now_ms().abs_diff(state.directory_seen_ms) < IN_USE_MS;
    Ok((usage == Usage::On || is_announced).then_some(state))
}

/// Describes the last failure, and when the next attempt is.
pub fn describe(backoff: &v1::AcmeBackoff) -> String {
    let error = &backoff.error;
    let failures = backoff.failures;
    let retry = date(backoff.retry_at_ms / 1000 * 1000);
    format!("{error} (failure {failures}; next attempt at {retry})")
}
