//! Content documents, which require mail to be signed or encrypted.
use crate::{
    PolicySnapshot,
    address::{AddressPatterns, CanonicalAddress},
    document::{FieldError, err},
    yaml::{
        ConversionError, KindName,
        names::stored_mailbox,
        words::{Word, Words},
        wrong,
    },
};
use schemars::JsonSchema;
use sealane_records::v1::{
    self, ContentDocument,
    content_document::{Otherwise, Protection, Signer},
};
use sealane_types::{DomainName, Mailbox, ReversePath};
use sealane_yaml::closest_name;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

const PROTECTIONS: [(&str, Protection); 3] =
    [("smime", Protection::Smime), ("openpgp", Protection::Openpgp), ("pem", Protection::Pem)];
const SIGNERS: [(&str, Signer); 2] = [("address", Signer::Address), ("domain", Signer::Domain)];
const OTHERWISE: [(&str, Otherwise); 3] =
    [("reject", Otherwise::Reject), ("hold", Otherwise::Hold), ("tag", Otherwise::Tag)];

/// A rule that requires mail to be signed or encrypted. See docs/content.md.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct YamlContent {
    kind: KindName,
    /// The name of the rule.
    name: String,
    /// The envelope senders to which the rule applies: `user@domain`, `@domain`, or `@.domain` for
    /// all subdomains. Default: anybody.
    #[serde(default, skip_serializing_if = "Words::is_empty")]
    from: Words,
    /// The envelope recipients to which the rule applies, written like `from`. One matching
    /// recipient is enough. Default: anybody.
    #[serde(default, skip_serializing_if = "Words::is_empty")]
    to: Words,
    /// The accepted kinds of signature, out of `smime`, `openpgp` and `pem`. One of them has to
    /// pass. Default: not required.
    #[serde(default, skip_serializing_if = "Words::is_empty")]
    signed: Words,
    /// If `true`, mail that the relay decrypts needs the signature inside its encryption. What is not both
    /// decrypted and verified then goes into quarantine, unless the rule only tags. Default: `false`. See
    /// docs/content.md#signatures-inside-the-encryption.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    signed_inside: bool,
    /// The accepted kinds of encryption, out of `smime`, `openpgp` and `pem`. One of them has to
    /// pass. Default: not required.
    #[serde(default, skip_serializing_if = "Words::is_empty")]
    encrypted: Words,
    /// If `true`, OpenPGP counts only as PGP/MIME, not inside the text. Default: `false`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    mime_only: bool,
    /// Whose signatures are trusted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    trust: Option<YamlTrust>,
    /// What happens to mail that fails the rule. `reject` refuses it. `hold` accepts the mail and
    /// holds it for all recipients until you decide. `tag` delivers it with the result in its
    /// header. Default: `reject`. See docs/operations.md#waiting-mail.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    otherwise: Option<Word>,
}

#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct YamlTrust {
    /// Trusted issuers of S/MIME and PEM certificates, or single certificates.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    roots_pem: String,
    /// The senders' keys, from `gpg --export --armor`.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    openpgp_keys: String,
    /// With `address`, the signer has to be the From address. With `domain`, any address in its
    /// domain will do. Default: `address`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    signer: Option<Word>,
    /// The issuers' certificate revocation lists, in PEM. See docs/content.md#revoked-certificates.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    revocations_pem: String,
    /// A mailbox or alias of yours at which others can ask for the lists in `revocationsPem` (RFC
    /// 1424). See docs/content.md#revoked-certificates.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    revocations_address: String,
}

/// Looks up a keyword in `all`. The error for an unknown one suggests a correction.
pub(crate) fn parse_keyword<T: Copy, const N: usize>(
    field: &str,
    word: &str,
    all: [(&str, T); N],
) -> Result<T, ConversionError> {
    if let Some((_, value)) = all.iter().find(|(name, _)| *name == word) {
        return Ok(*value);
    }
    let names = all.map(|(name, _)| name);
    let suggestion = match closest_name(word, names) {
        Some(name) => name.to_owned(),
        None => format!("one of {}", names.join(", ")),
    };
    wrong(field, format!("{word:?} is unknown: write {suggestion}"))
}

