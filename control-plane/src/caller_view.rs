//! What one caller may see of a message.
//!
//! Services pass each record through the [`CallerView`] before they filter, count or answer. A
//! message that it hides is therefore treated like one that does not exist, and a filter cannot be
//! used to probe for a hidden recipient.
mod events;

use aho_corasick::AhoCorasick;
use bytes::Bytes;
use sealane_runtime::{grpc::Peer, identity::Role};
use sealane_state_machine::queries::StoredMessage;
use sealane_types::AccessScope;
use sealane_wire::v1::{self, recipient_record::State};
use std::collections::HashSet;
use tonic::{Request, Status};

/// What stands in place of a text that names a hidden recipient.
const WITHHELD: &str = "(not shown, because it names another recipient)";

/// The role and the limits of a caller, applied to stored records.
#[derive(Debug)]
pub(crate) struct CallerView {
    pub(crate) role: Role,
    pub(crate) scope: AccessScope,
    /// Matches the domains and submitters of a limited scope.
    names: Option<AhoCorasick>,
}

/// The recipients of one message, divided by whether a limited caller may see them.
struct Recipients {
    /// Their numbers in the stored envelope, in ascending order.
    visible: Vec<u32>,
    /// The addresses of the others, each as the last of its [`address_words`].
    hidden: HashSet<String>,
    /// Whether the caller sees the message as its sender does.
    is_sent_within: bool,
}

/// Whether a recipient in this state has no final result yet.
fn is_open(state: State) -> bool {
    matches!(state, State::Waiting | State::Leased | State::Held)
}

impl CallerView {
    /// Returns the view of a request's caller.
    pub(crate) fn of<T>(request: &Request<T>) -> Result<Self, Status> {
        let caller = Peer::of(request.extensions())?;
        Ok(Self::new(caller.workload.role, caller.scope().clone()))
    }

    pub(crate) fn new(role: Role, scope: AccessScope) -> Self {
        let matcher = || {
            let mut builder = AhoCorasick::builder();
            let names = scope.domains().chain(scope.submitters());
            builder.ascii_case_insensitive(true).build(names).ok()
        };
        let names = scope.is_limited().then(matcher).flatten();
        Self { role, scope, names }
    }

    /// Whether the caller sees every record as it is stored. Other callers get no hashes of content,
    /// because a hash confirms a guess, and a one-time code or a test result is easy to guess.
    pub(crate) fn is_complete(&self) -> bool {
        !self.scope.is_limited() && self.role != Role::Helpdesk
    }

    /// Whether a message may be visible, judging by its encoded record. This is much faster than
    /// decoding it.
    pub(crate) fn may_show(&self, record: &[u8]) -> bool {
        self.names.as_ref().is_none_or(|names| names.is_match(record))
    }

    /// Whether a role that may read content may read that of this visible message. The link and the code
    /// for a letter would let the sender's team answer in place of the recipient.
    pub(crate) fn may_read(&self, envelope: &v1::Envelope) -> bool {
        let is_own = |r: &v1::Recipient| self.scope.covers_address(&r.mailbox);
        !self.scope.is_limited() || envelope.letter.is_none() || envelope.recipients.iter().any(is_own)
    }

    /// Returns what is visible of a queued message, with its recipients numbered anew. For a limited
    /// caller, a message has left the queue when the last visible recipient has a result.
    pub(crate) fn queued(&self, mut m: StoredMessage) -> Option<StoredMessage> {
        if self.is_complete() {
            return Some(m);
        }
        m.record.sha256 = Bytes::new();
        remove_hashes(m.record.entry.as_mut());
        if !self.scope.is_limited() {
            return Some(m);
        }
        let recipients = self.narrow(m.record.envelope.as_mut()?, m.record.entry.as_mut())?;
        recipients.retain(&mut m.recipients);
        for recipient in &mut m.recipients {
            recipient.hide_decryption();
            recipients.censor_reply(recipient.last_reply.as_mut());
        }
        let states = || m.recipients.iter().map(v1::RecipientRecord::state);
        let is_queued = states().any(is_open);
        let is_held = states().any(|state| state == State::Held);
        if !is_held {
            m.record.hold.clear();
        }
        recipients.censor(&mut m.record.hold);
        is_queued.then_some(m)
    }

