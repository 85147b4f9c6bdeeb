//! The addresses that a submitter may send as: in the envelope and, under `from: strict`, in the
//! header.
use crate::{
    PolicySnapshot, Submitters,
    address::AddressPatterns,
    content::{name_of, parse_keyword},
    yaml::{ConversionError, words::Word},
};
use sealane_records::v1::{SubmitterDocument, submitter_document::AuthorCheck};
use sealane_types::{DomainName, Mailbox, Reply, ReversePath, parent_patterns};

const NAMES: [(&str, AuthorCheck); 2] = [("any", AuthorCheck::Any), ("strict", AuthorCheck::Strict)];

/// The fields `senders`, `from`, `forwards`, `onlyForwards`, `deduplicate` and `defaultDomain` of a Submitter
/// document, ready for look-ups.
#[derive(Debug, Clone)]
pub(crate) struct Senders {
    patterns: AddressPatterns,
    is_strict: bool,
    forwards: bool,
    only_forwards: bool,
    deduplicates: bool,
    default_domain: Option<DomainName>,
    /// The domains that `senders` names, in its order.
    domains: Vec<DomainName>,
}

impl Senders {
    pub(crate) fn new(document: &SubmitterDocument) -> Self {
        // Only a submitter with a directory may lack `senders`. The addresses of each of its users
        // are then the only limit.
        let patterns = match document.senders.as_slice() {
            [] => AddressPatterns::new(&["*"]),
            senders => AddressPatterns::new(senders),
        };
        let domain = |sender: &String| DomainName::parse(sender.rsplit_once('@')?.1).ok();
        Self {
            patterns,
            is_strict: is_strict(document),
            forwards: document.forwards || document.only_forwards || document.tenant.is_some(),
            only_forwards: document.only_forwards,
            deduplicates: document.deduplicate,
            default_domain: DomainName::parse(&document.default_domain).ok(),
            domains: document.senders.iter().filter_map(domain).collect(),
        }
    }

    /// Returns the default domain, and then those that `senders` names.
    pub(crate) fn domains(&self) -> impl Iterator<Item = &DomainName> {
        self.default_domain.iter().chain(&self.domains)
    }
}

/// Whether an entry of `senders` allows some address of a lower-case `domain`.
pub(crate) fn covers_domain(sender: &str, domain: &str) -> bool {
    let Some((_, named)) = sender.rsplit_once('@') else {
        return sender == "*";
    };
    let named = named.trim_end_matches('.');
    named.eq_ignore_ascii_case(domain) || parent_patterns(domain).any(|parent| named.eq_ignore_ascii_case(parent))
}

/// Returns the warnings about `forwards` and `defaultDomain`.
pub(crate) fn hints(document: &SubmitterDocument, policy: &PolicySnapshot) -> Vec<String> {
    let name = &document.name;
    let domain = &document.default_domain;
    let mut out = Vec::new();
    if (document.forwards || document.only_forwards) && policy.srs_domain_of(name).is_none() {
        out.push("forwards: the mail may fail SPF at other sites: set srs: true for a Domain in senders".to_owned());
    }
    if !domain.is_empty() && !policy.submitters().may_send_from(name, domain) {
        out.push(format!("defaultDomain: senders has no address of {domain}, so MAIL FROM:<root> is refused"));
    }
    out
}

/// Whether the submitter has `from: strict`. An unknown value from a newer version counts as
/// strict.
pub(crate) fn is_strict(document: &SubmitterDocument) -> bool {
    document.author_check != i32::from(AuthorCheck::Any)
}

/// Returns the default of `from`. The users of a directory share one submitter, so only `strict`
/// keeps the relay from signing one user's mail in the name of another.
fn default_author_check(directory: &str) -> AuthorCheck {
    match directory {
        "" => AuthorCheck::Any,
        _ => AuthorCheck::Strict,
    }
}

/// Reads the field `from` of a submitter with this `directory`, which may be empty.
pub(crate) fn stored(word: Option<Word>, directory: &str) -> Result<AuthorCheck, ConversionError> {
    word.map_or(Ok(default_author_check(directory)), |word| parse_keyword("from", &word.0, NAMES))
}

/// Writes the field `from`, unless it has its default.
pub(crate) fn readable(document: &SubmitterDocument) -> Option<Word> {
    let check = if is_strict(document) { AuthorCheck::Strict } else { AuthorCheck::Any };
    (check != default_author_check(&document.directory)).then(|| Word(name_of(check, NAMES)))
}

/// Returns the reply to a message that names `author` in the header field `field` without the
/// right to.
pub(crate) fn author_refusal(field: &str, author: &Mailbox) -> Reply {
    // Do not quote a non-ASCII address, because the session may lack SMTPUTF8.
    let author = if author.is_international() { "this address".to_owned() } else { author.to_string() };
    let text = format!("Not allowed to send as {author} in the {field} field");
    Reply::new(550, (5, 7, 1), text)
}

impl Submitters {
    /// Whether the submitter has `deduplicate: true`.
    pub fn deduplicates(&self, submitter: &str) -> bool {
        self.senders(submitter).is_some_and(|s| s.deduplicates)
    }

