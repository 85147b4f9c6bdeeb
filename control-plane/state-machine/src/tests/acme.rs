//! The certificate that relays obtain by ACME.
use super::*;
use crate::cluster::acme::{self, LEASE_MS, MAX_NAMES};
use v1::acme_op::Change;

const MINUTE: u64 = 60_000;
const DAY: u64 = 24 * 60 * MINUTE;

fn names(text: &str) -> Vec<String> {
    text.split_whitespace().map(str::to_owned).collect()
}

/// The announcement of relay `n`, whose host name is `mx<n>`.
fn relay(n: u8, policy_names: &str) -> v1::AcmeSync {
    v1::AcmeSync {
        holder: n.into(),
        directory: "ca".into(),
        hostname: format!("mx{n}"),
        policy_names: names(policy_names),
        keys: Some(v1::AcmeKeys { account: vec![n].into(), certificate: vec![n].into() }),
        public_key: vec![n].into(),
        ..Default::default()
    }
}

fn commit(log: &mut Log, change: Change) -> Answer {
    let op = v1::AcmeOp { change: Some(change), actor: "relay".into() };
    log.commit_in(GroupId::META, Op::Acme(op.into()), 0)
}

fn state(log: &Log) -> v1::AcmeState {
    acme::stored(&log.tables).unwrap().state.unwrap()
}

/// Announces a relay, and returns the order that it holds.
fn sync(log: &mut Log, request: &v1::AcmeSync) -> Option<v1::AcmeOrder> {
    let before = acme::stored(&log.tables).unwrap();
    commit(log, Change::Sync(request.clone()));
    let changed = acme::stored(&log.tables).unwrap() != before;
    assert_eq!(acme::needs_command(&before, request, log.now), changed);
    state(log).order.filter(|o| o.holder == request.holder)
}

/// Reports that the names in `rejected` failed, and that a certificate for 90 days was issued for
/// those in `issued`, if there are any.
fn finish(log: &mut Log, order: &v1::AcmeOrder, issued: &str, rejected: &str) {
    let rejection = |name| v1::AcmeRejection { name, error: "refused".into(), retry_after_ms: 0 };
    let result = v1::AcmeOrderResult {
        epoch: order.epoch,
        certificate: (!issued.is_empty()).then(|| v1::AcmeCertificate {
            names: names(issued),
            not_before_ms: log.now,
            not_after_ms: log.now + 90 * DAY,
            ..Default::default()
        }),
        rejected: names(rejected).into_iter().map(rejection).collect(),
        ..Default::default()
    };
    commit(log, Change::Result(result));
}

fn fail(log: &mut Log, order: &v1::AcmeOrder, retry_after_ms: u64) {
    let result =
        v1::AcmeOrderResult { epoch: order.epoch, error: "unavailable".into(), retry_after_ms, ..Default::default() };
    commit(log, Change::Result(result));
}

/// Returns a log in which relay 1 has just obtained a certificate for `mx1` and `policy_names`.
fn issued(policy_names: &str) -> Log {
    let mut log = Log { now: 1000 * DAY, ..Log::default() };
    let order = sync(&mut log, &relay(1, policy_names)).unwrap();
    finish(&mut log, &order, &order.names.join(" "), "");
    log
}

#[test]
fn one_relay_orders_at_a_time_and_the_first_keys_stay() {
    let mut log = Log::default();
    let first = sync(&mut log, &relay(1, "")).unwrap();
    log.now += LEASE_MS - 1;
    assert_eq!(sync(&mut log, &relay(2, "")), None);
    log.now += 1;
    let second = sync(&mut log, &relay(2, "")).unwrap();
    assert_eq!(second.names, names("mx1 mx2"));
    assert_eq!(state(&log).backoff.unwrap().failures, 1);
    assert_eq!(acme::stored(&log.tables).unwrap().keys, relay(1, "").keys);

    let late = v1::AcmeChallenges { epoch: first.epoch, challenges: Vec::new() };
    let answer = commit(&mut log, Change::Challenges(late));
    assert!(matches!(answer, Answer::Refused(_)));
    finish(&mut log, &first, "mx1", "");
    assert_eq!(state(&log).certificate, None);
    assert_eq!(state(&log).order, Some(second));
}

#[test]
fn a_certificate_is_renewed_with_a_third_of_its_lifetime_left() {
    let mut log = issued("sts");
    log.now += 60 * DAY - 1;
    // A name that is no longer needed is no reason for an order.
    assert_eq!(sync(&mut log, &relay(1, "")), None);
    log.now += 1;
    assert_eq!(sync(&mut log, &relay(1, "")).unwrap().names, ["mx1"]);
}

