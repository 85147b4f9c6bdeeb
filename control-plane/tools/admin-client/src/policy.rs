//! Reads, explains and changes the cluster's policy.
mod draft;
mod expiry;
pub mod explain;
pub mod history;
mod password;
pub mod replay;
mod warnings;

pub use draft::{Draft, DraftError, Scope};
pub use expiry::expiring;
pub use password::verifier;
pub use warnings::{answered_warnings, stored_warnings, warnings};

use sealane_cluster_admin::{CallError, Cluster, NODE_TIMEOUT, NodeChannel};
use sealane_policy::{
    MAX_POLICY, MAX_RESPONSE_BYTES, document_key, hide_passwords, hide_private_keys, hide_verifiers, to_yaml,
};
use sealane_wire::v1::{self, policy_client::PolicyClient};
use std::{collections::BTreeMap, time::Duration};
use tonic::Code;

/// A document as YAML for display, without passwords, verifiers and private keys.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RedactedDocument {
    /// The document's kind and name, such as "Domain/a.example".
    pub key: String,
    pub yaml: String,
}

pub(crate) fn client(channel: NodeChannel) -> PolicyClient<NodeChannel> {
    PolicyClient::new(channel).max_decoding_message_size(MAX_RESPONSE_BYTES)
}

/// Returns the timeout for a call that may carry `bytes` bytes of policy.
fn timeout(bytes: usize) -> Duration {
    NODE_TIMEOUT + sealane_policy::extra_timeout(bytes)
}

/// Fetches the policy in force, without the secrets that the caller's role may not see. The timeout
/// allows for the largest policy on a slow link, and is over two minutes for each node.
pub async fn current(cluster: &Cluster) -> Result<v1::PolicySet, CallError> {
    current_within(cluster, timeout(MAX_POLICY)).await
}

/// Like [`current`], but waits only up to `timeout` for each node.
pub async fn current_within(cluster: &Cluster, timeout: Duration) -> Result<v1::PolicySet, CallError> {
    let get = |c: NodeChannel| async move { client(c).get(v1::PolicyGetRequest {}).await };
    cluster.ask_first_within(timeout, get).await
}

/// Applies a change atomically, or previews it if the request is a dry run.
pub async fn apply(cluster: &Cluster, request: v1::PolicyApplyRequest) -> Result<v1::PolicyApplyReply, CallError> {
    let bytes = sealane_policy::size(&request.documents);
    let reply = cluster.ask_first_within(timeout(bytes), |c| {
        let request = request.clone();
        async move { client(c).apply(request).await }
    });
    reply.await
}

/// Returns the verifiers that submitters had before, for [`Draft::into_documents`]. With them, the
/// cluster recognises a password that a file brings back.
pub async fn replaced_verifiers(cluster: &Cluster) -> Result<Vec<v1::Document>, CallError> {
    let request = v1::ListReplacedVerifiersRequest {};
    let ask = |c: NodeChannel| async move { client(c).list_replaced_verifiers(request).await };
    let set = or_default_if_denied(cluster.ask_first(ask).await)?;
    Ok(set.documents)
}

/// Treats the refusal of a method as an empty reply, because an older node refuses every method that
/// it does not know.
pub(crate) fn or_default_if_denied<T: Default>(reply: Result<T, CallError>) -> Result<T, CallError> {
    match reply {
        Err(CallError::Refused(status)) if status.code() == Code::PermissionDenied => Ok(T::default()),
        other => other,
    }
}

/// Whether a change was refused because the policy is no longer at the expected revision.
pub fn is_conflict(error: &CallError) -> bool {
    matches!(error, CallError::Refused(status) if status.code() == Code::Aborted)
}

/// Returns which documents come from RelayPolicies in Kubernetes, and can be changed only there.
pub async fn owners(cluster: &Cluster) -> Result<v1::PolicyOwners, CallError> {
    let ask = |c: NodeChannel| async move { client(c).get_owners(v1::PolicyOwnersRequest {}).await };
    cluster.ask_first(ask).await
}

/// Returns the policy that results from applying `documents` to `stored`, and removing those with the keys in `remove`.
pub fn applied(stored: Vec<v1::Document>, documents: &[v1::Document], remove: &[String]) -> Vec<v1::Document> {
    let mut all: BTreeMap<String, v1::Document> = stored.into_iter().map(|d| (document_key(&d), d)).collect();
    for key in remove {
        all.remove(key);
    }
    all.extend(documents.iter().map(|d| (document_key(d), d.clone())));
    all.into_values().collect()
}

/// Formats each document for display. The text cannot be applied; [`to_yaml`] makes one that can.
pub fn redacted(mut documents: Vec<v1::Document>) -> Vec<RedactedDocument> {
    hide_passwords(&mut documents);
    hide_verifiers(&mut documents);
    documents.iter_mut().for_each(hide_private_keys);
    let format = |document: &v1::Document| RedactedDocument {
        key: document_key(document),
        yaml: to_yaml(std::slice::from_ref(document)),
    };
    documents.iter().map(format).collect()
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    #[test]
    fn a_redacted_document_has_no_verifier() {
        let yaml = "kind: Submitter\nname: app\npassword: secret\nsenders: ['*']\n";
        let (documents, _) = sealane_policy::parse_with_passwords(yaml, "t").unwrap();
        assert!(to_yaml(&documents).contains("argon2id"));
        let shown = redacted(documents);
        assert_eq!(shown[0].key, "Submitter/app");
        assert!(!shown[0].yaml.contains("argon2id"), "{shown:?}");
    }
}
