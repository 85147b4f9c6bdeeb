//! The checks that keep a revocation from missing the thief, or from hitting the cluster itself.
use super::survey::Survey;
use crate::registry::Registry;
use sealane_runtime::identity::Role;
use sealane_state_machine::cluster::revocations::ChangeError;
use sealane_types::GroupId;
use sealane_wire::v1::{self, change_revocations_op::Change};
use std::collections::BTreeSet;

/// Maximum number of identities that a refusal lists.
const MAX_LISTED: usize = 20;

/// Why a change of the revocations is not proposed.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum Refusal {
    #[error(
        "no node has seen an identity {name:?} since it started; they have seen {known}. If the name is right, \
         give the certificate with --stolen, or write ROLE/NAME and add --force"
    )]
    Unknown { name: String, known: String },
    #[error("names are case-sensitive, and the nodes have seen {0}: write that")]
    OtherCase(String),
    #[error("several identities have this name: write one of {0}")]
    Ambiguous(String),
    #[error("one of the certificates is of {given}, not of {name}")]
    OtherIdentity { name: String, given: String },
    #[error("the same key is given with --stolen and with --except")]
    ExceptedStolen,
    #[error(
        "--except names every key with which {0} has been seen, so it may name the stolen one: issue a new \
         certificate first. If it is the new one, give the old one with --stolen, or add --force"
    )]
    NothingRevoked(String),
    #[error("{0} is not revoked: sealane pki revocations lists those that are")]
    NotRevoked(String),
    #[error(
        "this would lock you out, because you are connected as {0}: use another administrator's identity, or issue \
         yourself a new certificate, connect with it, and name it with sealane pki revoke --except"
    )]
    Caller(String),
    #[error(
        "group {group} would have no majority left without {missing}: start the nodes that do not answer, or first \
         give the revoked ones a new certificate, and name it with sealane pki revoke --except"
    )]
    Quorum { group: GroupId, missing: String },
    #[error(transparent)]
    Change(#[from] ChangeError),
}

/// Returns whether `name`, which is "role/name" or just the name, stands for `identity`.
fn stands_for(name: &str, identity: &str) -> bool {
    identity == name || identity.split_once('/').is_some_and(|(_, n)| n == name)
}

fn listed(identities: &BTreeSet<&str>) -> String {
    let mut shown: Vec<&str> = identities.iter().copied().take(MAX_LISTED).collect();
    if identities.len() > MAX_LISTED {
        shown.push("and others");
    }
    shown.join(", ")
}

/// Returns the one of the `known` identities that `name` stands for, if any.
fn find(name: &str, known: &BTreeSet<&str>) -> Result<Option<String>, Refusal> {
    let mut found = known.clone();
    found.retain(|identity| stands_for(name, identity));
    if found.len() > 1 {
        return Err(Refusal::Ambiguous(listed(&found)));
    }
    Ok(found.first().map(ToString::to_string))
}

/// Returns the revoked identity that `name` stands for.
pub(super) fn revoked_identity(name: &str, list: &v1::RevocationList) -> Result<String, Refusal> {
    let revoked = list.revocations.iter().map(|r| &*r.identity).collect();
    find(name, &revoked)?.ok_or_else(|| Refusal::NotRevoked(name.to_owned()))
}

