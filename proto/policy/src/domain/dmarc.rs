//! What a served domain does with mail that fails DMARC (RFC 9989).
use crate::{
    content::{name_of, parse_keyword},
    yaml::{ConversionError, words::Word},
};
use sealane_records::v1::{DomainDocument, domain_document::Dmarc};

const NAMES: [(&str, Dmarc); 2] = [("follow", Dmarc::Follow), ("observe", Dmarc::Observe)];

/// A served domain's handling of mail that fails DMARC.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct DmarcRule {
    /// Whether failing mail is only tagged, and never refused.
    pub observes: bool,
    /// The domains whose valid ARC seal overrides a DMARC failure.
    pub sealers: Vec<String>,
}

impl DmarcRule {
    pub(crate) fn new(document: &DomainDocument) -> Self {
        Self { observes: document.dmarc() == Dmarc::Observe, sealers: document.trusted_sealers.clone() }
    }
}

pub(crate) fn stored(given: Option<Word>) -> Result<Dmarc, ConversionError> {
    given.map_or(Ok(Dmarc::Follow), |word| parse_keyword("dmarc", &word.0, NAMES))
}

/// Returns the YAML keyword, or `None` for the default.
pub(crate) fn readable(rule: Dmarc) -> Option<Word> {
    (rule != Dmarc::Follow).then(|| Word(name_of(rule, NAMES)))
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use crate::{PolicySnapshot, parse_yaml, to_yaml};
    use sealane_records::v1::PolicySet;
    use sealane_types::Mailbox;

    #[test]
    fn a_domain_says_what_becomes_of_mail_that_fails_dmarc() {
        let text = "kind: Domain\nname: a.example\n---\nkind: Domain\nname: b.example\ndmarc: observe\n\
                    trustedSealers: Lists.example\n";
        let documents = parse_yaml(text, "f", &mut || [0; 16]).unwrap();
        let documents: Vec<_> = documents.iter().map(|d| d.wire().clone()).collect();
        let again = parse_yaml(to_yaml(&documents), "f", &mut || [0; 16]).unwrap();
        assert!(again.iter().map(|d| d.wire()).eq(&documents));
        let policy = PolicySnapshot::from_wire(&PolicySet { revision: 1, documents }).unwrap();
        let rule = |mailbox: &str| policy.domains().dmarc(&Mailbox::parse(mailbox).unwrap());
        assert_eq!(rule("x@a.example"), super::DmarcRule::default());
        let of_b = rule("x@b.example");
        assert!(of_b.observes && of_b.sealers == ["lists.example"]);
    }

    #[test]
    fn an_unknown_keyword_is_refused_with_the_valid_ones() {
        let text = "kind: Domain\nname: a.example\ndmarc: ignore\n";
        let e = parse_yaml(text, "f", &mut || [0; 16]).unwrap_err();
        let e = e.to_string();
        assert!(e.contains("f:3") && e.contains("follow, observe"), "{e}");
    }
}
