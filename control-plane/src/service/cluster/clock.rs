//! The `Clock` service: the time that this node goes by, and the confirmation of a jump.
use crate::{
    members::{clock_jumps, proposer::Proposer},
    service::caller::actor,
};
use sealane_evidence::statement::date;
use sealane_types::clock::agree;
use sealane_wire::v1::{self, clock_server::Clock};
use tonic::{Request, Response, Status};

pub(crate) struct ClockRpc {
    pub(crate) proposer: Proposer,
}

#[tonic::async_trait]
impl Clock for ClockRpc {
    async fn get_clock(&self, _: Request<v1::GetClockRequest>) -> Result<Response<v1::ClockState>, Status> {
        Ok(Response::new(self.proposer.groups.clock().state()))
    }

    async fn confirm_time(
        &self,
        request: Request<v1::ConfirmTimeRequest>,
    ) -> Result<Response<v1::ConfirmTimeReply>, Status> {
        let accepted = self.proposer.groups.clock().state().unconfirmed;
        if let Some(jump) = accepted {
            if !agree(jump.to_ms, request.get_ref().now_ms) {
                return Err(Status::failed_precondition(format!(
                    "the node's clock shows {}, which is not the caller's time: correct the clock that is wrong",
                    date(jump.to_ms)
                )));
            }
            clock_jumps::accept(&self.proposer, jump, actor(&request)).await?;
        }
        Ok(Response::new(v1::ConfirmTimeReply { accepted }))
    }
}
