//! The delivery of a certified offer that its domain accepts automatically.
//!
//! The acceptance is queued before the delivery is reported. If the relay dies in between, the
//! offer is delivered again and accepted then. While the relay lives, the offer must not be
//! delivered twice, so the report waits only as long as the lease is being renewed.
use super::{DeliveryEngine, Ended};
use crate::{
    delivery::report::ledger::Ledger,
    letters::certified::Acceptance,
    queue::lease::{ControlPlane, HopFailure, Lease, LeaseClock, OutcomeKind, RecipientOutcome},
};
use sealane_runtime::panics::{Scope, contain};
use std::{pin::pin, time::Duration};
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

impl<C: ControlPlane> DeliveryEngine<C> {
    /// Makes an attempt. Also returns the acceptance that is owed, if it delivered an offer.
    pub(crate) async fn attempt_with_acceptance(
        &self,
        lease: &Lease,
        clock: &LeaseClock,
        ledger: &Ledger,
    ) -> Result<(Vec<RecipientOutcome>, Option<Box<Acceptance>>), Ended> {
        let mut acceptance = None;
        if lease.is_certified() {
            let policy = self.current_policy().await?;
            match Box::pin(self.certifier.acceptance(&self.control, lease, &policy)).await {
                Ok(signed) => acceptance = signed.map(Box::new),
                Err(e) => {
                    let failure = HopFailure::own((4, 3, 0), format!("certified: {e:#}"));
                    return Ok((failure.for_all(&lease.envelope), None));
                }
            }
        }
        let outcomes = self.attempt(lease, clock, ledger).await?;
        let delivered = outcomes.iter().any(|o| o.kind == OutcomeKind::Delivered);
        Ok((outcomes, acceptance.filter(|_| delivered)))
    }

    /// Queues the acceptance and reports the outcomes. `renewals` keeps the lease meanwhile.
    pub(super) async fn accept_and_report(
        &self,
        lease: &Lease,
        clock: &LeaseClock,
        ledger: &Ledger,
        renewals: impl Future<Output = Ended>,
        recipients: Vec<RecipientOutcome>,
        acceptance: &Acceptance,
    ) {
        let report = self.account(lease, recipients);
        let queue = async {
            // Contain a panic here, because the delivery outcomes must be reported even if the
            // acceptance fails.
            let queueing = pin!(self.certifier.queue_acceptance(acceptance));
            let _ = contain(Scope::Delivery, queueing).await;
        };
        let urgent = report_is_urgent(clock, lease.length, renewals, &self.stopping);
        let report = async {
            ledger.note_reported(&report.recipients);
            self.control.report(report).await;
        };
        queue_then_report(queue, urgent, report).await;
    }
}

/// Runs `renewals` until the report cannot wait any longer: the relay stops, or a renewal has
/// failed. Renewals come every third of the lease's `length`, so more than half of it is left while
/// they succeed.
async fn report_is_urgent(clock: &LeaseClock, length: Duration, renewals: impl Future, stopping: &CancellationToken) {
    let half_over = async {
        while clock.holds(length / 2) {
            sleep(clock.remaining().saturating_sub(length / 2)).await;
        }
    };
    tokio::select! {
        () = half_over => {}
        _ = renewals => {}
        () = stopping.cancelled() => {}
    }
}

/// Runs `report` after `queue`, or as soon as `urgent` completes. `queue` runs to its end anyway.
async fn queue_then_report(
    queue: impl Future<Output = ()>,
    urgent: impl Future<Output = ()>,
    report: impl Future<Output = ()>,
) {
    let mut queue = pin!(queue);
    let queued = tokio::select! {
        biased;
        () = &mut queue => true,
        () = urgent => false,
    };
    report.await;
    if !queued {
        queue.await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::cell::RefCell;
    use tokio::time::Instant;

    const LEASE: Duration = Duration::from_secs(60);

    /// What happens at which second of paused time, if the acceptance takes 200 seconds to queue
    /// and only the first `renewed` renewals succeed.
    async fn events(renewed: u32, stopping: &CancellationToken) -> Vec<(&'static str, u64)> {
        let began = Instant::now();
        let clock = LeaseClock::new(began, LEASE);
        let events = RefCell::new(Vec::new());
        let note = |what| events.borrow_mut().push((what, began.elapsed().as_secs()));
        let renewals = async {
            for _ in 0..renewed {
                sleep(LEASE / 3).await;
                clock.renewed(Instant::now(), LEASE);
            }
            std::future::pending::<()>().await;
        };
        let queue = async {
            sleep(Duration::from_secs(200)).await;
            note("queued");
        };
        let report = async {
            assert!(clock.holds(LEASE / 3), "the lease has not lapsed");
            note("reported");
        };
        let urgent = report_is_urgent(&clock, LEASE, renewals, stopping);
        queue_then_report(queue, urgent, report).await;
        events.take()
    }

    #[tokio::test(start_paused = true)]
    async fn the_report_waits_for_the_acceptance_while_the_lease_is_renewed() {
        let events = events(u32::MAX, &CancellationToken::new()).await;
        assert_eq!(events, [("queued", 200), ("reported", 200)]);
    }

    #[tokio::test(start_paused = true)]
    async fn when_renewals_fail_the_report_goes_first_and_the_acceptance_is_still_queued() {
        let events = events(2, &CancellationToken::new()).await;
        assert_eq!(events, [("reported", 70), ("queued", 200)]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_relay_that_stops_reports_at_once() {
        let stopping = CancellationToken::new();
        stopping.cancel();
        let events = events(u32::MAX, &stopping).await;
        assert_eq!(events, [("reported", 0), ("queued", 200)]);
    }
}
