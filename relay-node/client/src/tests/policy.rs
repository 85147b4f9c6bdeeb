//! Tests of a relay whose nodes have different revisions of the policy.
use super::*;
use crate::AnyNode;
use sealane_wire::v1::policy_client::PolicyClient;

/// Longer than a relay may fail to fetch a revision.
const DEFERRAL_TIMEOUT: Duration = Duration::from_secs(40);

async fn node_at(id: u64, revision: u64) -> FakeNode {
    let node = FakeNode::start(id).await;
    node.has_policy(revision);
    node.reports(revision);
    node
}

fn watch(members: Members) -> PolicyWatch {
    PolicyWatch::start("relay-1", members, &TaskTracker::new(), CancellationToken::new())
}

async fn next_revision(watch: &mut PolicyWatch) -> u64 {
    timeout(Duration::from_secs(15), watch.policy.changed()).await.unwrap().unwrap();
    watch.policy.borrow_and_update().as_ref().unwrap().revision()
}

#[tokio::test]
async fn a_relay_starts_with_the_latest_revision_and_leaves_a_node_that_falls_behind() {
    let one = node_at(1, 7).await;
    let two = node_at(2, 8).await;
    let members = members(&[&two, &one]);
    let nodes = AnyNode::new(members.clone());
    let read = async || {
        let call = |channel| async { PolicyClient::new(channel).confirm(v1::PolicyConfirmation::default()).await };
        nodes.ask(TIMEOUT, call).await.unwrap().revision
    };
    assert_eq!(next_revision(&mut watch(super::members(&[&one, &two]))).await, 8);
    let mut watch = watch(members);
    assert_eq!((next_revision(&mut watch).await, read().await), (8, 8));
    one.has_policy(9);
    one.reports(9);
    assert_eq!((next_revision(&mut watch).await, read().await), (9, 9), "other reads leave the node too");
}

#[tokio::test]
async fn a_revision_that_does_not_arrive_stops_mail_and_one_that_cannot_be_parsed_does_not() {
    let node = node_at(1, 7).await;
    node.lead(&[(1, 1)]);
    let mut watch = watch(members(&[&node]));
    assert_eq!(next_revision(&mut watch).await, 7);
    let submit = client(&[&node]).await;
    let tasks = TaskTracker::new();
    let deliver = DeliverClient::start("relay-1", members(&[&node]), submit, 5, &tasks, CancellationToken::new());
    tasks.spawn(deliver.suspend_while(watch.is_outdated.clone()));
    assert_eq!(node.receive().await, Received::Credit(5));

    node.reports(8);
    let began = Instant::now();
    timeout(DEFERRAL_TIMEOUT, watch.is_outdated.wait_for(|is| *is)).await.unwrap().unwrap();
    assert!(began.elapsed() >= Duration::from_secs(15));
    assert_eq!(node.receive().await, Received::Credit(0));

    node.has_set(v1::PolicySet { revision: 8, documents: vec![v1::Document::default()] });
    timeout(TIMEOUT, watch.is_outdated.wait_for(|is| !is)).await.unwrap().unwrap();
    assert_eq!([node.receive().await, node.receive().await], [Received::Credit(0), Received::Credit(5)]);
    assert!(!watch.policy.has_changed().unwrap());
}
