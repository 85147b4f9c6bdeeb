//! Tests of the clients against scripted control-plane nodes.
mod fake_node;
mod idempotency;
mod policy;
mod upload;

use crate::{
    Content, CoordinatorClient, DeliverClient, Members, PolicyWatch, Renewal, Submission, SubmitClient, SubmitError,
};
use bytes::Bytes;
use fake_node::{FakeNode, Received};
use sealane_types::{MessageId, ShardId, TraceContext};
use sealane_wire::v1::{self, submit_outcome::Kind};
use std::{sync::Arc, time::Duration};
use tokio::time::{Instant, timeout};
use tokio_util::{sync::CancellationToken, task::TaskTracker};

const TIMEOUT: Duration = Duration::from_secs(10);

fn shard(n: u32) -> ShardId {
    ShardId::new(n).unwrap()
}

fn members(nodes: &[&FakeNode]) -> Members {
    let seeds = nodes.iter().map(|n| n.address.to_string()).collect();
    let dial = |address: &str| Ok(tonic::transport::Endpoint::from_shared(format!("http://{address}"))?.connect_lazy());
    Members::new(seeds, Arc::new(dial))
}

/// Starts a client and waits until it knows a shard leader.
async fn client(nodes: &[&FakeNode]) -> SubmitClient {
    let client = SubmitClient::start("relay-1", members(nodes), &TaskTracker::new(), CancellationToken::new());
    timeout(TIMEOUT, client.led_shard(Instant::now() + TIMEOUT)).await.unwrap().unwrap();
    client
}

fn submission(id: MessageId) -> Submission {
    Submission {
        id,
        envelope: v1::Envelope::default(),
        entry: v1::EntryRecord::default(),
        trace: TraceContext::default(),
        size: 4,
        check: Default::default(),
        content: Content::Inline(Bytes::from_static(b"body")),
        lease: false,
    }
}

/// Returns a deadline at which the client starts aborting after `until_abort`.
fn deadline(until_abort: Duration) -> Instant {
    Instant::now() + Duration::from_secs(5) + until_abort
}

async fn enqueue(node: &FakeNode) -> MessageId {
    match node.receive().await {
        Received::Enqueue(id) => id,
        other => panic!("{other:?}"),
    }
}

async fn abort(node: &FakeNode) -> MessageId {
    match node.receive().await {
        Received::Abort(id) => id,
        other => panic!("{other:?}"),
    }
}

fn fresh(shard: ShardId) -> MessageId {
    MessageId::new(shard, 5, rand::random())
}

#[tokio::test]
async fn a_durable_reply_completes_the_submission() {
    let node = FakeNode::start(1).await;
    node.lead(&[(3, 1)]);
    let client = client(&[&node]).await;
    let id = fresh(shard(3));
    let submit = client.submit(submission(id), deadline(TIMEOUT));
    let serve = async {
        let id = enqueue(&node).await;
        node.answer(id, Kind::Durable, 0);
    };
    let (outcome, ()) = tokio::join!(submit, serve);
    assert_eq!(outcome.unwrap().id(), id);
}

#[tokio::test]
async fn without_a_leader_nothing_is_proposed() {
    let node = FakeNode::start(1).await;
    node.lead(&[(1, 1)]);
    let client = client(&[&node]).await;
    let outcome = client.submit(submission(fresh(shard(2))), deadline(TIMEOUT)).await;
    assert!(matches!(outcome, Err(SubmitError::NotProposed(_))), "{outcome:?}");
    let serve = async {
        let id = enqueue(&node).await;
        node.answer(id, Kind::Unavailable, 0);
    };
    let (outcome, ()) = tokio::join!(client.submit(submission(fresh(shard(1))), deadline(TIMEOUT)), serve);
    assert!(matches!(outcome, Err(SubmitError::NotProposed(_))), "{outcome:?}");
}

#[tokio::test]
async fn a_lost_leader_is_followed_with_the_same_id() {
    let first = FakeNode::start(1).await;
    let second = FakeNode::start(2).await;
    first.lead(&[(1, 1)]);
    let client = client(&[&first, &second]).await;
    let id = fresh(shard(1));
    let serve = async {
        assert_eq!(enqueue(&first).await, id);
        first.break_streams();
        second.lead(&[(1, 2)]);
        assert_eq!(enqueue(&second).await, id);
        second.answer(id, Kind::Durable, 0);
    };
    let (outcome, ()) = tokio::join!(client.submit(submission(id), deadline(TIMEOUT)), serve);
    assert_eq!(outcome.unwrap().id(), id);
}

