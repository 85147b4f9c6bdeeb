//! The mail that a person may see and change.
use crate::{DomainName, parent_patterns};
use std::{collections::BTreeSet, fmt, sync::Arc};

/// Maximum bytes of a submitter's name, as in the policy.
const MAX_SUBMITTER_BYTES: usize = 255;

/// The mail that a caller may see and change: all of it, or that of some domains and submitters.
///
/// A message is in a limited scope in one of two ways.
///
/// - **As sent.** One of the scope's submitters brought it, or any submitter did with a sender in
///   one of the scope's domains. The sender of an unauthenticated client counts for nothing,
///   because anybody can forge it.
/// - **As received.** Some of its recipients are in the scope's domains. Only those are visible.
///
/// Equal scopes have equal values, however their entries were written. Cloning is cheap.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct AccessScope(Option<Arc<Limits>>);

/// At least one of the sets is not empty.
#[derive(Debug, PartialEq, Eq, Hash)]
struct Limits {
    /// In lower case, with A-labels. A leading dot stands for every domain below the name.
    domains: BTreeSet<String>,
    submitters: BTreeSet<String>,
}

/// Why a list of domains and submitters is not a scope.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ScopeError {
    #[error("{0:?} is not a domain: write a name such as example.org, or .example.org for its subdomains")]
    Domain(String),
    #[error("{0:?} is not a submitter's name, which has 1 to {MAX_SUBMITTER_BYTES} bytes of printable text")]
    Submitter(String),
    #[error(
        "a role can be limited to at most {} domains and submitters, of {} bytes together",
        AccessScope::MAX_ENTRIES,
        AccessScope::MAX_BYTES
    )]
    TooLarge,
}

impl AccessScope {
    /// The scope of a caller without limits.
    pub const UNLIMITED: Self = Self(None);
    /// Maximum number of domains and submitters together.
    pub const MAX_ENTRIES: usize = 100;
    /// Maximum bytes of all their names, so that they fit the metadata of a gRPC call.
    pub const MAX_BYTES: usize = 2048;

    /// Creates the scope of these domains and submitters, which is unlimited if there are none.
    ///
    /// A domain may have any letter case, Unicode labels and a trailing dot. With a leading dot it
    /// stands for all domains below it, and not for itself, as in the policy.
    pub fn new(
        domains: impl IntoIterator<Item = impl AsRef<str>>,
        submitters: impl IntoIterator<Item = impl AsRef<str>>,
    ) -> Result<Self, ScopeError> {
        let domains = domains.into_iter().map(|d| canonical_domain(d.as_ref()));
        let submitters = submitters.into_iter().map(|s| submitter(s.as_ref()));
        let limits =
            Limits { domains: domains.collect::<Result<_, _>>()?, submitters: submitters.collect::<Result<_, _>>()? };
        let entries = limits.domains.len() + limits.submitters.len();
        let names = limits.domains.iter().chain(&limits.submitters);
        if entries > Self::MAX_ENTRIES || names.map(String::len).sum::<usize>() > Self::MAX_BYTES {
            return Err(ScopeError::TooLarge);
        }
        Ok(Self((entries > 0).then(|| Arc::new(limits))))
    }

    /// Whether the scope is less than all mail.
    pub fn is_limited(&self) -> bool {
        self.0.is_some()
    }

    /// Returns the domains in canonical form and in order. An unlimited scope has none.
    pub fn domains(&self) -> impl Iterator<Item = &str> {
        let domains = self.0.iter().flat_map(|limits| &limits.domains);
        domains.map(String::as_str)
    }

    /// Returns the names of the submitters, in order. An unlimited scope has none.
    pub fn submitters(&self) -> impl Iterator<Item = &str> {
        let submitters = self.0.iter().flat_map(|limits| &limits.submitters);
        submitters.map(String::as_str)
    }

    /// Whether the scope includes the mail for `domain`, which has A-labels in any letter case.
    pub fn covers_domain(&self, domain: &str) -> bool {
        let Some(limits) = &self.0 else {
            return true;
        };
        let domain = domain.strip_suffix('.').unwrap_or(domain);
        let domain = domain.to_ascii_lowercase();
        limits.domains.contains(&domain) || parent_patterns(&domain).any(|parent| limits.domains.contains(parent))
    }

    /// Whether the scope includes the mail for `address`. A limited scope includes neither the null
    /// reverse-path nor a bare `postmaster`.
    pub fn covers_address(&self, address: &str) -> bool {
        // A quoted local part may contain "@", and a domain cannot.
        self.covers_domain(address.rsplit_once('@').map_or("", |(_, domain)| domain))
    }

