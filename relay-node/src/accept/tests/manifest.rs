//! Tests of what the entry record keeps of a message's subject and attachments.
use super::*;

/// Accepts a message with an attached text of about `bytes`, and returns its manifest.
async fn manifest(to: &str, bytes: usize) -> Option<Box<v1::Manifest>> {
    let domain =
        Kind::Domain(v1::DomainDocument { name: "law.example".into(), proof_manifest: true, ..Default::default() });
    let fixture = Fixture::start(vec![domain]).await;
    let mut transaction = fixture.data(mx_client(), to).await;
    let header = "Subject: Notice\r\nContent-Type: text/plain; name=notice.txt\r\n\r\n";
    write(&mut transaction, format!("{header}{}", lines(bytes))).await;
    assert_eq!(finish(transaction).await, 250);
    let (enqueue, _) = fixture.kept.lock().unwrap().pop().unwrap();
    enqueue.entry.unwrap().manifest
}

#[tokio::test]
async fn only_a_domain_that_asks_for_it_gets_a_manifest() {
    assert_eq!(manifest("bob@served.example", 64).await, None);
    let kept = manifest("bob@law.example", 64).await.unwrap();
    assert_eq!((kept.subject.as_str(), kept.incomplete), ("Notice", false));
    let file = &kept.attachments[0];
    assert_eq!((file.name.as_str(), file.size), ("notice.txt", 64));
}

#[tokio::test]
async fn a_message_that_does_not_fit_in_memory_is_accepted_with_its_subject_only() {
    let kept = manifest("bob@law.example", 17 << 20).await.unwrap();
    assert_eq!((kept.subject.as_str(), kept.incomplete), ("Notice", true));
    assert!(kept.attachments.is_empty());
}
