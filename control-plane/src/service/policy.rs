//! The `Policy` gRPC service: watching, reading and applying the policy, and its history and
//! rollback.
mod dkim_keys;
mod expectations;
mod history;
pub(crate) mod learnt_keys;
mod owners;
mod readers;
mod relays;
mod revoked;
pub(crate) mod suppressions;

use super::{caller::actor, queue::relay_version, refusal};
use crate::{
    members::{proposer::Proposer, reachability::Reachability},
    policy_view::{PolicyRevision, PolicyView},
    queue::dispatch::Dispatch,
    raft::UnexpectedAnswer,
};
use readers::{role, sets, shown};
use sealane_policy::{
    audit_summary, check_unique_api_keys, compare, complete_address_secrets, describe, document_key, keep_api_keys,
    keep_passwords, lists_api_keys,
};
use sealane_runtime::{
    blocking,
    identity::{Role, WorkloadId},
    world,
};
use sealane_state_machine::{
    cluster_version,
    policy::{
        EXPECTATIONS, STALE_CHECK,
        files::{self, Drift},
    },
    queries,
};
use sealane_types::GroupId;
use sealane_wire::{
    gates,
    v1::{self, command_reply::Result as Answer, policy_server::Policy as PolicyService},
};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};
use tokio::time::{Instant, timeout_at};
use tonic::{Request, Response, Status};

/// How long a change that keeps stored passwords or keys, or is checked against Expectations, is retried while others
/// change the policy concurrently.
const CONFLICT_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum size of the description of old and new values in an audit record, in bytes.
const MAX_AUDIT_DETAIL_BYTES: usize = 4096;
/// Maximum number of held destinations in the reply to a relay's poll.
const MAX_REPORTED_HOLDS: usize = 10_000;

/// The implementation of the `Policy` service.
#[derive(Debug, Clone)]
pub(crate) struct PolicyRpc {
    pub(crate) view: PolicyView,
    pub(crate) dispatch: Dispatch,
    pub(crate) proposer: Proposer,
    pub(crate) reachability: Arc<Reachability>,
}

#[tonic::async_trait]
impl PolicyService for PolicyRpc {
    type WatchStream = readers::Sets;

    async fn watch(&self, request: Request<v1::PolicyWatchRequest>) -> Result<Response<Self::WatchStream>, Status> {
        let reader = role(&request);
        let version = relay_version(&request);
        let r = request.into_inner();
        let stream = sets(&self.view, &r, reader, version);
        let stream = self.view.watchers.watch(r.watcher, stream);
        // End the stream when this node is removed, since it gets no more updates. The watcher then
        // connects to another node.
        let groups = self.proposer.groups.clone();
        let removed = async move { groups.until_removed().await };
        let stream = futures_util::StreamExt::take_until(stream, Box::pin(removed));
        Ok(Response::new(Box::pin(stream)))
    }

    async fn get(&self, request: Request<v1::PolicyGetRequest>) -> Result<Response<v1::PolicySet>, Status> {
        let policy = self.view.current().wire();
        Ok(Response::new(shown(policy, role(&request))))
    }

    async fn apply(&self, request: Request<v1::PolicyApplyRequest>) -> Result<Response<v1::PolicyApplyReply>, Status> {
        let actor = actor(&request);
        let reply = Box::pin(self.change_by_files(request.into_inner(), actor)).await?;
        Ok(Response::new(reply))
    }

    async fn get_owners(&self, _: Request<v1::PolicyOwnersRequest>) -> Result<Response<v1::PolicyOwners>, Status> {
        self.current_owners().map(Response::new)
    }

    async fn set_owners(
        &self,
        request: Request<v1::PolicyOwners>,
    ) -> Result<Response<v1::PolicySetOwnersReply>, Status> {
        let revision = self.record_owners(request.into_inner()).await?;
        Ok(Response::new(v1::PolicySetOwnersReply { revision }))
    }

    async fn confirm(&self, request: Request<v1::PolicyConfirmation>) -> Result<Response<v1::PolicyConfirmed>, Status> {
        let version = relay_version(&request);
        let r = request.into_inner();
        self.view.watchers.confirm(&r.watcher, r.revision);
        if let Some(holds) = r.holds {
            self.dispatch.add_reported_holds(holds);
        }
        self.describe_replica(version).map(Response::new)
    }

