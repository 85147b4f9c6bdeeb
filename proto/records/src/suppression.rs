//! Suppression lists, and the bounces that lead to an entry.
use crate::v1::{self, reply::Origin, suppression::Reason};
use sealane_types::says_no_such_address;

impl v1::Reply {
    /// Whether a remote server says in this reply that the recipient's address does not exist. A
    /// local error never does.
    pub fn says_no_such_address(&self) -> bool {
        self.effective_origin() == Origin::Host
            && says_no_such_address(self.code, &self.enhanced, &self.text)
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
