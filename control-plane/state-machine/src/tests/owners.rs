//! Tests of the owners of policy documents.
use super::*;
use crate::{
    cluster_version::{NeedsUpgrade, for_version},
    policy::owners::{check, command, stored},
};
use v1::policy_owners::Scope;

const NOW: u64 = 1_000_000;
const OWNED: &str = "Domain/a.example";
const OTHER: &str = "Domain/b.example";

fn record(scope: Scope, revision: u64) -> v1::PolicyOwners {
    v1::PolicyOwners {
        owners: vec![v1::PolicyOwner {
            name: "base".into(),
            documents: vec![OWNED.into(), "DkimKey/a.example".into()],
        }],
        scope: scope.into(),
        revision,
        renewed_ms: NOW,
    }
}

fn op(owners: Option<v1::PolicyOwners>) -> Op {
    Op::SetPolicyOwners(v1::SetPolicyOwnersOp { owners })
}

fn objection(scope: Scope, now: u64, written: &[&str], removed: &[&str]) -> Option<String> {
    let keys = |keys: &[&str]| keys.iter().map(|&key| key.to_owned()).collect();
    let checked = check(&record(scope, 1), now, &keys(written), &keys(removed));
    checked.err().map(|e| e.to_string())
}

#[test]
fn exactly_the_changes_that_the_operator_would_undo_are_refused() {
    // The documents written and removed, and whether Listed and WholePolicy refuse that.
    let cases: [(&[&str], &[&str], _); 7] = [
        (&[], &[], [false, false]),
        (&[OWNED], &[], [true, true]),
        (&[], &[OWNED], [true, true]),
        (&[OTHER], &[], [false, true]),
        (&[], &[OTHER], [false, false]),
        (&["DkimKey/a.example"], &[], [true, true]),
        (&["DkimKey/b.example"], &[], [false, false]),
    ];
    for (written, removed, expected) in cases {
        let refuses = |scope| objection(scope, NOW, written, removed).is_some();
        let refused = [Scope::Listed, Scope::WholePolicy].map(refuses);
        assert_eq!(refused, expected, "{written:?} {removed:?}");
        assert!(!refuses(Scope::Nothing));
    }
    let why = |key| objection(Scope::WholePolicy, NOW, &[key], &[]).unwrap();
    assert!(why(OWNED).starts_with("Domain/a.example belongs to the RelayPolicy base,"));
    assert!(why(OTHER).contains("RelayPolicies (base)"));
}

#[test]
fn the_protection_ends_five_minutes_after_its_renewal_whichever_clock_is_wrong() {
    let refuses = |now| objection(Scope::WholePolicy, now, &[OWNED], &[]).is_some();
    assert!(refuses(NOW + 300_000) && refuses(NOW - 300_000));
    assert!(!refuses(NOW + 300_001) && !refuses(NOW - 300_001));
}

#[test]
fn unchanged_owners_are_renewed_seldom_and_without_their_list() {
    let listed = record(Scope::Listed, 1);
    let released = record(Scope::Nothing, 1);
    let list = |stored, wanted: &v1::PolicyOwners, age| command(stored, wanted.clone(), NOW + age).map(|op| op.owners);
    assert_eq!(list(&listed, &listed, 89_999), None);
    assert_eq!(list(&listed, &listed, 90_000), Some(None));
    assert_eq!(list(&listed, &released, 0), Some(Some(released.clone())));
    assert_eq!(list(&released, &released, 90_000), None);
}

#[test]
fn owners_are_replaced_only_by_a_caller_that_knows_them() {
    let mut log = Log::default();
    let mut set = |now, owners| {
        log.now = now;
        let answer = log.commit_in(GroupId::META, op(owners), 0);
        (answer, stored(&log.tables).unwrap())
    };
    let first = (Answer::PolicyOwnersRevision(1), record(Scope::Listed, 1));
    assert_eq!(set(NOW, Some(record(Scope::Listed, 0))), first);
    assert_eq!(set(NOW, Some(record(Scope::Listed, 0))), first, "repeated");
    let (stale, kept) = set(NOW + 1, Some(record(Scope::WholePolicy, 0)));
    assert!(matches!(stale, Answer::Refused(why) if why.revision_conflict));
    assert_eq!(kept, first.1);
    let (_, renewed) = set(NOW + 2, None);
    assert_eq!((renewed.renewed_ms, renewed.owners), (NOW + 2, kept.owners));
    let (second, _) = set(NOW + 3, Some(record(Scope::WholePolicy, 1)));
    assert_eq!(second, Answer::PolicyOwnersRevision(2));
}

#[test]
fn owners_are_not_recorded_below_version_5() {
    let op = Some(op(None));
    let command = v1::Command { op, ..Default::default() };
    assert_eq!(for_version(4, &command.encode_to_vec()), Err(NeedsUpgrade));
    assert_eq!(for_version(5, &command.encode_to_vec()), Ok(None));
}
