//! What an attempt has achieved so far. It outlives a panic of the attempt, so that a recipient who
//! has the message does not get it again.
use crate::queue::lease::{HopFailure, Lease, OutcomeKind, RecipientOutcome};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Mutex, MutexGuard, PoisonError},
};

const PANIC_REASON: &str = "internal error in the relay: see its log";

/// The recipients of one lease that were delivered or reported, by their numbers.
#[derive(Debug, Default)]
pub(crate) struct Ledger(Mutex<Entries>);

#[derive(Debug, Default)]
struct Entries {
    delivered: BTreeMap<u32, RecipientOutcome>,
    reported: BTreeSet<u32>,
}

impl Ledger {
    fn lock(&self) -> MutexGuard<'_, Entries> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Notes the deliveries among the outcomes of a transaction.
    pub(crate) fn note_delivered(&self, outcomes: &[RecipientOutcome]) {
        let delivered = outcomes.iter().filter(|o| o.kind == OutcomeKind::Delivered).map(|o| (o.number, o.clone()));
        self.lock().delivered.extend(delivered);
    }

    /// Notes outcomes that go to the control plane.
    pub(crate) fn note_reported(&self, outcomes: &[RecipientOutcome]) {
        let numbers = outcomes.iter().map(|o| o.number);
        self.lock().reported.extend(numbers);
    }

    /// Returns an outcome for each recipient that was not reported: its delivery, or a deferral.
    pub(crate) fn outcomes_after_panic(&self, lease: &Lease) -> Vec<RecipientOutcome> {
        let Entries { mut delivered, reported } = std::mem::take(&mut *self.lock());
        let deferred = HopFailure::own((4, 3, 0), PANIC_REASON).for_all(&lease.envelope);
        let open = deferred.into_iter().filter(|o| !reported.contains(&o.number));
        open.map(|o| delivered.remove(&o.number).unwrap_or(o)).collect()
    }
}