/// Returns the identity that a request names. A mistyped name would revoke nobody and look like a
/// success, so a certificate or an earlier revocation must confirm it.
fn identity(
    request: &v1::RevokeRequest,
    list: &v1::RevocationList,
    seen: &[v1::CertificateFacts],
) -> Result<String, Refusal> {
    let name = &request.name;
    let given: BTreeSet<&str> = request.stolen.iter().chain(&request.except).map(|c| &*c.identity).collect();
    if let Some(other) = given.iter().find(|identity| !stands_for(name, identity)) {
        return Err(Refusal::OtherIdentity { name: name.clone(), given: (*other).to_owned() });
    }
    if let Some(identity) = find(name, &given)? {
        return Ok(identity);
    }
    let revoked = list.revocations.iter().map(|r| &*r.identity);
    let known = seen.iter().map(|c| &*c.identity).chain(revoked).collect();
    let is_complete = name
        .split_once('/')
        .is_some_and(|(role, rest)| role.parse::<Role>().is_ok() && !rest.is_empty() && !rest.contains('/'));
    if let Some(identity) = find(name, &known)? {
        return Ok(identity);
    }
    if let Some(similar) = known.iter().find(|known| known.eq_ignore_ascii_case(name)) {
        return Err(Refusal::OtherCase((*similar).to_owned()));
    }
    let forced = (request.force && is_complete).then(|| name.clone());
    forced.ok_or_else(|| Refusal::Unknown { name: name.clone(), known: listed(&known) })
}

/// Returns the identity and the keys of the revocation that a request asks for. All keys with which
/// the identity has been `seen` count as stolen, unless the request excepts them.
pub(super) fn revocation(
    request: &v1::RevokeRequest,
    list: &v1::RevocationList,
    seen: &[v1::CertificateFacts],
) -> Result<v1::Revocation, Refusal> {
    let identity = identity(request, list, seen)?;
    let accepted_keys: Vec<_> = request.except.iter().map(|c| c.key.clone()).collect();
    if request.stolen.iter().any(|c| accepted_keys.contains(&c.key)) {
        return Err(Refusal::ExceptedStolen);
    }
    let used = seen.iter().filter(|c| c.identity == identity).chain(&request.stolen).map(|c| c.key.clone());
    let (excepted, stolen_keys): (Vec<_>, Vec<_>) = used.partition(|k| accepted_keys.contains(k));
    if stolen_keys.is_empty() && !excepted.is_empty() && !request.force {
        return Err(Refusal::NothingRevoked(identity));
    }
    Ok(v1::Revocation { identity, stolen_keys, accepted_keys, ..Default::default() })
}

/// Refuses a list that revokes the certificate with which the caller is connected.
pub(super) fn check_caller(list: &v1::RevocationList, caller: &v1::CertificateFacts) -> Result<(), Refusal> {
    if list.refuses(caller) {
        return Err(Refusal::Caller(caller.identity.clone()));
    }
    Ok(())
}

/// Returns whether a revocation is of a control-plane identity.
pub(super) fn is_node(revocation: &v1::Revocation) -> bool {
    let role = revocation.identity.split('/').next();
    role == Some(Role::Control.as_str())
}

/// Returns whether a change may lock out control-plane nodes.
pub(super) fn revokes_nodes(change: &Change) -> bool {
    match change {
        Change::Revoke(revocation) => is_node(revocation),
        Change::Restore(backup) => backup.revocations.iter().any(is_node),
        Change::Reinstate(_) | Change::Unrevoke(_) => false,
    }
}

/// Refuses a list under which a group's current or planned voters have no majority. Only a node
/// that has answered counts, because any other may be down, or share the revoked identity.
pub(super) fn check_quorum(list: &v1::RevocationList, registry: &Registry, survey: &Survey) -> Result<(), Refusal> {
    let missing = |id: &u64| {
        let why = match survey.nodes.get(id) {
            None => "does not answer",
            Some(certificate) if list.refuses(certificate) => "would be revoked",
            Some(_) => return None,
        };
        let name = registry.nodes.get(id).map_or("a node", |n| &n.name);
        Some(format!("{name} ({why})"))
    };
    let current = registry.reports.iter().map(|(group, r)| (group, &r.voters));
    for (group, voters) in current.chain(&registry.placement) {
        let missing: Vec<String> = voters.iter().filter_map(missing).collect();
        if 2 * missing.len() >= voters.len().max(1) {
            return Err(Refusal::Quorum { group: *group, missing: missing.join(", ") });
        }
    }
    Ok(())
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests;
