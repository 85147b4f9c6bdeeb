//! The form in which addresses, and parts of them, are compared.
use sealane_policy::{CanonicalAddress, address_inside, fold};
use sealane_records::{FieldError, v1};
use sealane_smtp::xtext;
use sealane_state_machine::history::forget::Person;
use sealane_types::Mailbox;

/// Returns an address as rules compare it: without quotes, in lower case and NFC, with A-labels and
/// without a trailing dot. The malformed address of a refusal is only folded.
pub(crate) fn canonical(address: &str) -> String {
    let needs_parsing = !address.is_ascii() || address.starts_with('"');
    match needs_parsing.then(|| Mailbox::parse(address)) {
        Some(Ok(mailbox)) => CanonicalAddress::without_extensions(&mailbox).text(),
        _ => fold(address.strip_suffix('.').unwrap_or(address)),
    }
}

/// Returns the canonical address that a reply address or an SRS address stands for.
pub(crate) fn inside(address: &str) -> Option<String> {
    let outer = Mailbox::parse(Some(address).filter(|address| address.contains('='))?).ok()?;
    Some(CanonicalAddress::without_extensions(&address_inside(&outer)?).text())
}

/// Returns a canonical address with U-labels, or `None` if its domain has no valid A-label. A part
/// of a label can be found only in this form, because Punycode encodes a label as a whole.
pub(crate) fn with_u_labels(address: &str) -> Option<String> {
    let (local, domain) = address.rsplit_once('@')?;
    if !domain.contains("xn--") {
        return None;
    }
    let (unicode, validity) = idna::domain_to_unicode(domain);
    validity.is_ok().then(|| format!("{local}@{unicode}"))
}

/// Returns the forms that a part of an address may have in the index. There are two if it could
/// belong to an internationalised domain.
pub(crate) fn canonical_parts(part: &str) -> Vec<String> {
    if part.contains('@') && Mailbox::parse(part).is_ok() {
        // What parses as an address may still end in the middle of a label.
        let as_typed = (!part.is_ascii()).then(|| fold(part));
        return [canonical(part)].into_iter().chain(as_typed).collect();
    }
    // The dot of "ann." belongs to the text, and that of "example.org." does not.
    let part = part.strip_suffix('.').filter(|rest| rest.contains('.')).unwrap_or(part);
    let with_a_labels = |domain: &str| {
        let converted = (!domain.is_ascii()).then(|| idna::domain_to_ascii(domain).ok());
        converted.flatten().filter(|domain| !domain.is_empty())
    };
    let converted = match part.rsplit_once('@') {
        Some((local, domain)) => with_a_labels(domain).map(|d| format!("{}@{d}", fold(local))),
        None => with_a_labels(part),
    };
    [fold(part)].into_iter().chain(converted).collect()
}

/// Returns the address in a recipient's ORCPT parameter, unless it is the mailbox itself. It is what
/// the sender wrote, before an alias or another server replaced it.
pub(crate) fn original(recipient: &v1::Recipient) -> Option<String> {
    let address = match recipient.orcpt.split_once(';')? {
        // These are the escapes that a usual address needs (RFC 6533 section 3).
        (kind, address) if kind.eq_ignore_ascii_case("utf-8") => {
            address.replace("\\x{2B}", "+").replace("\\x{3D}", "=")
        }
        _ => xtext::original_address(&recipient.orcpt)?,
    };
    (!address.eq_ignore_ascii_case(&recipient.mailbox)).then_some(address)
}

/// A whole address in canonical form, whose records are to be deleted.
#[derive(Debug, Clone)]
pub struct Address(String);

impl Address {
    /// Parses an address, which may stand in angle brackets. The error does not repeat it.
    pub fn parse(text: &str) -> Result<Self, FieldError> {
        let text = text.trim();
        let inner = text.strip_prefix('<').and_then(|t| t.strip_suffix('>'));
        let text = inner.unwrap_or(text);
        match Mailbox::parse(text) {
            Ok(mailbox) if mailbox.domain().is_some() => Ok(Self(canonical(text))),
            _ => Err(FieldError::new("address", "give one whole address, such as ann@example.org")),
        }
    }

