//! The vocabulary of events.
use crate::v1::{Event, event::Kind};

impl Event {
    /// The `reason` of an accepted message that came from a backup.
    pub const RESTORED: &'static str = "restored";
    /// The `reason` of a message that was deleted before its client got a reply.
    pub const WITHDRAWN: &'static str = "withdrawn";
    /// The `reason` of recipients that an administrator deleted.
    pub const ADMINISTRATOR: &'static str = "administrator";

    /// Whether `message forget` has erased the event's content.
    pub fn is_forgotten(&self) -> bool {
        self.kind == i32::from(Kind::Unspecified)
    }
}

impl Kind {
    /// The kinds that an outcome can have.
    pub const OUTCOMES: [Self; 8] = [
        Self::Accepted,
        Self::Delivered,
        Self::Delayed,
        Self::Bounced,
        Self::Complained,
        Self::Suppressed,
        Self::Deleted,
        Self::Braked,
    ];

    /// Returns the word by which users know the kind.
    pub fn word(self) -> &'static str {
        match self {
            Self::Unspecified => "forgotten",
            Self::Accepted => "accepted",
            Self::Delivered => "delivered",
            Self::Delayed => "delayed",
            Self::Bounced => "bounced",
            Self::Complained => "complained",
            Self::Suppressed => "suppressed",
            Self::Deleted => "deleted",
            Self::Braked => "braked",
        }
    }
}
