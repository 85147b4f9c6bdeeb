//! The `Capacity` gRPC service, which measures this node's volume and its replicas of shards.
use crate::{
    config::{ControlPlaneConfig, EventsConfig, HistoryConfig},
    raft::{Groups, unreadable},
    volume::{
        compaction::{event_limits, history_limits, ms},
        disk::Space,
    },
};
use sealane_runtime::blocking;
use sealane_state_machine::queries;
use sealane_store::Store;
use sealane_types::ShardId;
use sealane_wire::v1::{self, capacity_server::Capacity as CapacityService};
use std::sync::Arc;
use tonic::{Request, Response, Status};

/// The implementation of the `Capacity` service.
#[derive(Debug, Clone)]
pub(crate) struct CapacityRpc {
    groups: Arc<Groups>,
    store: Arc<Store>,
    node: String,
    space: Space,
    history: HistoryConfig,
    events: EventsConfig,
    trace_retention_ms: Option<u64>,
}

impl CapacityRpc {
    pub(crate) fn new(groups: Arc<Groups>, store: Arc<Store>, config: &ControlPlaneConfig) -> Self {
        Self {
            groups,
            store,
            node: config.name.clone(),
            space: Space::new(config.disk_reserve.0, config.disk_ballast.0),
            history: config.history.clone(),
            events: config.events,
            trace_retention_ms: config.trace.retention.map(|span| ms(span.0)),
        }
    }

    fn measure(&self) -> Result<v1::NodeCapacity, Status> {
        let now_ms = self.groups.clock().wall_ms();
        let mut replicas = Vec::new();
        for group in self.groups.iter().filter(|g| self.groups.holds(g.id())) {
            let Some(shard) = ShardId::new(group.id().0) else {
                continue;
            };
            replicas.push(v1::ShardCapacity {
                is_leader: group.is_leader(),
                applied_index: group.view().applied,
                ..queries::capacity(&group.store().reader(), shard, now_ms).map_err(unreadable)?
            });
        }
        let shards = self.groups.shards();
        let volume_full = self.groups.is_full();
        let free = self.store.free_bytes().map_err(unreadable)?;
        let missing_ballast = self.store.missing_ballast();
        Ok(v1::NodeCapacity {
            node: self.node.clone(),
            available_bytes: self.space.available(volume_full, free, missing_ballast),
            volume_full,
            shards,
            replicas,
            history: Some(history_limits(&self.history, shards)),
            events: Some(event_limits(&self.events, &self.history, shards)),
            trace_retention_ms: self.trace_retention_ms,
        })
    }
}

#[tonic::async_trait]
impl CapacityService for CapacityRpc {
    async fn get_capacity(&self, _: Request<v1::GetCapacityRequest>) -> Result<Response<v1::NodeCapacity>, Status> {
        blocking::in_place(|| self.measure()).map(Response::new)
    }
}
