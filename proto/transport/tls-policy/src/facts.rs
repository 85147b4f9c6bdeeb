//! What is known about a hop before a connection is made.

/// All inputs of the decision for one host of one destination.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct HopFacts {
    /// The route's own certificate check, if it has one. It overrides everything in DNS.
    pub route: Option<PinnedRoute>,
    /// How the MX lookup ended.
    pub mx: MxSecurity,
    /// How the address lookup of this host ended, and its TLSA records.
    pub host: HostSecurity,
    /// The MTA-STS policy of the destination, seen from this host (RFC 8461).
    pub sts: StsPolicy,
    /// The TLS level that the local policy requires.
    pub policy: PolicyLevel,
    /// The message carries REQUIRETLS (RFC 8689 section 2).
    pub require_tls: bool,
    /// The message carries `TLS-Required: No` (RFC 8689 section 5).
    pub tls_required_no: bool,
}

/// A route whose certificate check is configured and independent of DNS.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum PinnedRoute {
    /// The certificate must have a configured name, and chain to the configured roots.
    Secure,
    /// The certificate must have one of the configured public keys.
    Fingerprint,
    /// As `Secure`, and the peer demands our client certificate.
    Peer,
}

/// The result of the MX lookup.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum MxSecurity {
    /// Bogus, SERVFAIL or timeout.
    Failed,
    /// The domain does not exist.
    NxDomain,
    /// The domain takes no mail (RFC 7505).
    NullMx,
    /// Validated by DNSSEC.
    Secure,
    /// Answered, not validated.
    Insecure,
}

/// The result of one host's address lookup. TLSA records are used only if it is secure.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum HostSecurity {
    /// Bogus, SERVFAIL or timeout.
    Failed,
    /// Answered, not validated: TLSA is not asked for (RFC 7672 section 2.2.2).
    Insecure,
    /// Validated, with what the TLSA lookup gave.
    Secure(Tlsa),
}

/// The result of the TLSA lookup for a host with secure addresses.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Tlsa {
    /// At least one record that we can use (RFC 7672 section 3).
    Usable,
    /// There are records, but none is usable.
    Unusable,
    /// There are no TLSA records.
    NoData,
    /// Answered, not validated.
    Insecure,
    /// Bogus, SERVFAIL or timeout.
    Error,
}

/// How the destination's MTA-STS policy applies to one host.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum StsPolicy {
    /// Enforced (fresh or cached), and the host matches a pattern.
    Match,
    /// Enforced (fresh or cached), and the host matches no pattern.
    NoMatch,
    /// Mode `testing`.
    Testing,
    /// There is no policy, or it could not be fetched and none is cached.
    None,
}

/// The minimum TLS level that the local policy requires for a destination.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum PolicyLevel {
    /// TLS 1.2 or better, any certificate; published policies are enforced.
    Encrypt,
    /// The server must be authenticated, by DANE, MTA-STS, or WebPKI under a secure MX.
    Verified,
    /// The server must be authenticated by DANE.
    DaneOnly,
}
