//! The `Brakes` service.
use crate::{
    daily_accounts::led_shards,
    members::proposer::Proposer,
    policy_view::PolicyView,
    queue::{brakes::counts::Counts, dispatch::Dispatch},
    service::{caller::actor, refusal},
};
use bytes::Bytes;
use sealane_types::GroupId;
use sealane_wire::v1::{self, brake_op::Change, brakes_server::Brakes, command::Op};
use std::{
    sync::{Mutex, PoisonError},
    time::Duration,
};
use tokio::time::{Instant, sleep};
use tonic::{Request, Response, Status};

/// How long a list waits for the delivery indexes, in which held mail is counted. Callers wait longer.
const REBUILD_TIMEOUT: Duration = Duration::from_secs(2);
const REBUILD_POLL_INTERVAL: Duration = Duration::from_millis(50);

#[derive(Debug)]
pub(crate) struct BrakesRpc {
    pub(crate) proposer: Proposer,
    pub(crate) policy: PolicyView,
    pub(crate) dispatch: Dispatch,
    pub(crate) counts: Mutex<Counts>,
}

#[tonic::async_trait]
impl Brakes for BrakesRpc {
    async fn count_recipients(
        &self,
        request: Request<v1::CountRecipientsRequest>,
    ) -> Result<Response<v1::CountRecipientsReply>, Status> {
        let logins = request.into_inner().logins;
        if logins.len() > v1::CountRecipientsRequest::MAX_LOGINS {
            return Err(Status::invalid_argument("logins: too many"));
        }
        let (policy, brakes) = (self.policy.current().parsed, self.dispatch.brakes());
        let now_ms = self.proposer.groups.clock().wall_ms();
        let state = |counted: &v1::CountedLogin| {
            let login = counted.login.clone().unwrap_or_default();
            let ended_ms = brakes.ended_ms(&login);
            let count =
                self.counts.lock().unwrap_or_else(PoisonError::into_inner).add(&policy, counted, ended_ms, now_ms);
            v1::LoginState {
                count,
                is_on: brakes.of(&login).is_some(),
                ended_ms,
                held: self.dispatch.braked_by_shard(&login),
            }
        };
        Ok(Response::new(v1::CountRecipientsReply { logins: logins.iter().map(state).collect() }))
    }

    async fn list_brakes(&self, _: Request<v1::ListBrakesRequest>) -> Result<Response<v1::BrakeList>, Status> {
        // The start and the end of any brake have the indexes rebuilt.
        let deadline = Instant::now() + REBUILD_TIMEOUT;
        while self.dispatch.led().len() < led_shards(&self.proposer.groups).len() && Instant::now() < deadline {
            sleep(REBUILD_POLL_INTERVAL).await;
        }
        let applied_index = self.proposer.groups.meta().view().applied;
        let shards = self.dispatch.led().into_iter().map(|(shard, _)| shard.0).collect();
        let mut held = self.dispatch.braked_mail();
        let mut brakes = Vec::new();
        for (login, record) in self.dispatch.brakes().tripped() {
            let held = held.remove(login).map_or(0, |mail| mail.messages);
            brakes.push(v1::BrakeStatus { brake: Some(record.clone()), held });
        }
        // Group 0 has not stored these yet.
        for (login, mail) in held {
            let limit = self.policy.current().parsed.submitters().brake(&login.submitter);
            let trip =
                v1::BrakeTrip { id: Bytes::copy_from_slice(mail.first.as_bytes()), since_ms: mail.since_ms, limit };
            let brake = v1::BrakeRecord { login: Some(login), trip: Some(trip), ..Default::default() };
            brakes.push(v1::BrakeStatus { brake: Some(brake), held: mail.messages });
        }
        Ok(Response::new(v1::BrakeList { brakes, applied_index, shards }))
    }

    async fn end_brake(&self, request: Request<v1::SenderLogin>) -> Result<Response<v1::EndBrakeReply>, Status> {
        let actor = actor(&request);
        let login = v1::SenderLogin::new(&request.get_ref().submitter, &request.get_ref().user);
        let op = Op::Brake(Box::new(v1::BrakeOp { login, change: Some(Change::End(actor)) }));
        let counted: v1::Counted = self.proposer.ask_or(GroupId::META, op, refusal::invalid_argument).await?;
        Ok(Response::new(v1::EndBrakeReply { has_ended: counted.effective > 0 }))
    }
}