    /// Returns what is visible of a message's history, with its recipients numbered anew.
    pub(crate) fn history(&self, mut m: v1::MessageHistory) -> Option<v1::MessageHistory> {
        if self.is_complete() {
            return Some(m);
        }
        remove_hashes(m.entry.as_mut());
        if let Some(audit) = &mut m.ended_by {
            // It lists all messages that the same command ended.
            audit.detail.clear();
        }
        if !self.scope.is_limited() {
            return Some(m);
        }
        m.hide_decryption();
        let recipients = self.narrow(m.envelope.as_mut()?, m.entry.as_mut())?;
        recipients.narrow_parts(&mut m.recipients);
        recipients.narrow_letters(&mut m.letters);
        m.steps.retain_mut(|step| {
            recipients.narrow_parts(&mut step.parts);
            !step.parts.is_empty()
        });
        if !m.recipients.iter().any(|part| part.state() == State::Held) {
            m.hold.clear();
        }
        recipients.censor(&mut m.hold);
        let is_settled = !m.recipients.iter().any(|part| is_open(part.state()));
        if is_settled && !recipients.hidden.is_empty() {
            // What became of the message afterwards concerns only the hidden recipients.
            let attempts = m.recipients.iter().map(|part| part.last_attempt_ms);
            m.ended_at_ms = attempts.fold(m.enqueued_at_ms, u64::max);
            m.expires_at_ms = 0;
            m.ended_by = None;
            m.returned &= m.recipients.iter().any(|p| p.state() == State::Expired);
        }
        Some(m)
    }

    /// Removes the hidden recipients from an envelope, and from the entry record all that may refer
    /// to them. Returns `None` if no recipient is visible.
    fn narrow(&self, envelope: &mut v1::Envelope, entry: Option<&mut v1::EntryRecord>) -> Option<Recipients> {
        let visible = envelope.visible_recipients(&self.scope, entry.as_deref());
        if visible.is_empty() {
            return None;
        }
        let is_sent_within = envelope.is_sent_within(&self.scope, entry.as_deref());
        let has_others = envelope.requested_recipients().count() > visible.len();
        let numbered = (0u32..).zip(&envelope.recipients);
        let hidden = numbered.filter(|(number, _)| visible.binary_search(number).is_err());
        let hidden = hidden.map(|(_, r)| address_words(&r.mailbox).last().unwrap_or_default()).collect();
        let recipients = Recipients { visible, hidden, is_sent_within };

        recipients.retain(&mut envelope.recipients);
        // These refer to recipients by their stored numbers.
        envelope.flow = None;
        envelope.plan = None;
        envelope.srs.clear();
        narrow_letter_mail(envelope.letter.as_deref_mut(), is_sent_within);
        for recipient in &mut envelope.recipients {
            // It may be an alias in the domain of another team.
            if !is_sent_within && !self.scope.covers_address(&recipient.orcpt) {
                recipient.orcpt.clear();
            }
        }
        let Some(entry) = entry else {
            return Some(recipients);
        };
        recipients.censor(&mut entry.hold);
        if !is_sent_within && entry.original_sender().is_some() {
            // The recipients see only the author that `rewriteFrom` wrote.
            entry.author.clear();
        }
        // The name of a Flow rule would reveal a copy.
        let flow = entry.flow.take().map(|flow| v1::FlowRecord {
            original_sender: if is_sent_within { flow.original_sender } else { String::new() },
            subject_prefix: flow.subject_prefix,
            ..Default::default()
        });
        entry.flow = flow.filter(|flow| *flow != v1::FlowRecord::default()).map(Box::new);
        if !is_sent_within {
            entry.user.clear();
            entry.labels = None;
        }
        if has_others {
            // The record does not say for which recipient a rule or a hook's reason was.
            "(not shown)".clone_into(&mut entry.rule);
            entry.access_rules.clear();
            entry.content.clear();
            for check in &mut entry.checks {
                check.reason.clear();
            }
        }
        Some(recipients)
    }
}

impl sealane_search::View for CallerView {
    fn message(&self, message: v1::MessageHistory) -> Option<v1::MessageHistory> {
        self.history(message)
    }

