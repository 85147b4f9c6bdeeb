//! Which recipients of a stored message a caller may see.
use crate::v1;
use sealane_types::AccessScope;

impl v1::LetterMail {
    /// Whether the letter to which this mail belongs is in `scope` as sent.
    pub fn is_sent_within(&self, scope: &AccessScope) -> bool {
        scope.covers_origin(&self.submitter, &self.sender)
    }
}

impl v1::Envelope {
    /// Returns the reverse-path that the client gave, before any Flow rule replaced it.
    pub fn given_sender<'a>(&'a self, entry: Option<&'a v1::EntryRecord>) -> &'a str {
        let replaced = entry.and_then(v1::EntryRecord::original_sender);
        replaced.unwrap_or(&self.reverse_path)
    }

    /// Whether the message is in `scope` as sent, and not only through some of its recipients.
    pub fn is_sent_within(&self, scope: &AccessScope, entry: Option<&v1::EntryRecord>) -> bool {
        let submitter = entry.map_or("", |entry| entry.submitter.as_str());
        scope.covers_origin(submitter, self.given_sender(entry))
            || self.letter.as_ref().is_some_and(|letter| letter.is_sent_within(scope))
    }

    /// Returns the numbers of the recipients that are visible in `scope`, in ascending order. If
    /// there are none, the message is not visible at all.
    ///
    /// No limited scope includes a copy that a Flow rule added. Otherwise a sender would learn of
    /// it, and the team in whose domain an archive lies would see everybody's mail.
    pub fn visible_recipients(&self, scope: &AccessScope, entry: Option<&v1::EntryRecord>) -> Vec<u32> {
        let is_sent_within = self.is_sent_within(scope, entry);
        let copies = self.flow.as_ref().filter(|_| scope.is_limited());
        let numbered = (0..).zip(&self.recipients);
        let visible = numbered.filter(|(number, recipient)| {
            !copies.is_some_and(|flow| flow.is_copy(*number))
                && (is_sent_within || scope.covers_address(&recipient.mailbox))
        });
        visible.map(|(number, _)| number).collect()
    }
}
