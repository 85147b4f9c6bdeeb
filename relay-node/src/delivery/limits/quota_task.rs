//! The quota task. It requests missing connection slots and rate tokens from the quota coordinator
//! at once, and renews all quotas every second. A relay whose requests keep failing leaves delivery
//! to the others until one succeeds.
use super::slots::{Scope, SlotTable};
use crate::delivery::{DeliveryMetrics, send::pool::Pool};
use sealane_client::{CoordinatorClient, DeliverClient};
use sealane_quota::RENEW_MS;
use std::{sync::Arc, time::Duration};
use tokio::time::{Instant, sleep, sleep_until};
use tokio_util::sync::CancellationToken;

/// The interval between requests that renew the quotas of all destinations.
const RENEWAL_INTERVAL: Duration = Duration::from_millis(RENEW_MS);
/// The interval between requests while demand is unmet, or after a request has failed.
const RETRY_INTERVAL: Duration = Duration::from_millis(200);
/// The minimum pause between requests, which batches needs that arise close together.
const MIN_REQUEST_INTERVAL: Duration = Duration::from_millis(20);

/// The schedule of requests to the quota coordinator.
#[derive(Debug)]
struct Schedule {
    /// When the next full renewal is due. From then on, requests cover all destinations until one
    /// is answered.
    renewal: Instant,
    /// The latest time for the next request.
    next: Instant,
}

impl Schedule {
    fn new(now: Instant) -> Self {
        Self { renewal: now, next: now }
    }

    fn scope(&self, now: Instant) -> Scope {
        if now < self.renewal { Scope::Urgent } else { Scope::All }
    }

    /// Schedules the next request after a successful one. `wanting` is true if demand is still
    /// unmet.
    fn answered(&mut self, scope: Scope, wanting: bool, now: Instant) {
        if scope == Scope::All {
            self.renewal = now + RENEWAL_INTERVAL;
        }
        let pause = if wanting { RETRY_INTERVAL } else { RENEWAL_INTERVAL };
        self.next = self.renewal.min(now + pause);
    }

    /// Schedules a full renewal after a failed request, because a new quota coordinator must learn
    /// of everything that we hold.
    fn unanswered(&mut self, now: Instant) {
        self.renewal = now;
        self.next = now + RETRY_INTERVAL;
    }
}

/// Runs the quota task until `stop`. A last request then reports what is still in use, so that the
/// rest is freed at once.
pub(crate) async fn run(
    slots: SlotTable,
    pool: Arc<Pool>,
    mut client: CoordinatorClient,
    leases: DeliverClient,
    metrics: DeliveryMetrics,
    stop: CancellationToken,
) {
    let mut schedule = Schedule::new(Instant::now());
    loop {
        let stopped = tokio::select! {
            () = stop.cancelled() => true,
            () = slots.asked() => false,
            () = sleep_until(schedule.next) => false,
        };
        let scope = if stopped { Scope::All } else { schedule.scope(Instant::now()) };
        let request = slots.request(scope);
        // After a failure even an empty request is sent, to learn when the coordinator is back.
        if request.is_empty() && !client.is_failing() {
            schedule.answered(scope, false, Instant::now());
        } else {
            match client.request_quotas(request.needs()).await {
                Ok(granted) => {
                    metrics.asked(true);
                    let wanting = slots.answered(&request, &granted);
                    schedule.answered(scope, wanting, Instant::now());
                }
                Err(error) => {
                    metrics.asked(false);
                    schedule.unanswered(Instant::now());
                    tracing::debug!(error = %format!("{error:#}"), "the quota request failed");
                }
            }
            // The quota may have shrunk below the number of open connections, so have the pool
            // close the excess.
            if !slots.excess().is_empty() {
                pool.wake();
            }
        }
        if stopped {
            return;
        }
        let is_cut_off = client.is_cut_off();
        if slots.set_cut_off(is_cut_off) {
            leases.set_suspended(is_cut_off);
            if is_cut_off {
                tracing::warn!(
                    "no connection slots: the leader of group 0 cannot be reached, so this relay delivers nothing"
                );
            } else {
                tracing::info!("connection slots are granted again");
            }
        }
        sleep(MIN_REQUEST_INTERVAL).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns a schedule whose quotas were renewed just now.
    fn renewed() -> (Schedule, Instant) {
        let now = Instant::now();
        let mut schedule = Schedule::new(now);
        schedule.answered(Scope::All, false, now);
        (schedule, now)
    }

    #[test]
    fn urgent_requests_do_not_postpone_the_renewal() {
        let (mut schedule, start) = renewed();
        schedule.answered(Scope::Urgent, true, start);
        assert_eq!(schedule.next, start + RETRY_INTERVAL);
        let late = start + RENEWAL_INTERVAL - MIN_REQUEST_INTERVAL;
        for wanting in [true, false] {
            assert_eq!(schedule.scope(late), Scope::Urgent);
            schedule.answered(Scope::Urgent, wanting, late);
            assert_eq!(schedule.next, start + RENEWAL_INTERVAL);
        }
        assert_eq!(schedule.scope(schedule.next), Scope::All);
    }

    #[test]
    fn a_failed_request_is_followed_by_a_pause_and_a_renewal() {
        let (mut schedule, start) = renewed();
        schedule.unanswered(start);
        assert_eq!(schedule.next, start + RETRY_INTERVAL);
        assert_eq!(schedule.scope(schedule.next), Scope::All);
    }
}
