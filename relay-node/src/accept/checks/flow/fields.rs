//! Reads the header fields that conditions name.
use crate::{accept::Refused, metrics::Refusal};
use sealane_message::{Fields, Header, Limits};
use sealane_policy::ReceivedMessage;
use sealane_runtime::blocking;
use std::collections::BTreeSet;

/// The maximum size of all fields of one name, in bytes. More is refused and not cut off, or padding
/// would hide a text from a rule.
const MAX_FIELD_BYTES: usize = 64 << 10;
/// The maximum number of subjects that are read in a bounce, and the bytes that are read of each.
const MAX_RETURNED_SUBJECTS: usize = 16;
const MAX_RETURNED_SUBJECT_BYTES: usize = 4 << 10;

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

/// Records the subjects in a bounce, and returns their size in bytes. Every line is looked at, because some servers
/// attach the original, and others quote it in their text.
pub(super) fn read_returned_subjects(bounce: &[u8], message: &mut ReceivedMessage) -> usize {
    const START: &[u8] = b"subject:";
    let lines = memchr::memchr_iter(b'\n', bounce).filter_map(|at| bounce.get(at + 1..));
    let subjects = lines.filter(|rest| rest.get(..START.len()).is_some_and(|name| name.eq_ignore_ascii_case(START)));
    let mut total = 0;
    for rest in subjects.take(MAX_RETURNED_SUBJECTS) {
        let field = Fields::new(rest.get(..MAX_RETURNED_SUBJECT_BYTES).unwrap_or(rest)).next();
        let value = field.and_then(|field| field.value_if_resembles("Subject")).unwrap_or_default();
        message.add_returned_subject(value);
        total += value.len();
    }
    total
}
