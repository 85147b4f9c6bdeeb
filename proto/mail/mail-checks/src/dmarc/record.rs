//! The syntax of a policy record (RFC 9989 sections 4.7 and 4.8).
//!
//! A record is read in one pass. DNS limits it to 64 KiB.

/// Maximum number of addresses that get a domain's report.
pub(super) const MAX_REPORT_URIS: usize = 3;
const MAX_URI_BYTES: usize = 300;

/// What a domain wants done with mail that fails, from the mildest to the strictest.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Policy {
    None,
    Quarantine,
    Reject,
}

impl Policy {
    /// The value of the tag `p`.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::None => "none",
            Self::Quarantine => "quarantine",
            Self::Reject => "reject",
        }
    }

    /// Returns the next milder policy.
    pub(super) fn milder(self) -> Self {
        match self {
            Self::Reject => Self::Quarantine,
            Self::Quarantine | Self::None => Self::None,
        }
    }
}

/// The tags `p`, `sp` and `np`, with the defaults filled in.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Policies {
    pub(super) domain: Policy,
    pub(super) subdomain: Policy,
    pub(super) nonexistent: Policy,
}

/// What a record's policy tags amount to (section 4.10.1).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum RequestedPolicy {
    Valid(Policies),
    /// There is no `p`, so DMARC does not apply.
    Absent,
    /// `p`, `sp` or `np` is malformed, so DMARC does not apply.
    Invalid,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Alignment {
    Relaxed,
    Strict,
}

/// The tag `psd`: whether the name is a public suffix.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum PublicSuffix {
    Yes,
    No,
    Unknown,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Record {
    pub(super) request: RequestedPolicy,
    pub(super) spf_alignment: Alignment,
    pub(super) dkim_alignment: Alignment,
    pub(super) public_suffix: PublicSuffix,
    /// Whether the record has `t=y` (test mode).
    pub(super) is_testing: bool,
    /// `pct` of RFC 7489, from 0 to 100.
    pub(super) percent: u8,
    /// The first `mailto:` URIs of `rua`, without the size limits of RFC 7489.
    pub(super) rua: Vec<String>,
}

impl Record {
    /// Returns `None` if the TXT record is not a DMARC record. Unknown tags are ignored, and
    /// malformed ones have their default.
    pub(super) fn parse(txt: &[u8]) -> Option<Self> {
        let text = String::from_utf8_lossy(txt);
        let mut tags = text.split(';').map(|tag| {
            let (name, value) = tag.split_once('=')?;
            Some((name.trim_ascii(), value.trim_ascii()))
        });
        // Only this value is case-sensitive.
        if !matches!(tags.next(), Some(Some(("v" | "V", "DMARC1")))) {
            return None;
        }
        let mut record = Self {
            request: RequestedPolicy::Absent,
            spf_alignment: Alignment::Relaxed,
            dkim_alignment: Alignment::Relaxed,
            public_suffix: PublicSuffix::Unknown,
            is_testing: false,
            percent: 100,
            rua: Vec::new(),
        };
        let [mut p, mut sp, mut np] = [PolicyTag::Absent; 3];
        let mut wants_reports = false;
        for (name, given) in tags.flatten() {
            let name = name.to_ascii_lowercase();
            let value = given.to_ascii_lowercase();
            match (name.as_str(), value.as_str()) {
                ("p", value) => p.set(value),
                ("sp", value) => sp.set(value),
                ("np", value) => np.set(value),
                ("aspf", "s") => record.spf_alignment = Alignment::Strict,
                ("adkim", "s") => record.dkim_alignment = Alignment::Strict,
                ("psd", "y") => record.public_suffix = PublicSuffix::Yes,
                ("psd", "n") => record.public_suffix = PublicSuffix::No,
                ("t", "y") => record.is_testing = true,
                ("pct", value) => record.percent = record.percent.min(value.parse().unwrap_or(100)),
                ("rua", value) => {
                    wants_reports |= value.split(',').any(is_uri);
                    let uris = given.split(',').filter_map(mailto_uri);
                    record.rua = uris.take(MAX_REPORT_URIS).map(str::to_owned).collect();
                }
                _ => {}
            }
        }
        record.request = match request(p, sp, np) {
            // Section 4.10.1: a domain that asks for reports is checked as if it had "p=none".
            RequestedPolicy::Absent | RequestedPolicy::Invalid if wants_reports => RequestedPolicy::Valid(Policies {
                domain: Policy::None,
                subdomain: Policy::None,
                nonexistent: Policy::None,
            }),
            request => request,
        };
        Some(record)
    }

    /// The strictest policy that the record asks to be applied to all failing mail of some domain.
    pub(super) fn strictest_policy(&self) -> Policy {
        let RequestedPolicy::Valid(all) = self.request else {
            return Policy::None;
        };
        let policy = all.domain.max(all.subdomain).max(all.nonexistent);
        if self.is_testing || self.percent < 100 { policy.milder() } else { policy }
    }
}

/// The state of `p`, `sp` or `np` while a record is read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum PolicyTag {
    Absent,
    Valid(Policy),
    Invalid,
}

impl PolicyTag {
    /// A tag that is repeated with another value is invalid (RFC 6376 section 3.2).
    fn set(&mut self, value: &str) {
        let all = [Policy::None, Policy::Quarantine, Policy::Reject];
        let policy = all.into_iter().find(|policy| policy.as_str() == value);
        let new = policy.map_or(Self::Invalid, Self::Valid);
        let is_consistent = *self == Self::Absent || *self == new;
        *self = if is_consistent { new } else { Self::Invalid };
    }

    fn or(self, default: Policy) -> Policy {
        match self {
            Self::Valid(policy) => policy,
            Self::Absent | Self::Invalid => default,
        }
    }
}

fn request(p: PolicyTag, sp: PolicyTag, np: PolicyTag) -> RequestedPolicy {
    if [p, sp, np].contains(&PolicyTag::Invalid) {
        return RequestedPolicy::Invalid;
    }
    let PolicyTag::Valid(domain) = p else {
        return RequestedPolicy::Absent;
    };
    let subdomain = sp.or(domain);
    RequestedPolicy::Valid(Policies { domain, subdomain, nonexistent: np.or(subdomain) })
}

/// Returns a `mailto:` URI of `rua` without its size limit.
fn mailto_uri(text: &str) -> Option<&str> {
    let uri = text.split('!').next()?.trim_ascii();
    let is_mailto = uri.split_once(':')?.0.eq_ignore_ascii_case("mailto");
    (is_mailto && is_uri(uri) && uri.len() <= MAX_URI_BYTES).then_some(uri)
}

/// Whether `text` has the outline of a URI: a scheme, a colon and something visible.
fn is_uri(text: &str) -> bool {
    let uri = text.trim_ascii().split_once(':');
    uri.is_some_and(|(scheme, rest)| {
        let is_scheme = |c: char| c.is_ascii_alphanumeric() || "+-.".contains(c);
        scheme.starts_with(|c: char| c.is_ascii_alphabetic())
            && scheme.chars().all(is_scheme)
            && !rest.is_empty()
            && rest.chars().all(|c| c.is_ascii_graphic())
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn damaged_records_are_parsed_without_a_panic() {
        let good = b"v=DMARC1; p=reject; sp=none; np=none; pct=25; t=y; psd=n; rua=mailto:a@b.example";
        for at in 0..good.len() {
            for byte in 0..=u8::MAX {
                let mut damaged = *good;
                damaged[at] = byte;
                let records = [&damaged[..], &damaged[..=at]].map(Record::parse);
                assert!(records.iter().flatten().all(|r| r.percent <= 100));
            }
        }
    }
}
