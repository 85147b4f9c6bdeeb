//! Key records in DNS (RFC 6376 section 3.6.1).
use crate::Algorithm;
use data_encoding::BASE64;

/// Maximum bytes of one string in a TXT record (RFC 1035 section 3.3).
const MAX_STRING_BYTES: usize = 255;

/// Returns the text of the TXT record to publish at `selector._domainkey.domain`.
pub fn value(algorithm: Algorithm, public: &[u8]) -> String {
    let key = BASE64.encode(public);
    format!("v=DKIM1; k={}; p={key}", algorithm.name())
}

/// Splits a record's text into strings of at most 255 bytes, which verifiers concatenate.
pub fn strings(value: &str) -> Vec<&str> {
    let mut out = Vec::new();
    let mut rest = value;
    while let Some((string, more)) = rest.split_at_checked(MAX_STRING_BYTES) {
        out.push(string);
        rest = more;
    }
    if !rest.is_empty() {
        out.push(rest);
    }
    out
}

/// Whether a TXT record, with its strings concatenated, publishes this public key.
pub fn matches(record: &str, public: &[u8]) -> bool {
    let key = BASE64.encode(public);
    record.split(';').filter_map(|tag| tag.split_once('=')).any(|(name, value)| {
        let value: String = value.split_ascii_whitespace().collect();
        name.trim() == "p" && value == key
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_key_has_several_strings_and_is_found_again() {
        let public = [7; 294];
        let value = value(Algorithm::Rsa, &public);
        let strings = strings(&value);
        let lengths: Vec<usize> = strings.iter().map(|s| s.len()).collect();
        assert_eq!(lengths, [255, 155]);
        assert!(matches(&strings.concat(), &public));
        assert!(matches(&value.replace("p=", "p = ").replace("; ", ";\t"), &public));
        assert!(!matches(&value, &[8; 294]));
        assert!(!matches("v=DKIM1; p=", &public), "it is revoked");
    }
}
