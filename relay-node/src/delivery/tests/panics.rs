//! Tests that an attempt which panics defers only the recipients that were not delivered to.
use super::{
    BOB,
    bench::{Setup, lease, pieces},
    status, valid,
};
use crate::{
    delivery::report::ledger::Ledger,
    queue::lease::{Body, HopFailure, OutcomeKind, RecipientOutcome},
};
use sealane_test_kit::smtp::{FakeServer, Script, StartTls};
use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering},
};

const AL: &str = "al@dest.example";

/// Returns a body factory that panics on its call with the index `fetch`.
fn panicking_at(fetch: usize) -> Arc<dyn Fn() -> Body + Send + Sync> {
    let body = pieces(vec![b"Subject: x\r\n\r\nhello\r\n"]);
    let fetches = AtomicUsize::new(0);
    Arc::new(move || {
        assert_ne!(fetches.fetch_add(1, Ordering::Relaxed), fetch);
        body()
    })
}

fn kinds(outcomes: &[RecipientOutcome]) -> Vec<(u32, OutcomeKind)> {
    outcomes.iter().map(|o| (o.number, o.kind)).collect()
}

#[tokio::test]
async fn a_panic_defers_the_message_and_frees_the_only_connection_slot() {
    let (authority, certificate) = valid();
    let server = FakeServer::start(Script::good(StartTls::Good(certificate))).await;
    let bench = Setup { body: panicking_at(0), slots: 1, ..Setup::route_to(server.address, &authority.roots) }.build();
    let outcomes = bench.deliver(lease(&[BOB])).await;
    assert_eq!(kinds(&outcomes), [(0, OutcomeKind::Deferred)]);
    assert_eq!(status(&outcomes[0]), "4.3.0");
    assert!(outcomes[0].reply.text.starts_with("internal error"));
    let credits = bench.engine.options.credits() as usize;
    assert_eq!(bench.engine.running.available_permits(), credits);

    let outcomes = bench.deliver(lease(&[BOB])).await;
    assert_eq!(kinds(&outcomes), [(0, OutcomeKind::Delivered)]);
}

#[tokio::test]
async fn a_panic_in_the_second_transaction_leaves_the_first_delivered() {
    let (authority, certificate) = valid();
    let server = FakeServer::start(Script { at_most: 1, ..Script::good(StartTls::Good(certificate)) }).await;
    let bench = Setup { body: panicking_at(1), ..Setup::route_to(server.address, &authority.roots) }.build();
    let outcomes = bench.deliver(lease(&[BOB, AL])).await;
    let expected = [(0, OutcomeKind::Delivered), (1, OutcomeKind::Deferred)];
    assert_eq!(kinds(&outcomes), expected);
    assert!(outcomes[1].reply.text.starts_with("internal error"));
}

#[test]
fn a_delivery_that_was_not_reported_before_the_panic_is_reported_after_it() {
    let lease = lease(&[BOB, AL, "cy@dest.example"]);
    let mut outcomes = HopFailure::own((4, 2, 0), "busy").for_all(&lease.envelope);
    outcomes[0].kind = OutcomeKind::Delivered;
    outcomes[1].kind = OutcomeKind::Delivered;
    let ledger = Ledger::default();
    ledger.note_delivered(&outcomes);
    ledger.note_reported(&outcomes[..1]);
    let expected = [(1, OutcomeKind::Delivered), (2, OutcomeKind::Deferred)];
    assert_eq!(kinds(&ledger.outcomes_after_panic(&lease)), expected);
}
