//! The policy's history: listing changes, reconstructing earlier revisions, and rolling back.
use super::PolicyRpc;
use crate::policy_view::PolicyRevision;
use sealane_runtime::blocking;
use sealane_state_machine::policy::secrets;
use sealane_wire::v1;
use std::collections::BTreeMap;
use tonic::Status;

/// Default number of changes in a reply. `MAX_CHANGES` is the maximum.
const DEFAULT_CHANGES: u32 = 100;
const MAX_CHANGES: u32 = 1000;

pub(super) fn failed(e: anyhow::Error) -> Status {
    Status::internal(format!("{e:#}"))
}

/// Refuses a rollback to `revision` if one of its `documents` lacks a secret that the `current` policy
/// cannot supply. An ordinary apply would put whichever secret is stored in its place.
fn complete_secrets(documents: &mut [v1::Document], revision: u64, current: &PolicyRevision) -> Result<(), Status> {
    documents.iter_mut().try_for_each(|document| {
        let key = sealane_policy::document_key(document);
        current.revoked_api_keys.remove_erased(document);
        let stored = current.document(&key).unwrap_or_default();
        secrets::complete(document, stored).map_err(|missing| {
            Status::failed_precondition(format!(
                "revision: {revision} cannot be restored: {key}: {missing}. Take the documents that \
                 you need from `sealane policy show {revision}`, add the secret or a new one, and apply them"
            ))
        })
    })
}

impl PolicyRpc {
    pub(super) fn list_changes(&self, r: &v1::PolicyHistoryRequest) -> Result<v1::PolicyHistoryReply, Status> {
        let before = if r.before == 0 { u64::MAX } else { r.before };
        // Hide changes that this node has applied but not yet loaded into its policy view.
        let before = before.min(self.view.current().parsed.revision() + 1);
        let limit = if r.limit == 0 { DEFAULT_CHANGES } else { r.limit.min(MAX_CHANGES) };
        blocking::in_place(|| self.view.changes(before, limit.into())).map_err(failed)
    }

    /// Reconstructs the whole policy as it was at `revision`.
    pub(super) fn revision(&self, revision: u64) -> Result<v1::PolicySet, Status> {
        let current = self.view.current();
        let (documents, remove) = self.documents_of(revision, &current)?;
        let mut all: BTreeMap<String, v1::Document> =
            current.documents().chain(documents).map(|d| (sealane_policy::document_key(&d), d)).collect();
        for key in remove {
            all.remove(&key);
        }
        Ok(v1::PolicySet { revision, documents: all.into_values().collect() })
    }

    /// Builds the apply request that rolls the policy back to the requested revision.
    pub(super) fn rollback_to(&self, r: &v1::PolicyRollbackRequest) -> Result<v1::PolicyApplyRequest, Status> {
        if r.revision == 0 {
            let why = "revision: 0 is none: name one that `sealane policy history` shows";
            return Err(Status::invalid_argument(why));
        }
        let current = self.view.current();
        let now = current.parsed.revision();
        if r.expected_revision != 0 && r.expected_revision != now {
            let why = format!("expected_revision: the policy is at revision {now}, not {}", r.expected_revision);
            return Err(Status::aborted(why));
        }
        let (mut documents, remove) = self.documents_of(r.revision, &current)?;
        blocking::in_place(|| complete_secrets(&mut documents, r.revision, &current))?;
        Ok(v1::PolicyApplyRequest {
            documents,
            remove,
            // The rollback was computed against the current revision, and is valid for no other.
            expected_revision: now,
            dry_run: r.dry_run,
            ..Default::default()
        })
    }

    fn documents_of(
        &self,
        revision: u64,
        current: &PolicyRevision,
    ) -> Result<(Vec<v1::Document>, Vec<String>), Status> {
        let now = current.parsed.revision();
        if revision > now {
            let why = format!("revision: {revision} is not there yet: the policy is at {now}");
            return Err(Status::invalid_argument(why));
        }
        let way = blocking::in_place(|| self.view.rollback_to(current, revision)).map_err(failed)?;
        way.ok_or_else(|| {
            let oldest = self.view.changes(0, 0).map_or(now, |h| h.oldest);
            Status::not_found(format!("revision: {revision} is not kept any more: the oldest is {oldest}"))
        })
    }
}