#[tokio::test]
async fn a_higher_term_is_followed_while_the_old_leader_is_silent() {
    let first = FakeNode::start(1).await;
    let second = FakeNode::start(2).await;
    first.lead(&[(1, 1)]);
    let client = client(&[&first, &second]).await;
    let id = fresh(shard(1));
    let serve = async {
        assert_eq!(enqueue(&first).await, id);
        second.lead(&[(1, 2)]);
        assert_eq!(enqueue(&second).await, id);
        second.answer(id, Kind::Durable, 0);
    };
    let (outcome, ()) = tokio::join!(client.submit(submission(id), deadline(TIMEOUT)), serve);
    assert!(outcome.is_ok());
}

#[tokio::test]
async fn unknown_is_asked_again() {
    let node = FakeNode::start(1).await;
    node.lead(&[(1, 1)]);
    let client = client(&[&node]).await;
    let id = fresh(shard(1));
    let serve = async {
        for kind in [Kind::Unknown, Kind::NotLeader, Kind::Unavailable, Kind::StorageFull, Kind::Durable] {
            assert_eq!(enqueue(&node).await, id);
            node.answer(id, kind, 0);
        }
    };
    let (outcome, ()) = tokio::join!(client.submit(submission(id), deadline(TIMEOUT)), serve);
    assert!(outcome.is_ok(), "{outcome:?}");
}

#[tokio::test]
async fn an_unsettled_enqueue_is_aborted_before_the_deadline() {
    let node = FakeNode::start(1).await;
    node.lead(&[(1, 1)]);
    let client = client(&[&node]).await;
    let id = fresh(shard(1));
    let serve = async {
        assert_eq!(enqueue(&node).await, id);
        assert_eq!(abort(&node).await, id);
        node.answer(id, Kind::Aborted, 0);
    };
    let (outcome, ()) = tokio::join!(client.submit(submission(id), deadline(Duration::from_millis(50))), serve);
    assert!(matches!(outcome, Err(SubmitError::Transient(_))), "{outcome:?}");
}

/// A late "durable" reply to the Enqueue is not conclusive, because the Abort may remove the
/// message.
#[tokio::test]
async fn durable_does_not_count_while_an_abort_is_on_its_way() {
    let node = FakeNode::start(1).await;
    node.lead(&[(1, 1)]);
    let client = client(&[&node]).await;
    let id = fresh(shard(1));
    let serve = async {
        assert_eq!(enqueue(&node).await, id);
        assert_eq!(abort(&node).await, id);
        node.answer(id, Kind::Durable, 0);
        node.answer(id, Kind::Aborted, 0);
    };
    let (outcome, ()) = tokio::join!(client.submit(submission(id), deadline(Duration::from_millis(50))), serve);
    assert!(matches!(outcome, Err(SubmitError::Transient(_))), "{outcome:?}");

    // Both replies are "durable": the message was already leased, so the Abort did not remove it.
    let id = fresh(shard(1));
    let serve = async {
        assert_eq!(enqueue(&node).await, id);
        assert_eq!(abort(&node).await, id);
        node.answer(id, Kind::Durable, 0);
        node.answer(id, Kind::Durable, 0);
    };
    let (outcome, ()) = tokio::join!(client.submit(submission(id), deadline(Duration::from_millis(50))), serve);
    assert!(outcome.is_ok(), "{outcome:?}");
}

#[tokio::test]
async fn an_abort_without_answer_leaves_the_outcome_unknown() {
    let node = FakeNode::start(1).await;
    node.lead(&[(1, 1)]);
    let client = client(&[&node]).await;
    let id = fresh(shard(1));
    let outcome = client.submit(submission(id), Instant::now() + Duration::from_millis(1200));
    // This deadline is inside the abort window from the start, so the submission cannot succeed.
    assert!(matches!(outcome.await, Err(SubmitError::Transient(_) | SubmitError::Unknown)));
    let (outcome, ()) = tokio::join!(client.submit(submission(id), deadline(Duration::from_millis(50))), async {
        node.lead(&[(1, 2)]);
        loop {
            match node.receive().await {
                Received::Abort(_) => break,
                Received::Enqueue(_) => {}
                other => panic!("{other:?}"),
            }
        }
        node.lead(&[]);
    });
    assert_eq!(outcome, Err(SubmitError::Unknown));
}

