//! The result of the TLS decision.
use std::fmt;

/// What a host must prove, and what its failure means.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct HopRequirement {
    /// The row of the table that decided.
    pub row: Row,
    /// Whether REQUIRETLS applies in addition to the row (shown as `D16:<row>`). The peer must then
    /// offer REQUIRETLS after the handshake.
    pub require_tls: bool,
    /// Certificate checks, all of which must pass.
    pub checks: Checks,
    /// What to do when there is no connection, no TLS or a failed check.
    pub on_failure: OnFailure,
}

impl HopRequirement {
    /// Whether to connect at all. If not, the row has already ruled out the host or the
    /// destination.
    pub fn connects(&self) -> bool {
        !matches!(self.row, Row::D1 | Row::D2 | Row::D3 | Row::D8 | Row::D16 | Row::D17 | Row::D22)
    }
    /// Returns the row's name, such as `D15`, or `D16:D9` if REQUIRETLS also applies.
    pub fn row_name(&self) -> String {
        self.to_string()
    }
    /// Returns the part of the decision that is recorded with a delivery result.
    pub fn decided_by(&self) -> DecidedBy {
        DecidedBy { row: self.row, require_tls: self.require_tls }
    }
}

/// The row that decided. It is shown as `D15`, or as `D16:D9` if REQUIRETLS also applies.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct DecidedBy {
    pub(crate) row: Row,
    pub(crate) require_tls: bool,
}

impl From<Row> for DecidedBy {
    fn from(row: Row) -> Self {
        Self { row, require_tls: false }
    }
}

impl fmt::Display for DecidedBy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.require_tls {
            f.write_str("D16:")?;
        }
        fmt::Debug::fmt(&self.row, f)
    }
}

impl fmt::Display for HopRequirement {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.decided_by().fmt(f)
    }
}

/// The rows of the decision table that `decide` can return. D20 and D21 only modify other rows.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Row {
    /// The MX or address lookup failed.
    D1,
    /// The domain does not exist.
    D2,
    /// The domain has a null MX, and accepts no mail.
    D3,
    /// DANE is required: the MX records are signed, and the host has usable TLSA records.
    D4,
    /// DANE, which overrides an enforced MTA-STS policy.
    D5,
    /// The host's TLSA records are all unusable, so only encryption is required.
    D6,
    /// Signed MX records and unusable TLSA records. The required verification uses WebPKI.
    D7,
    /// The TLSA lookup failed, so the host is skipped.
    D8,
    /// Signed MX records and an enforced MTA-STS policy, so WebPKI is required.
    D9,
    /// Signed MX records, but no DANE or enforced MTA-STS, so only encryption is required.
    D10,
    /// Signed MX records, but no DANE or enforced MTA-STS. The required verification uses WebPKI.
    D11,
    /// Unsigned MX records, but the host has usable TLSA records, which must match.
    D12,
    /// Unsigned MX records and an enforced MTA-STS policy, so WebPKI is required.
    D13,
    /// Unsigned MX records and MTA-STS in testing mode, so only encryption is required.
    D14,
    /// Unsigned MX records and no published policy, so only encryption is required.
    D15,
    /// The message has REQUIRETLS, but there is no way to authenticate the host.
    D16,
    /// The host cannot reach the TLS level that the local policy requires.
    D17,
    /// The message has `TLS-Required: No`, so only encryption is required.
    D18,
    /// The route configures its own certificate check.
    D19,
    /// The enforced MTA-STS policy does not list the host, so it is skipped.
    D22,
}

impl Row {
    /// Returns the reason for a row that makes no connection.
    pub fn refusal(self) -> &'static str {
        match self {
            Self::D1 => "DNS does not answer, or its signatures are wrong",
            Self::D2 => "the domain does not exist",
            Self::D3 => "the domain accepts no mail (null MX)",
            Self::D8 => "the host's TLSA records cannot be looked up now, or their signatures are wrong",
            Self::D16 => "the sender asks for verified TLS (REQUIRETLS), and the host publishes no way to verify it",
            Self::D22 => "the domain's MTA-STS policy does not name the host",
            _ => "the host publishes nothing by which the TLS level that the policy requires can be reached",
        }
    }
}

/// A set of certificate checks. If none is required, the WebPKI result is only recorded.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
pub struct Checks {
    /// TLSA records must match (RFC 7672).
    pub dane: bool,
    /// Valid under WebPKI for the host's name.
    pub webpki: bool,
    /// Valid under configured roots for a configured name.
    pub secure: bool,
    /// Public key is one of the configured ones.
    pub fingerprint: bool,
    /// As `secure`, with our client certificate accepted.
    pub peer: bool,
}

impl Checks {
    /// Whether the set contains no check.
    pub fn is_empty(self) -> bool {
        self == Self::default()
    }
}

/// What happens to a message when a host does not meet its requirement.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum OnFailure {
    /// Defer 4.4.3: the destination's DNS failed.
    DeferDns,
    /// Try the next host. After the last one, defer with 4.4.3.
    NextHostDns,
    /// Bounce with 5.1.2, because the domain does not exist.
    BounceNoDomain,
    /// Bounce with 5.1.10, because the domain has a null MX.
    BounceNullMx,
    /// Defer with 4.7.5. When the TLS lifetime expires, bounce with 5.7.5.
    DeferTls,
    /// Defer with 4.7.4 (no STARTTLS) or 4.7.5. When the TLS lifetime expires, bounce likewise.
    DeferNoTls,
    /// Try the next host and refresh the MTA-STS policy. Then defer with 4.7.5, and finally bounce.
    NextHostRefetch,
    /// Try the next host. Then defer with 4.7.5, and finally bounce with 5.7.5.
    NextHostTls,
    /// Bounce at once with 5.7.30, because REQUIRETLS cannot be met.
    BounceRequireTls,
    /// Try the next host. Then defer with 4.7.4 (no STARTTLS) or 4.7.5 (any other failure).
    NextHost,
}

/// An enhanced status as `class.subject.detail`.
pub type Status = (u8, u16, u16);