#[test]
fn a_backdated_certificate_is_not_renewed_at_once() {
    let mut log = issued("");
    let order = sync(&mut log, &relay(1, "sts")).unwrap();
    let result = v1::AcmeOrderResult {
        epoch: order.epoch,
        certificate: Some(v1::AcmeCertificate {
            names: order.names,
            not_after_ms: log.now + 2 * DAY,
            ..Default::default()
        }),
        ..Default::default()
    };
    commit(&mut log, Change::Result(result));
    assert_eq!(state(&log).certificate.unwrap().renew_at_ms, log.now + DAY);
}

#[test]
fn a_failing_name_is_tried_four_times_an_hour_even_if_its_relay_keeps_restarting() {
    let mut log = issued("");
    let starting = v1::AcmeSync { is_starting: true, ..relay(2, "") };
    let mut attempts = Vec::new();
    for minute in 0..100 {
        if let Some(order) = sync(&mut log, &starting) {
            assert_eq!(order.due_names, ["mx2"]);
            finish(&mut log, &order, "", "mx2");
            attempts.push(minute);
        }
        log.now += MINUTE;
    }
    assert_eq!(attempts, [0, 5, 15, 35, 65, 95]);
}

#[test]
fn a_failing_name_delays_no_other_name() {
    let mut log = issued("");
    let order = sync(&mut log, &relay(1, "bad")).unwrap();
    finish(&mut log, &order, "", "bad");
    let order = sync(&mut log, &relay(1, "bad good")).unwrap();
    assert_eq!(order.names, names("mx1 good"));
}

fn rate_limited(epoch: u64, retry_after_ms: u64) -> Change {
    Change::Result(v1::AcmeOrderResult {
        epoch,
        rejected: vec![v1::AcmeRejection {
            name: "limited".into(),
            error: "too many certificates".into(),
            retry_after_ms,
        }],
        ..Default::default()
    })
}

#[test]
fn retry_after_for_one_name_delays_only_that_name_and_at_most_a_week() {
    for (asked, delay) in [(1, 5 * MINUTE), (2 * DAY, 2 * DAY), (u64::MAX, 7 * DAY)] {
        let mut log = issued("");
        let order = sync(&mut log, &relay(1, "limited")).unwrap();
        commit(&mut log, rate_limited(order.epoch, asked));
        let both = relay(1, "limited good");
        let order = sync(&mut log, &both).unwrap();
        assert_eq!(order.names, names("mx1 good"));
        finish(&mut log, &order, "mx1 good", "");
        log.now += delay - 1;
        assert_eq!(sync(&mut log, &both), None);
        log.now += 1;
        assert_eq!(sync(&mut log, &both).unwrap().due_names, ["limited"]);
    }
}

#[test]
fn a_group_with_an_older_node_gets_a_rejection_without_its_delay() {
    let command = |retry_after_ms| {
        let op = v1::AcmeOp { change: Some(rate_limited(1, retry_after_ms)), actor: "relay".into() };
        prost::Message::encode_to_vec(&v1::Command { op: Some(Op::Acme(op.into())), ..Default::default() })
    };
    let reduced = |version| crate::cluster_version::for_version(version, &command(DAY)).unwrap();
    assert_eq!(reduced(16), Some(command(0)));
    assert_eq!(reduced(17), None);
}

#[test]
fn a_covered_policy_host_is_left_out_at_its_third_failure() {
    let mut log = issued("sts");
    log.now += 60 * DAY;
    for delay in [5, 10] {
        let order = sync(&mut log, &relay(1, "sts")).unwrap();
        assert_eq!(order.required_names, names("mx1 sts"));
        finish(&mut log, &order, "", "sts");
        log.now += delay * MINUTE - 1;
        assert_eq!(sync(&mut log, &relay(1, "sts")), None);
        log.now += 1;
    }
    let order = sync(&mut log, &relay(1, "sts")).unwrap();
    assert_eq!(order.required_names, ["mx1"]);
    finish(&mut log, &order, "mx1", "sts");
    assert_eq!(state(&log).backoff, None);
    log.now += 20 * MINUTE;
    let order = sync(&mut log, &relay(1, "sts")).unwrap();
    finish(&mut log, &order, "mx1 sts", "");
    assert_eq!(state(&log).failing_names, []);
}

#[test]
fn no_name_is_waited_for_shortly_before_the_expiry() {
    let mut log = issued("sts");
    log.now += 90 * DAY - 60 * MINUTE;
    let order = sync(&mut log, &relay(1, "sts")).unwrap();
    assert!(order.required_names.is_empty());
}

