//! The host name of a relay, as an operator types it.
use sealane_types::DomainName;
use serde::Deserialize;
use std::str::FromStr;

/// A host name in lower case, with A-labels and without a trailing dot.
#[derive(Debug, Clone, Deserialize)]
#[serde(try_from = "String")]
pub struct Hostname(pub String);

impl FromStr for Hostname {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let name = text.trim().trim_end_matches('.').as_bytes();
        let name = idna::domain_to_ascii_cow(name, idna::AsciiDenyList::EMPTY);
        let name = name.unwrap_or_default().into_owned();
        if name.starts_with('[') || DomainName::parse(&name).is_err() {
            return Err(format!("{text:?} is not a host name, such as mx1.example.org"));
        }
        Ok(Self(name))
    }
}

impl TryFrom<String> for Hostname {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        text.parse()
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    #[test]
    fn a_host_name_is_normalized_and_anything_else_is_refused() {
        let name: Hostname = "MX.bücher.example.".parse().unwrap();
        assert_eq!(name.0, "mx.xn--bcher-kva.example");
        for wrong in ["", "mx.example:25", "[192.0.2.1]", "a b"] {
            assert!(wrong.parse::<Hostname>().is_err(), "{wrong}");
        }
    }
}
