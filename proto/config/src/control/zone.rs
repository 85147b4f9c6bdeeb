//! The name of a node's zone.
use sealane_types::MAX_ZONE_BYTES;
use serde::Deserialize;
use std::str::FromStr;

/// The name of a zone, in lower case and without surrounding white space, so that two spellings of
/// one zone are not taken for two zones. It is empty if the node has no zone.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(try_from = "String")]
pub struct Zone(String);

/// The error for a text that is not the name of a zone.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("must be at most {MAX_ZONE_BYTES} letters, digits, '.', '_' and '-', such as eu-west-1a")]
pub struct InvalidZone;

impl Zone {
    /// Returns the name, which is empty for no zone.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl FromStr for Zone {
    type Err = InvalidZone;

    fn from_str(text: &str) -> Result<Self, InvalidZone> {
        let name = text.trim();
        let is_allowed = |b: u8| b.is_ascii_alphanumeric() || b"._-".contains(&b);
        if name.len() > MAX_ZONE_BYTES || !name.bytes().all(is_allowed) {
            return Err(InvalidZone);
        }
        Ok(Self(name.to_ascii_lowercase()))
    }
}

impl TryFrom<String> for Zone {
    type Error = InvalidZone;

    fn try_from(text: String) -> Result<Self, InvalidZone> {
        text.parse()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn spellings_of_one_zone_are_equal_and_other_text_is_refused() {
        for (text, name) in [("EU-West_1.a\r\n", "eu-west_1.a"), ("1", "1"), (" ", "")] {
            assert_eq!(text.parse(), Ok(Zone(name.to_owned())));
        }
        for text in ["room 1", "zürich", "a\nb", &"z".repeat(64)] {
            assert_eq!(text.parse::<Zone>(), Err(InvalidZone), "{text}");
        }
    }
}