    /// Returns the domain that completes the submitter's addresses if they have none.
    pub fn default_domain(&self, submitter: &str) -> Option<&DomainName> {
        self.senders(submitter)?.default_domain.as_ref()
    }

    /// Whether that domain also replaces a sender's host that has no dot. It does not for a submitter that forwards,
    /// because an outsider's address must not become one of ours.
    pub fn replaces_bare_host(&self, submitter: &str) -> bool {
        self.senders(submitter).is_some_and(|s| s.default_domain.is_some() && !s.forwards)
    }

    /// Whether the submitter has `onlyForwards: true`.
    pub fn only_forwards(&self, submitter: &str) -> bool {
        self.senders(submitter).is_some_and(|s| s.only_forwards)
    }

    /// Whether the submitter has `from: strict`.
    pub fn checks_authors(&self, submitter: &str) -> bool {
        self.senders(submitter).is_some_and(|s| s.is_strict)
    }
}

impl PolicySnapshot {
    /// Whether the submitter may use this reverse-path. Everyone may use the null one (RFC 6409
    /// section 3.2).
    pub fn may_send_as(&self, submitter: &str, path: &ReversePath) -> bool {
        match path.mailbox() {
            Some(mailbox) => self.is_sender_of(submitter, mailbox),
            None => self.submitters().senders(submitter).is_some(),
        }
    }

    /// Whether the submitter may use this reverse-path only because it has `forwards: true`, or has
    /// `onlyForwards: true`. Such mail was written elsewhere, so none of our domains vouches for it.
    pub fn is_forwarded(&self, submitter: &str, path: &ReversePath) -> bool {
        path.mailbox().is_some_and(|sender| self.forwards_for(submitter, sender))
    }

    /// Like [`Self::is_forwarded`], but also true for the null reverse-path of a submitter with
    /// `forwards: true`. Its own bounces cannot be told from an outsider's mail that it forwards.
    pub fn may_be_forwarded(&self, submitter: &str, path: &ReversePath) -> bool {
        match path.mailbox() {
            Some(sender) => self.forwards_for(submitter, sender),
            None => self.submitters().senders(submitter).is_some_and(|s| s.forwards),
        }
    }

    fn forwards_for(&self, submitter: &str, mailbox: &Mailbox) -> bool {
        let is_foreign = || self.is_outsider(mailbox) && !self.is_sender_of(submitter, mailbox);
        self.submitters().senders(submitter).is_some_and(|s| s.only_forwards || (s.forwards && is_foreign()))
    }

    /// Decides whether the submitter may name `author` in the header field `field`, which is From
    /// or Sender.
    pub fn admit_author(&self, submitter: &str, field: &str, author: &Mailbox) -> Result<(), Reply> {
        if !self.submitters().checks_authors(submitter)
            || self.is_sender_of(submitter, author)
            || self.forwards_for(submitter, author)
        {
            return Ok(());
        }
        Err(author_refusal(field, author))
    }

    pub(super) fn is_sender_of(&self, submitter: &str, mailbox: &Mailbox) -> bool {
        let senders = self.submitters().senders(submitter);
        senders.is_some_and(|s| s.patterns.matches(&self.domains().canonical(mailbox)))
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use crate::{compare, describe_change, hints, parse_with_passwords, to_yaml};
    use sealane_records::v1;

    const SUBMITTER: &str = "kind: Submitter\nname: a\nnetworks: 10.0.0.1\nsenders: a@a.example\n";

    fn documents(more: &str) -> Vec<v1::Document> {
        let yaml = format!("{SUBMITTER}{more}");
        parse_with_passwords(&yaml, "f").unwrap().0
    }

    #[test]
    fn from_strict_is_opt_in_and_is_written_back() {
        let default = documents("");
        let strict = documents("from: strict\n");
        assert_eq!(documents("from: any\n"), default);
        assert!(!to_yaml(&default).contains("from:"));
        let again = parse_with_passwords(to_yaml(&strict), "f").unwrap().0;
        assert_eq!(again, strict);
        let changes = compare(&default, &strict).changes;
        let changes: Vec<_> = changes.iter().map(describe_change).collect();
        assert_eq!(changes, ["Submitter/a: from: (not set) → strict"]);
    }

    #[test]
    fn a_wrong_word_is_refused_with_its_line_and_the_right_one() {
        let yaml = format!("{SUBMITTER}from: strikt\n");
        let error = parse_with_passwords(&yaml, "f").unwrap_err().to_string();
        assert!(error.starts_with("f:5"), "{error}");
        assert!(error.ends_with("write strict"), "{error}");
    }

    #[test]
    fn lint_warns_if_strict_allows_every_author() {
        assert!(hints(&documents("from: strict\n")).is_empty());
        let yaml = "kind: Submitter\nname: a\ntokens: a\nsenders: '*'\nfrom: strict\n";
        let hints = hints(&parse_with_passwords(yaml, "f").unwrap().0);
        assert_eq!(hints.len(), 1);
        assert!(hints[0].starts_with("Submitter/a: from: strict"));
    }
}
