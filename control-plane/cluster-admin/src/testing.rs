//! Nodes for unit tests, which answer within the process.
#![allow(clippy::unwrap_used, reason = "tests")]
use crate::{Cluster, NODE_KEY, NodeChannel};
use bytes::{BufMut, Bytes};
use http::{HeaderMap, Request, Response};
use http_body_util::{BodyExt, Full};
use prost::Message;
use sealane_types::{MessageId, ShardId};
use sealane_wire::v1::{self, admin_client::AdminClient};
use std::future::{pending, ready};
use tonic::{Code, Status, body::Body};

/// Bytes of the prefix of a gRPC message.
const PREFIX: usize = 5;

pub(crate) fn reply(message: &impl Message) -> Response<Body> {
    let mut bytes = vec![0];
    bytes.put_u32(u32::try_from(message.encoded_len()).unwrap());
    message.encode(&mut bytes).unwrap();
    let mut trailers = HeaderMap::new();
    Status::ok("").add_header(&mut trailers).unwrap();
    let body = Full::new(Bytes::from(bytes)).with_trailers(ready(Some(Ok(trailers))));
    Response::new(Body::new(body))
}

pub(crate) async fn message<T: Message + Default>(request: Request<Body>) -> T {
    let bytes = request.into_body().collect().await.unwrap().to_bytes();
    T::decode(bytes.slice(PREFIX..)).unwrap()
}

/// Builds a node's status from the group, leader and term of each replica. The cluster has three
/// shards.
pub(crate) fn status(node: u64, replicas: &[(u32, u64, u64)]) -> v1::ClusterStatusReply {
    let group = |group| {
        let replica = replicas.iter().find(|(held, ..)| *held == group);
        let (_, leader, term) = replica.copied().unwrap_or_default();
        v1::GroupStatus { group, leader, term, held: replica.is_some(), ..Default::default() }
    };
    v1::ClusterStatusReply { answered_by: node, groups: (0..=3).map(group).collect(), ..Default::default() }
}

pub(crate) async fn answered_by(channel: NodeChannel) -> Result<u64, Status> {
    let mut client = AdminClient::new(channel);
    let reply = client.cluster_status(v1::ClusterStatusRequest {}).await?;
    Ok(reply.get_ref().answered_by)
}

/// A node that knows nothing of forwarding.
pub(crate) fn old_node(id: u64) -> NodeChannel {
    NodeChannel::from_fn(move |_| ready(Ok(reply(&status(id, &[])))))
}

/// A node that forwards to the nodes that it `reaches`.
pub(crate) fn new_node(reaches: &'static [u64]) -> NodeChannel {
    NodeChannel::from_fn(move |request| {
        let target: u64 = request.headers()[NODE_KEY].to_str().unwrap().parse().unwrap();
        let mut response = if reaches.contains(&target) {
            reply(&status(target, &[]))
        } else {
            Status::unavailable(format!("cannot reach {target}")).into_http()
        };
        response.headers_mut().insert(NODE_KEY, target.into());
        ready(Ok(response))
    })
}

pub(crate) fn refusing(code: Code) -> NodeChannel {
    NodeChannel::from_fn(move |_| ready(Ok(Status::new(code, "no").into_http())))
}

pub(crate) fn dead() -> NodeChannel {
    NodeChannel::from_fn(|_| ready(Err(Status::unavailable("refused"))))
}

pub(crate) fn hanging() -> NodeChannel {
    NodeChannel::from_fn(|_| pending())
}

pub(crate) fn queued(shard: u32, at_ms: u64) -> v1::QueuedMessage {
    let id = MessageId::new(ShardId::new(shard).unwrap(), at_ms, Default::default());
    v1::QueuedMessage { id: id.to_string(), accepted_at_ms: at_ms, ..Default::default() }
}

/// A node that leads only the shard of the same number, which holds `messages`. It lists at most
/// two of them per request, as a node does whose time budget runs out.
pub(crate) fn leader(shard: u32, messages: Vec<v1::QueuedMessage>) -> NodeChannel {
    NodeChannel::from_fn(move |request| {
        let id = u64::from(shard);
        let messages = messages.clone();
        let waiting = messages.len() as u64;
        let shards = vec![shard];
        async move {
            Ok(match request.uri().path().rsplit('/').next().unwrap() {
                "ClusterStatus" => reply(&status(id, &[(shard, id, 1)])),
                "SummarizeQueue" => reply(&v1::SummarizeQueueReply { waiting, shards, ..Default::default() }),
                "ListQueue" => {
                    let r: v1::ListQueueRequest = message(request).await;
                    let rest = messages.into_iter().filter(|m| m.id > r.page_token);
                    let page: Vec<_> = rest.take(r.limit.min(2) as usize).collect();
                    reply(&v1::ListQueueReply {
                        next_page_token: page.last().map(|m| m.id.clone()).unwrap_or_default(),
                        messages: page,
                        total_waiting: waiting,
                        shards,
                    })
                }
                "ChangeMessages" => reply(&v1::ChangeMessagesReply {
                    changed: messages.into_iter().map(|m| m.id).collect(),
                    ..Default::default()
                }),
                other => Status::unimplemented(other).into_http(),
            })
        }
    })
}

/// Returns a cluster whose nodes have the addresses `a1`, `a2` and so on.
pub(crate) fn cluster(nodes: impl IntoIterator<Item = NodeChannel>) -> Cluster {
    Cluster::new((1..).map(|n| format!("a{n}")).zip(nodes).collect())
}
