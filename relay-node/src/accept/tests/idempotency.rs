//! Idempotency keys of clients, and `deduplicate` on a Submitter.
use super::*;
use crate::accept::{IdempotencyKey, Refused};
use sealane_types::{MessageId, Reply};

const BOB: &str = "bob@elsewhere.example";
const MESSAGE: &str = "Message-ID: <1@served.example>\r\n\r\nHello\r\n";

async fn fixture() -> Fixture {
    let submitter = v1::SubmitterDocument {
        name: "shop".into(),
        networks: vec!["10.0.0.1/32".into()],
        senders: vec!["alice@served.example".into()],
        deduplicate: true,
        ..Default::default()
    };
    Fixture::start(vec![Kind::Submitter(submitter)]).await
}

/// The submitter that has `deduplicate`.
fn shop() -> Arc<Client> {
    Arc::new(Client { submitter: Some("shop".into()), ..Arc::into_inner(submitter()).unwrap() })
}

fn key(request: u8) -> IdempotencyKey {
    IdempotencyKey::explicit("alice", b"order-1", &[request; 32])
}

fn result(outcome: BodyOutcome) -> Result<MessageId, Reply> {
    match outcome {
        BodyOutcome::Durable(durable) => Ok(durable.id()),
        BodyOutcome::Reply(reply) => Err(reply),
        BodyOutcome::Unknown => panic!("the outcome is unknown"),
    }
}

async fn send(fixture: &Fixture, client: Arc<Client>, to: &str, content: &str) -> MessageId {
    let mut transaction = Box::pin(fixture.data(client, to)).await;
    write(&mut transaction, content.to_owned()).await;
    result(Box::pin(transaction.finish()).await).unwrap()
}

async fn request(fixture: &Fixture, key: IdempotencyKey, content: &str) -> Result<MessageId, Reply> {
    let mut transaction = fixture.mail(submitter()).await;
    transaction.set_idempotency_key(key);
    assert_eq!(rcpt(&mut transaction, BOB).await, Ok(()));
    transaction.data("ESMTPSA").await.unwrap();
    write(&mut transaction, content.to_owned()).await;
    result(Box::pin(transaction.finish()).await)
}

fn queued(fixture: &Fixture) -> usize {
    fixture.kept.lock().unwrap().len()
}

#[tokio::test]
async fn a_request_with_a_used_key_gets_the_first_id_or_a_conflict() {
    let fixture = fixture().await;
    let first = request(&fixture, key(1), MESSAGE).await.unwrap();
    let home = fixture.acceptor.queue.client.home_shard(key(1).home());
    assert_eq!(Some(first.shard()), home);
    assert_eq!(request(&fixture, key(1), MESSAGE).await, Ok(first));
    let conflict = Refused::key_conflict().reply;
    assert_eq!(request(&fixture, key(2), MESSAGE).await, Err(conflict));
    assert_eq!(queued(&fixture), 1);
}

#[tokio::test]
async fn a_retry_that_would_now_be_refused_gets_the_first_answer() {
    let fixture = fixture().await;
    let acceptor = &fixture.acceptor;
    let quota = Reply::new(452, (4, 2, 2), "Over quota");
    let refused_content = " begins with white space\r\n\r\n";
    let refusal = request(&fixture, key(1), refused_content).await.unwrap_err();
    assert!(refusal.code >= 500, "{refusal}");
    let unused = acceptor.recall(&key(1), quota.clone()).await;
    assert_eq!(result(unused), Err(quota.clone()));

    let first = request(&fixture, key(1), MESSAGE).await.unwrap();
    assert_eq!(request(&fixture, key(1), refused_content).await, Ok(first));
    let repeated = acceptor.recall(&key(1), quota.clone()).await;
    assert_eq!(result(repeated), Ok(first));
    let conflicting = acceptor.recall(&key(2), quota).await;
    assert_eq!(result(conflicting), Err(Refused::key_conflict().reply));
}

#[tokio::test]
async fn deduplicate_recognises_a_message_of_any_size() {
    let fixture = fixture().await;
    for (size, count) in [(0, 1), (3 << 19, 2), (3 << 20, 3)] {
        let content = format!("{MESSAGE}{}", lines(size));
        let first = send(&fixture, shop(), BOB, &content).await;
        assert_eq!(send(&fixture, shop(), BOB, &content).await, first);
        assert_eq!(queued(&fixture), count);
    }
}

#[tokio::test]
async fn deduplicate_drops_nothing_that_may_be_another_message() {
    let fixture = fixture().await;
    let without_id = "Subject: The disk is full\r\n\r\n";
    let longer = format!("{MESSAGE}again\r\n");
    let messages = [
        (shop(), BOB, MESSAGE),
        (shop(), "carol@elsewhere.example", MESSAGE),
        (shop(), BOB, longer.as_str()),
        (shop(), BOB, without_id),
        (shop(), BOB, without_id),
        (submitter(), BOB, MESSAGE),
        (submitter(), BOB, MESSAGE),
    ];
    for (before, (client, to, content)) in messages.into_iter().enumerate() {
        send(&fixture, client, to, content).await;
        assert_eq!(queued(&fixture), before + 1, "{to}: {content}");
    }
}