    /// Whether a message is in the scope as sent, that is with all recipients that its client gave.
    ///
    /// `submitter` is empty for an unauthenticated client. `sender` is the reverse-path that the
    /// client gave. Pass an empty one unless the policy has allowed it to that submitter.
    pub fn covers_origin(&self, submitter: &str, sender: &str) -> bool {
        self.0.as_ref().is_none_or(|limits| {
            !submitter.is_empty() && (limits.submitters.contains(submitter) || self.covers_address(sender))
        })
    }
}

/// Writes, for example, `domain a.example, submitter "app"`, or `all mail`.
impl fmt::Display for AccessScope {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if !self.is_limited() {
            return f.write_str("all mail");
        }
        let domains = self.domains().map(|name| format!("domain {name}"));
        let submitters = self.submitters().map(|name| format!("submitter {name:?}"));
        f.write_str(&domains.chain(submitters).collect::<Vec<_>>().join(", "))
    }
}

fn canonical_domain(text: &str) -> Result<String, ScopeError> {
    let invalid = || ScopeError::Domain(text.to_owned());
    if text.len() > AccessScope::MAX_BYTES {
        return Err(ScopeError::TooLarge);
    }
    let trimmed = text.trim();
    let (dot, name) = match trimmed.strip_prefix('.') {
        Some(name) => (".", name),
        None => ("", trimmed),
    };
    let name = if name.is_ascii() {
        DomainName::parse(name)
    } else {
        DomainName::parse(&idna::domain_to_ascii(name).map_err(|_| invalid())?)
    };
    match name {
        Ok(name) if name.literal().is_none() => Ok(format!("{dot}{name}")),
        _ => Err(invalid()),
    }
}

fn submitter(name: &str) -> Result<String, ScopeError> {
    if name.is_empty() || name.len() > MAX_SUBMITTER_BYTES || name.chars().any(char::is_control) {
        return Err(ScopeError::Submitter(name.to_owned()));
    }
    Ok(name.to_owned())
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    fn scope(domains: &[&str], submitters: &[&str]) -> AccessScope {
        AccessScope::new(domains, submitters).unwrap()
    }

    #[test]
    fn a_scope_is_canonical() {
        let written = scope(&["B.Example.", " .Bücher.example", "b.example"], &["App"]);
        let canonical = scope(&[".xn--bcher-kva.example", "b.example"], &["App", "App"]);
        assert_eq!(written, canonical);
        assert_eq!(written.to_string(), "domain .xn--bcher-kva.example, domain b.example, submitter \"App\"");
        assert_eq!(scope(&[], &[]), AccessScope::UNLIMITED);
    }

    #[test]
    fn a_bad_entry_is_an_error_and_never_widens_the_scope() {
        for bad in ["", " ", ".", "*", "@a.example", "a..example", "[192.0.2.1]"] {
            let error = AccessScope::new([bad], [""; 0]);
            assert_eq!(error, Err(ScopeError::Domain(bad.into())));
        }
        for bad in ["", "a\nb", "x".repeat(256).as_str()] {
            let error = AccessScope::new([""; 0], [bad]);
            assert_eq!(error, Err(ScopeError::Submitter(bad.into())));
        }
        let names = |count: usize, width: usize| (0..count).map(move |n| format!("{n:0width$}"));
        assert!(AccessScope::new([""; 0], names(100, 20)).is_ok());
        for (count, width) in [(101, 3), (100, 21)] {
            let error = AccessScope::new([""; 0], names(count, width));
            assert_eq!(error, Err(ScopeError::TooLarge));
        }
    }

    #[test]
    fn a_domain_is_matched_whole_and_a_leading_dot_matches_below_it() {
        let team = scope(&["a.example", ".b.example"], &[]);
        for (address, is_covered) in [
            ("ann@a.example", true),
            ("ann@A.Example.", true),
            ("ann@sub.a.example", false),
            ("ann@aa.example", false),
            ("ann@a.example.org", false),
            ("\"ann@a.example\"@c.example", false),
            ("bob@b.example", false),
            ("bob@x.y.b.example", true),
            ("bob@xb.example", false),
            ("a.example", false),
            ("postmaster", false),
            ("", false),
        ] {
            assert_eq!(team.covers_address(address), is_covered, "{address}");
            assert!(AccessScope::UNLIMITED.covers_address(address));
        }
    }

    #[test]
    fn a_sender_counts_only_if_a_submitter_gave_it() {
        let team = scope(&["a.example"], &["billing"]);
        assert!(team.covers_origin("app", "ann@a.example"));
        assert!(team.covers_origin("billing", ""));
        assert!(!team.covers_origin("", "ann@a.example"), "forged");
        assert!(!team.covers_origin("Billing", "eve@b.example"));
        assert!(AccessScope::UNLIMITED.covers_origin("", ""));
    }
}
