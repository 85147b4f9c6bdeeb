//! Tests of revoking and reinstating identities.
use super::*;
use crate::{
    cluster::revocations::{self, ChangeError, MAX_KEYS, MAX_REVOCATIONS, changed},
    cluster_version::{NeedsUpgrade, for_version},
};
use v1::change_revocations_op::Change;

const ANN: &str = "admin/ann";

fn keys(numbers: &[u8]) -> Vec<Bytes> {
    numbers.iter().map(|n| vec![*n; 32].into()).collect()
}

fn revocation(identity: &str, at_ms: u64, stolen: &[u8], accepted: &[u8]) -> v1::Revocation {
    v1::Revocation {
        identity: identity.into(),
        at_ms,
        stolen_keys: keys(stolen),
        accepted_keys: keys(accepted),
        ..Default::default()
    }
}

fn revoke(at_ms: u64, stolen: &[u8], accepted: &[u8]) -> Change {
    Change::Revoke(revocation(ANN, at_ms, stolen, accepted))
}

fn reinstate(key: u8) -> Change {
    Change::Reinstate(v1::CertificateFacts { identity: ANN.into(), key: vec![key; 32].into(), not_before_ms: 0 })
}

fn restore(revocations: Vec<v1::Revocation>) -> Change {
    Change::Restore(v1::RevocationList { revision: 0, revocations })
}

fn after(changes: &[Change]) -> Result<Vec<v1::Revocation>, ChangeError> {
    let empty = v1::RevocationList::default();
    let list = changes.iter().try_fold(empty, |list, c| changed(&list, c));
    list.map(|list| list.revocations)
}

fn op(change: Change, expected_revision: Option<u64>) -> Op {
    Op::ChangeRevocations(v1::ChangeRevocationsOp { change: Some(change), actor: "bob".into(), expected_revision })
}

#[test]
fn only_a_new_key_of_a_revoked_identity_is_accepted() {
    let theft = || revoke(10, &[1], &[]);
    let reinstated = vec![revocation(ANN, 10, &[1], &[2])];
    assert_eq!(after(&[theft(), reinstate(2)]), Ok(reinstated));
    let stolen = Err(ChangeError::StolenKey(ANN.into()));
    assert_eq!(after(&[theft(), reinstate(1)]), stolen);
    assert_eq!(after(&[theft(), revoke(20, &[], &[1])]), stolen);
    let not_revoked = Err(ChangeError::NotRevoked(ANN.into()));
    assert_eq!(after(&[reinstate(2)]), not_revoked);
    assert_eq!(after(&[theft(), Change::Unrevoke(ANN.into())]), Ok(vec![]));
}

#[test]
fn a_second_theft_revokes_the_replacement_too() {
    let twice = after(&[revoke(10, &[1], &[2]), revoke(20, &[3, 4], &[4])]);
    assert_eq!(twice, Ok(vec![revocation(ANN, 20, &[1, 2, 3], &[4])]));
    let slow_clock = after(&[revoke(10, &[], &[]), revoke(5, &[], &[])]);
    assert_eq!(slow_clock, Ok(vec![revocation(ANN, 10, &[], &[])]));
}

#[test]
fn a_restore_keeps_what_the_new_cluster_has_decided() {
    let relay = revocation("relay/a", 7, &[5], &[6]);
    let backup = restore(vec![revocation(ANN, 10, &[1], &[2]), relay.clone()]);
    let both = vec![revocation(ANN, 20, &[1], &[3]), relay];
    assert_eq!(after(&[revoke(20, &[], &[3]), backup]), Ok(both));
}

#[test]
fn identities_keys_and_texts_are_bounded() {
    let many = (1..=MAX_REVOCATIONS).map(|n| revocation(&format!("relay/{n}"), 1, &[], &[]));
    let full = restore(many.collect());
    let one_more = after(&[full.clone(), revoke(1, &[], &[])]);
    assert_eq!(one_more, Err(ChangeError::Full));
    let again = Change::Revoke(revocation("relay/1", 2, &[], &[]));
    assert_eq!(after(&[full, again]).unwrap().len(), MAX_REVOCATIONS);

    let seen: Vec<u8> = (0..40).collect();
    let kept = revocation(ANN, 1, &seen[40 - MAX_KEYS..], &[]);
    assert_eq!(after(&[revoke(1, &seen, &[])]), Ok(vec![kept]));

    let long_name = revocation(&"a".repeat(513), 1, &[], &[]);
    let mut short_key = revocation(ANN, 1, &[], &[]);
    short_key.stolen_keys.push("short".into());
    for malformed in [long_name, short_key] {
        let refused = after(&[Change::Revoke(malformed)]);
        assert_eq!(refused, Err(ChangeError::Malformed));
    }
}

#[test]
fn each_change_is_audited_once_even_if_it_is_committed_twice() {
    let mut log = Log::default();
    let backup = restore(vec![revocation("relay/a", 7, &[5], &[6])]);
    let unrevoke = Change::Unrevoke(ANN.into());
    for change in [revoke(10, &[1], &[2]), reinstate(3), unrevoke, backup] {
        let revision = revocations::read(&log.tables).unwrap().revision;
        for effective in [1, 0] {
            let answer = log.commit_in(GroupId::META, op(change.clone(), Some(revision)), 0);
            assert!(matches!(answer, Answer::Counted(c) if c.effective == effective));
        }
    }
    let audit = queries::audit(&log.tables, 0).unwrap();
    let lines = audit.iter().map(|(_, r)| format!("{} {}", r.action, r.detail));
    let expected = [
        format!("pki.revoke admin/ann, except key {}", "02".repeat(32)),
        format!("pki.reinstate admin/ann with key {}", "03".repeat(32)),
        "pki.unrevoke admin/ann".to_owned(),
        "restore.revocations 1 identities".to_owned(),
    ];
    assert_eq!(lines.collect::<Vec<_>>(), expected);
}

#[test]
fn a_change_that_was_checked_against_an_older_list_is_refused() {
    let mut log = Log::default();
    let mut revoke_node = |name: &str| {
        let change = Change::Revoke(revocation(name, 1, &[], &[]));
        log.commit_in(GroupId::META, op(change, Some(0)), 0)
    };
    assert!(matches!(revoke_node("control/a"), Answer::Counted(_)));
    assert!(matches!(revoke_node("control/b"), Answer::Refused(_)));
    let list = revocations::read(&log.tables).unwrap();
    assert_eq!((list.revision, list.revocations.len()), (1, 1));
}

#[test]
fn revoking_needs_cluster_version_4() {
    let command = v1::Command { op: Some(op(revoke(1, &[], &[]), None)), ..Default::default() };
    let command = command.encode_to_vec();
    assert_eq!(for_version(3, &command), Err(NeedsUpgrade));
    assert_eq!(for_version(4, &command), Ok(None));
}
