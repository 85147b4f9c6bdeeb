//! The `Admin.WantCopies` method, which raises the replication factor.
use super::{AdminRpc, actor};
use crate::service::refusal;
use sealane_types::GroupId;
use sealane_wire::v1::{self, command::Op};
use tonic::{Request, Response, Status};

pub(super) async fn want(
    rpc: &AdminRpc,
    request: Request<v1::WantCopiesRequest>,
) -> Result<Response<v1::WantCopiesReply>, Status> {
    let actor = actor(&request);
    let copies = request.into_inner().copies;
    let op = Op::WantCopies(v1::WantCopiesOp { copies, actor });
    let now: v1::NodeAllocated = rpc.proposer.ask_or(GroupId::META, op, refusal::failed_precondition).await?;
    Ok(Response::new(v1::WantCopiesReply { replicas: now.replicas, wanted: copies }))
}