#[test]
fn retry_after_binds_every_relay_until_an_administrator_renews() {
    let mut log = issued("");
    let order = sync(&mut log, &relay(1, "sts")).unwrap();
    fail(&mut log, &order, 2 * DAY);
    log.now += 2 * DAY - 1;
    let starting = v1::AcmeSync { is_starting: true, ..relay(2, "sts") };
    assert_eq!(sync(&mut log, &starting), None);
    commit(&mut log, Change::Renew(v1::AcmeRenew { new_keys: false }));
    let order = sync(&mut log, &starting).unwrap();
    assert_eq!(order.due_names, names("mx1 mx2 sts"));
}

#[test]
fn new_keys_end_the_order_that_uses_the_old_ones() {
    let mut log = issued("");
    let order = sync(&mut log, &relay(1, "sts")).unwrap();
    commit(&mut log, Change::Renew(v1::AcmeRenew { new_keys: true }));
    assert!(sync(&mut log, &relay(2, "")).is_some());
    finish(&mut log, &order, "mx1 sts", "");
    assert_eq!(state(&log).certificate, None);
    assert_eq!(state(&log).public_key, relay(2, "").public_key);
}

#[test]
fn the_relay_that_started_last_chooses_the_ca() {
    let mut log = issued("");
    let mut other = v1::AcmeSync { directory: "other".into(), is_starting: true, ..relay(2, "") };
    let order = sync(&mut log, &other).unwrap();
    assert_eq!(order.due_names, names("mx1 mx2"));
    finish(&mut log, &order, "mx1 mx2", "");
    other.is_starting = false;
    for _ in 0..10 {
        log.now += 50 * MINUTE;
        assert_eq!(sync(&mut log, &other), None);
        assert_eq!(sync(&mut log, &relay(1, "")), None);
    }
    // Once that relay is gone, the remaining one takes over, and a week later its name is dropped.
    log.now += 7 * DAY;
    assert_eq!(sync(&mut log, &relay(1, "")).unwrap().names, ["mx1"]);
}

#[test]
fn names_beyond_the_limit_cause_no_orders() {
    let many: Vec<String> = (0..2 * MAX_NAMES).map(|n| format!("sts{n}")).collect();
    let mut log = issued(&many.join(" "));
    assert_eq!(state(&log).certificate.unwrap().names.len(), MAX_NAMES);
    let more = format!("first {}", many.join(" "));
    assert_eq!(sync(&mut log, &relay(1, &more)), None);
}

#[test]
fn a_relay_keeps_its_name_while_the_certificate_has_time_left() {
    for directory in ["ca", "other"] {
        let mut log = issued("");
        let request = v1::AcmeSync { directory: directory.into(), ..relay(1, "") };
        log.now += 60 * DAY;
        for _ in 0..5 {
            let order = sync(&mut log, &request).unwrap();
            assert_eq!(order.required_names, ["mx1"]);
            finish(&mut log, &order, "", "mx1");
            assert_eq!(sync(&mut log, &request), None);
            log.now += DAY;
        }
    }
}

#[test]
fn relays_with_different_policies_settle_on_one_certificate() {
    let mut log = issued("a");
    let order = sync(&mut log, &relay(1, "b")).unwrap();
    assert_eq!(order.names, names("mx1 a b"));
    assert_eq!(order.required_names, ["mx1"]);
    finish(&mut log, &order, "mx1 a b", "");
    assert_eq!(sync(&mut log, &relay(1, "a")), None);
}

#[test]
fn a_renewal_after_a_failed_order_adds_no_names() {
    let mut log = issued("");
    log.now += 60 * DAY;
    let order = sync(&mut log, &relay(1, "bad")).unwrap();
    fail(&mut log, &order, 0);
    log.now += 5 * MINUTE;
    assert_eq!(sync(&mut log, &relay(1, "bad")).unwrap().names, ["mx1"]);
}

#[test]
fn a_new_relay_displaces_a_policy_host_from_a_full_certificate() {
    let many: Vec<String> = (0..MAX_NAMES).map(|n| format!("sts{n}")).collect();
    let mut log = issued(&many.join(" "));
    let order = sync(&mut log, &relay(2, &many.join(" "))).unwrap();
    assert_eq!(order.due_names, ["mx2"]);
    assert_eq!(order.names.len(), MAX_NAMES);
    assert!(order.required_names.iter().all(|n| order.names.contains(n)));
}
