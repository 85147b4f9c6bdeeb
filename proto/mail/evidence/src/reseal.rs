//! Re-signs the trace field at delivery. This is needed if the field was stored before the whole
//! message had arrived, or if the relay has re-encoded, signed or encrypted the content.
use crate::{
    Covered, Hash, SigningKey,
    field::{NAME, signature, strip_white_space},
    hex,
};
use memchr::memmem;
use sealane_message::Fields;
use std::ops::Range;

/// Bytes by which [`StoredField::resign`] may lengthen a field: `xh`, `leaf` and a key's name.
pub const MAX_FIELD_GROWTH: usize = 512;
/// Bytes of the last tag, `s=` and a signature in Base64, with the line end.
const SIGNATURE_TAG: usize = 2 + 88 + 2;

/// The topmost trace field of a message in the queue.
#[derive(Debug, Clone, Copy)]
pub struct StoredField<'a> {
    offset: usize,
    raw: &'a [u8],
}

impl<'a> StoredField<'a> {
    /// Finds the topmost Relay-Trace field in the first bytes of a message.
    pub fn find(start: &'a [u8]) -> Option<Self> {
        let mut offset = 0;
        for field in Fields::new(start) {
            let raw = field.raw();
            if field.is(NAME) {
                // Every signature ends in `==`, so this detects a field that `start` cuts short.
                return raw.ends_with(b"==\r\n").then_some(Self { offset, raw });
            }
            offset += raw.len();
        }
        None
    }

    /// Returns the byte range of the field in the message.
    pub fn range(&self) -> Range<usize> {
        self.offset..self.offset + self.raw.len()
    }

    /// Whether the field covers the whole message.
    pub fn is_whole(&self) -> bool {
        memmem::find(self.raw, b"c=all;").is_some()
    }

    /// Returns a field with the same entry details, signed over `covered` and padded to the length
    /// of the stored field. Returns `None` if the stored field does not belong to message `id`.
    ///
    /// `leaf` is the message's leaf hash in the log. Pass it if it cannot be computed from
    /// `covered`.
    pub fn resign(&self, key: &SigningKey, id: &str, covered: &Covered, leaf: Option<&Hash>) -> Option<String> {
        let stored = strip_white_space(self.raw);
        let tag = |name: &str| {
            let mut tags = stored.split(';').filter_map(|tag| tag.split_once('='));
            tags.find(|(n, _)| *n == name).map(|(_, value)| value)
        };
        // The sender could not know the id in advance, so a match shows that the field is ours.
        if tag("id")? != id {
            return None;
        }
        let entry = format!(
            "{NAME}: v=1; k={}; t={};\r\n\tid={id}; in={}; tls={};\r\n\twho={}; rule={};\r\n\trec={};",
            key.public().id(),
            tag("t")?,
            tag("in")?,
            tag("tls")?,
            tag("who")?,
            tag("rule")?,
            tag("rec")?,
        );
        let mut hashes = String::new();
        covered.write_tags(&mut hashes);
        if let Some(leaf) = leaf {
            hashes = format!("{hashes}leaf={};\r\n\t", hex(leaf));
        }
        // Omitting the fold before `c` saves room, in case the stored `c` value is shorter than
        // "all".
        let length = entry.len() + hashes.len() + SIGNATURE_TAG;
        let padding = " ".repeat(self.raw.len().saturating_sub(length).max(1));
        let text = format!("{entry}{padding}{hashes}s=");
        Some(format!("{text}{}\r\n", signature(key, &text)))
    }
}

/// Returns the message with its trace field re-signed over the current content. Returns `None` if
/// the topmost trace field is missing or does not belong to `id`.
///
/// The field gets no `leaf` tag, which would let anyone test guesses about encrypted content.
pub fn reseal(key: &SigningKey, id: &str, message: &[u8]) -> Option<Vec<u8>> {
    let stored = StoredField::find(message)?;
    let Range { start, end } = stored.range();
    let above = message.get(..start)?;
    let below = message.get(end..)?;
    let field = stored.resign(key, id, &Covered::new(below, true), None)?;
    Some([above, field.as_bytes(), below].concat())
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;
    use crate::{Keys, Status, field::Seal, verify};
    use sealane_records::v1;
    use std::sync::Arc;

    fn key() -> Arc<SigningKey> {
        Arc::new(SigningKey::new("a", &[1; 32]).unwrap())
    }

    fn seal() -> Seal {
        let entry = v1::EntryRecord { submitter: "ann".into(), listener: "mx".into(), ..Default::default() };
        Seal::new(key(), entry, v1::Envelope::default())
    }

    fn status(message: &[u8]) -> Status {
        verify(message, &Keys::from(key().public().clone())).status()
    }

    #[test]
    fn resealing_signs_the_new_content_and_keeps_the_entry_details() {
        let below = "From: a\r\n\r\nplain\r\n";
        let field = seal().field("0abc", &Covered::new(below.as_bytes(), true));
        let made = format!("Received: x\r\n{field}From: a\r\n\r\nsecret\r\n");
        assert_eq!(status(made.as_bytes()), Status::Broken);
        let again = reseal(&key(), "0abc", made.as_bytes()).unwrap();
        let text = String::from_utf8(again.clone()).unwrap();
        assert_eq!(status(&again), Status::Verified, "{text}");
        assert!(text.starts_with("Received: x\r\nRelay-Trace: v=1;") && text.contains(" in=mx;"));
        assert!(reseal(&key(), "0abd", made.as_bytes()).is_none());
        assert!(reseal(&key(), "0abc", below.as_bytes()).is_none());
    }

    #[test]
    fn a_provisional_field_is_completed_in_the_same_length_wherever_it_was_written() {
        for below in ["From: a\r\n\r\nsome lines\r\nof text\r\n", "Bcc: a\r\n\r\nx"] {
            for arrived in 0..=below.len() {
                let begun = Covered::new(&below.as_bytes()[..arrived], false);
                let stored = seal().field("0abc", &begun) + below;
                let stored = stored.as_bytes();
                assert!(!StoredField::find(stored).unwrap().is_whole());
                assert_eq!(status(stored), Status::Partial, "{arrived}");
                let completed = reseal(&key(), "0abc", stored).unwrap();
                assert_eq!(completed.len(), stored.len(), "{arrived}");
                assert!(StoredField::find(&completed).unwrap().is_whole());
                assert_eq!(status(&completed), Status::Verified, "{arrived}");
            }
        }
    }
}