    /// Whether a text contains this address, even as a part of a longer one.
    pub fn occurs_in(&self, text: &str) -> bool {
        let words = text.split(|c: char| c.is_whitespace() || "<>(),;:".contains(c));
        let mut forms = words.flat_map(canonical_parts);
        forms.any(|form| form.contains(&self.0))
    }

    /// Whether `word` contains this address, and not only a longer one. Punctuation such as `'` and `=`
    /// may stand inside an address as well as before it, so it counts as a boundary.
    fn stands_in(&self, word: &str) -> bool {
        word.match_indices(self.0.as_str()).any(|(at, found)| {
            let before = word[..at].trim_end_matches('.');
            let behind = &word[at + found.len()..];
            let behind = behind.strip_prefix('.').unwrap_or(behind);
            !before.ends_with(|c: char| c.is_alphanumeric() || "-_+".contains(c))
                && !behind.starts_with(|c: char| c.is_alphanumeric() || c == '-')
        })
    }

    /// Whether `word` contains this address as the end of a reply address or an SRS address.
    fn stands_rewritten_in(&self, word: &str) -> bool {
        self.0.rsplit_once('@').is_some_and(|(local, domain)| word.contains(&format!("={domain}={local}@")))
    }
}

impl Person for Address {
    fn has_address(&self, address: &str) -> bool {
        canonical(address) == self.0 || inside(address).as_ref() == Some(&self.0)
    }

    fn is_recipient(&self, recipient: &v1::Recipient) -> bool {
        self.has_address(&recipient.mailbox) || original(recipient).is_some_and(|address| self.has_address(&address))
    }

    fn is_named_in(&self, text: &str) -> bool {
        if !text.contains('@') {
            return false;
        }
        let words = text.split(|c: char| c.is_whitespace() || "<>()[],;:".contains(c));
        words
            .filter(|word| word.contains('@'))
            .any(|word| canonical_parts(word).iter().any(|form| self.stands_in(form) || self.stands_rewritten_in(form)))
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    #[test]
    fn only_the_whole_address_is_a_party_however_it_is_spelt() {
        let address = Address::parse(" <Ann@Bücher.example.> ").unwrap();
        let is_party = |mailbox: &str, orcpt: &str| {
            address.is_recipient(&v1::Recipient { mailbox: mailbox.into(), orcpt: orcpt.into(), ..Default::default() })
        };
        assert!(is_party("ANN@xn--bcher-kva.example", ""));
        assert!(is_party("\"ann\"@xn--bcher-kva.example", ""));
        assert!(is_party("a@b.example", "rfc822;ann@xn--bcher-kva.example"));
        for outer in ["reply=k3xq7w2m", "SRS0=HHH=TT", "bob+SRS=HHHHH=TT", "SRS1=HHH=far.example==HHH=TT"] {
            assert!(is_party(&format!("{outer}=xn--bcher-kva.example=ann@clinic.example"), ""), "{outer}");
        }
        assert!(!is_party("joann@xn--bcher-kva.example", ""));
        assert!(!is_party("ann@xn--bcher-kva.example.org", ""));
        assert!(address.occurs_in("request of <ann@BÜCHER.example>, 4711"));
        assert!(!address.occurs_in("request 4711 of Ann"));
    }

    #[test]
    fn a_text_names_only_the_whole_address() {
        let address = Address::parse("ann@bücher.example").unwrap();
        for (text, is_named) in [
            ("<Ann@xn--bcher-kva.example>: no such user", true),
            ("unknown: ann@BÜCHER.example.", true),
            ("to='ann@xn--bcher-kva.example'", true),
            ("ann@xn--bcher-kva.example... User unknown", true),
            ("to='reply=k3xq7w2m=xn--bcher-kva.example=Ann@clinic.example'", true),
            ("<SRS0=HHH=TT=xn--bcher-kva.example=joann@clinic.example>", false),
            ("joann@xn--bcher-kva.example", false),
            ("jo.ann@xn--bcher-kva.example", false),
            ("ann@xn--bcher-kva.example.org", false),
            ("ann at xn--bcher-kva.example", false),
        ] {
            assert_eq!(address.is_named_in(text), is_named, "{text}");
        }
    }

    #[test]
    fn a_part_of_an_address_cannot_be_forgotten() {
        for text in ["", "<>", "ann", "@example.org", "example.org", "postmaster"] {
            assert!(Address::parse(text).is_err(), "{text}");
        }
    }
}
