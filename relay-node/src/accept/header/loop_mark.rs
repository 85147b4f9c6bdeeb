//! The field by which we recognise mail that a tenant hands back for a recipient to whom we have delivered it there.
//!
//! Its value is the id of the message, and a keyed hash of each recipient. All recipients of a transaction see it, so
//! it names nobody, and is padded so that it does not tell whether there are blind copies.
use data_encoding::BASE64URL_NOPAD;
use sealane_evidence::SigningKey;
use sealane_message::Header;
use sealane_types::{Mailbox, MessageId};
use std::collections::BTreeSet;

const NAME: &str = "X-Sealane-Loop";
/// The number of hashes is a multiple of this.
const PADDED_HASHES: usize = 16;
const HASHES_PER_LINE: usize = 8;
/// The length of a hash, in bytes.
const HASH_BYTES: usize = 6;
/// Maximum number of fields that are read, from the top. A loop through more mailboxes ends at the limit of hops.
const MAX_FIELDS: usize = 4;
/// Maximum length of the id in a field, in bytes.
const MAX_ID_BYTES: usize = 64;

fn hash(key: &SigningKey, id: &str, recipient: &str) -> String {
    let whole = key.pseudonym("loop", &format!("{id} {}", recipient.to_lowercase()));
    BASE64URL_NOPAD.encode(&whole[..HASH_BYTES])
}

/// The marks in the header of a message: each id with its hashes.
#[derive(Debug, Default)]
pub(crate) struct LoopMarks(Vec<(String, BTreeSet<String>)>);

impl LoopMarks {
    /// Returns the field for the delivery of the message `id` to `recipients`, with its line end.
    pub(crate) fn field<'a>(key: &SigningKey, id: MessageId, recipients: impl Iterator<Item = &'a Mailbox>) -> String {
        let id = id.to_string();
        let mut hashes: Vec<_> = recipients.map(|mailbox| hash(key, &id, &mailbox.to_string())).collect();
        let padding = hashes.len()..hashes.len().next_multiple_of(PADDED_HASHES);
        hashes.extend(padding.map(|number| hash(key, &id, &number.to_string())));
        hashes.sort();
        let lines: Vec<_> = hashes.chunks(HASHES_PER_LINE).map(|line| line.join(" ")).collect();
        format!("{NAME}: {id}\r\n\t{}\r\n", lines.join("\r\n\t"))
    }

    pub(crate) fn read(header: Header<'_>) -> Self {
        let mark = |text: String| {
            let mut words = text.split_ascii_whitespace().map(str::to_owned);
            Some((words.next().filter(|id| id.len() <= MAX_ID_BYTES)?, words.collect()))
        };
        Self(header.all(NAME).take(MAX_FIELDS).filter_map(|field| mark(field.text())).collect())
    }

    /// Whether we have delivered the message to `recipient` before.
    pub(crate) fn has(&self, key: &SigningKey, recipient: &Mailbox) -> bool {
        self.0.iter().any(|(id, hashes)| hashes.contains(&hash(key, id, &recipient.to_string())))
    }
}
