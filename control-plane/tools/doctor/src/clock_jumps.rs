//! Checks that no node waits for the confirmation of a clock jump.
use super::{Finding, warn};
use sealane_admin_client::text::date;
use sealane_cluster_admin::{Cluster, NODE_TIMEOUT};
use sealane_wire::v1::{self, clock_client::ClockClient};

/// Returns a warning, because mail flows meanwhile. Other checks name the nodes that do not answer.
pub(super) async fn check(cluster: &Cluster) -> Option<Finding> {
    let ask = |channel| async move {
        let mut client = ClockClient::new(channel);
        client.get_clock(v1::GetClockRequest {}).await
    };
    let states = cluster.ask_all(NODE_TIMEOUT, ask).await.replies;
    let jump = states.iter().find_map(|state| state.unconfirmed)?;
    let text = format!(
        "the clock has jumped, or the cluster was down for long: it shows {}, but the control plane goes by {}",
        date(jump.to_ms),
        date(jump.from_ms)
    );
    let help = "correct the clock or, if it is right: sealane cluster confirm-time";
    Some(warn("time", text, help))
}
