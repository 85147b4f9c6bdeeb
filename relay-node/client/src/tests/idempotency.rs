//! Submissions with an idempotency key, and look-ups of one.
use super::*;
use crate::KeyStatus;

fn key(best_effort: bool) -> v1::IdempotencyKey {
    v1::IdempotencyKey { digest: vec![1; 16].into(), best_effort, ..Default::default() }
}

#[tokio::test]
async fn the_home_shard_does_not_depend_on_which_shards_have_a_leader() {
    let node = FakeNode::start(1).await;
    node.lead(&[(3, 1)]);
    let client = client(&[&node]).await;
    let homes = [0, 7, 8, u32::MAX].map(|hash| client.home_shard(hash));
    assert_eq!(homes, [1, 8, 1, 8].map(ShardId::new));
}

#[tokio::test]
async fn a_repetition_is_conclusive_even_while_an_abort_is_on_its_way() {
    let node = FakeNode::start(1).await;
    node.lead(&[(1, 1)]);
    let client = client(&[&node]).await;
    let id = fresh(shard(1));
    let first = fresh(shard(1));
    let key = key(false);
    let serve = async {
        assert_eq!(enqueue(&node).await, id);
        assert_eq!(abort(&node).await, id);
        node.answer_repeated(id, first);
    };
    let soon = deadline(Duration::from_millis(50));
    let submit = client.submit_with_key(submission(id), Some(&key), soon);
    let (outcome, ()) = tokio::join!(submit, serve);
    assert_eq!(outcome, Err(SubmitError::Repeated(first)));
}

#[tokio::test]
async fn an_older_leader_gets_only_messages_whose_key_it_may_ignore() {
    let node = FakeNode::start_older(1).await;
    node.lead(&[(1, 1)]);
    let client = client(&[&node]).await;
    let required = key(false);
    let best_effort = key(true);
    let soon = deadline(Duration::from_millis(50));
    let submit = client.submit_with_key(submission(fresh(shard(1))), Some(&required), soon);
    let outcome = submit.await;
    assert!(matches!(outcome, Err(SubmitError::Transient(_))), "{outcome:?}");
    let status = client.recall(shard(1), &required, deadline(TIMEOUT)).await;
    assert_eq!(status, Some(KeyStatus::Unused));

    let id = fresh(shard(1));
    let serve = async {
        assert_eq!(enqueue(&node).await, id, "the first frame that arrives");
        node.answer(id, Kind::Durable, 0);
    };
    let submit = client.submit_with_key(submission(id), Some(&best_effort), deadline(TIMEOUT));
    let (outcome, ()) = tokio::join!(submit, serve);
    assert_eq!(outcome.unwrap().id(), id);
}

#[tokio::test]
async fn a_look_up_follows_the_leader_and_gives_no_answer_without_one() {
    let old = FakeNode::start(1).await;
    let new = FakeNode::start(2).await;
    old.lead(&[(1, 1)]);
    let client = client(&[&old, &new]).await;
    let first = fresh(shard(1));
    let key = key(false);
    let serve = async {
        let Received::Recall(id) = old.receive().await else { panic!("not a look-up") };
        new.lead(&[(1, 2)]);
        assert_eq!(new.receive().await, Received::Recall(id));
        new.answer(id, Kind::Unknown, 0);
        assert_eq!(new.receive().await, Received::Recall(id));
        new.answer_repeated(id, first);
    };
    let (status, ()) = tokio::join!(client.recall(shard(1), &key, deadline(TIMEOUT)), serve);
    assert_eq!(status, Some(KeyStatus::Accepted(first)));

    let soon = Instant::now() + Duration::from_millis(20);
    assert_eq!(client.recall(shard(2), &key, soon).await, None);
}