    async fn history(
        &self,
        request: Request<v1::PolicyHistoryRequest>,
    ) -> Result<Response<v1::PolicyHistoryReply>, Status> {
        self.list_changes(&request.into_inner()).map(Response::new)
    }

    async fn get_revision(
        &self,
        request: Request<v1::PolicyRevisionRequest>,
    ) -> Result<Response<v1::PolicySet>, Status> {
        let reader = role(&request);
        let policy = self.revision(request.into_inner().revision)?;
        Ok(Response::new(shown(policy, reader)))
    }

    async fn rollback(
        &self,
        request: Request<v1::PolicyRollbackRequest>,
    ) -> Result<Response<v1::PolicyApplyReply>, Status> {
        let actor = actor(&request);
        let r = request.into_inner();
        let reason = format!("back to revision {}", r.revision);
        let reply = self.change(self.rollback_to(&r)?, actor, &reason).await?;
        Ok(Response::new(reply))
    }

    async fn list_revoked_api_keys(
        &self,
        _: Request<v1::ListRevokedApiKeysRequest>,
    ) -> Result<Response<v1::ListRevokedApiKeysReply>, Status> {
        let current = self.view.current();
        let list = blocking::in_place(|| current.revoked_api_keys.list(current.documents()));
        Ok(Response::new(list))
    }

    async fn list_replaced_verifiers(
        &self,
        _: Request<v1::ListReplacedVerifiersRequest>,
    ) -> Result<Response<v1::PolicySet>, Status> {
        blocking::in_place(|| self.replaced_verifiers()).map(Response::new)
    }
}

impl PolicyRpc {
    /// Describes this node's replica of group 0 to a relay of the cluster version `relay_version`.
    fn describe_replica(&self, relay_version: u32) -> Result<v1::PolicyConfirmed, Status> {
        let meta = self.proposer.groups.meta();
        let view = meta.view();
        // A leader that has lost its majority still sends heartbeats to the nodes that it reaches.
        let leader_links = view.leader.and_then(|leader| self.reachability.links(leader));
        let follows_majority = view.leader_contact && leader_links.is_none_or(|links| links.has_coordinator);
        let destinations = meta.read(queries::holds)?.into_keys().take(MAX_REPORTED_HOLDS).collect();
        let policy = self.view.current();
        let is_withheld = policy.needed.objection(relay_version).is_some();
        Ok(v1::PolicyConfirmed {
            revision: if is_withheld { 0 } else { policy.parsed.revision() },
            lacks_majority: !view.quorum && !follows_majority,
            holds: Some(v1::HeldDestinations { applied_index: view.applied, destinations }),
        })
    }

    /// Applies a change that may come from files, and says how they differ from what the cluster has.
    async fn change_by_files(
        &self,
        mut r: v1::PolicyApplyRequest,
        actor: String,
    ) -> Result<v1::PolicyApplyReply, Status> {
        let meta = self.proposer.groups.meta();
        let (record, owners) =
            meta.read(|t| Ok((files::stored(t)?, sealane_state_machine::policy::owners::stored(t)?)))?;
        let Drift { mut left_over, changed } = Drift::of(&record, &r);
        let of_operator = BTreeSet::from_iter(owners.owners.iter().flat_map(|owner| &owner.documents));
        left_over.retain(|key| !of_operator.contains(key));
        let knows_files = meta.read(cluster_version::reached)? >= gates::POLICY_FILES;
        if r.prune {
            // An Expectation is there to stop a change that has lost a part of its file.
            r.remove.extend(left_over.extract_if(.., |key| !key.starts_with(EXPECTATIONS)));
        }
        let reply = self.change(r, actor, "").await?;
        let undone = reply.created.iter().chain(&reply.updated).filter(|key| changed.contains(*key)).cloned().collect();
        Ok(v1::PolicyApplyReply { left_over, undone, knows_files, ..reply })
    }