/// Returns the keyword for `value`, or the first keyword if this version does not know the value.
pub(crate) fn name_of<T: Copy + PartialEq, const N: usize>(value: T, all: [(&'static str, T); N]) -> String {
    let found = all.iter().find(|(_, known)| *known == value);
    found.or(all.first()).map_or("", |(name, _)| name).to_owned()
}

/// Converts address patterns to their stored form, keeping the leading dot of `@.domain`.
pub(crate) fn addresses(field: &str, given: Words) -> Result<Vec<String>, ConversionError> {
    let one = |text: String| match text.strip_prefix("@.") {
        Some(parent) => {
            let stored = stored_mailbox(&format!("@{parent}")).or_else(|e| wrong(field, e))?;
            Ok(stored.replacen('@', "@.", 1))
        }
        None => stored_mailbox(&text).or_else(|e| wrong(field, e)),
    };
    given.into_texts().into_iter().map(one).collect()
}

impl YamlContent {
    pub(crate) fn into_wire(self) -> Result<ContentDocument, ConversionError> {
        let protections = |field: &str, given: Words| -> Result<Vec<i32>, ConversionError> {
            let one = |text: String| parse_keyword(field, &text, PROTECTIONS).map(i32::from);
            given.into_texts().into_iter().map(one).collect()
        };
        let trust = self.trust.unwrap_or_default();
        let signer =
            trust.signer.map_or(Ok(Signer::Address), |word| parse_keyword("trust.signer", &word.0, SIGNERS))?;
        let otherwise =
            self.otherwise.map_or(Ok(Otherwise::Reject), |word| parse_keyword("otherwise", &word.0, OTHERWISE))?;
        Ok(ContentDocument {
            name: self.name,
            from: addresses("from", self.from)?,
            to: addresses("to", self.to)?,
            signed: protections("signed", self.signed)?,
            encrypted: protections("encrypted", self.encrypted)?,
            roots_pem: trust.roots_pem,
            openpgp_keys: trust.openpgp_keys,
            signer: signer.into(),
            otherwise: otherwise.into(),
            revocations_pem: trust.revocations_pem,
            revocations_address: match trust.revocations_address.as_str() {
                "" => String::new(),
                given => stored_mailbox(given).or_else(|e| wrong("trust.revocationsAddress", e))?,
            },
            mime_only: self.mime_only,
            signed_inside: self.signed_inside,
        })
    }

    pub(crate) fn readable(document: &ContentDocument) -> Self {
        let words = |texts: &[String]| texts.iter().cloned().collect();
        Self {
            kind: KindName::Content,
            name: document.name.clone(),
            from: words(&document.from),
            to: words(&document.to),
            signed: document.signed().map(|p| name_of(p, PROTECTIONS)).collect(),
            encrypted: document.encrypted().map(|p| name_of(p, PROTECTIONS)).collect(),
            mime_only: document.mime_only,
            signed_inside: document.signed_inside,
            trust: Some(YamlTrust {
                roots_pem: document.roots_pem.clone(),
                openpgp_keys: document.openpgp_keys.clone(),
                signer: Some(Word(name_of(document.signer(), SIGNERS))),
                revocations_pem: document.revocations_pem.clone(),
                revocations_address: document.revocations_address.clone(),
            }),
            otherwise: Some(Word(name_of(document.otherwise(), OTHERWISE))),
        }
    }
}

/// Checks that each pattern is `user@domain`, `@domain`, `@.domain` or `*`.
pub(crate) fn check_addresses(field: &str, addresses: &[String]) -> Result<(), FieldError> {
    for address in addresses {
        let is_address = match address.strip_prefix('@') {
            Some(domain) => DomainName::parse(domain.strip_prefix('.').unwrap_or(domain)).is_ok(),
            None if address == "*" => true,
            None => Mailbox::parse(address).is_ok_and(|m| m.domain().is_some() && m.is_plain()),
        };
        if !is_address {
            return err(field, format!("{address:?} is neither user@domain, @domain nor @.domain for all below it"));
        }
    }
    Ok(())
}

pub(crate) fn check(x: &ContentDocument) -> Result<(), FieldError> {
    // The name appears in SMTP replies, so it must be short printable ASCII.
    if x.name.is_empty() || x.name.len() > 64 || !x.name.bytes().all(|b| b.is_ascii_graphic()) {
        return err("name", "needs 1 to 64 letters, digits or signs without blanks: refusals name it");
    }
    check_addresses("from", &x.from)?;
    check_addresses("to", &x.to)?;
    if x.signed.is_empty() && x.encrypted.is_empty() {
        return err("signed", "is missing, and so is encrypted: the document would ask for nothing");
    }
    if x.signed_inside && x.signed.is_empty() {
        return err("signedInside", "needs signed, which names the kinds of signature");
    }
    let known = |p: &i32| Protection::try_from(*p).is_ok_and(|p| p != Protection::Unspecified);
    for (field, protections) in [("signed", &x.signed), ("encrypted", &x.encrypted)] {
        if !protections.iter().all(known) {
            return err(field, "has an unknown protection: write smime, openpgp or pem");
        }
    }
    let signed = |p: Protection| x.signed.contains(&i32::from(p));
    if (signed(Protection::Smime) || signed(Protection::Pem)) && !x.roots_pem.contains("-----BEGIN CERTIFICATE-----") {
        let why = "has no certificate: without an issuer that is trusted no S/MIME or PEM signature can pass";
        return err("trust.rootsPem", why);
    }
    if signed(Protection::Openpgp) && !x.openpgp_keys.contains("-----BEGIN PGP PUBLIC KEY BLOCK-----") {
        let why = "has no key: without one no OpenPGP signature can pass; gpg --export --armor writes it";
        return err("trust.openpgpKeys", why);
    }
    check_revocations(x)
}

fn check_revocations(x: &ContentDocument) -> Result<(), FieldError> {
    let has_lists = x.revocations_pem.contains("-----BEGIN X509 CRL-----");
    if !x.revocations_pem.is_empty() && !has_lists {
        let why = "has no list of revoked certificates in PEM: openssl crl -inform DER -in FILE writes it so";
        return err("trust.revocationsPem", why);
    }
    let address = &x.revocations_address;
    if address.is_empty() {
        return Ok(());
    }
    if !Mailbox::parse(address).is_ok_and(|m| m.domain().is_some()) {
        let why = format!("{address:?} is no address: write user@domain");
        return err("trust.revocationsAddress", why);
    }
    if !has_lists {
        let why = "would answer nothing: trust.revocationsPem has no lists";
        return err("trust.revocationsAddress", why);
    }
    Ok(())
}

/// A Content document, compiled for matching.
#[derive(Debug, Clone)]
pub struct ContentRule {
    document: ContentDocument,
    from: AddressPatterns,
    to: AddressPatterns,
    revocations_address: AddressPatterns,
}

impl ContentRule {
    pub(crate) fn new(document: ContentDocument) -> Self {
        Self {
            from: AddressPatterns::restricting(&document.from),
            to: AddressPatterns::restricting(&document.to),
            revocations_address: AddressPatterns::new(&[&document.revocations_address]),
            document,
        }
    }

    /// Returns the underlying document.
    pub fn document(&self) -> &ContentDocument {
        &self.document
    }

    /// Whether `to` is the address at which this rule's revocation lists can be requested by mail.
    pub fn answers(&self, to: &Mailbox) -> bool {
        let to = CanonicalAddress::without_extensions(to);
        self.revocations_address.matches(&to)
    }

    /// Returns whether the rule is about this sender. `None` is the null reverse-path.
    pub(crate) fn is_about(&self, from: Option<&CanonicalAddress>) -> bool {
        self.from.allows(from)
    }

    /// Returns whether the rule is about this sender, and about one of the addresses of a recipient.
    /// `None` is the null reverse-path.
    pub fn applies(&self, from: Option<&CanonicalAddress>, to: &[CanonicalAddress]) -> bool {
        self.is_about(from) && to.iter().any(|to| self.to.allows(Some(to)))
    }
}

impl PolicySnapshot {
    /// Returns the Content rules for mail from `from` to `to`, or to an address behind it.
    pub fn content_rules<'a>(
        &'a self,
        from: &ReversePath,
        to: &Mailbox,
    ) -> impl Iterator<Item = &'a ContentRule> + use<'a> {
        self.content_rules_along(from, self.domains().addresses_behind(to))
    }

    /// Like [`Self::content_rules`], for a recipient whose mail passes the addresses `to`.
    pub(crate) fn content_rules_along<'a>(
        &'a self,
        from: &ReversePath,
        to: Vec<CanonicalAddress>,
    ) -> impl Iterator<Item = &'a ContentRule> + use<'a> {
        // Most policies have no such rule, and this is asked for every recipient.
        let from = from.mailbox().filter(|_| self.contents().iter().len() > 0);
        let from = from.map(|from| self.domains().canonical(from));
        self.contents().iter().filter(move |rule| rule.applies(from.as_ref(), &to))
    }
}

