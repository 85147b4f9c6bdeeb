//! Tests of leases that are returned, lost or renewed during an attempt.
use super::{
    BOB,
    bench::{Setup, lease},
    valid,
};
use crate::queue::lease::{LeaseClock, OutcomeKind, Renewal};
use bytes::Bytes;
use futures_util::{StreamExt, stream};
use sealane_runtime::config::ConfigSpan;
use sealane_test_kit::smtp::{FakeServer, Script, StartTls};
use std::{sync::Arc, time::Duration};
use tokio::{
    sync::watch,
    time::{Instant, sleep},
};

#[tokio::test]
async fn a_relay_that_stops_gives_back_what_it_did_not_begin() {
    let (authority, certificate) = valid();
    let server = FakeServer::start(Script::good(StartTls::Good(certificate))).await;
    let bench = Setup::route_to(server.address, &authority.roots).build();
    bench.engine.stop();
    assert!(bench.deliver(lease(&[BOB])).await.is_empty());
    assert_eq!(*bench.control.given_back.lock().unwrap(), [lease(&[BOB]).key]);
    assert_eq!(server.seen(|s| s.connections), 0);
}

#[tokio::test]
async fn a_lease_that_gets_no_slot_in_time_is_returned() {
    let (authority, certificate) = valid();
    let server = FakeServer::start(Script::good(StartTls::Good(certificate))).await;
    let bench = Setup { slots: 0, ..Setup::route_to(server.address, &authority.roots) }.build();
    let mut short = lease(&[BOB]);
    short.length = Duration::from_millis(200);
    assert!(bench.deliver(short).await.is_empty());
    assert_eq!(bench.control.given_back.lock().unwrap().len(), 1);
    assert_eq!(server.seen(|s| s.connections), 0);
}

#[tokio::test]
async fn no_attempt_begins_while_as_many_outcomes_as_credits_are_not_recorded() {
    let (authority, certificate) = valid();
    let server = FakeServer::start(Script::good(StartTls::Good(certificate))).await;
    let bench = Setup::route_to(server.address, &authority.roots).build();
    let credits = bench.engine.options.credits() as usize;
    bench.control.unrecorded.send_replace(credits);
    let mut short = lease(&[BOB]);
    short.length = Duration::from_millis(200);
    // The clock runs longer than the attempt may wait, so only the unrecorded outcomes prevent the
    // delivery.
    let clock = LeaseClock::new(Instant::now(), Duration::from_secs(60));
    assert!(bench.deliver_within(short, clock).await.is_empty());
    assert_eq!(bench.control.given_back.lock().unwrap().len(), 1);
    assert_eq!(server.seen(|s| s.connections), 0);

    let recorded = async { bench.control.unrecorded.send_replace(credits - 1) };
    let (outcomes, _) = tokio::join!(biased; bench.deliver(lease(&[BOB])), recorded);
    assert_eq!(outcomes[0].kind, OutcomeKind::Delivered);
}

#[tokio::test]
async fn a_lost_lease_stops_before_the_dot_and_reports_nothing() {
    let (authority, certificate) = valid();
    let server = FakeServer::start(Script::good(StartTls::Good(certificate))).await;
    let clock = LeaseClock::new(Instant::now(), Duration::from_secs(60));
    let taken = clock.clone();
    let body = Arc::new(move || {
        let taken = taken.clone();
        let piece = Bytes::from_static(b"Subject: x\r\n\r\nhello\r\n");
        stream::once(async move {
            taken.lost();
            Ok(piece)
        })
        .boxed()
    });
    let bench = Setup { body, ..Setup::route_to(server.address, &authority.roots) }.build();
    assert!(bench.deliver_within(lease(&[BOB]), clock).await.is_empty());
    server.seen(|s| assert!(s.contents.iter().all(|c| !c.ends_with(b"\r\n.\r\n"))));
}

/// A lease that cannot be renewed is returned at once, so that the message need not wait for it to
/// expire. After the final dot, the outcome is reported instead.
#[tokio::test]
async fn a_lease_that_is_not_renewed_is_given_back_before_the_dot_and_kept_after_it() {
    let (authority, certificate) = valid();
    for dot_sent in [false, true] {
        let renewals = watch::Sender::new(0u64);
        let script =
            Script { dot_after: Some(renewals.subscribe()), ..Script::good(StartTls::Good(certificate.clone())) };
        let server = FakeServer::start(script).await;
        let mut setup = Setup { renewal: Renewal::Lost, ..Setup::route_to(server.address, &authority.roots) };
        if !dot_sent {
            setup.body = Arc::new(|| stream::pending().boxed());
        }
        setup.options.lease_margin = ConfigSpan(Duration::from_millis(1));
        let mut bench = setup.build();
        bench.engine.control.renewals = renewals;
        let mut message = lease(&[BOB]);
        // The first renewal comes after a third of the lease. Make that long enough for the final
        // dot to be sent first, even on a slow machine.
        message.length = Duration::from_secs(if dot_sent { 9 } else { 1 });
        let key = message.key;
        let clock = LeaseClock::new(Instant::now(), message.length * 60);
        let outcomes = bench.deliver_within(message, clock).await;
        let given_back = bench.control.given_back.lock().unwrap().clone();
        if dot_sent {
            assert_eq!(outcomes.len(), 1);
            assert_eq!(outcomes[0].kind, OutcomeKind::Delivered);
            assert!(given_back.is_empty());
        } else {
            assert!(outcomes.is_empty(), "{outcomes:?}");
            assert_eq!(given_back, [key]);
        }
    }
}

/// The lease lasts 300 ms, and the content is withheld until it has been renewed three times or has
/// expired.
#[tokio::test]
async fn a_lease_is_renewed_every_third_and_without_renewal_the_attempt_ends() {
    let (authority, certificate) = valid();
    let server = FakeServer::start(Script::good(StartTls::Good(certificate))).await;
    for (renewal, delivered) in
        [(Renewal::Renewed(Duration::from_secs(60)), true), (Renewal::Lost, false), (Renewal::Unknown, false)]
    {
        let mut message = lease(&[BOB]);
        message.content.size = 6;
        message.length = Duration::from_millis(300);
        let clock = LeaseClock::new(Instant::now() + Duration::from_secs(1), message.length);
        let renewals = watch::Sender::new(0u64);
        let watched = clock.clone();
        let count = renewals.subscribe();
        let body = Arc::new(move || {
            let watched = watched.clone();
            let mut count = count.clone();
            stream::once(async move {
                if delivered {
                    count.wait_for(|n| *n >= 3).await.unwrap();
                } else {
                    while !watched.remaining().is_zero() {
                        sleep(Duration::from_millis(5)).await;
                    }
                }
                Ok(Bytes::from_static(b"late\r\n"))
            })
            .boxed()
        });
        let mut setup = Setup { body, renewal, ..Setup::route_to(server.address, &authority.roots) };
        setup.options.lease_margin = ConfigSpan(Duration::from_millis(1));
        let mut bench = setup.build();
        bench.engine.control.renewals = renewals;
        let outcomes = bench.deliver_within(message, clock).await;
        assert_eq!(outcomes.len(), usize::from(delivered), "{renewal:?}");
    }
    assert_eq!(server.seen(|s| s.contents.iter().filter(|c| c.ends_with(b"\r\n.\r\n")).count()), 1);
}
