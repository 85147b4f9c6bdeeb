//! Carries requests for renewals to the machine that has the CA, and its answers back. The cluster decides nothing:
//! it only keeps out what no identity has signed.
use super::APPLY_TIMEOUT;
use crate::{members::proposer::Proposer, service::refusal};
use sealane_runtime::identity::renewal;
use sealane_state_machine::{cluster::revocations, queries};
use sealane_types::{GroupId, sanitize};
use sealane_wire::v1::{self, command::Op, node_record::State, observation::About};
use std::time::Duration;
use tonic::Status;

/// Maximum length of a machine's name, in bytes.
const MAX_MACHINE_BYTES: usize = 253;
const POLL_INTERVAL: Duration = Duration::from_millis(20);

fn stored(proposer: &Proposer) -> Result<v1::Observations, Status> {
    Ok(v1::Observations { observations: proposer.groups.meta().read(queries::observations)? })
}

fn put(name: &str, about: About, expected_revision: Option<u64>) -> Op {
    let observation = Some(v1::Observation::new(name, about));
    Op::PutObservation(Box::new(v1::PutObservationOp { observation, expected_revision }))
}

pub(super) async fn request(proposer: &Proposer, request: v1::RenewalRequest) -> Result<v1::Renewal, Status> {
    let invalid = |error: anyhow::Error| Status::invalid_argument(format!("{error:#}"));
    let clock = proposer.groups.clock();
    let present = renewal::verify(&request, &proposer.identity.cas(), clock.wall_ms()).map_err(invalid)?;
    if proposer.identity.revocations().current().refuses(&present.facts) {
        return Err(Status::failed_precondition("the certificate is revoked"));
    }
    let name = renewal::name(&request).map_err(invalid)?;
    if let Some((_, known)) = stored(proposer)?.renewals().find(|(other, _)| *other == name) {
        return Ok(known.clone());
    }
    let new = v1::Renewal {
        request: Some(request),
        present: Some(present.facts),
        expires_ms: present.validity.not_after_ms,
        requested_ms: clock.latest_ms(),
        ..Default::default()
    };
    // This replica may lack the request, and must not overwrite its answer.
    let op = put(&name, About::Renewal(new.clone()), Some(0));
    let _: v1::Counted = proposer.ask_or(GroupId::META, op, refusal::invalid_argument).await?;
    Ok(new)
}

pub(super) async fn attend(proposer: &Proposer, machine: &str) -> Result<v1::AttendRenewalsReply, Status> {
    let machine = sanitize(machine.as_bytes(), MAX_MACHINE_BYTES);
    let visit = v1::AuthorityObservation { machine, at_ms: proposer.groups.clock().latest_ms() };
    let index = proposer.propose(GroupId::META, put("ca", About::Authority(visit), None)).await?.index;
    // A replica that has applied this entry has every earlier revocation and removal.
    let meta = proposer.groups.meta();
    let applied = async {
        while !stored(proposer)?.observations.iter().any(|observation| observation.revision >= index) {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Ok::<_, Status>(())
    };
    let is_behind = |_| Status::unavailable("this node's replica of group 0 is behind");
    tokio::time::timeout(APPLY_TIMEOUT, applied).await.map_err(is_behind)??;
    let renewals = stored(proposer)?.renewals().map(|(name, renewal)| (name.to_owned(), renewal.clone())).collect();
    let mut reply =
        v1::AttendRenewalsReply { renewals, revocations: Some(meta.read(revocations::read)?), ..Default::default() };
    for node in meta.read(queries::nodes)? {
        let is_gone = matches!(node.state(), State::Lost | State::Removed);
        let names = if is_gone { &mut reply.former_members } else { &mut reply.members };
        names.push(node.name);
    }
    Ok(reply)
}
