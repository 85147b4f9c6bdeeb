//! Tests of which messages are signed with DKIM while they are accepted.
use super::*;
use sealane_dkim::{Algorithm, Key};
use sealane_types::MessageId;

/// Accepts a message of about `bytes` from alice's address, whose domain has the key `pem`. Returns
/// whether signatures are cached with it.
async fn is_signed(client: Arc<Client>, pem: &str, bytes: usize) -> bool {
    let keys = Kind::DkimKey(v1::DkimKeyDocument {
        name: "served.example".into(),
        subdomains: false,
        keys: vec![v1::DkimKey {
            selector: "s1".into(),
            private_key: pem.into(),
            ..Default::default()
        }],
    });
    let fixture = Fixture::start(vec![keys]).await;
    let mut transaction = fixture.data(client, "bob@served.example").await;
    let content = format!("From: alice@served.example\r\n\r\n{}", lines(bytes));
    write(&mut transaction, content).await;
    assert_eq!(finish(transaction).await, 250);
    let (enqueue, stored) = fixture.kept.lock().unwrap().pop().unwrap();
    assert!(!String::from_utf8_lossy(&stored).contains("DKIM-Signature:"));
    let id = MessageId::from_slice(&enqueue.id).unwrap();
    let cache = &fixture.acceptor.queue.handover.kept;
    cache.signatures(id).is_some()
}

#[tokio::test]
async fn only_a_small_submission_is_signed_before_the_reply() {
    let pem = Key::generate(Algorithm::Ed25519).unwrap().to_pem().unwrap();
    assert!(Box::pin(is_signed(submitter(), &pem, 16 << 10)).await);
    assert!(!Box::pin(is_signed(submitter(), &pem, 300 << 10)).await);
    assert!(!Box::pin(is_signed(mx_client(), &pem, 16 << 10)).await);
}

#[tokio::test]
async fn a_message_is_accepted_although_its_key_is_unusable() {
    assert!(!Box::pin(is_signed(submitter(), "", 16 << 10)).await);
}
