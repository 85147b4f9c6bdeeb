//! Tests of the origins of webhooks in group 0, and of their progress in a shard.
use super::*;
use crate::{
    cluster_version::{NeedsUpgrade, for_version},
    history::{events, webhooks},
};
use v1::document::Kind;

fn apply_op(names: &[&str], secret: &str, remove: &[&str]) -> Op {
    let document = |name: &&str| v1::Document {
        kind: Some(Kind::Webhook(v1::WebhookDocument {
            name: (*name).to_owned(),
            secret: secret.to_owned(),
            credentials: Some(format!("user:{secret}")),
            ..Default::default()
        })),
    };
    Op::ApplyPolicy(v1::ApplyPolicyOp {
        documents: names.iter().map(document).collect(),
        remove: remove.iter().map(|n| format!("Webhook/{n}")).collect(),
        note: Some(v1::PolicyNote::default()),
        ..Default::default()
    })
}

fn change(log: &mut Log, names: &[&str], secret: &str, remove: &[&str]) -> Answer {
    log.now += 10;
    log.commit_in(GroupId::META, apply_op(names, secret, remove), 0)
}

/// Returns the revision and the time of each webhook's creation.
fn origins(log: &Log) -> Vec<(u64, u64)> {
    let (_, all) = webhooks::configured(&log.tables).unwrap();
    let origins = all.iter().map(|w| (w.origin.revision, w.origin.at_ms));
    origins.collect()
}

/// Returns a shard whose events 1 to 5 happened at the times 100 to 500.
fn shard_with_events() -> Log {
    let mut log = Log::default();
    let version = v1::RecordClusterVersionOp { version: 8 };
    log.commit(Op::RecordClusterVersion(version), 0);
    for n in 1..=5 {
        log.now += 100;
        log.commit(enqueue(n, 1, 5, 0), 5);
    }
    log
}

fn record(revision: u64, position: u64, unfinished: &[u64]) -> Op {
    Op::RecordWebhookProgress(v1::RecordWebhookProgressOp {
        name: "app".into(),
        progress: Some(v1::WebhookProgress { revision, position, unfinished: unfinished.to_vec(), totals: None }),
    })
}

fn remove(policy_revision: u64) -> Op {
    Op::RemoveWebhookProgress(v1::RemoveWebhookProgressOp { name: "app".into(), policy_revision })
}

fn consumer(log: &Log) -> Option<u64> {
    events::consumer(&log.tables, "Webhook/app").unwrap()
}

#[test]
fn a_webhook_keeps_its_origin_until_it_is_removed() {
    let mut log = Log::default();
    change(&mut log, &["a"], "one", &[]);
    change(&mut log, &["a", "b"], "two", &[]);
    assert_eq!(origins(&log), [(1, 10), (2, 20)]);
    change(&mut log, &[], "", &["a"]);
    assert_eq!(log.tables.get(Table::WebhookOrigin, b"a").unwrap(), None);
    change(&mut log, &["a"], "two", &[]);
    assert_eq!(origins(&log), [(4, 40), (2, 20)]);
}

#[test]
fn the_number_of_webhooks_is_bounded() {
    let names: Vec<String> = (0..100).map(|n| n.to_string()).collect();
    let names: Vec<&str> = names.iter().map(String::as_str).collect();
    let mut log = Log::default();
    let mut is_refused =
        |names: &[&str], remove: &[&str]| matches!(change(&mut log, names, "s", remove), Answer::Refused(_));
    assert!(!is_refused(&names, &[]));
    assert!(!is_refused(&["7"], &[]));
    assert!(is_refused(&["more"], &["unknown"]));
    assert!(!is_refused(&["more"], &["7"]));
    assert_eq!(origins(&log).len(), 100);
}

#[test]
fn the_replaced_secrets_of_a_webhook_are_erased() {
    let mut log = Log::default();
    change(&mut log, &["a"], "replaced", &[]);
    change(&mut log, &["a"], "current", &[]);
    let is_in_history = |log: &Log| {
        let rows = log.tables.scan(Table::PolicyHistory, b"", b"", usize::MAX);
        rows.unwrap().into_iter().any(|(_, row)| row.windows(8).any(|part| part == b"replaced"))
    };
    assert!(is_in_history(&log));
    let erase = Op::ErasePolicySecrets(v1::ErasePolicySecretsOp { through: 2 });
    log.commit_in(GroupId::META, erase, 0);
    assert!(!is_in_history(&log));
}

#[test]
fn the_oldest_unfinished_event_is_kept_and_gives_the_age_of_the_backlog() {
    let mut log = shard_with_events();
    log.commit(record(1, 4, &[2]), 0);
    assert_eq!(consumer(&log), Some(1));
    let mut webhook = webhooks::Webhook {
        document: v1::WebhookDocument { name: "app".into(), ..Default::default() },
        origin: v1::WebhookOrigin { revision: 1, at_ms: 0 },
    };
    let state = |log: &Log, webhook: &webhooks::Webhook| {
        let state = webhooks::state(&log.tables, webhook, 1000).unwrap();
        state.map(|state| (state.backlog, state.oldest_age_ms))
    };
    assert_eq!(state(&log, &webhook), Some((2, 800)));
    log.commit(record(1, 5, &[]), 0);
    assert_eq!(consumer(&log), Some(5));
    assert_eq!(state(&log, &webhook), Some((0, 0)));
    webhook.origin.revision = 2;
    assert_eq!(state(&log, &webhook), None);
}

#[test]
fn a_leader_with_an_old_policy_cannot_change_or_remove_newer_progress() {
    let mut log = shard_with_events();
    log.commit(record(3, 5, &[]), 0);
    log.commit(record(7, 2, &[]), 0);
    for stale in [record(3, 5, &[]), remove(6)] {
        assert!(matches!(log.commit(stale, 0), Answer::Refused(_)));
        assert_eq!(consumer(&log), Some(2));
    }
    log.commit(remove(8), 0);
    assert_eq!(consumer(&log), None);
    assert!(webhooks::all_progress(&log.tables).unwrap().is_empty());
}

#[test]
fn webhooks_need_cluster_version_8() {
    for op in [apply_op(&["a"], "s", &[]), record(1, 0, &[]), remove(1)] {
        let command = v1::Command { op: Some(op), ..Default::default() };
        let header = command.encode_to_vec();
        assert_eq!(for_version(7, &header), Err(NeedsUpgrade));
        assert_eq!(for_version(8, &header), Ok(None));
    }
}
