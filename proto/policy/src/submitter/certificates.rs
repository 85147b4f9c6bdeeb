//! Identifies submitters by client certificate or by token.
use sealane_records::v1;
use sealane_types::{DomainName, Mailbox};
use std::collections::{BTreeMap, BTreeSet};

/// Hex digits of a SHA-256.
const DIGITS: usize = 64;

/// The certificate that a client presented in the TLS handshake.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct PresentedCertificate {
    /// SHA-256 of its public key (SPKI), in hex.
    pub key: String,
    /// The subject alternative names. Empty unless the certificate chains to a configured CA.
    pub names: Vec<String>,
}

/// Returns `text` as lower-case hex without colons, if it looks like a hash.
fn hash(text: &str) -> Option<String> {
    let digits: String = text.chars().filter(|c| *c != ':').collect();
    let is_hex = digits.chars().all(|c| c.is_ascii_hexdigit());
    (is_hex && digits.len() >= 32).then(|| digits.to_ascii_lowercase())
}

/// Checks that `text` is a SHA-256 key hash, or a DNS name, mail address or URI.
pub(crate) fn check(text: &str) -> Result<(), String> {
    if let Some(digits) = hash(text) {
        return match digits.len() {
            DIGITS => Ok(()),
            n => Err(format!("{text:?} has {n} hex digits: write the SHA-256 of the public key, which has {DIGITS}")),
        };
    }
    let good = if text.contains("://") {
        !text.chars().any(|c| c.is_control() || c.is_whitespace())
    } else if text.contains('@') {
        Mailbox::parse(text).is_ok_and(|m| m.domain().is_some())
    } else {
        DomainName::parse(text).is_ok_and(|name| name.is_fully_qualified())
    };
    if good {
        return Ok(());
    }
    Err(format!(
        "{text:?} is neither the SHA-256 of a public key nor a name in a certificate: host.example, \
         user@host.example or scheme://…"
    ))
}

/// Normalises a certificate hash or name for storage and comparison.
pub(crate) fn stored(text: &str) -> String {
    hash(text).unwrap_or_else(|| text.to_ascii_lowercase())
}

/// Returns the form in which a token's subject is compared if it is a mail address: lower case,
/// with the domain in A-labels. Other subjects are opaque and case-sensitive (RFC 7519 section
/// 4.1.2).
fn folded_address(subject: &str) -> Option<String> {
    let mailbox = Mailbox::parse(subject).ok()?;
    mailbox.domain()?;
    Some(mailbox.as_given().to_ascii_lowercase())
}

/// An index from certificate identities and token subjects to submitter names.
#[derive(Debug, Clone, Default)]
pub(crate) struct Credentials {
    certificates: BTreeMap<String, BTreeSet<String>>,
    tokens: BTreeMap<String, BTreeSet<String>>,
    /// The entries of `tokens` that are mail addresses, by [`folded_address`].
    token_addresses: BTreeMap<String, BTreeSet<String>>,
}

impl Credentials {
    pub(crate) fn add(&mut self, s: &v1::SubmitterDocument) {
        for certificate in &s.certificates {
            let known = self.certificates.entry(stored(certificate)).or_default();
            known.insert(s.name.clone());
        }
        for subject in &s.token_subjects {
            let known = self.tokens.entry(subject.clone()).or_default();
            known.insert(s.name.clone());
            if let Some(address) = folded_address(subject) {
                let known = self.token_addresses.entry(address).or_default();
                known.insert(s.name.clone());
            }
        }
    }

    pub(crate) fn has_certificates(&self) -> bool {
        !self.certificates.is_empty()
    }

    pub(crate) fn has_tokens(&self) -> bool {
        !self.tokens.is_empty()
    }

    fn owners(&self, shown: &PresentedCertificate) -> BTreeSet<&str> {
        let names = shown.names.iter().map(|name| name.to_ascii_lowercase());
        let all = std::iter::once(shown.key.clone()).chain(names);
        let all = all.filter_map(|text| self.certificates.get(&text));
        all.flatten().map(String::as_str).collect()
    }

    pub(crate) fn knows(&self, shown: &PresentedCertificate) -> bool {
        !self.owners(shown).is_empty()
    }

