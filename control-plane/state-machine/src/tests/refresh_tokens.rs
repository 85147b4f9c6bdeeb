//! The lease on an OAuth client's refresh token, and its successors.
use super::*;
use v1::refresh_token_op::Step;

/// Returns the command that gives the policy a client with this refresh token, and the client's key.
pub(super) fn policy_with(token: &str) -> (Op, Bytes) {
    let grant = v1::oauth_client::Grant::RefreshToken.into();
    let client = v1::OauthClient { grant, refresh_token: token.into(), ..Default::default() };
    let key = client.refresh_token_key().unwrap();
    let login = Some(v1::RouteLogin { oauth: Some(client), ..Default::default() });
    let route = Some(v1::Route { login, ..Default::default() });
    let destination = v1::DestinationDocument { name: "*".into(), route, ..Default::default() };
    let documents = vec![v1::Document { kind: Some(v1::document::Kind::Destination(destination)) }];
    (Op::ApplyPolicy(v1::ApplyPolicyOp { documents, ..Default::default() }), key)
}

#[test]
fn one_relay_at_a_time_gets_the_latest_refresh_token_until_the_policy_has_another() {
    let mut log = Log::default();
    let (policy, key) = policy_with("first");
    log.commit_in(GroupId::META, policy, 0);
    let commit = |log: &mut Log, step| {
        let op = Op::RefreshToken(v1::RefreshTokenOp { key: key.clone(), step: Some(step) });
        match log.commit_in(GroupId::META, op, 0) {
            Answer::RefreshToken(record) => Some(*record),
            _ => None,
        }
    };
    let release = |epoch, value: &str| {
        Step::Release(v1::RefreshTokenRelease { epoch, token: Some(v1::RotatedToken { value: value.into(), epoch }) })
    };
    let first = commit(&mut log, Step::Lease(1)).unwrap();
    assert_eq!(commit(&mut log, Step::Lease(2)).unwrap().holder, 1);
    log.now += 60_000;
    let second = commit(&mut log, Step::Lease(2)).unwrap();
    let late = commit(&mut log, release(first.epoch, "second")).unwrap();
    assert_eq!((late.holder, &*late.token.unwrap().value), (2, "second"));
    commit(&mut log, release(second.epoch, "third"));
    commit(&mut log, release(first.epoch, "second"));
    let third = commit(&mut log, Step::Lease(3)).unwrap();
    assert!(!format!("{third:?}").contains("third"));
    assert_eq!((third.holder, &*third.token.unwrap().value), (3, "third"));

    log.commit_in(GroupId::META, policy_with("another").0, 0);
    assert_eq!(commit(&mut log, release(third.epoch, "fourth")), None);
}
