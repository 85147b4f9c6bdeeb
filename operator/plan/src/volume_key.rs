//! Checks that the Secret NAME-volume-key still opens every volume of the control plane.
//!
//! A running node has its data key in memory, and can wrap it with any new key. A restart ends that
//! chance, so the operator changes nothing while the Secret is wrong.
use crate::{
    Names,
    conditions::{DesiredCondition, wanted},
    observed::MemberState,
};
use sealane_crd::{MemberStatus, condition, reason};

/// The observed content of the Secret.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum KeySecret {
    /// There is no such Secret.
    Missing,
    /// The nodes would refuse its content, for this reason.
    Malformed(String),
    /// It has valid keys. The list has those of the members' fingerprints that they match.
    Opens(Vec<String>),
}

/// Returns the condition VolumeKeyReady, or `None` for a cluster without encryption. `is_mounted`
/// is whether the StatefulSet mounts the Secret.
pub fn check(
    names: &Names,
    secret: &KeySecret,
    is_mounted: bool,
    members: &[MemberStatus],
) -> Option<DesiredCondition> {
    let name = names.volume_key();
    let namespace = names.namespace();
    let is = |status, reason, message: String| Some(wanted(condition::VOLUME_KEY_READY, status, reason, message));
    let needed: Vec<(&String, &String)> = members
        .iter()
        .filter(|m| MemberState::parse(&m.state).is_raft_peer())
        .filter_map(|m| Some((&m.name, m.volume_key_fingerprint.as_ref()?)))
        .collect();
    let is_encrypted = is_mounted || !needed.is_empty();
    let (reason, problem) = match secret {
        KeySecret::Missing if !is_encrypted => return None,
        KeySecret::Missing => (reason::MISSING, "is missing".to_owned()),
        KeySecret::Malformed(why) => (reason::WRONG_KEY, format!("has no valid entry `keys`: {why}")),
        KeySecret::Opens(_) if needed.is_empty() => {
            let message = "no control-plane node has reported which key its volume needs";
            return is(None, reason::WAITING, message.to_owned());
        }
        KeySecret::Opens(opened) => {
            let locked: Vec<String> = needed
                .iter()
                .filter(|(_, fingerprint)| !opened.contains(fingerprint))
                .map(|(node, fingerprint)| format!("{node} (fingerprint {fingerprint})"))
                .collect();
            if locked.is_empty() {
                return is(Some(true), reason::READY, format!("Secret {name} opens every volume"));
            }
            (reason::WRONG_KEY, format!("lacks the key of {}", locked.join(", ")))
        }
    };
    let advice = if is_encrypted {
        format!(
            "Do not restart any control-plane pod, because it could not open its volume. Put the old key back. \
             If it is lost, store a new key in the Secret, and repeat `kubectl sealane -n {namespace} encryption \
             rotate` while the pods run, until VolumeKeyReady is true"
        )
    } else {
        "Correct the Secret, or delete it".to_owned()
    };
    is(Some(false), reason, format!("Secret {name} {problem}. {advice}. Until then the operator changes no pod"))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the condition as one line, for members with these states and fingerprints.
    fn checked(secret: &KeySecret, is_mounted: bool, members: &[(&str, &str)]) -> String {
        let member = |(id, (state, fingerprint)): (u64, &(&str, &str))| MemberStatus {
            name: format!("node-{id}"),
            id,
            state: (*state).to_owned(),
            ready: true,
            shards: 0,
            leads: 0,
            zone: None,
            volume_key_fingerprint: Some((*fingerprint).to_owned()),
        };
        let members: Vec<_> = (0..).zip(members).map(member).collect();
        let found = check(&Names::new("ns", "mail"), secret, is_mounted, &members);
        found.map_or_else(String::new, |c| format!("{:?} {}: {}", c.status, c.reason, c.message))
    }

    #[test]
    fn the_secret_needs_the_key_of_every_member_that_is_not_lost() {
        let new = KeySecret::Opens(vec!["new".to_owned()]);
        let rotating = [("active", "new"), ("spare", "old")];
        let wrong = checked(&new, true, &rotating);
        assert!(wrong.starts_with("Some(false) WrongKey"), "{wrong}");
        assert!(wrong.contains("the key of node-1 (fingerprint old)."));
        assert!(wrong.contains("kubectl sealane -n ns encryption rotate"));
        let both = KeySecret::Opens(vec!["new".to_owned(), "old".to_owned()]);
        assert!(checked(&both, true, &rotating).starts_with("Some(true)"));
        let lost = [("active", "new"), ("lost", "old")];
        assert!(checked(&new, true, &lost).starts_with("Some(true)"));
        assert!(checked(&new, true, &[]).starts_with("None"));
    }

    #[test]
    fn a_missing_secret_matters_only_to_an_encrypted_cluster() {
        assert_eq!(checked(&KeySecret::Missing, false, &[]), "");
        for (is_mounted, members) in [(true, &[][..]), (false, &[("active", "old")][..])] {
            let found = checked(&KeySecret::Missing, is_mounted, members);
            assert!(found.starts_with("Some(false) Missing"), "{found}");
        }
    }
}
