//! The `Pki` gRPC service, which revokes and reinstates identities, and passes on their [`renewals`].
//!
//! Each change of a revocation takes these steps:
//!
//! 1. Ask all nodes which certificates they present and have seen ([`survey`]).
//! 2. Compute the resulting list, and refuse it if it would do harm ([`guards`]).
//! 3. Commit the change in group 0. Each node enforces it as soon as it has applied it.
mod guards;
mod renewals;
mod survey;

use crate::members::proposer::Proposer;
use guards::Refusal;
use sealane_runtime::{grpc::Peer, revocations::Revocations};
use sealane_state_machine::cluster::revocations::changed;
use sealane_types::GroupId;
use sealane_wire::v1::{self, change_revocations_op::Change, command::Op, pki_server::Pki as PkiService};
use std::{sync::Arc, time::Duration};
use survey::Survey;
use tonic::{Request, Response, Status};

/// How long to wait for a committed change to come into force on this node.
const APPLY_TIMEOUT: Duration = Duration::from_secs(3);
/// Maximum length of a revocation's reason, in bytes.
const MAX_REASON_BYTES: usize = 200;

/// The implementation of the `Pki` service.
#[derive(Debug, Clone)]
pub(crate) struct PkiRpc {
    pub(crate) proposer: Proposer,
}

impl From<Refusal> for Status {
    fn from(refusal: Refusal) -> Self {
        Status::failed_precondition(refusal.to_string())
    }
}

/// Splits a request into its caller and its message.
fn parts<T>(request: Request<T>) -> Result<(Arc<Peer>, T), Status> {
    Ok((Peer::of(request.extensions())?, request.into_inner()))
}

impl PkiRpc {
    fn revocations(&self) -> &Revocations {
        self.proposer.identity.revocations()
    }

    /// Checks and commits a change, and returns the resulting list.
    async fn change(&self, caller: &Peer, survey: &Survey, change: Change) -> Result<v1::RevocationList, Status> {
        let before = self.revocations().current();
        let after = changed(&before, &change).map_err(Refusal::from)?;
        guards::check_caller(&after, &caller.certificate)?;
        let revokes_nodes = guards::revokes_nodes(&change);
        if revokes_nodes {
            guards::check_quorum(&after, &self.proposer.groups.registry(), survey)?;
        }
        let op = Op::ChangeRevocations(v1::ChangeRevocationsOp {
            change: Some(change),
            actor: caller.workload.to_string(),
            // Two revocations that each leave a quorum might leave none together.
            expected_revision: revokes_nodes.then_some(before.revision),
        });
        let committed = self.proposer.propose(GroupId::META, op).await?;
        let index = committed.index;
        let counted: v1::Counted = committed.answer_or(|why| Status::failed_precondition(why.reason))?;
        if counted.effective > 0 {
            // Wait, so that the caller's next request to this node sees the change.
            let mut lists = self.revocations().subscribe();
            let in_force = lists.wait_for(|list| list.revision >= index);
            let _is_late = tokio::time::timeout(APPLY_TIMEOUT, in_force).await.is_err();
        }
        Ok(after)
    }
}

#[tonic::async_trait]
impl PkiService for PkiRpc {
    async fn revoke(&self, request: Request<v1::RevokeRequest>) -> Result<Response<v1::RevokeReply>, Status> {
        let (caller, request) = parts(request)?;
        let survey = Survey::take(&self.proposer).await?;
        let revocation = v1::Revocation {
            at_ms: self.proposer.groups.clock().latest_ms(),
            actor: caller.workload.to_string(),
            reason: sealane_types::sanitize(request.reason.as_bytes(), MAX_REASON_BYTES),
            ..guards::revocation(&request, &self.revocations().current(), &survey.seen)?
        };
        let identity = revocation.identity.clone();
        let change = Change::Revoke(revocation);
        let list = self.change(&caller, &survey, change).await?;
        Ok(Response::new(v1::RevokeReply { revocation: list.of(&identity).cloned() }))
    }

    async fn reinstate(&self, request: Request<v1::ReinstateRequest>) -> Result<Response<v1::ReinstateReply>, Status> {
        let (caller, request) = parts(request)?;
        let missing = || Status::invalid_argument("certificate: missing");
        let certificate = request.certificate.ok_or_else(missing)?;
        let survey = Survey::take(&self.proposer).await?;
        let identity = certificate.identity.clone();
        let change = Change::Reinstate(certificate);
        let list = self.change(&caller, &survey, change).await?;
        Ok(Response::new(v1::ReinstateReply { revocation: list.of(&identity).cloned() }))
    }

    async fn unrevoke(&self, request: Request<v1::UnrevokeRequest>) -> Result<Response<v1::UnrevokeReply>, Status> {
        let (caller, request) = parts(request)?;
        let survey = Survey::take(&self.proposer).await?;
        let identity = guards::revoked_identity(&request.name, &self.revocations().current())?;
        let change = Change::Unrevoke(identity.clone());
        self.change(&caller, &survey, change).await?;
        Ok(Response::new(v1::UnrevokeReply { identity }))
    }

    async fn restore_revocations(
        &self,
        request: Request<v1::RestoreRevocationsRequest>,
    ) -> Result<Response<v1::RestoreRevocationsReply>, Status> {
        let (caller, request) = parts(request)?;
        let survey = Survey::take(&self.proposer).await?;
        let change = Change::Restore(v1::RevocationList { revision: 0, revocations: request.revocations });
        self.change(&caller, &survey, change).await?;
        Ok(Response::new(v1::RestoreRevocationsReply {}))
    }

    async fn list_revocations(
        &self,
        _: Request<v1::ListRevocationsRequest>,
    ) -> Result<Response<v1::RevocationList>, Status> {
        // The survey fails on a node that is cut off or revoked, whose list may be out of date.
        Survey::take(&self.proposer).await?;
        Ok(Response::new((*self.revocations().current()).clone()))
    }

    async fn list_revoked_nodes(
        &self,
        _: Request<v1::ListRevokedNodesRequest>,
    ) -> Result<Response<v1::ListRevokedNodesReply>, Status> {
        let list = self.revocations().current();
        let nodes = list.revocations.iter().filter(|r| guards::is_node(r)).map(|revocation| v1::Revocation {
            actor: String::new(),
            reason: String::new(),
            ..revocation.clone()
        });
        Ok(Response::new(v1::ListRevokedNodesReply {
            cluster_id: self.proposer.groups.cluster_id().to_owned(),
            list: Some(v1::RevocationList { revision: list.revision, revocations: nodes.collect() }),
        }))
    }

    async fn request_renewal(&self, request: Request<v1::RenewalRequest>) -> Result<Response<v1::Renewal>, Status> {
        renewals::request(&self.proposer, request.into_inner()).await.map(Response::new)
    }

    async fn attend_renewals(
        &self,
        request: Request<v1::AttendRenewalsRequest>,
    ) -> Result<Response<v1::AttendRenewalsReply>, Status> {
        renewals::attend(&self.proposer, &request.into_inner().machine).await.map(Response::new)
    }

    async fn list_certificates(
        &self,
        _: Request<v1::ListCertificatesRequest>,
    ) -> Result<Response<v1::ListCertificatesReply>, Status> {
        Ok(Response::new(survey::own_reply(&self.proposer)))
    }
}
