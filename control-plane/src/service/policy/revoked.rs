//! Credentials that have left the policy: the record of revoked API keys, and the warnings about a
//! change that brings back such a key or a replaced password.
use super::{PolicyRpc, history::failed};
use crate::policy_view::PolicyRevision;
use sealane_policy::RevokedApiKeys;
use sealane_wire::v1::{self, document::Kind};
use std::collections::BTreeMap;
use tonic::Status;

/// Number of earlier verifiers of a submitter that a client gets. It tries each against a changed
/// password, which is slow by design.
const MAX_REPLACED_VERIFIERS: usize = 3;

/// Returns the change of the record that a request asks for.
pub(super) fn revocation(
    current: &PolicyRevision,
    r: &v1::PolicyApplyRequest,
) -> Result<Option<v1::ApiKeyRevocation>, Status> {
    // The state machine refuses the request for its revision, or this node has yet to apply that.
    if r.expected_revision != 0 && r.expected_revision != current.parsed.revision() {
        return Ok(reason(r).map(|_| v1::ApiKeyRevocation::default()));
    }
    match (r.revoke_api_key.as_str(), r.unrevoke_api_key.as_str()) {
        ("", "") => Ok(None),
        (id, "") => RevokedApiKeys::revoke(id, current.documents()).map_err(|e| Status::not_found(e.to_string())),
        ("", id) => match current.revoked_api_keys.unrevoke(id, current.documents()) {
            None => {
                Err(Status::not_found("no revoked API key has this id: `sealane api-key list --revoked` shows the ids"))
            }
            found => Ok(found),
        },
        _ => Err(Status::invalid_argument("revoke_api_key: cannot be combined with unrevoke_api_key")),
    }
}

/// Describes the change of the record for the history and the audit trail.
pub(super) fn reason(r: &v1::PolicyApplyRequest) -> Option<String> {
    match (r.revoke_api_key.as_str(), r.unrevoke_api_key.as_str()) {
        ("", "") => None,
        ("", id) => Some(format!("API key {id} is no longer revoked")),
        (id, _) => Some(format!("API key {id} revoked")),
    }
}

/// Returns the argon2id verifiers of each submitter: that of its password, and that of its previous password.
fn verifiers(documents: &[v1::Document]) -> BTreeMap<&String, Vec<&String>> {
    let submitters = documents.iter().filter_map(|d| match &d.kind {
        Some(Kind::Submitter(s)) => {
            let both = [&s.password_verifier, &s.previous_password_verifier];
            Some((&s.name, both.into_iter().filter(|v| !v.is_empty()).collect()))
        }
        _ => None,
    });
    submitters.collect()
}

impl PolicyRpc {
    /// Returns the warnings about `documents`, which replace the `old` ones.
    pub(super) fn warnings(
        &self,
        current: &PolicyRevision,
        documents: &[v1::Document],
        old: &[v1::Document],
    ) -> Result<Vec<String>, Status> {
        let mut all = current.revoked_api_keys.warnings(documents);
        let mut changed = verifiers(documents);
        let old = verifiers(old);
        for (name, verifiers) in &mut changed {
            verifiers.retain(|verifier| old.get(name).is_none_or(|old| !old.contains(verifier)));
        }
        changed.retain(|_, verifiers| !verifiers.is_empty());
        if changed.is_empty() {
            return Ok(all);
        }
        for (revision, earlier) in self.view.replaced_submitters().map_err(failed)? {
            let left = [&earlier.password_verifier, &earlier.previous_password_verifier];
            if changed.get(&earlier.name).is_some_and(|new| new.iter().any(|verifier| left.contains(verifier))) {
                changed.retain(|name, _| **name != earlier.name);
                all.push(format!(
                    "Submitter/{}: password: this is the one that left the policy with revision \
                     {revision}. If it was replaced because it leaked, set a new one",
                    earlier.name
                ));
            }
        }
        Ok(all)
    }

    /// Returns the reply to `ListReplacedVerifiers`.
    pub(super) fn replaced_verifiers(&self) -> Result<v1::PolicySet, Status> {
        let current = self.view.current();
        let mut found: BTreeMap<String, Vec<v1::SubmitterDocument>> = BTreeMap::new();
        for (_, earlier) in self.view.replaced_submitters().map_err(failed)? {
            let now = current.document(&format!("Submitter/{}", earlier.name));
            let is_current =
                verifiers(now.as_slice()).into_values().any(|now| now.contains(&&earlier.password_verifier));
            let kept = found.entry(earlier.name.clone()).or_default();
            let earlier = v1::SubmitterDocument {
                name: earlier.name,
                password_verifier: earlier.password_verifier,
                scram_verifier: earlier.scram_verifier,
                ..Default::default()
            };
            if !is_current
                && !earlier.password_verifier.is_empty()
                && kept.len() < MAX_REPLACED_VERIFIERS
                && !kept.contains(&earlier)
            {
                kept.push(earlier);
            }
        }
        let document = |submitter| v1::Document { kind: Some(Kind::Submitter(submitter)) };
        Ok(v1::PolicySet {
            revision: current.parsed.revision(),
            documents: found.into_values().flatten().map(document).collect(),
        })
    }
}
