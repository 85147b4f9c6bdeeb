//! The `Admin.WantCopies` method, which raises the replication factor.
use super::{AdminRpc, actor};
use sealane_types::GroupId;
use sealane_wire::v1::{self, command::Op, command_reply::Result as Answer};
use tonic::{Request, Response, Status};

pub(super) async fn want(
    rpc: &AdminRpc,
    request: Request<v1::WantCopiesRequest>,
) -> Result<Response<v1::WantCopiesReply>, Status> {
    let actor = actor(&request);
    let copies = request.into_inner().copies;
    let op = Op::WantCopies(v1::WantCopiesOp { copies, actor });
    let committed = rpc.proposer.propose(GroupId::META, op).await?;
    match committed.reply.result {
        Some(Answer::Node(now)) => Ok(Response::new(v1::WantCopiesReply { replicas: now.replicas, wanted: copies })),
        Some(Answer::Refused(r)) => Err(Status::failed_precondition(format!("{}: {}", r.field, r.reason))),
        _ => Err(Status::internal("unexpected answer of the state machine")),
    }
}
