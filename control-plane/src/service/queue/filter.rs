//! The filter with which an operator selects queued messages.
use crate::queue::dispatch::reasons::Explainer;
use aho_corasick::AhoCorasick;
use sealane_scheduler::BloomFilter;
use sealane_state_machine::queries::StoredMessage;
use sealane_types::MessageId;
use sealane_wire::v1::{self, queued_recipient::Reason, recipient_record::State};

/// Maximum stored length of a Message-ID, in bytes.
const MESSAGE_ID: usize = 255;

pub(super) fn is_open(r: &v1::RecipientRecord) -> bool {
    matches!(r.state(), State::Waiting | State::Leased | State::Held)
}

/// Whether the Submitter with this name has handed the message in. An empty name matches all mail.
pub(super) fn is_from(m: &StoredMessage, submitter: &str) -> bool {
    submitter.is_empty() || m.record.entry.as_ref().is_some_and(|e| e.submitter == submitter)
}

/// The conditions of a `ListQueue` request. Empty ones match everything.
#[derive(Debug, Default)]
pub(super) struct Filter {
    destination: String,
    from: String,
    to: String,
    message_id: String,
    /// A substring of the reason for which the message is held.
    hold: String,
    submitter: String,
    held_copies: bool,
    quarantined: bool,
    /// The latest creation time of a matching message, in Unix milliseconds.
    pub(super) until_ms: Option<u64>,
    reason: Option<Reason>,
    /// Matchers for the strings that must all occur in the encoded record of a matching message.
    texts: Vec<AhoCorasick>,
}

/// Builds an ASCII case-insensitive matcher for `text`. Returns `None` if the automaton would be
/// too large.
fn search(text: &str) -> Option<AhoCorasick> {
    AhoCorasick::builder().ascii_case_insensitive(true).build([text]).ok()
}

impl Filter {
    pub(super) fn new(r: &v1::ListQueueRequest, now_ms: u64) -> Self {
        let id = r.message_id.trim();
        let id = id.strip_prefix('<').unwrap_or(id);
        let mut id = id.strip_suffix('>').unwrap_or(id).to_owned();
        id.truncate(id.floor_char_boundary(MESSAGE_ID));
        let destination = r.destination.trim().trim_end_matches('.');
        let [destination, from, to] = [destination, &r.from, &r.to].map(str::to_ascii_lowercase);
        let texts = [&destination, &from, &to, &id, &r.hold, &r.submitter]
            .into_iter()
            .filter(|text| !matches!(text.as_str(), "" | "<>"));
        Self {
            texts: texts.filter_map(|text| search(text)).collect(),
            destination,
            from,
            to,
            message_id: id,
            hold: r.hold.clone(),
            submitter: r.submitter.clone(),
            held_copies: r.held_copies,
            quarantined: r.quarantined,
            until_ms: (r.older_than_ms > 0).then(|| now_ms.saturating_sub(r.older_than_ms)),
            reason: Some(r.reason()).filter(|r| *r != Reason::Unspecified),
        }
    }

    pub(super) fn takes_all(&self) -> bool {
        let texts = [&self.destination, &self.from, &self.to, &self.message_id, &self.hold, &self.submitter];
        texts.into_iter().all(String::is_empty) && self.reason.is_none() && !self.held_copies && !self.quarantined
    }

    /// Returns the messages of a shard that may match, if this node has the shard's delivery index.
    pub(super) fn candidates(&self, shard: &Explainer<'_>) -> Option<Vec<MessageId>> {
        let texts = BloomFilter::default().with_sender(&self.from).with_recipient(&self.to);
        let texts = texts.with_message_id(&self.message_id);
        shard.candidates(&texts, &self.destination, self.reason)
    }

    /// Returns whether a message may match, judging by its encoded record. This is much faster than
    /// decoding it.
    pub(super) fn may_want(&self, record: &[u8]) -> bool {
        self.texts.iter().all(|text| text.is_match(record))
    }

