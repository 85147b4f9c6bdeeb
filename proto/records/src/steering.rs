//! What operators' commands have stored with a queued recipient.
use crate::v1::{self, recipient_record::State, steer_op::Action};
use bytes::Bytes;

impl v1::RecipientRecord {
    /// Returns the action that waits for an attempt to end, or `Unspecified`.
    pub fn pending_action(&self) -> Action {
        self.pending.as_ref().map_or(Action::Unspecified, |pending| pending.action())
    }

    /// Whether an operator has deleted or returned it, so that no further attempt may begin.
    pub fn is_ending(&self) -> bool {
        matches!(self.pending_action(), Action::Delete | Action::Return)
    }
}

impl v1::MessageRecord {
    /// Whether an operator may extend the lifetime of this recipient. That of a letter is its deadline.
    pub fn is_extensible(&self, recipient: &v1::RecipientRecord) -> bool {
        let is_letter = |e: &v1::Envelope| e.letter.is_some() || e.certified() == v1::CertifiedMail::Request;
        !self.returned
            && !recipient.is_ending()
            && !self.envelope.as_ref().is_some_and(is_letter)
            && !recipient.last_reply.as_ref().is_some_and(v1::Reply::is_pickup)
    }

    /// Returns when a recipient expires whose lifetime ends at `end_ms`, given what operators have decided.
    /// An extension stops at the sender's DELIVERBY deadline.
    pub fn steered_expiry(&self, recipient: &v1::RecipientRecord, end_ms: u64) -> u64 {
        if recipient.is_ending() {
            return end_ms.min(self.enqueued_at_ms);
        }
        if recipient.extended_until_ms == 0 || !self.is_extensible(recipient) {
            return end_ms;
        }
        let deadline = self.envelope.as_ref().and_then(v1::Envelope::bounce_at_ms);
        end_ms.max(recipient.extended_until_ms.min(deadline.unwrap_or(u64::MAX)))
    }

    /// Returns the reason for which a rule or a hook has held the message at its acceptance, unless that hold has ended
    /// for `recipient`. An operator's later hold replaces `hold`, and does not end it.
    pub fn rule_hold(&self, recipient: &v1::RecipientRecord) -> Option<&str> {
        let is_released = recipient.decisions.iter().any(|one| one.kind() == v1::decision::Kind::Release);
        let reason = self.entry.as_ref().map(|entry| entry.hold.as_str());
        reason.filter(|reason| !reason.is_empty() && !is_released && recipient.attempts == 0)
    }

    /// Marks the recipients that a recovery is about to hold, which are those that nothing else holds.
    pub fn mark_held_by_recovery(&self, recipients: &mut [v1::RecipientRecord]) {
        for r in recipients {
            r.is_held_by_recovery =
                self.hold.is_empty() && r.pending.is_none() && matches!(r.state(), State::Waiting | State::Leased);
        }
    }
}

impl v1::SteerOp {
    /// Returns an element of `spared` with the unsettled recipients for whose number and record
    /// `is_spared` is true. It is empty if there are none.
    pub fn spare(recipients: &[v1::RecipientRecord], is_spared: impl Fn(u32, &v1::RecipientRecord) -> bool) -> Bytes {
        let mut bits = Vec::new();
        for (index, (number, r)) in (0u32..).zip(recipients).enumerate() {
            let is_open = matches!(r.state(), State::Waiting | State::Leased | State::Held);
            if is_open && is_spared(number, r) {
                bits.resize(index / 8 + 1, 0u8);
                bits[index / 8] |= 1 << (index % 8);
            }
        }
        bits.into()
    }
}