    /// Validates and applies a policy change, or previews it for a dry run.
    async fn change(
        &self,
        r: v1::PolicyApplyRequest,
        actor: String,
        reason: &str,
    ) -> Result<v1::PolicyApplyReply, Status> {
        sealane_policy::check_size(self.view.current().sizes(), &r.documents, &r.remove)
            .map_err(|e| Status::invalid_argument(e.to_string()))?;
        let named: BTreeSet<String> = r.documents.iter().map(document_key).collect();
        // A rollback, which alone has a reason, and a RelayPolicy state all keys of a submitter.
        let caller = actor.parse::<WorkloadId>();
        let is_operator = caller.is_ok_and(|caller| caller.role == Role::Operator);
        let keeps_api_keys = reason.is_empty() && !is_operator;
        let mut view = self.view.subscribe();
        let until = Instant::now() + CONFLICT_TIMEOUT;
        loop {
            let current = view.borrow_and_update().clone();
            let revision = current.parsed.revision();
            // The stored documents that the request replaces.
            let old: Vec<v1::Document> = current.documents().filter(|d| named.contains(&document_key(d))).collect();
            blocking::in_place(|| check(&r.documents, &old))?;
            let mut documents = r.documents.clone();
            if keeps_api_keys {
                keep_api_keys(&mut documents, &old);
            }
            let kept = keep_passwords(&mut documents, &old).map_err(|e| Status::invalid_argument(e.to_string()))?;
            let kept = complete_address_secrets(&mut documents, &old, rand::random) || kept;
            let (documents, keys_kept) = dkim_keys::complete(documents, old.clone()).await?;
            let has_api_keys = documents.iter().any(lists_api_keys);
            if has_api_keys {
                blocking::in_place(|| check_api_keys(&current, &documents, &named, &r.remove))?;
            }
            let revocation = blocking::in_place(|| revoked::revocation(&current, &r))?;
            let kept = kept || keys_kept || has_api_keys || revocation.is_some();
            self.check_owners(&actor, &documents, &old, &r.remove)?;
            blocking::in_place(|| self.check_relays(&documents, &old))?;
            let mut warnings = blocking::in_place(|| self.warnings(&current, &documents, &old))?;
            warnings.extend(blocking::in_place(|| dropped_keys(&current, &documents, &old, &r.remove)));
            let is_rollback = !reason.is_empty();
            match blocking::in_place(|| expectations::check(&current, &documents, &r.remove, is_rollback)) {
                Ok(failing) => warnings.extend(failing),
                Err(refusal) => {
                    // The change before this one may have removed the case, and not be loaded yet.
                    blocking::in_place(|| self.view.read_again());
                    if self.view.current().parsed.revision() == revision || Instant::now() > until {
                        return Err(refusal);
                    }
                    continue;
                }
            }
            if r.dry_run {
                let reply = preview(&current, &v1::PolicyApplyRequest { documents, ..r });
                return Ok(v1::PolicyApplyReply { warnings, ..reply });
            }
            let changes = blocking::in_place(|| updates(&documents, &old));
            // Kept passwords and keys were copied from the revision just read, and API keys are
            // unique in it, so the change must apply to exactly that revision.
            let ours = kept && r.expected_revision == 0;
            let expected_revision = if ours { revision } else { r.expected_revision };
            // This node may not have applied the revision that the caller expects yet. Then wait,
            // rather than copy stale secrets.
            let behind = kept && revision < expected_revision;
            if !behind {
                let op = v1::command::Op::ApplyPolicy(v1::ApplyPolicyOp {
                    documents,
                    expected_revision,
                    remove: r.remove.clone(),
                    actor: actor.clone(),
                    note: Some(v1::PolicyNote {
                        of: revision,
                        detail: audit_summary(&changes, MAX_AUDIT_DETAIL_BYTES),
                        reason: revoked::reason(&r).unwrap_or_else(|| reason.to_owned()),
                    }),
                    revocation,
                    files: r.files.clone(),
                });
                let committed = self.proposer.propose(GroupId::META, op).await?;
                match committed.reply.result {
                    Some(Answer::Policy(p)) => {
                        let reply = with_changes(*p, changes, revision);
                        return Ok(v1::PolicyApplyReply { warnings, ..reply });
                    }
                    Some(Answer::Refused(why)) if (why.revision_conflict && ours) || why.field == STALE_CHECK => {}
                    Some(Answer::Refused(why)) => return Err(refusal::of_policy(why)),
                    _ => return Err(UnexpectedAnswer.into()),
                }
            }
            if !matches!(timeout_at(until, view.changed()).await, Ok(Ok(()))) {
                let why = "expected_revision: the policy changes meanwhile, or this node does not hear of it";
                return Err(Status::aborted(why));
            }
        }
    }
}

