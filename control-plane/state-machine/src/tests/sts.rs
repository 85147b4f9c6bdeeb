//! MTA-STS policies that the cluster keeps.
use super::*;
use v1::sts_policy_record::Mode;

fn fetched(log: &mut Log, domain: &str, mode: Mode, at: u64) -> Answer {
    let policy = v1::StsPolicyRecord { mode: mode.into(), max_age_s: 100, fetched_at_ms: at, ..Default::default() };
    let op = Op::StsPolicy(v1::StsPolicyOp { domain: domain.into(), policy: Some(policy) });
    log.commit_in(GroupId::META, op, 0)
}

fn kept(log: &Log, domain: &str) -> Option<u64> {
    let policy = queries::sts_policy(&log.tables, domain).unwrap();
    policy.map(|p| p.fetched_at_ms)
}

fn answer(kept: bool) -> Answer {
    Answer::StsPolicy(v1::StsPolicyKept { kept })
}

#[test]
fn the_newest_policy_counts_until_it_is_enforced_no_more() {
    let mut log = Log::default();
    assert_eq!(fetched(&mut log, "a.example", Mode::Testing, 5), answer(false));
    assert_eq!(kept(&log, "a.example"), None);
    assert_eq!(fetched(&mut log, "a.example", Mode::Enforce, 20), answer(true));
    // A policy that was fetched earlier but arrives later is ignored.
    assert_eq!(fetched(&mut log, "a.example", Mode::None, 10), answer(true));
    assert_eq!(kept(&log, "a.example"), Some(20));
    assert_eq!(fetched(&mut log, "a.example", Mode::None, 30), answer(false));
    assert_eq!(kept(&log, "a.example"), None);
    let refused = fetched(&mut log, "", Mode::Enforce, 1);
    assert!(matches!(refused, Answer::Refused(r) if r.field == "domain"));
}

#[test]
fn writes_sweep_adjacent_expired_policies() {
    let mut log = Log::default();
    for domain in ["a.example", "c.example"] {
        fetched(&mut log, domain, Mode::Enforce, 0);
    }
    log.now = 100_001;
    fetched(&mut log, "b.example", Mode::Enforce, 100_001);
    assert_eq!(kept(&log, "a.example"), None);
    assert_eq!(kept(&log, "c.example"), None);
    assert!(kept(&log, "b.example").is_some());
    let count = log.tables.get(Table::StsPolicy, b"").unwrap().unwrap();
    assert_eq!(*count, 1u64.to_be_bytes());
}
