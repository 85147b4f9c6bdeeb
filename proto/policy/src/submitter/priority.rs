//! The field `priority` of a Submitter, which marks its mail as bulk mail.
use crate::{
    Submitters,
    yaml::{ConversionError, words::Word, wrong},
};
use sealane_records::v1;

/// Returns whether the given priority is `bulk`.
pub(crate) fn stored(given: Option<Word>) -> Result<bool, ConversionError> {
    match given {
        None => Ok(false),
        Some(Word(word)) if word.eq_ignore_ascii_case("normal") => Ok(false),
        Some(Word(word)) if word.eq_ignore_ascii_case("bulk") => Ok(true),
        Some(Word(word)) => wrong("priority", format!("{word:?} is unknown: write bulk or normal")),
    }
}

pub(crate) fn readable(submitter: &v1::SubmitterDocument) -> Option<Word> {
    submitter.bulk.then(|| Word("bulk".to_owned()))
}

impl Submitters {
    /// Whether the submitter has `priority: bulk`.
    pub fn is_bulk(&self, submitter: &str) -> bool {
        self.bulk.contains(submitter)
    }

    /// Returns the names of the submitters with `priority: bulk`.
    pub fn bulk(&self) -> impl Iterator<Item = &str> {
        self.bulk.iter().map(String::as_str)
    }
}
