//! Tests of the record of revoked API keys.
use super::*;
use crate::{
    cluster_version::for_version,
    policy::revoked_api_keys::{KEY, MAX_KEYS, stored},
    records::put,
};

fn key(number: usize) -> v1::RevokedApiKey {
    v1::RevokedApiKey { fingerprint: number.to_string().into(), ..Default::default() }
}

fn op(revoke: Option<usize>, unrevoke: &[usize]) -> Op {
    Op::ApplyPolicy(v1::ApplyPolicyOp {
        revocation: Some(v1::ApiKeyRevocation {
            revoke: revoke.map(key),
            unrevoke: unrevoke.iter().map(|n| key(*n).fingerprint).collect(),
        }),
        ..Default::default()
    })
}

#[test]
fn each_change_of_the_record_is_a_revision_and_a_repetition_is_none() {
    let mut log = Log::default();
    for (op, revision, on_record) in [
        (op(Some(1), &[]), 1, 1),
        (op(Some(1), &[]), 1, 1),
        (op(Some(2), &[]), 2, 2),
        (op(None, &[1]), 3, 1),
        (op(None, &[1]), 3, 1),
    ] {
        let Answer::Policy(reply) = log.commit_in(GroupId::META, op, 0) else { panic!() };
        assert!(reply.is_revocation_recorded);
        let keys = stored(&log.tables).unwrap().keys;
        assert_eq!((reply.revision, keys.len()), (revision, on_record));
    }
}

#[test]
fn a_full_record_loses_its_oldest_key() {
    let mut log = Log::default();
    let keys = (0..MAX_KEYS).map(key).collect();
    let full = v1::RevokedApiKeys { keys };
    put(&mut log.tables, Table::Cluster, KEY, &full);
    log.commit_in(GroupId::META, op(Some(MAX_KEYS), &[]), 0);
    let expected: Vec<_> = (1..=MAX_KEYS).map(key).collect();
    assert!(stored(&log.tables).unwrap().keys == expected);
}

#[test]
fn a_key_can_be_removed_during_an_upgrade_but_goes_on_no_record() {
    let encoded = |op| {
        let command = v1::Command { op: Some(op), ..Default::default() };
        command.encode_to_vec()
    };
    let plain = encoded(Op::ApplyPolicy(v1::ApplyPolicyOp::default()));
    assert_eq!(for_version(8, &encoded(op(Some(1), &[]))), Ok(Some(plain)));
}
