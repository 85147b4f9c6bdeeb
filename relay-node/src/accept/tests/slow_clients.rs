//! A slow client under a Content rule does not keep memory from others.
use super::*;
use futures_util::FutureExt;
use tokio::time;

const TO: &str = "bob@served.example";
const HEADER: &str = "From: alice@served.example\r\n\r\n";

/// Starts a relay that stages all mail whole, and a message of which `bytes` have arrived.
async fn staged(bytes: usize) -> (Fixture, Transaction) {
    let fixture = Fixture::start(vec![tagging_rule()]).await;
    let mut transaction = fixture.data(mx_client(), TO).await;
    write(&mut transaction, HEADER).await;
    write(&mut transaction, lines(bytes)).await;
    (fixture, transaction)
}

/// Returns a message that is too large to be staged without quota.
fn needing_quota() -> String {
    format!("{HEADER}{}", lines(512 << 10))
}

async fn skip(duration: Duration) {
    time::pause();
    time::advance(duration).await;
    time::resume();
}

/// Sends one line a second, for ten seconds.
async fn trickle(transaction: &mut Transaction) {
    for _ in 0..10 {
        skip(Duration::from_secs(1)).await;
        write(transaction, lines(64)).await;
    }
}

#[tokio::test]
async fn a_slow_message_of_42_mib_leaves_room_for_others() {
    let (fixture, mut slow) = staged(42 << 20).await;
    trickle(&mut slow).await;
    let mut other = fixture.data(mx_client(), TO).await;
    write(&mut other, needing_quota()).await;
    assert_eq!(finish(other).await, 250);
}

#[tokio::test]
async fn a_slow_message_is_deferred_only_when_another_lacks_its_memory() {
    let (fixture, mut slow) = staged(60 << 20).await;
    trickle(&mut slow).await;
    let in_use = fixture.acceptor.metrics.body_bytes();
    assert!(in_use.get() > 60 << 20, "it stays while it is alone");

    let mut other = fixture.data(mx_client(), TO).await;
    let mut writing = Box::pin(write(&mut other, needing_quota()));
    assert!(writing.as_mut().now_or_never().is_none());
    trickle(&mut slow).await;
    writing.await;
    assert_eq!(finish(other).await, 250);
    assert_eq!(finish(slow).await, 452);
    assert_eq!(in_use.get(), 0);
}

#[tokio::test]
async fn a_silent_client_gives_way_too() {
    let (fixture, mut silent) = staged(60 << 20).await;
    let mut other = fixture.data(mx_client(), TO).await;
    let mut writing = Box::pin(write(&mut other, needing_quota()));
    assert!(writing.as_mut().now_or_never().is_none());
    skip(silent.release_timeout().unwrap()).await;
    silent.release_memory().await;
    writing.await;
    assert_eq!(finish(other).await, 250);
    assert_eq!(finish(silent).await, 452);
}
