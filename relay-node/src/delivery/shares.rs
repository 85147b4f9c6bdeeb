//! Keeps this relay's shares: asks at once for what is missing, renews the rest every second.
use super::{
    DeliveryMetrics,
    places::{Places, Scope},
    pool::Pool,
};
use sealane_client::ShareClient;
use sealane_shares::RENEW_MS;
use std::{sync::Arc, time::Duration};
use tokio::time::{Instant, sleep, sleep_until};
use tokio_util::sync::CancellationToken;

/// Between questions that name every destination.
const RENEWAL: Duration = Duration::from_millis(RENEW_MS);
/// Between questions when something is missing, or nobody answered.
const WANTING: Duration = Duration::from_millis(200);
/// Needs that come up together are asked together.
const TOGETHER: Duration = Duration::from_millis(20);

/// When the dealer is asked, and about which destinations.
#[derive(Debug)]
struct Schedule {
    /// From then on questions name every destination, until one is answered.
    renewal: Instant,
    /// The next question comes then at the latest.
    next: Instant,
}

impl Schedule {
    fn new(now: Instant) -> Self {
        Self {
            renewal: now,
            next: now,
        }
    }

    fn scope(&self, now: Instant) -> Scope {
        if now < self.renewal {
            Scope::Urgent
        } else {
            Scope::All
        }
    }

    /// `wanting`: something is still missing.
    fn answered(&mut self, scope: Scope, wanting: bool, now: Instant) {
        if scope == Scope::All {
            self.renewal = now + RENEWAL;
        }
        let pause = if wanting { WANTING } else { RENEWAL };
        self.next = self.renewal.min(now + pause);
    }

    /// There may be a new dealer, which has to hear of all that is held.
    fn unanswered(&mut self, now: Instant) {
        self.renewal = now;
        self.next = now + WANTING;
    }
}

/// Runs until `stop`; then says what is still held, so that the rest is free at once.
pub(crate) async fn keep(
    places: Places,
    pool: Arc<Pool>,
    mut client: ShareClient,
    metrics: DeliveryMetrics,
    stop: CancellationToken,
) {
    let mut schedule = Schedule::new(Instant::now());
    loop {
        let stopped = tokio::select! {
            () = stop.cancelled() => true,
            () = places.asked() => false,
            () = sleep_until(schedule.next) => false,
        };
        let scope = if stopped {
            Scope::All
        } else {
            schedule.scope(Instant::now())
        };
        let question = places.question(scope);
        if question.is_empty() {
            schedule.answered(scope, false, Instant::now());
        } else {
            match client.deal(question.needs()).await {
                Ok(dealt) => {
                    metrics.asked(true);
                    let wanting = places.answered(&question, &dealt);
                    schedule.answered(scope, wanting, Instant::now());
                }
                Err(error) => {
                    metrics.asked(false);
                    schedule.unanswered(Instant::now());
                    tracing::debug!(error = %format!("{error:#}"), "no shares dealt");
                }
            }
            // Less may be held than is open now.
            if !places.excess().is_empty() {
                pool.wake();
            }
        }
        if stopped {
            return;
        }
        sleep(TOGETHER).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A schedule whose shares were renewed just now.
    fn renewed() -> (Schedule, Instant) {
        let now = Instant::now();
        let mut schedule = Schedule::new(now);
        schedule.answered(Scope::All, false, now);
        (schedule, now)
    }

    #[test]
    fn urgent_questions_do_not_put_the_renewal_off() {
        let (mut schedule, start) = renewed();
        schedule.answered(Scope::Urgent, true, start);
        assert_eq!(schedule.next, start + WANTING);
        let late = start + RENEWAL - TOGETHER;
        for wanting in [true, false] {
            assert_eq!(schedule.scope(late), Scope::Urgent);
            schedule.answered(Scope::Urgent, wanting, late);
            assert_eq!(schedule.next, start + RENEWAL);
        }
        assert_eq!(schedule.scope(schedule.next), Scope::All);
    }

    #[test]
    fn a_question_without_an_answer_is_followed_by_a_pause_and_a_renewal() {
        let (mut schedule, start) = renewed();
        schedule.unanswered(start);
        assert_eq!(schedule.next, start + WANTING);
        assert_eq!(schedule.scope(schedule.next), Scope::All);
    }
}
