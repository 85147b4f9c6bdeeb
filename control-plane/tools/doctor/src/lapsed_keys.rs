//! Checks for partners who have had a key, and have no valid one now. Their mail is no longer encrypted.
use super::{Finding, advise, finding::at_most, relay_health::printable, warn};
use sealane_cluster_admin::{Cluster, NODE_TIMEOUT};
use sealane_policy::{KeyLookup, PolicySnapshot};
use sealane_policy_check::PolicyKeys;
use sealane_runtime::blocking;
use sealane_wire::v1::{LearntKey, learnt_key::State};
use std::collections::BTreeMap;

const SUBJECT: &str = "partner's key";
/// Maximum number of partners that are named.
const MAX_PARTNERS: usize = 10;

pub(super) async fn check(cluster: &Cluster, policy: &PolicySnapshot, now_ms: u64) -> Vec<Finding> {
    if !policy.protections().any() {
        return Vec::new();
    }
    match tokio::time::timeout(3 * NODE_TIMEOUT, cluster.learnt_keys("")).await {
        Ok(Ok(entries)) => blocking::in_place(|| findings(policy, &entries, now_ms)),
        // Other checks name the nodes that do not answer, and a role with limits may not ask.
        Ok(Err(_)) => Vec::new(),
        Err(_) => vec![advise(SUBJECT, "not checked: the listing took too long", "sealane keys list --kind partner")],
    }
}

fn findings(policy: &PolicySnapshot, entries: &[LearntKey], now_ms: u64) -> Vec<Finding> {
    let mut by_address: BTreeMap<&str, Vec<&LearntKey>> = BTreeMap::new();
    for entry in entries.iter().filter(|entry| entry.state() != State::Blocked) {
        by_address.entry(&entry.address).or_default().push(entry);
    }
    let keys = PolicyKeys::at(now_ms / 1000);
    let lapsed = by_address.into_iter().filter(|(address, own)| has_lapsed(policy, &keys, address, own, now_ms));
    let result = if policy.protections().iter().all(|rule| rule.document().never_downgrade) {
        "its mail becomes a link for pick-up, or is refused"
    } else {
        "its mail leaves in clear, unless a tag or require applies"
    };
    let finding = |(address, _): (&str, _)| {
        let address = printable(address);
        let text = format!("{address} has had a key, and none that is valid can be found now\n{result}");
        let help =
            format!("ask for a signed message or a new key. If there will be none: sealane keys remove {address}");
        warn(SUBJECT, text, help).about(address)
    };
    at_most(MAX_PARTNERS, lapsed.map(finding))
}

/// `entries` are those of `address` that are not blocked.
fn has_lapsed(policy: &PolicySnapshot, keys: &PolicyKeys, address: &str, entries: &[&LearntKey], now_ms: u64) -> bool {
    let is_valid = |entry: &LearntKey| entry.state() == State::Usable && entry.not_after_ms >= now_ms;
    let (facts, sources): (Vec<&LearntKey>, Vec<_>) = entries.iter().partition(|e| e.domain == LearntKey::LAPSED);
    let lapsed_at_ms = facts.into_iter().find(|fact| is_valid(fact)).map(|fact| fact.learnt_at_ms);
    // A certificate's end is known before any mail meets it. Nobody cares for that of a signer who never got mail.
    let has_ended = sources.iter().any(|source| !is_valid(source) && source.used_at_ms > 0);
    let is_renewed = sources.iter().any(|source| is_valid(source) && Some(source.learnt_at_ms) > lapsed_at_ms);
    if is_renewed || (lapsed_at_ms.is_none() && !has_ended) {
        return false;
    }
    let names = [address.to_owned()];
    let given: Vec<_> = policy.protections().iter().map(|rule| keys.recipient(rule.document(), &names)).collect();
    given.iter().all(|own| own.chosen.is_empty()) && (!sources.is_empty() || given.iter().any(|own| own.is_listed))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lapse_lasts_until_the_partner_has_a_new_key_or_is_removed() {
        let entry = |domain: &str, state: State, learnt_at_ms, not_after_ms| LearntKey {
            domain: domain.into(),
            address: "pat@lab.example".into(),
            state: state.into(),
            learnt_at_ms,
            not_after_ms,
            used_at_ms: 1,
            ..Default::default()
        };
        let lapsed = |state| entry(LearntKey::LAPSED, state, 5, u64::MAX);
        let published = entry(LearntKey::PUBLISHED, State::Usable, 1, u64::MAX);
        let expired = entry("clinic.example", State::Usable, 1, 9);
        for (entries, expected) in [
            (vec![expired.clone()], 1),
            (vec![LearntKey { used_at_ms: 0, ..expired.clone() }], 0),
            (vec![entry("clinic.example", State::Revoked, 1, 99)], 1),
            (vec![entry("clinic.example", State::Blocked, 1, 9), lapsed(State::Blocked)], 0),
            (vec![entry("clinic.example", State::Usable, 1, 99), lapsed(State::Usable)], 1),
            (vec![entry("clinic.example", State::Usable, 6, 99), lapsed(State::Usable)], 0),
            (vec![published.clone(), lapsed(State::Usable)], 1),
            (vec![expired, published, lapsed(State::Revoked)], 0),
            (vec![lapsed(State::Usable)], 0),
        ] {
            assert_eq!(findings(&PolicySnapshot::default(), &entries, 10).len(), expected, "{entries:?}");
        }
    }
}
