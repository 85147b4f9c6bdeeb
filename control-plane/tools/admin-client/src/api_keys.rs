//! Lists, creates and revokes the API keys of submitters. Keys are part of the policy, so each change
//! is a revision of it, with a history and an audit record.
use crate::policy;
use sealane_cluster_admin::{CallError, Cluster, NodeChannel};
use sealane_policy::new_api_key;
use sealane_wire::v1::{self, document::Kind};
use std::time::Duration;
use tokio::time::{Instant, sleep};
use tonic::Code;

/// How long a change is retried while others change the policy concurrently.
const CONFLICT_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a missing submitter or key is looked for. The node that answers may not have applied
/// the change that has just added it.
const NOT_FOUND_TIMEOUT: Duration = Duration::from_secs(1);
const RETRY_INTERVAL: Duration = Duration::from_millis(200);

/// An API key without its secret.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ListedKey {
    pub submitter: String,
    pub id: String,
}

/// A change to the keys of a submitter that the cluster has committed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeyChange {
    pub submitter: String,
    /// A revision of the policy that has the change.
    pub revision: u64,
    /// What remains to be done about a revoked key.
    pub warning: Option<&'static str>,
}

const NOT_RECORDED: &str = "the secret is not on record, so a rollback or an old file can bring it back: \
                            the cluster did not have it, or not all control-plane nodes are upgraded";
const STILL_LISTED: &str =
    "the key is out of force, but its Submitter cannot be changed here: remove it from the RelayPolicy";

/// Why a key was not created or revoked.
#[derive(Debug, thiserror::Error)]
pub enum ApiKeyError {
    #[error("there is no Submitter {0:?}: `sealane policy get` shows the submitters")]
    UnknownSubmitter(String),
    /// The id is not quoted, because a secret may have been given in its place.
    #[error("there is no API key with this id: `sealane api-key list` shows the ids")]
    UnknownKey,
    #[error("no revoked API key has this id: `sealane api-key list --revoked` shows the ids")]
    NotRevoked,
    /// The node has ignored the field, which it does not know.
    #[error("the control plane is too old for API keys: upgrade all nodes")]
    Unsupported,
    #[error(transparent)]
    Call(#[from] CallError),
}

fn submitters(policy: &v1::PolicySet) -> impl Iterator<Item = &v1::SubmitterDocument> {
    policy.documents.iter().filter_map(|d| match &d.kind {
        Some(Kind::Submitter(submitter)) => Some(submitter),
        _ => None,
    })
}

fn keys(submitter: &v1::SubmitterDocument) -> impl Iterator<Item = &v1::ApiKey> {
    submitter.api_keys.iter().flat_map(|all| &all.keys)
}

/// Returns the keys of the submitter `name`, or those of all submitters. A submitter's keys are in
/// the order of its document, to the end of which [`create`] adds.
pub fn list(policy: &v1::PolicySet, name: Option<&str>) -> Result<Vec<ListedKey>, ApiKeyError> {
    let wanted = match name {
        Some(name) => vec![submitter_named(policy, name)?],
        None => submitters(policy).collect(),
    };
    let mut listed = Vec::new();
    for submitter in wanted {
        listed.extend(keys(submitter).map(|key| ListedKey { submitter: submitter.name.clone(), id: key.id.clone() }));
    }
    Ok(listed)
}

fn submitter_named<'a>(policy: &'a v1::PolicySet, name: &str) -> Result<&'a v1::SubmitterDocument, ApiKeyError> {
    let found = submitters(policy).find(|submitter| submitter.name == name);
    found.ok_or_else(|| ApiKeyError::UnknownSubmitter(name.to_owned()))
}

/// Gives the submitter `name` a new key, and returns it. Its secret cannot be read again.
///
/// # Cancel safety
/// If the call is cancelled or no node answers, the key may exist without anybody knowing its secret.
pub async fn create(cluster: &Cluster, name: &str) -> Result<(v1::ApiKey, KeyChange), ApiKeyError> {
    let key = new_api_key(&rand::random(), &rand::random());
    let change = change(cluster, "", |policy| with_key(policy, name, &key)).await?;
    Ok((key, change))
}

