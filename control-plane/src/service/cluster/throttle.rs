//! The `Throttle` gRPC service, which tells relays how long their SMTP clients must wait.
use crate::{members::proposer::Proposer, raft::Groups, service::refusal};
use sealane_state_machine::queries;
use sealane_types::GroupId;
use sealane_wire::v1::{self, command::Op, throttle_server::Throttle};
use std::sync::Arc;
use tonic::{Request, Response, Status};

/// The implementation of the `Throttle` service.
#[derive(Debug, Clone)]
pub(crate) struct ThrottleRpc {
    pub(crate) groups: Arc<Groups>,
    pub(crate) proposer: Proposer,
}

#[tonic::async_trait]
impl Throttle for ThrottleRpc {
    async fn ask(&self, request: Request<v1::ThrottleRequest>) -> Result<Response<v1::ThrottleReply>, Status> {
        let asked = request.into_inner().questions;
        let now = self.groups.clock().wall_ms();
        // Answer from the local replica where no state changes, so that a flood of refused clients
        // causes no log writes.
        let known: Vec<Option<u64>> =
            self.groups.meta().read(|meta| asked.iter().map(|q| queries::throttled(meta, q, now)).collect())?;
        let open = asked.into_iter().zip(&known).filter(|(_, k)| k.is_none());
        let questions: Vec<_> = open.map(|(question, _)| question).collect();
        let mut decided = Vec::new();
        if !questions.is_empty() {
            let op = Op::Throttle(v1::ThrottleRequest { questions });
            let reply: v1::ThrottleReply = self.proposer.ask_or(GroupId::META, op, refusal::invalid_argument).await?;
            decided = reply.wait_ms;
        }
        let mut decided = decided.into_iter();
        let wait_ms: Option<Vec<u64>> = known.into_iter().map(|k| k.or_else(|| decided.next())).collect();
        let wait_ms = wait_ms.ok_or_else(|| Status::internal("a question has no answer"))?;
        Ok(Response::new(v1::ThrottleReply { wait_ms }))
    }
}
