//! Checks for logins whose brake has tripped.
use super::{Finding, fail};
use crate::finding::at_most;
use sealane_admin_client::{
    brakes::{self, Brake},
    text::date,
};
use sealane_cluster_admin::Cluster;

const MAX_LISTED_BRAKES: usize = 10;

/// A failure gives no finding, because other checks name the nodes that do not answer.
pub(super) async fn check(cluster: &Cluster) -> Vec<Finding> {
    let all = brakes::list(cluster).await.unwrap_or_default();
    at_most(MAX_LISTED_BRAKES, all.iter().map(finding))
}

fn finding(brake: &Brake) -> Finding {
    // Notices leave out whatever looks like an address, and this one is no correspondent's.
    let name = brake.name().replace('@', " at ");
    let clients = if brake.clients.is_empty() { "not known".to_owned() } else { brake.clients.join(", ") };
    let text = format!(
        "the mail of {name} is held since {}, when it exceeded its limit of recipients, {}\n\
         messages delivered since {}: {}; held: {}; client addresses: {clients}",
        date(brake.tripped_ms),
        brake.limit,
        date(brake.period_ms),
        brake.delivered_text(),
        brake.held_text(),
    );
    let help = "its password may be stolen. `sealane queue brakes` has the commands that delete or release this mail";
    fail("brake", text, help).about(name)
}