/// The Content rules of one policy revision.
#[derive(Debug, Clone, Default)]
pub struct ContentRules {
    rules: BTreeMap<String, ContentRule>,
}

impl ContentRules {
    pub(crate) fn add(&mut self, document: v1::ContentDocument) {
        self.rules.insert(document.name.clone(), ContentRule::new(document));
    }

    /// Returns the Content rules, in name order.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = &ContentRule> {
        self.rules.values()
    }

    /// Returns the Content rule with this name.
    pub fn get(&self, name: &str) -> Option<&ContentRule> {
        self.rules.get(name)
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;
    use crate::{PolicyError, PolicySnapshot, parse_yaml, to_yaml};
    use sealane_records::v1;

    const COURT: &str =
        "kind: Content\nname: court\nfrom: ['@law.example', '@.law.example']\nto: '@court.example'\nencrypted: smime\n";

    fn parsed(yaml: &str) -> Result<Vec<v1::Document>, PolicyError> {
        let documents = parse_yaml(yaml, "t", &mut || [7; 16])?;
        Ok(documents.iter().map(|d| d.wire().clone()).collect())
    }

    #[test]
    fn a_rule_is_for_mail_between_those_that_it_names() {
        let documents = parsed(COURT).unwrap();
        let set = v1::PolicySet { revision: 1, documents };
        let policy = PolicySnapshot::from_wire(&set).unwrap();
        for (from, to, applies) in [
            ("a@law.example", "b@court.example", true),
            ("a@x.Law.example", "b@Court.example", true),
            ("a@outlaw.example", "b@court.example", false),
            ("a@law.example", "b@x.court.example", false),
            ("", "b@court.example", false),
        ] {
            let from = ReversePath::parse(from).unwrap();
            assert_eq!(policy.content_rules(&from, &Mailbox::parse(to).unwrap()).count() == 1, applies, "{from} {to}");
        }
    }

    #[test]
    fn what_is_shown_is_read_back_to_the_same() {
        for more in ["", "mimeOnly: true\n"] {
            let documents = parsed(&format!("{COURT}{more}")).unwrap();
            let shown = to_yaml(&documents);
            assert_eq!(parsed(&shown).unwrap(), documents);
            assert_eq!(shown.contains("mimeOnly: true"), !more.is_empty(), "{shown}");
        }
    }

    #[test]
    fn an_unsatisfiable_rule_is_refused_with_a_suggestion() {
        let start = "kind: Content\nname: court\n";
        for (more, reason) in [
            ("", "signed: is missing, and so is encrypted"),
            ("signed: smime\n", "trust.rootsPem: has no certificate"),
            ("signed: openpgp\n", "trust.openpgpKeys: has no key"),
            ("encrypted: [s/mime]\n", "write smime"),
            ("encrypted: pem\notherwise: refuse\n", "one of reject, hold, tag"),
            ("encrypted: pem\ntrust: { revocationsPem: x }\n", "trust.revocationsPem: has no list"),
            ("encrypted: pem\ntrust: { revocationsAddress: crl@ca.example }\n", "would answer nothing"),
            ("encrypted: pem\nto: court.example\n", "to: "),
        ] {
            let error = parsed(&format!("{start}{more}")).unwrap_err().to_string();
            assert!(error.contains(reason), "{more:?}: {error}");
        }
    }
}
