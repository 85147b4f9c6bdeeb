//! Parsing of hand-written YAML: tolerant of file encodings, with errors that give the line, the
//! field and a fix, and with units for sizes and durations.
#![forbid(unsafe_code)]

mod closest_name;
mod documents;
mod errors;
mod keys;
mod text;
mod units;

pub use closest_name::closest_name;
pub use documents::{Document, documents};
pub use keys::line_of;
pub use text::{is_odd_space, text};
pub use units::{ByteSize, ConfigSpan};

use serde::de::DeserializeOwned;

/// What is wrong with a text, and where.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{}{reason}", .field.as_ref().map_or_else(String::new, |f| format!("{f}: ")))]
pub struct YamlError {
    /// The line number, counted from 1.
    pub line: Option<u64>,
    /// The key whose value is wrong, where that can be told.
    pub field: Option<String>,
    /// The description of the error, usually with a suggested fix.
    pub reason: String,
}

/// Deserialises a text that has at most one document.
pub fn parse<T: DeserializeOwned>(text: &str) -> Result<T, YamlError> {
    match documents(text).as_slice() {
        // An empty file is valid if every field has a default.
        [] => errors::parse(""),
        [one] => one.parse(),
        [_, second, ..] => Err(YamlError {
            line: Some(second.line()),
            field: None,
            reason: "a second document begins here: one is read".to_owned(),
        }),
    }
}
