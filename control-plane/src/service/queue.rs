//! The `Queue` gRPC service, through which relay nodes submit and deliver mail.
pub(crate) mod brakes;
mod changes;
pub(crate) mod content;
mod filter;
mod limited_summary;
mod listing;
mod messages;
pub(crate) mod target;

use crate::{
    destinations::coordinator::LocalCoordinator,
    queue::{body, deliver::DeliverStreams, submit::SubmitStreams},
    raft::Groups,
};
use sealane_runtime::{blocking, grpc::batched, identity::WorkloadId};
use sealane_wire::{
    message_id,
    v1::{self, queue_server::Queue as QueueService},
    versions::{RELAY_VERSION_KEY, UNANNOUNCED_RELAY_VERSION},
};
use std::{pin::Pin, sync::Arc};
use tokio_stream::{Stream, wrappers::ReceiverStream};
use tonic::{Request, Response, Status, Streaming};

/// The implementation of the `Queue` service.
#[derive(Debug, Clone)]
pub(crate) struct QueueRpc {
    pub(crate) groups: Arc<Groups>,
    pub(crate) submit: Arc<SubmitStreams>,
    pub(crate) deliver: Arc<DeliverStreams>,
    pub(crate) coordinator: Arc<LocalCoordinator>,
}

type Out<T> = Pin<Box<dyn Stream<Item = Result<T, Status>> + Send>>;

/// Returns the caller's name from its certificate. Callers that share a certificate are
/// distinguished by the name that they state.
pub(super) fn relay_name<T>(request: &Request<T>) -> Result<String, Status> {
    let caller = request.extensions().get::<WorkloadId>();
    let caller = caller.ok_or_else(|| Status::unauthenticated("no workload identity"))?;
    Ok(caller.name.clone())
}

/// Returns the cluster version that a relay announces.
pub(super) fn relay_version<T>(request: &Request<T>) -> u32 {
    let announced = request.metadata().get(RELAY_VERSION_KEY);
    let announced = announced.and_then(|value| value.to_str().ok()?.parse().ok());
    announced.unwrap_or(UNANNOUNCED_RELAY_VERSION)
}

#[tonic::async_trait]
impl QueueService for QueueRpc {
    type SubmitStream = Out<v1::SubmitReply>;
    type DeliverStream = Out<v1::DeliverEvent>;
    type FetchBodyStream = Out<v1::BodyPiece>;

    async fn submit(
        &self,
        request: Request<Streaming<v1::SubmitRequest>>,
    ) -> Result<Response<Self::SubmitStream>, Status> {
        let relay = relay_name(&request)?;
        let version = relay_version(&request);
        let replies = self.submit.clone().serve(relay, version, request.into_inner());
        Ok(Response::new(Box::pin(batched(replies))))
    }

    async fn deliver(
        &self,
        request: Request<Streaming<v1::DeliverRequest>>,
    ) -> Result<Response<Self::DeliverStream>, Status> {
        let relay = relay_name(&request)?;
        let version = relay_version(&request);
        let events = self.deliver.clone().serve(relay, version, request.into_inner());
        Ok(Response::new(Box::pin(batched(events))))
    }

    async fn deal_shares(&self, request: Request<v1::ShareRequest>) -> Result<Response<v1::ShareReply>, Status> {
        let reply = self.coordinator.answer(request.into_inner()).await;
        reply.map(Response::new)
    }

    async fn fetch_body(
        &self,
        request: Request<v1::FetchBodyRequest>,
    ) -> Result<Response<Self::FetchBodyStream>, Status> {
        let relay = relay_name(&request)?;
        let r = request.into_inner();
        let id = message_id("id", &r.id).map_err(|e| Status::invalid_argument(e.to_string()))?;
        let group = self.groups.group(id.shard().group()).ok_or_else(|| Status::not_found("id: unknown shard"))?;
        let (rx, _) = blocking::produce(2, move |out| {
            if let Err(refused) = body::send(&group, id, r.epoch, &relay, out) {
                let _ = out.send(Err(refused));
            }
        });
        Ok(Response::new(Box::pin(ReceiverStream::new(rx))))
    }
}
