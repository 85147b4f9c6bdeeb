//! The `Monitoring` service, which shares observations and queues notices.
use crate::{members::proposer::Proposer, monitoring, policy_view::PolicyView, service::refusal};
use bytes::Bytes;
use sealane_policy::Addressed;
use sealane_runtime::{grpc::Peer, identity::Role};
use sealane_types::{GroupId, MessageId, Notify, ShardId};
use sealane_wire::{
    BodyCheck, DOCTOR_PREFIX, Origin, domain_of,
    v1::{self, command::Op, monitoring_server::Monitoring, observation::About},
};
use tonic::{Request, Response, Status};

/// Maximum size of a notice, in bytes.
const MAX_NOTICE_BYTES: usize = 256 << 10;

#[derive(Debug)]
pub(crate) struct MonitoringRpc {
    pub(crate) proposer: Proposer,
    pub(crate) policy: PolicyView,
    /// This node's name.
    pub(crate) node: String,
}

/// Refuses a caller other than an admin and the timer of a machine. Any viewer could otherwise keep notices back.
fn check_notifier(caller: &Peer) -> Result<(), Status> {
    let is_timer = caller.workload.name.starts_with(DOCTOR_PREFIX) && caller.person().is_none();
    match caller.workload.role {
        Role::Admin => Ok(()),
        Role::Viewer if is_timer => Ok(()),
        _ => {
            Err(Status::permission_denied(format!("only an admin, or a viewer named {DOCTOR_PREFIX}…, sends notices")))
        }
    }
}

#[tonic::async_trait]
impl Monitoring for MonitoringRpc {
    async fn list_observations(
        &self,
        request: Request<v1::ListObservationsRequest>,
    ) -> Result<Response<v1::Observations>, Status> {
        let mut all = monitoring::observations(&self.proposer, &self.policy.current().parsed)?;
        if Peer::of(request.extensions())?.workload.role == Role::Relay {
            all.observations.retain(|observation| matches!(observation.about, Some(About::Route(_))));
        }
        Ok(Response::new(all))
    }

    async fn put_observation(
        &self,
        request: Request<v1::PutObservationOp>,
    ) -> Result<Response<v1::PutObservationReply>, Status> {
        let caller = Peer::of(request.extensions())?;
        let mut op = request.into_inner();
        match (op.observation.as_mut().and_then(|observation| observation.about.as_mut()), caller.workload.role) {
            (Some(About::Route(_)), Role::Relay) | (Some(About::Renewal(_)), Role::Admin) => {}
            (Some(About::Backup(backup)), Role::Admin | Role::Backup) => {
                backup.at_ms = self.proposer.groups.clock().wall_ms();
            }
            (Some(About::Notices(_)), _) => check_notifier(&caller)?,
            _ => return Err(Status::permission_denied("observation: this role does not store that kind")),
        }
        let op = Op::PutObservation(Box::new(op));
        let counted: v1::Counted = self.proposer.ask_or(GroupId::META, op, refusal::invalid_argument).await?;
        Ok(Response::new(v1::PutObservationReply { is_stored: counted.effective > 0 }))
    }

    async fn post_notice(&self, request: Request<v1::OutgoingNotice>) -> Result<Response<v1::PostNoticeReply>, Status> {
        check_notifier(&*Peer::of(request.extensions())?)?;
        let v1::OutgoingNotice { recipient, content } = request.into_inner();
        let policy = self.policy.current().parsed;
        if !policy.notice_recipients().contains(&recipient) {
            return Err(Status::invalid_argument("recipient: the policy does not name it for notices"));
        }
        if content.len() > MAX_NOTICE_BYTES || !content.is_ascii() || !content.ends_with(b"\r\n") {
            return Err(Status::invalid_argument("content: must be at most 256 KiB of 7-bit lines"));
        }
        let groups = &self.proposer.groups;
        let mut led = groups.iter().filter(|group| group.leading().is_some());
        let (shard, group) = led
            .find_map(|group| Some((ShardId::new(group.id().0)?, group)))
            .ok_or_else(|| Status::unavailable("this node leads no shard"))?;
        let now_ms = groups.clock().wall_ms();
        let lifetime_ms = policy.retry(&domain_of(&recipient)).lifetime_ms;
        let recipient = v1::Recipient { mailbox: recipient, notify: Notify::NEVER.bits(), ..Default::default() };
        let mut envelope = v1::Envelope { recipients: vec![recipient], ..Default::default() };
        envelope.set_body_type(v1::BodyType::BodyType7bit);
        policy.plan_own_mail(&mut envelope, Addressed::Named);
        let id = MessageId::new(shard, now_ms, rand::random());
        let check = BodyCheck::of(&content);
        let op = v1::EnqueueOp {
            id: Bytes::copy_from_slice(id.as_bytes()),
            envelope: Some(envelope),
            entry: Some(Origin::Notice.entry("Notices/site".to_owned(), self.node.clone(), now_ms)),
            size: content.len() as u64,
            sha256: check.sha256,
            crc32c: check.crc32c,
            expires_at_ms: now_ms.saturating_add(lifetime_ms),
            ..Default::default()
        };
        let committed = group.propose(Op::Enqueue(op), content).await;
        let committed = committed.map_err(|error| Status::unavailable(error.to_string()))?;
        let v1::Enqueued { .. } = committed.answer_or(refusal::failed_precondition)?;
        Ok(Response::new(v1::PostNoticeReply { id: id.to_string() }))
    }
}
