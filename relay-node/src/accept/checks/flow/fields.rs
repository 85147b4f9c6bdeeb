//! Reads the header fields that conditions name.
use crate::{accept::Refused, metrics::Refusal};
use sealane_message::{Field, Fields, Header, Limits};
use sealane_policy::ReceivedMessage;
use sealane_runtime::blocking;
use std::collections::BTreeSet;

/// The maximum size of all fields of one name, in bytes. More is refused and not cut off, or padding
/// would hide a text from a rule.
const MAX_FIELD_BYTES: usize = 64 << 10;
/// The maximum number of fields that are read of other messages inside one, and the bytes that are read of each.
const MAX_ENCLOSED_FIELDS: usize = 256;
const MAX_ENCLOSED_FIELD_BYTES: usize = 4 << 10;

/// Records the fields called `names` in `message`, and returns their size in bytes. `staged` begins
/// with the whole header. One that exceeds the default [`Limits`] is refused, which also bounds the
/// cost of editing it.
pub(super) fn read(staged: &[u8], names: &BTreeSet<&str>, message: &mut ReceivedMessage) -> Result<usize, Refused> {
    let refused = |text: String| Refused::new(Refusal::Size, 552, (5, 3, 4), &text);
    blocking::if_large(staged.len(), || {
        let header = Header::parse_within(staged, Limits::DEFAULT)
            .map_err(|why| refused(format!("The message cannot be checked: {why}")))?;
        let mut total = 0;
        for name in names {
            let mut bytes = 0;
            for value in header.fields().filter_map(|f| f.value_if_resembles(name)) {
                bytes += value.len();
                if bytes > MAX_FIELD_BYTES {
                    return Err(refused(format!("The {name} field is too long to be checked")));
                }
                message.add_encoded_field(name, value);
            }
            total += bytes;
        }
        Ok(total)
    })
}

/// Records the fields with which the messages inside `whole` may ask for protection, and returns their size in bytes. In a
/// bounce every line is looked at too, because some servers quote the original in their text.
pub(super) fn read_enclosed(whole: &[u8], is_bounce: bool, message: &mut ReceivedMessage) -> usize {
    let (mut count, mut total) = (0, 0);
    let mut record = |field: Field<'_>| {
        for name in ReceivedMessage::REQUEST_FIELDS {
            if let Some(value) = field.value_if_resembles(name).filter(|_| count < MAX_ENCLOSED_FIELDS) {
                let value = value.get(..MAX_ENCLOSED_FIELD_BYTES).unwrap_or(value);
                message.add_enclosed_field(name, value);
                (count, total) = (count + 1, total + value.len());
            }
        }
    };
    sealane_content::for_each_attached(whole, &mut |attached| Fields::new(attached).for_each(&mut record));
    let lines = memchr::memchr_iter(b'\n', whole).take_while(|_| is_bounce).filter_map(|at| whole.get(at + 1..));
    let is_request = |rest: &&[u8]| {
        let begins_with =
            |name: &&str| rest.get(..name.len()).is_some_and(|own| own.eq_ignore_ascii_case(name.as_bytes()));
        ReceivedMessage::REQUEST_FIELDS.iter().any(begins_with)
    };
    for rest in lines.filter(is_request).take(MAX_ENCLOSED_FIELDS) {
        Fields::new(rest.get(..MAX_ENCLOSED_FIELD_BYTES).unwrap_or(rest)).take(1).for_each(&mut record);
    }
    total
}
