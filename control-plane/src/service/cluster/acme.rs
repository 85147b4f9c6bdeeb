//! The `Acme` gRPC service, through which relays share one certificate. Only `sync` returns keys.
use crate::{members::proposer::Proposer, service::refusal};
use sealane_runtime::identity::WorkloadId;
use sealane_state_machine::cluster::acme;
use sealane_types::GroupId;
use sealane_wire::v1::{self, acme_op::Change, acme_server::Acme, command::Op};
use tonic::{Request, Response, Status};

/// The implementation of the `Acme` service.
#[derive(Debug, Clone)]
pub(crate) struct AcmeRpc {
    pub(crate) proposer: Proposer,
}

impl AcmeRpc {
    /// Reads the record from the local replica, which may lag.
    fn stored(&self) -> Result<v1::AcmeRecord, Status> {
        self.proposer.groups.meta().read(acme::stored)
    }

    /// Commits the change that `request` asks for, and returns the resulting record.
    async fn commit<T>(&self, request: Request<T>, change: fn(T) -> Change) -> Result<v1::AcmeRecord, Status> {
        let caller = request.extensions().get::<WorkloadId>();
        let op = Op::Acme(Box::new(v1::AcmeOp {
            actor: caller.map(ToString::to_string).unwrap_or_default(),
            change: Some(change(request.into_inner())),
        }));
        self.proposer.ask_or(GroupId::META, op, refusal::failed_precondition).await
    }
}

#[tonic::async_trait]
impl Acme for AcmeRpc {
    async fn sync(&self, request: Request<v1::AcmeSync>) -> Result<Response<v1::AcmeRecord>, Status> {
        let record = self.stored()?;
        let now = self.proposer.groups.clock().wall_ms();
        // Relays call this every few seconds, and it rarely changes anything.
        if !acme::needs_command(&record, request.get_ref(), now) {
            return Ok(Response::new(record));
        }
        self.commit(request, Change::Sync).await.map(Response::new)
    }

    async fn publish_challenges(
        &self,
        request: Request<v1::AcmeChallenges>,
    ) -> Result<Response<v1::PublishChallengesReply>, Status> {
        self.commit(request, Change::Challenges).await?;
        Ok(Response::new(v1::PublishChallengesReply {}))
    }

    async fn finish_order(
        &self,
        request: Request<v1::AcmeOrderResult>,
    ) -> Result<Response<v1::FinishOrderReply>, Status> {
        self.commit(request, Change::Result).await?;
        Ok(Response::new(v1::FinishOrderReply {}))
    }

    async fn get_state(&self, _request: Request<v1::GetAcmeStateRequest>) -> Result<Response<v1::AcmeState>, Status> {
        Ok(Response::new(self.stored()?.state.unwrap_or_default()))
    }

    async fn renew(&self, request: Request<v1::AcmeRenew>) -> Result<Response<v1::AcmeState>, Status> {
        let record = self.commit(request, Change::Renew).await?;
        Ok(Response::new(record.state.unwrap_or_default()))
    }
}
