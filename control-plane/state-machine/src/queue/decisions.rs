//! Records which operator has let a recipient have what the policy would have kept from it.
use crate::{
    cluster_version,
    step::ApplyContext,
    tables::{TableError, WriteTables},
};
use sealane_records::{
    gates,
    v1::{self, decision::Kind, recipient_record::State},
};

/// The operator whose command is being applied.
pub(super) struct Decider<'a> {
    /// `None` while an older replica would not record the decision.
    actor: Option<&'a str>,
    now: u64,
}

impl<'a> Decider<'a> {
    pub(super) fn new<T: WriteTables>(s: &ApplyContext<'_, T>, actor: &'a str) -> Result<Self, TableError> {
        let is_recorded = cluster_version::reached(s.tables)? >= gates::DECISIONS;
        Ok(Self { actor: is_recorded.then_some(actor), now: s.now })
    }

    pub(super) fn note(&self, r: &mut v1::RecipientRecord, kind: Kind) {
        if let Some(actor) = self.actor {
            r.decide(kind, actor, self.now);
        }
    }

    /// Notes the release of a recipient, if that ends the hold that the policy asked for at acceptance.
    pub(super) fn note_release(&self, m: &v1::MessageRecord, r: &mut v1::RecipientRecord) {
        if r.state() == State::Held && m.entry.as_ref().is_some_and(|entry| !entry.hold.is_empty()) {
            self.note(r, Kind::Release);
        }
    }
}