#[tokio::test]
async fn a_message_of_unknown_outcome_is_withdrawn_once_there_is_a_leader() {
    let node = FakeNode::start(1).await;
    node.lead(&[(1, 1)]);
    let client = client(&[&node]).await;
    let id = fresh(shard(2));
    client.withdraw(id);
    node.lead(&[(1, 1), (2, 1)]);
    for answer in [Kind::Unavailable, Kind::Unknown, Kind::Aborted] {
        assert_eq!(abort(&node).await, id);
        node.answer(id, answer, 0);
    }
}

#[tokio::test]
async fn a_lease_and_its_renewal_count_from_the_echoed_send_time() {
    let node = FakeNode::start(1).await;
    node.lead(&[(1, 1)]);
    let submit = client(&[&node]).await;
    let deliver =
        DeliverClient::start("relay-1", members(&[&node]), submit, 7, &TaskTracker::new(), CancellationToken::new());
    assert_eq!(node.receive().await, Received::Credit(7));
    let last_sent_ms = node.last_sent_ms();
    assert!(last_sent_ms > 0, "the client does not say what its clock shows");
    let before = Instant::now();
    let id = fresh(shard(1));
    node.lease_since(id, 5, &[0], last_sent_ms);
    let work = timeout(TIMEOUT, deliver.lease()).await.unwrap().unwrap();
    assert!(work.received <= before, "its way counts as its time");
    // The reply echoes the send time of an earlier frame than the pending renewal.
    let (renewal, ()) = tokio::join!(deliver.renew(id, 5), async {
        assert_eq!(node.receive().await, Received::Renew(id, 5));
        node.renewed_since(id, 5, 30_000, last_sent_ms);
    });
    let Renewal::Renewed(left) = renewal else { panic!("{renewal:?}") };
    assert!(left < Duration::from_secs(30), "{left:?}");
    // A lease's start time is never taken to be in the future.
    node.lease_since(fresh(shard(1)), 6, &[0], u64::MAX / 2);
    let work = timeout(TIMEOUT, deliver.lease()).await.unwrap().unwrap();
    assert!(work.received <= Instant::now());
}

#[tokio::test]
async fn a_retry_is_known_once_and_before_the_lease_that_follows_it() {
    let node = FakeNode::start(1).await;
    node.lead(&[(1, 1)]);
    let tasks = TaskTracker::new();
    let stop = CancellationToken::new();
    let submit = client(&[&node]).await;
    let deliver = DeliverClient::start("relay-1", members(&[&node]), submit, 7, &tasks, stop);
    assert_eq!(node.receive().await, Received::Credit(7));
    assert!(!deliver.take_retried());
    node.retried();
    node.lease(fresh(shard(1)), 5, &[0]);
    timeout(TIMEOUT, deliver.lease()).await.unwrap().unwrap();
    assert!(deliver.take_retried() && !deliver.take_retried());
}

#[tokio::test]
async fn leases_are_renewed_results_are_resent_and_credits_return() {
    let node = FakeNode::start(1).await;
    node.lead(&[(1, 1)]);
    let tasks = TaskTracker::new();
    let submit = client(&[&node]).await;
    let deliver = DeliverClient::start("relay-1", members(&[&node]), submit, 7, &tasks, CancellationToken::new());
    assert_eq!(node.receive().await, Received::Credit(7));
    let id = fresh(shard(1));
    node.lease(id, 5, &[0, 1]);
    let work = timeout(TIMEOUT, deliver.lease()).await.unwrap().unwrap();
    assert_eq!(work.lease.epoch, 5);

    let (renewal, ()) = tokio::join!(deliver.renew(id, 5), async {
        assert_eq!(node.receive().await, Received::Renew(id, 5));
        node.renewed(id, 5, 30_000);
    });
    assert_eq!(renewal, Renewal::Renewed(Duration::from_secs(30)));
    // A renewed lease returns its credit early.
    assert_eq!(node.receive().await, Received::Credit(1));

    let report = |n| v1::Report {
        id: Bytes::copy_from_slice(id.as_bytes()),
        epoch: 5,
        recipients: vec![v1::RecipientReport { recipient: n, ..Default::default() }],
        ..Default::default()
    };
    deliver.report(report(0));
    assert_eq!(node.receive().await, Received::Report(id, 5, vec![0]));
    // The stream breaks before the acknowledgement. The first report is resent, then the second.
    node.break_streams();
    deliver.report(report(1));
    loop {
        match node.receive().await {
            Received::Credit(_) => {}
            received => {
                assert_eq!(received, Received::Report(id, 5, vec![0]));
                break;
            }
        }
    }
    node.acknowledge(id, 5);
    assert_eq!(node.receive().await, Received::Report(id, 5, vec![1]));
    assert_eq!(deliver.unacknowledged(), 1);
    node.acknowledge(id, 5);
    timeout(TIMEOUT, deliver.settled()).await.unwrap();
}

