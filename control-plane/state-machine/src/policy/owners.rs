//! The owners of policy documents: which RelayPolicy each document comes from.
//!
//! The Kubernetes operator records them, for two purposes. It learns which documents to remove
//! when they leave a RelayPolicy, and the control plane refuses changes that the operator would
//! undo. That protection is a lease which the operator renews, so it ends with the operator.
use crate::{
    records::{get, put},
    step::ApplyContext,
    tables::{ReadTables, Table, TableError, WriteTables},
};
use sealane_records::v1::{self, command_reply::Result as Answer, policy_owners::Scope};
use std::collections::BTreeSet;

/// Key of the record in [`Table::Cluster`].
const KEY: &[u8] = b"policy-owners";
/// How long the documents stay protected after a renewal, in minutes.
const LEASE_MINUTES: u64 = 5;
/// Age of a lease from which it is renewed, in milliseconds. The operator calls at least once a
/// minute, and most of its calls should write nothing.
const RENEW_AFTER_MS: u64 = 90_000;
/// Maximum number of RelayPolicies that a refusal names.
const MAX_NAMES: usize = 5;

/// Returns the stored record, which is empty until an operator has set one.
pub fn stored(t: &impl ReadTables) -> Result<v1::PolicyOwners, TableError> {
    Ok(get(t, Table::Cluster, KEY)?.unwrap_or_default())
}

/// Returns the scope that is protected at `now_ms`. A renewal in the future counts as expired too,
/// so that a wrong clock cannot lock the policy.
pub fn scope_at(record: &v1::PolicyOwners, now_ms: u64) -> Scope {
    if now_ms.abs_diff(record.renewed_ms) > LEASE_MINUTES * 60_000 {
        return Scope::Nothing;
    }
    record.scope()
}

fn is_same(a: &v1::PolicyOwners, b: &v1::PolicyOwners) -> bool {
    a.scope == b.scope && a.owners == b.owners
}

/// Returns the command that makes `wanted` the record at `now_ms`, or `None` if none is needed.
pub fn command(stored: &v1::PolicyOwners, wanted: v1::PolicyOwners, now_ms: u64) -> Option<v1::SetPolicyOwnersOp> {
    if !is_same(stored, &wanted) {
        let owners = Some(wanted);
        return Some(v1::SetPolicyOwnersOp { owners });
    }
    let is_due = now_ms.abs_diff(stored.renewed_ms) >= RENEW_AFTER_MS;
    (is_due && stored.scope() != Scope::Nothing).then(Default::default)
}

/// Replaces the owners if the command has any, and renews the lease.
pub(crate) fn set<T: WriteTables>(s: &mut ApplyContext<'_, T>, o: v1::SetPolicyOwnersOp) -> Result<Answer, TableError> {
    let mut record = stored(s.tables)?;
    // A command that is committed twice finds its own result, which is no conflict.
    if let Some(wanted) = o.owners.filter(|wanted| !is_same(&record, wanted)) {
        if wanted.revision != record.revision {
            return Ok(Answer::Refused(v1::Refused {
                field: "revision".into(),
                reason: format!("the owners are at revision {}, not {}", record.revision, wanted.revision),
                revision_conflict: true,
            }));
        }
        let revision = record.revision + 1;
        record = v1::PolicyOwners { revision, ..wanted };
    }
    record.renewed_ms = s.now;
    put(s.tables, Table::Cluster, KEY, &record);
    Ok(Answer::PolicyOwnersRevision(record.revision))
}

/// Stores the owners from a backup, so that the operator removes what has left a RelayPolicy since.
/// Nothing is protected until an operator asks for it.
pub(crate) fn restore(t: &mut impl WriteTables, owners: Vec<v1::PolicyOwner>) -> Result<(), TableError> {
    if !owners.is_empty() {
        let record = v1::PolicyOwners { owners, revision: stored(t)?.revision + 1, ..Default::default() };
        put(t, Table::Cluster, KEY, &record);
    }
    Ok(())
}

/// Why a change of the policy is refused.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Objection {
    /// The document comes from a RelayPolicy.
    #[error(
        "{key} belongs to the RelayPolicy {owner}, and the operator would undo this change. \
         Make it there: kubectl edit relaypolicy {owner}. If the operator is gone, try again in {LEASE_MINUTES} minutes"
    )]
    Owned {
        /// The document, as "Kind/name".
        key: String,
        /// The RelayPolicy's name.
        owner: String,
    },
    /// The RelayPolicies are the whole policy, and none has the document.
    #[error(
        "the operator would remove {key}, because the whole policy comes from RelayPolicies ({owners}). \
         Add it to one, or set spec.policyOwnership of the RelayCluster to Shared. \
         If the operator is gone, try again in {LEASE_MINUTES} minutes"
    )]
    Unlisted {
        /// The document, as "Kind/name".
        key: String,
        /// The names of the first RelayPolicies.
        owners: String,
    },
}

/// Checks that the operator would not undo a change at `now_ms`. The change creates or alters the
/// documents `written`, and deletes those in `removed`. Both hold "Kind/name" keys.
pub fn check(
    record: &v1::PolicyOwners,
    now_ms: u64,
    written: &BTreeSet<String>,
    removed: &BTreeSet<String>,
) -> Result<(), Objection> {
    let scope = scope_at(record, now_ms);
    if scope == Scope::Nothing {
        return Ok(());
    }
    let is_changed = |key: &&String| written.contains(*key) || removed.contains(*key);
    for owner in &record.owners {
        if let Some(key) = owner.documents.iter().find(is_changed) {
            let key = key.clone();
            let owner = owner.name.clone();
            return Err(Objection::Owned { key, owner });
        }
    }
    // The operator leaves the keys that `sealane dkim` manages.
    let unlisted = written.iter().find(|key| !key.starts_with("DkimKey/"));
    let Some(key) = unlisted.filter(|_| scope == Scope::WholePolicy) else {
        return Ok(());
    };
    let mut names: Vec<&str> = record.owners.iter().map(|owner| owner.name.as_str()).take(MAX_NAMES).collect();
    if record.owners.len() > MAX_NAMES {
        names.push("and others");
    }
    Err(Objection::Unlisted { key: key.clone(), owners: names.join(", ") })
}