    fn refusal(&self, mut refusal: v1::RefusalRecord) -> Option<v1::RefusalRecord> {
        if !self.scope.is_limited() {
            return Some(refusal);
        }
        let envelope = refusal.envelope.as_mut()?;
        if envelope.recipients.is_empty() {
            // The sender was refused, so it does not show whose mail this was.
            let submitter = &refusal.entry.as_ref()?.submitter;
            let is_own = self.scope.covers_origin(submitter, "");
            return is_own.then_some(refusal);
        }
        let recipients = self.narrow(envelope, refusal.entry.as_mut())?;
        recipients.censor_reply(refusal.reply.as_mut());
        Some(refusal)
    }
}

/// Returns the words of `text` that contain "@", in lower case. Punctuation such as `'` and `=` may
/// stand inside an address as well as around it, so it always ends a word. An address that contains
/// some is then recognised by its last word.
fn address_words(text: &str) -> impl Iterator<Item = String> {
    text.split(|c: char| !c.is_ascii_alphanumeric() && !"@.-_+".contains(c))
        .filter(|word| word.contains('@'))
        .map(|word| word.trim_matches('.').to_ascii_lowercase())
}

/// Removes what a limited caller would not see of the letter itself.
fn narrow_letter_mail(letter: Option<&mut v1::LetterMail>, is_sent_within: bool) {
    if let Some(letter) = letter.filter(|_| !is_sent_within) {
        // The stored number would count the hidden recipients.
        letter.recipient = 0;
        letter.sender.clear();
    }
}

fn remove_hashes(entry: Option<&mut v1::EntryRecord>) {
    if let Some(entry) = entry {
        entry.relay_trace = None;
        if let Some(facts) = &mut entry.backup {
            **facts = v1::BackupFacts { unknown: facts.unknown, ..Default::default() };
        }
        entry.manifest = None;
    }
}

impl Recipients {
    /// Keeps the items of the visible recipients, in a list that has one for each recipient.
    fn retain<T>(&self, items: &mut Vec<T>) {
        let mut numbers = 0u32..;
        let is_visible = |number: u32| self.visible.binary_search(&number).is_ok();
        items.retain(|_| numbers.next().is_some_and(is_visible));
    }

    /// Returns the new number of a recipient, if it is visible.
    fn renumber(&self, number: u32) -> Option<u32> {
        u32::try_from(self.visible.binary_search(&number).ok()?).ok()
    }

    /// Keeps the letters of the visible recipients, under their new numbers.
    fn narrow_letters(&self, letters: &mut Vec<v1::RecipientLetter>) {
        letters.retain_mut(|one| {
            let number = self.renumber(one.recipient);
            one.recipient = number.unwrap_or_default();
            self.censor_letter(one.letter.as_mut());
            number.is_some()
        });
    }

    fn censor_letter(&self, letter: Option<&mut v1::Letter>) {
        if let Some(letter) = letter {
            letter.steps.retain_mut(|step| {
                self.censor_reply(step.reply.as_mut());
                // The receipt is mail to the sender.
                self.is_sent_within || step.mail() != v1::LetterMailKind::Receipt
            });
        }
    }

    /// Keeps the parts that have visible recipients, and gives those their new numbers.
    fn narrow_parts(&self, parts: &mut Vec<v1::MessageHistoryPart>) {
        let renumber = |number: &u32| self.renumber(*number);
        parts.retain_mut(|part| {
            part.recipients = part.recipients.iter().filter_map(renumber).collect();
            self.censor_reply(part.reply.as_mut());
            !part.recipients.is_empty()
        });
    }

    /// The reply to the end of the content is shared by all recipients of one transaction.
    fn censor_reply(&self, reply: Option<&mut v1::Reply>) {
        if let Some(reply) = reply {
            self.censor(&mut reply.text);
            if let Some(handling) = reply.handling.as_mut().filter(|_| !self.hidden.is_empty()) {
                handling.hide_other_recipients();
            }
            self.censor_letter(reply.letter.as_deref_mut());
        }
    }

    /// Replaces `text` if one of its words is the address of a hidden recipient.
    fn censor(&self, text: &mut String) {
        let names_hidden = address_words(text).any(|word| self.hidden.contains(&word));
        if names_hidden {
            *text = WITHHELD.to_owned();
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
pub(crate) mod tests;