/// Removes the key `id` from its submitter, and puts its secret on record, so that no later change
/// brings it back. A submitter that the Kubernetes operator manages keeps listing the key.
///
/// # Cancel safety
/// If the call is cancelled or no node answers, the key may have been revoked.
pub async fn revoke(cluster: &Cluster, id: &str) -> Result<KeyChange, ApiKeyError> {
    let mut owner = None;
    change(cluster, id, |policy| without_key(policy, id, &mut owner)).await
}

/// Takes the secret of the key `id` off the record, and returns the new revision of the policy.
pub async fn unrevoke(cluster: &Cluster, id: &str) -> Result<u64, ApiKeyError> {
    let request = v1::PolicyApplyRequest { unrevoke_api_key: id.to_owned(), ..Default::default() };
    let reply = policy::apply(cluster, request).await?;
    let revision = reply.is_revocation_recorded.then_some(reply.revision);
    revision.ok_or(ApiKeyError::NotRevoked)
}

/// Returns the keys whose secrets are on record. An older cluster has none.
pub async fn revoked(cluster: &Cluster) -> Result<v1::ListRevokedApiKeysReply, CallError> {
    let request = v1::ListRevokedApiKeysRequest {};
    let ask = |c: NodeChannel| async move { policy::client(c).list_revoked_api_keys(request).await };
    policy::or_default_if_denied(cluster.ask_first(ask).await)
}

/// Returns the submitter `name` with `key`, which an earlier attempt may have added already.
fn with_key(policy: &v1::PolicySet, name: &str, key: &v1::ApiKey) -> Result<v1::SubmitterDocument, ApiKeyError> {
    let mut submitter = submitter_named(policy, name)?.clone();
    if !keys(&submitter).any(|other| other.id == key.id) {
        let all = submitter.api_keys.get_or_insert_default();
        all.keys.push(key.clone());
    }
    Ok(submitter)
}

/// Returns the owner of the key `id` without that key. `owner` remembers its name for a later
/// attempt, which may find the key already removed.
fn without_key(
    policy: &v1::PolicySet,
    id: &str,
    owner: &mut Option<String>,
) -> Result<v1::SubmitterDocument, ApiKeyError> {
    if let Some(found) = submitters(policy).find(|s| keys(s).any(|key| key.id == id)) {
        *owner = Some(found.name.clone());
    }
    let name = owner.as_deref().ok_or(ApiKeyError::UnknownKey)?;
    let mut submitter = submitter_named(policy, name)?.clone();
    if let Some(all) = &mut submitter.api_keys {
        all.keys.retain(|key| key.id != id);
    }
    Ok(submitter)
}

/// Applies the document that `edit` derives from the current policy, and starts again if the policy
/// has changed meanwhile. The conflict may be with this very change, if a node's reply was lost.
/// `revoked` is the id of the key that `edit` removes, or empty.
async fn change(
    cluster: &Cluster,
    revoked: &str,
    mut edit: impl FnMut(&v1::PolicySet) -> Result<v1::SubmitterDocument, ApiKeyError>,
) -> Result<KeyChange, ApiKeyError> {
    let began = Instant::now();
    loop {
        let current = policy::current(cluster).await?;
        let outcome = match edit(&current) {
            Ok(edited) => apply(cluster, &current, edited, revoked).await,
            Err(error) => Err(error),
        };
        let timeout = match &outcome {
            Err(ApiKeyError::Call(error)) if policy::is_conflict(error) => CONFLICT_TIMEOUT,
            Err(ApiKeyError::UnknownSubmitter(_) | ApiKeyError::UnknownKey) => NOT_FOUND_TIMEOUT,
            _ => Duration::ZERO,
        };
        if began.elapsed() >= timeout {
            return outcome;
        }
        sleep(RETRY_INTERVAL).await;
    }
}

