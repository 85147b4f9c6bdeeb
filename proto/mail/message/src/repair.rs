//! What all repairs of a header share.
//!
//! A header ends at its first empty line. A repair inserts one before the *broken line*, which is the first that is no
//! field. Whatever stands between the two is *displaced* into the body, where nothing removes it and no rule reads it.
use crate::{Field, Header, Line, MAX_NAME_BYTES, address};

/// The fields that name blind-copy recipients.
pub const BCC_FIELDS: [&str; 2] = ["Bcc", "Resent-Bcc"];
/// The fields that count as missing without a [usable value](Field::has_usable_value).
pub const VALUED_FIELDS: [&str; 4] = ["From", "Sender", "Date", "Message-ID"];
/// The field with which `sendmail` tells a relay that it has displaced the first paragraph of the body. Its value is
/// the number of the broken line.
pub const BROKEN_LINE_FIELD: &str = "X-Sealane-Broken-Line";
pub(crate) const BYTE_ORDER_MARK: &[u8] = b"\xef\xbb\xbf";

/// The first line of a header that is no field.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BrokenLine<'a> {
    /// Its number. The first line of the header has 1.
    pub number: usize,
    /// The offset of its first byte.
    pub offset: usize,
    /// The Bcc field directly above it, if the line [continues its list](continues_address_list).
    pub cut_bcc: Option<Field<'a>>,
}

impl<'a> Header<'a> {
    /// Returns the line at which a repair ends this header, if it needs one.
    pub fn broken_line(&self) -> Option<BrokenLine<'a>> {
        let sound = self.fields().take_while(|field| !field.is_malformed());
        let (offset, last) = sound.fold((0, None), |(offset, _), field| (offset + field.raw().len(), Some(field)));
        let (above, rest) = self.as_bytes().split_at(offset);
        (!rest.is_empty()).then(|| BrokenLine {
            number: memchr::memchr_iter(b'\n', above).count() + 1,
            offset,
            cut_bcc: last.filter(|field| {
                field.is_bcc() && continues_address_list(field.value().trim_ascii_end().ends_with(b","), rest)
            }),
        })
    }
}

impl Field<'_> {
    /// Whether a From field has an address outside its encoded-words, or any other field has more than white space,
    /// comments and the punctuation of an address.
    pub fn has_usable_value(&self) -> bool {
        let text = self.text();
        if self.is("From") { address::has_address(&text) } else { address::has_words(&text) }
    }

    /// Whether a lenient program could take this for one of the [`BCC_FIELDS`].
    pub fn is_bcc(&self) -> bool {
        BCC_FIELDS.iter().any(|name| self.value_if_resembles(name).is_some())
    }
}

/// Whether the line at the start of `text` belongs to the list of addresses above it, which may end in a comma.
pub fn continues_address_list(ends_in_comma: bool, text: &[u8]) -> bool {
    ends_in_comma || text.iter().take(MAX_NAME_BYTES).take_while(|byte| **byte != b'\n').any(|byte| *byte == b'@')
}

/// Returns the length of the byte order mark before the first field of a message, which a repair drops, or 0. Returns
/// `None` if more of the first line is needed.
pub fn byte_order_mark(start: &[u8]) -> Option<usize> {
    let Some(line) = start.strip_prefix(BYTE_ORDER_MARK) else {
        return (!BYTE_ORDER_MARK.starts_with(start)).then_some(0);
    };
    Some(if matches!(Line::classify(line)?, Line::Field { .. }) { BYTE_ORDER_MARK.len() } else { 0 })
}

/// Returns the text that refuses a message, because its repair at this `line` would displace `what`.
pub fn broken_line_refusal(line: usize, what: &str) -> String {
    format!(
        "The header breaks off at line {line}, which is no field, so {what} would become part of the body. \
         Indent that line if it continues a field, or else put an empty line before it"
    )
}