    /// Checks the conditions on the message itself: sender, submitter, hold reason and Message-ID.
    pub(super) fn wants(&self, m: &StoredMessage) -> bool {
        let from = m.record.envelope.as_ref();
        let from = from.map_or("", |e| e.reverse_path.as_str());
        let entry = m.record.entry.as_ref();
        let from_fits = match self.from.as_str() {
            "<>" => from.is_empty(),
            part => from.to_ascii_lowercase().contains(part),
        };
        from_fits
            && m.record.hold.contains(&self.hold)
            && is_from(m, &self.submitter)
            && (!self.held_copies || m.recipients.iter().enumerate().any(|(n, r)| m.record.is_held_copy(n, r)))
            && (!self.quarantined || m.recipients.iter().any(v1::RecipientRecord::is_in_quarantine))
            && (self.message_id.is_empty() || entry.is_some_and(|e| e.message_id == self.message_id))
    }

    fn wants_recipient(&self, mailbox: &str, domain: &str, reason: i32) -> bool {
        (self.destination.is_empty() || domain == self.destination)
            && mailbox.to_ascii_lowercase().contains(&self.to)
            && self.reason.is_none_or(|wanted| reason == i32::from(wanted))
    }

    /// Returns whether an unsettled recipient meets the conditions on recipients. `shown` supplies
    /// the reason why each is waiting.
    pub(super) fn takes(&self, m: &StoredMessage, shown: &v1::QueuedMessage) -> bool {
        let given = m.record.envelope.iter().flat_map(|e| &e.recipients);
        let mut all = given.zip(&m.recipients).zip(&shown.recipients);
        self.takes_all()
            || all.any(|((given, r), shown)| {
                is_open(r) && self.wants_recipient(&given.mailbox, &given.domain(), shown.reason_kind)
            })
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;
    use prost::Message as _;

    /// Builds a message from Ann to these recipients, of which the first is already delivered.
    fn message(to: &[&str]) -> (StoredMessage, v1::QueuedMessage) {
        let recipients = to.iter().map(|to| v1::Recipient { mailbox: (*to).to_owned(), ..Default::default() });
        let state = |n| {
            if n == 0 { State::Delivered } else { State::Waiting }
        };
        let m = StoredMessage {
            id: MessageId::from_slice(&[1; 16]).unwrap(),
            record: v1::MessageRecord {
                envelope: Some(v1::Envelope {
                    reverse_path: "Ann@client.example".into(),
                    recipients: recipients.collect(),
                    ..Default::default()
                }),
                entry: Some(v1::EntryRecord { message_id: "1@client".into(), ..Default::default() }),
                hold: "under repair".into(),
                ..Default::default()
            },
            recipients: (0..to.len())
                .map(|n| v1::RecipientRecord { state: state(n).into(), ..Default::default() })
                .collect(),
        };
        let shown = v1::QueuedMessage {
            recipients: (0..to.len())
                .map(|_| v1::QueuedRecipient { reason_kind: Reason::Paused.into(), ..Default::default() })
                .collect(),
            ..Default::default()
        };
        (m, shown)
    }

    #[test]
    fn all_conditions_have_to_be_true_of_a_recipient_who_waits() {
        let (m, shown) = message(&["bob@a.example", "eve@b.example", "Kim@c.example"]);
        let request = |change: &dyn Fn(&mut v1::ListQueueRequest)| {
            let mut r = v1::ListQueueRequest::default();
            change(&mut r);
            let filter = Filter::new(&r, 0);
            let wanted = filter.wants(&m) && filter.takes(&m, &shown);
            assert!(!wanted || filter.may_want(&m.record.encode_to_vec()));
            wanted
        };
        assert!(request(&|_| {}));
        assert!(request(&|r| r.from = "ann@".into()));
        assert!(!request(&|r| r.from = "<>".into()));
        assert!(request(&|r| r.to = "kim@C".into()));
        assert!(!request(&|r| r.to = "bob".into()), "he has it");
        assert!(request(&|r| r.destination = "B.example".into()));
        assert!(request(&|r| r.destination = "b.example.".into()));
        assert!(!request(&|r| r.destination = "example".into()));
        assert!(!request(&|r| {
            r.destination = "b.example".into();
            r.to = "kim".into();
        }));
        assert!(request(&|r| r.message_id = " <1@client> ".into()));
        assert!(!request(&|r| r.message_id = "1@clien".into()));
        assert!(request(&|r| r.hold = "repair".into()));
        assert!(!request(&|r| r.hold = "died".into()));
        assert!(request(&|r| r.reason = Reason::Paused.into()));
        assert!(!request(&|r| r.reason = Reason::Held.into()));
    }
}
