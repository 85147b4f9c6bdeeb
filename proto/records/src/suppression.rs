//! Suppression lists, and the bounces that lead to an entry.
use crate::v1::{self, reply::Origin, suppression::Reason};
use sealane_types::{
    look_alike_in_replies, names_another_address, says_no_such_address, without_recipient,
};

impl v1::Event {
    /// Whether a remote server says in this event's reply that the address of `recipient` does not
    /// exist. A local error never does, nor the last reply for a message that has expired.
    pub fn says_no_such_address(&self, recipient: &str) -> bool {
        let Some(reply) = self.reply.as_ref().filter(|_| !self.expired) else {
            return false;
        };
        let cause = without_recipient(&reply.text, recipient);
        let looks_alike = |other: &String| look_alike_in_replies(other, recipient);
        let is_ambiguous = || reply.text.contains('@') && self.recipients.iter().any(looks_alike);
        reply.effective_origin() == Origin::Host
            && says_no_such_address(reply.code, &reply.enhanced, &cause)
            && !names_another_address(&reply.text, recipient)
            && !is_ambiguous()
    }
}

impl v1::Suppression {
    /// Maximum number of entries or addresses in one request or log command.
    pub const MAX_BATCH: usize = 500;
    /// Maximum bytes of `detail`.
    pub const MAX_DETAIL_BYTES: usize = 250;
}

impl Reason {
    /// Returns the name that events and the command line use.
    pub fn name(self) -> &'static str {
        match self {
            Self::Bounce => "bounce",
            Self::Complaint => "complaint",
            Self::Manual | Self::Unspecified => "manual",
        }
    }
}