async fn apply(
    cluster: &Cluster,
    current: &v1::PolicySet,
    edited: v1::SubmitterDocument,
    revoked: &str,
) -> Result<KeyChange, ApiKeyError> {
    let submitter = edited.name.clone();
    let done = |revision, warning| KeyChange { submitter: submitter.clone(), revision, warning };
    if *submitter_named(current, &submitter)? == edited {
        return Ok(done(current.revision, None));
    }
    let request = |documents| v1::PolicyApplyRequest {
        documents,
        expected_revision: current.revision,
        revoke_api_key: revoked.to_owned(),
        ..Default::default()
    };
    let kind = Some(Kind::Submitter(edited));
    match policy::apply(cluster, request(vec![v1::Document { kind }])).await {
        Ok(reply) if reply.updated.is_empty() => Err(ApiKeyError::Unsupported),
        Ok(reply) => {
            let is_unrecorded = !revoked.is_empty() && !reply.is_revocation_recorded;
            Ok(done(reply.revision, is_unrecorded.then_some(NOT_RECORDED)))
        }
        // The operator would undo a change of the document, but it leaves the record alone.
        Err(error) if !revoked.is_empty() && is_owned(&error) => {
            let reply = policy::apply(cluster, request(Vec::new())).await?;
            if !reply.is_revocation_recorded {
                return Err(error.into());
            }
            Ok(done(reply.revision, Some(STILL_LISTED)))
        }
        Err(error) => Err(error.into()),
    }
}

fn is_owned(error: &CallError) -> bool {
    matches!(error, CallError::Refused(status) if status.code() == Code::FailedPrecondition)
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    fn policy_with(web_keys: &str) -> v1::PolicySet {
        let yaml = format!(
            "kind: Submitter\nname: app\napiKeys: [{{ id: other }}]\nsenders: ['*']\n---\n\
             kind: Submitter\nname: web\napiKeys: {web_keys}\nsenders: ['*']\n"
        );
        let (documents, _) = sealane_policy::parse_with_passwords(yaml, "t").unwrap();
        v1::PolicySet { revision: 1, documents }
    }

    fn ids(submitter: &v1::SubmitterDocument) -> Vec<&str> {
        keys(submitter).map(|key| key.id.as_str()).collect()
    }

    #[test]
    fn keys_are_listed_for_all_submitters_or_for_one_that_exists() {
        let policy = policy_with("[{ id: old }, { id: new }]");
        let listed = |name| {
            list(&policy, name)
                .unwrap()
                .into_iter()
                .map(|key| format!("{} {}", key.submitter, key.id))
                .collect::<Vec<_>>()
        };
        assert_eq!(listed(None), ["app other", "web old", "web new"]);
        assert_eq!(listed(Some("app")), ["app other"]);
        let unknown = list(&policy, Some("Web"));
        assert!(matches!(unknown, Err(ApiKeyError::UnknownSubmitter(_))));
    }

    #[test]
    fn a_repeated_creation_adds_its_key_once() {
        let key = v1::ApiKey { id: "new".into(), secret: "secret".into() };
        for before in ["[{ id: old }]", "[{ id: old }, { id: new }]"] {
            let edited = with_key(&policy_with(before), "web", &key).unwrap();
            assert_eq!(ids(&edited), ["old", "new"]);
        }
    }

    #[test]
    fn a_repeated_revocation_succeeds_and_an_unknown_key_is_an_error() {
        let before = policy_with("[{ id: old }]");
        let after = policy_with("[]");
        let revoked = submitter_named(&after, "web").unwrap();
        let mut owner = None;
        for policy in [&before, &after] {
            assert_eq!(&without_key(policy, "old", &mut owner).unwrap(), revoked);
        }
        let unknown = without_key(&after, "old", &mut None);
        assert!(matches!(unknown, Err(ApiKeyError::UnknownKey)));
    }
}
