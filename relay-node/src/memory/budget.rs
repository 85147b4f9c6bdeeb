//! Memory budgets for message bodies in flight. Inbound and outbound mail have separate budgets, so
//! that neither waits for the other.
use prometheus_client::metrics::gauge::Gauge;
use std::{sync::Arc, time::Duration};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// The number of bytes that one semaphore permit represents.
const BYTES_PER_PERMIT: usize = 1024;

/// A memory budget that all connections of one direction share.
#[derive(Debug, Clone)]
pub(crate) struct BodyBudget {
    total: usize,
    units: Arc<Semaphore>,
    in_use: Gauge,
}

/// A reservation of memory from a budget. Dropping it releases the memory.
#[derive(Debug)]
pub(crate) struct Reservation {
    permit: OwnedSemaphorePermit,
    in_use: Gauge,
}

impl BodyBudget {
    pub(crate) fn new(bytes: u64, in_use: Gauge) -> Self {
        let total = (usize::try_from(bytes).unwrap_or(usize::MAX) / BYTES_PER_PERMIT)
            .min(Semaphore::MAX_PERMITS)
            .min(u32::MAX as usize);
        Self { total, units: Arc::new(Semaphore::new(total)), in_use }
    }

    /// Reserves `bytes` bytes, waiting at most `within`. Waiters are served in order. A request
    /// that exceeds the whole budget reserves the whole budget.
    pub(crate) async fn reserve(&self, bytes: usize, within: Duration) -> Option<Reservation> {
        let units = u32::try_from(bytes.div_ceil(BYTES_PER_PERMIT).min(self.total)).ok()?;
        if let Some(reservation) = self.try_reserve(bytes) {
            return Some(reservation);
        }
        let permit = tokio::time::timeout(within, self.units.clone().acquire_many_owned(units)).await.ok()?.ok()?;
        let reservation = Reservation { permit, in_use: self.in_use.clone() };
        reservation.in_use.inc_by(reservation.bytes());
        Some(reservation)
    }
}

impl BodyBudget {
    /// Returns the size of the budget, in bytes.
    pub(crate) fn size(&self) -> usize {
        self.total * BYTES_PER_PERMIT
    }

    /// Reserves memory like [`Self::reserve`], but returns `None` instead of waiting.
    pub(crate) fn try_reserve(&self, bytes: usize) -> Option<Reservation> {
        let units = u32::try_from(bytes.div_ceil(BYTES_PER_PERMIT).min(self.total)).ok()?;
        let permit = self.units.clone().try_acquire_many_owned(units).ok()?;
        let reservation = Reservation { permit, in_use: self.in_use.clone() };
        reservation.in_use.inc_by(reservation.bytes());
        Some(reservation)
    }
}

impl Reservation {
    fn bytes(&self) -> i64 {
        i64::try_from(self.size()).unwrap_or(i64::MAX)
    }

    /// Returns the size of the reservation, in bytes.
    pub(crate) fn size(&self) -> usize {
        self.permit.num_permits() * BYTES_PER_PERMIT
    }

    /// Shrinks the reservation to `bytes` bytes, and releases the rest.
    pub(crate) fn shrink_to(&mut self, bytes: usize) {
        let more = self.permit.num_permits().saturating_sub(bytes.div_ceil(BYTES_PER_PERMIT));
        let in_use = self.in_use.clone();
        let permit = self.permit.split(more);
        drop(permit.map(|permit| Reservation { permit, in_use }));
    }

    /// Adds this reservation to `total`, which may be empty so far.
    pub(crate) fn add_to(self, total: &mut Option<Reservation>) {
        match total {
            Some(total) => total.merge(self),
            None => *total = Some(self),
        }
    }

    /// Adds `other` to this reservation.
    pub(crate) fn merge(&mut self, mut other: Reservation) {
        // Move all permits out of `other`, so that its `Drop` does not decrease the gauge for them.
        if let Some(all) = other.permit.split(other.permit.num_permits()) {
            self.permit.merge(all);
        }
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.in_use.dec_by(self.bytes());
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_reservation_is_released_exactly_once() {
        let budget = BodyBudget::new(64 << 10, Gauge::default());
        let mut a = budget.reserve(16 << 10, Duration::ZERO).await.unwrap();
        a.merge(budget.reserve(48 << 10, Duration::ZERO).await.unwrap());
        assert_eq!(budget.in_use.get(), 64 << 10);
        assert!(budget.reserve(1, Duration::from_millis(1)).await.is_none());
        drop(a);
        assert_eq!(budget.in_use.get(), 0);
        assert!(budget.reserve(64 << 10, Duration::ZERO).await.is_some());
    }
}