    /// Returns the submitter that a certificate identifies. `wanted` may select one of several.
    pub(crate) fn shown(&self, shown: &PresentedCertificate, wanted: &str) -> Option<&str> {
        one(self.owners(shown), wanted)
    }

    /// Returns the submitter that a token names. For `subject` and for `wanted`, an exact match
    /// takes precedence over one in another letter case.
    pub(crate) fn token(&self, subject: &str, wanted: &str) -> Option<&str> {
        let by_address = || self.token_addresses.get(&folded_address(subject)?);
        let owners = self.tokens.get(subject).or_else(by_address)?;
        let owners = || owners.iter().map(String::as_str);
        one(owners().collect(), wanted).or_else(|| {
            let similar = owners().filter(|name| name.eq_ignore_ascii_case(wanted));
            one(similar.collect(), "")
        })
    }
}

/// Selects `wanted` from the candidates. If `wanted` is empty, there must be exactly one.
pub(super) fn one<'a>(all: BTreeSet<&'a str>, wanted: &str) -> Option<&'a str> {
    match wanted {
        "" if all.len() == 1 => all.first().copied(),
        wanted => all.get(wanted).copied(),
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    #[test]
    fn a_certificate_is_a_hash_or_a_name() {
        let hash = "ab:".repeat(31) + "cd";
        assert_eq!(stored(&hash.to_uppercase()), "ab".repeat(31) + "cd");
        for good in [hash.as_str(), "scanner.example.org", "app@example.org", "spiffe://cluster/app"] {
            assert_eq!(check(good), Ok(()), "{good}");
        }
        for (bad, expected) in [
            ("ab".repeat(20).as_str(), "40 hex digits"),
            ("", "neither"),
            ("localhost", "neither"),
            ("*.example.org", "neither"),
            ("spiffe://a b", "neither"),
        ] {
            assert!(check(bad).is_err_and(|e| e.contains(expected)), "{bad}");
        }
    }

    #[test]
    fn a_certificate_of_two_submitters_needs_the_name_of_one() {
        let mut known = Credentials::default();
        for (name, certificate) in [("a", "x.example"), ("b", "X.example"), ("c", "y.example")] {
            known.add(&v1::SubmitterDocument {
                name: name.into(),
                certificates: vec![certificate.into()],
                ..Default::default()
            });
        }
        let shown = |name: &str| PresentedCertificate { key: String::new(), names: vec![name.into()] };
        assert_eq!(known.shown(&shown("y.example"), ""), Some("c"));
        assert_eq!(known.shown(&shown("y.example"), "a"), None);
        assert_eq!(known.shown(&shown("x.example"), ""), None);
        assert_eq!(known.shown(&shown("x.example"), "b"), Some("b"));
        assert_eq!(known.shown(&shown("z.example"), ""), None);
    }

    #[test]
    fn token_subjects_are_case_sensitive_unless_they_are_mail_addresses() {
        let mut known = Credentials::default();
        for (name, subject) in [
            ("ann", "Ann@Firm.example"),
            ("kim", "kim@b\u{fc}cher.example"),
            ("app", "aB3x"),
            ("upper", "TWIN@firm.example"),
            ("lower", "twin@firm.example"),
        ] {
            known.add(&v1::SubmitterDocument {
                name: name.into(),
                token_subjects: vec![subject.into()],
                ..Default::default()
            });
        }
        for (subject, wanted, expected) in [
            ("ann@firm.example", "", Some("ann")),
            ("ANN@FIRM.EXAMPLE", "Ann", Some("ann")),
            ("ann@firm.example", "kim", None),
            ("Kim@xn--bcher-kva.example", "", Some("kim")),
            // The Kelvin sign, whose lower case in Unicode is "k".
            ("\u{212a}im@xn--bcher-kva.example", "", None),
            ("aB3x", "", Some("app")),
            ("ab3x", "", None),
            ("TWIN@firm.example", "", Some("upper")),
            ("twin@firm.example", "upper", None),
            ("Twin@firm.example", "", None),
        ] {
            assert_eq!(known.token(subject, wanted), expected, "{subject} {wanted}");
        }
    }
}