#[tokio::test]
async fn quota_requests_follow_the_coordinator() {
    let one = FakeNode::start(1).await;
    let two = FakeNode::start(2).await;
    let mut client = CoordinatorClient::new(members(&[&one, &two]));
    let need = || vec![v1::ShareNeed::default()];
    client.request_quotas(need()).await.expect_err("group 0 has no leader");
    let granted = |term, places| v1::ShareReply {
        dealer: true,
        term,
        valid_ms: 3_000,
        shares: vec![v1::Share { places, ..v1::Share::default() }],
        ..v1::ShareReply::default()
    };
    // The first node redirects the client to the quota coordinator.
    let elsewhere =
        |node: &FakeNode| v1::ShareReply { dealer_address: node.address.to_string(), ..v1::ShareReply::default() };
    one.set_quota_reply(elsewhere(&two));
    two.set_quota_reply(granted(4, 7));
    for _ in 0..2 {
        let answer = client.request_quotas(need()).await.unwrap();
        assert_eq!(answer.shares[0].places, 7);
        assert!(answer.asked <= Instant::now());
    }
    // The coordinator moves. A grant from an older term is then refused.
    two.set_quota_reply(elsewhere(&one));
    one.set_quota_reply(granted(5, 3));
    assert_eq!(client.request_quotas(need()).await.unwrap().shares[0].places, 3);
    one.set_quota_reply(granted(4, 9));
    client.request_quotas(need()).await.expect_err("an old term");
    // A reply with the wrong number of quotas is an error.
    one.set_quota_reply(v1::ShareReply { shares: Vec::new(), ..granted(6, 9) });
    two.set_quota_reply(elsewhere(&one));
    client.request_quotas(need()).await.expect_err("a share per need");
}

#[tokio::test]
async fn before_the_first_policy_there_is_none_and_no_node_takes_it_back() {
    let one = FakeNode::start(1).await;
    let two = FakeNode::start(2).await;
    let mut policy =
        PolicyWatch::start("relay-1", members(&[&one, &two]), &TaskTracker::new(), CancellationToken::new()).policy;
    // Both nodes send revision 0, which means that no policy has been applied.
    tokio::time::sleep(Duration::from_millis(300)).await;
    assert!(policy.borrow_and_update().is_none());
    one.has_policy(7);
    timeout(TIMEOUT, policy.changed()).await.unwrap().unwrap();
    let in_force = |policy: &tokio::sync::watch::Receiver<_>| {
        let now = policy.borrow();
        let now: &std::sync::Arc<sealane_policy::PolicySnapshot> = Option::as_ref(&now).unwrap();
        now.revision()
    };
    assert_eq!(in_force(&policy), 7);
    timeout(TIMEOUT, one.is_confirmed(7)).await.unwrap();
    policy.mark_unchanged();
    // Older revisions are ignored.
    one.has_policy(0);
    one.has_policy(6);
    tokio::time::sleep(Duration::from_millis(300)).await;
    assert!(!policy.has_changed().unwrap());
    one.has_policy(8);
    timeout(TIMEOUT, policy.changed()).await.unwrap().unwrap();
    assert_eq!(in_force(&policy), 8);
}

#[tokio::test]
async fn a_policy_that_comes_in_pieces_is_in_force_as_a_whole() {
    let node = FakeNode::start(1).await;
    let document = |name: &str| v1::Document {
        kind: Some(v1::document::Kind::Domain(v1::DomainDocument {
            name: name.to_owned(),
            recipients: vec!["r".repeat(64); 20_000],
            ..Default::default()
        })),
    };
    let names = ["a.example", "b.example", "c.example"];
    node.has_set(v1::PolicySet { revision: 3, documents: names.iter().map(|name| document(name)).collect() });
    let mut policy =
        PolicyWatch::start("relay-1", members(&[&node]), &TaskTracker::new(), CancellationToken::new()).policy;
    let policy = timeout(TIMEOUT, policy.wait_for(Option::is_some)).await;
    let policy = policy.unwrap().unwrap().clone().unwrap();
    assert_eq!(policy.revision(), 3);
    for name in names {
        let name = sealane_types::DomainName::parse(name).unwrap();
        assert!(policy.domains().serves(&name), "{name}");
    }
}