/// Refuses the first document that may not replace the `old` ones.
fn check(documents: &[v1::Document], old: &[v1::Document]) -> Result<(), Status> {
    let now = world::now_ms() / 1000;
    documents.iter().enumerate().try_for_each(|(n, document)| {
        sealane_policy_check::check(document, old, now)
            .map_err(|e| Status::invalid_argument(format!("documents[{n}]: {e}")))
    })
}

/// Returns the warnings about the private keys that leave the policy if `documents` replace the `old` ones, and those
/// in `remove` are removed.
fn dropped_keys(
    current: &PolicyRevision,
    documents: &[v1::Document],
    old: &[v1::Document],
    remove: &[String],
) -> Vec<String> {
    let named: BTreeSet<String> = documents.iter().map(document_key).collect();
    let removed: BTreeSet<&String> = remove.iter().filter(|key| !named.contains(*key)).collect();
    let leaving: Vec<_> = removed.iter().filter_map(|key| current.document(key)).collect();
    let others = current.documents().filter(|d| {
        let key = document_key(d);
        !named.contains(&key) && !removed.contains(&key)
    });
    sealane_policy_check::dropped_keys(old.iter().chain(&leaving), documents, others)
}

/// Refuses an API key that would not be unique once `documents`, whose keys are `named`, are applied
/// and those in `remove` are removed.
fn check_api_keys(
    current: &PolicyRevision,
    documents: &[v1::Document],
    named: &BTreeSet<String>,
    remove: &[String],
) -> Result<(), Status> {
    let stays = |document: &v1::Document| {
        let key = document_key(document);
        !named.contains(&key) && !remove.contains(&key)
    };
    let others = current.documents().filter(lists_api_keys).filter(stays);
    let new = documents.iter().filter(|d| lists_api_keys(d)).cloned();
    check_unique_api_keys(others.chain(new)).map_err(|e| Status::invalid_argument(e.to_string()))
}

/// Describes the differences between `documents` and the `old` documents that they replace.
fn updates(documents: &[v1::Document], old: &[v1::Document]) -> v1::PolicyApplyReply {
    let old: BTreeMap<String, &v1::Document> = old.iter().map(|d| (document_key(d), d)).collect();
    let pairs = documents.iter().filter_map(|new| {
        let old = *old.get(&document_key(new))?;
        (old != new).then_some((old, new))
    });
    let mut reply = v1::PolicyApplyReply::default();
    describe(&mut reply, &pairs.collect::<Vec<_>>());
    reply
}

/// Adds `changes` to the state machine's reply, provided that the commit directly followed revision
/// `of`, against which they were computed.
fn with_changes(committed: v1::PolicyApplyReply, changes: v1::PolicyApplyReply, of: u64) -> v1::PolicyApplyReply {
    if committed.revision != of + 1 {
        return committed;
    }
    v1::PolicyApplyReply { changes: changes.changes, more_updated: changes.more_updated, ..committed }
}

/// Computes the reply of a dry run: what `apply` would change.
fn preview(current: &PolicyRevision, r: &v1::PolicyApplyRequest) -> v1::PolicyApplyReply {
    let named: BTreeSet<String> = r.documents.iter().map(document_key).collect();
    // A document that the request also applies is not removed, even if `remove` lists it.
    let touched = |d: &v1::Document| {
        let key = document_key(d);
        named.contains(&key) || r.remove.contains(&key)
    };
    let old: Vec<v1::Document> = current.documents().filter(touched).collect();
    v1::PolicyApplyReply { revision: current.parsed.revision(), ..compare(&old, &r.documents) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use v1::document::Kind;

    #[test]
    fn changes_are_shown_only_if_computed_against_the_replaced_revision() {
        let destination = |connections| v1::Document {
            kind: Some(Kind::Destination(v1::DestinationDocument {
                name: "*".into(),
                limits: Some(v1::Limits { connections, messages_per_connection: 1, ..Default::default() }),
                ..Default::default()
            })),
        };
        let list_changes = |revision, of| {
            let committed = v1::PolicyApplyReply { revision, ..Default::default() };
            let changes = updates(&[destination(2)], &[destination(1)]);
            with_changes(committed, changes, of).changes.len()
        };
        assert_eq!(list_changes(8, 7), 1);
        // Another change was committed in between.
        assert_eq!(list_changes(9, 7), 0);
        assert_eq!(list_changes(7, 7), 0, "nothing was changed");
    }
}
