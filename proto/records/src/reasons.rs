//! What the reason of queued mail tells a program. A node sends fields for that. This module reads the
//! English text only where nothing else was stored, or a node of cluster version 17 or earlier replies.
use crate::v1::{
    self,
    queued_recipient::{HoldCause, Reason},
};

/// The text that the reason of every hold after relay deaths contains. Nothing else is stored with the
/// message, so it cannot change.
pub const RELAY_DEATH_HOLD: &str = "died while delivering it";
/// The start of the reason for a copy that cannot be delivered. Older clients search for it.
pub const COPY_HOLD: &str = "held because this copy cannot be delivered";
/// The start of the reason for a recipient in quarantine. Older clients search for it.
pub const QUARANTINE_HOLD: &str = "held after decryption";

impl v1::MessageRecord {
    /// Whether the message is held because relays died while delivering it.
    pub fn is_held_after_relay_deaths(&self) -> bool {
        self.hold.contains(RELAY_DEATH_HOLD)
    }
}

impl v1::QueuedRecipient {
    /// Returns why the cluster itself holds the recipient. An older node says so only in the text.
    pub fn known_hold_cause(&self) -> HoldCause {
        match self.hold_cause() {
            HoldCause::Unspecified if self.reason.starts_with(COPY_HOLD) => HoldCause::Copy,
            HoldCause::Unspecified if self.reason.starts_with(QUARANTINE_HOLD) => HoldCause::Quarantine,
            HoldCause::Unspecified if self.reason.contains(RELAY_DEATH_HOLD) => HoldCause::RelayDeaths,
            HoldCause::Unspecified => HoldCause::None,
            cause => cause,
        }
    }

    /// Returns what `reason` says after the time of the next attempt, or `None` if it has no such time.
    pub fn after_next_try(&self) -> Option<&str> {
        after_next_try(self.reason_kind(), &self.reason, self.failure_offset)
    }
}

impl v1::DestinationSummary {
    /// Like [`v1::QueuedRecipient::after_next_try`].
    pub fn after_next_try(&self) -> Option<&str> {
        after_next_try(self.reason_kind(), &self.reason, self.failure_offset)
    }
}

/// An older node sends no `offset`. Its text is like "next try 11:19:29 UTC: 450 4.2.0 Try later".
fn after_next_try(kind: Reason, text: &str, offset: u32) -> Option<&str> {
    if offset > 0 {
        return text.get(offset as usize..);
    }
    let rest = text.strip_prefix("next try ").filter(|_| kind == Reason::Deferred)?;
    Some(rest.split_once(": ").map_or("", |(_, failure)| failure))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_field_overrules_the_text_that_an_older_node_sends_alone() {
        let held = |reason: &str, cause: HoldCause| {
            let recipient =
                v1::QueuedRecipient { reason: reason.to_owned(), hold_cause: cause.into(), ..Default::default() };
            recipient.known_hold_cause()
        };
        for (text, cause) in [
            ("held because 2 relay nodes died while delivering it", HoldCause::RelayDeaths),
            ("held because this copy cannot be delivered: 550", HoldCause::Copy),
            ("held after decryption: a virus", HoldCause::Quarantine),
            ("held by an operator", HoldCause::None),
        ] {
            assert_eq!(held(text, HoldCause::Unspecified), cause);
            assert_eq!(held(text, HoldCause::None), HoldCause::None);
        }

        for (kind, text, offset, expected) in [
            (Reason::Deferred, "again at 9: 450 later", 12, Some("450 later")),
            (Reason::Deferred, "short", 12, None),
            (Reason::Deferred, "next try 11:19:29 UTC: 450 later", 0, Some("450 later")),
            (Reason::Deferred, "next try 11:19:29 UTC", 0, Some("")),
            (Reason::Deferred, "released at 11:19:29 UTC", 0, None),
            (Reason::Held, "next try tomorrow: ask Ann", 0, None),
        ] {
            assert_eq!(after_next_try(kind, text, offset), expected, "{text}");
        }
    }
}
