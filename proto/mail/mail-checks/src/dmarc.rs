//! DMARC (RFC 9989): whether SPF or DKIM authenticates the domain in From, and what that domain
//! wants done otherwise.
//!
//! ```text
//!  author domain ──▶ tree_walk ──▶ record ──▶ policy ──┬──▶ Assessment
//!  SPF and DKIM domains ──▶ alignment ──▶ result ──────┘
//! ```
//!
//! mail-auth has an evaluator too. This one is ours because that one applies the first of several
//! records, gives up on a record with one malformed tag, and does not know `pct`, which domains
//! that follow RFC 7489 still publish.
mod authors;
mod feedback;
mod record;
mod tree_walk;

pub(crate) use authors::{Authors, MAX_AUTHOR_DOMAINS, TooManyAuthors};
pub(crate) use feedback::counts;
pub use feedback::report_addresses;
pub use record::Policy;

use hickory_resolver::proto::rr::RecordType;
use record::{Alignment, Policies, Record, RequestedPolicy};
use sealane_next_hop::{Missing, Resolver};
use sealane_types::is_within;
use tree_walk::{DnsFailure, PolicyRecord};

/// Whether a TXT record is a DMARC record.
pub(crate) fn is_valid_record(txt: &[u8]) -> bool {
    Record::parse(txt).is_some()
}

/// The result of a DMARC check.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum DmarcResult {
    #[default]
    None,
    Pass,
    Fail,
    TempError,
    PermError,
}

impl DmarcResult {
    /// The keyword in Authentication-Results.
    pub(crate) fn as_str(self) -> &'static str {
        match self {
            Self::None => "none",
            Self::Pass => "pass",
            Self::Fail => "fail",
            Self::TempError => "temperror",
            Self::PermError => "permerror",
        }
    }
}

/// What DMARC concludes about one author domain.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Assessment {
    /// The author domain; empty if the message has none, or too many.
    pub(crate) domain: String,
    pub(crate) result: DmarcResult,
    /// The policy for this message, after `t` and `pct`. `None` if no record applies.
    pub(crate) policy: Option<Policy>,
    /// The record that gave the policy, with what it asks for this author before `t` and `pct`.
    applied: Option<(PolicyRecord, Policy)>,
}

impl Assessment {
    pub(crate) fn without_policy(domain: &str, result: DmarcResult) -> Self {
        Self { domain: domain.to_owned(), result, policy: None, applied: None }
    }

    /// Orders the assessments of several authors. A message passes only if all of them do.
    pub(crate) fn severity(&self) -> (u8, Option<Policy>) {
        let rank = match self.result {
            DmarcResult::Pass => 0,
            DmarcResult::None => 1,
            DmarcResult::PermError => 2,
            DmarcResult::TempError => 3,
            DmarcResult::Fail => 4,
        };
        (rank, self.policy)
    }

    /// Whether the domain asks that the message be refused.
    pub(crate) fn wants_rejection(&self) -> bool {
        self.result == DmarcResult::Fail && self.policy == Some(Policy::Reject)
    }
}

/// The mechanism that an identifier comes from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Method {
    Spf,
    Dkim,
}

/// A domain for which SPF or DKIM passed, or might have passed had DNS answered.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Identifier {
    pub(crate) method: Method,
    /// The domain, in lower case and A-labels.
    pub(crate) domain: String,
    /// True if the result was pass, false if it was temperror.
    pub(crate) is_authenticated: bool,
}

/// Checks a normalized author domain. `draw` is a random number from 0 to 99, for `pct`. The caller
/// limits the time.
///
/// # Cancel safety
/// Cancelling only abandons the pending DNS query.
pub(crate) async fn assess(resolver: &Resolver, author: &str, identifiers: &[Identifier], draw: u8) -> Assessment {
    let unchecked = |result| Assessment::without_policy(author, result);
    let found = match tree_walk::policy_record(resolver, author).await {
        Ok(Some(found)) => found,
        Ok(None) => return unchecked(DmarcResult::None),
        Err(DnsFailure) => return unchecked(DmarcResult::TempError),
    };
    let record = &found.record;
    let requested = match record.request {
        RequestedPolicy::Valid(policies) => select_policy(resolver, author, &found, policies).await,
        RequestedPolicy::Absent => return unchecked(DmarcResult::None),
        RequestedPolicy::Invalid => return unchecked(DmarcResult::PermError),
    };
    let result = align(resolver, author, record, identifiers).await;
    // RFC 9989 dropped `pct`. A domain that publishes it still means what RFC 7489 section 6.6.4
    // says: failing mail outside the sample gets the next milder policy.
    let is_outside_sample = result == DmarcResult::Fail && draw >= record.percent;
    let policy = if record.is_testing || is_outside_sample { requested.milder() } else { requested };
    Assessment {
        domain: author.to_owned(),
        result,
        policy: Some(policy.min(found.ceiling)),
        applied: Some((found, requested)),
    }
}

/// Chooses among `p`, `sp` and `np` (section 4.10.1).
async fn select_policy(resolver: &Resolver, author: &str, found: &PolicyRecord, policies: Policies) -> Policy {
    let existing = policies.subdomain;
    let nonexistent = policies.nonexistent;
    if !found.is_inherited {
        return policies.domain;
    }
    if existing == nonexistent {
        return existing;
    }
    match Box::pin(resolver.records(author, RecordType::A)).await {
        Ok(_) | Err(Missing::NoData { .. }) => existing,
        Err(Missing::NoDomain) => nonexistent,
        // A failed lookup must not be the reason for a refusal.
        Err(Missing::Bogus | Missing::Temporary(_)) => existing.min(nonexistent),
    }
}

/// Passes if an authenticated identifier is aligned with the author (section 4.10.2). A DNS failure
/// that could hide one makes it neither pass nor fail (section 5.3.6).
async fn align(resolver: &Resolver, author: &str, record: &Record, identifiers: &[Identifier]) -> DmarcResult {
    let (identical, different): (Vec<_>, Vec<_>) = identifiers.iter().partition(|id| id.domain == author);
    if identical.iter().any(|id| id.is_authenticated) {
        return DmarcResult::Pass;
    }
    let mut result = if identical.is_empty() { DmarcResult::Fail } else { DmarcResult::TempError };
    let is_relaxed = |id: &&Identifier| match id.method {
        Method::Spf => record.spf_alignment == Alignment::Relaxed,
        Method::Dkim => record.dkim_alignment == Alignment::Relaxed,
    };
    let candidates: Vec<&Identifier> = different.into_iter().filter(is_relaxed).collect();
    if candidates.is_empty() {
        return result;
    }
    let Ok(organization) = tree_walk::organizational_domain(resolver, author).await else {
        return DmarcResult::TempError;
    };
    for id in candidates {
        // Do not look up domains outside the organization: a forger could make their DNS fail, and
        // so turn a fail into a temperror.
        if !is_within(&id.domain, organization) {
            continue;
        }
        match tree_walk::organizational_domain(resolver, &id.domain).await {
            Ok(other) if other != organization => {}
            Ok(_) if id.is_authenticated => return DmarcResult::Pass,
            Ok(_) | Err(DnsFailure) => result = DmarcResult::TempError,
        }
    }
    result
}
