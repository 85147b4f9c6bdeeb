//! The table of learnt certificates in group 0.
use super::{groups::Groups, *};
use crate::policy::learnt_keys::{bucket, of_address, of_bucket};
use v1::{LearntKey, learnt_key::State, learnt_key_op::Change};

/// Returns a certificate that was issued at this time, and never expires.
pub(super) fn certificate(address: &str, issued: u8) -> LearntKey {
    LearntKey {
        domain: "clinic.example".into(),
        address: address.into(),
        chain: vec![vec![issued].into()],
        fingerprint: vec![issued].into(),
        not_before_ms: issued.into(),
        not_after_ms: u64::MAX,
        ..Default::default()
    }
}

/// Returns whether the change had an effect.
pub(super) fn change(groups: &mut Groups, change: Change) -> bool {
    let op = v1::LearntKeyOp { change: Some(change), actor: "admin/root".into() };
    let Answer::Counted(counted) = groups.commit(0, Op::LearntKey(Box::new(op))) else { panic!("unexpected answer") };
    counted.effective > 0
}

pub(super) fn learn(groups: &mut Groups, key: LearntKey) -> bool {
    change(groups, Change::Learn(key))
}

fn block(groups: &mut Groups, address: &str) -> bool {
    change(groups, Change::Block(v1::BlockLearntKeysRequest { address: address.into(), ..Default::default() }))
}

#[test]
fn a_replay_brings_back_no_certificate_that_is_older_revoked_or_blocked() {
    let groups = &mut Groups::new(1);
    let pat = "pat@lab.example";
    let stored = |groups: &Groups| {
        of_address(groups.of(0), pat).unwrap().pop().map(|key| (key.fingerprint[0], key.state())).unwrap()
    };
    let revoked = |issued| LearntKey { state: State::Revoked.into(), ..certificate(pat, issued) };
    assert!(learn(groups, certificate(pat, 1)) && learn(groups, certificate(pat, 2)));
    assert!(!learn(groups, certificate(pat, 1)) && !learn(groups, revoked(1)));
    assert_eq!(stored(groups), (2, State::Usable));

    assert!(learn(groups, revoked(2)));
    assert!(!learn(groups, certificate(pat, 1)) && !learn(groups, certificate(pat, 2)));
    assert_eq!(stored(groups), (2, State::Revoked));

    assert!(learn(groups, certificate(pat, 3)) && block(groups, pat) && !block(groups, pat));
    assert!(!learn(groups, certificate(pat, 3)));
    assert_eq!(stored(groups), (3, State::Blocked));
    assert!(learn(groups, certificate(pat, 4)));
}

#[test]
fn a_flood_of_signers_evicts_only_its_own_certificates() {
    let groups = &mut Groups::new(1);
    let target = bucket("used@lab.example");
    let colliding = |domain: &'static str| {
        (0..).map(move |n| format!("u{n}@{domain}")).filter(move |address| bucket(address) == target)
    };
    let [unused, blocked] = ["new.example", "flood.example"].map(|domain| colliding(domain).next().unwrap());
    let used = colliding("flood.example").nth(1).unwrap();
    for address in [&used, &unused, &blocked] {
        assert!(learn(groups, certificate(address, 1)));
    }
    let keys = vec![certificate(&used, 0)];
    let mark = Change::MarkUsed(v1::UseLearntKeysRequest { keys, leader_only: false });
    assert!(change(groups, mark.clone()) && !change(groups, mark) && block(groups, &blocked));

    for address in colliding("flood.example").skip(2).take(70) {
        assert!(learn(groups, certificate(&address, 1)));
    }
    let left = of_bucket(groups.of(0), u16::from_be_bytes(target)).unwrap();
    assert_eq!(left.len(), 64);
    for address in [&used, &unused, &blocked] {
        assert!(left.iter().any(|key| key.address == *address), "{address}");
    }
}
