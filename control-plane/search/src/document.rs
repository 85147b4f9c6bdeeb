//! What a search compares of a record. The index keeps exactly this.
use crate::{
    address::{canonical, inside, original, with_u_labels},
    record::Record,
    spelling::spellings,
};
use sealane_policy::fold;
use sealane_records::v1::{self, MailState};
use sealane_types::MessageId;
use std::{
    hash::{DefaultHasher, Hash, Hasher},
    net::{IpAddr, SocketAddr},
};

/// The character before and after each value of a field. A search for a whole value is thus a
/// search for a substring too.
pub(crate) const DELIMITER: char = '\n';
/// The value that stands for the null reverse-path.
pub(crate) const NULL_SENDER: &str = "<>";

/// A list of texts that can be searched.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Field {
    /// The reverse-path, the address in the From field, and those that a Flow rule replaced.
    Senders,
    /// The mailboxes, and the aliases that led to them.
    Recipients,
    /// The recipients that Flow rules added. They are apart because limited callers never see them.
    Copies,
    Subject,
    /// The submitter, and the directory's user.
    Logins,
    /// The display name in the From field.
    Name,
    /// The sender and the submitter of the letter to which an offer or a code belongs. Only a caller's
    /// scope is compared with them.
    LetterOrigin,
}

impl Field {
    pub(crate) const COUNT: usize = 7;
}

/// A set of states.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct States(u8);

impl States {
    pub(crate) fn new(states: impl IntoIterator<Item = MailState>) -> Self {
        let bit = |state: MailState| 1_u8 << i32::from(state);
        Self(states.into_iter().fold(0, |all, state| all | bit(state)))
    }

    pub(crate) fn intersects(self, other: Self) -> bool {
        self.0 & other.0 != 0
    }

    /// Whether a recipient is still in the queue.
    pub(crate) fn is_waiting(self) -> bool {
        self.intersects(Self(0).and_waiting())
    }

    /// Adds the states of recipients in the queue.
    pub(crate) fn and_waiting(self) -> Self {
        Self(self.0 | Self::new([MailState::Held, MailState::Deferred, MailState::Queued]).0)
    }
}

/// The values of a record that are not text.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Attributes {
    pub(crate) id: MessageId,
    /// The [`hash`] of the Message-ID, which matches only as a whole.
    pub(crate) message_id: u64,
    pub(crate) client: Option<IpAddr>,
    pub(crate) states: States,
}

#[derive(Debug)]
pub(crate) struct Document {
    pub(crate) attributes: Attributes,
    /// The delimited values of each [`Field`], in canonical form.
    pub(crate) texts: [String; Field::COUNT],
}

impl Document {
    pub(crate) fn new(record: &Record) -> Self {
        let envelope = &record.envelope;
        let entry = &record.entry;
        let mut texts: [String; Field::COUNT] = Default::default();
        let senders = &mut texts[Field::Senders as usize];
        push_sender(senders, &envelope.reverse_path);
        if let Some(address) = entry.original_sender() {
            push_address(senders, address);
        }
        if let Some((name, address)) = entry.author_parts() {
            if !address.eq_ignore_ascii_case(envelope.given_sender(Some(entry))) {
                push_address(senders, address);
            }
            push_text(&mut texts[Field::Name as usize], name);
        }
        if let Some(letter) = &envelope.letter {
            let origin = &mut texts[Field::LetterOrigin as usize];
            push_address(origin, &letter.sender);
            push(origin, &fold(&letter.submitter));
        }
        for (number, recipient, _) in record.recipients() {
            let field = if envelope.is_copy(number) { Field::Copies } else { Field::Recipients };
            push_recipient(&mut texts[field as usize], recipient);
        }
        let subject = &mut texts[Field::Subject as usize];
        let prefix = entry.flow.as_ref().map_or("", |flow| &flow.subject_prefix);
        push_text(subject, &[prefix, &entry.subject].concat());
        let of_user = (!entry.user.is_empty()).then(|| format!("{}/{}", entry.submitter, entry.user));
        for login in [&entry.submitter, &entry.user].into_iter().chain(&of_user) {
            push(&mut texts[Field::Logins as usize], &fold(login));
        }
        let attributes = Attributes {
            id: record.id,
            message_id: hash(&entry.message_id),
            client: client(entry),
            states: States::new(record.outcomes.iter().map(|outcome| outcome.state)),
        };
        Self { attributes, texts }
    }
}

fn push(text: &mut String, value: &str) {
    if value.is_empty() {
        return;
    }
    text.reserve(value.len() + 2);
    if text.is_empty() {
        text.push(DELIMITER);
    }
    text.push_str(value);
    text.push(DELIMITER);
}

fn push_text(text: &mut String, value: &str) {
    for spelling in spellings(value) {
        push(text, &spelling);
    }
}

/// Appends an address, or the value that stands for the null reverse-path if it is empty.
pub(crate) fn push_sender(text: &mut String, address: &str) {
    match address {
        "" => push(text, NULL_SENDER),
        address => push_address(text, address),
    }
}

/// Appends an address in canonical form, and the one inside it if there is any. Each is repeated with U-labels if its
/// domain has any.
fn push_address(text: &mut String, address: &str) {
    for address in [canonical(address)].into_iter().chain(inside(address)) {
        push(text, &address);
        if let Some(unicode) = with_u_labels(&address) {
            push(text, &unicode);
        }
    }
}

/// Appends the addresses of a recipient to the text of a field.
pub(crate) fn push_recipient(text: &mut String, recipient: &v1::Recipient) {
    push_address(text, &recipient.mailbox);
    if let Some(address) = original(recipient) {
        push_address(text, &address);
    }
}

pub(crate) fn hash(message_id: &str) -> u64 {
    let mut hasher = DefaultHasher::new();
    message_id.hash(&mut hasher);
    hasher.finish()
}

/// Returns the client's address, or `None` for mail that the cluster wrote.
pub(crate) fn client(entry: &v1::EntryRecord) -> Option<IpAddr> {
    let peer: SocketAddr = entry.peer.parse().ok()?;
    Some(peer.ip().to_canonical())
}
