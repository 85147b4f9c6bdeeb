//! Limits how many signatures are made at acceptance and then never used.
use std::sync::{Mutex, MutexGuard, PoisonError};

/// The points that signing a message costs. Every message earns one, so in the long run at most one
/// message in this many is signed in vain.
const COST: u32 = 16;
/// The number of signed messages that may await delivery. It lets a short backlog drain while
/// acceptance still pays for the signatures.
const BURST: u32 = 2048;

/// The points that a destination has left for early signatures. Delivery refunds those that it
/// uses, so they run out only if mail waits for long or leaves through other relays.
#[derive(Debug)]
pub(super) struct Allowance(Mutex<u32>);

impl Default for Allowance {
    fn default() -> Self {
        Self(Mutex::new(BURST * COST))
    }
}

impl Allowance {
    /// Counts a message, and returns whether it may be signed early.
    pub(super) fn spend(&self) -> bool {
        let mut points = self.earn(1);
        let is_allowed = *points >= COST;
        if is_allowed {
            *points -= COST;
        }
        is_allowed
    }

    /// Records that delivery has used the signatures of a message.
    pub(super) fn refund(&self) {
        drop(self.earn(COST));
    }

    fn earn(&self, earned: u32) -> MutexGuard<'_, u32> {
        let mut points = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        *points = (*points + earned).min(BURST * COST);
        points
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Offers 160 messages, and returns how many were signed early.
    fn signed(allowance: &Allowance, is_used: bool) -> u32 {
        let mut count = 0;
        for _ in 0..160 {
            if allowance.spend() {
                count += 1;
                if is_used {
                    allowance.refund();
                }
            }
        }
        count
    }

    #[test]
    fn early_signing_nearly_stops_while_it_is_in_vain_and_resumes_afterwards() {
        let allowance = Allowance::default();
        assert!((0..BURST).all(|_| allowance.spend()));
        while allowance.spend() {}
        assert_eq!(signed(&allowance, false), 160 / COST);
        assert!(signed(&allowance, true) > 160 - COST);
        assert_eq!(signed(&allowance, true), 160);
    }
}
