//! Earlier revisions of the policy: who made them, how they differ, and the way back to one.
use super::{client, current, timeout};
use sealane_cluster_admin::{CallError, Cluster, NodeChannel};
use sealane_policy::{MAX_POLICY, compare};
use sealane_wire::v1;

/// Two revisions, and their differences.
#[derive(Debug)]
pub struct Diff {
    pub old: v1::PolicySet,
    pub new: v1::PolicySet,
    /// The documents and fields that differ, without secrets.
    pub changes: v1::PolicyApplyReply,
}

/// Returns up to `limit` changes that precede the revision `before`, or the latest if that is 0.
pub async fn list(cluster: &Cluster, before: u64, limit: u32) -> Result<v1::PolicyHistoryReply, CallError> {
    let request = v1::PolicyHistoryRequest { before, limit };
    let ask = |c: NodeChannel| async move { client(c).history(request).await };
    cluster.ask_first(ask).await
}

/// Fetches a revision of the policy, without the secrets that the caller's role may not see.
pub async fn revision(cluster: &Cluster, revision: u64) -> Result<v1::PolicySet, CallError> {
    let request = v1::PolicyRevisionRequest { revision };
    let ask = |c: NodeChannel| async move { client(c).get_revision(request).await };
    cluster.ask_first_within(timeout(MAX_POLICY), ask).await
}

/// Compares the revision `old` with the revision `new`, or with the current policy.
pub async fn diff(cluster: &Cluster, old: u64, new: Option<u64>) -> Result<Diff, CallError> {
    let old = revision(cluster, old).await?;
    let new = match new {
        Some(new) => revision(cluster, new).await?,
        None => current(cluster).await?,
    };
    let changes = v1::PolicyApplyReply { revision: new.revision, ..compare(&old.documents, &new.documents) };
    Ok(Diff { old, new, changes })
}

/// Restores an earlier revision as a new one. The reply to a dry run has the current revision,
/// which the real request should expect, so that it does only what was previewed.
pub async fn rollback(
    cluster: &Cluster,
    request: v1::PolicyRollbackRequest,
) -> Result<v1::PolicyApplyReply, CallError> {
    let ask = |c: NodeChannel| async move { client(c).rollback(request).await };
    cluster.ask_first_within(timeout(MAX_POLICY), ask).await
}

/// Summarizes a change, such as `created Domain/a.example, Domain/b.example; and 3 more`.
pub fn summarize(change: &v1::PolicyChange) -> String {
    let kinds = [("created", &change.created), ("updated", &change.updated), ("removed", &change.removed)];
    let named: usize = kinds.iter().map(|(_, keys)| keys.len()).sum();
    let some = kinds.iter().filter(|(_, keys)| !keys.is_empty());
    let mut parts: Vec<String> = some.map(|(kind, keys)| format!("{kind} {}", keys.join(", "))).collect();
    let all = usize::try_from(change.documents).unwrap_or(usize::MAX);
    if all > named {
        parts.push(format!("and {} more", all - named));
    }
    let parts = parts.join("; ");
    match change.reason.as_str() {
        "" => parts,
        reason => format!("{reason}: {parts}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_change_is_summarized_in_one_line() {
        let mut change = v1::PolicyChange {
            created: vec!["Domain/a".into(), "Domain/b".into()],
            removed: vec!["Domain/c".into()],
            documents: 3,
            ..Default::default()
        };
        assert_eq!(summarize(&change), "created Domain/a, Domain/b; removed Domain/c");
        change.documents = 9;
        change.reason = "back to revision 7".into();
        assert_eq!(summarize(&change), "back to revision 7: created Domain/a, Domain/b; removed Domain/c; and 6 more");
    }
}
