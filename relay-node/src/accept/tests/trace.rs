//! Tests that the stored trace record covers the whole message, however it arrives.
use super::*;
use sealane_evidence::{Covered, Keys, SigningKey, Status, StoredField, verify};

const HEADER: &str = "From: alice@served.example\r\nSubject: x\r\n\r\n";

fn key() -> Arc<SigningKey> {
    Arc::new(SigningKey::new("mail.example/trace", &[1; 32]).unwrap())
}

/// Accepts a message whose client pauses between `parts`, and asserts that the record covers all of
/// it. Returns the status of the field that is stored with it.
async fn accepted(client: Arc<Client>, parts: &[&str]) -> Status {
    let fixture = flow::start(Vec::new()).await;
    let mut transaction = fixture.data(client, "bob@served.example").await;
    for (index, part) in parts.iter().enumerate() {
        if index > 0 {
            transaction.release_memory().await;
        }
        write(&mut transaction, (*part).to_owned()).await;
    }
    assert_eq!(finish(transaction).await, 250);
    let (enqueue, stored) = fixture.kept.lock().unwrap().pop().unwrap();
    assert!(stored.ends_with(parts.concat().as_bytes()));
    let record = enqueue.entry.unwrap().relay_trace.unwrap();
    let below = &stored[StoredField::find(&stored).unwrap().range().end..];
    assert_eq!(Covered::from_record(&record), Some(Covered::new(below, true)));
    verify(&stored, &Keys::from(key().public().clone())).status()
}

#[tokio::test]
async fn a_message_that_travels_with_its_envelope_is_stored_with_its_final_field() {
    for client in [mx_client(), submitter()] {
        let message = format!("{HEADER}{}", lines(1500 << 10));
        assert_eq!(accepted(client, &[&message]).await, Status::Verified);
    }
}

#[tokio::test]
async fn the_record_covers_a_message_that_left_in_pieces() {
    let large = format!("{HEADER}{}", lines(3500 << 10));
    let begun = format!("{HEADER}{}", lines(40 << 10));
    let long_header = format!("{}X-Cut: a", "X-Padding: of a slow client\r\n".repeat(2000));
    let rest = format!("\r\nContent-Disposition: inline\r\n{HEADER}text\r\n");
    for parts in [&[large.as_str()][..], &[&begun, &begun, "the end\r\n"], &[&begun, ""], &[&long_header, &rest]] {
        assert_eq!(accepted(submitter(), parts).await, Status::Partial);
    }
}

async fn without_key() -> (Fixture, watch::Sender<Option<Arc<SigningKey>>>) {
    let (sender, receiver) = watch::channel(None);
    let fixture = Fixture::with(Vec::new(), |services| services.trace_key = receiver).await;
    (fixture, sender)
}

#[tokio::test]
async fn mail_that_comes_before_the_trace_key_waits_for_it() {
    let (fixture, sender) = without_key().await;
    let mut begun = Box::pin(fixture.data(submitter(), "bob@served.example"));
    assert!(futures_util::FutureExt::now_or_never(&mut begun).is_none());
    sender.send_replace(Some(key()));
    let mut transaction = begun.await;
    write(&mut transaction, HEADER).await;
    assert_eq!(finish(transaction).await, 250);
    let (enqueue, _) = fixture.kept.lock().unwrap().pop().unwrap();
    assert!(enqueue.entry.unwrap().relay_trace.is_some());
}

#[tokio::test]
async fn a_cluster_without_a_trace_key_delays_mail_only_once() {
    let (fixture, _sender) = without_key().await;
    tokio::time::pause();
    for expected_seconds in [6, 0] {
        let start = tokio::time::Instant::now();
        let _transaction = fixture.mail(submitter()).await;
        assert_eq!(start.elapsed().as_secs(), expected_seconds);
    }
}
