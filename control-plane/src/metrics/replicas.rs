//! The metrics of the replicas in the groups that this node leads.
use super::Metrics;
use crate::raft::Groups;
use prometheus_client::{
    encoding::EncodeLabelSet,
    metrics::{family::Family, gauge::Gauge},
};
use sealane_wire::v1;
use std::{sync::Arc, time::Duration};
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

const POLL_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct GroupLabel {
    group: u32,
}

sealane_runtime::metric_set! {
    #[derive(Debug)]
    pub(super) struct ReplicaMetrics {
        /// Voting replicas that are not in sync, in a group that this node leads
        "sealane_replicas_out_of_sync" => out_of_sync: Family<GroupLabel, Gauge>,
        /// How many more nodes of a group that this node leads may fail
        "sealane_tolerated_failures" => tolerated_failures: Family<GroupLabel, Gauge>,
    }
}

impl ReplicaMetrics {
    /// Sets a group's series. Without a quorum it removes them, because another node may lead.
    fn set(&self, status: &v1::GroupStatus) {
        let label = GroupLabel { group: status.group };
        let out_of_sync = status.voters_out_of_sync().count();
        let tolerated = status.redundancy().tolerated_failures();
        for (family, value) in [(&self.out_of_sync, Some(out_of_sync)), (&self.tolerated_failures, tolerated)] {
            if let Some(value) = value.filter(|_| status.quorum) {
                let value = i64::try_from(value).unwrap_or(i64::MAX);
                family.get_or_create(&label).set(value);
            } else {
                family.remove(&label);
            }
        }
    }
}

/// Keeps the metrics up to date until `stop`.
pub(crate) async fn run(groups: Arc<Groups>, metrics: Arc<Metrics>, stop: CancellationToken) {
    while let Some(()) = stop.run_until_cancelled(sleep(POLL_INTERVAL)).await {
        for group in groups.iter() {
            let view = group.view();
            metrics.replicas.set(&v1::GroupStatus {
                group: group.id().0,
                quorum: view.quorum,
                voters: view.voters.into_iter().collect(),
                replicas: view.replicas,
                ..Default::default()
            });
        }
    }
}
