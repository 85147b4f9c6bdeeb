//! Earlier revisions of the policy.
use super::*;
use crate::queries::{policy_before, policy_changes, policy_history};

fn domain(name: &str, recipient: &str) -> v1::Document {
    v1::Document {
        kind: Some(v1::document::Kind::Domain(v1::DomainDocument {
            name: name.into(),
            recipients: vec![recipient.into()],
            ..Default::default()
        })),
    }
}

pub(super) fn change(log: &mut Log, documents: Vec<v1::Document>, remove: &[&str], note: bool) {
    let revision = queries::policy_revision(&log.tables).unwrap();
    let op = v1::ApplyPolicyOp {
        documents,
        remove: remove.iter().map(ToString::to_string).collect(),
        actor: "me".into(),
        note: note.then(|| v1::PolicyNote { of: revision, detail: "x → y".into(), reason: String::new() }),
        ..Default::default()
    };
    let answer = log.commit_in(GroupId::META, Op::ApplyPolicy(op), 0);
    assert!(matches!(answer, Answer::Policy(p) if p.revision == revision + 1));
}

/// Reconstructs the policy at revision `old` from the current one and the history.
pub(super) fn at(log: &Log, old: u64) -> Option<BTreeMap<String, Bytes>> {
    let (revision, documents) = queries::policy(&log.tables).unwrap();
    let text = |key: &Bytes| String::from_utf8(key.to_vec()).unwrap();
    let mut all: BTreeMap<String, Bytes> = documents.iter().map(|(k, d)| (text(k), d.clone())).collect();
    all.extend(policy_before(&log.tables, old, revision).unwrap()?);
    all.retain(|_, document| !document.is_empty());
    Some(all)
}

#[test]
fn every_revision_can_be_made_again() {
    let mut log = Log::default();
    let mut expected = vec![BTreeMap::new()];
    let steps: [(Vec<v1::Document>, &[&str]); 5] = [
        (vec![domain("a", "1"), domain("b", "1")], &[]),
        (vec![domain("a", "2"), domain("b", "1")], &[]),
        (vec![domain("c", "1")], &["Domain/a", "Domain/nobody"]),
        (vec![domain("a", "3")], &["Domain/b"]),
        (vec![domain("a", "2")], &["Domain/c"]),
    ];
    for (documents, remove) in steps {
        change(&mut log, documents, remove, true);
        let revision = queries::policy_revision(&log.tables).unwrap();
        expected.push(at(&log, revision).unwrap());
    }
    for (revision, documents) in (0..).zip(&expected) {
        assert_eq!(at(&log, revision).as_ref(), Some(documents), "{revision}");
    }
    assert_eq!(at(&log, 6), None, "it is not there yet");
    let changes = policy_changes(&log.tables, 6, 2).unwrap();
    let revisions: Vec<u64> = changes.iter().map(|c| c.revision).collect();
    assert_eq!(revisions, [5, 4]);
    assert_eq!(changes[1].created, ["Domain/a"]);
    assert_eq!(changes[1].removed, ["Domain/b"]);
    assert_eq!(changes[1].documents, 2);
}

#[test]
fn history_does_not_reach_across_an_unrecorded_change() {
    let mut log = Log::default();
    change(&mut log, vec![domain("a", "1")], &[], true);
    change(&mut log, vec![domain("a", "2")], &[], false);
    change(&mut log, vec![domain("a", "3")], &[], true);
    assert_eq!(at(&log, 1), None);
    assert!(at(&log, 2).is_some());
}

#[test]
fn what_is_kept_is_bounded_and_the_oldest_goes_first() {
    let mut log = Log::default();
    let large = |n: usize| domain("a", &format!("{n}").repeat(7 << 20));
    for n in 0..7 {
        change(&mut log, vec![large(n)], &[], true);
    }
    // Four documents of 7 MiB fit the history's limit of 32 MiB, but five do not.
    assert!(at(&log, 2).is_none() && at(&log, 3).is_some());
    let history = policy_history(&log.tables).unwrap().unwrap();
    assert_eq!((history.oldest, history.latest), (3, 7));
    let kept = log.tables.scan(Table::PolicyHistory, &[1], b"", 100);
    assert_eq!(kept.unwrap().len(), 4, "the others are deleted");
    let all = (0..5).map(|n| domain(&format!("{n}"), &"x".repeat(7 << 20)));
    change(&mut log, all.collect(), &[], true);
    let gone: Vec<String> = (0..5).map(|n| format!("Domain/{n}")).collect();
    let gone: Vec<&str> = gone.iter().map(String::as_str).collect();
    change(&mut log, vec![], &gone, true);
    let history = policy_history(&log.tables).unwrap().unwrap();
    assert_eq!((history.oldest, history.octets), (9, 0), "too large to keep");
    for n in 0..1001 {
        change(&mut log, vec![domain("b", &n.to_string())], &[], true);
    }
    let oldest = policy_history(&log.tables).unwrap().unwrap().oldest;
    assert_eq!(oldest, 10, "a thousand revisions");
    assert_eq!(policy_changes(&log.tables, 2000, 5000).unwrap().len(), 1000);
}

#[test]
fn the_audit_has_old_and_new_values() {
    let mut log = Log::default();
    change(&mut log, vec![domain("a", "1")], &[], true);
    let records = queries::audit(&log.tables, 0).unwrap();
    let detail = &records.last().unwrap().1.detail;
    assert!(detail.ends_with("removed []; x → y"), "{detail}");
}

#[test]
fn with_expectations_a_change_applies_only_to_the_revision_that_it_was_checked_against() {
    let mut log = Log::default();
    let expectation =
        v1::document::Kind::Expectation(v1::ExpectationDocument { name: "e".into(), ..Default::default() });
    let stale = |log: &mut Log| {
        let op = v1::ApplyPolicyOp {
            documents: vec![domain("b", "1")],
            note: Some(v1::PolicyNote::default()),
            ..Default::default()
        };
        log.commit_in(GroupId::META, Op::ApplyPolicy(op), 0)
    };
    change(&mut log, vec![domain("a", "1")], &[], true);
    assert!(matches!(stale(&mut log), Answer::Policy(_)));
    let kind = Some(expectation);
    change(&mut log, vec![v1::Document { kind }], &[], true);
    assert!(matches!(stale(&mut log), Answer::Refused(why) if why.field == crate::policy::STALE_CHECK));
}
