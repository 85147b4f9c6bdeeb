//! The owners of policy documents: reading and recording them, and refusing the changes that the
//! operator would undo. `sealane_state_machine::policy::owners` has the rules.
use super::PolicyRpc;
use crate::{raft::UnexpectedAnswer, service::refusal};
use sealane_policy::document_key;
use sealane_runtime::{
    blocking,
    identity::{Role, WorkloadId},
};
use sealane_state_machine::policy::owners;
use sealane_types::GroupId;
use sealane_wire::v1::{self, command::Op, command_reply::Result as Answer};
use std::collections::{BTreeMap, BTreeSet};
use tonic::Status;

impl PolicyRpc {
    fn now_ms(&self) -> u64 {
        self.proposer.groups.clock().wall_ms()
    }

    fn stored_owners(&self) -> Result<v1::PolicyOwners, Status> {
        let group = self.proposer.groups.meta();
        blocking::in_place(|| owners::stored(&group.store().reader())).map_err(|e| Status::internal(e.to_string()))
    }

    /// Returns the owners, with the scope that is protected now.
    pub(super) fn current_owners(&self) -> Result<v1::PolicyOwners, Status> {
        let mut record = self.stored_owners()?;
        record.set_scope(owners::scope_at(&record, self.now_ms()));
        Ok(record)
    }

    /// Stores or renews the owners, and returns their revision.
    pub(super) async fn record_owners(&self, wanted: v1::PolicyOwners) -> Result<u64, Status> {
        let stored = self.stored_owners()?;
        let Some(op) = owners::command(&stored, wanted, self.now_ms()) else {
            return Ok(stored.revision);
        };
        let op = Op::SetPolicyOwners(op);
        match self.proposer.ask_or(GroupId::META, op, refusal::of_policy).await? {
            Answer::PolicyOwnersRevision(revision) => Ok(revision),
            _ => Err(UnexpectedAnswer.into()),
        }
    }

    /// Refuses a change by `actor` that the operator would undo. `documents` replace the stored
    /// documents `old`, and the documents with the keys in `remove` are deleted.
    pub(super) fn check_owners(
        &self,
        actor: &str,
        documents: &[v1::Document],
        old: &[v1::Document],
        remove: &[String],
    ) -> Result<(), Status> {
        let caller = actor.parse::<WorkloadId>();
        if caller.is_ok_and(|caller| caller.role == Role::Operator) {
            return Ok(());
        }
        let record = self.stored_owners()?;
        if record.owners.is_empty() {
            return Ok(());
        }
        blocking::in_place(|| {
            let old: BTreeMap<_, _> = old.iter().map(|d| (document_key(d), d)).collect();
            let mut written = BTreeSet::new();
            let mut removed: BTreeSet<String> = remove.iter().cloned().collect();
            for document in documents {
                let key = document_key(document);
                // A document that the request also applies is not removed.
                removed.remove(&key);
                if old.get(&key) != Some(&document) {
                    written.insert(key);
                }
            }
            owners::check(&record, self.now_ms(), &written, &removed)
        })
        .map_err(|objection| Status::failed_precondition(objection.to_string()))
    }
}
