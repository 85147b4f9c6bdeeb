//! YAML that people write: files as editors save them, errors with line, field and way out, sizes
//! and lengths of time with units.
#![forbid(unsafe_code)]

mod documents;
mod errors;
mod keys;
mod meant;
mod text;
mod units;

pub use documents::{Document, documents};
pub use keys::line_of;
pub use meant::meant;
pub use text::{is_odd_space, text};
pub use units::{ByteSize, ConfigSpan};

use serde::de::DeserializeOwned;

/// What is wrong with a text, and where.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{}{reason}", .field.as_ref().map_or_else(String::new, |f| format!("{f}: ")))]
pub struct YamlError {
    /// From 1.
    pub line: Option<u64>,
    /// The key whose value is wrong, where that can be told.
    pub field: Option<String>,
    /// With the way out.
    pub reason: String,
}

/// Reads a text of one document.
pub fn parse<T: DeserializeOwned>(text: &str) -> Result<T, YamlError> {
    match documents(text).as_slice() {
        // Everything may have a default.
        [] => errors::parse(""),
        [one] => one.parse(),
        [_, second, ..] => Err(YamlError {
            line: Some(second.line()),
            field: None,
            reason: "a second document begins here: one is read".to_owned(),
        }),
    }
}
