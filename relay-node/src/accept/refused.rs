//! The rejections and deferrals that a transaction can return.
use crate::metrics::Refusal;
use sealane_types::Reply;

/// A rejection (5xx) or a deferral (4xx).
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Refused {
    pub(crate) reply: Reply,
    /// The reason, as metrics and logs name it.
    pub(crate) why: Refusal,
}

impl Refused {
    pub(super) fn new(why: Refusal, code: u16, enhanced: (u8, u16, u16), text: &str) -> Self {
        let reply = Reply::new(code, enhanced, text);
        Self { reply, why }
    }

    /// The client may have logged in with a password that has left the policy.
    pub(crate) fn password_changed() -> Self {
        let text = "The password has changed, connect and log in again";
        Self::new(Refusal::Sender, 421, (4, 7, 0), text)
    }

    /// The client's Submitter no longer names its ServiceAccount.
    pub(crate) fn grant_changed() -> Self {
        Self::new(Refusal::Sender, 421, (4, 7, 0), "The rights of this ServiceAccount have changed, connect again")
    }

    /// The relay has no policy yet.
    pub(crate) fn no_policy() -> Self {
        let text = "No policy yet, try again later";
        Self::new(Refusal::Policy, 451, (4, 3, 0), text)
    }

    /// The relay cannot fetch the current policy.
    pub(super) fn outdated_policy() -> Self {
        Self::new(Refusal::Policy, 451, (4, 3, 0), "Policy is out of date, try again later")
    }

    /// There is no space for the message, in memory or on the disks of the control plane.
    pub(super) fn no_space() -> Self {
        let text = "Insufficient system storage, try again later";
        Self::new(Refusal::Resources, 452, (4, 3, 1), text)
    }

    /// A check failed to process the content.
    pub(super) fn unchecked() -> Self {
        let text = "Content could not be checked, try again later";
        Self::new(Refusal::Resources, 451, (4, 3, 0), text)
    }

    /// Processing of the message panicked before it was submitted.
    pub(super) fn internal_error() -> Self {
        let text = "Internal error, try again later";
        Self::new(Refusal::Resources, 451, (4, 3, 0), text)
    }

    /// The idempotency key belongs to another request.
    pub(crate) fn key_conflict() -> Self {
        let text = "The idempotency key was already used for a different request";
        Self::new(Refusal::KeyConflict, 554, (5, 5, 4), text)
    }

    /// A recipient cannot share this transaction with the earlier ones.
    pub(super) fn send_separately(text: &str) -> Self {
        Self::new(Refusal::Recipient, 452, (4, 5, 3), text)
    }
}

/// The refusal of one recipient.
#[derive(Debug)]
pub(crate) struct RecipientRefused {
    pub(crate) refused: Refused,
    /// The Access rule that refused, if it was one.
    pub(crate) rule: Option<RefusingRule>,
}

/// An Access rule that refused a recipient, for the log.
#[derive(Debug, Default)]
pub(crate) struct RefusingRule {
    pub(crate) name: String,
    /// The client's host names, if a rule looked them up.
    pub(crate) client_names: String,
}
