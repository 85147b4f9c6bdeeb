//! The routes whose next hop fails, merged from the leaders of all shards.
use crate::{Answers, CallError, Cluster, NODE_TIMEOUT, NodeChannel};
use sealane_wire::v1::{self, admin_client::AdminClient};
use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet, btree_map::Entry},
};
use tonic::{Response, Status};

impl Cluster {
    /// Returns each node's failing routes, for [`merge_failing_routes`].
    pub async fn failing_routes_by_node(&self) -> Answers<v1::ListFailingRoutesReply> {
        self.ask_all(NODE_TIMEOUT, ask).await
    }

    /// Returns the failing routes of all shards, those with the most mail first.
    pub async fn failing_routes(&self) -> Result<v1::FailingRoutes, CallError> {
        let mut survey = self.reach().await?;
        let (routes, examined) = merge_failing_routes(survey.ask_again(ask).await?);
        Ok(v1::FailingRoutes { routes, gaps: Some(survey.gaps(&[], examined)) })
    }
}

async fn ask(channel: NodeChannel) -> Result<Response<v1::ListFailingRoutesReply>, Status> {
    let mut client = AdminClient::new(channel);
    client.list_failing_routes(v1::ListFailingRoutesRequest {}).await
}

/// Returns the routes of all nodes, those with the most mail first, and the shards that they cover.
pub fn merge_failing_routes(replies: Vec<v1::ListFailingRoutesReply>) -> (Vec<v1::FailingRoute>, BTreeSet<u32>) {
    let mut routes: BTreeMap<_, v1::FailingRoute> = BTreeMap::new();
    let mut examined = BTreeSet::new();
    for reply in replies {
        // A node answers twice if it was configured under another address than it advertises.
        if reply.shards.iter().all(|shard| examined.contains(shard)) {
            continue;
        }
        examined.extend(reply.shards);
        for route in reply.routes {
            match routes.entry(route.key()) {
                Entry::Vacant(entry) => drop(entry.insert(route)),
                Entry::Occupied(mut entry) => entry.get_mut().add(route),
            }
        }
    }
    let mut routes: Vec<_> = routes.into_values().collect();
    routes.sort_by_key(|route| Reverse(route.waiting));
    (routes, examined)
}
