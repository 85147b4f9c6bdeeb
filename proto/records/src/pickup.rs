//! What relays and the control plane must agree on about pick-up.
use crate::v1;

/// How long a code is valid after it was mailed, in milliseconds. It allows for greylisting. The
/// state machine applies it, so changing it needs a new cluster version.
pub const PICKUP_CODE_VALIDITY_MS: u64 = 30 * 60_000;

/// The value of `Reply.protection` for a recipient whose message is kept for pick-up. It is stored
/// with the recipient, so it cannot change.
pub const PICKUP_PROTECTION: &str = "pick-up";

/// The beginning of `EntryRecord.rule` in the mail that carries a code.
pub const PICKUP_CODE_RULE: &str = "pick-up code";

impl v1::MessageRecord {
    /// Whether this is the mail that carries a code. No backup has its content, because the code would
    /// let the backup's holder answer an offer or open a message.
    pub fn has_pickup_code(&self) -> bool {
        let is_code = |e: &v1::EntryRecord| e.peer.is_empty() && e.rule.starts_with(PICKUP_CODE_RULE);
        self.entry.as_ref().is_some_and(is_code)
    }
}

impl v1::Reply {
    /// Whether this is the result of keeping a message for pick-up.
    pub fn is_pickup(&self) -> bool {
        self.protection == PICKUP_PROTECTION
    }

    /// Whether this deferral says only that the message waits to be picked up, or its offer to be accepted.
    pub fn awaits_recipient(&self) -> bool {
        let is_waiting = self.code == 0 && self.enhanced == "4.7.0" && self.remote.is_empty();
        is_waiting && (self.is_pickup() || self.letter.is_some())
    }
}

impl v1::RecipientRecord {
    /// Whether the last attempt kept the message for this recipient to pick up.
    pub fn awaits_pickup(&self) -> bool {
        self.last_reply.as_ref().is_some_and(v1::Reply::is_pickup)
    }
}
