//! ARC sets (RFC 8617 section 5.1), which tell a later server what we found before we changed a message.
use crate::{Content, Signer, fields::relaxed};
use sealane_message::{Fields, Header};
use std::collections::BTreeMap;

/// The fields of a set, in the order in which a seal signs them (section 5.1.1).
const NAMES: [&str; 3] = ["ARC-Authentication-Results", "ARC-Message-Signature", "ARC-Seal"];
/// The highest instance (section 4.2.1).
const MAX_INSTANCE: usize = 50;

/// Why a message gets no ARC set.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NotSealed {
    /// An earlier seal says `cv=fail`, or the chain has all the sets that it may have.
    ChainEnded,
    /// The key has failed.
    Unusable,
}

/// The ARC sets that a message has.
#[derive(Debug, Default)]
pub struct Chain {
    /// The canonical form of each field, by its instance and its position in [`NAMES`].
    fields: BTreeMap<(usize, usize), Vec<u8>>,
    /// Whether a field is repeated, or has no valid instance.
    is_malformed: bool,
    has_failed: bool,
}

fn tag<'a>(value: &'a str, name: &str) -> Option<&'a str> {
    let mut tags = value.split(';').filter_map(|tag| tag.split_once('='));
    tags.find(|(found, _)| found.trim() == name).map(|(_, value)| value.trim())
}

impl Chain {
    pub(crate) fn read(header: Header<'_>) -> Self {
        let mut chain = Self::default();
        for field in header.fields() {
            let Some(position) = NAMES.iter().position(|name| field.is(name)) else {
                continue;
            };
            let value = field.text();
            let instance = tag(&value, "i").and_then(|text| text.parse().ok());
            let Some(instance) = instance.filter(|instance| (1..=MAX_INSTANCE).contains(instance)) else {
                chain.is_malformed = true;
                continue;
            };
            let mut canonical = Vec::new();
            relaxed(field.name(), field.value(), &mut canonical);
            canonical.extend_from_slice(b"\r\n");
            chain.is_malformed |= chain.fields.insert((instance, position), canonical).is_some();
            chain.has_failed |=
                field.is("ARC-Seal") && tag(&value, "cv").is_some_and(|cv| cv.eq_ignore_ascii_case("fail"));
        }
        chain
    }

    fn len(&self) -> usize {
        self.fields.last_key_value().map_or(0, |((instance, _), _)| *instance)
    }

    /// Returns the value of `cv=`. `has_passed` is what verification found when the message arrived.
    fn status(&self, has_passed: bool) -> &'static str {
        match self.len() {
            _ if self.is_malformed => "fail",
            0 => "none",
            sets if has_passed && self.fields.len() == sets * NAMES.len() => "pass",
            _ => "fail",
        }
    }
}

impl Signer {
    /// Returns the three fields of the next set of `chain`, with their line ends. `results` is the value of an
    /// Authentication-Results field, `has_passed` says whether the chain was valid on arrival, and `now` is in seconds
    /// since 1970.
    pub fn seal(
        &self,
        content: &Content,
        chain: &Chain,
        has_passed: bool,
        results: &str,
        now: u64,
    ) -> Result<String, NotSealed> {
        let [results_name, signature_name, seal_name] = NAMES;
        if chain.has_failed || chain.len() == MAX_INSTANCE {
            return Err(NotSealed::ChainEnded);
        }
        let instance = format!("i={}", chain.len() + 1);
        let status = chain.status(has_passed);
        let results = format!("{results_name}: {instance}; {results}\r\n");
        let signature = self.message_signature(signature_name, &instance, &format!("t={now}"), content);
        let signature = signature.ok_or(NotSealed::Unusable)?;
        // The seal of a failed chain covers only its own set (section 5.1.2).
        let earlier = chain.fields.values().filter(|_| status == "pass");
        let mut text: Vec<u8> = earlier.flatten().copied().collect();
        for field in [&results, &signature].into_iter().flat_map(|field| Fields::new(field.as_bytes())) {
            relaxed(field.name(), field.value(), &mut text);
            text.extend_from_slice(b"\r\n");
        }
        let algorithm = self.algorithm();
        let domain = &self.domain;
        let selector = &self.selector;
        let value = format!(" {instance}; a={algorithm}; cv={status};\r\n\td={domain}; s={selector}; t={now};\r\n\tb=");
        let seal = self.complete(seal_name, value, text).ok_or(NotSealed::Unusable)?;
        Ok([seal, signature, results].concat())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_whole_chain_that_was_verified_passes() {
        let set = |i, cv| {
            format!("ARC-Seal: i={i}; cv={cv}\r\narc-message-signature: a=x;\r\n i = {i}\r\n{}: i={i}; a\r\n", NAMES[0])
        };
        for (header, has_passed, expected) in [
            (String::new(), true, (0, "none", false)),
            (set(2, "pass") + &set(1, "none"), true, (2, "pass", false)),
            (set(1, "none"), false, (1, "fail", false)),
            (set(2, "pass"), true, (2, "fail", false)),
            (set(1, "none").repeat(2), true, (1, "fail", false)),
            (set(51, "pass"), true, (0, "fail", false)),
            ("ARC-Seal: i=1\r\n".to_owned(), true, (1, "fail", false)),
            (set(2, "Fail") + &set(1, "none"), false, (2, "fail", true)),
        ] {
            let chain = Chain::read(Header::parse(header.as_bytes()));
            assert_eq!((chain.len(), chain.status(has_passed), chain.has_failed), expected, "{header}");
        }
    }
}
