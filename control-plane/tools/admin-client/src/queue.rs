//! Why queued mail waits, and the actions on it. [`sealane_cluster_admin::Cluster`] lists and selects it.
mod change;

pub use change::{Interrupted, apply, hold_destination, outcome_text, release_destination};

use crate::text::last_reply;
use sealane_wire::v1::{self, queued_recipient::Reason};

/// When a destination's mail is next attempted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NextAttempt {
    /// There is no mail, it is held, or it is due and something else blocks it.
    Unscheduled,
    Now,
    /// The time, in milliseconds since 1970.
    At(u64),
}

impl NextAttempt {
    pub fn of(destination: &v1::DestinationSummary) -> Self {
        let is_held = destination.reason_kind() == Reason::Held;
        let is_blocked = destination.next_try_at_ms == 0 && !destination.reason.is_empty();
        if destination.waiting == 0 || is_held || is_blocked {
            Self::Unscheduled
        } else if destination.oldest_at_ms == 0 || destination.next_try_at_ms == 0 {
            Self::Now
        } else {
            Self::At(destination.next_try_at_ms)
        }
    }
}

/// Normalizes a domain for a change or a hold: lower case, without a trailing dot.
pub fn destination(domain: &str) -> String {
    domain.trim_end_matches('.').to_ascii_lowercase()
}

/// Returns the keyword for a reason in JSON and in `--reason`. Empty if an older control plane gave
/// no reason.
pub fn reason_name(reason: Reason) -> String {
    match reason {
        Reason::Unspecified => String::new(),
        known => known.as_str_name().to_ascii_lowercase(),
    }
}

/// Returns why a recipient is waiting. Older control planes give no reason, so the last reply is
/// used instead.
pub fn wait_reason(r: &v1::QueuedRecipient) -> String {
    match &r.last_reply {
        Some(l) if r.reason.is_empty() => last_reply(l),
        _ => r.reason.clone(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mail_that_is_held_or_blocked_has_no_next_attempt() {
        for (kind, reason, next_try_at_ms, expected) in [
            (Reason::Deferred, "deferred", 9, NextAttempt::At(9)),
            (Reason::Unspecified, "", 0, NextAttempt::Now),
            (Reason::Rate, "rate limit", 0, NextAttempt::Unscheduled),
            (Reason::Held, "held", 9, NextAttempt::Unscheduled),
        ] {
            let summary = v1::DestinationSummary {
                waiting: 1,
                oldest_at_ms: 1,
                next_try_at_ms,
                reason: reason.into(),
                reason_kind: kind.into(),
                ..Default::default()
            };
            assert_eq!(NextAttempt::of(&summary), expected, "{kind:?}");
        }
    }
}
