//! The states and lines of a search result, authors, the limits on refusals, and forgotten recipients.
use crate::v1::{self, MailState};

impl MailState {
    /// All states, with those that need attention first.
    pub const ALL: [Self; 7] =
        [Self::Held, Self::Deferred, Self::Queued, Self::Bounced, Self::Deleted, Self::Delivered, Self::Refused];
    /// The states of mail that is in the queue.
    pub const WAITING: [Self; 3] = [Self::Held, Self::Deferred, Self::Queued];

    /// Returns the keyword in tables, JSON and CSV. These keywords are stable across versions.
    pub fn name(self) -> &'static str {
        match self {
            Self::Unspecified => "unknown",
            Self::Held => "held",
            Self::Deferred => "deferred",
            Self::Queued => "queued",
            Self::Bounced => "bounced",
            Self::Deleted => "deleted",
            Self::Delivered => "delivered",
            Self::Refused => "refused",
        }
    }

    /// Returns the states that a keyword stands for, in any letter case. `waiting` stands for
    /// [`Self::WAITING`]. The result is empty if the keyword is unknown.
    pub fn named(keyword: &str) -> Vec<Self> {
        let keyword = keyword.trim().to_ascii_lowercase();
        match keyword.as_str() {
            "waiting" => Self::WAITING.to_vec(),
            name => Self::ALL.into_iter().filter(|s| s.name() == name).collect(),
        }
    }
}

impl v1::MailEncryption {
    pub const ALL: [Self; 3] = [Self::None, Self::Encrypted, Self::Pickup];

    /// Returns the keyword in tables, JSON and CSV. These keywords are stable across versions.
    pub fn name(self) -> &'static str {
        match self {
            Self::Unspecified => "",
            Self::None => "none",
            Self::Encrypted => "encrypted",
            Self::Pickup => "pickup",
        }
    }

    /// Returns the value that a keyword stands for, in any letter case.
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|one| one.name().eq_ignore_ascii_case(name))
    }

    /// Returns the value for a recipient outside that has this `state` and this last `reply`.
    pub fn of(state: MailState, reply: Option<&v1::Reply>) -> Self {
        let is_encrypted = |reply: &v1::Reply| match &reply.handling {
            Some(done) => done.encryption.is_some() || done.no_encryption() == v1::Omission::ArrivedEncrypted,
            // An older relay has stored only the short form.
            None => reply.protection.contains(" encrypted"),
        };
        match reply {
            Some(reply) if reply.is_pickup() => Self::Pickup,
            _ if state != MailState::Delivered => Self::Unspecified,
            Some(reply) if is_encrypted(reply) => Self::Encrypted,
            _ => Self::None,
        }
    }
}

impl v1::MessageSummary {
    /// Returns the keywords of `encryptions`, separated by spaces.
    pub fn encryption_text(&self) -> String {
        self.encryptions().map(v1::MailEncryption::name).collect::<Vec<_>>().join(" ")
    }

    /// Returns the reply on one line, such as "550 5.1.1 No such user", or an empty string.
    pub fn reply_text(&self) -> String {
        let Some(reply) = &self.reply else {
            return String::new();
        };
        // A local error has no code.
        let code = (reply.code != 0).then(|| reply.code.to_string());
        let parts = [code.as_deref().unwrap_or(""), &reply.enhanced, &reply.text];
        let parts: Vec<&str> = parts.into_iter().filter(|part| !part.is_empty()).collect();
        parts.join(" ")
    }
}

impl v1::EntryRecord {
    /// Returns the display name, which may be empty, and the address of the author. Both are one text
    /// in the record, so that `message forget` removes the name with the address.
    pub fn author_parts(&self) -> Option<(&str, &str)> {
        let (name, address) = self.author.strip_suffix('>')?.rsplit_once('<')?;
        Some((name.trim_end(), address))
    }

    /// Removes what is stored only with `history.subjects`.
    pub fn remove_subject_and_name(&mut self) {
        self.subject.clear();
        let name_bytes = self.author.rfind('<').unwrap_or(self.author.len());
        self.author.drain(..name_bytes);
    }
}

impl v1::Recipient {
    /// Whether `message forget` has removed this recipient from a message's history. Its place in the
    /// envelope stays, so that the others keep their numbers.
    pub fn is_forgotten(&self) -> bool {
        self.mailbox.is_empty()
    }
}

impl v1::MessageHistory {
    /// Returns the number of recipients that `message forget` has removed.
    pub fn forgotten_recipients(&self) -> usize {
        let recipients = self.envelope.iter().flat_map(|e| &e.recipients);
        recipients.filter(|r| r.is_forgotten()).count()
    }
}

impl v1::RefusalRecord {
    /// Maximum encoded size of a record, in bytes. It must be the same in every version, because the
    /// state machine drops larger ones.
    pub const MAX_BYTES: usize = 4096;
    /// Maximum number of records in a batch.
    pub const MAX_BATCH: usize = 500;
}
